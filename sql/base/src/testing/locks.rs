//! Row and table locks with waits-for deadlock detection, under one mutex.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use alluvium_storage::TreeId;
use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::Interrupt;
use crate::store::{AdvisoryKey, LockStatus, LockTarget, ProbedLocks, RowLockMode, TableLockMode, WaitPolicy};

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum LockName {
    Row(TreeId, Bytes),
    Table(u64),
    Advisory(AdvisoryKey),
}

/// A lock holder: a transaction, or (0) the session itself. Holders in one process never wait for each other.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Owner {
    pub process: u32,
    pub transaction: u64,
}

impl Owner {
    fn is_same_session(self, other: Owner) -> bool {
        self == other || self.process != 0 && self.process == other.process
    }
}

/// How it is held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LockMode {
    Row(RowLockMode),
    /// The claim of a key.
    Claim,
    Table(TableLockMode),
    Advisory {
        exclusive: bool,
    },
}

impl LockMode {
    fn as_table_mode(self) -> TableLockMode {
        match self {
            LockMode::Table(mode) => mode,
            LockMode::Row(RowLockMode::KeyShare) => TableLockMode::AccessShare,
            LockMode::Row(RowLockMode::Share) => TableLockMode::RowShare,
            LockMode::Row(RowLockMode::NoKeyUpdate | RowLockMode::Update)
            | LockMode::Claim
            | LockMode::Advisory { exclusive: true } => TableLockMode::Exclusive,
            LockMode::Row(RowLockMode::Exclusive | RowLockMode::Delete) => TableLockMode::AccessExclusive,
            LockMode::Advisory { exclusive: false } => TableLockMode::Share,
        }
    }

    /// Whether a holder in this mode keeps out a request.
    fn conflicts(self, requested: LockMode) -> bool {
        match (self, requested) {
            (LockMode::Row(_), LockMode::Row(_)) => {
                table_modes_conflict(self.as_table_mode(), requested.as_table_mode())
            }
            (LockMode::Row(held), LockMode::Claim) => held.is_write(),
            (LockMode::Claim, LockMode::Claim) => true,
            (LockMode::Advisory { exclusive: a }, LockMode::Advisory { exclusive: b }) => a || b,
            (LockMode::Table(a), LockMode::Table(b)) => table_modes_conflict(a, b),
            _ => false,
        }
    }
}

/// Postgres' conflict table of lock modes.
fn table_modes_conflict(a: TableLockMode, b: TableLockMode) -> bool {
    use TableLockMode::{
        AccessExclusive, AccessShare, Exclusive, RowExclusive, RowShare, Share, ShareRowExclusive, ShareUpdateExclusive,
    };
    let (weak, strong) = if a <= b { (a, b) } else { (b, a) };
    match weak {
        AccessShare => strong == AccessExclusive,
        RowShare => strong >= Exclusive,
        RowExclusive => strong >= Share,
        ShareUpdateExclusive => true,
        Share => strong != Share,
        ShareRowExclusive | Exclusive | AccessExclusive => true,
    }
}

#[derive(Default)]
struct State {
    holders: HashMap<LockName, Vec<(Owner, LockMode)>>,
    /// In the order in which they were taken.
    held: HashMap<Owner, Vec<(LockName, LockMode)>>,
    /// For each waiting transaction, its blockers and the requested lock.
    waits: HashMap<Owner, (Vec<Owner>, LockName, LockMode)>,
}

impl State {
    fn blockers(&self, asking: Owner, name: &LockName, mode: LockMode) -> Vec<Owner> {
        let holders = self.holders.get(name).into_iter().flatten();
        let others = holders.filter(|(owner, held)| !owner.is_same_session(asking) && held.conflicts(mode));
        others.map(|(owner, _)| *owner).collect()
    }

    fn deadlocked(&self, waiting: Owner) -> bool {
        let blockers = |of: Owner| {
            let waits = self.waits.iter().filter(move |(owner, _)| owner.is_same_session(of));
            waits.flat_map(|(_, (blockers, ..))| blockers.iter().copied())
        };
        let mut pending: Vec<Owner> = blockers(waiting).collect();
        let mut seen = HashSet::new();
        while let Some(next) = pending.pop() {
            if next.is_same_session(waiting) {
                return true;
            }
            if seen.insert(next) {
                pending.extend(blockers(next));
            }
        }
        false
    }

    /// Gives one mode of a lock to an owner, unless it has that mode.
    fn hold(&mut self, owner: Owner, name: LockName, mode: LockMode) {
        let holders = self.holders.entry(name.clone()).or_default();
        if !holders.contains(&(owner, mode)) {
            holders.push((owner, mode));
            self.held.entry(owner).or_default().push((name, mode));
        }
    }

    /// Takes one mode of a lock from its holder.
    fn release(&mut self, owner: Owner, name: &LockName, mode: LockMode) {
        if let Some(holders) = self.holders.get_mut(name) {
            holders.retain(|holder| *holder != (owner, mode));
            if holders.is_empty() {
                self.holders.remove(name);
            }
        }
    }
}

/// All locks of a store.
#[derive(Default)]
pub(super) struct LockTable {
    state: Mutex<State>,
    released: Condvar,
}

