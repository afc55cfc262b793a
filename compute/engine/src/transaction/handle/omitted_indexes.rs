//! Commits while the writes to an index are [omitted](alluvium_base::store::OmittedIndex).

use alluvium_base::error::Result;
use alluvium_base::store::{ObjectLocks, TableLockMode, Transaction, TreeLifecycle, WaitPolicy};
use alluvium_storage::TreeId;

use super::EngineTransaction;

impl EngineTransaction {
    /// The trees that the commit must leave out. They stay omitted until it is applied. An error ends the transaction.
    #[inline]
    pub(super) fn omitted_trees(&self) -> Result<Vec<TreeId>> {
        if self.engine.omitted_indexes.is_empty() {
            return Ok(Vec::new());
        }
        self.lock_omitted_indexes().inspect_err(|_| self.rollback())
    }

    #[cold]
    fn lock_omitted_indexes(&self) -> Result<Vec<TreeId>> {
        let mut own = self.engine.omitted_indexes.all();
        own.retain(|omitted| self.has_written_to(omitted.table) && self.has_written_to(omitted.index));
        for omitted in &own {
            self.lock_table(omitted.lock, TableLockMode::RowExclusive, WaitPolicy::Block)?;
        }
        let all = self.engine.omitted_indexes.all();
        Ok(own.iter().filter(|omitted| all.contains(omitted)).map(|omitted| omitted.index).collect())
    }
}
