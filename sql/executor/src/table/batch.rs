//! [`RowBatch`]: rows that are inserted together, tree by tree and in the order of their keys.
//!
//! Inserting many sorted keys costs little more than inserting one: a single descent serves all keys of a
//! leaf. So rows are collected here first. This cannot be observed. A statement does not see its own rows, and the keys are claimed
//! together only if none of them is taken or has another writer. Otherwise all claims are given back and taken again row by row, so
//! that the statement waits and fails where it would without a batch.
//!
//! A statement that misses many pages puts off the lookups of its claimed keys: see [`UncheckedKeys`].

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::ProbedLocks;
use alluvium_storage::TreeId;
use alluvium_storage::page::key_order;
use alluvium_storage::row::RowEncoder;
use alluvium_storage::row::RowVersion;
use alluvium_types::{Datum, Row};
use bytes::Bytes;

use super::access::{TableAccess, UniqueKey};
use super::index::Entry as IndexEntry;
use super::loader::LoadFailure;
use super::out_of_line::OutOfLineValues;
use super::unchecked_keys::{RowPlace, UncheckedKeys};
use super::write_context::WriteContext;

/// The size at which a batch is full. The last row may take the batch beyond this size.
const BATCH_BYTES: usize = 1 << 20;

/// A batch of rows that are inserted together, one tree at a time and in key order.
pub struct RowBatch {
    access: Arc<TableAccess>,
    /// Number of rows in earlier flushes.
    flushed: u64,
    /// Keys and values of all entries.
    bytes: Vec<u8>,
    /// Keys and rows of the table's own tree.
    rows: Entries,
    /// The entries for each index.
    indexes: Vec<Entries>,
    /// The back references to write, each with its tree and the position of its key and value. A back reference lists
    /// the entries that a row has in one index.
    back_references: Vec<(TreeId, Entry)>,
    /// Whether an earlier batch filled up, so that the next batch is expected to fill up too.
    full_before: bool,
    /// The counter of row ids, once one was needed.
    row_ids: Option<Arc<AtomicU64>>,
    encoder: RowEncoder,
    /// The key and the version of the row that was added last.
    key: Vec<u8>,
    /// Scratch space for the key of an entry.
    entry: Vec<u8>,
    version: RowVersion,
}

/// Entries of one tree, in the order of their rows: one for each row, or any number in an inverted index.
#[derive(Default)]
struct Entries {
    entries: Vec<Entry>,
    /// The entry numbers sorted by key, during a flush.
    order: Vec<usize>,
}

/// The location of an entry's key and value in [`RowBatch::bytes`]. The key is empty if a partial index has no entry
/// for the row.
struct Entry {
    key: Range<usize>,
    value: Range<usize>,
    /// The key must be unique.
    exclusive: bool,
}

impl RowBatch {
    /// Creates a batch for a table that may have rows and other users.
    pub fn new(access: &Arc<TableAccess>) -> Self {
        Self {
            access: Arc::clone(access),
            flushed: 0,
            bytes: Vec::new(),
            rows: Entries::default(),
            indexes: access.indexes().iter().map(|_| Entries::default()).collect(),
            back_references: Vec::new(),
            full_before: false,
            row_ids: None,
            encoder: RowEncoder::new(),
            key: Vec::new(),
            entry: Vec::new(),
            version: RowVersion::FROZEN,
        }
    }

    /// Adds a row that has passed its NOT NULL and CHECK constraints. The caller must flush the batch if it is full then.
    pub fn push(&mut self, context: WriteContext<'_>, row: &[Datum]) -> Result<()> {
        if self.bytes.capacity() == 0 && self.full_before {
            self.bytes.reserve(BATCH_BYTES + BATCH_BYTES / 16);
        }
        self.key.clear();
        let exclusive = self.access.primary_key(row, &mut self.key)?;
        if !exclusive {
            let counter = match &self.row_ids {
                Some(counter) => counter,
                None => self.row_ids.insert(context.row_ids.counter(context.store, self.access.tree())?),
            };
            let id = counter.fetch_add(1, Ordering::Relaxed);
            self.key.extend_from_slice(&id.to_be_bytes());
        }
        let start = self.bytes.len();
        let added = self.add(context, row, exclusive);
        if added.is_err() {
            self.bytes.truncate(start);
            // Entries of this row lie behind those of the rows before it.
            let of_row = |entry: &mut Entry| entry.key.start >= start;
            self.all_entries().for_each(|entries| while entries.entries.pop_if(of_row).is_some() {});
            while self.back_references.pop_if(|(_, entry)| of_row(entry)).is_some() {}
        }
        added?;
        self.full_before |= self.is_full();
        Ok(())
    }

    /// Returns the number of rows that have not been flushed.
    pub fn row_count(&self) -> usize {
        self.rows.entries.len()
    }

