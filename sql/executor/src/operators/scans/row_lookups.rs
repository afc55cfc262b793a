//! Lookups of the rows that an index names. Each begins at the leaf of the last one.
//!
//! A long range takes its entries in batches, reads their rows in the order of the table, and returns them in that of the index.
//! Batches are for pages in memory. After a miss, [read-ahead](crate::read_ahead) takes over until it finds none missing.
//! They use only spare operator memory, and are not taken under SERIALIZABLE.

use std::ops::Range;

use alluvium_base::error::Result;
use alluvium_base::store::{IsolationLevel, LeafHint};
use alluvium_storage::TreeId;

use crate::Context;
use crate::memory::Reservation;

const MIN_BATCH_ROWS: usize = 16;
const MAX_BATCH_ROWS: usize = 1024;
/// The maximum size of the keys and values in a batch. Rows beyond this size or beyond `work_mem` are read only when
/// they are returned.
const MAX_BATCH_BYTES: usize = 1 << 20;
/// The number of rows that must have been returned for each row in a batch, below a LIMIT.
const ROWS_PER_ROW_AHEAD: usize = 4;

/// A series of lookups in one tree.
#[derive(Default)]
pub(super) struct Finder {
    hint: LeafHint,
    value: Vec<u8>,
}

impl Finder {
    /// The value of a stored key.
    #[inline]
    pub(super) fn find(&mut self, tree: TreeId, key: &[u8], cx: &Context) -> Result<Option<&[u8]>> {
        self.value.clear();
        let is_found = cx.statement().get_near(tree, key, &mut self.hint, &mut self.value)?;
        Ok(is_found.then_some(&self.value[..]))
    }
}

/// The positions of one row's data in the buffers of a `LookupBatch`.
struct Slot {
    key: Range<usize>,
    value: Option<Range<usize>>,
}

/// A batch of table rows fetched ahead of time for the entries of one index range.
#[derive(Default)]
pub(super) struct LookupBatch {
    keys: Vec<u8>,
    values: Vec<u8>,
    slots: Vec<Slot>,
    /// The position of the next slot to return.
    next: usize,
    /// The rows of the range that have been asked for since memory was last short.
    requested: usize,
    /// The capacity of the buffers, from the first batch on.
    memory: Option<Reservation>,
}

impl LookupBatch {
    /// To be called before each row that read-ahead does not cover. Returns the size of the batch to take now. `is_limited`: the consumer may stop early.
    #[inline]
    pub(super) fn advance(&mut self, is_limited: bool, cx: &Context) -> Option<usize> {
        self.requested += 1;
        let rows = batch_rows(self.requested, is_limited).filter(|_| self.next == self.slots.len())?;
        let memory = &cx.exec().operator_memory;
        if memory.taken_bytes() >= memory.spill_threshold_bytes() {
            *self = Self::default();
            return None;
        }
        // Any plan may stop early, as that of a cursor does. A change to a row that it never returned would refuse the commit.
        let is_recorded = cx.statement().options().isolation == IsolationLevel::Serializable;
        (!is_recorded).then_some(rows)
    }

    /// Collects the keys of at most `rows` rows. `next_key` appends one key. Both `next_key` and this function return
    /// false at the end of the range.
    pub(super) fn take_keys(
        &mut self,
        rows: usize,
        cx: &Context,
        mut next_key: impl FnMut(&mut Vec<u8>) -> Result<bool>,
    ) -> Result<bool> {
        self.keys.clear();
        self.values.clear();
        self.slots.clear();
        self.next = 0;
        while self.slots.len() < rows && !self.is_full(cx.exec().work_mem_bytes) {
            let start = self.keys.len();
            if !next_key(&mut self.keys)? {
                return Ok(false);
            }
            self.slots.push(Slot { key: start..self.keys.len(), value: None });
        }
        Ok(true)
    }

    /// Reads the rows of the keys in key order, until the batch is full or a page is missed.
    pub(super) fn read_rows(&mut self, tree: TreeId, finder: &mut Finder, cx: &Context) -> Result<()> {
        let mut order: Vec<_> = self.slots.iter().map(|slot| &self.keys[slot.key.clone()]).zip(0_usize..).collect();
        order.sort_unstable_by_key(|(key, _)| *key);
        let waits = cx.exec().store.page_reads().waits();
        for (key, at) in order {
            if self.is_full(cx.exec().work_mem_bytes) || cx.exec().store.page_reads().waits() != waits {
                break;
            }
            let start = self.values.len();
            if cx.statement().get_near(tree, key, &mut finder.hint, &mut self.values)? {
                self.slots[at].value = Some(start..self.values.len());
            }
        }
        let memory = self.memory.get_or_insert_with(|| Reservation::new(&cx.exec().operator_memory, MAX_BATCH_BYTES));
        memory.reuse();
        memory.grow(self.keys.capacity() + self.values.capacity() + self.slots.capacity() * size_of::<Slot>());
        Ok(())
    }

    fn is_full(&self, work_mem_bytes: usize) -> bool {
        self.keys.len() + self.values.len() >= work_mem_bytes.min(MAX_BATCH_BYTES)
    }

    /// The keys that have not been returned.
    pub(super) fn pending_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.slots[self.next..].iter().map(|slot| &self.keys[slot.key.clone()])
    }

    /// The next key in the order of the index, with its row if that has been read.
    #[inline]
    pub(super) fn pop(&mut self) -> Option<(&[u8], Option<&[u8]>)> {
        let Slot { key, value } = self.slots.get(self.next)?;
        self.next += 1;
        let values = &self.values;
        Some((&self.keys[key.clone()], value.clone().map(|value| &values[value])))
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
        assert_eq!([15, 16, 5000].map(|rows| batch_rows(rows, false)), [None, Some(16), Some(1024)]);
        assert_eq!([63, 64, 5000].map(|rows| batch_rows(rows, true)), [None, Some(16), Some(1024)]);
        let mut batch = LookupBatch { values: vec![0; MAX_BATCH_BYTES - 1], ..LookupBatch::default() };
        assert!(batch.is_full(64 << 10) && !batch.is_full(usize::MAX));
        batch.keys.push(0);
        assert!(batch.is_full(usize::MAX));
    }
}