impl LockTable {
    /// False only with [`WaitPolicy::Skip`].
    pub(super) fn acquire(
        &self,
        owner: Owner,
        name: LockName,
        mode: LockMode,
        wait: WaitPolicy,
        interrupt: &Interrupt,
    ) -> Result<bool> {
        /// How often a waiter looks at its interrupt flag.
        const POLL: Duration = Duration::from_millis(5);
        let mut waited_ms = 0;
        let mut state = self.state.lock();
        loop {
            let blockers = state.blockers(owner, &name, mode);
            if blockers.is_empty() {
                state.waits.remove(&owner);
                state.hold(owner, name, mode);
                return Ok(true);
            }
            match wait {
                WaitPolicy::Block => {}
                WaitPolicy::Skip => return Ok(false),
                WaitPolicy::Error => return Err(not_available("could not obtain lock")),
            }
            state.waits.insert(owner, (blockers, name.clone(), mode));
            let stop = if state.deadlocked(owner) {
                Some(SqlError::new(SqlState::DEADLOCK_DETECTED, "deadlock detected"))
            } else if interrupt.lock_timeout_ms() > 0 && waited_ms >= interrupt.lock_timeout_ms() {
                Some(not_available("canceling statement due to lock timeout"))
            } else {
                interrupt.check().err()
            };
            if let Some(error) = stop {
                state.waits.remove(&owner);
                return Err(error);
            }
            if self.released.wait_for(&mut state, POLL).timed_out() {
                waited_ms += POLL.as_millis() as u64;
            }
        }
    }

    /// How many locks an owner has taken: a savepoint.
    pub(super) fn mark(&self, owner: Owner) -> usize {
        self.state.lock().held.get(&owner).map_or(0, Vec::len)
    }

    /// Gives back what an owner has taken after a mark; 0: everything.
    pub(super) fn release_after(&self, owner: Owner, mark: usize) {
        let mut state = self.state.lock();
        let taken = state.held.get_mut(&owner).map(|held| held.split_off(mark.min(held.len()))).unwrap_or_default();
        taken.iter().for_each(|(name, mode)| state.release(owner, name, *mode));
        if mark == 0 {
            state.held.remove(&owner);
        }
        drop(state);
        self.released.notify_all();
    }

    /// Gives back the locks of one kind that an owner has taken after a mark.
    pub(super) fn undo_probe(&self, owner: Owner, mark: usize, kind: ProbedLocks) {
        let is_probed = |(name, mode): &mut (LockName, LockMode)| match kind {
            ProbedLocks::Rows => matches!(name, LockName::Row(..)),
            ProbedLocks::Deletions => *mode == LockMode::Row(RowLockMode::Delete),
            ProbedLocks::Tables => matches!(name, LockName::Table(_)),
        };
        let mut state = self.state.lock();
        let Some(held) = state.held.get_mut(&owner) else { return };
        let probed: Vec<_> = held.extract_if(mark.min(held.len()).., is_probed).collect();
        let weaker = LockMode::Row(RowLockMode::NoKeyUpdate);
        for (name, mode) in probed {
            state.release(owner, &name, mode);
            if kind == ProbedLocks::Deletions {
                state.hold(owner, name, weaker);
            }
        }
        drop(state);
        self.released.notify_all();
    }

    /// Reduces an owner's lock of a row to its strength.
    pub(super) fn withdraw_write(&self, owner: Owner, name: &LockName) {
        let reduce = |mode: &mut LockMode| {
            if let LockMode::Row(mode) = mode {
                *mode = mode.strength();
            }
        };
        let mut state = self.state.lock();
        let State { holders, held, .. } = &mut *state;
        let of_name = holders.get_mut(name).into_iter().flatten();
        of_name.filter(|(holder, _)| *holder == owner).for_each(|(_, mode)| reduce(mode));
        let of_owner = held.get_mut(&owner).into_iter().flatten();
        of_owner.filter(|(known, _)| known == name).for_each(|(_, mode)| reduce(mode));
        drop(state);
        self.released.notify_all();
    }

    /// Gives back one lock.
    pub(super) fn release(&self, owner: Owner, name: &LockName, mode: LockMode) {
        let mut state = self.state.lock();
        if let Some(held) = state.held.get_mut(&owner) {
            held.retain(|(known, as_mode)| known != name || *as_mode != mode);
        }
        state.release(owner, name, mode);
        drop(state);
        self.released.notify_all();
    }

    /// All locks of sessions.
    pub(super) fn status(&self) -> Vec<LockStatus> {
        let state = self.state.lock();
        let status = |owner: Owner, name: &LockName, mode: LockMode, blockers: Option<&Vec<Owner>>| LockStatus {
            target: match name {
                LockName::Row(tree, _) => LockTarget::Row(*tree),
                LockName::Table(table) => LockTarget::Table(*table),
                LockName::Advisory(key) => LockTarget::Advisory(*key),
            },
            process: owner.process,
            mode: mode.as_table_mode(),
            granted: blockers.is_none(),
            blocked_by: blockers.into_iter().flatten().map(|owner| owner.process).collect(),
        };
        let held = state.holders.iter().flat_map(|(name, holders)| holders.iter().map(move |holder| (name, holder)));
        let held = held.map(|(name, (owner, mode))| status(*owner, name, *mode, None));
        let awaited =
            state.waits.iter().map(|(owner, (blockers, name, mode))| status(*owner, name, *mode, Some(blockers)));
        held.chain(awaited).filter(|status| status.process != 0).collect()
    }
}

fn not_available(message: &str) -> SqlError {
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
}