    /// The key and the version of the row that was added last.
    pub fn last_row(&self) -> (&[u8], RowVersion) {
        (&self.key, self.version)
    }

    /// Returns whether the batch must be flushed before the next row.
    pub fn is_full(&self) -> bool {
        self.bytes.len() >= BATCH_BYTES
    }

    /// Gives back the memory of a batch that has been flushed.
    pub fn shrink(&mut self) {
        assert!(self.rows.entries.is_empty(), "{} rows have not been flushed", self.rows.entries.len());
        *self = Self { flushed: self.flushed, ..Self::new(&self.access) };
    }

    fn add(&mut self, mut context: WriteContext<'_>, row: &[Datum], exclusive: bool) -> Result<()> {
        let bytes = &mut self.bytes;
        let key_start = bytes.len();
        bytes.extend_from_slice(&self.key);
        let key = key_start..bytes.len();
        self.version = self.access.new_version(context.eval)?;
        self.access.codec().encode(
            row,
            self.version,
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
            let earlier_count = entries.entries.len();
            index.for_each_item(context.eval, row, &self.key, &mut self.entry, |stands, key, value| {
                let start = bytes.len();
                bytes.extend_from_slice(key);
                let middle = bytes.len();
                bytes.extend_from_slice(value);
                let exclusive = stands == Some(IndexEntry::Exclusive);
                let entry = Entry { key: start..middle, value: middle..bytes.len(), exclusive };
                match stands {
                    Some(_) => entries.entries.push(entry),
                    None => self.back_references.push((index.tree(), entry)),
                }
                Ok(())
            })?;
            // Claims find the entry of a row by the row's number, so a row that a partial index leaves out gets an empty one.
            if index.is_by_value() && entries.entries.len() == earlier_count {
                let empty = bytes.len()..bytes.len();
                entries.entries.push(Entry { key: empty.clone(), value: empty, exclusive: false });
            }
        }
        Ok(())
    }

    fn all_entries(&mut self) -> impl Iterator<Item = &mut Entries> {
        std::iter::once(&mut self.rows).chain(&mut self.indexes)
    }

    /// Flushes the batches of one statement. `rows` has the position of each row's batch, in the statement's order. A batch must have
    /// the same position in all calls. Fails with 23505 if a key is not unique, also for a row of an earlier call. A failure comes with
    /// the position of its batch.
    pub fn flush_together(
        batches: &mut [&mut Self],
        rows: impl ExactSizeIterator<Item = usize>,
        unchecked: &mut UncheckedKeys,
        context: WriteContext<'_>,
    ) -> Result<(), (usize, LoadFailure)> {
        if rows.len() == 0 {
            return Ok(());
        }
        batches.iter_mut().for_each(|batch| batch.sort());
        let mut unread = Vec::new();
        let mut claim_all = || {
            for (at, batch) in batches.iter().enumerate() {
                let Some(keys) = batch.claim_all(unchecked.is_collecting(), context)? else { return Ok(false) };
                unread.extend(keys.into_iter().map(|unique| (at, unique)));
            }
            Ok(true)
        };
        if !context.statement.keep_locks_if(ProbedLocks::Rows, &mut claim_all).map_err(|error| (0, error.into()))? {
            // An earlier row with a duplicate key ends the statement before any of these rows waits or fails.
            unchecked.check(context)?;
            let mut next_rows = vec![0; batches.len()];
            for at in rows {
                let row = next_rows[at];
                let number = batches[at].flushed + row as u64 + 1;
                batches[at].claim_row(context, row).map_err(|error| (at, LoadFailure { error, row: Some(number) }))?;
                next_rows[at] += 1;
            }
        } else if !unread.is_empty() {
            let mut sequences = vec![Vec::new(); batches.len()];
            rows.for_each(|at| sequences[at].push(unchecked.next_sequence()));
            for (at, unique) in unread {
                let keys = batches[at].placed_keys(unique, &sequences[at]);
                unchecked.add(&batches[at].access, unique, at, keys).map_err(|error| (at, error.into()))?;
            }
        }
        for (at, batch) in batches.iter_mut().enumerate() {
            batch.write(context).map_err(|error| (at, error.into()))?;
        }
        if unchecked.is_full() { unchecked.check(context) } else { Ok(()) }
    }

    /// Returns the values of a unique key with the places of their rows. `sequences` has the sequence number of each row.
    fn placed_keys(&self, unique: UniqueKey, sequences: &[u64]) -> impl Iterator<Item = (&[u8], RowPlace)> {
        let entries = match unique {
            UniqueKey::Primary => &self.rows,
            UniqueKey::Index(position) => &self.indexes[position],
        };
        assert_eq!(entries.entries.len(), sequences.len(), "a tree with exclusive entries has one entry for each row");
        let places = sequences.iter().zip(self.flushed + 1..).map(|(&sequence, number)| RowPlace { sequence, number });
        let exclusive = entries.entries.iter().zip(places).filter(|(entry, _)| entry.exclusive);
        exclusive.map(|(entry, place)| (&self.bytes[entry.key.clone()], place))
    }

