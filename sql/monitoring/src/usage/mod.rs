//! The compute's counters of tables, indexes and databases, and their resets. They begin at zero when it starts.
//!
//! Sessions count by themselves ([`alluvium_base::usage`]). Their counts are *folded* into these totals before the totals are read,
//! when a session has used many relations, and when it ends. Relations are known by their OIDs, so their counters outlast TRUNCATE,
//! REINDEX and rewrites.

pub mod relations;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::interrupt::Interrupt;
use alluvium_base::usage::{Counters, DatabaseUsage, IoUsage};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Catalog, CatalogManager, FIRST_USER_OID, Oid};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::Datum;
use hashbrown::HashMap;
use parking_lot::{Mutex, MutexGuard};

use self::relations::RelationTotals;
use super::activity::{Activity, SessionActivity, TransactionCounts};

/// A session from which table, index and database statistics are collected.
pub struct UsageSource {
    database: Oid,
    is_client: bool,
    interrupt: Arc<Interrupt>,
    spill_space: Arc<SpillSpace>,
    /// The totals of the session's temporary relations, which exist only in the session's own catalog. They must be
    /// locked after the server's totals.
    temporary: Mutex<RelationTotals>,
    /// The transaction and the statement start time for which the counts of all sessions were last merged into the
    /// totals.
    folded_for: Mutex<Option<(u64, i64)>>,
}

impl UsageSource {
    /// Creates the source for a session. The session keeps its counts in its interrupt and in its spill space.
    pub fn new(database: Oid, is_client: bool, interrupt: &Arc<Interrupt>, spill_space: &Arc<SpillSpace>) -> Arc<Self> {
        let interrupt = Arc::clone(interrupt);
        let spill_space = Arc::clone(spill_space);
        let (temporary, folded_for) = Default::default();
        Arc::new(Self { database, is_client, interrupt, spill_space, temporary, folded_for })
    }

    /// Returns the number of the session's temporary relations that have counters.
    pub fn counted_relations(&self) -> usize {
        self.temporary.lock().count()
    }

    /// Returns a unique key for the session. The process number would not do, because background sessions share process
    /// numbers.
    fn key(&self) -> usize {
        std::ptr::from_ref(self).addr()
    }
}

#[derive(Default)]
struct DatabaseTotals {
    /// The database's counters, except for transactions, which `Activity` counts.
    usage: DatabaseUsage,
    /// The transaction counts at the last reset.
    transactions_before: TransactionCounts,
    relations: RelationTotals,
}

#[derive(Default)]
struct Totals {
    databases: HashMap<Oid, DatabaseTotals>,
    io: IoUsage,
}

/// The cumulative table, index and database statistics of a compute, and the sessions that contribute to them.
#[derive(Default)]
pub struct UsageStatistics {
    /// The registered sessions. They must be locked before the totals.
    sources: Mutex<HashMap<usize, Arc<UsageSource>>>,
    totals: Mutex<Totals>,
}

fn exists(relation: Oid, catalog: &Catalog) -> bool {
    relation < FIRST_USER_OID || catalog.relation_by_oid(relation).is_some()
}

impl Totals {
    fn fold(&mut self, source: &UsageSource, catalogs: &CatalogManager) {
        let DatabaseTotals { usage, relations, .. } = self.databases.entry(source.database).or_default();
        let mut temporary = source.temporary.lock();
        let counts = source.interrupt.usage.take(|relation, more| {
            usage.relations += more;
            if is_temporary_oid(relation) { temporary.add(relation, more) } else { relations.add(relation, more) }
        });
        usage.counts += counts;
        if source.is_client {
            usage.times += source.interrupt.usage.take_times();
        }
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
    /// Registers a session that has read the catalog of its database.
    pub fn enter(&self, source: &Arc<UsageSource>, catalogs: &CatalogManager) {
        self.sources.lock().insert(source.key(), Arc::clone(source));
        let databases = &mut self.totals.lock().databases;
        if !databases.contains_key(&source.database) {
            // The manager forgets the catalogs of dropped databases.
            databases.retain(|database, _| catalogs.last_read(*database).is_some());
        }
        databases.entry(source.database).or_default().usage.sessions += u64::from(source.is_client);
    }

    /// Unregisters a session, and keeps its counts.
    pub fn leave(&self, source: &UsageSource, catalogs: &CatalogManager) {
        let mut sources = self.sources.lock();
        if sources.remove(&source.key()).is_some() {
            source.interrupt.usage.end_transaction();
            self.totals.lock().fold(source, catalogs);
        }
    }

    fn fold_all(&self, catalogs: &CatalogManager) -> MutexGuard<'_, Totals> {
        let sources = self.sources.lock();
        let mut totals = self.totals.lock();
        sources.values().for_each(|source| totals.fold(source, catalogs));
        totals
    }

    /// The counters of some relations of a database, and the time of the database's last reset.
    pub fn of_relations(
        &self,
        database: Oid,
        relations: &[Oid],
        catalogs: &CatalogManager,
    ) -> (Vec<Counters>, Option<i64>) {
        let totals = self.fold_all(catalogs);
        let unused = DatabaseTotals::default();
        let database = totals.databases.get(&database).unwrap_or(&unused);
        let counters = relations.iter().map(|relation| database.relations.get(*relation)).collect();
        (counters, database.usage.reset_us)
    }

