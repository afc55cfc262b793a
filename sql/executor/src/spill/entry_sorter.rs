//! [`EntrySorter`]: keys with values, sorted by key in bounded memory.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::interrupt::Interrupt;
use alluvium_storage::spill::{Sorted, Sorter, SpillSpace};

use crate::Reservation;

/// Collects entries in any order and gives them back by key; equal keys in the order in which they came.
pub struct EntrySorter {
    sorter: Sorter,
    memory: Reservation,
}

/// The entries of an [`EntrySorter`], by key.
pub struct SortedEntries {
    sorted: Sorted,
    /// The memory of the entries, if they have not been spilled.
    _memory: Option<Reservation>,
}

impl EntrySorter {
    /// Creates a sorter that keeps at most `limit_bytes` in memory and spills the rest to temporary files in `space`.
    /// The memory does not count against the server's limit.
    pub fn new(limit_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        let sorter = Sorter::new(limit_bytes, Arc::clone(space));
        Self { sorter, memory: Reservation::private(usize::MAX) }
    }

    /// A sorter that writes a run whenever `memory` may not grow.
    pub fn within(memory: Reservation, space: &Arc<SpillSpace>) -> Self {
        Self { sorter: Sorter::new(usize::MAX, Arc::clone(space)), memory }
    }

    /// Reserves memory for an entry of `entry_bytes`. Returns false if the entry does not fit, or if the sorter has
    /// already spilled.
    pub(crate) fn make_room(&mut self, entry_bytes: usize) -> bool {
        let bytes = entry_bytes + Sorter::ENTRY_BYTES;
        let has_room = self.sorter.has_room(entry_bytes) && self.memory.try_grow(bytes);
        if has_room {
            self.memory.shrink(bytes);
        }
        has_room
    }

    pub fn is_empty(&self) -> bool {
        self.sorter.is_empty()
    }

    pub fn push(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let bytes = key.len() + value.len() + Sorter::ENTRY_BYTES;
        if !self.memory.try_grow(bytes) {
            self.sorter.spill().map_err(SqlError::of_spill)?;
            self.memory.reuse();
            self.memory.grow(bytes);
        }
        self.sorter.push(key, value).map_err(SqlError::of_spill)
    }

    /// The entries by key, one after another.
    pub(crate) fn sorted(self) -> Result<SortedEntries> {
        let memory = (!self.sorter.has_spilled()).then_some(self.memory);
        let sorted = self.sorter.finish().map_err(SqlError::of_spill)?;
        Ok(SortedEntries { sorted, _memory: memory })
    }

    /// Returns the entries in key order. `interrupt` can cancel the merge of runs that precedes the first entry.
    pub fn sorted_unless(self, interrupt: &Interrupt) -> Result<SortedEntries> {
        let memory = (!self.sorter.has_spilled()).then_some(self.memory);
        let stop = std::cell::OnceCell::new();
        let goes_on = || interrupt.check().map_err(|error| stop.set(error)).is_ok();
        match self.sorter.finish_while(&goes_on).map_err(SqlError::of_spill)? {
            Some(sorted) => Ok(SortedEntries { sorted, _memory: memory }),
            None => Err(stop.into_inner().expect("only an interrupt stops the merge")),
        }
    }

    /// Calls `take` with every entry, by key.
    pub fn finish(self, mut take: impl FnMut(&[u8], &[u8]) -> Result<()>) -> Result<()> {
        let mut sorted = self.sorted()?;
        while let Some((key, value)) = sorted.next_entry()? {
            take(key, value)?;
        }
        Ok(())
    }
}

impl SortedEntries {
    /// The next key and value.
    #[inline]
    pub fn next_entry(&mut self) -> Result<Option<(&[u8], &[u8])>> {
        self.sorted.next().map_err(SqlError::of_spill)
    }
}