    /// Iterates over the batch's entries by B+tree, with the unique key that each tree's unique entries belong to.
    fn by_tree(&self) -> impl Iterator<Item = (UniqueKey, TreeId, &Entries)> {
        let keys = std::iter::once(UniqueKey::Primary).chain((0..self.indexes.len()).map(UniqueKey::Index));
        let entries = std::iter::once(&self.rows).chain(&self.indexes);
        keys.zip(entries).map(|(unique, entries)| (unique, self.access.unique_tree(unique), entries))
    }

    fn sort(&mut self) {
        for entries in std::iter::once(&mut self.rows).chain(&mut self.indexes) {
            entries.sort(&self.bytes);
        }
    }

    /// Claims all unique keys without waiting. Returns `None` if that was not possible, and otherwise the unique keys whose lookups
    /// have been put off. There are none unless `may_put_off` is true.
    fn claim_all(&self, may_put_off: bool, context: WriteContext<'_>) -> Result<Option<Vec<UniqueKey>>> {
        let mut unread = Vec::new();
        for (unique, tree, entries) in self.by_tree() {
            let exclusive = entries.sorted().filter(|entry| entry.exclusive);
            let keys: Vec<&[u8]> = exclusive.map(|entry| &self.bytes[entry.key.clone()]).collect();
            if !keys.is_sorted_by(|before, key| before < key) {
                return Ok(None);
            }
            // An index that is still being built is not among the unique keys. A key that it has is no error.
            let is_enforced = || self.access.unique_keys().any(|enforced| enforced == unique);
            if may_put_off && !keys.is_empty() && is_enforced() && context.statement.claim_unread(tree, &keys)? {
                unread.push(unique);
            } else if context.statement.claim_absent(tree, &keys)? {
                context.statement.check_key_reuse(tree, &keys)?;
            } else {
                return Ok(None);
            }
        }
        Ok(Some(unread))
    }

    /// Claims the unique keys of one row, and writes their entries, so that a later row finds them taken. 23505 on a duplicate.
    #[cold]
    fn claim_row(&self, context: WriteContext<'_>, row: usize) -> Result<()> {
        context.statement.interrupt().check()?;
        let mut trees: Vec<_> = self.by_tree().collect();
        // An index that is still being built has no place in the order, and is the newest.
        trees.sort_by_key(|(unique, ..)| self.access.unique_keys().take_while(|earlier| earlier != unique).count());
        for (unique, tree, entries) in trees {
            // A tree with exclusive entries has one entry for each row.
            let Some(entry) = entries.entries.get(row).filter(|entry| entry.exclusive) else { continue };
            let key = &self.bytes[entry.key.clone()];
            if !self.access.may_take(context.statement, unique, key)? {
                let mut values = Row::new();
                let stored = &self.bytes[self.rows.entries[row].value.clone()];
                self.access.codec().decode_all(stored, context.statement, &mut values)?;
                return Err(self.access.duplicate(unique, &values, context.eval));
            }
            context.statement.put(tree, key, Bytes::copy_from_slice(&self.bytes[entry.value.clone()]))?;
        }
        Ok(())
    }

    /// Writes all entries, whose keys have been claimed, and empties the batch.
    fn write(&mut self, context: WriteContext<'_>) -> Result<()> {
        if self.rows.entries.is_empty() {
            return Ok(());
        }
        let bytes = Bytes::from(std::mem::take(&mut self.bytes));
        let written = self.by_tree().try_for_each(|(_, tree, entries)| {
            let present = entries.sorted().filter(|entry| !entry.key.is_empty());
            let rows = present.map(|entry| (&bytes[entry.key.clone()], bytes.slice(entry.value.clone())));
            context.statement.put_all(tree, rows.collect())
        });
        self.flushed += self.rows.entries.len() as u64;
        self.all_entries().for_each(|entries| entries.entries.clear());
        let back_references = std::mem::take(&mut self.back_references);
        written?;
        back_references
            .into_iter()
            .try_for_each(|(tree, entry)| context.statement.put(tree, &bytes[entry.key], bytes.slice(entry.value)))
    }
}

impl Entries {
    fn sort(&mut self, bytes: &[u8]) {
        self.order = key_order(self.entries.len(), &|number| &bytes[self.entries[number].key.clone()]);
    }

    /// The entries by their keys, once they have been sorted.
    fn sorted(&self) -> impl Iterator<Item = &Entry> {
        self.order.iter().map(|number| &self.entries[*number])
    }
}
