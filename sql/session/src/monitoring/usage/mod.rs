//! The compute's counters of tables, indexes and databases, and their resets. They begin at zero when it starts.
//!
//! Sessions count by themselves ([`alluvium_base::usage`]). Their counts are *folded* into these totals before the totals are read,
//! when a session has used many relations, and when it ends. Relations are known by their OIDs, so their counters outlast TRUNCATE,
//! REINDEX and rewrites.

mod relations;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, CatalogManager, FIRST_USER_OID, Oid};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::Datum;
use alluvium_types::functions::SessionFunction as F;
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};

use self::relations::RelationTotals;
use crate::{Server, SessionContext, TransactionCounts};

/// A session as a source of counts.
pub(crate) struct Source {
    database: Oid,
    is_client: bool,
    interrupt: Arc<Interrupt>,
    spill_space: Arc<SpillSpace>,
    /// The totals of its temporary relations, which only its own catalog has. Locked after the server's totals.
    temporary: Mutex<RelationTotals>,
    /// The transaction and the start of the statement for which all sessions were last folded.
    folded_for: Mutex<Option<(u64, i64)>>,
}

impl Source {
    pub(crate) fn new(
        database: Oid,
        is_client: bool,
        interrupt: &Arc<Interrupt>,
        spill_space: &Arc<SpillSpace>,
    ) -> Arc<Self> {
        let (interrupt, spill_space) = (Arc::clone(interrupt), Arc::clone(spill_space));
        let (temporary, folded_for) = Default::default();
        Arc::new(Self { database, is_client, interrupt, spill_space, temporary, folded_for })
    }

    /// Its key among the sessions. Those of the server's own work share process numbers.
    fn key(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

#[derive(Default)]
struct DatabaseTotals {
    /// Without the transactions, which [`crate::Activity`] counts.
    usage: DatabaseUsage,
    /// Those at the last reset.
    transactions_before: TransactionCounts,
    relations: RelationTotals,
}

#[derive(Default)]
struct Totals {
    databases: HashMap<Oid, DatabaseTotals>,
    io: IoUsage,
}

/// The totals of a compute, and its sessions.
#[derive(Default)]
pub(crate) struct UsageStatistics {
    /// Locked before the totals.
    sources: Mutex<HashMap<usize, Arc<Source>>>,
    totals: Mutex<Totals>,
}

fn exists(relation: Oid, catalog: &Catalog) -> bool {
    relation < FIRST_USER_OID || catalog.relation_by_oid(relation).is_some()
}

impl Totals {
    fn fold(&mut self, source: &Source, catalogs: &CatalogManager) {
        let DatabaseTotals { usage, relations, .. } = self.databases.entry(source.database).or_default();
        let mut temporary = source.temporary.lock();
        let counts = source.interrupt.usage.take(|relation, more| {
            usage.relations += more;
            if is_temporary_oid(relation) { temporary.add(relation, more) } else { relations.add(relation, more) }
        });
        usage.counts += counts;
        *(if source.is_client { &mut self.io.clients } else { &mut self.io.background }) += counts;
        let (files, bytes) = source.spill_space.take_written();
        usage.temporary_files += files;
        usage.temporary_bytes += bytes;
        if relations.is_due()
            && let Some(catalog) = catalogs.last_read(source.database)
        {
            relations.prune(|relation| exists(relation, &catalog));
        }
    }
}

impl UsageStatistics {
    /// Enters a session that has read the catalog of its database.
    pub(crate) fn enter(&self, source: &Arc<Source>, catalogs: &CatalogManager) {
        self.sources.lock().insert(source.key(), Arc::clone(source));
        let databases = &mut self.totals.lock().databases;
        if !databases.contains_key(&source.database) {
            // The manager forgets the catalogs of dropped databases.
            databases.retain(|database, _| catalogs.last_read(*database).is_some());
        }
        databases.entry(source.database).or_default().usage.sessions += u64::from(source.is_client);
    }

    /// Takes a session out, and keeps its counts.
    pub(crate) fn leave(&self, source: &Source, catalogs: &CatalogManager) {
        let mut sources = self.sources.lock();
        if sources.remove(&source.key()).is_some() {
            source.interrupt.usage.end_transaction();
            self.totals.lock().fold(source, catalogs);
        }
    }

    fn fold_all(&self, catalogs: &CatalogManager) -> MutexGuard<'_, Totals> {
        let (sources, mut totals) = (self.sources.lock(), self.totals.lock());
        sources.values().for_each(|source| totals.fold(source, catalogs));
        totals
    }
}

impl Server {
    /// The counters of some tables and indexes of a database, and the time since which all of its counters have been kept, in
    /// microseconds since 2000-01-01 UTC.
    pub fn relation_usage(&self, database: Oid, relations: &[Oid]) -> (Vec<Counters>, i64) {
        let (totals, unused) = (self.usage.fold_all(&self.catalogs), DatabaseTotals::default());
        let database = totals.databases.get(&database).unwrap_or(&unused);
        let counters = relations.iter().map(|relation| database.relations.get(*relation)).collect();
        (counters, database.usage.reset_us.unwrap_or(self.started_us))
    }
}

impl SessionContext {
    /// Makes the counts of the transaction that has ended visible.
    #[inline]
    pub(crate) fn end_counting(&self) {
        if self.interrupt.usage.end_transaction() {
            self.fold_own_counts();
        }
    }

