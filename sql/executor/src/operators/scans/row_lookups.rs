//! Lookups of rows and index entries by their keys. A single lookup begins at the leaf of the last one.
//!
//! A long series of lookups takes its keys in batches, which the store [looks up together](alluvium_base::store::Statement::seek_many).
//! Batches are for pages in memory. After a miss, [read-ahead](crate::read_ahead) takes over until it finds none missing.
//! They are taken only while operator memory is spare, and not under SERIALIZABLE.

use alluvium_base::error::Result;
use alluvium_base::store::{Answer, IsolationLevel, LeafHint, Lookups};
use alluvium_storage::TreeId;

use crate::Context;
use crate::memory::Reservation;

const MIN_BATCH_ROWS: usize = 16;
/// The maximum number of rows in a batch. Their copies should still be in the processor's cache when they are read.
const MAX_BATCH_ROWS: usize = 256;
/// The maximum size of the keys and values in a batch. Rows beyond this size or beyond `work_mem` are read only when
/// they are returned.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The size up to which the buffers of a batch reserve no operator memory, and are kept for the next range of a search.
const SMALL_BATCH_BYTES: usize = 8 << 10;
/// The number of rows that must have been returned for each row in a batch, below a LIMIT.
const ROWS_PER_ROW_AHEAD: usize = 4;

/// The largest buffer that a rewound scan keeps. The scan may stay with a prepared statement for as long as its session.
const MAX_KEPT_BYTES: usize = 2048;

#[inline]
pub(super) fn free_if_large(buffer: &mut Vec<u8>) {
    if buffer.capacity() > MAX_KEPT_BYTES {
        *buffer = Vec::new();
    }
}

/// A series of lookups in one tree.
#[derive(Default)]
pub(super) struct Finder {
    hint: LeafHint,
    value: Vec<u8>,
    /// The keys that are expected next, with their answers.
    expected: Option<Box<LookupBatch>>,
}

impl Finder {
    /// The value of a stored key.
    #[inline]
    pub(super) fn find(&mut self, tree: TreeId, key: &[u8], cx: &Context) -> Result<Option<&[u8]>> {
        match self.expected.as_mut().map_or(Answer::Unknown, |expected| expected.pop_if_next(key)) {
            Answer::Value(value) => return Ok(Some(value)),
            Answer::Absent => return Ok(None),
            Answer::Unknown => {}
        }
        self.value.clear();
        let is_found = cx.statement().get_near(tree, key, &mut self.hint, &mut self.value)?;
        Ok(is_found.then_some(&self.value[..]))
    }

    /// Drops the answers that were looked up ahead, and gives back their memory and that of a large value.
    pub(super) fn forget_expected(&mut self) {
        self.expected = None;
        free_if_large(&mut self.value);
    }

    /// Looks up stored keys together, which [`Finder::find`] will be asked for in this order. It remains correct for any other key.
    pub(super) fn seek_ahead(
        &mut self,
        tree: TreeId,
        mut keys: impl Iterator<Item: AsRef<[u8]>>,
        cx: &Context,
    ) -> Result<&LookupBatch> {
        let batch = self.expected.get_or_insert_default();
        batch
            .take_keys(MAX_BATCH_ROWS, cx, |lookups| Ok(keys.next().map(|key| lookups.push(key.as_ref())).is_some()))?;
        batch.read_rows(tree, cx)?;
        Ok(batch)
    }
}

/// Decides the sizes of the batches of a series of lookups.
#[derive(Default)]
pub(crate) struct BatchPace {
    /// The lookups since memory was last short.
    requested: usize,
}

impl BatchPace {
    /// Creates the pace for the rows of an index range. Their keys cost little, so the first row begins a batch unless the
    /// consumer may stop early.
    pub(super) fn of_range(is_limited: bool) -> Self {
        Self { requested: if is_limited { 0 } else { MIN_BATCH_ROWS - 1 } }
    }

    /// Counts lookups for which [`BatchPace::advance`] will not be called.
    pub(super) fn skip(&mut self, lookups: usize) {
        self.requested += lookups;
    }

