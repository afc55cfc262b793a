//! Utility statements that need neither portals nor prepared statements: DDL, LOCK, SET CONSTRAINTS, LISTEN and NOTIFY.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{TableLockMode, WaitPolicy};
use alluvium_catalog::{Catalog, HeldCatalog, Privilege, Relation};
use alluvium_ddl::DdlContext;
use alluvium_executor::StatementRunner;
use alluvium_syntax::ast::{Ddl, LockTable, ParsedStatement, Statement};
use parking_lot::Mutex;
use rand::Rng;

use super::Runner;
use crate::context::service::DdlCall;
use crate::format::Severity;

impl Runner {
    /// Runs a utility statement that needs neither portals nor prepared statements, and returns its command tag.
    pub fn run_command(&self, parsed: &ParsedStatement) -> Result<String> {
        let tag = match &parsed.ast {
            Statement::Ddl(statement) => return self.execute_ddl(statement, &parsed.source, None),
            Statement::Lock(lock) => self.lock_tables(lock).map(|()| "LOCK TABLE")?,
            Statement::SetConstraints { names, deferred } => {
                self.set_constraints(names, *deferred).map(|()| "SET CONSTRAINTS")?
            }
            Statement::Listen(channel) => {
                self.context.refuse_during_recovery("LISTEN")?;
                self.context.announcements().listen(channel.name.clone());
                "LISTEN"
            }
            Statement::Unlisten(channel) => {
                self.context.announcements().unlisten(channel.as_ref().map(|channel| channel.name.clone()));
                "UNLISTEN"
            }
            Statement::Notify { channel, payload } => {
                self.context.announce(&channel.name, payload).map(|()| "NOTIFY")?
            }
            _ => return Err(SqlError::internal("unexpected kind of utility statement")),
        };
        Ok(tag.to_owned())
    }

    /// Runs DDL in the transaction, and passes on its notices.
    pub fn with_ddl<T>(&self, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        if self.context.server.store.is_standby() {
            self.context.pin_catalog(&self.transaction)?;
        }
        self.repaired_catalog()?;
        self.context.usage().prune_temporary_usage(|| self.context.catalog())?;
        self.with_unrepaired_ddl(run)
    }

    /// Runs DDL in the transaction, without first adapting temporary objects to other sessions' changes of permanent
    /// objects.
    #[expect(clippy::disallowed_methods, reason = "salts of passwords must not repeat, also not in tests")]
    pub(crate) fn with_unrepaired_ddl<T>(&self, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        self.context.note_work(true, true);
        let runner: Arc<dyn StatementRunner> = self.context.clone();
        let eval = self.context.eval_context();
        let notices = Mutex::new(Vec::new());
        let search_path = self.context.search_path();
        let path_names_temporary = self.context.settings().typed().search_path.iter().any(|name| name == "pg_temp");
        let (work_mem_bytes, spill_space) = self.context.work_space();
        let role = self.context.role();
        let context = DdlContext {
            transaction: &self.transaction,
            runner: Some(&runner),
            tables_in_use: &self.context.statement.tables_in_use(),
            nesting: &self.context.statement.nesting,
            manager: &self.context.server.catalogs,
            changes: &self.context.connection.changes,
            database: self.context.database,
            role,
            creator: role,
            session_role: self.context.session_role(),
            search_path: &search_path,
            path_names_temporary,
            temporary: &self.context.connection.temporary,
            eval: &eval,
            work_mem_bytes,
            row_ids: &self.context.server.row_ids,
            operator_memory: &self.context.server.operator_memory,
            spill_space,
            notices: &notices,
            random: &|bytes| rand::rng().fill_bytes(bytes),
        };
        let result = context.nesting.run_ddl(|| run(&context));
        for notice in notices.into_inner() {
            self.context.notify(if notice.warning { Severity::Warning } else { Severity::Notice }, notice.error);
        }
        result
    }

    fn lock_tables(&self, lock: &LockTable) -> Result<()> {
        let transaction = &self.transaction;
        // A replica cannot hold up the primary's DDL: the snapshot keeps the table readable instead. With current reads the snapshot
        // is left to the first query, which must see the commits that follow this statement.
        if self.context.current_read_limit().is_none() {
            self.context.pin_catalog(transaction)?;
        }
        // After a wait, a name may mean another relation, and a relation may have other members, or other privileges.
        let store = &self.context.server.store;
        loop {
            let version = store.catalog_version();
            let catalog = self.context.catalog()?;
            self.lock_tables_of(lock, &catalog)?;
            if store.catalog_version() == version || Arc::ptr_eq(&self.context.catalog()?, &catalog) {
                return Ok(());
            }
        }
    }

