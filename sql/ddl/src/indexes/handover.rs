//! The end of CREATE INDEX CONCURRENTLY where the transactions of writers overlap, so that they cannot be locked out.
//!
//! ```text
//!   publish   the catalog lists the index as invalid. Writers maintain it, but their commits leave its entries out
//!   wait      for the present writers. Every open transaction then has the entries of all its writes
//!   resume    pause those commits, and catch up a last time. The tree is exact, and commits now keep it so
//!   verify    a unique index: let writers check their keys, wait for those that did not, and count the entries
//! ```
//!
//! A failure after the first step leaves an invalid index, as in PostgreSQL.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{KeyRange, OmittedIndex, OnlineDdl, ProbedLocks, TableLockMode};
use alluvium_catalog::{BuildStage, Index, Table};
use alluvium_executor::table::IndexAccess;
use alluvium_planner::stored::index_reads;
use alluvium_types::functions::system::progress::Phase;

use crate::online::catch_up::CatchUp;
use crate::online::locking::{PATIENCE_MS, Switch};
use crate::transaction::DdlTransaction;

/// The mode that waits for writers and keeps them out.
const NO_WRITERS: TableLockMode = TableLockMode::ShareRowExclusive;

/// A guard that makes commits skip their writes to an index under construction, until the guard is dropped.
struct Omission<'a>(&'a dyn OnlineDdl, OmittedIndex);

impl Drop for Omission<'_> {
    fn drop(&mut self) {
        self.0.keep_index_writes(self.1);
    }
}

impl DdlTransaction<'_> {
    /// Builds a new index of a table that is locked in SHARE UPDATE EXCLUSIVE mode. The caller enters the result in the catalog.
    pub fn create_online(&self, table: &Arc<Table>, index: &Index) -> Result<Arc<Index>> {
        self.build_beside_writers(table, index, NO_WRITERS).map(|(index, _)| index)
    }

    /// Builds a new index while writes continue. Returns true if the catalog lists the index as invalid. Otherwise the
    /// table is now locked in `mode`.
    pub(super) fn build_beside_writers(
        &self,
        table: &Arc<Table>,
        index: &Index,
        mode: TableLockMode,
    ) -> Result<(Arc<Index>, bool)> {
        // As in PostgreSQL, the entries are computed by the definitions that hold when the present writers have ended.
        if index.definitions().any(|definition| definition.dependencies().iter().any(|on| on.object().is_some())) {
            self.wait_for_writers(table)?;
        }
        let catch_up = CatchUp::of_indexes(self, table, std::slice::from_ref(index))?;
        let index = catch_up.indexes().remove(0);
        let mut is_adopted = false;
        let outcome = self.complete_online(table, catch_up, mode, &mut is_adopted);
        // Also after an error: the rollback then frees the tree.
        if !is_adopted {
            self.context.transaction.adopt_tree(index.tree())?;
        }
        outcome.map(|()| (index, is_adopted))
    }

    /// Completes a concurrent index build by catching up with writers. Sets `is_adopted` once another transaction has
    /// taken over the index's tree.
    fn complete_online(
        &self,
        table: &Arc<Table>,
        mut catch_up: CatchUp<'_>,
        mode: TableLockMode,
        is_adopted: &mut bool,
    ) -> Result<()> {
        let transaction = self.context.transaction;
        let store = &**self.context.manager.store();
        let index = catch_up.indexes().remove(0);
        self.wait_for_users(table, mode)?;
        catch_up.approach()?;
        let key = self.catalog.lock_key(table.oid);
        let mut switch = || Ok(transaction.lock_table_within(key, mode, PATIENCE_MS)? && catch_up.finish()?);
        if transaction.keep_locks_if(ProbedLocks::Tables, &mut switch)? {
            return Ok(());
        }
        catch_up.pause();
        let omitted = OmittedIndex { table: table.tree, index: index.tree(), lock: self.catalog.lock_key(index.oid) };
        store.omit_index_writes(omitted);
        let mut omission = Some(Omission(store, omitted));
        self.autonomous(|work| {
            *is_adopted = true;
            work.context.transaction.adopt_tree(index.tree())?;
            work.publish_unfinished(table, &index, BuildStage::Unchecked)
        })?;
        self.wait_for_writers(table)?;
        transaction.keep_locks_if(ProbedLocks::Tables, &mut || {
            self.lock_yielding(&[(index.oid, NO_WRITERS)], &mut catch_up)?;
            drop(omission.take());
            Ok(false)
        })?;
        drop(catch_up);
        if !index.unique {
            return Ok(());
        }
        self.autonomous(|work| work.publish_unfinished(table, &index, BuildStage::Checked))?;
        self.wait_for_writers(table)?;
        self.require_all_entries(table, &index)
    }

    pub(super) fn wait_for_writers(&self, table: &Table) -> Result<()> {
        self.wait_for_users(table, NO_WRITERS)
    }

    /// Waits for the present holders of locks that conflict with `mode`, without holding up later ones.
    pub(super) fn wait_for_users(&self, table: &Table, mode: TableLockMode) -> Result<()> {
        self.report_phase(Phase::WaitingForWriters);
        self.context.transaction.wait_for_lockers(self.catalog.lock_key(table.oid), mode)
    }

    /// Writes a table's descriptor with an invalid index. If the table already has the index, it keeps its position,
    /// because positions determine the order of key locks.
    pub(super) fn publish_unfinished(&mut self, table: &Table, index: &Index, stage: BuildStage) -> Result<()> {
        let mut table = table.clone();
        let invalid = Arc::new(Index { valid: false, stage, ..index.clone() });
        match table.indexes.iter().position(|known| known.oid == index.oid) {
            Some(position) => table.indexes[position] = invalid,
            None => table.indexes.push(invalid),
        }
        self.put_table(table)
    }

    /// Fails with 23505 if a concurrently built unique index lacks entries. A duplicate written without a uniqueness
    /// check overwrites the other row's entry, and has no other effect.
    fn require_all_entries(&self, table: &Arc<Table>, index: &Arc<Index>) -> Result<()> {
        self.report_phase(Phase::CatchingUp);
        self.next_step_at_newest()?;
        let eval = self.context.eval;
        let statement = self.statement();
        let columns: Vec<usize> = (0..table.columns.len()).filter(|at| index_reads(index, table, *at, eval)).collect();
        let access = IndexAccess::new(table, index, eval);
        let mut entry = Vec::new();
        let mut missing = 0_i64;
        self.for_index(table, index, &mut || {
            self.for_each_row(table, &columns, |key, row| {
                access.for_each_entry(eval, row, key, &mut entry, &mut |_, _| {
                    missing += 1;
                    Ok(())
                })
            })
        })?;
        let mut cursor = access.scan(&statement, KeyRange::ALL)?;
        while cursor.advance()? {
            statement.interrupt().check()?;
            missing -= 1;
        }
        if missing == 0 {
            return Ok(());
        }
        // Another build names the duplicate, if that still exists.
        self.build_locked(table, Index::clone(index))?;
        let violation = SqlError::new(SqlState::UNIQUE_VIOLATION, "duplicate key")
            .with_detail("A key was duplicated during the build.");
        Err(self.not_unique(violation.of_table(table.schema, &table.name), &index.name))
    }
}
