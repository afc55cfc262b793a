//! [`CatalogManager`]: what all sessions of a store share of the catalog, and [`CatalogChanges`]: what one
//! transaction has changed of it.
//!
//! The newest committed catalog of each database is kept under the LSN of the commit it holds. It is used
//! only while that is [`CatalogVersions::catalog_version`], which rises when a commit is *applied*, before its locks
//! are released. Then the rows that commits have written since are read and applied to it, once they are durable: no
//! session ever plans with objects that a lost log tail could take back, or whose trees its own snapshot does not hold.
//! Sessions wait for that, unless the commits have written only statistics.
//!
//! **Order for a statement:** take the catalog, plan, lock the tables, take the catalog again (same `Arc`:
//! go on; else plan anew), and only then begin the statement: its snapshot then holds every object planned with.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::read_mostly::ReadMostly;
use alluvium_base::store::{CatalogVersions, Direction, Interrupt, KeyRange, Statement, Store, TransactionOptions};
use alluvium_base::supervision::{announce_long_work, unsupervised};
use alluvium_storage::{Lsn, TreeId};
use alluvium_types::functions::system::information::BOOTSTRAP_ROLE_OID;
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::handles::{Handles, HeldCatalog, SessionHandle};
use super::persistence::abandoned_states::{AbandonedStates, TakenStates};
use super::persistence::catalog_oids::{CatalogOids, OidUse, Request, TakenOids};
use super::persistence::counter::LargeObjectOids;
use super::persistence::object::{Object, ObjectKey, decode_row};
use super::persistence::row_history::{AppliedRows, RowChange};
use super::persistence::transaction_number::TransactionNumbers;
use super::relations::analyses::Analyses;
use super::relations::progress::SchemaChanges;
use super::relations::sequence::Sequences;
use super::snapshot::footprint::Charge;
use super::snapshot::older_snapshot::SnapshotTables;
use super::snapshot::past::PastCatalog;
use super::snapshot::pinned::PinnedCatalog;
use super::temporary::{TemporaryCatalog, TemporaryRegistry};
use super::{Catalog, Database, Oid, Role, Schema};

/// `pg_database.oid` of the database `postgres`, as in Postgres 15.
pub const POSTGRES_DATABASE_OID: Oid = 5;
/// `pg_database.oid` of `template1`.
pub const TEMPLATE_DATABASE_OID: Oid = 1;

/// The number of databases whose catalogs can be read at the same time.
const READING_STRIPES: usize = 16;

/// Catalog state shared by the sessions of one store. One for each [`Store`].
pub struct CatalogManager {
    store: Arc<dyn Store>,
    /// Database → newest committed catalog.
    cached: ReadMostly<HashMap<Oid, Arc<Catalog>>>,
    /// The sessions' references to those catalogs.
    handles: Handles,
    /// The mutex that a session on a replica holds while it reads new statistics.
    reading_statistics: Mutex<()>,
    /// The mutexes that are held while a catalog is brought up to date. The database's OID selects the mutex.
    reading: [Mutex<()>; READING_STRIPES],
    oids: CatalogOids,
    large_object_oids: LargeObjectOids,
    /// Unused values for [`super::Sequence::state`]. Their high half is an OID.
    sequence_states: Mutex<std::ops::Range<u64>>,
    abandoned_states: AbandonedStates,
    sequences: Sequences,
    transactions: TransactionNumbers,
    schema_changes: SchemaChanges,
    analyses: Analyses,
    temporary: TemporaryRegistry,
}

