//! [`Locks`]: the locks that a transaction has taken, in order, so that a savepoint can give back what came after it.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{ProbedLocks, RowLockMode, SavepointId, TableLockMode};
use alluvium_storage::{Lsn, TreeId};
use smallvec::SmallVec;

use crate::dependency::Handover;
use crate::engine::Engine;
use crate::lock::{Acquired, Grant, LockModes, LockName, LockTable, OwnerId, SpilledLocks};
use crate::private::overlay::reservations::Reservations;
use crate::private::spilling::Spilling;

/// The number of row locks above which a transaction spills them to disk. This many locks take a few megabytes.
pub(super) const ROW_LOCKS: usize = 1 << 16;
/// The maximum number of a transaction's locks that cannot be spilled. These are advisory locks, and row locks on a
/// compute without a spill directory.
const MAX_LOCKS: usize = 1 << 23;
/// The strongest lock of a row.
const EXCLUSIVE_ROW: LockModes = LockModes::of_row(RowLockMode::Exclusive);

/// Tables, each with the modes in which it is locked.
type TableLocks = SmallVec<(u64, LockModes), 8>;

/// The locks that a transaction has taken, in order, so that a rollback to a savepoint can release the later ones.
pub(super) struct Locks {
    owner: OwnerId,
    /// The oldest row locks, which were spilled to disk.
    spilled: Option<Box<SpilledLocks>>,
    /// The row locks in memory, which are newer than the spilled locks.
    rows: Vec<Grant>,
    /// Whether a row has ever been locked in the strongest mode.
    has_exclusive_row: bool,
    /// The rows that were updated under the strongest lock mode, at most [`ROW_LOCKS`]. They are collected for
    /// [`crate::lock::KeyUpdates`].
    key_updates: Vec<LockName>,
    /// The tables with updated rows that did not fit into `key_updates`. A rollback to a savepoint conservatively
    /// leaves them listed.
    unlisted_key_updates: Vec<TreeId>,
    advisory: Vec<Grant>,
    reservations: Option<Box<Reservations>>,
    tables: TableLocks,
    savepoints: Vec<(SavepointId, Mark)>,
}

/// The locks at a savepoint, or at the beginning of a probe.
#[derive(Clone, Default)]
pub(super) struct Mark {
    /// The number of row lock grants, including those on disk.
    rows: u64,
    key_updates: usize,
    advisory: usize,
    /// The savepoint of the transaction's reservations. `None` if it had none.
    reservations: Option<SavepointId>,
    tables: TableLocks,
}

impl Locks {
    pub fn new(owner: OwnerId) -> Self {
        Self {
            owner,
            spilled: None,
            rows: Vec::new(),
            has_exclusive_row: false,
            key_updates: Vec::new(),
            unlisted_key_updates: Vec::new(),
            advisory: Vec::new(),
            reservations: None,
            tables: TableLocks::new(),
            savepoints: Vec::new(),
        }
    }

    /// Records the grant of a row lock or an advisory lock.
    pub fn add(&mut self, name: LockName, modes: LockModes, acquired: Acquired) {
        let Some(before) = acquired.modes_before() else { return };
        let grants = if name.is_row() { &mut self.rows } else { &mut self.advisory };
        grants.push(Grant { name, modes, before });
        self.has_exclusive_row |= modes.contains(EXCLUSIVE_ROW);
    }

    /// Notes the update of a row, if the row is locked in the strongest mode.
    #[inline]
    pub fn note_update(&mut self, table: &LockTable, tree: TreeId, key: &[u8]) {
        if !self.has_exclusive_row || self.unlisted_key_updates.contains(&tree) {
            return;
        }
        let name = LockName::row(tree, key);
        let is_exclusive = table.modes_of(self.owner, name).contains(EXCLUSIVE_ROW)
            || self.spilled.as_ref().is_some_and(|spilled| spilled.may_hold(name, EXCLUSIVE_ROW));
        if !is_exclusive || self.key_updates.last() == Some(&name) {
            return;
        }
        if self.key_updates.len() < ROW_LOCKS {
            self.key_updates.push(name);
        } else {
            self.unlisted_key_updates.push(tree);
        }
    }