    /// Counts a lookup, and returns the size of the batch to take now. `has_pending` says that keys which were taken earlier
    /// remain, and `is_limited` that the consumer may stop early.
    #[inline]
    pub(crate) fn advance(&mut self, has_pending: bool, is_limited: bool, cx: &Context) -> Option<usize> {
        self.requested += 1;
        let rows = batch_rows(self.requested, is_limited).filter(|_| !has_pending)?;
        let memory = &cx.exec().operator_memory;
        if memory.taken_bytes() >= memory.spill_threshold_bytes() {
            self.requested = 0;
            return None;
        }
        // Any plan may stop early, as that of a cursor does. A change to a row that it never returned would refuse the commit.
        let is_recorded = cx.statement().options().isolation == IsolationLevel::Serializable;
        (!is_recorded).then_some(rows)
    }
}

/// A batch of keys whose rows are read ahead of time.
#[derive(Default)]
pub(super) struct LookupBatch {
    lookups: Lookups,
    /// The position of the next key to return.
    next: usize,
    /// The capacity of the buffers, unless they are small.
    memory: Option<Reservation>,
}

impl LookupBatch {
    /// To be called before each row that read-ahead does not cover. Returns the size of the batch to take now. `is_limited`: the consumer may stop early.
    #[inline]
    pub(super) fn advance(&mut self, pace: &mut BatchPace, is_limited: bool, cx: &Context) -> Option<usize> {
        let rows = pace.advance(self.next < self.lookups.count(), is_limited, cx);
        if pace.requested == 0 {
            // Memory is short, and all keys have been returned.
            *self = Self::default();
        }
        rows
    }

    /// Forgets all keys, and gives back the reserved memory.
    #[inline]
    pub(super) fn clear(&mut self) {
        if self.memory.is_some() {
            *self = Self::default();
        }
        self.next = self.lookups.count();
    }

    /// Collects the keys of at most `rows` rows. `next_key` adds one or more keys. Both `next_key` and this function return
    /// false after the last key.
    pub(super) fn take_keys(
        &mut self,
        rows: usize,
        cx: &Context,
        mut next_key: impl FnMut(&mut Lookups) -> Result<bool>,
    ) -> Result<bool> {
        self.lookups.reset(cx.exec().work_mem_bytes.min(MAX_BATCH_BYTES));
        self.next = 0;
        while self.lookups.count() < rows && !self.lookups.is_full() {
            if !next_key(&mut self.lookups)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads the rows of the keys, until the batch is full or a page is not in memory.
    pub(super) fn read_rows(&mut self, tree: TreeId, cx: &Context) -> Result<()> {
        // A single key is left to its reader, which may begin at the leaf of the last lookup.
        if self.lookups.count() > 1 {
            cx.statement().seek_many(tree, &mut self.lookups)?;
        }
        if self.lookups.allocated_bytes() <= SMALL_BATCH_BYTES {
            return Ok(());
        }
        let memory = self.memory.get_or_insert_with(|| Reservation::new(&cx.exec().operator_memory, MAX_BATCH_BYTES));
        memory.reuse();
        memory.grow(self.lookups.allocated_bytes());
        Ok(())
    }

    /// The keys that have not been returned, with their answers.
    pub(super) fn pending(&self) -> impl Iterator<Item = (&[u8], Answer<&[u8]>)> {
        (self.next..).map_while(|position| self.lookups.get(position))
    }

    /// The next key, with its row if that has been found.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(&[u8], Option<&[u8]>)> {
        let (key, answer) = self.lookups.get(self.next)?;
        self.next += 1;
        Some((key, if let Answer::Value(value) = answer { Some(value) } else { None }))
    }

    /// Takes the answer for `key`, if that is the next key.
    #[inline]
    fn pop_if_next(&mut self, key: &[u8]) -> Answer<&[u8]> {
        let next = self.lookups.get(self.next).filter(|(next, _)| *next == key);
        self.next += usize::from(next.is_some());
        next.map_or(Answer::Unknown, |(_, answer)| answer)
    }
}

/// Returns the batch size to use after `requested` rows, or `None` while a batch would be too small to be worthwhile.
fn batch_rows(requested: usize, is_limited: bool) -> Option<usize> {
    let rows = if is_limited { requested / ROWS_PER_ROW_AHEAD } else { requested };
    (rows >= MIN_BATCH_ROWS).then_some(rows.min(MAX_BATCH_ROWS))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn batches_start_small_and_are_bounded() {
        assert_eq!([15, 16, 5000].map(|rows| batch_rows(rows, false)), [None, Some(16), Some(256)]);
        assert_eq!([63, 64, 5000].map(|rows| batch_rows(rows, true)), [None, Some(16), Some(256)]);
    }
}
