//! Keys of indexes and of tables that are longer than a tree allows.
//!
//! Such a key is stored *abbreviated*. In an index, its entry's value always has the row's key.
//!
//! ```text
//! the first 2404 bytes · marker, 64 bytes · SHA-256 of the full key
//! ```
//!
//! Equal keys have equal abbreviations, so lookups, locks and uniqueness checks use them like any key. Order is lost only
//! within a *run*: the entries that share their first 2404 bytes. [`Runs`] restores it. It reads a whole run,
//! computes the full keys from the rows, and sorts them.

use std::borrow::Cow;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Cursor, Direction, KeyRange, PeekVisitor, Statement};
use alluvium_catalog::Table;
use alluvium_storage::TreeId;
use alluvium_storage::page::MAX_KEY_BYTES;
use alluvium_storage::spill::SpillSpace;
use alluvium_types::{Datum, Row};
use bytes::Bytes;
use sha2::{Digest, Sha256};

use super::RowCodec;
use crate::entry_sorter::{EntrySorter, SortedEntries};

/// The maximum length of a key before it is shortened to fit into a B+tree.
pub(super) const MAX_FULL_KEY_BYTES: usize = 1 << 20;

/// The byte sequence that marks a key as shortened. It cannot occur in an encoded key: it is invalid in ascending and
/// descending strings and numerics, starts no value, and is longer than any fixed-width field plus a row id.
const MARKER: &[u8] = [[0x00, 0x80, 0xFF, 0x80]; 16].as_flattened();

const HASH_BYTES: usize = 32;
pub(super) const PREFIX_BYTES: usize = 2404;
const _: () = assert!(PREFIX_BYTES + MARKER.len() + HASH_BYTES == MAX_KEY_BYTES);

/// Returns the form in which an index stores a key, shortening the key if it is too long.
#[inline]
pub(crate) fn stored_key(full: &[u8]) -> Cow<'_, [u8]> {
    if full.len() <= MAX_KEY_BYTES { Cow::Borrowed(full) } else { Cow::Owned(abbreviate(full)) }
}

#[cold]
pub(super) fn abbreviate(full: &[u8]) -> Vec<u8> {
    let hash: [u8; HASH_BYTES] = Sha256::digest(full).into();
    [&full[..PREFIX_BYTES], MARKER, &hash[..]].concat()
}

pub(super) fn is_abbreviated(stored: &[u8]) -> bool {
    stored.len() == MAX_KEY_BYTES && stored[PREFIX_BYTES..].starts_with(MARKER)
}

/// The table of an index, and the resources for sorting a run of entries whose shortened keys share a prefix.
pub struct RunContext<'a> {
    pub statement: &'a Statement,
    pub table: &'a Table,
    pub eval: &'a alluvium_types::functions::EvalContext,
    pub work_mem_bytes: usize,
    pub spill_space: &'a Arc<SpillSpace>,
    /// A callback for each entry in a run of shortened keys with the same prefix. An error from it ends the scan.
    pub on_entry: &'a dyn Fn() -> Result<()>,
}

/// A function that reconstructs a full key from an entry's shortened key and its value.
type Expand<'a> = dyn Fn(&[u8], &[u8]) -> Result<Vec<u8>> + 'a;

/// A B+tree scan that returns entries in the order of their full keys. It sorts each run of entries whose shortened
/// keys share a prefix.
pub(super) struct Runs {
    stored: Box<dyn Cursor>,
    /// The requested range, if the cursor `stored` reads a wider one. That happens when a bound falls among shortened
    /// keys with the same prefix.
    exact: Option<Box<KeyRange>>,
    backward: bool,
    pub run: Option<Box<Run>>,
}

/// A group of entries whose shortened keys share a prefix, sorted by full key, with the current entry.
pub(super) struct Run {
    sorted: SortedEntries,
    pub key: Vec<u8>,
    value: Vec<u8>,
    /// Whether the stored cursor is on the entry after the run, rather than at its end.
    has_successor: bool,
}

impl Runs {
    pub fn open(statement: &Statement, tree: TreeId, mut range: KeyRange, direction: Direction) -> Result<Self> {
        let first = run_around(&range.lower);
        let last = run_around(&range.upper);
        let exact = (first.is_some() || last.is_some()).then(|| Box::new(range.clone()));
        if let Some(run) = first {
            range.lower = run.lower;
        }
        if let Some(run) = last {
            range.upper = run.upper;
        }
        let backward = matches!(direction, Direction::Backward);
        Ok(Self { stored: statement.scan(tree, range, direction)?, exact, backward, run: None })
    }

