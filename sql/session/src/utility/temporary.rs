//! The life of temporary objects: their repair, and their cleanup at commit, on DISCARD and at the end of the session.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Catalog, CatalogChanges};
use alluvium_ddl::DdlContext;
use alluvium_planner::PlannedStatement;

use crate::Session;
use crate::runner::Runner;

/// Whether all rows that a statement writes or locks are in temporary tables, as a read-only transaction requires.
pub(crate) fn writes_only_temporary(planned: &PlannedStatement, catalog: &Catalog) -> bool {
    let written = planned.tables.iter().filter(|(_, mode)| *mode > TableLockMode::AccessShare);
    written.filter_map(|(oid, _)| catalog.relation_by_oid(*oid)).all(|found| catalog.is_temporary(found.schema()))
}

impl Session {
    /// Whether the session's end has temporary objects to drop, which takes more than microseconds.
    pub fn has_temporary_objects(&self) -> bool {
        self.context.temporary.is_used()
    }

    /// Does what ON COMMIT asks for. 0A000 if a permanent object would be left with a reference to a temporary one.
    pub(crate) fn run_on_commit(&mut self) -> Result<()> {
        // A transaction in the past has written nothing, and its catalog lacks the tables.
        let runner = self.block.runner().filter(|runner| !runner.transaction.reads_history());
        let Some(runner) = runner.filter(|_| self.has_temporary_objects()) else { return Ok(()) };
        if !self.context.temporary.on_commit().is_empty() {
            // Cursors end with the transaction, and can read the old rows until then.
            runner.with_ddl(|context| {
                alluvium_ddl::run_on_commit(&DdlContext {
                    tables_in_use: &[],
                    spill_space: context.spill_space.clone(),
                    ..*context
                })
            })?;
        }
        if !self.context.has_changed_catalog() {
            return Ok(());
        }
        let catalog = self.context.catalog()?;
        let Some(object) = self.context.changes.lock().permanent_user_of_temporary(&catalog)? else { return Ok(()) };
        Err(SqlError::unsupported(format!("a dependency of permanent {object} on a temporary object"))
            .with_hint("Remove the dependency before the transaction commits."))
    }

    /// DISCARD TEMP.
    pub(crate) fn discard_temporary_objects(&mut self) -> Result<()> {
        if !self.has_temporary_objects() {
            return Ok(());
        }
        if self.transaction()?.reads_history() {
            let message = "cannot execute DISCARD TEMP in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        let schema = self.context.temporary.schema().to_owned();
        self.runner()?.with_unrepaired_ddl(|context| alluvium_ddl::drop_temporary_schema(context, &schema))
    }

    /// Frees the definitions and rows at the end of the session.
    pub(crate) fn drop_temporary_objects(&mut self) {
        if self.context.temporary.take_used() {
            *self.context.changes.lock() = CatalogChanges::default();
            self.context.server.store.drop_temporary_trees(&self.context.interrupt);
        }
    }
}

impl Runner {
    /// The transaction's catalog, in which the temporary objects have followed the changes that other sessions made to permanent ones.
    #[inline]
    pub fn repaired_catalog(&self) -> Result<Arc<Catalog>> {
        let catalog = self.context.catalog()?;
        if catalog.needs_repair && !self.context.is_in_ddl.load(Ordering::Relaxed) {
            self.repair()
        } else {
            Ok(catalog)
        }
    }

    #[cold]
    fn repair(&self) -> Result<Arc<Catalog>> {
        let hint =
            "Another session has changed objects that temporary ones use. DISCARD TEMP drops all temporary objects.";
        self.with_unrepaired_ddl(alluvium_ddl::repair_temporary_objects).map_err(|error| error.with_hint(hint))?;
        let catalog = self.context.catalog()?;
        if catalog.needs_repair {
            let message = "could not serialize access due to concurrent schema change";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message).with_hint(hint));
        }
        Ok(catalog)
    }
}
