//! The ways to take and to release a lock from outside the lock table.
//!
//! A commit releases its locks before it is durable. So every release here notes a [`Handover`] under the lock's name, and every grant
//! returns the commit that was noted there as an [`Observed`] value. The methods that do neither are private to the lock table.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, QueuePlace, TableLockMode, WaitPolicy};
use alluvium_storage::Lsn;

use super::{Acquired, Grant, LockModes, LockName, LockTable, OwnerId, Recheck, SpilledLocks, WaitOptions};
use crate::dependency::{Handover, Observed};

impl LockTable {
    /// Takes a lock for `owner`, and waits as the policy and the interrupt's lock_timeout allow.
    ///
    /// Errors: 55P03 (NOWAIT, lock_timeout), 57014 (cancel, statement_timeout) and 40P01 (deadlock).
    #[inline]
    pub(crate) fn lock(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        policy: WaitPolicy,
        interrupt: &Interrupt,
    ) -> Result<Observed<Acquired>> {
        let acquired = self.acquire(owner, name, modes, policy, interrupt)?;
        Ok(self.observe_grant(acquired, acquired != Acquired::Skipped, name, modes))
    }

    /// Takes a row's lock like [`LockTable::lock`], but lets a recheck end the wait. With a `place`, a request that must wait is left
    /// there and counts as skipped.
    #[inline]
    pub(crate) fn lock_row(
        self: &Arc<Self>,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        options: WaitOptions<'_>,
        interrupt: &Interrupt,
        place: Option<&QueuePlace>,
    ) -> Result<Observed<Acquired>> {
        let acquired = match place {
            Some(place) => self.acquire_or_queue(owner, name, modes, options, interrupt, place)?,
            None => self.acquire_rechecking(owner, name, modes, options, interrupt)?,
        };
        Ok(self.observe_grant(acquired, acquired != Acquired::Skipped, name, modes))
    }

    /// Takes one mode of a table's lock on the fast path. If the result is false, the caller must use [`LockTable::lock`].
    #[inline]
    pub(crate) fn lock_weak(&self, owner: OwnerId, table: u64, mode: LockModes) -> Observed<bool> {
        let is_granted = self.acquire_weak(owner, table, mode);
        self.observe_grant(is_granted, is_granted, LockName::table(table), mode)
    }

    /// Takes a table's lock if that is possible within `patience`. Errors: those of the interrupt.
    pub(crate) fn lock_within(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        patience: Duration,
        interrupt: &Interrupt,
    ) -> Result<Observed<bool>> {
        let is_granted = self.acquire_within(owner, name, modes, patience, interrupt)?;
        Ok(self.observe_grant(is_granted, is_granted, name, modes))
    }

    /// Waits until the present holders of a table's lock no longer conflict with `modes`. It takes no lock, and holds up no other
    /// request. Errors are as for [`LockTable::lock`].
    pub(crate) fn wait_for_lockers(
        &self,
        owner: OwnerId,
        name: LockName,
        modes: LockModes,
        limit: Option<Duration>,
        interrupt: &Interrupt,
    ) -> Result<Observed<()>> {
        self.wait_for_holders(owner, name, modes, limit, interrupt)?;
        Ok(Observed::read((), self.commit_lsns.released_at(name, modes)))
    }

    /// Waits in a lock's queue until `mode` could be granted, but does not take the lock. The result is false if the
    /// request was skipped or `recheck` ended the wait. Errors are as for [`LockTable::lock`].
    pub(crate) fn wait_until_free(
        &self,
        owner: OwnerId,
        name: LockName,
        mode: LockModes,
        policy: WaitPolicy,
        interrupt: &Interrupt,
        recheck: Option<Recheck<'_>>,
    ) -> Result<Observed<bool>> {
        match self.acquire_rechecking(owner, name, mode, WaitOptions { policy, recheck }, interrupt)? {
            Acquired::Skipped => return Ok(Observed::read(false, Lsn::ZERO)),
            Acquired::Already => {}
            Acquired::New | Acquired::Raised(_) => self.give_back(owner, name, mode),
        }
        Ok(Observed::read(true, self.commit_lsns.released_at(name, mode)))
    }

    /// Attaches to the outcome of a request the last commit that may have released the lock.
    #[inline]
    fn observe_grant<T>(&self, outcome: T, is_granted: bool, name: LockName, modes: LockModes) -> Observed<T> {
        // A refusal tells only that a running transaction has the lock.
        if !is_granted {
            return Observed::read(outcome, Lsn::ZERO);
        }
        let released = self.commit_lsns.released_at(name, modes);
        // Every query takes this lock, so it does not count for the exception: a plain query never returns an undurable row.
        if name.is_table() && modes == LockModes::of(TableLockMode::AccessShare) {
            return Observed::read(outcome, released);
        }
        Observed::under_lock(outcome, released)
    }

    /// Undoes a grant: its owner keeps only the modes that it had before.
    #[inline]
    pub(crate) fn unlock(&self, owner: OwnerId, grant: Grant, handover: Handover) {
        self.commit_lsns.note_release(grant.name, grant.modes, handover);
        self.weaken(owner, grant.name, grant.before);
    }

    /// Releases some modes of a row's lock or of an advisory lock, and leaves the owner its other modes.
    pub(crate) fn unlock_modes(&self, owner: OwnerId, name: LockName, modes: LockModes, handover: Handover) {
        self.commit_lsns.note_release(name, modes, handover);
        self.give_back(owner, name, modes);
    }

    /// Downgrades the most recent grant of a row lock to `weaker`, without releasing the lock in between.
    pub(crate) fn replace_grant(&self, owner: OwnerId, grant: &mut Grant, weaker: LockModes, handover: Handover) {
        assert!(grant.modes.covers_row(weaker), "{weaker:?} is not weaker than {:?}", grant.modes);
        self.commit_lsns.note_release(grant.name, grant.modes, handover);
        self.change(&mut self.shard(grant.name).lock(), grant.name, |lock| {
            lock.hold(owner, weaker);
            lock.weaken(owner, grant.before.union(weaker));
        });
        grant.modes = weaker;
    }

    /// Releases some modes of a table's lock, on whichever path they were taken.
    #[inline]
    pub(crate) fn unlock_table(&self, owner: OwnerId, table: u64, modes: LockModes, handover: Handover) {
        self.commit_lsns.note_release(LockName::table(table), modes, handover);
        self.release_table(owner, table, modes);
    }

    /// Releases the row locks on disk that were granted from a position on.
    pub(crate) fn unlock_spilled(&self, spilled: &mut SpilledLocks, position: u64, handover: Handover) {
        self.commit_lsns.note_release_of_spilled(handover);
        spilled.release_from(self, position);
    }
}
