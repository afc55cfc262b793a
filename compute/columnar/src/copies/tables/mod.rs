//! The registry of columnar copies, and the columns that queries need.

mod storing;
mod upkeep;

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::handoff::Supervisor;
use alluvium_base::store::{
    Interrupt, IsolationLevel, Statement, Store, TableLockMode, TransactionOptions, WaitPolicy,
};
use alluvium_catalog::Table;
use alluvium_executor::ExecContext;
use alluvium_storage::{Lsn, TreeId};
use alluvium_types::BaseType;
use alluvium_types::functions::system::information::EngineTable;
use parking_lot::Mutex;
pub(crate) use storing::Storing;
use tokio::time::Instant;
pub(crate) use upkeep::Schedule;

use crate::columns::id::ColumnId;
use crate::columns::values::{BYTES, arrow_type};
use crate::copies::cache::{ColumnCache, DISK_IS_SHORT};
use crate::copies::changed::{Version, listed_leaves, ranges_of};
use crate::copies::copy::TableCopy;
use crate::copies::layout::{Layout, refused};
use crate::copies::segment::VisibleTable;
use crate::copies::stored::StoredAs;

/// The delay before retrying columns that could not be read into a columnar copy. The rows or the free space may have
/// changed by then.
const RETRY_AFTER: Duration = Duration::from_secs(300);
/// The least delay before such a retry, as a multiple of the time that the failed attempt took.
const RETRY_TIMES: u32 = 20;
/// Failures that are remembered for each table.
const MAX_FAILURES: usize = 32;
/// The table size up to which a query waits for the columnar copy to be built. That is faster than running the query
/// without the copy.
const QUICK_ROWS: f64 = 100_000.0;
/// The maximum length, in characters, of a text column that counts as small.
const LONGEST_SMALL_TEXT: i32 = 10;
/// Approximate size of a value in a small column.
const SMALL_BYTES: usize = 4;
/// Columns that are read ahead of any query may take this fraction of the room: 1 / `SPARE`.
const SPARE: usize = 4;
/// The maximum number of `jsonb` paths that a copy keeps besides those of the current query.
const MAX_PATHS: usize = 64;

/// The registry of columnar copies, and of the columns that queries need.
pub(crate) struct Tables {
    cache: Arc<ColumnCache>,
    /// The limit on the total size of all copies, in memory or on disk.
    limit_bytes: usize,
    known: Mutex<Known>,
    /// The access to the object store. Without it, copies are lost when the process ends.
    storing: Option<Storing>,
    /// A lock that the thread reading a table in the background holds, so that tables are read one at a time.
    reading: Mutex<()>,
}

/// A guard that marks a table as being read by a background thread. Dropping it, even in a panic, lets other threads
/// read the table again.
struct Busy<'t>(&'t Tables, TreeId);

impl Drop for Busy<'_> {
    fn drop(&mut self) {
        if let Some(known) = self.0.known.lock().tables.get_mut(&self.1) {
            known.is_busy = false;
        }
    }
}

#[derive(Default)]
struct Known {
    tables: HashMap<TreeId, KnownTable>,
    /// Counts uses, to tell which table was used last.
    uses: u64,
    /// The number of background passes to skip before any table's columnar copy is updated again.
    rest_rounds: u32,
}

#[derive(Default)]
struct KnownTable {
    newest: Option<Version>,
    /// The columnar copy most recently read at an older snapshot. It is kept because the next statement of that
    /// transaction needs it again.
    older: Option<Version>,
    /// Columns that queries have asked for.
    wanted: BTreeSet<ColumnId>,
    /// Whether a thread is reading the table or bringing its copy up to date.
    is_busy: bool,
    /// The failed attempts to read the table, oldest first.
    failures: Vec<Failure>,
    /// Reading columns ahead has failed: only those that queries ask for are read.
    lacks_room: bool,
    used: u64,
    /// The table's definition as of the most recent query.
    source: Option<TableSource>,
    /// The number of background passes since this table's columnar copy was last updated.
    waited_rounds: u32,
    /// The number of rounds from the last upkeep to the next. It is 0 after a query, and otherwise doubles each time.
    pause_rounds: u32,
    /// The version of the copy in the object store.
    stored: Option<StoredAs>,
    /// The bytes that were loaded from the object store instead of being read from rows.
    loaded_bytes: usize,
}

