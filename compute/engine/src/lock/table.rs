//! [`LockTable`]: acquire, wait, release.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, WaitPolicy};
use alluvium_storage::TreeId;
use hashbrown::HashMap;
use parking_lot::{Condvar, Mutex, MutexGuard};
use smallvec::SmallVec;
use tokio::time::Instant;

use super::commit_lsns::CommitLsns;
use super::{LockModes, LockName, OwnerId};
use crate::blocking::blocking;
use crate::threads;

/// A power of two. More shards only help while many threads lock at once; deadlock detection locks all.
const SHARDS: usize = 64;
/// The time until a waiter searches again after it has found a cycle through a queue.
const NEXT_DEADLOCK_CHECK: Duration = Duration::from_millis(100);
/// The longest sleep of a waiter that has nothing to do until it is woken.
const LONGEST_SLEEP: Duration = Duration::from_secs(3600);

/// The owner's lock of a whole tree.
#[derive(Clone, Copy, Debug)]
pub(super) struct Escalated {
    pub(super) owner: OwnerId,
    pub(super) modes: LockModes,
}

/// The effect of an escalated tree lock on a row lock request.
pub(super) enum EscalationOutcome {
    /// Nothing: go on with the row's own lock.
    Free,
    /// The tree's lock says it all.
    Held,
    /// Wait for the tree's lock, then ask again.
    Behind(LockName),
}

/// The outcome of a search.
#[derive(Debug)]
pub(super) enum Search {
    /// The waiter is in no cycle, and need not search again.
    NoCycle,
    /// A cycle passed through a queue. It or another may remain.
    Again,
    /// The waiter is the victim.
    Deadlock(SqlError),
}

/// All locks of one compute.
pub(crate) struct LockTable {
    pub(super) shards: Box<[Mutex<Shard>]>,
    hasher: foldhash::fast::FixedState,
    /// Which session waits for which lock. Locked after a shard, never before one.
    pub(super) waits: Mutex<Waits>,
    /// Trees of which one transaction has a lock of all rows. Taken after shards.
    pub(super) escalated: Mutex<HashMap<TreeId, Escalated>>,
    /// How many there are: almost always none, which is found out without the lock.
    pub(super) escalated_count: AtomicUsize,
    waited: AtomicU64,
    pub(super) deadlocks: AtomicU64,
    pub(crate) commit_lsns: CommitLsns,
}

/// The request of each waiting session.
pub(super) type Waits = HashMap<OwnerId, (LockName, Arc<Waiter>)>;

pub(super) type Shard = HashMap<LockName, Lock, foldhash::fast::FixedState>;

/// One lock. Invariant: someone holds it; no waiter at the front of the queue could be granted.
#[derive(Clone, Default)]
pub(super) struct Lock {
    pub(super) holders: SmallVec<[(OwnerId, LockModes); 1]>,
    /// Boxed: almost every row lock lives and dies without a waiter.
    #[allow(clippy::box_collection)]
    pub(super) queue: Option<Box<VecDeque<Arc<Waiter>>>>,
}

/// One blocked request.
pub(super) struct Waiter {
    pub(super) owner: OwnerId,
    pub(super) modes: LockModes,
    pub(super) kind: WaitKind,
    granted: Mutex<bool>,
    wake: Condvar,
}

/// The ways to wait for a lock.
pub(super) enum WaitKind {
    /// In the queue, until the lock is granted.
    Queued,
    /// In the queue, for at most this long. Such a wait is no part of a deadlock.
    Bounded(Duration),
    /// Beside the queue, until these holders have gone. No lock is granted.
    ForHolders(Mutex<Vec<OwnerId>>),
}

impl Waiter {
    fn new(owner: OwnerId, modes: LockModes, kind: WaitKind) -> Arc<Self> {
        Arc::new(Self { owner, modes, kind, granted: Mutex::new(false), wake: Condvar::new() })
    }

