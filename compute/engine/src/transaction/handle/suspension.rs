//! Commits while the writes to an index are [suspended](Suspension).

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::{Suspension, TableLockMode, Transaction, WaitPolicy};
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use super::EngineTransaction;

/// The suspensions of a compute: at most one for each session.
#[derive(Default)]
pub(crate) struct Suspensions {
    /// Almost always false, which a commit finds out without the mutex.
    has_any: AtomicBool,
    all: Mutex<Vec<Suspension>>,
}

impl Suspensions {
    pub(crate) fn set(&self, suspension: Suspension, is_suspended: bool) {
        let mut all = self.all.lock();
        all.retain(|known| *known != suspension);
        all.extend(is_suspended.then_some(suspension));
        self.has_any.store(!all.is_empty(), Ordering::Release);
    }
}

impl EngineTransaction {
    /// The trees that the commit must leave out. They stay suspended until it is applied. An error ends the transaction.
    #[inline]
    pub(super) fn suspended_trees(&self) -> Result<Vec<TreeId>> {
        if !self.engine.suspensions.has_any.load(Ordering::Acquire) {
            return Ok(Vec::new());
        }
        self.lock_suspensions().inspect_err(|_| self.rollback())
    }

    #[cold]
    fn lock_suspensions(&self) -> Result<Vec<TreeId>> {
        let mut own = self.engine.suspensions.all.lock().clone();
        own.retain(|suspension| self.has_written_to(suspension.table) && self.has_written_to(suspension.index));
        for suspension in &own {
            self.lock_table(suspension.lock, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        }
        let all = self.engine.suspensions.all.lock();
        Ok(own.iter().filter(|suspension| all.contains(suspension)).map(|suspension| suspension.index).collect())
    }
}