/// A failed attempt to read a table.
struct Failure {
    /// The columns that were to be added to the copy. Queries that need all of them are refused.
    columns: BTreeSet<ColumnId>,
    reason: String,
    retry_at: Instant,
}

impl Failure {
    fn is_within(&self, columns: &[ColumnId]) -> bool {
        self.columns.iter().all(|column| columns.contains(column))
    }
}

/// A committed definition of a table, with the means to read it outside of any statement.
#[derive(Clone)]
struct TableSource {
    store: Weak<dyn Store>,
    table: Arc<Table>,
    /// The OID of the table's database.
    database: u32,
    /// The version of the catalog that the definition comes from. That catalog applies to all snapshots since this
    /// version.
    catalog_version: u64,
    lock_key: u64,
}

impl Tables {
    pub(crate) fn new(cache: Arc<ColumnCache>, limit_bytes: usize, storing: Option<Storing>) -> Tables {
        Tables { cache, limit_bytes, known: Mutex::default(), storing, reading: Mutex::default() }
    }

    /// Returns a table's copy with these columns, as the statement sees it. The copy may come from the object store. If
    /// there is none and `waits` is set, the rows are read now. Otherwise the call fails, and the rows are read in the
    /// background.
    pub(crate) fn get(
        self: &Arc<Self>,
        table: &Arc<Table>,
        columns: &[ColumnId],
        context: &ExecContext,
        waits: bool,
    ) -> Result<Arc<TableCopy>> {
        let statement = &context.statement;
        // No LSN tells its versions apart, so its copy lasts for one execution.
        if table.tree.is_temporary() {
            let ascending: BTreeSet<ColumnId> = columns.iter().cloned().collect();
            let layout = Layout::new(table, ascending.into_iter().collect(), &self.cache)?;
            return TableCopy::read(VisibleTable { statement, table }, layout, self.limit_bytes, None).map(Arc::new);
        }
        statement.note_read_of_copy(table.tree);
        let source = TableSource::new(table, context)?;
        let too_much = || refused(format!("this transaction's writes to table {} do not fit in memory", table.name));
        let written = ranges_of(statement.written_keys(table.tree)?.ok_or_else(too_much)?);
        let at_snapshot = |known: Version| {
            let version = known.moved(VisibleTable { statement, table }, &*context.store)?;
            // Other transactions must never see uncommitted rows.
            if written.is_empty() {
                self.keep(table.tree, &known, &version);
            }
            version.copy.patched(VisibleTable { statement, table }, &written)
        };
        let known = match self.look(&source, columns, waits)? {
            None if waits || self.is_quick_to_load(table.tree, columns) => {
                let loaded = self.load(&source, columns, statement.interrupt());
                if statement.interrupt().check().is_err() {
                    // The next statement must not have to start over, or a timeout could end each of them.
                    self.read_in_background(source.clone(), true);
                }
                loaded?
            }
            known => known,
        };
        let has_none = known.is_none();
        let reason = match known {
            // In these cases reading the table again would not mend a failure.
            Some(known) if statement.snapshot_lsn()? < known.at || !written.is_empty() => {
                return at_snapshot(self.older(table.tree, &known, statement.snapshot_lsn()?).unwrap_or(known));
            }
            Some(known) => match at_snapshot(known) {
                Ok(copy) => return Ok(copy),
                // Reading the table again would need even more room, and its failure would discard the copy.
                Err(error) if error.state() == DISK_IS_SHORT => return Err(error),
                Err(error) => error,
            },
            None => refused(format!("the columnar copy of table {} is being built", table.name)),
        };
        statement.interrupt().check()?;
        self.forget_dropped(context);
        if waits || statement.estimated_rows(table.tree)?.is_some_and(|rows| rows <= QUICK_ROWS) {
            return at_snapshot(self.read(&source, columns, statement.interrupt().clone())?);
        }
        self.read_in_background(source, has_none);
        Err(reason)
    }

