//! Row locks of a transaction, and the state of a row once its lock is held.

use std::cell::Cell;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, QueuePlace, RowLockMode, SnapshotControl, StatementId, UniqueKeys, WaitPolicy};
use alluvium_storage::row::RowVersion;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::{EngineTransaction, State, over};
use crate::lock::{Acquired, Grant, LockModes, LockName, Recheck, RecheckAfter, WaitOptions};
use crate::private::moved_rows::Location;
use crate::sequencer::Since;
use crate::serializable::Span;
use crate::transaction::read;

/// A transaction's row locks, and the commit dependency from its locks, as they were before it locks another row.
#[derive(Clone, Copy)]
pub(super) struct RowLocksMark {
    position: u64,
    under_locks: Lsn,
}

/// The way in which a request waits for a row.
#[derive(Clone, Copy)]
pub(super) struct RowWait<'a> {
    pub(super) policy: WaitPolicy,
    /// The test that a blocked request makes when its row may have been replaced. If the result is false, the request counts as skipped.
    is_still_wanted: Option<&'a dyn Fn() -> Result<bool>>,
    /// The place in which the request waits instead of blocking. While it is there, the request counts as skipped.
    place: Option<&'a QueuePlace>,
}

impl From<WaitPolicy> for RowWait<'_> {
    fn from(policy: WaitPolicy) -> Self {
        Self { policy, is_still_wanted: None, place: None }
    }
}

impl<'a> RowWait<'a> {
    /// A wait that lasts as long as `is_wanted` holds.
    pub(super) fn while_wanted(is_wanted: &'a dyn Fn() -> Result<bool>) -> Self {
        Self { policy: WaitPolicy::Block, is_still_wanted: Some(is_wanted), place: None }
    }

    /// A wait that takes no thread.
    pub(super) fn in_place(place: &'a QueuePlace) -> Self {
        Self { place: Some(place), ..WaitPolicy::Block.into() }
    }

    /// Returns `is_still_wanted` in the form that the lock table accepts.
    pub(super) fn recheck(self) -> Option<Recheck<'a>> {
        let is_wanted = self.is_still_wanted.filter(|_| self.policy == WaitPolicy::Block)?;
        Some(Recheck { after: RecheckAfter::Replacement, is_wanted })
    }
}

/// A row that was read at a snapshot and has been traced through later changes of its primary key.
pub(super) struct FollowedRow<'a> {
    pub(super) tree: TreeId,
    /// The key at which the row is now, unless it has been deleted.
    pub(super) key: &'a [u8],
    pub(super) location: &'a Location,
    pub(super) origin: u32,
    pub(super) snapshot: Lsn,
    /// The test whether `location` is still the row's.
    pub(super) is_still_there: &'a dyn Fn() -> bool,
}

impl EngineTransaction {
    /// Locks a row for a statement. `None`: `is_wanted` was false after the wait, and a new lock was released again.
    pub(super) fn lock_row_if(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: RowWait<'_>,
        is_wanted: impl Fn() -> bool,
    ) -> Result<Option<LockedRow>> {
        // A referential action reads the newest rows, but REPEATABLE READ may change only those of the transaction's snapshot.
        let is_bound = !self.options.isolation.is_by_statement() && mode != RowLockMode::KeyShare;
        let (snapshot, is_written) = {
            let state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            let statement = state.statements.get(id)?;
            if let Some(written) = state.overlay.written_since(id, statement.writes, tree, key)? {
                // A join has found the row twice, or a trigger has changed it. The transaction has its lock already.
                return Ok(Some(written));
            }
            // No other transaction can see the tree.
            if state.trees.own(tree).is_some() {
                return Ok(Some(LockedRow::Unchanged));
            }
            // The lock may be released by ROLLBACK TO, after the row was read under it.
            if is_bound {
                self.note_read(&state, id, tree, Span::Key(key))?;
            }
            let snapshot = state.transaction_snapshot.filter(|_| is_bound).unwrap_or(statement.snapshot);
            (snapshot, state.overlay.visible(id, tree, key)?.is_some())
        };
        let is_granted = if self.options.isolation.is_by_statement() || is_written {
            self.acquire_row_if(tree, key, mode, wait, is_wanted)?
        } else {
            let require_usable = || match is_bound {
                true => self.locked_row(tree, key, snapshot, true).map(drop),
                false => self.require_same_keys(tree, key, snapshot),
            };
            Some(self.acquire_row_while(tree, key, mode, wait, &require_usable)?)
        };
        match is_granted {
            None => Ok(None),
            Some(false) => Ok(Some(LockedRow::Skipped)),
            // Written by an earlier statement, so locked since then.
            Some(true) if is_written => Ok(Some(LockedRow::Unchanged)),
            Some(true) => self
                .locked_row(tree, key, snapshot, is_bound)
                .map(Some)
                .inspect_err(|error| self.note_lock_failure(error)),
        }
    }

