//! The state of the session and its server that system views read.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use alluvium_base::error::Result;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::reach::SystemInformation;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_settings::Settings;
use alluvium_storage::TreeId;
use alluvium_types::TypeLookup;
use alluvium_types::functions::system::information::{
    Activity, CursorEntry, EngineTable, LockEntry, PreparedStatementEntry, SequencePosition, Setting,
    StatementRemovals, StatementTotals, TableAnalyses,
};

use crate::context::SessionContext;
use crate::functions::locks::lock_entries;
use crate::functions::sequences::position_of;

impl SystemInformation for SessionContext {
    fn trigger_depth(&self) -> i32 {
        self.statement.frames.trigger_depth() as i32
    }

    fn catalog_of(&self, database: u32) -> Result<Arc<dyn TypeLookup>> {
        Ok(self.server.catalogs.committed(database)?)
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
        let mut cursors = self.connection.portals.listing();
        cursors.extend(self.statement.unnamed_portal.lock().clone());
        cursors.sort_by(|a, b| a.name.cmp(&b.name));
        cursors
    }

    fn named_stores(&self) -> Result<Vec<alluvium_types::functions::system::ingest::StoreEntry>> {
        self.server.host.stores.as_ref().map_or_else(|| Ok(Vec::new()), |stores| stores.list())
    }

    fn access_rules(&self) -> Result<Vec<alluvium_types::functions::system::access::RuleEntry>> {
        self.server.host.access_file.as_ref().map_or(Ok(Vec::new()), |file| file.entries())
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

    fn locks(&self) -> Result<Vec<LockEntry>> {
        lock_entries(self)
    }

    fn sequence_position(&self, sequence: u32) -> Result<Option<SequencePosition>> {
        self.catalog()?.sequence(sequence).map(|sequence| position_of(self, sequence)).transpose()
    }
}