/// A transaction's catalog changes so far: rows of the catalog tree, in order. The session keeps one for each
/// transaction, and cuts it back when it returns to a savepoint.
#[derive(Default)]
pub struct CatalogChanges {
    pub(super) rows: Vec<(Bytes, RowChange)>,
    /// For each key, the position of its first row version and the memory charge of its largest version. ROLLBACK TO
    /// may restore any of the versions.
    charges: BTreeMap<Bytes, (usize, Arc<Charge>)>,
    oids: TakenOids,
    sequence_states: TakenStates,
    merged: Option<Merged>,
    pinned: Option<PinnedCatalog>,
    past: Option<Arc<PastCatalog>>,
    pub(super) snapshot_tables: SnapshotTables,
    /// The trees into which the transaction has carried the rows of a table.
    pub(super) rebuilt_trees: Vec<TreeId>,
    /// The catalog at the snapshot of the last statement whose routines have needed older definitions.
    pub(super) caller_catalog: Option<(Lsn, PinnedCatalog)>,
    /// The session's temporary objects, which [`CatalogChanges::end`] passes to the next transaction.
    pub(super) temporary: Option<Box<TemporaryCatalog>>,
    /// The session's handle of the committed catalog, which is passed on likewise.
    pub(super) handle: SessionHandle,
}

/// A committed catalog with a transaction's changes on top.
struct Merged {
    /// The committed catalog.
    base: Arc<Catalog>,
    catalog: Arc<Catalog>,
    /// The number of the transaction's changes that the merged catalog includes.
    applied: usize,
    applied_rows: AppliedRows,
}

impl CatalogChanges {
    /// Returns the number of changes so far. SAVEPOINT records it as the mark to roll back to.
    pub fn mark(&self) -> usize {
        let taken = self.oids.count() + self.sequence_states.count();
        self.rows.len() + taken + self.temporary.as_ref().map_or(0, |temporary| temporary.changes())
    }

    /// Discards the changes after a mark, and releases the OIDs that they allocated. The store must already have rolled
    /// back these changes.
    pub fn rollback_to(&mut self, mut mark: usize) {
        self.oids.rollback_to(mark);
        self.sequence_states.rollback_to(mark);
        if let Some(temporary) = &mut self.temporary {
            temporary.rollback_to(mark);
            mark -= temporary.changes();
        }
        mark -= self.oids.count() + self.sequence_states.count();
        if mark < self.rows.len() {
            for (key, _) in self.rows.drain(mark..) {
                if self.charges.get(&key).is_some_and(|(first, _)| *first >= mark) {
                    self.charges.remove(&key);
                }
            }
            self.snapshot_tables.clear();
            self.merged.take_if(|merged| merged.applied > mark);
        }
    }

    /// Makes the transaction keep using the definitions of this catalog, regardless of later commits.
    pub fn pin(&mut self, catalog: Arc<Catalog>) {
        self.pinned = Some(PinnedCatalog::new(catalog));
    }

    /// Makes the transaction use this historical catalog to read a past state.
    pub fn pin_past(&mut self, catalog: Arc<PastCatalog>) {
        self.past = Some(catalog);
    }

    /// Returns whether the transaction is pinned to a fixed catalog, by [`CatalogChanges::pin`] or
    /// [`CatalogChanges::pin_past`].
    pub fn is_pinned(&self) -> bool {
        self.pinned.is_some() || self.past.is_some()
    }

    /// Whether the transaction has taken an OID that another object may have had. State that outlasts that object may still be kept for it.
    pub fn has_reused_oids(&self) -> bool {
        self.oids.has_reused()
    }

    /// Whether the transaction has changed no permanent object.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// Records a catalog row that was written, with its memory charge from [`Catalog::admit`].
    pub fn put(&mut self, key: Bytes, value: Bytes, charge: &Arc<Charge>) {
        let (_, largest) = self.charges.entry(key.clone()).or_insert_with(|| (self.rows.len(), charge.clone()));
        if largest.bytes < charge.bytes {
            *largest = charge.clone();
        }
        self.rows.push((key, RowChange::Put(value)));
    }

    /// Records that a new tree holds the former rows of its table, so that it is not empty for the transaction's earlier statements.
    pub fn note_rebuilt(&mut self, tree: TreeId) {
        self.rebuilt_trees.push(tree);
    }

    /// Records a catalog row that was deleted.
    pub fn delete(&mut self, key: Bytes) {
        self.rows.push((key, RowChange::Delete));
    }
}

