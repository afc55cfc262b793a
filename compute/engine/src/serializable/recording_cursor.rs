//! [`RecordingCursor`]: a scan that enters its range in a read set.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, PeekVisitor};
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use super::read_set::{ReadSet, successor};

/// The whole range counts as read while the cursor exists. One that is dropped on a row, as under a LIMIT, gives up the rest.
pub(crate) struct RecordingCursor<C: Cursor> {
    cursor: C,
    reads: Arc<Mutex<ReadSet>>,
    tree: TreeId,
    /// The number of its range in `reads`.
    range: usize,
    direction: Direction,
    is_on_row: bool,
}

impl<C: Cursor> RecordingCursor<C> {
    pub(crate) fn new(
        reads: Arc<Mutex<ReadSet>>,
        tree: TreeId,
        range: KeyRange,
        direction: Direction,
        open: impl FnOnce(KeyRange) -> C,
    ) -> Self {
        let number = reads.lock().add_range(tree, &range);
        Self { cursor: open(range), reads, tree, range: number, direction, is_on_row: false }
    }
}

impl<C: Cursor> Cursor for RecordingCursor<C> {
    fn advance(&mut self) -> Result<bool> {
        let outcome = self.cursor.advance();
        self.is_on_row = matches!(outcome, Ok(true));
        outcome
    }

    fn key(&self) -> &[u8] {
        self.cursor.key()
    }

    fn value(&self) -> &[u8] {
        self.cursor.value()
    }

    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.cursor.peek(visit)
    }
}

impl<C: Cursor> Drop for RecordingCursor<C> {
    fn drop(&mut self) {
        if !self.is_on_row || std::thread::panicking() {
            return;
        }
        let (mut reads, key) = (self.reads.lock(), self.cursor.key());
        let Some(range) = reads.range_mut(self.tree, self.range) else { return };
        match self.direction {
            Direction::Forward => range.upper = Some(successor(key)),
            Direction::Backward => range.lower = key.into(),
        }
        reads.charge(self.tree, key.len());
    }
}
