//! Table locks that are taken without letting a queue form behind the request.
//!
//! Each attempt waits for the present holders outside the queue, and then holds up newcomers for a bounded time. For one
//! table it does so in the lock's queue. That would fail for several, because a user of the second table may need the
//! first one in order to finish. So newcomers to all of them are paused instead, until the present users have left.

use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockStep, ObjectLocks, Patience, ProbedLocks, RowLocks, TableLockMode};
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

/// The part of `lock_timeout` that is left, if there is a timeout.
struct Budget(Option<Duration>);

impl Budget {
    /// Calls `wait` with the time that is left, and deducts the time that it takes.
    fn spend<T>(&mut self, wait: impl FnOnce(Option<Duration>) -> T) -> T {
        let began = Instant::now();
        let outcome = wait(self.0);
        self.0 = self.0.map(|left| left.saturating_sub(began.elapsed()));
        outcome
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
        // The strongest mode of a table comes first, so that the others need no wait.
        missing.sort_unstable_by_key(|(table, mode)| (*table, std::cmp::Reverse(*mode)));
        let timeout_ms = self.shared.interrupt.lock_timeout_ms();
        let mut budget = Budget((timeout_ms > 0).then(|| Duration::from_millis(timeout_ms)));
        // A newcomer that is let in may go on to wait for a table that this transaction has locked, which would be a
        // deadlock. So such a transaction makes its first attempt at once.
        let mut is_urgent = self.table_locks().iter().any(|(_, mode)| *mode >= TableLockMode::Share);
        let mut failures = 0;
        loop {
            self.shared.interrupt.check()?;
            if !step(LockStep::Waiting)? {
                continue;
            }
            if !std::mem::take(&mut is_urgent) {
                for (table, mode) in &missing {
                    budget.spend(|left| self.outwait_holders(*table, *mode, left))?;
                }
            }
            if !step(LockStep::Approaching)? {
                continue;
            }
            let pause = pause_after(failures, patience);
            let mut attempt = || {
                if budget.spend(|left| self.acquire_together(&missing, pause.min(left.unwrap_or(pause))))? {
                    return step(LockStep::Locked);
                }
                failures += 1;
                Ok(false)
            };
            if self.keep_locks_if(ProbedLocks::Tables, &mut attempt)? {
                return Ok(());
            }
            if budget.0 == Some(Duration::ZERO) {
                return Err(SqlError::new(SqlState::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"));
            }
            budget.spend(|_| blocking(|| threads::sleep(REST)));
        }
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
                for (table, mode) in locks {
                    match self.outwait_holders(*table, *mode, Some(left())) {
                        Err(error) if error.state() == SqlState::LOCK_NOT_AVAILABLE => return Ok(false),
                        outcome => outcome?,
                    }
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
        let pause_ms = |failures| pause_after(failures, Patience { first_ms: 40, max_ms: 1000 }).as_millis();
        assert_eq!([0, 10, 11, 12, 15, u64::MAX].map(pause_ms), [40, 40, 80, 160, 1000, 1000]);
    }
}