/// Returns whether the catalog has a row. Fails with 0A000 if it is of an older format.
fn has_objects(statement: &Statement, store: &dyn CatalogVersions) -> Result<bool> {
    let mut cursor = statement.scan(store.catalog_tree(), KeyRange::ALL, Direction::Forward)?;
    if !cursor.advance()? {
        return Ok(false);
    }
    decode_row(ObjectKey::decode(cursor.key())?, cursor.value()).map(|_| true)
}

/// Whether the first primary of a database has written the first objects: a replica cannot serve before.
pub fn is_initialized(store: &dyn Store) -> Result<bool> {
    let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
    let statement = transaction.begin_statement_at_newest()?;
    has_objects(&statement, store)
}

impl CatalogManager {
    /// Opens the catalog of a store, writing the first objects when it is empty.
    pub fn open(store: Arc<dyn Store>) -> Result<Self> {
        let transaction = store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let statement = transaction.begin_statement_at_newest()?;
        let empty = !has_objects(&statement, &*store)?;
        if empty && store.is_standby() {
            let message = "the database has not been initialized by its primary yet";
            return Err(SqlError::new(SqlState::CANNOT_CONNECT_NOW, message));
        }
        if empty {
            Catalog::bootstrap(&statement, &*store)?;
        }
        statement.finish();
        if let Some(lsn) = transaction.commit()? {
            store.block_until_durable(lsn)?;
        }
        Ok(Self {
            oids: CatalogOids::default(),
            large_object_oids: LargeObjectOids::default(),
            sequences: Sequences::new(),
            transactions: TransactionNumbers::new(store.visible_lsn()),
            schema_changes: SchemaChanges::default(),
            analyses: Analyses::default(),
            sequence_states: Mutex::default(),
            abandoned_states: AbandonedStates::default(),
            temporary: TemporaryRegistry::default(),
            cached: ReadMostly::default(),
            handles: Handles::default(),
            reading_statistics: Mutex::default(),
            reading: Default::default(),
            store,
        })
    }

    pub fn store(&self) -> &Arc<dyn Store> {
        &self.store
    }

    /// The schema changes that are running.
    pub fn schema_changes(&self) -> &SchemaChanges {
        &self.schema_changes
    }

    /// Returns the record of the ANALYZE runs on each table.
    pub fn analyses(&self) -> &Analyses {
        &self.analyses
    }

    /// The databases whose catalogs have been read since the start, ascending. Some may have been dropped.
    pub fn databases_in_use(&self) -> Vec<Oid> {
        let mut databases: Vec<Oid> = self.cached.read(|cached| cached.keys().copied().collect());
        databases.sort_unstable();
        databases
    }

    /// Sequences' shared state.
    pub fn sequences(&self) -> &Sequences {
        &self.sequences
    }

    /// Returns the allocator of transaction IDs, for the transactions that request one.
    pub fn transactions(&self) -> &TransactionNumbers {
        &self.transactions
    }

