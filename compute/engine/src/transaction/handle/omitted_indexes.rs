//! Commits while the writes to an index are [omitted](OmittedIndex).

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::{ObjectLocks, OmittedIndex, TableLockMode, Transaction, TreeLifecycle, WaitPolicy};
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use super::EngineTransaction;

/// The omitted indexes of a compute: at most one for each session.
#[derive(Default)]
pub(crate) struct OmittedIndexes {
    /// Almost always false, which a commit finds out without the mutex.
    has_any: AtomicBool,
    all: Mutex<Vec<OmittedIndex>>,
}

impl OmittedIndexes {
    pub(crate) fn set(&self, omitted: OmittedIndex, is_omitted: bool) {
        let mut all = self.all.lock();
        all.retain(|known| *known != omitted);
        all.extend(is_omitted.then_some(omitted));
        self.has_any.store(!all.is_empty(), Ordering::Release);
    }
}

impl EngineTransaction {
    /// The trees that the commit must leave out. They stay omitted until it is applied. An error ends the transaction.
    #[inline]
    pub(super) fn omitted_trees(&self) -> Result<Vec<TreeId>> {
        if !self.engine.omitted_indexes.has_any.load(Ordering::Acquire) {
            return Ok(Vec::new());
        }
        self.lock_omitted_indexes().inspect_err(|_| self.rollback())
    }

    #[cold]
    fn lock_omitted_indexes(&self) -> Result<Vec<TreeId>> {
        let mut own = self.engine.omitted_indexes.all.lock().clone();
        own.retain(|omitted| self.has_written_to(omitted.table) && self.has_written_to(omitted.index));
        for omitted in &own {
            self.lock_table(omitted.lock, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        }
        let all = self.engine.omitted_indexes.all.lock();
        Ok(own.iter().filter(|omitted| all.contains(omitted)).map(|omitted| omitted.index).collect())
    }
}
