//! [`TableLoader`]: bulk load into the trees of a table that no other transaction can see yet.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{BulkLoader, BulkPush, KeyRange, Statement};
use alluvium_storage::TreeId;
use alluvium_storage::key::KeyReader;
use alluvium_storage::row::RowEncoder;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::codec::decode_key;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::access::{TableAccess, UniqueKey};
use super::index::{IndexAccess, indexed_columns};
use super::long_key::is_abbreviated;
use super::out_of_line::{LoadingOutOfLine, OutOfLineLoader, OutOfLineValues};
use super::vector::VectorBuilder;
use super::write_context::WriteContext;
use crate::entry_sorter::{EntrySorter, SortedEntries};
use crate::{OperatorMemory, Reservation};

/// Fills a table made or truncated by the running transaction and still empty.
///
/// The first rows are kept in memory. If their keys ascend, they and the rows that follow go straight to the
/// table's tree; a row whose key comes too late is kept aside and put at the end like any other write. If they
/// do not, all rows are sorted first, in temporary files. Index entries are sorted on the side and written at
/// the end. So memory is bounded by `work_mem` and by [`OperatorMemory`] whatever the order.
pub struct TableLoader {
    access: Arc<TableAccess>,
    loader: Option<Box<dyn BulkLoader>>,
    way: Way,
    /// The buffered rows, each followed by its row number. These are all rows in the modes `First` and `Sorted`, and
    /// otherwise the rows whose keys arrived out of order.
    rows: EntrySorter,
    pushed: u64,
    /// The last key among the initial rows, which are kept in memory.
    last_key: Vec<u8>,
    space: Arc<SpillSpace>,
    memory: Arc<OperatorMemory>,
    rows_limit_bytes: usize,
    entries: Vec<EntrySorter>,
    /// The builds of the vector indexes, with their positions.
    vectors: Vec<(usize, VectorBuilder)>,
    /// Where the next row id comes from, once one was needed.
    row_ids: Option<Arc<AtomicU64>>,
    out_of_line: OutOfLineLoader,
    encoder: RowEncoder,
    key: Vec<u8>,
    value: Vec<u8>,
    entry: Vec<u8>,
}

/// The destination to which the bulk loader sends incoming rows.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Way {
    /// Rows are kept in memory while there is room. `ascending` says whether their keys have been ascending so far.
    First { ascending: bool },
    /// Rows are written directly to the tree.
    InOrder,
    /// Rows go to the sorter.
    Sorted,
}

/// The error that ended a load.
pub struct LoadFailure {
    pub error: SqlError,
    /// The number of the row that caused the error, if known. Rows are counted from 1 in the order in which they were
    /// pushed.
    pub row: Option<u64>,
}

impl LoadFailure {
    /// The placeholder for an earlier row whose number is no longer known.
    pub const EARLIER_ROW: u64 = 0;
}

impl From<SqlError> for LoadFailure {
    fn from(error: SqlError) -> Self {
        Self { error, row: None }
    }
}

/// The size of the row number that follows each row in the sorter.
const NUMBER_BYTES: usize = 8;

/// A row as it is in the sorter: its bytes and its number.
fn split_number(stored: &[u8]) -> (&[u8], u64) {
    let (value, number) = stored.split_last_chunk::<NUMBER_BYTES>().expect("every row has a number behind it");
    (value, u64::from_be_bytes(*number))
}

impl TableLoader {
    /// Starts a bulk load. Returns `None` if this transaction did not create the table, or if the table has had rows.
    pub fn begin(
        access: &Arc<TableAccess>,
        statement: &Statement,
        memory: &Arc<OperatorMemory>,
        work_mem_bytes: usize,
        spill_space: &Arc<SpillSpace>,
    ) -> Option<Self> {
        let trees = std::iter::once(access.tree()).chain(access.indexes().iter().map(|index| index.tree()));
        if !trees.into_iter().all(|tree| statement.is_own_tree(tree)) {
            return None;
        }
        // The store refuses a tree that has been written to.
        let loader = statement.bulk_load(access.tree()).ok()?;
        let share = work_mem_bytes / (1 + access.indexes().len());
        let sorter = || EntrySorter::within(Reservation::new(memory, share), spill_space);
        Some(Self {
            access: Arc::clone(access),
            loader: Some(loader),
            // Row ids ascend.
            way: if access.key_columns().is_empty() { Way::InOrder } else { Way::First { ascending: true } },
            rows: sorter(),
            pushed: 0,
            last_key: Vec::new(),
            space: Arc::clone(spill_space),
            memory: Arc::clone(memory),
            rows_limit_bytes: share,
            entries: access.indexes().iter().map(|_| sorter()).collect(),
            vectors: Vec::new(),
            row_ids: None,
            out_of_line: OutOfLineLoader::default(),
            encoder: RowEncoder::new(),
            key: Vec::new(),
            value: Vec::new(),
            entry: Vec::new(),
        })
    }