    /// The newest committed catalog of a database. The same `Arc` comes back as long as nothing has changed.
    /// It may lack statistics that are not durable yet.
    pub fn committed(&self, database: Oid) -> Result<Arc<Catalog>> {
        super::descriptor::derived::drop_if_short();
        let version = self.store.catalog_version();
        let known = match self.cached.read(|cached| cached.get(&database).cloned()) {
            Some(catalog) if catalog.version() >= version => return Ok(catalog),
            known => known,
        };
        let version = self.required_version(version);
        if let Some(known) = known.as_ref().filter(|known| known.version() >= version) {
            return Ok(Arc::clone(known));
        }
        // A replica may have to fetch the changed rows. If only statistics are new, one session does, and the others do not wait.
        let _reading_statistics = match &known {
            Some(known) if self.store.is_standby() && known.version() >= self.store.schema_version() => {
                let Some(reading) = self.reading_statistics.try_lock() else { return Ok(Arc::clone(known)) };
                Some(reading)
            }
            _ => None,
        };
        drop(known);
        // This wait comes before the mutex, because another session may need only an older version, which is durable.
        unsupervised(|| self.store.block_until_durable(Lsn(version)))?;
        // A catalog row may be large. One session decodes it, and the others take its result.
        let stripe = &self.reading[database as usize % READING_STRIPES];
        let _reading = stripe.try_lock().unwrap_or_else(|| {
            announce_long_work();
            // The announcement frees a worker only within a statement. A login or a request of the admin API has none.
            let mut guard = None;
            self.store.wait_for_catalog_reader(&mut || guard = Some(stripe.lock()));
            guard.expect("the store runs the wait")
        });
        let known = match self.last_read(database) {
            Some(catalog) if catalog.version() >= version => return Ok(catalog),
            known => known,
        };
        let read = unsupervised(|| self.read(database, known, version))?;
        self.cached.update(|cached| {
            if !cached.contains_key(&database) {
                // The catalogs of dropped databases.
                let present: std::collections::HashSet<Oid> = read.databases().map(|database| database.oid).collect();
                cached.retain(|known, catalog| present.contains(known) || catalog.version() > read.version());
            }
            cached.insert(database, Arc::clone(&read));
        });
        self.handles.retain(|catalog| self.is_last_read(catalog));
        Ok(read)
    }

    fn is_last_read(&self, catalog: &Arc<Catalog>) -> bool {
        self.cached.read(|cached| cached.get(&catalog.database_oid()).is_some_and(|last| Arc::ptr_eq(last, catalog)))
    }

    /// The version that a catalog must have when `applied` is [`CatalogVersions::catalog_version`]. Automatic ANALYZE commits at any time, and
    /// must not make readers wait for the log.
    fn required_version(&self, applied: u64) -> u64 {
        applied.min(self.store.durable_lsn().0).max(self.store.schema_version())
    }

    /// Takes over the catalog changes of a committed transaction. Large changes are loaded into the cached catalog at
    /// once, so that their memory stays accounted for.
    pub fn take_over(&self, database: Oid, mut changes: CatalogChanges) {
        let charges = std::mem::take(&mut changes.charges);
        drop(changes);
        if charges.values().map(|(_, charge)| charge.bytes).sum::<usize>() >= alluvium_base::memory::LARGE_BYTES {
            // The commit stands. The next statement meets the same error.
            let _ = self.committed(database);
        }
    }

    /// The catalog of a database that was read last, however old it is.
    pub fn last_read(&self, database: Oid) -> Option<Arc<Catalog>> {
        self.cached.read(|cached| cached.get(&database).cloned())
    }

    /// The version of a database's catalog, if [`CatalogManager::committed`] would return it without reading.
    pub fn version_at_hand(&self, database: Oid) -> Option<u64> {
        let required = self.required_version(self.store.catalog_version());
        self.cached.read(|cached| Some(cached.get(&database)?.version())).filter(|version| *version >= required)
    }

    /// The catalog as a transaction sees it: the newest committed one with its own changes and temporary objects on top. The
    /// same `Arc` comes back as long as nothing has changed.
    pub fn catalog(&self, database: Oid, changes: &mut CatalogChanges) -> Result<Arc<Catalog>> {
        let permanent = self.permanent_catalog(database, changes)?;
        match &mut changes.temporary {
            Some(temporary) if !permanent.is_past() => temporary.merged_with(permanent),
            _ => Ok(permanent),
        }
    }

    /// Returns the same catalog as [`CatalogManager::catalog`]. While that is the committed one, the call writes only to the session's
    /// own memory. A session must always ask for the same database.
    #[inline]
    pub fn held_catalog(&self, database: Oid, changes: &mut CatalogChanges) -> Result<HeldCatalog> {
        if !changes.is_empty() || changes.is_pinned() || changes.temporary.is_some() {
            return self.catalog(database, changes).map(HeldCatalog::from);
        }
        super::descriptor::derived::drop_if_short();
        match changes.handle.catalog() {
            Some(held) if held.version() >= self.store.catalog_version() => Ok(held),
            held => self.renew_handle(database, held, &mut changes.handle),
        }
    }

