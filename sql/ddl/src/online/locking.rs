//! The table locks of DDL, taken so that at first no queue forms behind a waiting statement.

use std::collections::BTreeSet;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockStep, Patience, TableLockMode, WaitPolicy};
use alluvium_catalog::Oid;
use alluvium_types::functions::system::progress::Phase;

use super::policy::Policy;
use super::rehearsal::Actions;
use crate::transaction::DdlTransaction;

/// The time for which the first attempts to lock tables hold up later requests, in milliseconds.
pub(crate) const PATIENCE_MS: u64 = 40;

/// The work that accompanies each attempt of [`DdlTransaction::lock_yielding`].
pub(crate) trait Switch {
    /// Runs before a wait for the holders of the locks, which may be long.
    fn pause(&mut self) {}
    /// Runs before each attempt, without the locks.
    fn approach(&mut self) -> Result<()>;
    /// Runs under the locks. If it returns false, they are given back and another attempt follows.
    fn finish(&mut self) -> Result<bool>;
}

impl Switch for () {
    fn approach(&mut self) -> Result<()> {
        Ok(())
    }

    fn finish(&mut self) -> Result<bool> {
        Ok(true)
    }
}

impl DdlTransaction<'_> {
    /// Returns the transaction's locks on tables of this database, with one entry for each mode.
    pub fn held_locks(&self) -> Vec<(Oid, TableLockMode)> {
        let of_table = |(key, mode): (u64, TableLockMode)| {
            // The lower half of a lock key is the OID.
            let oid = key as Oid;
            (self.catalog.table(oid).is_some() && self.catalog.lock_key(oid) == key).then_some((oid, mode))
        };
        self.context.transaction.table_locks().into_iter().filter_map(of_table).collect()
    }

    /// Takes all locks or none. No attempt holds up other sessions for longer than `alluvium.ddl_max_pause` before it
    /// has the locks, and `lock_timeout` bounds the sum of the waits. After `alluvium.ddl_yield_timeout`, the statement waits in the
    /// queues instead. This session loses any deadlock.
    pub fn lock_yielding(&self, locks: &[(Oid, TableLockMode)], switch: &mut dyn Switch) -> Result<()> {
        self.lock_yielding_for(self.integer_setting("alluvium.ddl_yield_timeout")?, locks, switch)
    }

    /// Takes locks as [`Self::lock_yielding`] does, but never waits in the queues. This is for a lock that PostgreSQL does not take.
    pub fn lock_without_queueing(&self, locks: &[(Oid, TableLockMode)], switch: &mut dyn Switch) -> Result<()> {
        self.lock_yielding_for(u64::MAX, locks, switch)
    }

    fn lock_yielding_for(&self, total_ms: u64, locks: &[(Oid, TableLockMode)], switch: &mut dyn Switch) -> Result<()> {
        let locks = &self.in_queueing_order(locks);
        let keys: Vec<_> = locks.iter().map(|(oid, mode)| (self.catalog.lock_key(*oid), *mode)).collect();
        let max_ms = self.integer_setting("alluvium.ddl_max_pause")?;
        let patience = Patience { first_ms: PATIENCE_MS, max_ms, total_ms };
        let mut step = |step: LockStep| match step {
            LockStep::Waiting => {
                self.report_phase(Phase::WaitingForWriters);
                switch.pause();
                Ok(true)
            }
            LockStep::Approaching => switch.approach().map(|()| true),
            LockStep::Queueing => self.tell_of_queueing(locks, patience).map(|()| true),
            LockStep::Locked => switch.finish(),
        };
        self.losing_deadlocks(|| self.context.transaction.lock_yielding(&keys, patience, &mut step))
    }

    /// Sorts locks as queries take them: a table before the tables that it references, and a parent before its children.
    pub(super) fn in_queueing_order(&self, locks: &[(Oid, TableLockMode)]) -> Vec<(Oid, TableLockMode)> {
        let tables = locks.iter().filter_map(|(oid, _)| self.catalog.table(*oid));
        let referenced: BTreeSet<Oid> = tables.flat_map(|table| &table.foreign_keys).map(|key| key.parent).collect();
        let mut sorted = locks.to_vec();
        sorted.sort_by_cached_key(|(oid, _)| (self.catalog.ancestors(*oid).len(), referenced.contains(oid)));
        sorted
    }

    /// Tells the client that the statement stops yielding. Fails with 55P03 under the policy `require`.
    fn tell_of_queueing(&self, locks: &[(Oid, TableLockMode)], patience: Patience) -> Result<()> {
        // A concurrent build locks its new index, which is not in the catalog yet.
        let table = locks.iter().find_map(|(oid, _)| self.catalog.table(*oid));
        let object = table.map_or_else(|| "the new index".to_owned(), |table| format!("table \"{}\"", table.name));
        let detail = format!("The statement has given way to other transactions for {} ms.", patience.total_ms);
        if self.policy()? == Policy::Require {
            let message = format!("could not lock {object} without blocking its other users");
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, message)
                .with_detail(detail)
                .with_hint("Raise alluvium.ddl_yield_timeout, or set alluvium.online_ddl to on."));
        }
        let message = format!("this statement now waits in the lock queue of {object}, and blocks its other users");
        // The statement's other notices are sent at its end, which would be too late for this one.
        self.context.eval.notice(SqlError::new(SqlState::SUCCESSFUL_COMPLETION, message).with_detail(detail));
        Ok(())
    }

    /// Runs a statement that has no rehearsal, and that locks all its tables before it runs a user's code. If it would wait for one
    /// table while it stops the users of another, it starts again, and first takes the locks that it knows by then together.
    pub fn lock_together(&mut self, actions: Actions<'_>) -> Result<()> {
        if self.policy()? == Policy::Off {
            return actions(self);
        }
        self.requests.locks_together = true;
        let attempt = |work: &mut Self| {
            let known = work.strong_requests();
            if !known.is_empty() {
                work.lock_yielding(&known, &mut ())?;
                work.refresh()?;
            }
            let outcome = actions(work);
            if work.requests.is_abandoned.take() { Ok(false) } else { outcome.map(|()| true) }
        };
        // Each repetition knows one more lock.
        while !self.keep_if(attempt)? {}
        self.requests.locks_together = false;
        Ok(())
    }

    /// Returns the statement's requests so far that stop the writers of a table.
    fn strong_requests(&self) -> Vec<(Oid, TableLockMode)> {
        let mut locks = Vec::from_iter(self.requests.locks.borrow().clone());
        locks.retain(|(oid, mode)| *mode >= TableLockMode::Share && self.catalog.table(*oid).is_some());
        locks
    }

    /// Locks an object. A request that would stop the writers of a large table yields, unless the policy is off.
    pub fn lock_now(&self, oid: Oid, mode: TableLockMode) -> Result<()> {
        let transaction = self.context.transaction;
        let key = self.catalog.lock_key(oid);
        if mode >= TableLockMode::Share
            && let Some(table) = self.catalog.table(oid)
        {
            // Most locks are free, and then neither the settings nor the size matter.
            if transaction.lock_table(key, mode, WaitPolicy::Skip)? {
                return Ok(());
            }
            // The statement would wait here while it holds a lock on another table, whose users would wait just as long.
            if self.requests.locks_together {
                let tables: Vec<_> = self
                    .strong_requests()
                    .into_iter()
                    .filter_map(|(oid, _)| self.catalog.table(oid).cloned())
                    .collect();
                if tables.len() > 1 && self.has_large(&tables)? {
                    return Err(self.requests.abandon());
                }
            }
            if self.policy()? != Policy::Off && self.is_large(table)? {
                return self.lock_yielding(&[(oid, mode)], &mut ());
            }
        }
        transaction.lock_table(key, mode, WaitPolicy::Block).map(drop)
    }

    /// Locks a table without letting later requests pass, whatever its size.
    pub fn lock_in_queue(&self, oid: Oid, mode: TableLockMode) -> Result<()> {
        self.context.transaction.lock_table(self.catalog.lock_key(oid), mode, WaitPolicy::Block).map(drop)
    }

    /// Calls `run`. Any cycle through one of its lock waits gives 40P01 to this session. Calls may nest.
    pub fn losing_deadlocks<T>(&self, run: impl FnOnce() -> Result<T>) -> Result<T> {
        self.context.transaction.interrupt().losing_deadlocks(run)
    }
}