    /// Locks the newest version of a referenced row in KEY SHARE mode. Returns false if the row was locked and skipped.
    /// Implements [`RowLocks::lock_referenced`](alluvium_base::store::RowLocks::lock_referenced).
    pub(super) fn lock_referenced_row(&self, tree: TreeId, key: &[u8], wait: WaitPolicy) -> Result<bool> {
        // No other transaction can remove a row that this one has inserted or updated.
        if self.has_written(tree, key)? {
            return Ok(true);
        }
        let snapshot = self.transaction_snapshot()?.filter(|at| !self.engine.sequencer.attached_after(tree, *at));
        let Some(snapshot) = snapshot else {
            return self.acquire(LockName::row(tree, key), LockModes::of_row(RowLockMode::KeyShare), wait);
        };
        let require_usable = || self.require_same_keys(tree, key, snapshot);
        if !self.acquire_row_while(tree, key, RowLockMode::KeyShare, wait.into(), &require_usable)? {
            return Ok(false);
        }
        require_usable().inspect_err(|error| self.note_lock_failure(error)).map(|()| true)
    }

    /// Takes the lock of a row under REPEATABLE READ; false if it was skipped. A request that is bound to fail does not wait for the
    /// row's present holder first: it ends with the error of `require_usable`.
    fn acquire_row_while(
        &self,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: RowWait<'_>,
        require_usable: &dyn Fn() -> Result<()>,
    ) -> Result<bool> {
        let name = LockName::row(tree, key);
        let modes = LockModes::of_row(mode);
        let acquire = |options| self.keep_lock(name, modes, self.request_row(name, modes, options, wait.place)?);
        if acquire(WaitOptions { policy: WaitPolicy::Skip, recheck: None })? {
            return Ok(true);
        }
        let is_wanted = || require_usable().inspect_err(|error| self.note_lock_failure(error)).map(|()| true);
        is_wanted()?;
        let recheck = Recheck { after: RecheckAfter::Handover, is_wanted: &is_wanted };
        acquire(WaitOptions { policy: wait.policy, recheck: Some(recheck) })
    }