    /// Publishes the updates that [`Locks::note_update`] has noted, as those of a commit.
    pub fn publish_key_updates(&self, engine: &Engine, commit: Lsn) {
        engine.key_updates.publish(&self.key_updates, commit, || engine.cache.oldest_snapshot());
        engine.key_updates.publish_unlisted(&self.unlisted_key_updates, commit);
    }

    /// Gives back [`LockModes::WRITE`] of a row's lock. A lock that has moved to disk keeps that mode, which may cost a needless wait.
    pub fn withdraw_write(&mut self, table: &LockTable, name: LockName, handover: Handover) {
        let is_write = |grant: &&mut Grant| grant.name == name && grant.modes.contains(LockModes::WRITE);
        if let Some(grant) = self.rows.iter_mut().rfind(is_write) {
            grant.modes = grant.modes.minus(LockModes::WRITE);
            table.unlock_modes(self.owner, name, LockModes::WRITE, handover);
        }
    }

    /// Moves row locks to disk when there are many.
    #[inline]
    pub fn bound(&mut self, table: &LockTable, spilling: &Spilling) -> Result<()> {
        if self.rows.len() >= ROW_LOCKS || self.advisory.len() >= MAX_LOCKS {
            self.spill(table, spilling)
        } else {
            Ok(())
        }
    }

