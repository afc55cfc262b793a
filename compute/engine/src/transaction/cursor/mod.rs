//! A cursor over a tree at a snapshot, merged with the transaction's own writes.

mod ranges;

use std::cmp::Ordering;
use std::ops::Bound;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Cursor, Direction, Interrupt, KeyRange, PeekVisitor};
use alluvium_storage::btree::LeafRows;
use alluvium_storage::{Lsn, TreeId, btree};
use bytes::Bytes;

pub(super) use self::ranges::RangesCursor;
use crate::cache::tree_reads::required;
use crate::cache::{CacheError, PageCache, ScanReader};
use crate::sync::striped::LocalArc;
use crate::writes::{Write, WritesCursor};

/// Committed rows of a range at one LSN.
struct Base {
    tree: TreeId,
    at: Lsn,
    cursor: btree::Cursor<ScanReader>,
    started: bool,
}

impl Base {
    fn new(cache: LocalArc<PageCache>, tree: TreeId, at: Lsn) -> Self {
        let cursor = btree::Cursor::new(ScanReader::new(cache, at), tree);
        Base { tree, at, cursor, started: false }
    }

    /// Steps to the next row of the range; false at its end.
    fn step(&mut self, range: &KeyRange, direction: Direction) -> Result<bool> {
        let outcome = self.move_cursor(range, direction);
        let on_row = required(self.cursor.reader().cache(), self.tree, self.at, outcome)?;
        Ok(on_row && within(self.cursor.key(), range, direction))
    }

    #[inline(always)]
    fn move_cursor(&mut self, range: &KeyRange, direction: Direction) -> Result<bool, CacheError> {
        if std::mem::replace(&mut self.started, true) {
            match direction {
                Direction::Forward => self.cursor.next_row_until(&range.upper),
                Direction::Backward => self.cursor.previous_row_until(&range.lower),
            }
        } else {
            self.cursor.reader().begin_descent();
            match direction {
                Direction::Forward => match &range.lower {
                    Bound::Included(key) => self.cursor.seek_at_or_above(key),
                    Bound::Excluded(key) => self.cursor.seek_above(key),
                    Bound::Unbounded => self.cursor.seek_first(),
                },
                Direction::Backward => match &range.upper {
                    Bound::Included(key) => self.cursor.seek_at_or_below(key),
                    Bound::Excluded(key) => self.cursor.seek_below(key),
                    Bound::Unbounded => self.cursor.seek_last(),
                },
            }
        }
    }
}

/// Visits the committed rows of a range, to find keys worth prefetching. Implements
/// [`alluvium_base::store::Statement::peek`].
pub(super) fn peek(
    cache: LocalArc<PageCache>,
    tree: TreeId,
    at: Lsn,
    range: &KeyRange,
    direction: Direction,
    visit: &mut PeekVisitor<'_>,
) -> Result<()> {
    let mut base = Base::new(cache, tree, at);
    loop {
        match base.move_cursor(range, direction) {
            Ok(true) if within(base.cursor.key(), range, direction) => {}
            Ok(_) => return Ok(()),
            Err(error) => return Ok(error.in_read_ahead()?),
        }
        if !visit(base.cursor.key(), base.cursor.value()) {
            return Ok(());
        }
    }
}

/// True when a key has not passed the far end of a range.
#[inline]
fn within(key: &[u8], range: &KeyRange, direction: Direction) -> bool {
    match direction {
        Direction::Forward => match &range.upper {
            Bound::Included(upper) => key <= &upper[..],
            Bound::Excluded(upper) => key < &upper[..],
            Bound::Unbounded => true,
        },
        Direction::Backward => match &range.lower {
            Bound::Included(lower) => key >= &lower[..],
            Bound::Excluded(lower) => key > &lower[..],
            Bound::Unbounded => true,
        },
    }
}

/// A cursor over a tree at a snapshot, merged with the transaction's own writes.
pub(super) struct MergeCursor {
    range: KeyRange,
    direction: Direction,
    interrupt: Arc<Interrupt>,
    base: Option<Base>,
    /// Whether the base cursor is on a row of the range that has not been returned yet.
    base_ready: bool,
    overlay: Option<WritesCursor>,
    current: Current,
}

enum Current {
    None,
    Base,
    Own { key: Box<[u8]>, value: Bytes },
}