    /// Starts building a columnar copy of a table in the background, unless one with these columns exists.
    pub(crate) fn want(self: &Arc<Self>, table: &Arc<Table>, columns: &[ColumnId], context: &ExecContext) {
        let Ok(source) = TableSource::new(table, context) else { return };
        if matches!(self.look(&source, columns, false), Ok(None)) && !self.is_quick_to_load(table.tree, columns) {
            self.read_in_background(source, true);
        }
    }

    /// Returns the table's columnar copy if it contains `columns`, and records that a query has requested them.
    fn look(&self, source: &TableSource, columns: &[ColumnId], waits: bool) -> Result<Option<Version>> {
        let mut known = self.known.lock();
        known.uses += 1;
        let used = known.uses;
        let known = known.tables.entry(source.table.tree).or_default();
        known.used = used;
        known.pause_rounds = 0;
        known.source = Some(source.clone());
        let found = known.newest.clone().filter(|newest| newest.copy.layout.has(&source.table, columns));
        known.failures.retain(|failure| Instant::now() < failure.retry_at);
        if found.is_none()
            && !waits
            && let Some(failure) = known.failures.iter().find(|failure| failure.is_within(columns))
        {
            return Err(refused(failure.reason.clone()));
        }
        known.want(columns);
        Ok(found)
    }

    /// Caches a columnar copy that a query has brought from `from` to another snapshot, so that the same changes are
    /// not looked up twice.
    fn keep(&self, tree: TreeId, from: &Version, version: &Version) {
        let mut known = self.known.lock();
        let Some(KnownTable { newest: Some(newest), older, .. }) = known.tables.get_mut(&tree) else { return };
        if version.at < newest.at {
            *older = Some(version.clone());
        } else if Arc::ptr_eq(&newest.copy, &from.copy) {
            *newest = version.clone();
        }
    }

    /// Returns the cached columnar copy at the older snapshot `at`, if there is one with the columns of `newest`.
    fn older(&self, tree: TreeId, newest: &Version, at: Lsn) -> Option<Version> {
        let older = self.known.lock().tables.get(&tree)?.older.clone()?;
        (older.at == at && Arc::ptr_eq(&older.copy.layout, &newest.copy.layout)).then_some(older)
    }

    fn newest(&self, tree: TreeId) -> Option<Version> {
        self.known.lock().tables.get(&tree)?.newest.clone()
    }

    /// Drops the copies of tables that have been dropped, truncated or rewritten according to a statement's catalog.
    fn forget_dropped(&self, ExecContext { catalog, .. }: &ExecContext) {
        let is_dropped = |source: &TableSource| {
            source.database == catalog.database_oid()
                && source.catalog_version < catalog.version()
                && !catalog.has_uncommitted_definition(source.table.oid)
                && catalog.table(source.table.oid).is_none_or(|table| table.tree != source.table.tree)
        };
        self.known.lock().tables.retain(|_, known| !known.source.as_ref().is_some_and(is_dropped));
    }

    /// Whether there is a copy with these columns, here or within quick reach in the object store.
    pub(crate) fn has(&self, table: &Table, columns: &[ColumnId]) -> bool {
        self.newest(table.tree).is_some_and(|newest| newest.copy.layout.has(table, columns))
            || self.is_quick_to_load(table.tree, columns)
    }