    /// Whether a later request must wait behind it.
    pub(super) fn holds_up(&self, modes: LockModes) -> bool {
        self.modes.conflicts_with(modes) && !matches!(self.kind, WaitKind::ForHolders(_))
    }

    fn grant(&self) {
        *self.granted.lock() = true;
        self.wake.notify_one();
    }
}

impl Lock {
    pub(super) fn held_by(&self, owner: OwnerId) -> LockModes {
        self.holders.iter().find(|(holder, _)| *holder == owner).map_or(LockModes::NONE, |(_, modes)| *modes)
    }

    fn holders_admit(&self, owner: OwnerId, modes: LockModes) -> bool {
        self.holders.iter().all(|(holder, held)| holder.is_same_session(owner) || !held.conflicts_with(modes))
    }

    fn is_held_by_session_of(&self, owner: OwnerId) -> bool {
        self.holders.iter().any(|(holder, _)| holder.is_same_session(owner))
    }

    /// The sessions that a waiter waits for because they hold the lock.
    pub(super) fn blocking_holders(&self, waiter: &Arc<Waiter>) -> Vec<OwnerId> {
        match &waiter.kind {
            WaitKind::ForHolders(holders) => holders.lock().iter().map(|holder| holder.session()).collect(),
            _ => self.conflicting_holders(waiter.owner, waiter.modes).map(OwnerId::session).collect(),
        }
    }

    /// All sessions that a waiter waits for.
    pub(super) fn blockers(&self, waiter: &Arc<Waiter>) -> Vec<OwnerId> {
        let mut blockers = self.blocking_holders(waiter);
        if !matches!(waiter.kind, WaitKind::ForHolders(_)) {
            let earlier = self.queue.iter().flat_map(|queue| queue.iter());
            let earlier = earlier.take_while(|queued| !Arc::ptr_eq(queued, waiter));
            blockers
                .extend(earlier.filter(|queued| queued.holds_up(waiter.modes)).map(|queued| queued.owner.session()));
        }
        blockers
    }

    /// Moves a waiter to the front of the queue, where only holders keep it out.
    pub(super) fn grant_first(&mut self, name: LockName, waiter: &Arc<Waiter>, waits: &Mutex<Waits>) {
        self.remove_waiter(waiter);
        self.queue.get_or_insert_with(Box::default).push_front(waiter.clone());
        self.grant_waiters(name, waits);
    }

    fn conflicting_holders(&self, owner: OwnerId, modes: LockModes) -> impl Iterator<Item = OwnerId> {
        let others = self.holders.iter().filter(move |(holder, _)| !holder.is_same_session(owner));
        others.filter(move |(_, held)| held.conflicts_with(modes)).map(|(holder, _)| *holder)
    }

    fn queue_admits(&self, modes: LockModes) -> bool {
        self.queue.iter().flat_map(|queue| queue.iter()).all(|waiter| !waiter.holds_up(modes))
    }

    /// True when the owner had not held it before.
    pub(super) fn hold(&mut self, owner: OwnerId, modes: LockModes) -> bool {
        match self.holders.iter_mut().find(|(holder, _)| *holder == owner) {
            Some((_, held)) => {
                *held = held.union(modes);
                false
            }
            None => {
                self.holders.push((owner, modes));
                true
            }
        }
    }

    /// Grants every waiter that neither a holder nor an earlier waiter keeps out.
    fn grant_waiters(&mut self, name: LockName, waits: &Mutex<Waits>) {
        let Some(mut queue) = self.queue.take() else { return };
        // The modes that earlier requests still wait for, and those of the last one that was refused.
        let (mut awaited, mut refused) = (LockModes::NONE, LockModes::NONE);
        queue.retain(|waiter| {
            let is_over = if let WaitKind::ForHolders(holders) = &waiter.kind {
                let mut holders = holders.lock();
                holders.retain(|holder| self.held_by(*holder).conflicts_with(waiter.modes));
                holders.is_empty()
            } else {
                // The common case of a long queue: the same request again, which is refused for the same reason.
                if waiter.modes == refused && !self.is_held_by_session_of(waiter.owner) {
                    return true;
                }
                let overtakes = !name.is_row() && awaited.conflicts_with(waiter.modes);
                let is_granted = !overtakes && self.holders_admit(waiter.owner, waiter.modes);
                if is_granted {
                    self.hold(waiter.owner, waiter.modes);
                } else {
                    (awaited, refused) = (awaited.union(waiter.modes), waiter.modes);
                }
                is_granted
            };
            if is_over {
                waits.lock().remove(&waiter.owner.session());
                waiter.grant();
            }
            !is_over
        });
        if !queue.is_empty() {
            self.queue = Some(queue);
        }
    }

