//! [`StackCursor`]: a cursor over a transaction's writes to a temporary tree, and over the committed rows below them.

use std::cmp::Ordering;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, Interrupt, KeyRange, PeekVisitor};
use bytes::Bytes;

use crate::writes::{Write, Writes, WritesCursor};

/// A cursor over a transaction's writes to a temporary tree, merged with the tree's committed rows.
pub(crate) struct StackCursor {
    newer: Option<WritesCursor>,
    older: Option<WritesCursor>,
    is_forward: bool,
    interrupt: Arc<Interrupt>,
    current: Option<(Box<[u8]>, Bytes)>,
}

impl StackCursor {
    pub(crate) fn new(
        [newer, older]: [Option<&Writes>; 2],
        range: &KeyRange,
        direction: Direction,
        interrupt: Arc<Interrupt>,
    ) -> Result<Self> {
        let lower = range.lower.as_ref().map(|key| &key[..]);
        let upper = range.upper.as_ref().map(|key| &key[..]);
        let is_forward = direction == Direction::Forward;
        let open = |writes: Option<&Writes>| writes.map(|writes| writes.cursor(lower, upper, is_forward)).transpose();
        Ok(Self { newer: open(newer)?, older: open(older)?, is_forward, interrupt, current: None })
    }

    /// The next key with its newest write, which may be a deletion.
    pub(super) fn pop(&mut self) -> Result<Option<(Box<[u8]>, Write)>> {
        self.interrupt.check()?;
        let (newer, older) = match (&mut self.newer, &mut self.older) {
            (Some(newer), Some(older)) => (newer, older),
            (Some(only), None) | (None, Some(only)) => return only.pop(),
            (None, None) => return Ok(None),
        };
        let order = match (newer.peek(), older.peek()) {
            (_, None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((new, _)), Some((old, _))) if self.is_forward => new.cmp(old),
            (Some((new, _)), Some((old, _))) => old.cmp(new),
        };
        if order.is_eq() {
            older.pop()?;
        }
        if order.is_le() { newer.pop() } else { older.pop() }
    }

    fn row(&self) -> &(Box<[u8]>, Bytes) {
        self.current.as_ref().expect("the cursor is positioned on a row")
    }
}

impl Cursor for StackCursor {
    fn advance(&mut self) -> Result<bool> {
        loop {
            match self.pop() {
                Ok(Some((_, Write::Delete))) => {}
                Ok(Some((key, Write::Put(value)))) => {
                    self.current = Some((key, value));
                    return Ok(true);
                }
                end => {
                    self.newer = None;
                    self.older = None;
                    self.current = None;
                    return end.map(|_| false);
                }
            }
        }
    }

    fn key(&self) -> &[u8] {
        &self.row().0
    }

    fn value(&self) -> &[u8] {
        &self.row().1
    }

    /// Visits no row, because a temporary tree has no pages that could be read ahead.
    fn peek(&self, _visit: &mut PeekVisitor<'_>) -> Result<()> {
        Ok(())
    }
}
