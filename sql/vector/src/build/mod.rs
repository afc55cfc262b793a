//! [`Builder`]: the bulk build of an index, within a limit of memory.
//!
//! ```text
//! rows ─▶ sorted by prefix ─▶ spool of one prefix ─▶ centres ─▶ postings and places ─▶ sorted by key
//! ```
//!
//! Rows, samples and entries keep to the limit, and the rest goes to temporary files. The centres of one prefix are in memory
//! beside it: a byte for each dimension and 48 rows.

mod spool;
mod train;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::supervision;
use alluvium_storage::spill::{Sorted, Sorter, SpillSpace};

use self::spool::Spool;
use crate::cells::Cells;
use crate::format::keys::{self, ROOT};
use crate::format::{Header, Place, Prefix, Slot, Spot, State};
use crate::index::Point;
use crate::{Value, VectorIndex};

/// The least memory that a build uses.
const MIN_MEMORY_BYTES: usize = 1 << 20;

/// Builds the entries of a vector index from all rows of its table.
pub struct Builder {
    output: Output,
    /// The rows without a prefix of leading index columns. They need no sorting.
    plain: Spool,
    /// The records of the rows that have a prefix, sorted by prefix.
    prefixed: Sorter,
}

/// The resources of a vector index build, and the index entries that it has produced so far.
struct Output {
    index: VectorIndex,
    memory_bytes: usize,
    space: Arc<SpillSpace>,
    /// The index entries. Values with the same key are the postings of one block.
    entries: Sorter,
    /// The number of leaves and the stored centre of the largest prefix.
    anchor: Option<(u32, bytes::Bytes)>,
}

impl Builder {
    /// Starts an index build that uses about `memory_bytes` of memory, but at least 1 MB. Temporary files are created
    /// in `space`.
    pub fn new(index: &VectorIndex, memory_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        let memory_bytes = memory_bytes.max(MIN_MEMORY_BYTES);
        let sorter = || Sorter::new(memory_bytes / 4, Arc::clone(space));
        let output =
            Output { index: index.clone(), memory_bytes, space: Arc::clone(space), entries: sorter(), anchor: None };
        Self { plain: output.spool(), prefixed: sorter(), output }
    }

    /// Adds a row. Rows may come in any order, each key once. Fails with 22000 if the vector has other dimensions.
    pub fn push(&mut self, key: &[u8], value: &Value) -> Result<()> {
        match self.output.index.locate(value)? {
            (prefix, Point::Loose(loose)) => {
                self.output.put(&keys::loose(&prefix, loose, key), key)?;
                self.output.put(&keys::place(key), &Place { prefix, spot: Spot::Loose(loose) }.encode(key))
            }
            (_, Point::Coded(point)) if value.prefix.is_empty() => self.plain.push(&spool::record(key, &point)),
            (prefix, Point::Coded(point)) => {
                self.prefixed.push(prefix.as_bytes(), &spool::record(key, &point)).map_err(SqlError::of_spill)
            }
        }
    }

    /// Calls `put` with all index entries in ascending order. The target tree must hold no other entries, except
    /// pending entries (rows that await placement).
    pub fn finish(self, put: &mut dyn FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let Self { mut output, plain, prefixed } = self;
        let mut records = sorted(prefixed)?;
        let mut current = (Prefix::of(&[]), plain);
        while let Some((prefix, record)) = records.next().map_err(SqlError::of_spill)? {
            supervision::poll()?;
            if prefix != current.0.as_bytes() {
                let (prefix, rows) = std::mem::replace(&mut current, (Prefix::from_stored(prefix), output.spool()));
                output.build_prefix(&prefix, rows)?;
            }
            current.1.push(record)?;
        }
        drop(records);
        output.build_prefix(&current.0, current.1)?;
        output.finish(put)
    }
}

/// Returns the sorter's entries in order. An interrupt aborts the merge.
fn sorted(sorter: Sorter) -> Result<Sorted> {
    let stop = std::cell::OnceCell::new();
    let goes_on = || supervision::poll().map_err(|error| stop.set(error)).is_ok();
    let sorted = sorter.finish_while(&goes_on).map_err(SqlError::of_spill)?;
    sorted.ok_or_else(|| stop.into_inner().expect("only an interrupt stops the merge"))
}

impl Output {
    fn spool(&self) -> Spool {
        Spool::new(self.index.width(), self.memory_bytes / 4, &self.space)
    }

    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.entries.push(key, value).map_err(SqlError::of_spill)
    }

    fn build_prefix(&mut self, prefix: &Prefix, rows: Spool) -> Result<()> {
        if rows.len() == 0 {
            return Ok(());
        }
        let index = self.index.clone();
        let mut cache = self.train(prefix, &rows)?;
        let mut cells = Cells { index: &index, statement: None, cache: &mut cache };
        rows.for_each(&mut |key, point| {
            let mut slots = Vec::new();
            for cell in cells.choose_leaves(point)? {
                let posting = cells.encode(cell, key, point)?;
                let part = cells.update(cell, |state| state.add(posting.len()))?;
                self.put(&keys::part(prefix, cell, part), &posting)?;
                slots.push(Slot { cell, part });
            }
            self.put(&keys::place(key), &Place { prefix: prefix.clone(), spot: Spot::Cells(slots) }.encode(key))
        })?;
        cells.delete_empty_leaves()?;
        for cell in cells.changed_cells() {
            if cell != ROOT && cells.state(cell)?.level == 0 {
                cells.update(cell, State::make_room)?;
            }
        }
        let leaves = cells.totals()?.leaves;
        if leaves > self.anchor.as_ref().map_or(0, |(most, _)| *most) {
            self.anchor = Some((leaves, cells.centre(ROOT)?.stored().clone()));
        }
        cache.changes().try_for_each(|(key, value)| value.map_or(Ok(()), |value| self.put(&key, value)))
    }

    fn finish(mut self, put: &mut dyn FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let mut header = Header::default();
        if let Some((leaves, centre)) = self.anchor.take() {
            header.anchor = 1;
            header.anchor_leaves = leaves;
            self.put(&keys::anchor(header.anchor), &centre)?;
        }
        self.put(&keys::pending(header.mark), &[])?;
        let mut key = keys::HEADER.to_vec();
        let mut value = header.encode(&self.index);
        let mut entries = sorted(self.entries)?;
        while let Some((next_key, next_value)) = entries.next().map_err(SqlError::of_spill)? {
            supervision::poll()?;
            if next_key != key {
                put(&key, &value)?;
                next_key.clone_into(&mut key);
                value.clear();
            }
            value.extend_from_slice(next_value);
        }
        put(&key, &value)
    }
}