    #[inline(never)]
    fn renew_handle(&self, database: Oid, held: Option<HeldCatalog>, own: &mut SessionHandle) -> Result<HeldCatalog> {
        let committed = self.committed(database)?;
        // The catalog stays the same while new statistics are not durable.
        if held.is_none_or(|held| !Arc::ptr_eq(&held, &committed)) {
            *own = self.handles.add(&committed, |catalog| self.is_last_read(catalog));
        }
        Ok(committed.into())
    }

    #[inline]
    fn permanent_catalog(&self, database: Oid, changes: &mut CatalogChanges) -> Result<Arc<Catalog>> {
        let committed = self.committed(database)?;
        if let Some(past) = &changes.past {
            return past.with_rights_of(&committed);
        }
        if let Some(pinned) = &mut changes.pinned {
            return pinned.with_rights_of(&committed);
        }
        if changes.is_empty() {
            return Ok(committed);
        }
        let mut merged = match changes.merged.take() {
            Some(merged) if Arc::ptr_eq(&merged.base, &committed) => merged,
            _ => Merged {
                catalog: Arc::clone(&committed),
                base: committed,
                applied: 0,
                applied_rows: AppliedRows::default(),
            },
        };
        if merged.applied < changes.rows.len() {
            let catalog = Arc::make_mut(&mut merged.catalog);
            catalog.committed = Some(Arc::clone(&merged.base));
            for (key, change) in &mut changes.rows[merged.applied..] {
                let value = merged.applied_rows.apply(key, change);
                catalog.apply_row(key, value.as_deref())?;
                if let Some((_, charge)) = changes.charges.get(key).filter(|_| value.is_some()) {
                    catalog.share_charge(ObjectKey::decode(key)?, charge);
                }
            }
            merged.applied = changes.rows.len();
        }
        let catalog = Arc::clone(&merged.catalog);
        changes.merged = Some(merged);
        Ok(catalog)
    }

    /// Allocates an OID for a new object of a transaction. Fails with 54000 if none is left for the role.
    pub fn take_oid(&self, catalog: &Catalog, changes: &mut CatalogChanges, role: Oid, usage: OidUse) -> Result<Oid> {
        let mark = changes.mark();
        self.oids.take(&self.request(catalog.counters(), usage, catalog.is_superuser(role)), &mut changes.oids, mark)
    }

