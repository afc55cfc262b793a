//! [`RowBatch`]: rows that are inserted together, tree by tree and in the order of their keys.
//!
//! Inserting many sorted keys costs little more than inserting one: a single descent serves all keys of a
//! leaf. So rows are collected here first. This cannot be observed: a statement does not see its own rows, and of
//! rows that violate a unique key the one that came first is named, as if they had come one by one.

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::TreeId;
use alluvium_storage::row::RowEncoder;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::access::TableAccess;
use super::index::Entry as IndexEntry;
use super::loader::LoadFailure;
use super::out_of_line::OutOfLineValues;
use super::write_context::WriteContext;

/// Bytes that gather at most, and the row that makes them more.
const BATCH_BYTES: usize = 1 << 20;

/// See the module.
pub struct RowBatch {
    access: Arc<TableAccess>,
    /// Number of rows in earlier flushes.
    flushed: u64,
    /// Keys and values of all entries.
    bytes: Vec<u8>,
    /// Keys and rows of the table's own tree.
    rows: Entries,
    /// For each index.
    indexes: Vec<Entries>,
    /// A batch was full: the next one will be.
    full_before: bool,
    encoder: RowEncoder,
    key: Vec<u8>,
}

/// Entries of one tree, in the order of their rows: one for each row, or any number in an inverted index.
#[derive(Default)]
struct Entries {
    entries: Vec<Entry>,
}

/// Places in [`RowBatch::bytes`]. The key is empty where a partial index has no entry for the row.
struct Entry {
    key: Range<usize>,
    value: Range<usize>,
    /// The key must be unique.
    exclusive: bool,
}

impl RowBatch {
    /// Rows for a table that may have rows and be used by others.
    pub fn new(access: &Arc<TableAccess>) -> Self {
        Self {
            access: Arc::clone(access),
            flushed: 0,
            bytes: Vec::new(),
            rows: Entries::default(),
            indexes: access.indexes().iter().map(|_| Entries::default()).collect(),
            full_before: false,
            encoder: RowEncoder::new(),
            key: Vec::new(),
        }
    }

    /// Adds a row that passed its NOT NULL and CHECK constraints. May insert all that has gathered.
    pub fn push(&mut self, context: WriteContext<'_>, row: &[Datum]) -> Result<(), LoadFailure> {
        if self.bytes.capacity() == 0 && self.full_before {
            self.bytes.reserve(BATCH_BYTES + BATCH_BYTES / 16);
        }
        self.key.clear();
        let exclusive = self.access.primary_key(row, &mut self.key)?;
        if !exclusive {
            let id = context.row_ids.allocate(context.store, self.access.tree())?;
            self.key.extend_from_slice(&id.to_be_bytes());
        }
        let start = self.bytes.len();
        let added = self.add(context, row, exclusive);
        if added.is_err() {
            self.bytes.truncate(start);
            // Entries of this row lie behind those of the rows before it.
            let of_row = |entry: &mut Entry| entry.key.start >= start;
            self.all_entries().for_each(|entries| while entries.entries.pop_if(of_row).is_some() {});
        }
        added?;
        if self.bytes.len() < BATCH_BYTES {
            return Ok(());
        }
        self.full_before = true;
        self.flush(context)
    }

    /// [`RowBatch::flush`] that gives back the batch's memory.
    pub fn flush_and_shrink(&mut self, context: WriteContext<'_>) -> Result<(), LoadFailure> {
        self.flush(context)?;
        *self = Self { flushed: self.flushed, ..Self::new(&self.access) };
        Ok(())
    }