    pub(super) fn remove_waiter(&mut self, waiter: &Arc<Waiter>) {
        if let Some(queue) = &mut self.queue {
            queue.retain(|queued| !Arc::ptr_eq(queued, waiter));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Acquired {
    /// The owner did not hold this lock in any mode before: it must release it once.
    New,
    /// The owner held it already.
    Already,
    /// The owner held it already, but only in these modes.
    Raised(LockModes),
    /// Held by another, and [`WaitPolicy::Skip`].
    Skipped,
}

impl LockTable {
    pub(crate) fn new() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::new(Shard::default())).collect(),
            hasher: foldhash::fast::FixedState::default(),
            waits: Mutex::new(HashMap::new()),
            escalated: Mutex::new(HashMap::new()),
            escalated_count: AtomicUsize::new(0),
            waited: AtomicU64::new(0),
            deadlocks: AtomicU64::new(0),
            commit_lsns: CommitLsns::new(),
        }
    }

    /// Requests that had to wait, since the start.
    pub(crate) fn waited(&self) -> u64 {
        self.waited.load(Ordering::Relaxed)
    }

    /// Deadlocks found, since the start.
    pub(crate) fn deadlocks(&self) -> u64 {
        self.deadlocks.load(Ordering::Relaxed)
    }

    pub(super) fn shard(&self, name: LockName) -> &Mutex<Shard> {
        &self.shards[self.shard_index(name)]
    }

    /// Takes a lock for `owner`, waiting as the policy and the interrupt's lock_timeout allow.
    ///
    /// Errors: 55P03 (NOWAIT, lock_timeout), 57014 (cancel, statement_timeout), 40P01 (deadlock).
    pub(crate) fn acquire(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        policy: WaitPolicy,
        interrupt: &Interrupt,
    ) -> Result<Acquired> {
        loop {
            let tree = match self.acquire_here(owner, name, modes, policy, interrupt)? {
                Ok(acquired) => return Ok(acquired),
                Err(tree) => tree,
            };
            // Another transaction has locked all rows of the tree. When its lock could be had, they are free to be asked for.
            match self.acquire(owner, tree, modes, policy, interrupt)? {
                Acquired::Skipped => return Ok(Acquired::Skipped),
                Acquired::New => self.release(owner, [tree]),
                Acquired::Raised(before) => self.weaken(owner, tree, before),
                Acquired::Already => {}
            }
        }
    }