    #[cold]
    fn spill(&mut self, table: &LockTable, spilling: &Spilling) -> Result<()> {
        if self.rows.len().max(self.advisory.len()) >= MAX_LOCKS {
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory for locks")
                .with_detail(format!("The transaction holds {MAX_LOCKS} locks in memory."))
                .with_hint("Split it into several transactions."));
        }
        if self.spilled.is_none() {
            self.spilled = spilling.new_space().map(|space| Box::new(SpilledLocks::new(table, self.owner, space)));
        }
        if let Some(spilled) = &mut self.spilled {
            spilled.take_over(table, &self.rows)?;
            self.rows.clear();
        }
        Ok(())
    }

    fn spilled_rows(&self) -> u64 {
        self.spilled.as_ref().map_or(0, |spilled| spilled.end())
    }

    /// Returns the current position in the sequence of row locks, for [`Locks::release_rows_from`].
    pub fn row_position(&self) -> u64 {
        self.spilled_rows() + self.rows.len() as u64
    }

    /// Releases the row locks that were granted from a position on.
    #[inline]
    pub fn release_rows_from(&mut self, table: &LockTable, position: u64, handover: Handover) {
        let kept = position.saturating_sub(self.spilled_rows()) as usize;
        release_grants(table, self.owner, &mut self.rows, kept, handover);
        if let Some(spilled) = self.spilled.as_mut().filter(|spilled| position < spilled.end()) {
            table.unlock_spilled(spilled, position, handover);
        }
    }

    /// The reservations, which are released together with the locks.
    pub fn reservations(&mut self, engine: &Engine) -> &mut Reservations {
        let owner = self.owner;
        let new = || Box::new(Reservations::new(engine.reservations.clone(), owner, engine.spilling_stripes.local()));
        self.reservations.get_or_insert_with(new)
    }

    /// Whether a table is locked in these modes.
    pub fn has_table(&self, table: u64, modes: LockModes) -> bool {
        self.tables.iter().any(|(locked, held)| *locked == table && held.contains(modes))
    }

    /// Returns the table locks, with one entry for each mode.
    pub fn tables(&self) -> Vec<(u64, TableLockMode)> {
        self.tables.iter().flat_map(|(table, held)| held.iter().map(|mode| (*table, mode))).collect()
    }

    /// Notes the lock of a table.
    pub fn add_table(&mut self, table: u64, modes: LockModes) {
        match self.tables.iter_mut().find(|(locked, _)| *locked == table) {
            Some((_, held)) => *held = held.union(modes),
            None => self.tables.push((table, modes)),
        }
    }

    /// The present locks. Unlike a savepoint, the mark is not affected by the release of savepoints. It must be given to [`Locks::forget`].
    pub fn mark(&self) -> Mark {
        let rows = self.row_position();
        let reservations = self.reservations.as_ref().map(|reservations| reservations.savepoint());
        Mark {
            rows,
            key_updates: self.key_updates.len(),
            reservations,
            advisory: self.advisory.len(),
            tables: self.tables.clone(),
        }
    }

    /// Ends the use of a mark and of all later ones; the locks stay.
    pub fn forget(&self, mark: &Mark) {
        if let Some(reservations) = &self.reservations {
            reservations.release(mark.reservations.unwrap_or(SavepointId(0)));
        }
    }

    /// Gives back the locks of one kind that were taken after a mark.
    pub fn undo_probe(&mut self, table: &LockTable, mark: &Mark, kind: ProbedLocks, handover: Handover) {
        match kind {
            ProbedLocks::Rows => self.release_rows_after(table, mark, handover),
            ProbedLocks::Deletions => self.weaken_deletions_after(table, mark, handover),
            ProbedLocks::Tables => self.release_tables_after(table, mark, handover),
        }
    }

    /// Downgrades the row locks taken for deletion after a mark to `NoKeyUpdate`, for [`ProbedLocks::Deletions`]. A
    /// lock that was spilled to disk keeps its mode, which may cause a needless wait.
    fn weaken_deletions_after(&mut self, table: &LockTable, mark: &Mark, handover: Handover) {
        let first = mark.rows.saturating_sub(self.spilled_rows()) as usize;
        let is_deletion = |grant: &&mut Grant| grant.modes == LockModes::of_row(RowLockMode::Delete);
        for grant in self.rows.iter_mut().skip(first).filter(is_deletion) {
            table.replace_grant(self.owner, grant, LockModes::of_row(RowLockMode::NoKeyUpdate), handover);
        }
    }

    pub fn savepoint(&mut self, id: SavepointId) {
        self.savepoints.push((id, self.mark()));
    }

    /// Forgets a savepoint and those after it; the locks stay.
    pub fn release_savepoint(&mut self, id: SavepointId) {
        let position = self.savepoints.partition_point(|(known, _)| *known < id);
        if let Some((_, mark)) = self.savepoints.get(position) {
            self.forget(mark);
        }
        self.savepoints.truncate(position);
    }

    /// Releases the locks taken after a savepoint, and downgrades the locks that were upgraded since. The savepoint
    /// remains.
    pub fn rollback_to(&mut self, table: &LockTable, id: SavepointId, handover: Handover) {
        let Some(position) = self.savepoints.iter().rposition(|(known, _)| *known == id) else { return };
        self.savepoints.truncate(position + 1);
        let mark = self.savepoints[position].1.clone();
        self.release_after(table, &mark, handover);
    }

    /// Releases all locks.
    pub fn finish(&mut self, table: &LockTable, handover: Handover) {
        self.release_after(table, &Mark::default(), handover);
    }

    #[inline]
    fn release_after(&mut self, table: &LockTable, mark: &Mark, handover: Handover) {
        self.release_rows_after(table, mark, handover);
        release_grants(table, self.owner, &mut self.advisory, mark.advisory, handover);
        self.release_tables_after(table, mark, handover);
    }

    /// Releases the row locks, claims and reservations that were taken after a mark.
    #[inline]
    fn release_rows_after(&mut self, table: &LockTable, mark: &Mark, handover: Handover) {
        // They go first: a waiter that is woken must not find them again.
        match (&self.reservations, mark.reservations) {
            (Some(reservations), Some(savepoint)) => reservations.rollback_to(savepoint),
            _ => self.reservations = None,
        }
        self.key_updates.truncate(mark.key_updates);
        self.release_rows_from(table, mark.rows, handover);
    }

    #[inline]
    fn release_tables_after(&mut self, table: &LockTable, mark: &Mark, handover: Handover) {
        // Tables are only appended, so they have the same positions in the mark.
        for (at, (oid, modes)) in self.tables.iter().enumerate() {
            let released = mark.tables.get(at).map_or(*modes, |(_, kept)| modes.minus(*kept));
            if released != LockModes::NONE {
                table.unlock_table(self.owner, *oid, released, handover);
            }
        }
        self.tables.clone_from(&mark.tables);
    }
}

/// Releases the grants after the first `kept`.
#[inline]
fn release_grants(table: &LockTable, owner: OwnerId, grants: &mut Vec<Grant>, kept: usize, handover: Handover) {
    // Oldest first: a lock that was raised goes in one step, or a later waiter for a weaker mode would overtake the others.
    table.unlock_all(owner, grants.get(kept..).unwrap_or_default(), handover);
    grants.truncate(kept);
}