    fn add(&mut self, mut context: WriteContext<'_>, row: &[Datum], exclusive: bool) -> Result<()> {
        let bytes = &mut self.bytes;
        let key_start = bytes.len();
        bytes.extend_from_slice(&self.key);
        let key = key_start..bytes.len();
        let version = self.access.new_version(context.eval)?;
        self.access.codec().encode(
            row,
            version,
            &OutOfLineValues::default(),
            &mut context,
            &mut self.encoder,
            bytes,
        )?;
        self.rows.entries.push(Entry { value: key.end..bytes.len(), key, exclusive });
        for (index, entries) in self.access.indexes().iter().zip(&mut self.indexes) {
            if index.cells().is_some() {
                index.change_vector(context, self.access.table(), None, Some((&self.key, row, &[])))?;
                continue;
            }
            if !index.is_by_value() {
                index.for_each_entry(context.eval, row, &self.key, &mut Vec::new(), &mut |_, entry| {
                    let start = bytes.len();
                    bytes.extend_from_slice(entry);
                    entries.entries.push(Entry { key: start..bytes.len(), value: 0..0, exclusive: false });
                    Ok(())
                })?;
                continue;
            }
            let start = bytes.len();
            let stands = index.entry_key(context.eval, row, &self.key, bytes)?;
            let exclusive = stands == IndexEntry::Exclusive;
            let end = if stands == IndexEntry::Absent { start } else { bytes.len() };
            bytes.extend_from_slice(&index.entry_value(stands, row, &self.key));
            entries.entries.push(Entry { key: start..end, value: end..bytes.len(), exclusive });
        }
        Ok(())
    }

    fn all_entries(&mut self) -> impl Iterator<Item = &mut Entries> {
        std::iter::once(&mut self.rows).chain(&mut self.indexes)
    }

    /// Inserts all that has gathered. 23505 when a key is not unique.
    pub fn flush(&mut self, context: WriteContext<'_>) -> Result<(), LoadFailure> {
        let count = self.rows.entries.len() as u64;
        if count == 0 {
            return Ok(());
        }
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let trees: Vec<TreeId> =
            std::iter::once(self.access.tree()).chain(self.access.indexes().iter().map(|index| index.tree())).collect();
        // Where there are duplicates, which row is the first is not known from the order of the keys.
        let all = || std::iter::once(&self.rows).chain(&self.indexes);
        let orders: Vec<Vec<usize>> = all().map(|entries| entries.order(&bytes)).collect();
        for ((entries, order), tree) in all().zip(&orders).zip(&trees) {
            let exclusive = order.iter().map(|row| &entries.entries[*row]).filter(|entry| entry.exclusive);
            let keys: Vec<&[u8]> = exclusive.map(|entry| &bytes[entry.key.clone()]).collect();
            let distinct = keys.is_sorted_by(|before, key| before < key);
            if !distinct || !context.statement.claim_absent(*tree, &keys)? {
                if !self.access.table().indexes.iter().any(|index| index.tree() == *tree && index.is_unchecked()) {
                    return Err(self.first_duplicate(context, &bytes));
                }
                keys.iter().try_for_each(|key| context.statement.lock_key(*tree, key))?;
            } else {
                context.statement.check_key_reuse(*tree, &keys)?;
            }
        }
        for ((entries, order), tree) in self.all_entries().zip(orders).zip(trees) {
            let rows = order.into_iter().map(|row| &entries.entries[row]).filter(|entry| !entry.key.is_empty());
            let rows = rows.map(|entry| (&bytes[entry.key.clone()], bytes.slice(entry.value.clone())));
            context.statement.put_all(tree, rows.collect())?;
            entries.entries.clear();
        }
        self.flushed += count;
        Ok(())
    }

    /// The failure of the first row that cannot be inserted: they are inserted one by one. The statement fails, and
    /// with it goes what was inserted.
    #[cold]
    fn first_duplicate(&self, context: WriteContext<'_>, bytes: &Bytes) -> LoadFailure {
        let mut row = Row::new();
        for (entry, number) in self.rows.entries.iter().zip(self.flushed + 1..) {
            row.clear();
            let decoded = self.access.codec().decode_all(&bytes[entry.value.clone()], context.statement, &mut row);
            if let Err(error) = decoded.and_then(|()| self.access.insert(context, &row).map(drop)) {
                return LoadFailure { error, row: Some(number) };
            }
        }
        // The key has become free meanwhile. Row ids and locks are taken already.
        SqlError::new(SqlState::SERIALIZATION_FAILURE, "could not serialize access due to concurrent update").into()
    }
}

impl Entries {
    /// The rows by their keys.
    fn order(&self, bytes: &[u8]) -> Vec<usize> {
        let key = |row: &usize| &bytes[self.entries[*row].key.clone()];
        let mut order: Vec<usize> = (0..self.entries.len()).collect();
        if !order.is_sorted_by_key(key) {
            order.sort_unstable_by(|a, b| key(a).cmp(key(b)));
        }
        order
    }
}