    pub(crate) fn list(&self) -> Vec<EngineTable> {
        let known = self.known.lock();
        let tables = known.tables.values().filter_map(|known| {
            let table = &known.source.as_ref()?.table;
            let copy = known.newest.as_ref().map(|newest| &*newest.copy);
            let columns = known.wanted.iter().chain(copy.iter().flat_map(|copy| &copy.layout.columns));
            let columns: BTreeSet<usize> = columns.map(|column| column.position).collect();
            let sized = |column: usize| (column, copy.map_or(0, |copy| copy.column_bytes(column)));
            let segments = || copy.into_iter().flat_map(TableCopy::all);
            Some(EngineTable {
                oid: table.oid,
                name: table.name.clone(),
                columns: columns.into_iter().map(sized).collect(),
                segments: segments().map(|masked| (masked.live_rows, masked.segment.bytes)).collect(),
                rows: copy.map_or(0, TableCopy::rows),
                bytes: copy.map_or(0, TableCopy::bytes),
                memory_bytes: segments().map(|masked| masked.segment.resident_bytes()).sum(),
                lsn: known.newest.as_ref().map(|newest| newest.at),
                changed_rows: copy.map_or(0, TableCopy::changed_rows),
                stored_lsn: known.stored.as_ref().map(|stored| stored.at),
                loaded_bytes: known.loaded_bytes,
                refusal: known.failures.last().map(|failure| failure.reason.clone()),
            })
        });
        tables.collect()
    }

    /// Columns that queries have asked for.
    fn wanted(&self, tree: TreeId) -> BTreeSet<ColumnId> {
        self.known.lock().tables.get(&tree).map_or_else(BTreeSet::new, |known| known.wanted.clone())
    }

    /// Builds a copy of the newest rows, with the columns that are `needed` or were requested earlier. Small columns
    /// are included too, because later queries will ask for some of them, and each addition would read all rows again.
    fn read(&self, source: &TableSource, needed: &[ColumnId], interrupt: Arc<Interrupt>) -> Result<Version> {
        let table = &source.table;
        let began = Instant::now();
        let (wanted, lacks_room) = {
            let mut known = self.known.lock();
            let known = known.tables.entry(table.tree).or_default();
            known.want(needed);
            known.wanted.retain(|column| column.type_in(table).is_some());
            (known.wanted.clone(), known.lacks_room)
        };
        let read = |with_small: bool| {
            source.at_newest(interrupt.clone(), |statement, store| {
                let mut columns = wanted.clone();
                let small = (0..table.columns.len()).filter(|column| is_small(&table.columns[*column]));
                let small: Vec<ColumnId> = small.map(ColumnId::from).collect();
                let rows = statement.estimated_rows(table.tree)?.unwrap_or(0.0);
                if with_small && rows * (SMALL_BYTES * small.len()) as f64 <= (self.limit_bytes / SPARE) as f64 {
                    columns.extend(small);
                }
                let layout = Layout::new(table, columns.into_iter().collect(), &self.cache)?;
                let copy = Arc::new(TableCopy::read(
                    VisibleTable { statement, table },
                    layout,
                    self.limit_bytes,
                    Some(store),
                )?);
                let leaves = if store.changed_keys().is_none() {
                    listed_leaves(VisibleTable { statement, table })?
                } else {
                    None
                };
                Ok(Version { copy, at: statement.snapshot_lsn()?, leaves })
            })
        };
        let mut outcome = read(!lacks_room);
        // A column that was read ahead may need too much room.
        if !lacks_room && outcome.as_ref().is_err_and(|error| is_lasting(error) && error.state() != DISK_IS_SHORT) {
            self.known.lock().tables.entry(table.tree).or_default().lacks_room = true;
            outcome = read(false);
        }
        match &outcome {
            Ok(version) => {
                let rows = version.copy.rows();
                let bytes = version.copy.bytes();
                let ms = began.elapsed().as_millis() as u64;
                tracing::info!(table = table.name, rows, bytes, ms, "built a columnar copy of a table");
                self.install(source, version.clone(), None);
            }
            Err(error) if is_lasting(error) => {
                self.known.lock().tables.entry(table.tree).or_default().note_failure(wanted, error, began);
            }
            Err(_) => {}
        }
        outcome
    }