    /// [`LockTable::acquire`], or the tree's lock that stands before the row's.
    fn acquire_here(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        policy: WaitPolicy,
        interrupt: &Interrupt,
    ) -> Result<std::result::Result<Acquired, LockName>> {
        let waiter = {
            let mut shard = self.shard(name).lock();
            match self.passage(owner, name, modes) {
                EscalationOutcome::Free => {}
                EscalationOutcome::Held => return Ok(Ok(Acquired::Already)),
                EscalationOutcome::Behind(tree) => return Ok(Err(tree)),
            }
            let lock = shard.entry(name).or_default();
            let held = lock.held_by(owner);
            if held != LockModes::NONE && (held.contains(modes) || name.is_row() && held.covers_row(modes)) {
                return Ok(Ok(Acquired::Already));
            }
            let goes_first = name.is_row() || lock.is_held_by_session_of(owner);
            if lock.holders_admit(owner, modes) && (goes_first || lock.queue_admits(modes)) {
                return Ok(Ok(if lock.hold(owner, modes) { Acquired::New } else { Acquired::Raised(held) }));
            }
            match policy {
                WaitPolicy::Skip => return Ok(Ok(Acquired::Skipped)),
                WaitPolicy::Error => return Err(not_available(name)),
                WaitPolicy::Block => {}
            }
            let waiter = Waiter::new(owner, modes, WaitKind::Queued);
            let queue = lock.queue.get_or_insert_with(Box::default);
            if lock.holders.iter().any(|(holder, _)| holder.is_same_session(owner)) {
                queue.push_front(waiter.clone());
            } else {
                queue.push_back(waiter.clone());
            }
            self.waits.lock().insert(owner.session(), (name, waiter.clone()));
            (waiter, held)
        };
        let (waiter, held_before) = waiter;
        self.waited.fetch_add(1, Ordering::Relaxed);
        blocking(|| self.wait(name, &waiter, interrupt))?;
        Ok(Ok(if held_before == LockModes::NONE { Acquired::New } else { Acquired::Raised(held_before) }))
    }

    /// Takes a table's lock if that is possible within `patience`.
    pub(crate) fn acquire_within(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        patience: Duration,
        interrupt: &Interrupt,
    ) -> Result<bool> {
        let waited = self.enqueue_and_wait(name, interrupt, |_| Waiter::new(owner, modes, WaitKind::Bounded(patience)));
        match waited {
            Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => Ok(false),
            other => other.map(|()| true),
        }
    }

    /// Waits until the present holders of a table's lock no longer conflict with `modes`. Errors as for [`LockTable::acquire`].
    pub(crate) fn wait_for_holders(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        interrupt: &Interrupt,
    ) -> Result<()> {
        self.enqueue_and_wait(name, interrupt, |lock| {
            let holders = Mutex::new(lock.conflicting_holders(owner, modes).collect());
            Waiter::new(owner, modes, WaitKind::ForHolders(holders))
        })
    }

    fn enqueue_and_wait(
        &self,
        name: LockName,
        interrupt: &Interrupt,
        waiter: impl FnOnce(&Lock) -> Arc<Waiter>,
    ) -> Result<()> {
        let waiter = {
            let mut shard = self.shard(name).lock();
            let lock = shard.entry(name).or_default();
            let waiter = waiter(lock);
            let is_holder = lock.is_held_by_session_of(waiter.owner);
            let queue = lock.queue.get_or_insert_with(Box::default);
            queue.insert(if is_holder { 0 } else { queue.len() }, waiter.clone());
            self.waits.lock().insert(waiter.owner.session(), (name, waiter.clone()));
            lock.grant_waiters(name, &self.waits);
            if lock.holders.is_empty() {
                shard.remove(&name);
            }
            waiter
        };
        blocking(|| self.wait(name, &waiter, interrupt))
    }

    fn wait(&self, name: LockName, waiter: &Arc<Waiter>, interrupt: &Interrupt) -> Result<()> {
        let _wait = interrupt.waiting(alluvium_base::interrupt::Wait::Lock);
        let for_waker = waiter.clone();
        // The lock around `notify` orders it after the waiter's check of the flag.
        interrupt.set_waker(Some(Box::new(move || {
            let _ordered = for_waker.granted.lock();
            for_waker.wake.notify_one();
        })));
        let outcome = self.wait_with_waker(name, waiter, interrupt);
        interrupt.set_waker(None);
        outcome
    }

