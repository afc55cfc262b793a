//! [`PartitionRows`]: the rows of a partition that have been read and are still needed.

use alluvium_base::error::Result;
use alluvium_types::{Datum, Row};

use crate::Context;
use crate::spill::{RowBuffer, RowCursor};

/// The minimum number of rows freed for each row copied when a spilled window partition moves to a new file. It bounds
/// the extra disk space.
const FREED_PER_COPIED_ROW: usize = 4;

/// Rows by their numbers in the partition.
pub(super) struct PartitionRows {
    buffer: RowBuffer,
    first: usize,
}

impl PartitionRows {
    pub(super) fn new(cx: &Context) -> Self {
        Self { buffer: RowBuffer::of(cx), first: 0 }
    }

    /// The number of the first row that is kept.
    pub(super) fn first(&self) -> usize {
        self.first
    }

    /// The rows that have been read, including the forgotten ones.
    pub(super) fn len(&self) -> usize {
        self.first + self.buffer.len()
    }

    pub(super) fn clear(&mut self) {
        self.buffer.clear();
        self.first = 0;
    }

    pub(super) fn push(&mut self, row: Row) -> Result<()> {
        self.buffer.push(row)
    }

    #[inline]
    pub(super) fn row<'r>(&'r self, number: usize, cursor: &'r mut RowCursor) -> Result<&'r [Datum]> {
        self.buffer.row(number.checked_sub(self.first).expect("a needed row is kept"), cursor)
    }

    /// Discards the rows before row `needed`, once there are enough of them to justify moving the rest.
    pub(super) fn trim(&mut self, needed: usize, cx: &Context) -> Result<()> {
        let freed = needed.saturating_sub(self.first);
        let factor = if self.buffer.has_spilled() { FREED_PER_COPIED_ROW } else { 1 };
        if freed > factor * (self.buffer.len() - freed) {
            self.buffer.remove_first(freed, cx)?;
            self.first = needed;
        }
        Ok(())
    }
}