    /// Returns the number of permanent relations that have counters, including dropped ones that await pruning.
    pub fn counted_relations(&self) -> usize {
        self.totals.lock().databases.values().map(|totals| totals.relations.count()).sum()
    }

    /// Makes the counts of a session's transaction visible when it has ended.
    #[inline]
    pub fn end_transaction(&self, source: &UsageSource, catalogs: &CatalogManager) {
        if source.interrupt.usage.end_transaction() {
            self.fold_one(source, catalogs);
        }
    }

    #[cold]
    fn fold_one(&self, source: &UsageSource, catalogs: &CatalogManager) {
        self.totals.lock().fold(source, catalogs);
    }
}

/// One session's access to the cumulative statistics of tables, indexes and databases.
pub struct SessionUsage<'a> {
    /// The statistics of the server.
    pub statistics: &'a UsageStatistics,
    /// The catalogs, which tell whether a relation still exists.
    pub catalogs: &'a CatalogManager,
    /// The sessions of the server, which count transactions.
    pub sessions: &'a Activity,
    /// The counts of this session.
    pub source: &'a UsageSource,
    /// The activity of this session.
    pub activity: &'a SessionActivity,
}

impl SessionUsage<'_> {
    /// Forgets the counters of dropped temporary relations, if they may be many. Only DDL makes more of them.
    pub fn prune_temporary_usage(&self, catalog: impl FnOnce() -> Result<Arc<Catalog>>) -> Result<()> {
        if self.source.temporary.lock().is_due() {
            let catalog = catalog()?;
            self.source.temporary.lock().prune(|relation| exists(relation, &catalog));
        }
        Ok(())
    }

    /// Returns the totals, including all transactions that had ended at the statement's first call. The sessions'
    /// counts are merged only once, because a statement may call this for each of many rows.
    fn totals(&self) -> MutexGuard<'_, Totals> {
        let statement = Some((self.source.interrupt.usage.transactions(), self.activity.now.lock().query_started_us));
        let is_folded = std::mem::replace(&mut *self.source.folded_for.lock(), statement) == statement;
        if is_folded { self.statistics.totals.lock() } else { self.statistics.fold_all(self.catalogs) }
    }

    /// The counters of a table or an index of the session's database.
    pub fn of_relation(&self, relation: Oid) -> Counters {
        let totals = self.totals();
        if is_temporary_oid(relation) {
            return self.source.temporary.lock().get(relation);
        }
        totals.databases.get(&self.source.database).map(|database| database.relations.get(relation)).unwrap_or_default()
    }

    /// Returns the counters of a database since their last reset.
    pub fn of_database(&self, database: Oid) -> DatabaseUsage {
        let found = self.totals().databases.get(&database).map(|totals| (totals.usage, totals.transactions_before));
        let (usage, before) = found.unwrap_or_default();
        let now = self.sessions.transactions(database);
        DatabaseUsage {
            committed: now.committed - before.committed,
            rolled_back: now.rolled_back - before.rolled_back,
            ..usage
        }
    }

    /// Returns the server's I/O counters.
    pub fn of_pages(&self) -> IoUsage {
        self.totals().io
    }

    /// Makes the next read of the totals merge the counts of all sessions again.
    pub fn clear_usage_snapshot(&self) -> Datum {
        *self.source.folded_for.lock() = None;
        Datum::text("")
    }

    /// Resets the counters of one relation. With `None`, resets those of the database and all its relations.
    pub fn reset_relations(&self, relation: Option<Oid>, now_us: i64) {
        let transactions = self.sessions.transactions(self.source.database);
        {
            let mut totals = self.statistics.fold_all(self.catalogs);
            let database = totals.databases.entry(self.source.database).or_default();
            if relation.is_none() {
                database.usage = DatabaseUsage::default();
                database.transactions_before = transactions;
            }
            database.relations.reset(relation);
            database.usage.reset_us = Some(now_us);
        }
        for source in self.statistics.sources.lock().values().filter(|source| source.database == self.source.database) {
            source.temporary.lock().reset(relation);
        }
        self.catalogs.analyses().reset_counts(self.source.database, relation);
    }

    /// Implements `pg_stat_reset_shared`. Fails with 0A000 for the target `wal`.
    pub fn reset_shared(&self, target: &str, now_us: i64) -> Result<()> {
        match target {
            "io" => {
                let reset = IoUsage { reset_us: Some(now_us), ..IoUsage::default() };
                self.statistics.fold_all(self.catalogs).io = reset;
                Ok(())
            }
            // These parts of PostgreSQL do not exist, so their counters never leave zero.
            "archiver" | "bgwriter" | "checkpointer" | "recovery_prefetch" | "slru" => Ok(()),
            "wal" => Err(SqlError::unsupported(format!("resetting the statistics \"{target}\""))),
            _ => {
                let message = format!("unrecognized reset target: \"{target}\"");
                Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message).with_hint("Target must be \"io\"."))
            }
        }
    }
}
