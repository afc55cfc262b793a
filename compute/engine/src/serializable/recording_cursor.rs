//! [`RecordingCursor`]: a scan that records the range that it has passed.
//!
//! The range is recorded at the first row, and when the scan ends or is dropped, so the rows beyond a LIMIT do not count. A read may
//! be recorded at any time before the commit. A scan that is still open then counts whole.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, KeyRange, PeekVisitor};
use alluvium_storage::btree::LeafRows;
use alluvium_storage::{Lsn, TreeId};

use super::{Participant, Span, Target};

/// A scan of the keys from `lower` on and below `upper`.
pub(super) struct Scan {
    tree: TreeId,
    at: Lsn,
    lower: Vec<u8>,
    upper: Option<Vec<u8>>,
    direction: Direction,
}

/// The smallest key above `key`.
fn successor(key: &[u8]) -> Vec<u8> {
    [key, &[0]].concat()
}

impl Scan {
    /// Records the range up to the row at `reached`, or all of it.
    pub(super) fn record(&self, participant: &Participant, reached: Option<&[u8]>) -> Result<()> {
        let end = reached.filter(|_| self.direction == Direction::Forward).map(successor);
        let lower = reached.filter(|_| self.direction == Direction::Backward).unwrap_or(&self.lower);
        let upper = end.as_deref().or(self.upper.as_deref());
        if upper.is_some_and(|upper| upper <= lower) {
            return Ok(());
        }
        participant.read(Target::Rows(self.tree), Span::Range(lower, upper), self.at)
    }
}

/// A cursor that records the key range it has scanned as a serializable read.
pub(crate) struct RecordingCursor<C: Cursor> {
    cursor: C,
    participant: Arc<Participant>,
    scan: Arc<Scan>,
    number: u64,
    is_on_row: bool,
}

impl<C: Cursor> RecordingCursor<C> {
    /// Opens a scan of a tree as of an LSN.
    pub(crate) fn new(
        participant: Arc<Participant>,
        tree: TreeId,
        at: Lsn,
        range: KeyRange,
        direction: Direction,
        open: impl FnOnce(KeyRange) -> C,
    ) -> Self {
        let lower = match &range.lower {
            Bound::Included(key) => key.to_vec(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => Vec::new(),
        };
        let upper = match &range.upper {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some(key.to_vec()),
            Bound::Unbounded => None,
        };
        let scan = Arc::new(Scan { tree, at, lower, upper, direction });
        let number = participant.open_scan(scan.clone());
        Self { cursor: open(range), participant, scan, number, is_on_row: false }
    }

    fn record(&self) -> Result<()> {
        self.scan.record(&self.participant, self.is_on_row.then(|| self.cursor.key()))
    }
}

impl<C: Cursor> Cursor for RecordingCursor<C> {
    fn advance(&mut self) -> Result<bool> {
        let outcome = self.cursor.advance();
        let was_on_row = std::mem::replace(&mut self.is_on_row, matches!(outcome, Ok(true)));
        let recorded = match (was_on_row, self.is_on_row) {
            (true, true) => return outcome,
            (false, true) => self.record(),
            (_, false) => self.participant.close_scan(self.number, || self.record()),
        };
        outcome.and_then(|is_on_row| recorded.map(|()| is_on_row))
    }

    fn key(&self) -> &[u8] {
        self.cursor.key()
    }

    fn value(&self) -> &[u8] {
        self.cursor.value()
    }

    fn rows_ahead(&mut self, most: usize) -> Option<LeafRows<'_>> {
        self.cursor.rows_ahead(most)
    }

    fn step_in_leaf(&mut self, rows: usize, _with_key: bool) -> (&[u8], &[u8]) {
        // The scan may be dropped on this row. The recorded range then ends at its key.
        self.cursor.step_in_leaf(rows, true)
    }

    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.cursor.peek(visit)
    }
}

impl<C: Cursor> Drop for RecordingCursor<C> {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            // A failure dooms the transaction, and its next read, write or commit reports it.
            _ = self.participant.close_scan(self.number, || if self.is_on_row { self.record() } else { Ok(()) });
        }
    }
}
