//! The state of the session and its server that system views read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::Privilege;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_settings::Settings;
use alluvium_storage::TreeId;
use alluvium_types::TypeLookup;
use alluvium_types::functions::system::information::{
    Activity, CursorEntry, EngineTable, LockEntry, PreparedStatementEntry, SequencePosition, Setting,
    StatementRemovals, StatementTotals, SystemInformation, TableAnalyses,
};
use alluvium_types::functions::{EvalContext, FunctionRows};

use crate::client::copy::ledger::ledger_rows;
use crate::context::SessionContext;
use crate::functions::locks::lock_entries;
use crate::functions::sequences::{position_of, sequence};
use crate::runner::triggers::event::{commands_of_event, drops_of_event};

impl SystemInformation for SessionContext {
    fn current_role(&self) -> u32 {
        self.role()
    }

    fn checks_constraints(&self) -> bool {
        self.settings().typed().checks_constraints
    }

    fn restricts_views(&self) -> bool {
        self.settings().typed().restricts_views
    }

    fn is_replica_session(&self) -> bool {
        self.settings().typed().is_replica_session
    }

    fn is_applying_change(&self) -> bool {
        self.statement.frames.is_apply()
    }

    fn trigger_depth(&self) -> i32 {
        self.statement.frames.trigger_depth() as i32
    }

    fn transition_table(&self, name: &str) -> Option<alluvium_types::functions::system::information::TransitionTable> {
        self.statement.frames.transition_names().into_iter().find(|(known, _)| known == name).map(|(_, table)| table)
    }

    fn ddl_commands(&self, eval: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        commands_of_event(self, eval)
    }

    fn dropped_objects(&self) -> Result<Vec<alluvium_types::Row>> {
        drops_of_event(self)
    }

    fn publication_tables(&self, names: &[&str], eval: &EvalContext) -> Result<Vec<alluvium_types::Row>> {
        let catalog = self.catalog()?;
        let search_path = SystemInformation::search_path(self);
        alluvium_catalog::stored::Deparser { catalog: &catalog, search_path: &search_path, eval }
            .publication_tables(names)
    }

    fn transition_rows(&self, trigger: u32, new: bool) -> Result<alluvium_types::functions::FunctionRows> {
        self.statement.frames.rows_of_transition(trigger, new)
    }

    fn may_read(&self, table: u32, column: Option<usize>) -> bool {
        self.catalog().is_ok_and(|catalog| match column {
            _ if catalog.table(table).is_some_and(|table| catalog.is_subject_to_policies(self.role(), table)) => false,
            Some(column) => catalog.has_column_privilege(self.role(), table, column, Privilege::Select),
            None => catalog.has_privilege(self.role(), table, Privilege::Select),
        })
    }

    fn require_usage(&self, relation_name: &str) -> Result<()> {
        let catalog = self.server.catalogs.catalog(self.database, &mut self.connection.changes.lock())?;
        catalog.require_usage_of_name(self.role(), relation_name)
    }

    fn catalog_of(&self, database: u32) -> Result<Arc<dyn TypeLookup>> {
        Ok(self.server.catalogs.committed(database)?)
    }

    fn search_path(&self) -> Vec<String> {
        SessionContext::search_path(self)
    }

    fn prepared_statements(&self) -> Vec<PreparedStatementEntry> {
        let statements = self.connection.named_statements.lock();
        let entries = statements.iter().map(|(name, statement)| PreparedStatementEntry {
            name: name.clone(),
            statement: statement.prepared.source().to_owned(),
            prepare_time_us: statement.prepared_us,
            parameter_types: statement.prepared.parameters.clone(),
            result_types: statement.prepared.columns.as_ref().map(|all| all.iter().map(|one| one.data_type).collect()),
            from_sql: statement.from_sql,
            generic_plans: statement.runs.generic.load(Ordering::Relaxed).cast_signed(),
            custom_plans: statement.runs.custom.load(Ordering::Relaxed).cast_signed(),
        });
        let mut entries: Vec<_> = entries.collect();
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        entries
    }