    /// Adds a row that passed its NOT NULL and CHECK constraints.
    pub fn push(&mut self, context: WriteContext<'_>, row: &[Datum]) -> Result<()> {
        self.key.clear();
        self.value.clear();
        if !self.access.primary_key(row, &mut self.key)? {
            let counter = match &self.row_ids {
                Some(counter) => counter,
                None => self.row_ids.insert(context.row_ids.counter(context.store, self.access.tree())?),
            };
            self.key.extend_from_slice(&counter.fetch_add(1, Ordering::Relaxed).to_be_bytes());
        }
        let mut sink = LoadingOutOfLine { loader: &mut self.out_of_line, context };
        let codec = self.access.codec();
        let version = self.access.new_version(context.eval)?;
        codec.encode(row, version, &OutOfLineValues::default(), &mut sink, &mut self.encoder, &mut self.value)?;
        self.pushed += 1;
        self.push_row()?;
        self.push_vectors(context, row)?;
        for (index, entries) in self.access.indexes().iter().zip(&mut self.entries) {
            index.for_each_item(context.eval, row, &self.key, &mut self.entry, |_, key, value| {
                entries.push(key, value)
            })?;
        }
        Ok(())
    }

    /// Adds the last row to the vector indexes. An index whose tree has had entries before gets pending entries instead
    /// of a new build.
    fn push_vectors(&mut self, context: WriteContext<'_>, row: &[Datum]) -> Result<()> {
        let table = self.access.table();
        for (position, index) in self.access.indexes().iter().enumerate().filter(|(_, index)| index.cells().is_some()) {
            if self.pushed == 1 && !index.scan(context.statement, KeyRange::ALL)?.advance()? {
                self.vectors
                    .extend(VectorBuilder::new(index, table, context.eval, &self.space).map(|new| (position, new)));
            }
            match self.vectors.iter_mut().find(|(own, _)| *own == position) {
                Some((_, builder)) => builder.push(index, context.eval, &self.key, row)?,
                None => index.change_vector(context, table, None, Some((&self.key, row, &[])))?,
            }
        }
        Ok(())
    }

    fn push_row(&mut self) -> Result<()> {
        if let Way::First { ascending } = self.way {
            let ascending = ascending && (self.pushed == 1 || self.key > self.last_key);
            if self.rows.make_room(self.key.len() + self.value.len() + NUMBER_BYTES) {
                self.way = Way::First { ascending };
                self.last_key.clone_from(&self.key);
            } else if ascending {
                let rows = EntrySorter::within(Reservation::new(&self.memory, self.rows_limit_bytes), &self.space);
                let loader = self.loader.as_mut().expect("taken at the end only");
                std::mem::replace(&mut self.rows, rows).finish(|key, stored| {
                    loader.push(key, split_number(stored).0)?;
                    Ok(())
                })?;
                self.way = Way::InOrder;
            } else {
                self.way = Way::Sorted;
            }
        }
        if self.way == Way::InOrder {
            let loader = self.loader.as_mut().expect("taken at the end only");
            if loader.push(&self.key, &self.value)? == BulkPush::Added {
                return Ok(());
            }
        }
        self.value.extend_from_slice(&self.pushed.to_be_bytes());
        self.rows.push(&self.key, &self.value)
    }

    /// Writes what is left. 23505 when a key turns out not to be unique.
    pub fn finish(mut self, context: WriteContext<'_>) -> Result<(), LoadFailure> {
        let mut loader = self.loader.take().expect("taken here only");
        std::mem::take(&mut self.out_of_line).finish()?;
        let empty = EntrySorter::new(0, &self.space);
        let rows = std::mem::replace(&mut self.rows, empty);
        if self.way == Way::InOrder {
            loader.finish()?;
            if !rows.is_empty() {
                self.put_late_rows(context, rows.sorted()?)?;
            }
        } else {
            let mut sorted = rows.sorted()?;
            while let Some((key, stored)) = sorted.next_entry()? {
                context.statement.interrupt().check()?;
                if loader.push(key, split_number(stored).0)? == BulkPush::OutOfOrder {
                    let key = key.to_vec();
                    let stored = stored.to_vec();
                    let (value, number) = first_duplicate(sorted, key, stored)?;
                    let error = self.duplicate_row(&value, context)?;
                    return Err(LoadFailure { error, row: Some(number) });
                }
            }
            loader.finish()?;
        }
        for (position, entries) in std::mem::take(&mut self.entries).into_iter().enumerate() {
            let index = &self.access.indexes()[position];
            if index.cells().is_some() {
                continue;
            }
            let mut target = EntryTarget::begin(context.statement, index);
            entries.finish(|key, value| {
                context.statement.interrupt().check()?;
                if target.push(key, value)? {
                    Ok(())
                } else {
                    Err(self.duplicate_entry(position, key, index.row_key(key, value)?, context)?)
                }
            })?;
            target.finish()?;
        }
        for (position, builder) in std::mem::take(&mut self.vectors) {
            let mut target = EntryTarget::begin(context.statement, &self.access.indexes()[position]);
            builder.finish(&mut |key, value| target.push(key, value))?;
            target.finish()?;
        }
        Ok(())
    }