    /// Locks the relations that LOCK TABLE means in a catalog.
    fn lock_tables_of(&self, lock: &LockTable, catalog: &Catalog) -> Result<()> {
        let transaction = &self.transaction;
        let mode = lock.mode;
        let wait = if lock.nowait { WaitPolicy::Error } else { WaitPolicy::Block };
        let search_path = self.context.search_path();
        for table in &lock.tables {
            let schema = catalog.written_schema(&table.name)?;
            let name = &table.name.name;
            if let Some(schema) = schema.and_then(|schema| catalog.schema_oid(schema)) {
                catalog.require_schema_privilege(self.context.role(), schema, Privilege::Usage)?;
            }
            // A view's relations are locked with it, with the rights of its owner.
            let mut found = vec![(catalog.require_relation(schema, name, &search_path)?, self.context.role())];
            let named = found[0].0.clone();
            if !is_lockable(&named) {
                let message = format!("cannot lock relation \"{}\"", named.name());
                let detail = format!("This operation is not supported for {}.", kinds_name(&named));
                return Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, message).with_detail(detail));
            }
            while let Some((relation, role)) = found.pop() {
                if mode > TableLockMode::RowExclusive && !catalog.is_temporary(relation.schema()) {
                    self.context.refuse_during_recovery("LOCK TABLE")?;
                }
                let enough: &[Privilege] = match mode {
                    TableLockMode::AccessShare => &[
                        Privilege::Select,
                        Privilege::Insert,
                        Privilege::Update,
                        Privilege::Delete,
                        Privilege::Truncate,
                    ],
                    TableLockMode::RowShare | TableLockMode::RowExclusive => {
                        &[Privilege::Insert, Privilege::Update, Privilege::Delete, Privilege::Truncate]
                    }
                    // Every role may delete its rows of `cron.job_run_details`, and must not stop the scheduler by that right.
                    _ if catalog.is_extension_member(relation.oid()) => &[Privilege::Update, Privilege::Truncate],
                    _ => &[Privilege::Update, Privilege::Delete, Privilege::Truncate],
                };
                if !catalog.has_privilege(role, relation.oid(), Privilege::Maintain) {
                    catalog.require_one_of(role, relation.oid(), enough)?;
                }
                if !self.context.server.store.is_standby() {
                    transaction.lock_table(self.context.lock_space | u64::from(relation.oid()), mode, wait)?;
                    let descendants = if table.only && relation.oid() == named.oid() {
                        Vec::new()
                    } else {
                        catalog.descendants(relation.oid())
                    };
                    for descendant in descendants {
                        transaction.lock_table(self.context.lock_space | u64::from(descendant.oid), mode, wait)?;
                    }
                }
                if let Relation::View(view) = &relation {
                    // As in a query, the invoker is the current role, and not the owner of a view above this one.
                    let role = if view.has_option("security_invoker") { self.context.role() } else { view.owner };
                    let read = view.query.relations().filter_map(|oid| catalog.relation_by_oid(oid));
                    found.extend(read.filter(is_lockable).map(|relation| (relation, role)));
                }
            }
        }
        Ok(())
    }

    /// Runs a DDL statement with `execute`, and with the steps that a service adds to it. Returns the command tag.
    pub(crate) fn with_service_steps(
        &self,
        statement: &Ddl,
        is_in_block: bool,
        execute: impl FnOnce() -> Result<String>,
    ) -> Result<String> {
        self.context.server.services.run_ddl(DdlCall {
            context: &self.context,
            statement,
            is_in_block,
            execute: Box::new(execute),
        })
    }

    /// Returns the transaction's catalog, after adapting temporary objects to the changes that other sessions have made
    /// to permanent objects.
    #[inline]
    pub(crate) fn repaired_catalog(&self) -> Result<HeldCatalog> {
        // A routine may have turned current reads on since its caller got the runner.
        self.context.catch_up()?;
        let catalog = self.context.held_catalog()?;
        if catalog.needs_repair && !self.context.statement.nesting.is_in_ddl() {
            self.repair().map(HeldCatalog::from)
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

fn is_lockable(relation: &Relation) -> bool {
    match relation {
        Relation::Table(table) => table.materialized.is_none(),
        other => matches!(other, Relation::View(_)),
    }
}

fn kinds_name(relation: &Relation) -> &'static str {
    match relation {
        Relation::Table(_) => "materialized views",
        Relation::Sequence(_) => "sequences",
        Relation::Index(_) => "indexes",
        Relation::View(_) | Relation::System(_) => "system catalogs",
    }
}