    fn cursors(&self) -> Vec<CursorEntry> {
        let mut cursors = self.connection.cursors.entries();
        cursors.extend(self.statement.portals.lock().iter().cloned());
        cursors.sort_by(|a, b| a.name.cmp(&b.name));
        cursors
    }

    fn named_stores(&self) -> Result<Vec<alluvium_types::functions::system::ingest::StoreEntry>> {
        self.server.host.stores.as_ref().map_or_else(|| Ok(Vec::new()), |stores| stores.list())
    }

    fn loaded_files(&self, table: u32) -> Result<FunctionRows> {
        ledger_rows(self, table)
    }

    fn access_rules(&self) -> Result<Vec<alluvium_types::functions::system::access::RuleEntry>> {
        self.server.host.access_file.as_ref().map_or(Ok(Vec::new()), |file| file.entries())
    }

    fn listening_channels(&self) -> Vec<String> {
        self.connection.listener.listening()
    }

    fn copies(&self) -> Vec<alluvium_types::functions::system::information::CopyEntry> {
        self.server.copies.list()
    }

    fn schema_changes(&self) -> Vec<alluvium_types::functions::system::progress::SchemaChangeEntry> {
        self.server.catalogs.schema_changes().list()
    }

    fn activity(&self) -> Vec<Activity> {
        // An interrupt stays raised, and ends the statement at its next poll.
        if let Err(error) = self.server.await_gateways(&self.interrupt) {
            tracing::debug!(%error, "the wait for the sessions of gateways has failed");
        }
        let visible = self.server.store.visible_lsn();
        let clients = self.server.activity.shown_sessions(visible);
        let workers = self.server.services.workers();
        let locks = self.server.store.locks(None);
        let sessions = clients.iter().map(|session| (session, None));
        sessions
            .chain(workers.iter().map(|worker| (&worker.activity, Some(worker.backend_type))))
            .map(|(session, worker)| session.entry(worker, &locks, visible))
            .collect()
    }

    fn columnar_tables(&self) -> Vec<EngineTable> {
        self.server.columnar_tables()
    }

    fn statements(&self) -> Vec<StatementTotals> {
        self.server.statements.all()
    }

    fn statement_removals(&self) -> StatementRemovals {
        self.server.statements.removals()
    }

    fn relation_usage(&self, relation: u32) -> Counters {
        let counters = self.usage().of_relation(relation);
        self.server.store.include_applied_commits(&self.interrupt);
        counters
    }

    fn database_usage(&self, database: u32) -> DatabaseUsage {
        let usage = self.usage().of_database(database);
        self.server.store.include_applied_commits(&self.interrupt);
        usage
    }

    fn io_usage(&self) -> IoUsage {
        self.usage().of_pages()
    }

    fn setting(&self, name: &str) -> Result<String> {
        self.show_setting(name)
    }

    fn settings(&self) -> Vec<Setting> {
        let settings: Settings = self.settings().clone();
        settings.entries(self.reads_all_settings().unwrap_or(false))
    }

    fn tree_rows(&self, tree: TreeId) -> Option<f64> {
        self.transaction()?.estimated_rows(tree).ok().flatten()
    }

    fn table_analyses(&self, table: u32) -> Result<TableAnalyses> {
        let server = &self.server;
        let catalog = self.catalog()?;
        let mut changes = self.connection.changes.lock();
        let analyses = if is_temporary_oid(table) { &changes.temporary().analyses } else { server.catalogs.analyses() };
        let found = catalog.table(table).map(|table| analyses.of(table, &catalog, &*server.store));
        Ok(found.unwrap_or_default())
    }

    fn tree_pages(&self, tree: TreeId) -> Option<f64> {
        self.transaction()?.estimated_pages(tree).ok().flatten()
    }

    fn read_sequence(&self, oid: u32) -> Result<SequencePosition> {
        let sequence = sequence(self, oid)?;
        position_of(self, &sequence)
    }

    fn locks(&self) -> Result<Vec<LockEntry>> {
        lock_entries(self)
    }

    fn sequence_position(&self, sequence: u32) -> Result<Option<SequencePosition>> {
        self.catalog()?.sequence(sequence).map(|sequence| position_of(self, sequence)).transpose()
    }
}