    #[cold]
    fn fold_own_counts(&self) {
        self.server.usage.totals.lock().fold(&self.usage, &self.server.catalogs);
    }

    /// Forgets the counters of dropped temporary relations, if they may be many. Only DDL makes more of them.
    pub(crate) fn prune_temporary_usage(&self) -> Result<()> {
        if self.usage.temporary.lock().is_due() {
            let catalog = self.catalog()?;
            self.usage.temporary.lock().prune(|relation| exists(relation, &catalog));
        }
        Ok(())
    }

    /// The totals with all transactions that had ended when the statement first asked. A statement may ask for each of many rows.
    fn totals(&self) -> MutexGuard<'_, Totals> {
        let statement = Some((self.interrupt.usage.transactions(), self.activity.now.lock().query_started_us));
        let is_folded = std::mem::replace(&mut *self.usage.folded_for.lock(), statement) == statement;
        if is_folded { self.server.usage.totals.lock() } else { self.server.usage.fold_all(&self.server.catalogs) }
    }

    /// The counters of a table or an index of the session's database.
    pub(crate) fn usage_of_relation(&self, relation: Oid) -> Counters {
        let totals = self.totals();
        if is_temporary_oid(relation) {
            return self.usage.temporary.lock().get(relation);
        }
        totals.databases.get(&self.database).map(|database| database.relations.get(relation)).unwrap_or_default()
    }

    pub(crate) fn usage_of_database(&self, database: Oid) -> DatabaseUsage {
        let found = self.totals().databases.get(&database).map(|totals| (totals.usage, totals.transactions_before));
        let ((usage, before), now) = (found.unwrap_or_default(), self.server.activity.transactions(database));
        DatabaseUsage {
            committed: now.committed - before.committed,
            rolled_back: now.rolled_back - before.rolled_back,
            ..usage
        }
    }

    pub(crate) fn usage_of_pages(&self) -> IoUsage {
        self.totals().io
    }

    /// Has the next read of the totals fold all sessions again.
    pub(crate) fn clear_usage_snapshot(&self) -> Datum {
        *self.usage.folded_for.lock() = None;
        Datum::text("")
    }

    /// `pg_stat_reset()` and the like. 42501 unless the role may execute the function.
    pub(crate) fn reset_usage(&self, function: F, args: &[Datum]) -> Result<Datum> {
        self.catalog()?.require_built_in_call(self.role(), function.name(), args.len())?;
        match args {
            [Datum::Text(target)] => self.reset_shared(target)?,
            [Datum::Oid(relation)] => self.reset_relations(Some(*relation)),
            _ => self.reset_relations(None),
        }
        Ok(Datum::text(""))
    }

    /// Resets one relation, or the database with all of its relations.
    fn reset_relations(&self, relation: Option<Oid>) {
        let server = &self.server;
        let transactions = server.activity.transactions(self.database);
        {
            let mut totals = server.usage.fold_all(&server.catalogs);
            let database = totals.databases.entry(self.database).or_default();
            if relation.is_none() {
                (database.usage, database.transactions_before) = (DatabaseUsage::default(), transactions);
            }
            database.relations.reset(relation);
            database.usage.reset_us = Some((server.clock)());
        }
        for source in server.usage.sources.lock().values().filter(|source| source.database == self.database) {
            source.temporary.lock().reset(relation);
        }
        server.catalogs.analyses().reset_counts(self.database, relation);
        self.changes.lock().temporary().analyses.reset_counts(self.database, relation);
    }

    fn reset_shared(&self, target: &str) -> Result<()> {
        match target {
            "io" => {
                let reset = IoUsage { reset_us: Some((self.server.clock)()), ..IoUsage::default() };
                self.server.usage.fold_all(&self.server.catalogs).io = reset;
                Ok(())
            }
            "archiver" | "bgwriter" | "checkpointer" | "recovery_prefetch" | "slru" | "wal" => {
                Err(SqlError::unsupported(format!("resetting the statistics \"{target}\"")))
            }
            _ => {
                let message = format!("unrecognized reset target: \"{target}\"");
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint("Target must be \"io\"."))
            }
        }
    }
}