    fn request(&self, counters: TreeId, usage: OidUse, is_superuser: bool) -> Request<'_> {
        Request { store: &*self.store, counters, temporary: &self.temporary, usage, is_superuser }
    }

    /// Makes the OIDs of a transaction outlast a restart. It must be called before a catalog row is written.
    pub fn reserve_oids(&self, catalog: &Catalog, changes: &mut CatalogChanges) -> Result<()> {
        self.oids.reserve(&*self.store, catalog.counters(), &mut changes.oids)
    }

    /// Makes the transaction's OIDs survive both a restart and its rollback, because another transaction may commit
    /// objects that use them.
    pub fn keep_oids(&self, catalog: &Catalog, changes: &mut CatalogChanges) -> Result<()> {
        changes.oids.keep();
        self.reserve_oids(catalog, changes)
    }

    /// The number of OIDs that permanent objects can take before the counter wraps, if it is known without a wait.
    pub fn remaining_oids(&self) -> Option<u64> {
        self.oids.remaining()
    }

    /// The number of OIDs that are left for roles, databases and subscriptions, once one has been created after a wrap.
    pub fn remaining_unique_oids(&self) -> Option<u64> {
        self.oids.remaining_unique()
    }

    /// Allocates a unique OID, outside any transaction.
    pub fn allocate_oid(&self) -> Result<Oid> {
        let counters = self.cached.read(|cached| cached.values().next().map(|catalog| catalog.counters()));
        let counters = match counters {
            Some(counters) => counters,
            None => self.committed(POSTGRES_DATABASE_OID)?.counters(),
        };
        let mut taken = TakenOids::default();
        let oid = self.oids.take(&self.request(counters, OidUse::Unique, true), &mut taken, 0)?;
        self.oids.reserve(&*self.store, counters, &mut taken)?;
        Ok(oid)
    }

    /// A candidate for the OID of a new large object. An existing one may have it.
    pub fn allocate_large_object_oid(&self, catalog: &Catalog) -> Result<Oid> {
        self.large_object_oids.allocate(&*self.store, catalog.counters())
    }

    /// Allocates a new [`super::Sequence::state`], the ID under which a sequence's position is stored. Test suites
    /// restart sequences so often that an OID for each would use them up.
    pub fn allocate_sequence_state(&self) -> Result<u64> {
        if let Some(state) = self.sequence_states.lock().next() {
            return Ok(state);
        }
        let first = u64::from(self.allocate_oid()?) << Oid::BITS;
        *self.sequence_states.lock() = first + 1..first + (1 << Oid::BITS);
        Ok(first)
    }

    /// Notes that a transaction is about to give a permanent sequence a new state (a stored position). If that is
    /// rolled back, the state's row is deleted later.
    pub fn note_sequence_state(&self, changes: &mut CatalogChanges, state: u64) {
        let mark = changes.mark();
        changes.sequence_states.add(state, mark, &self.abandoned_states);
    }

    /// Deletes some stored positions of sequences whose creation or restart was rolled back. It must be called once for
    /// each new sequence state, and may wait.
    pub fn delete_abandoned_states(&self, catalog: &Catalog, interrupt: &Arc<Interrupt>) -> Result<()> {
        self.abandoned_states.delete_batch(&*self.store, catalog.counters(), interrupt)
    }

    /// The state that the sessions share about their temporary objects.
    pub fn temporary(&self) -> &TemporaryRegistry {
        &self.temporary
    }

    /// Reads a database's catalog from the store. If an earlier catalog is given in `known`, only brings that one up to
    /// date. The catalog version `version` must be durable.
    fn read(&self, database: Oid, known: Option<Arc<Catalog>>, version: u64) -> Result<Arc<Catalog>> {
        let transaction = self.store.begin(TransactionOptions::default(), Arc::new(Interrupt::default()))?;
        let statement = transaction.begin_query()?;
        let snapshot = statement.snapshot_lsn()?;
        let mut catalog;
        // It may hold later commits already; it is known to hold this one.
        let mut held = version;
        if let Some(known) = known {
            catalog = Arc::unwrap_or_clone(known);
            if let Some(delta) = self.store.catalog_changes(Lsn(catalog.version()), snapshot) {
                for key in &delta.keys {
                    let value = statement.get(self.store.catalog_tree(), key)?;
                    catalog.apply_row(key, value.as_deref())?;
                }
                held = held.max(delta.version.0);
            } else {
                catalog.catch_up(&statement, &*self.store)?;
            }
        } else {
            catalog = Arc::unwrap_or_clone(Catalog::load(&statement, &*self.store, database)?);
        }
        catalog.set_version(held);
        transaction.rollback();
        Ok(Arc::new(catalog))
    }
}

impl Catalog {
    /// Writes what an empty store begins with: role `postgres` (superuser), databases `postgres` and
    /// `template1`, and their schema `public`.
    pub fn bootstrap(statement: &Statement, store: &dyn Store) -> Result<()> {
        let put = |database: Oid, object: Object| {
            statement.put(store.catalog_tree(), &object.key(database).encode(), object.encode()?)
        };
        put(0, Object::Counters(statement.create_tree()?))?;
        put(0, Object::Role(Role::superuser(BOOTSTRAP_ROLE_OID, "postgres")))?;
        let owner = BOOTSTRAP_ROLE_OID;
        for (database, name) in [(POSTGRES_DATABASE_OID, "postgres"), (TEMPLATE_DATABASE_OID, "template1")] {
            let template = database == TEMPLATE_DATABASE_OID;
            put(0, Object::Database(Database { template, ..Database::new(database, name, owner) }))?;
            put(database, Object::Schema(Schema::public()))?;
        }
        Ok(())
    }
}
