//! Table locks whose request at first lets no queue form behind it.
//!
//! Each attempt waits for the present holders outside the queue, and then holds up newcomers for a bounded time. For one
//! table it does so in the lock's queue. That would fail for several, because a user of the second table may need the
//! first one in order to finish. So newcomers to all of them are paused instead, until the present users have left.
//!
//! No attempt succeeds while longer transactions keep overlapping. The request therefore ends up in the queues, as in PostgreSQL.

use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockStep, ObjectLocks, Patience, ProbedLocks, RowLocks, TableLockMode, WaitPolicy};
use tokio::time::Instant;

use super::EngineTransaction;
use crate::blocking::blocking;
use crate::lock::LockModes;
use crate::threads;

/// The number of failed attempts after which the patience begins to double.
const BRIEF_ATTEMPTS: u64 = 10;
/// The time between two attempts, in which the transactions that were held up can take their locks.
const REST: Duration = Duration::from_millis(5);
/// The longest wait in the queue of one table while the lock of another may be held.
const QUEUE_WAIT: Duration = Duration::from_millis(2);
/// The number of times that a request in the queues of several tables tries another order after a deadlock.
const MAX_REORDERINGS: u32 = 4;

/// The time that a request has waited, and the limits of that time.
struct Budget {
    waited: Duration,
    /// The time after which the request stops yielding.
    yielding: Duration,
    lock_timeout: Option<Duration>,
}

impl Budget {
    /// Calls `wait` with the time that is left for yielding, and counts the time that it takes.
    fn spend<T>(&mut self, wait: impl FnOnce(Duration) -> T) -> T {
        let limit = self.lock_timeout.map_or(self.yielding, |timeout| timeout.min(self.yielding));
        let began = Instant::now();
        let outcome = wait(limit.saturating_sub(self.waited));
        self.waited += began.elapsed();
        outcome
    }

    /// Returns the part of `lock_timeout` that is left, if there is a timeout. Fails with 55P03 if none is left.
    fn until_timeout(&self) -> Result<Option<Duration>> {
        let left = self.lock_timeout.map(|timeout| timeout.saturating_sub(self.waited));
        if left == Some(Duration::ZERO) {
            return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"));
        }
        Ok(left)
    }
}

/// Returns the time for which an attempt may hold up others after so many failed ones.
fn pause_after(failures: u64, patience: Patience) -> Duration {
    let doublings = failures.saturating_sub(BRIEF_ATTEMPTS).min(32);
    Duration::from_millis(patience.first_ms.saturating_mul(1 << doublings).min(patience.max_ms))
}