    /// Replaces a table's current columnar copy. Running queries may still read the previous one. If `derived_from` is
    /// given, nothing happens if the table has been reread since that version.
    fn install(&self, source: &TableSource, version: Version, derived_from: Option<&Version>) {
        let mut known = self.known.lock();
        let place = known.tables.entry(source.table.tree).or_default();
        match (derived_from, &place.newest) {
            (None, _) => {
                place.failures.retain(|failure| !failure.is_within(&version.copy.layout.columns));
                place.older = None;
                place.source = Some(source.clone());
            }
            (Some(from), Some(newest)) if Arc::ptr_eq(&from.copy.layout, &newest.copy.layout) => {}
            (Some(_), _) => return,
        }
        place.newest = Some(version);
        let gone = known.evict(self.limit_bytes, self.cache.max_entries() / 2, source.table.tree);
        drop(known);
        if let Some(store) = source.store.upgrade()
            && let Some(changed_keys) = store.changed_keys()
        {
            gone.into_iter().for_each(|tree| changed_keys.unwatch(tree));
        }
    }

    /// Builds a table's copy in the background. `loads` means that there is no copy yet, and that the object store may
    /// have one.
    fn read_in_background(self: &Arc<Self>, source: TableSource, loads: bool) {
        let tree = source.table.tree;
        if self.begin_work(tree) {
            let tables = self.clone();
            let started = Supervisor::background().start_thread("columnar-copy", move || {
                let _busy = Busy(&tables, source.table.tree);
                let is_loaded = loads && {
                    let wanted: Vec<ColumnId> = tables.wanted(source.table.tree).into_iter().collect();
                    matches!(tables.load(&source, &wanted, &Arc::default()), Ok(Some(_)))
                };
                let _reading = (!is_loaded).then(|| tables.reading.lock());
                if !is_loaded && let Err(error) = tables.read(&source, &[], Arc::default()) {
                    tracing::info!(table = source.table.name, %error, "cannot build a columnar copy of a table");
                }
            });
            if let Err(error) = started {
                drop(Busy(self, tree));
                tracing::warn!(%error, "cannot build a columnar copy of a table");
            }
        }
    }

    /// Marks a table as busy. Returns false if another thread is already working on it.
    fn begin_work(&self, tree: TreeId) -> bool {
        let mut known = self.known.lock();
        !std::mem::replace(&mut known.tables.entry(tree).or_default().is_busy, true)
    }
}

/// Whether reading the same columns again at once would fail, too.
fn is_lasting(error: &SqlError) -> bool {
    [SqlState::FEATURE_NOT_SUPPORTED, SqlState::DISK_FULL, DISK_IS_SHORT].contains(&error.state())
}

impl KnownTable {
    /// Records that a query has requested `columns`. Applications can use any number of `jsonb` paths, so the earlier
    /// paths are discarded beyond a limit.
    fn want(&mut self, columns: &[ColumnId]) {
        self.wanted.extend(columns.iter().cloned());
        if self.wanted.iter().filter(|column| column.path.is_some()).count() > MAX_PATHS {
            self.wanted.retain(|column| column.path.is_none() || columns.contains(column));
        }
    }

    /// Removes the columns that could not be added to the columnar copy from the requested set, so that queries on
    /// other columns still work.
    fn note_failure(&mut self, tried: BTreeSet<ColumnId>, error: &SqlError, began: Instant) {
        let present = self.newest.iter().flat_map(|newest| &newest.copy.layout.columns).cloned().collect();
        let mut columns = &tried - &present;
        // The copy's own columns cannot be read any more.
        if columns.is_empty() {
            columns = tried;
            self.newest = None;
        }
        self.wanted = &self.wanted - &columns;
        if self.failures.len() == MAX_FAILURES {
            self.failures.remove(0);
        }
        let retry_at = Instant::now() + RETRY_AFTER.max(began.elapsed() * RETRY_TIMES);
        self.failures.push(Failure { columns, reason: error.to_string(), retry_at });
    }
}