    /// Writes the rows whose keys arrived out of order.
    fn put_late_rows(&self, context: WriteContext<'_>, mut sorted: SortedEntries) -> Result<(), LoadFailure> {
        while let Some((key, stored)) = sorted.next_entry()? {
            context.statement.interrupt().check()?;
            let (value, number) = split_number(stored);
            if self.access.holder(context.statement, UniqueKey::Primary, key)?.is_some() {
                let error = self.duplicate_row(value, context)?;
                return Err(LoadFailure { error, row: Some(number) });
            }
            context.statement.put(self.access.tree(), key, Bytes::copy_from_slice(value))?;
        }
        Ok(())
    }

    /// 23505 of a stored row whose primary key is taken.
    #[cold]
    fn duplicate_row(&self, value: &[u8], context: WriteContext<'_>) -> Result<SqlError> {
        let mut row = Row::new();
        self.access.codec().decode_all(value, context.statement, &mut row)?;
        Ok(self.access.duplicate(UniqueKey::Primary, &row, context.eval))
    }

    #[cold]
    fn duplicate_entry(
        &self,
        position: usize,
        key: &[u8],
        row_key: &[u8],
        context: WriteContext<'_>,
    ) -> Result<SqlError> {
        let index = &self.access.indexes()[position];
        if is_abbreviated(key) || !index.index().collators.is_empty() {
            let stored = context.statement.get_latest(self.access.tree(), row_key)?;
            let stored = stored.ok_or_else(|| SqlError::internal("a loaded row is missing"))?;
            let row = indexed_columns(index, self.access.table(), &stored, context.statement)?;
            return Ok(self.access.duplicate(UniqueKey::Index(position), &row, context.eval));
        }
        let mut reader = KeyReader::new(key);
        let values = index.columns().iter().map(|column| decode_key(&mut reader, column.data_type, column.order));
        Ok(index.violation(self.access.table(), &values.collect::<Result<Row>>()?, context.eval))
    }
}

/// Returns the earliest row in input order that repeats a key, which is the duplicate that PostgreSQL would report.
/// `stored` is the first duplicate that was found.
#[cold]
fn first_duplicate(mut sorted: SortedEntries, mut key: Vec<u8>, stored: Vec<u8>) -> Result<(Vec<u8>, u64)> {
    let (value, mut number) = split_number(&stored);
    let mut value = value.to_vec();
    while let Some((next, stored)) = sorted.next_entry()? {
        let (later, later_number) = split_number(stored);
        if next == key && later_number < number {
            value = later.to_vec();
            number = later_number;
        }
        key.clear();
        key.extend_from_slice(next);
    }
    Ok((value, number))
}

/// Where sorted entries go.
enum EntryTarget<'a> {
    Bulk(Box<dyn BulkLoader>),
    /// Entries are inserted individually, because the tree has had entries before.
    Puts {
        statement: &'a Statement,
        tree: TreeId,
    },
}

impl<'a> EntryTarget<'a> {
    fn begin(statement: &'a Statement, index: &IndexAccess) -> Self {
        match index.bulk_load(statement) {
            Ok(loader) => EntryTarget::Bulk(loader),
            Err(_) => EntryTarget::Puts { statement, tree: index.tree() },
        }
    }

    /// Writes an entry. Returns false if an entry with this key already exists.
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<bool> {
        match self {
            EntryTarget::Bulk(loader) => Ok(loader.push(key, value)? == BulkPush::Added),
            EntryTarget::Puts { statement, tree } => {
                if statement.get_latest(*tree, key)?.is_some() {
                    return Ok(false);
                }
                statement.put(*tree, key, Bytes::copy_from_slice(value))?;
                Ok(true)
            }
        }
    }

    fn finish(self) -> Result<()> {
        match self {
            EntryTarget::Bulk(loader) => loader.finish(),
            EntryTarget::Puts { .. } => Ok(()),
        }
    }
}