impl EngineTransaction {
    /// Takes all locks or none. Implements [`ObjectLocks::lock_yielding`].
    pub(super) fn acquire_yielding(
        &self,
        locks: &[(u64, TableLockMode)],
        patience: Patience,
        step: &mut dyn FnMut(LockStep) -> Result<bool>,
    ) -> Result<()> {
        let mut missing = locks.to_vec();
        missing.retain(|(table, mode)| !self.shared.state.lock().locks.has_table(*table, LockModes::of(*mode)));
        let in_callers_order = missing.clone();
        // The strongest mode of a table comes first, so that the others need no wait.
        missing.sort_unstable_by_key(|(table, mode)| (*table, std::cmp::Reverse(*mode)));
        let timeout_ms = self.shared.interrupt.lock_timeout_ms();
        let mut budget = Budget {
            waited: Duration::ZERO,
            yielding: Duration::from_millis(patience.total_ms),
            lock_timeout: (timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)),
        };
        // A newcomer that is let in may go on to wait for a table that this transaction has locked, which would be a
        // deadlock. So such a transaction makes its first attempt at once.
        let mut is_urgent = self.table_locks().iter().any(|(_, mode)| *mode >= TableLockMode::Share);
        let mut failures = 0;
        loop {
            self.shared.interrupt.check()?;
            if !step(LockStep::Waiting)? {
                continue;
            }
            budget.until_timeout()?;
            if budget.waited >= budget.yielding {
                step(LockStep::Queueing)?;
                let mut queue = || self.finish_in_queues(in_callers_order.clone(), &mut budget, step).map(|()| true);
                return self.keep_locks_if(ProbedLocks::Tables, &mut queue).map(drop);
            }
            if !std::mem::take(&mut is_urgent) && !budget.spend(|left| self.outwait_all(&missing, left))? {
                continue;
            }
            if !step(LockStep::Approaching)? {
                continue;
            }
            let pause = pause_after(failures, patience);
            let mut attempt = || {
                if budget.spend(|left| self.acquire_together(&missing, pause.min(left)))? {
                    return step(LockStep::Locked);
                }
                failures += 1;
                Ok(false)
            };
            if self.keep_locks_if(ProbedLocks::Tables, &mut attempt)? {
                return Ok(());
            }
            budget.spend(|_| blocking(|| threads::sleep(REST)));
        }
    }

    /// Waits in the queue of each lock, and lets the caller finish its work under the locks.
    fn finish_in_queues(
        &self,
        mut locks: Vec<(u64, TableLockMode)>,
        budget: &mut Budget,
        step: &mut dyn FnMut(LockStep) -> Result<bool>,
    ) -> Result<()> {
        step(LockStep::Approaching)?;
        step(LockStep::Waiting)?;
        let mut reorderings = 0;
        let mut take_all = || {
            for position in 0..locks.len() {
                let (table, mode) = locks[position];
                match self.acquire_in_queue(table, mode, budget) {
                    // A user of this table needs an earlier one, so the application takes this table first.
                    Err(error)
                        if error.state() == SqlState::DEADLOCK_DETECTED
                            && position > 0
                            && reorderings < MAX_REORDERINGS =>
                    {
                        locks[..=position].rotate_right(1);
                        reorderings += 1;
                        return Ok(false);
                    }
                    outcome => outcome?,
                }
            }
            Ok(true)
        };
        while !self.keep_locks_if(ProbedLocks::Tables, &mut take_all)? {}
        // If the locks were given back, the next holders could leave as much work again.
        while !step(LockStep::Locked)? {
            self.shared.interrupt.check()?;
            step(LockStep::Approaching)?;
        }
        Ok(())
    }

    /// Waits in the queue of one lock, for the part of `lock_timeout` that is left.
    fn acquire_in_queue(&self, table: u64, mode: TableLockMode, budget: &mut Budget) -> Result<()> {
        let interrupt = &self.shared.interrupt;
        let timeout_ms = interrupt.lock_timeout_ms();
        if let Some(left) = budget.until_timeout()? {
            // Zero would turn the timeout off.
            interrupt.set_lock_timeout_ms((left.as_millis() as u64).max(1));
        }
        let outcome = budget.spend(|_| self.acquire_table(table, mode, WaitPolicy::Block));
        interrupt.set_lock_timeout_ms(timeout_ms);
        outcome.map(drop)
    }

    /// Waits outside the queues for the present holders of the locks. Returns false if some remain after `limit`.
    fn outwait_all(&self, locks: &[(u64, TableLockMode)], limit: Duration) -> Result<bool> {
        let began = Instant::now();
        for (table, mode) in locks {
            match self.outwait_holders(*table, *mode, Some(limit.saturating_sub(began.elapsed()))) {
                Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => return Ok(false),
                outcome => outcome?,
            }
        }
        Ok(true)
    }

    /// Takes all locks within `pause`, or none. The tables ascend.
    fn acquire_together(&self, locks: &[(u64, TableLockMode)], pause: Duration) -> Result<bool> {
        let began = Instant::now();
        let left = || pause.saturating_sub(began.elapsed());
        let take_all = |longest: Duration| {
            self.keep_locks_if(ProbedLocks::Tables, &mut || {
                locks.iter().try_fold(true, |has_all, (table, mode)| {
                    Ok(has_all && self.acquire_table_within(*table, *mode, left().min(longest))?)
                })
            })
        };
        let strong = locks.iter().filter(|(_, mode)| *mode >= TableLockMode::Share);
        let mut tables: Vec<u64> = strong.map(|(table, _)| *table).collect();
        tables.dedup();
        if tables.len() <= 1 {
            return take_all(pause);
        }
        let includes_readers = locks.iter().any(|(_, mode)| *mode == TableLockMode::AccessExclusive);
        self.engine.writer_pauses.while_paused(&tables, includes_readers, || {
            loop {
                if !self.outwait_all(locks, left())? {
                    return Ok(false);
                }
                let has_all = take_all(QUEUE_WAIT)?;
                if has_all || left().is_zero() {
                    return Ok(has_all);
                }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_patience_doubles_up_to_its_bound() {
        let pause_ms =
            |failures| pause_after(failures, Patience { first_ms: 40, max_ms: 1000, total_ms: 0 }).as_millis();
        assert_eq!([0, 10, 11, 12, 15, u64::MAX].map(pause_ms), [40, 40, 80, 160, 1000, 1000]);
    }
}
