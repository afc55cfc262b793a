//! Parts of a statement that run in transactions of their own, and the state that such transactions see.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{IsolationLevel, Statement, TransactionOptions};
use alluvium_catalog::{Catalog, CatalogChanges, Table};
use alluvium_storage::Lsn;
use alluvium_types::functions::EvalContext;
use parking_lot::Mutex;

use crate::DdlContext;
use crate::transaction::DdlTransaction;

impl DdlTransaction<'_> {
    /// Returns whether other transactions see all rows of a table, so that they can build its indexes. An event trigger or an
    /// earlier statement of a pipeline may have written rows that are not committed yet.
    pub fn can_build_elsewhere(&self, table: &Table) -> bool {
        let transaction = self.context.transaction;
        !self.is_temporary(table.schema)
            && !transaction.is_own_tree(table.tree)
            && !transaction.has_written_to(table.tree)
    }

    /// Runs DDL in a transaction of its own, which is committed. It shares the session's locks, and does not see this one's changes.
    pub fn autonomous<T>(&self, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
        self.commit_separately(true, None, run)
    }

    /// Like [`DdlTransaction::autonomous`], for preparations that no client can see. The statement may be repeated after them.
    pub fn autonomous_unseen<T>(&self, run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>) -> Result<T> {
        self.commit_separately(false, None, run)
    }

    /// Like [`DdlTransaction::autonomous_unseen`], but every step reads the commits of `snapshot` and its own transaction's writes.
    pub(super) fn autonomous_at<T>(
        &self,
        snapshot: &Statement,
        run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>,
    ) -> Result<T> {
        self.commit_separately(false, Some(snapshot.snapshot_lsn()?), |work| {
            work.has_fixed_snapshot = true;
            run(work)
        })
    }

    fn commit_separately<T>(
        &self,
        is_seen: bool,
        snapshot: Option<Lsn>,
        run: impl FnOnce(&mut DdlTransaction<'_>) -> Result<T>,
    ) -> Result<T> {
        let outer = self.context;
        let store = self.context.manager.store();
        outer.manager.keep_oids(&self.catalog, &mut outer.changes.lock())?;
        let isolation = if snapshot.is_some() { IsolationLevel::RepeatableRead } else { IsolationLevel::ReadCommitted };
        let options = TransactionOptions { isolation, read_only: false };
        let transaction = store.begin(options, outer.transaction.interrupt().clone())?;
        snapshot.map_or(Ok(()), |lsn| transaction.read_at(lsn))?;
        let changes = Mutex::new(CatalogChanges::default());
        let spill_space = outer.spill_space.clone();
        let eval = &self.eval_with_newest_types();
        let context = DdlContext { eval, transaction: &transaction, changes: &changes, spill_space, ..*outer };
        let result = crate::in_statement(&context, run)?;
        // The entries of an index are invisible without a change of the catalog.
        match outer.runner.filter(|_| is_seen && !changes.lock().is_empty()) {
            Some(runner) => runner.commit_part(&*transaction)?,
            None => drop(transaction.commit()?),
        }
        Ok(result)
    }

    /// Returns the statement's context for expressions, without the types that it has looked up before other sessions passed it.
    pub(super) fn eval_with_newest_types(&self) -> Arc<EvalContext> {
        Arc::new(self.context.eval.with_newest_types())
    }

    /// Returns the catalog that other sessions see.
    pub(super) fn committed_catalog(&self) -> Result<Arc<Catalog>> {
        self.context.manager.committed(self.context.database)
    }
}