    /// Fails with SQLSTATE 40001 if a commit since `snapshot` has deleted the row at a key, put another row there, or
    /// updated it under the strongest lock.
    fn require_same_keys(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Result<()> {
        let newest = match self.dependencies.accept(self.engine.sequencer.changed_since(tree, key, snapshot)?) {
            Since::Unchanged => return Ok(()),
            Since::Deleted => return Err(concurrent("update")),
            // The snapshot has no version of a row in a younger tree.
            Since::Changed(_) if self.engine.sequencer.attached_after(tree, snapshot) => {
                return Err(concurrent("update"));
            }
            Since::Changed(row) => row,
        };
        let then = read::get_at(&self.engine.cache, tree, key, snapshot)?;
        if then.and_then(|row| origin_of(&row)) != origin_of(&newest) || self.has_key_update_since(tree, key, snapshot)
        {
            return Err(concurrent("update"));
        }
        Ok(())
    }

    /// Whether a commit since `snapshot` may have updated the row at a key under the strongest lock.
    pub(super) fn has_key_update_since(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> bool {
        self.dependencies.accept(self.engine.key_updates.has_since(LockName::row(tree, key), snapshot))
    }

    /// Whether the transaction has written a key, or has created its tree.
    pub(super) fn has_written(&self, tree: TreeId, key: &[u8]) -> Result<bool> {
        let state = self.shared.state.lock();
        Ok(state.trees.own(tree).is_some() || state.overlay.latest(tree, key)?.is_some())
    }

    /// Takes the lock of a row, and returns false if the row was skipped. Returns `None` if `is_wanted` was false after
    /// the wait, in which case a new lock is released again.
    pub(super) fn acquire_row_if(
        &self,
        tree: TreeId,
        key: &[u8],
        mode: RowLockMode,
        wait: RowWait<'_>,
        is_wanted: impl FnOnce() -> bool,
    ) -> Result<Option<bool>> {
        let name = LockName::row(tree, key);
        let modes = LockModes::of_row(mode);
        let under_earlier_locks = self.dependencies.under_locks();
        let options = WaitOptions { policy: wait.policy, recheck: wait.recheck() };
        let acquired = self.request_row(name, modes, options, wait.place)?;
        if acquired == Acquired::New && !is_wanted() {
            // The row has left this key during the wait. The lock would only hold up users of another row.
            self.dependencies.end_exception(under_earlier_locks);
            self.release_new_lock(name, modes);
            return Ok(None);
        }
        self.keep_lock(name, modes, acquired).map(Some)
    }

    /// Asks the lock table for a lock. If it is granted, the transaction depends on the commit of its last holder.
    #[inline]
    pub(super) fn request_lock(&self, name: LockName, modes: LockModes, wait: WaitPolicy) -> Result<Acquired> {
        let acquired = self.engine.locks.lock(self.owner, name, modes, wait, &self.shared.interrupt)?;
        Ok(self.dependencies.accept(acquired))
    }

    /// Does the work of [`EngineTransaction::request_lock`] for a row, whose wait may have a recheck and a place.
    #[inline]
    fn request_row(
        &self,
        name: LockName,
        modes: LockModes,
        options: WaitOptions<'_>,
        place: Option<&QueuePlace>,
    ) -> Result<Acquired> {
        let acquired = self.engine.locks.lock_row(self.owner, name, modes, options, &self.shared.interrupt, place)?;
        Ok(self.dependencies.accept(acquired))
    }

    /// Releases a lock that has just been granted, and that has not become the transaction's.
    fn release_new_lock(&self, name: LockName, modes: LockModes) {
        self.engine.locks.unlock(self.owner, Grant { name, modes, before: LockModes::NONE }, self.handover());
    }

    /// Compares a locked row with a snapshot. `is_bound`: any later version is a conflict.
    fn locked_row(&self, tree: TreeId, key: &[u8], snapshot: Lsn, is_bound: bool) -> Result<LockedRow> {
        let changed = match self.dependencies.accept(self.engine.sequencer.changed_since(tree, key, snapshot)?) {
            Since::Unchanged => return Ok(LockedRow::Unchanged),
            Since::Deleted => LockedRow::Deleted,
            Since::Changed(value) => LockedRow::Changed(value),
        };
        if self.options.isolation.is_by_statement() || !is_bound && changed != LockedRow::Deleted {
            // READ COMMITTED continues with the newest version. FOR KEY SHARE needs only that the row still exists.
            return Ok(changed);
        }
        Err(concurrent(if changed == LockedRow::Deleted { "delete" } else { "update" }))
    }

    /// Locks a row that a statement has read. Under READ COMMITTED the lock follows the row to wherever commits have moved it, and
    /// each further round needs another commit that moves the row.
    pub(super) fn lock_moving_row(
        &self,
        id: StatementId,
        tree: TreeId,
        key: &mut Bytes,
        origin: u32,
        mode: RowLockMode,
        wait: RowWait<'_>,
    ) -> Result<LockedRow> {
        if !self.options.isolation.is_by_statement() {
            return Ok(self.lock_row_if(id, tree, key, mode, wait, || true)?.expect("the condition holds"));
        }
        let RowWait { policy: wait, place, .. } = wait;
        let (snapshot, before) = {
            let state = self.shared.state.lock();
            (state.statements.get(id)?.snapshot, self.row_locks_mark(&state))
        };
        let locate = || self.dependencies.accept(self.engine.moved_rows.locate(tree, key, snapshot));
        let (location, locked) = loop {
            let location = locate();
            let present: &[u8] = match &location {
                Location::Same | Location::Unknown => key,
                Location::Moved(to) => to,
                // An update has moved the row to another partition. PostgreSQL does not follow it either.
                Location::OtherTree => return Err(moved_to_other_partition()),
                Location::Replaced => return Ok(LockedRow::Deleted),
            };
            let is_still_there = || locate() == location;
            let request = |wait: RowWait<'_>| {
                self.lock_row_if(id, tree, present, mode, RowWait { place, ..wait }, is_still_there)
            };
            let mut locked = request(WaitPolicy::Skip.into())?;
            if locked == Some(LockedRow::Skipped) && wait != WaitPolicy::Skip {
                // Another transaction holds the lock.
                let row = FollowedRow {
                    tree,
                    key: present,
                    location: &location,
                    origin,
                    snapshot,
                    is_still_there: &is_still_there,
                };
                locked = match self.wait_unless_deleted(&row, wait, request)? {
                    None => Some(LockedRow::Deleted),
                    Some(_) if place.is_some_and(QueuePlace::is_taken) => return Ok(LockedRow::Skipped),
                    // A request that waits is skipped only if the row has moved on.
                    Some(locked) => locked.filter(|locked| *locked != LockedRow::Skipped),
                };
            }
            match locked {
                Some(locked) => break (location, locked),
                // The previous holder has changed the primary key, so the row is located again.
                None => self.shared.interrupt.check()?,
            }
        };
        let locked = match (location, locked) {
            (location, written @ (LockedRow::WrittenByThisStatement | LockedRow::WrittenByLaterStatement)) => {
                let present: &[u8] = if let Location::Moved(to) = &location { to } else { key };
                match (self.was_deleted_before_write(id, tree, present, origin)?, &location) {
                    (false, _) => written,
                    (true, Location::Unknown) => return Err(too_many_moves()),
                    (true, _) => LockedRow::Deleted,
                }
            }
            (Location::Moved(to), LockedRow::Unchanged | LockedRow::Changed(_)) => {
                *key = to;
                self.get_latest(tree, key)?.map_or(LockedRow::Deleted, LockedRow::Changed)
            }
            // The moves since the snapshot are not known, so the row at this key may be another row.
            (Location::Unknown, locked) if !matches!(locked, LockedRow::Unchanged | LockedRow::Skipped) => {
                return Err(too_many_moves());
            }
            (_, locked) => locked,
        };
        let locked = locked.of_origin(origin);
        if matches!(locked, LockedRow::Deleted) {
            self.release_deleted_row(before, wait);
        }
        Ok(locked)
    }

    /// Makes the `request` for the lock of a row that another transaction holds. Its wait ends early if the row is deleted or moves on.
    /// `None` if the row has been deleted: the lock is then that of a newer row with its key, and the caller must not keep it.
    pub(super) fn wait_unless_deleted<T>(
        &self,
        row: &FollowedRow<'_>,
        policy: WaitPolicy,
        request: impl FnOnce(RowWait<'_>) -> Result<T>,
    ) -> Result<Option<T>> {
        if self.may_be_missing(row)? && self.is_deleted(row)? {
            return Ok(None);
        }
        let was_deleted = Cell::new(false);
        let is_still_wanted = || {
            was_deleted.set(self.is_deleted(row)?);
            Ok(!was_deleted.get() && (row.is_still_there)())
        };
        let outcome = request(RowWait { policy, is_still_wanted: Some(&is_still_wanted), place: None })?;
        Ok((!was_deleted.get()).then_some(outcome))
    }

    /// Whether a row is known to have been deleted. This needs no lock.
    fn is_deleted(&self, row: &FollowedRow<'_>) -> Result<bool> {
        if *row.location == Location::Unknown {
            return Ok(false);
        }
        // A row that has moved away is missing too, and it may have come back by the time its location is asked for. So both are read
        // while no row moves.
        let read = || Ok((row.is_still_there)() && lacks_origin(self.get_latest(row.tree, row.key)?, row.origin));
        self.engine.moved_rows.while_settled(read).unwrap_or(Ok(false))
    }

    /// Whether a commit may have taken a row from the key to which it has been followed. Only the newest state can confirm that, because
    /// a commit that is not visible yet may have brought the row back.
    fn may_be_missing(&self, row: &FollowedRow<'_>) -> Result<bool> {
        let FollowedRow { tree, key, location, origin, snapshot, .. } = *row;
        let visible = self.engine.positions.visible();
        match location {
            // Every waiter for a hot row comes here. It reads the visible state, which needs neither the sequencer nor the log.
            Location::Same if visible > snapshot && !self.has_written(tree, key)? => {
                let _protected = self.engine.cache.protect(visible);
                Ok(lacks_origin(read::get_at(&self.engine.cache, tree, key, visible)?, origin))
            }
            Location::Moved(_) => Ok(!self.has_written(tree, key)?),
            _ => Ok(false),
        }
    }

    /// Returns whether a commit had deleted the row that a statement has read before its key was written again, so that
    /// the write concerned another row. The key must have been written since the statement began. The write's lock or
    /// claim has kept the key's committed state unchanged since.
    #[cold]
    fn was_deleted_before_write(&self, id: StatementId, tree: TreeId, key: &[u8], origin: u32) -> Result<bool> {
        {
            let state = self.shared.state.lock();
            if state.trees.own(tree).is_some() || state.overlay.visible(id, tree, key)?.is_some() {
                return Ok(false);
            }
        }
        let committed = self.dependencies.accept(self.engine.sequencer.get_newest(tree, key)?);
        Ok(lacks_origin(committed, origin))
    }

    /// The point to which [`EngineTransaction::release_deleted_row`] returns.
    pub(super) fn row_locks_mark(&self, state: &State) -> RowLocksMark {
        RowLocksMark { position: state.locks.row_position(), under_locks: self.dependencies.under_locks() }
    }

    /// Releases the lock of a row that turned out to be deleted. It would hold up the users of another row with that key.
    #[cold]
    pub(super) fn release_deleted_row(&self, before: RowLocksMark, wait: WaitPolicy) {
        // SKIP LOCKED would also have left out the row if its deleter still held the lock, so that answer does not rest on the commit.
        if wait != WaitPolicy::Skip {
            self.dependencies.end_exception(before.under_locks);
        }
        self.shared.state.lock().locks.release_rows_from(&self.engine.locks, before.position, self.handover());
    }

    /// Makes the moves and the updates of keys of a commit known. Must precede the release of its locks.
    pub(super) fn publish_changes_of_keys(&self, state: &mut State, committed: Option<Lsn>) {
        let Some(lsn) = committed else { return };
        let engine = &self.engine;
        state.locks.publish_key_updates(engine, lsn);
        if !state.moves.is_empty() {
            let space = || engine.spilling.new_space();
            engine.moved_rows.publish(std::mem::take(&mut state.moves), lsn, engine.cache.oldest_snapshot(), space);
        }
    }

    /// Returns whether a REPEATABLE READ snapshot contains `key`, or `None` if only the newest state matters.
    /// Implements [`UniqueKeys::snapshot_has`].
    pub(super) fn had_key(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Result<Option<bool>> {
        if self.has_written(tree, key)? || self.engine.sequencer.attached_after(tree, snapshot) {
            return Ok(None);
        }
        Ok(Some(read::get_at(&self.engine.cache, tree, key, snapshot)?.is_some()))
    }

    /// Takes an advisory lock or a row lock until the transaction ends. Returns false if the policy is
    /// [`WaitPolicy::Skip`] and another owner holds the lock.
    pub(super) fn acquire(&self, name: LockName, modes: LockModes, wait: WaitPolicy) -> Result<bool> {
        let acquired = self.request_lock(name, modes, wait)?;
        self.keep_lock(name, modes, acquired)
    }

    /// Records a granted lock in the transaction. Returns false if the lock was skipped.
    fn keep_lock(&self, name: LockName, modes: LockModes, acquired: Acquired) -> Result<bool> {
        if acquired == Acquired::Skipped {
            return Ok(false);
        }
        if acquired == Acquired::Already {
            return Ok(true);
        }
        self.keep_locks(&[(name, acquired)], modes)?;
        Ok(true)
    }

    /// Records granted locks as held by the transaction, unless the transaction ended while waiting for them.
    pub(super) fn keep_locks(&self, taken: &[(LockName, Acquired)], modes: LockModes) -> Result<()> {
        let mut state = self.shared.state.lock();
        if state.finished {
            drop(state);
            let new = taken.iter().filter(|(_, acquired)| *acquired == Acquired::New);
            new.for_each(|(name, _)| self.release_new_lock(*name, modes));
            return Err(over());
        }
        taken.iter().for_each(|(name, acquired)| state.locks.add(*name, modes, *acquired));
        state.locks.bound(&self.engine.locks, &self.engine.spilling)
    }
}

/// Returns whether there is no row, or the row was inserted by a transaction other than `origin`.
fn lacks_origin(row: Option<Bytes>, origin: u32) -> bool {
    row.is_none_or(|row| LockedRow::Changed(row).of_origin(origin) == LockedRow::Deleted)
}

/// Returns the number of the transaction that inserted a table row.
pub(super) fn origin_of(row: &[u8]) -> Option<u32> {
    RowVersion::split(row).ok().map(|(_, version)| version.origin)
}

pub(super) fn too_many_moves() -> SqlError {
    concurrent("update").with_detail("Too many primary keys of the table have changed to follow the row.")
}

pub(super) fn moved_to_other_partition() -> SqlError {
    let message = "tuple to be locked was already moved to another partition due to concurrent update";
    SqlError::new(SqlState::SERIALIZATION_FAILURE, message)
}

pub(super) fn concurrent(change: &str) -> SqlError {
    SqlError::new(SqlState::SERIALIZATION_FAILURE, format!("could not serialize access due to concurrent {change}"))
}
