//! Cleanup of temporary objects: at commit, on DISCARD, at the end of the session, and after a crash.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Interrupt, TableLockMode, TransactionOptions};
use alluvium_catalog::{Catalog, CatalogChanges, Oid, TemporaryObjects};
use alluvium_ddl::DdlContext;
use alluvium_planner::PlannedStatement;
use alluvium_types::functions::EvalContext;
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use parking_lot::Mutex;

use crate::{Server, Session};

/// Memory for sorts while objects are dropped, which sorts nothing.
const WORK_MEM_BYTES: usize = 1 << 16;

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

    /// Does what ON COMMIT asks for.
    pub(crate) fn run_on_commit(&mut self) -> Result<()> {
        // A transaction in the past has written nothing, and its catalog may lack the tables.
        let runner = self.block.runner().filter(|runner| !runner.transaction.reads_history());
        let Some(runner) = runner.filter(|_| !self.context.temporary.on_commit().is_empty()) else { return Ok(()) };
        runner.transaction.allow_temporary_writes();
        // Cursors end with the transaction, and can read the old rows until then.
        runner.with_ddl(|context| {
            alluvium_ddl::run_on_commit(&DdlContext {
                tables_in_use: &[],
                spill_space: context.spill_space.clone(),
                ..*context
            })
        })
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
        self.transaction()?.allow_temporary_writes();
        self.runner()?.with_ddl(|context| alluvium_ddl::drop_temporary_schema(context, &schema))
    }

    /// At the end of the session. What cannot be dropped now is dropped when the server starts again.
    pub(crate) fn drop_temporary_objects(&mut self) {
        if self.context.temporary.take_used() {
            let _ = self.context.server.drop_temporary_schema(self.context.database, self.context.temporary.schema());
        }
    }
}

impl Server {
    /// Drops what sessions before a crash have left behind.
    pub(crate) fn drop_left_over_schemas(&self) -> Result<()> {
        let left_over = self.catalogs.temporary_schemas()?;
        left_over.iter().try_for_each(|(database, schema)| self.drop_temporary_schema(*database, schema))
    }

    fn drop_temporary_schema(&self, database: Oid, schema: &str) -> Result<()> {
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
            eval: &Arc::new(EvalContext::detached()),
            work_mem_bytes: WORK_MEM_BYTES,
            operator_memory: &self.operator_memory,
            spill_space: self.new_spill_space(),
            row_ids: &self.row_ids,
            notices: &Mutex::default(),
            random: &|_| {},
        };
        alluvium_ddl::drop_temporary_schema(&context, schema)?;
        transaction.commit().map(drop)
    }
}
