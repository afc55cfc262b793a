//! Table locks of a transaction.

use std::time::Duration;

use alluvium_base::error::Result;
use alluvium_base::store::{TableLockMode, WaitPolicy};

use super::{EngineTransaction, over};
use crate::lock::{Acquired, LockModes, LockName};

impl EngineTransaction {
    /// Locks a table until the transaction ends. Returns false if the request was skipped. Implements
    /// [`ObjectLocks::lock_table`](alluvium_base::store::ObjectLocks::lock_table).
    #[inline]
    pub(super) fn acquire_table(&self, table: u64, mode: TableLockMode, wait: WaitPolicy) -> Result<bool> {
        // A replica has no table locks. Its catalog latch tells whether the catalog has changed before the statement's snapshot.
        if let Some(standby) = &self.engine.standby {
            let mut state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            state.latch_hold.get_or_insert_with(|| standby.catalog_latch.enter());
            return Ok(true);
        }
        if self.engine.writer_pauses.has_any() && wait == WaitPolicy::Block {
            let held = self.shared.state.lock().locks.tables();
            self.engine.writer_pauses.pass(table, mode, &held)?;
        }
        let modes = LockModes::of(mode);
        {
            let mut state = self.shared.state.lock();
            if state.finished {
                return Err(over());
            }
            if mode != TableLockMode::AccessShare {
                self.pass_write_gate(&mut state)?;
            }
            if state.locks.has_table(table, modes) {
                return Ok(true);
            }
            if self.dependencies.accept(self.engine.locks.lock_weak(self.owner, table, modes)) {
                state.locks.add_table(table, modes);
                return Ok(true);
            }
        }
        if self.request_lock(LockName::table(table), modes, wait)? == Acquired::Skipped {
            return Ok(false);
        }
        self.keep_table_lock(table, modes)?;
        Ok(true)
    }

    /// Locks a table, or returns false after waiting for `patience`. Implements
    /// [`ObjectLocks::lock_table_within`](alluvium_base::store::ObjectLocks::lock_table_within).
    pub(super) fn acquire_table_within(&self, table: u64, mode: TableLockMode, patience: Duration) -> Result<bool> {
        if mode != TableLockMode::AccessShare {
            self.pass_write_gate(&mut self.shared.state.lock())?;
        }
        let name = LockName::table(table);
        let modes = LockModes::of(mode);
        let outcome = self.engine.locks.lock_within(self.owner, name, modes, patience, &self.shared.interrupt)?;
        let is_granted = self.dependencies.accept(outcome);
        if is_granted {
            self.keep_table_lock(table, modes)?;
        }
        Ok(is_granted)
    }

    /// Waits outside the queue for the present holders of a table's lock. A `limit` replaces `lock_timeout`.
    pub(super) fn outwait_holders(&self, table: u64, mode: TableLockMode, limit: Option<Duration>) -> Result<()> {
        let name = LockName::table(table);
        let gone =
            self.engine.locks.wait_for_lockers(self.owner, name, LockModes::of(mode), limit, &self.shared.interrupt)?;
        self.dependencies.accept(gone);
        Ok(())
    }

    /// Makes a granted table lock the transaction's, unless the transaction has ended while it waited.
    #[inline]
    fn keep_table_lock(&self, table: u64, modes: LockModes) -> Result<()> {
        let mut state = self.shared.state.lock();
        if state.finished {
            drop(state);
            self.engine.locks.unlock_table(self.owner, table, modes, self.handover());
            return Err(over());
        }
        state.locks.add_table(table, modes);
        Ok(())
    }
}