impl TableSource {
    /// Captures a table's definition. Fails if the definition is not committed, because copies outlive the transaction.
    fn new(table: &Arc<Table>, context: &ExecContext) -> Result<TableSource> {
        if context.catalog.has_uncommitted_definition(table.oid) || context.statement.is_own_tree(table.tree) {
            return Err(refused(format!("this transaction has created or altered table {}", table.name)));
        }
        let database = context.catalog.database_oid();
        let catalog_version = context.catalog.version();
        Ok(TableSource {
            store: Arc::downgrade(&context.store),
            table: table.clone(),
            database,
            catalog_version,
            lock_key: context.catalog.lock_key(table.oid),
        })
    }

    /// Calls `read` with a statement that sees the newest rows. The keys that commits write from then on are noted, if the store can.
    fn at_newest<T>(
        &self,
        interrupt: Arc<Interrupt>,
        read: impl FnOnce(&Statement, &dyn Store) -> Result<T>,
    ) -> Result<T> {
        let busy = |reason: String| SqlError::new(SqlState::LOCK_NOT_AVAILABLE, reason);
        let store = self.store.upgrade().ok_or_else(|| busy("the server is shutting down".to_owned()))?;
        if let Some(changed_keys) = store.changed_keys() {
            changed_keys.watch(self.table.tree)?;
        }
        let options = TransactionOptions { isolation: IsolationLevel::RepeatableRead, read_only: true };
        let transaction = store.begin(options, interrupt.clone())?;
        let in_transaction = || {
            // The lock has a transaction of its own, because it is needed only to take the snapshot. Reading a large table can take
            // an hour, for which a schema change and all statements behind it would have to wait.
            let locker = store.begin(options, interrupt)?;
            let is_locked = locker.lock_table(self.lock_key, TableLockMode::AccessShare, WaitPolicy::Skip);
            let statement = transaction.begin_statement_at_newest();
            // A replica has no locks of the primary: its snapshot tells.
            let is_changed = store.schema_version() > self.catalog_version;
            locker.rollback();
            if !is_locked? || is_changed {
                return Err(busy(format!("table {} may have a concurrent schema change", self.table.name)));
            }
            read(&*statement?, &*store)
        };
        let outcome = in_transaction();
        transaction.rollback();
        outcome
    }
}

impl Known {
    /// Evicts the least recently used tables, other than `kept`, until the rest fit.
    fn evict(&mut self, limit_bytes: usize, limit_columns: usize, kept: TreeId) -> Vec<TreeId> {
        let bytes = |known: &KnownTable| known.newest.as_ref().map_or(0, |newest| newest.copy.bytes());
        let mut all: usize = self.tables.values().map(bytes).sum();
        let columns = |known: &KnownTable| known.newest.as_ref().map_or(0, |newest| newest.copy.cached_columns());
        let mut all_columns: usize = self.tables.values().map(columns).sum();
        let mut gone = Vec::new();
        while all > limit_bytes || all_columns > limit_columns {
            let others = self.tables.iter().filter(|(tree, known)| **tree != kept && known.newest.is_some());
            let Some((&tree, known)) = others.min_by_key(|(_, known)| known.used) else { break };
            all -= bytes(known);
            all_columns -= columns(known);
            self.tables.remove(&tree);
            gone.push(tree);
        }
        gone
    }
}

/// Returns whether a column takes at most a few bytes per row.
fn is_small(column: &alluvium_catalog::Column) -> bool {
    let is_short = match column.data_type.base {
        BaseType::Text | BaseType::Name | BaseType::Uuid => false,
        BaseType::Numeric => !column.data_type.array,
        BaseType::Varchar | BaseType::Bpchar => {
            !column.data_type.array && (1..=LONGEST_SMALL_TEXT + 4).contains(&column.data_type.modifier)
        }
        _ => arrow_type(column.data_type).is_some_and(|form| form != BYTES),
    };
    !column.dropped && is_short
}