impl MergeCursor {
    /// Opens a cursor. `base_at` is the LSN at which committed rows are read, or `None` for a tree without committed
    /// rows.
    pub(super) fn new(
        cache: LocalArc<PageCache>,
        tree: TreeId,
        base_at: Option<Lsn>,
        overlay: Option<WritesCursor>,
        range: KeyRange,
        direction: Direction,
        interrupt: Arc<Interrupt>,
    ) -> Self {
        let base = base_at.map(|at| Base::new(cache, tree, at));
        Self { range, direction, interrupt, base, base_ready: false, overlay, current: Current::None }
    }

    fn end(&mut self) {
        self.base = None;
        self.overlay = None;
        self.base_ready = false;
        self.current = Current::None;
    }

    fn try_advance(&mut self) -> Result<bool> {
        loop {
            self.current = Current::None;
            if let Some(base) = self.base.as_mut().filter(|_| !self.base_ready) {
                if base.step(&self.range, self.direction)? {
                    self.base_ready = true;
                } else {
                    self.base = None;
                }
            }
            let own = self.overlay.as_ref().and_then(WritesCursor::peek);
            let base = self.base.as_ref().map(|base| base.cursor.key());
            let order = match (base, own) {
                (None, None) => return Ok(false),
                (Some(_), None) => Ordering::Less,
                (None, Some(_)) => Ordering::Greater,
                (Some(base), Some((own, _))) => match self.direction {
                    Direction::Forward => base.cmp(own),
                    Direction::Backward => own.cmp(base),
                },
            };
            if order == Ordering::Less {
                self.base_ready = false;
                self.current = Current::Base;
                return Ok(true);
            }
            // The own write hides the committed row of the same key.
            if order == Ordering::Equal {
                self.base_ready = false;
            }
            let own = self.overlay.as_mut().map_or(Ok(None), WritesCursor::pop)?;
            if let Some((key, Write::Put(value))) = own {
                self.current = Current::Own { key, value };
                return Ok(true);
            }
            self.interrupt.check()?;
        }
    }
}

impl Cursor for MergeCursor {
    #[inline]
    fn advance(&mut self) -> Result<bool> {
        if self.overlay.is_none() {
            // The usual case: nothing written to this tree.
            let Some(base) = &mut self.base else { return Ok(false) };
            match base.step(&self.range, self.direction) {
                Ok(true) => {
                    self.current = Current::Base;
                    return Ok(true);
                }
                Ok(false) => {
                    self.end();
                    return Ok(false);
                }
                Err(error) => {
                    self.end();
                    return Err(error);
                }
            }
        }
        let outcome = self.try_advance();
        if !matches!(outcome, Ok(true)) {
            self.end();
        }
        outcome
    }

    #[inline]
    fn key(&self) -> &[u8] {
        match &self.current {
            Current::Base => self.base.as_ref().expect("on a committed row").cursor.key(),
            Current::Own { key, .. } => key,
            Current::None => panic!("the cursor is not positioned on a row"),
        }
    }

    #[inline]
    fn value(&self) -> &[u8] {
        match &self.current {
            Current::Base => self.base.as_ref().expect("on a committed row").cursor.value(),
            Current::Own { value, .. } => value,
            Current::None => panic!("the cursor is not positioned on a row"),
        }
    }

    fn rows_ahead(&mut self, most: usize) -> Option<LeafRows<'_>> {
        // On an own write, the committed rows are one row ahead of this cursor.
        let base = self.base.as_ref().filter(|_| matches!(self.current, Current::Base))?;
        let forward = self.direction == Direction::Forward;
        let end = if forward { &self.range.upper } else { &self.range.lower };
        let rows = base.cursor.rows_ahead(forward)?.take(most).until(end.as_ref().map(|key| &key[..]));
        // The next own write adds, replaces or deletes a row, so the committed rows are valid only before its key.
        let own = self.overlay.as_ref().and_then(WritesCursor::peek);
        Some(own.map_or(rows, |(key, _)| rows.until(Bound::Excluded(key))))
    }

    fn step_in_leaf(&mut self, rows: usize, with_key: bool) -> (&[u8], &[u8]) {
        let base = self.base.as_mut().filter(|_| matches!(self.current, Current::Base)).expect("on a committed row");
        base.cursor.step_in_leaf(rows, self.direction == Direction::Forward, with_key)
    }

    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        let Some(base) = &self.base else { return Ok(()) };
        let mut rest = self.range.clone();
        if let Some(key) = base.cursor.copy_key().map(Bytes::from) {
            let start = if self.base_ready { Bound::Included(key) } else { Bound::Excluded(key) };
            match self.direction {
                Direction::Forward => rest.lower = start,
                Direction::Backward => rest.upper = start,
            }
        }
        peek(base.cursor.reader().cache().clone(), base.tree, base.at, &rest, self.direction, visit)
    }
}
