//! Steps that update a list under an advisory lock of the transaction or of the session.
//!
//! The client reads the list without a row lock, and writes back what it has read with one more value. Only the advisory lock protects
//! the update, so it is lost if the reader's snapshot lacks the commit of the former holder.

use alluvium_base::error::Result;
use alluvium_base::store::{AdvisoryKey, Durability, RowLockMode, SessionLocks, WaitPolicy};
use alluvium_history::{Isolation, Operation};
use alluvium_storage::Lsn;

use super::Session;
use super::lists::row;
use super::transaction::Running;

/// The number of the first list that an advisory lock guards.
const FIRST_GUARDED: u64 = 2 << 20;

/// An advisory lock that a session holds across its transactions.
pub(super) struct SessionLock {
    /// The list that it guards.
    number: u64,
    /// The place in the history of the transaction that took it.
    taken_by: usize,
    /// The number of transactions after the current one for which the session keeps it.
    further_transactions: u64,
}

fn advisory_key(number: u64) -> AdvisoryKey {
    AdvisoryKey { database: 1, key: number, pair: false }
}

impl Session<'_> {
    /// Releases the session's advisory lock, if it has one.
    pub(super) fn unlock(&mut self) {
        if let Some(lock) = self.lock.take() {
            self.node.compute.unlock_for_session(&self.interrupt, advisory_key(lock.number), true);
        }
    }

    /// Notes the end of a transaction, and releases the session's lock after its last one.
    pub(super) fn count_transaction(&mut self) {
        match &mut self.lock {
            Some(lock) if lock.further_transactions > 0 => lock.further_transactions -= 1,
            _ => self.unlock(),
        }
    }
}

impl Running<'_, '_> {
    /// The guarded list that is in use.
    pub(super) fn guarded_list(&self) -> u64 {
        FIRST_GUARDED + self.generation()
    }

    /// Takes the advisory lock of a list unless the session has one, reads the list, and writes it back in a second statement.
    pub(super) fn update_under_advisory_lock(&mut self) -> Result<()> {
        let visible = self.node.compute.visible_lsn();
        let was_held = self.session.lock.is_some();
        let number = self.take_advisory_lock()?;
        // The snapshot of a transaction may be older than the lock. Then the row lock of the write finds a conflict.
        let is_guarded = self.session.lock.as_ref().is_some_and(|lock| lock.taken_by != self.place)
            || self.told(|told| told.isolation == Isolation::ReadCommitted || told.statements.is_empty());
        let found = self.statement(|running| {
            let (list, lsn) = running.decode(running.transaction.get(running.run.tree(), &row(number, 0))?);
            let is_of_session = running.session.lock.is_some();
            running.count(!was_held && lsn > visible, |counts| match is_of_session {
                true => &mut counts.session_locks_handed_over,
                false => &mut counts.transaction_locks_handed_over,
            });
            running.operations.push(match is_guarded {
                true => Operation::ReadGuarded { key: number, list: list.clone() },
                false => Operation::Read { key: number, list: list.clone() },
            });
            Ok(list)
        })?;
        self.statement(|running| {
            let row = row(number, 0);
            running.transaction.lock_row(running.run.tree(), &row, RowLockMode::NoKeyUpdate, WaitPolicy::Block)?;
            running.append(number, found)
        })
    }

    /// Returns the number of a list whose advisory lock the session or the transaction holds from now on.
    fn take_advisory_lock(&mut self) -> Result<u64> {
        if let Some(lock) = &self.session.lock {
            return Ok(lock.number);
        }
        let number = self.guarded_list();
        if self.percent(60) {
            self.transaction.lock_advisory(advisory_key(number), true, WaitPolicy::Block)?;
            self.operations.push(Operation::Lock);
        } else {
            // This is no `Operation::Lock`: the lock of a session gives no right to read undurable commits.
            self.node.compute.lock_for_session(
                &self.session.interrupt,
                advisory_key(number),
                true,
                WaitPolicy::Block,
            )?;
            let further_transactions = u64::from(self.percent(35));
            self.session.lock = Some(SessionLock { number, taken_by: self.place, further_transactions });
        }
        Ok(number)
    }

    /// Sometimes releases the session's lock before the commit at `lsn` is answered, as `COMMIT; SELECT pg_advisory_unlock(1)` does
    /// in one message.
    pub(super) fn unlock_behind_commit(&mut self, lsn: Lsn) {
        if self.session.lock.as_ref().is_some_and(|lock| lock.further_transactions == 0) && self.percent(50) {
            self.count(lsn > self.node.compute.visible_lsn(), |counts| &mut counts.unlocks_before_visible);
            self.session.unlock();
        }
    }
}