    pub fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.stored.peek(visit)
    }

    /// Returns the cursor over the stored entries, unless the current entry belongs to a run.
    pub fn outside_run(&mut self) -> Option<&mut dyn Cursor> {
        if self.run.is_none() { Some(&mut *self.stored) } else { None }
    }

    /// The current full key and its value.
    #[inline]
    pub fn entry(&self) -> (&[u8], &[u8]) {
        match &self.run {
            Some(run) => (&run.key, &run.value),
            None => (self.stored.key(), self.stored.value()),
        }
    }

    /// The current value. Unlike [`Runs::entry`], it may be read after a step that did not ask for the key.
    #[inline]
    pub fn value(&self) -> &[u8] {
        self.run.as_ref().map_or_else(|| self.stored.value(), |run| &run.value)
    }

    /// Steps to the next entry; false at the end.
    #[inline]
    pub fn advance(&mut self, context: &RunContext<'_>, expand: &Expand<'_>) -> Result<bool> {
        if self.run.is_none() {
            if !self.stored.advance()? {
                return Ok(false);
            }
            if self.stored.key().len() < PREFIX_BYTES {
                return Ok(true);
            }
        }
        self.advance_in_runs(context, expand)
    }

    #[cold]
    fn advance_in_runs(&mut self, context: &RunContext<'_>, expand: &Expand<'_>) -> Result<bool> {
        loop {
            if let Some(run) = self.run.as_deref_mut() {
                if let Some((key, value)) = run.sorted.next_entry()? {
                    run.key = directed(key, self.backward);
                    value.clone_into(&mut run.value);
                    return Ok(true);
                }
                if !run.has_successor {
                    return Ok(false);
                }
                self.run = None;
            }
            if self.stored.key().len() < PREFIX_BYTES {
                return Ok(true);
            }
            self.run = Some(Box::new(self.read_run(context, expand)?));
        }
    }

    /// Reads the entries that share the shortened key prefix of the cursor's current entry, and sorts them by full key.
    fn read_run(&mut self, context: &RunContext<'_>, expand: &Expand<'_>) -> Result<Run> {
        let prefix = self.stored.key()[..PREFIX_BYTES].to_vec();
        let mut sorter = EntrySorter::new(context.work_mem_bytes, context.spill_space);
        let mut has_successor = true;
        while has_successor && self.stored.key().starts_with(&prefix) {
            context.statement.interrupt().check()?;
            (context.on_entry)()?;
            let key = self.stored.key();
            let value = self.stored.value();
            let key = Bytes::from(if is_abbreviated(key) { expand(key, value)? } else { key.to_vec() });
            if self.exact.as_ref().is_none_or(|range| (range.lower.clone(), range.upper.clone()).contains(&key)) {
                sorter.push(&directed(&key, self.backward), value)?;
            }
            has_successor = self.stored.advance()?;
        }
        Ok(Run { sorted: sorter.sorted()?, key: Vec::new(), value: Vec::new(), has_successor })
    }
}

/// Returns the range of shortened keys that share a prefix with `bound`. A short bound needs no such range, because it
/// compares the same with full and shortened keys.
#[inline]
fn run_around(bound: &Bound<Bytes>) -> Option<KeyRange> {
    let (Bound::Included(key) | Bound::Excluded(key)) = bound else { return None };
    (key.len() > PREFIX_BYTES).then(|| KeyRange::prefix(key.slice(..PREFIX_BYTES)))
}

/// Complements a key for a backward scan. That reverses the order, because no key is a prefix of another.
fn directed(key: &[u8], backward: bool) -> Vec<u8> {
    if backward { key.iter().map(|byte| !byte).collect() } else { key.to_vec() }
}

/// The full form of the stored key of a row. The row is read if the key is abbreviated.
#[inline]
pub(crate) fn full_row_key<'k>(table: &Table, key: &'k [u8], statement: &Statement) -> Result<Cow<'k, [u8]>> {
    if !is_abbreviated(key) {
        return Ok(Cow::Borrowed(key));
    }
    let missing = || SqlError::new(SqlState::DATA_CORRUPTED, format!("a key of table \"{}\" has no row", table.name));
    full_primary_key(table, &statement.get(table.tree, key)?.ok_or_else(missing)?, statement).map(Cow::Owned)
}

/// The primary key of a stored row, not abbreviated.
pub(super) fn full_primary_key(table: &Table, stored: &[u8], statement: &Statement) -> Result<Vec<u8>> {
    let columns = table.key_columns(None);
    let mut key = Vec::new();
    let row = some_columns(table, stored, statement, |at| columns.iter().any(|column| column.column == at))?;
    columns.iter().try_for_each(|column| column.encode(&row[column.column], &mut key))?;
    Ok(key)
}

pub(super) fn some_columns(
    table: &Table,
    stored: &[u8],
    statement: &Statement,
    is_read: impl Fn(usize) -> bool,
) -> Result<Row> {
    let columns: Vec<usize> = (0..table.columns.len()).filter(|column| is_read(*column)).collect();
    let codec = RowCodec::new(table);
    let reader = codec.reader(stored)?;
    let mut row = vec![Datum::Null; table.columns.len()];
    for decoder in codec.decoders(&columns, &[]) {
        row[decoder.column] = decoder.read(&reader, statement)?;
    }
    Ok(row)
}