    fn wait_with_waker(&self, name: LockName, waiter: &Arc<Waiter>, interrupt: &Interrupt) -> Result<()> {
        let began = Instant::now();
        let gives_up = match (&waiter.kind, interrupt.lock_timeout_ms()) {
            (WaitKind::Bounded(patience), _) => Some(began + *patience),
            (_, 0) => None,
            (_, timeout_ms) => Some(began + Duration::from_millis(timeout_ms)),
        };
        let mut next_check = Some(began + Duration::from_millis(interrupt.deadlock_timeout_ms()));
        loop {
            {
                let mut granted = waiter.granted.lock();
                if !*granted && interrupt.check().is_ok() {
                    let until = gives_up.into_iter().chain(next_check).min();
                    let longest = until.map_or(LONGEST_SLEEP, |until| until.saturating_duration_since(Instant::now()));
                    threads::wait_for(&waiter.wake, &mut granted, longest);
                }
                if *granted {
                    return Ok(());
                }
            }
            if let Err(interrupted) = interrupt.check() {
                return self.give_up(name, waiter, interrupted);
            }
            let now = Instant::now();
            if gives_up.is_some_and(|at| now >= at) {
                let error = SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
                return self.give_up(name, waiter, error);
            }
            if next_check.is_some_and(|at| now >= at) {
                next_check = match self.find_deadlock(name, waiter) {
                    Search::NoCycle => None,
                    Search::Again => Some(now + NEXT_DEADLOCK_CHECK),
                    Search::Deadlock(deadlock) => return self.give_up(name, waiter, deadlock),
                };
            }
        }
    }

    /// Leaves the queue with an error, unless the lock was granted in the meantime: then that counts.
    fn give_up(&self, name: LockName, waiter: &Arc<Waiter>, error: SqlError) -> Result<()> {
        let mut shard = self.shard(name).lock();
        if *waiter.granted.lock() {
            return Ok(());
        }
        self.waits.lock().remove(&waiter.owner.session());
        if let Some(lock) = shard.get_mut(&name) {
            lock.remove_waiter(waiter);
            // Those behind may have waited for this one only.
            lock.grant_waiters(name, &self.waits);
        }
        Err(error)
    }

    /// Releases locks of `owner` and wakes the waiters that can now be granted theirs.
    pub(crate) fn release(&self, owner: OwnerId, names: impl IntoIterator<Item = LockName>) {
        for name in names {
            let mut shard = self.shard(name).lock();
            let Some(lock) = shard.get_mut(&name) else { continue };
            self.forget_escalation(owner, name);
            lock.holders.retain(|(holder, _)| *holder != owner);
            lock.grant_waiters(name, &self.waits);
            if lock.holders.is_empty() {
                debug_assert!(lock.queue.is_none(), "lock {name:?} has waiters but no holder");
                shard.remove(&name);
            }
        }
    }

    /// Leaves `owner` only these modes of a lock, and wakes the waiters that can now be granted theirs.
    pub(crate) fn weaken(&self, owner: OwnerId, name: LockName, to: LockModes) {
        if to == LockModes::NONE {
            return self.release(owner, [name]);
        }
        let mut shard = self.shard(name).lock();
        let Some(lock) = shard.get_mut(&name) else { return };
        let Some((_, held)) = lock.holders.iter_mut().find(|(holder, _)| *holder == owner) else { return };
        *held = to;
        lock.grant_waiters(name, &self.waits);
    }

    /// Gives back one mode of a lock.
    pub(crate) fn give_back(&self, owner: OwnerId, name: LockName, modes: LockModes) {
        let held = self.shard(name).lock().get(&name).map_or(LockModes::NONE, |lock| lock.held_by(owner));
        if held != LockModes::NONE {
            self.weaken(owner, name, held.minus(modes));
        }
    }

    /// Every shard, locked in order.
    pub(super) fn lock_all(&self) -> Vec<MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.lock()).collect()
    }

    pub(super) fn shard_index(&self, name: LockName) -> usize {
        self.hasher.hash_one(name) as usize % SHARDS
    }

    /// Locks that are held or awaited now.
    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().len()).sum()
    }
}

fn not_available(name: LockName) -> SqlError {
    let what = if name.is_table() { "relation" } else { "row" };
    SqlError::new(SqlState::LOCK_NOT_AVAILABLE, format!("could not obtain lock on {what}"))
}
