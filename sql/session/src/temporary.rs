//! Cleanup of temporary objects: at commit, on DISCARD, at the end of the session, and after a crash.

use std::sync::Arc;

use parking_lot::Mutex;

use super::{Scope, Server, Session, Settings};
use crate::catalog::{BOOTSTRAP_ROLE_OID, Catalog, CatalogChanges, Oid, TemporaryObjects};
use crate::error::{Result, SqlError, SqlState};
use crate::functions::EvalContext;
use crate::planner::PlannedStatement;
use crate::store::{Interrupt, TableLockMode, TransactionOptions};
use ddl::{self, DdlContext};

/// Memory for sorts while objects are dropped, which sorts nothing.
const WORK_MEM_BYTES: usize = 1 << 16;

/// Whether all rows that a statement writes or locks are in temporary tables, as a read-only transaction requires.
pub(super) fn writes_only_temporary(planned: &PlannedStatement, catalog: &Catalog) -> bool {
    let written = planned.tables.iter().filter(|(_, mode)| *mode > TableLockMode::AccessShare);
    written.filter_map(|(oid, _)| catalog.relation_by_oid(*oid)).all(|found| catalog.is_temporary(found.schema()))
}

impl Session {
    /// Whether the session's end has temporary objects to drop, which takes more than microseconds.
    pub fn has_temporary_objects(&self) -> bool {
        self.context.temporary.is_used()
    }

    /// Does what ON COMMIT asks for.
    pub(super) fn run_on_commit(&mut self) -> Result<()> {
        // A transaction in the past has written nothing, and its catalog may lack the tables.
        let runner = self.block.runner().filter(|runner| !runner.transaction.reads_history());
        let Some(runner) = runner.filter(|_| !self.context.temporary.on_commit().is_empty()) else { return Ok(()) };
        runner.transaction.allow_temporary_writes();
        // Cursors end with the transaction, and can read the old rows until then.
        runner.with_ddl(|context| {
            ddl::run_on_commit(&DdlContext { tables_in_use: &[], spill_space: context.spill_space.clone(), ..*context })
        })
    }

    /// DISCARD TEMP.
    pub(super) fn discard_temporary_objects(&mut self) -> Result<()> {
        if !self.has_temporary_objects() {
            return Ok(());
        }
        if self.transaction()?.reads_history() {
            let message = "cannot execute DISCARD TEMP in a read-only transaction";
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
        }
        let schema = self.context.temporary.schema().to_owned();
        self.transaction()?.allow_temporary_writes();
        self.runner()?.with_ddl(|context| ddl::drop_temporary_schema(context, &schema))
    }

    /// At the end of the session. What cannot be dropped now is dropped when the server starts again.
    pub(super) fn drop_temporary_objects(&mut self) {
        if self.context.temporary.take_used() {
            let _ = self.context.server.drop_temporary_schema(self.context.database, self.context.temporary.schema());
        }
    }
}

impl Server {
    /// Drops what sessions before a crash have left behind.
    pub(super) fn drop_left_over_schemas(&self) -> Result<()> {
        let left_over = self.catalogs.temporary_schemas()?;
        left_over.iter().try_for_each(|(database, schema)| self.drop_temporary_schema(*database, schema))
    }

    fn drop_temporary_schema(&self, database: Oid, schema: &str) -> Result<()> {
        self.in_own_transaction(database, EvalContext::detached(), |context| {
            ddl::drop_temporary_schema(context, schema)
        })
    }

    /// Binds the definitions that catalog format 1 has stored, in one transaction for each database.
    pub(super) fn upgrade_catalog(&self) -> Result<()> {
        for database in self.catalogs.databases_to_upgrade()? {
            let eval = self.database_defaults(database)?;
            for failure in self.in_own_transaction(database, eval, ddl::bind_stored_definitions)? {
                tracing::warn!(database, "cannot resolve a stored definition; recreate the object: {failure}");
            }
        }
        Ok(())
    }

    /// The settings in which a new session of a database reads dates and times, unless its role or its client has others.
    fn database_defaults(&self, database: Oid) -> Result<EvalContext> {
        let (catalog, mut settings) = (self.catalogs.committed(database)?, Settings::default());
        for (name, value) in catalog.database(database).iter().flat_map(|found| &found.settings) {
            // A session too goes on without a setting that is invalid.
            let _ = settings.set(name, value, Scope::Startup);
        }
        let typed = settings.typed();
        Ok(EvalContext { formats: crate::context::formats_of(typed).for_input().into(), ..EvalContext::detached() })
    }

    /// Runs DDL without a session, and commits it.
    fn in_own_transaction<T>(
        &self,
        database: Oid,
        eval: EvalContext,
        run: impl FnOnce(&DdlContext<'_>) -> Result<T>,
    ) -> Result<T> {
        let transaction = self.store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let changes = Mutex::new(CatalogChanges::default());
        let context = DdlContext {
            transaction: &transaction,
            runner: None,
            tables_in_use: &[],
            manager: &self.catalogs,
            changes: &changes,
            database,
            role: BOOTSTRAP_ROLE_OID,
            session_role: BOOTSTRAP_ROLE_OID,
            search_path: &[],
            temporary: &TemporaryObjects::new(0),
            eval: &Arc::new(eval),
            work_mem_bytes: WORK_MEM_BYTES,
            hash_memory: &self.hash_memory,
            spill_space: self.new_spill_space(),
            row_ids: &self.row_ids,
            notices: &Mutex::default(),
            random: &|_| {},
        };
        let result = run(&context)?;
        transaction.commit()?;
        Ok(result)
    }
}
