//! Cursors: rows in key order, either way, at one snapshot.

use std::ops::Bound;

use bytes::Bytes;
use smallvec::SmallVec;

use super::read::{check_child, check_root, read_overflow};
use super::read_ahead::ReadAhead;
use super::scout::Scout;
use super::{LeafRows, PageReader};
use crate::ids::{PageNo, TreeId};
use crate::page::{EntryValue, Page};

/// The number of rows after an out-of-line value whose first overflow pages are prefetched.
const VALUES_AHEAD: usize = 16;
/// The first capacity of a cursor's key. A key is assembled from four parts, each of which could make its buffer grow.
const USUAL_KEY_BYTES: usize = 64;

/// A position in a tree: on a row, or on none.
///
/// Keeps the page numbers and slots of its path and owns the leaf it stands on. Coming back to an inner
/// page is safe because the reader's answers never change. The tree at that snapshot has no sibling
/// pointers to follow, and needs none.
pub struct Cursor<R: PageReader> {
    reader: R,
    tree: TreeId,
    /// Inner pages from the root down, each with the slot taken.
    path: SmallVec<(PageNo, usize), 6>,
    leaf: Option<R::Owned>,
    slot: usize,
    key: Vec<u8>,
    /// Whether `key` belongs to the current row. Only [`Cursor::step_in_leaf`] can leave it behind.
    has_key: bool,
    /// The value, when it is out of line.
    assembled: Option<Vec<u8>>,
    read_ahead: ReadAhead,
    /// The read-ahead of a long scan, which takes over from `read_ahead`.
    scout: Option<Box<Scout>>,
}

impl<R: PageReader> Cursor<R> {
    /// Creates a cursor that is not positioned on a row.
    pub fn new(reader: R, tree: TreeId) -> Self {
        Self {
            reader,
            tree,
            path: SmallVec::new(),
            leaf: None,
            slot: 0,
            key: Vec::with_capacity(USUAL_KEY_BYTES),
            has_key: false,
            assembled: None,
            read_ahead: ReadAhead::default(),
            scout: None,
        }
    }

    /// Returns the cursor's page reader.
    pub fn reader(&self) -> &R {
        &self.reader
    }

    /// Returns whether the cursor is positioned on a row.
    pub fn on_row(&self) -> bool {
        self.leaf.is_some()
    }

    /// The row's key. Panics when on no row, or if the last step did not ask for the key.
    pub fn key(&self) -> &[u8] {
        assert!(self.on_row(), "the cursor is not positioned on a row");
        assert!(self.has_key, "the key of the row was not asked for");
        &self.key
    }

    /// Returns a copy of the row's key, whether or not the last step asked for the key. Returns `None` when on no row.
    pub fn copy_key(&self) -> Option<Vec<u8>> {
        let mut key = Vec::new();
        self.leaf.as_ref()?.read_key(self.slot, &mut key);
        Some(key)
    }

    /// Returns the rows of the current leaf that follow the current row, or `None` when on no row.
    #[inline]
    pub fn rows_ahead(&self, forward: bool) -> Option<LeafRows<'_>> {
        Some(LeafRows::after(self.leaf.as_ref()?, self.slot, forward))
    }

    /// Moves by a number of [rows ahead](Cursor::rows_ahead), and returns the key and the value of the row that it reaches.
    /// The key is empty unless `with_key` is true. Panics if the value is in overflow pages.
    #[inline]
    pub fn step_in_leaf(&mut self, rows: usize, forward: bool, with_key: bool) -> (&[u8], &[u8]) {
        let leaf = self.leaf.as_ref().expect("the cursor is on a row");
        self.slot = if forward { self.slot + rows } else { self.slot - rows };
        self.assembled = None;
        self.has_key = with_key;
        self.key.clear();
        if with_key {
            leaf.read_key(self.slot, &mut self.key);
        }
        let (value, is_overflow) = leaf.raw_value(self.slot);
        assert!(!is_overflow, "the value of slot {} is not in its leaf", self.slot);
        (&self.key, value)
    }

    /// The row's value. Panics when on no row.
    pub fn value(&self) -> &[u8] {
        let leaf = self.leaf.as_ref().expect("the cursor is on a row");
        match &self.assembled {
            Some(value) => value,
            None => leaf.raw_value(self.slot).0,
        }
    }

    /// Moves to the first row. Like every cursor movement, it returns whether the row exists. The cursor is left
    /// unpositioned if there is no such row or an error occurs.
    pub fn seek_first(&mut self) -> Result<bool, R::Error> {
        self.descend(|_| 0)?;
        self.settle_forward(&Bound::Unbounded)
    }

    /// Goes to the last row.
    pub fn seek_last(&mut self) -> Result<bool, R::Error> {
        self.descend(|page| page.slot_count() - 1)?;
        self.slot = self.leaf_count();
        self.settle_backward(&Bound::Unbounded)
    }

    /// Goes to the first row whose key is `key` or above.
    pub fn seek_at_or_above(&mut self, key: &[u8]) -> Result<bool, R::Error> {
        let slot = self.search(key)?;
        self.slot = slot.unwrap_or_else(|slot| slot);
        self.settle_forward(&Bound::Unbounded)
    }

    /// Goes to the first row whose key is above `key`.
    pub fn seek_above(&mut self, key: &[u8]) -> Result<bool, R::Error> {
        let slot = self.search(key)?;
        self.slot = slot.map_or_else(|slot| slot, |slot| slot + 1);
        self.settle_forward(&Bound::Unbounded)
    }

    /// Goes to the last row whose key is `key` or below.
    pub fn seek_at_or_below(&mut self, key: &[u8]) -> Result<bool, R::Error> {
        let slot = self.search(key)?;
        self.slot = slot.map_or_else(|slot| slot, |slot| slot + 1);
        self.settle_backward(&Bound::Unbounded)
    }

    /// Goes to the last row whose key is below `key`.
    pub fn seek_below(&mut self, key: &[u8]) -> Result<bool, R::Error> {
        let slot = self.search(key)?;
        self.slot = slot.unwrap_or_else(|slot| slot);
        self.settle_backward(&Bound::Unbounded)
    }

    /// Moves to the next row. An unpositioned cursor stays unpositioned.
    #[inline]
    pub fn next_row(&mut self) -> Result<bool, R::Error> {
        self.next_row_until(&Bound::Unbounded)
    }

    /// Moves to the next row, without reading a leaf whose keys are all above `end`. The row itself may be above `end`.
    #[inline]
    pub fn next_row_until(&mut self, end: &Bound<Bytes>) -> Result<bool, R::Error> {
        if self.leaf.is_none() {
            return Ok(false);
        }
        self.slot += 1;
        self.settle_forward(end)
    }

    /// Moves to the previous row. An unpositioned cursor stays unpositioned.
    #[inline]
    pub fn previous_row(&mut self) -> Result<bool, R::Error> {
        self.previous_row_until(&Bound::Unbounded)
    }

    /// Moves to the previous row, without reading a leaf whose keys are all below `end`. The row itself may be below
    /// `end`.
    #[inline]
    pub fn previous_row_until(&mut self, end: &Bound<Bytes>) -> Result<bool, R::Error> {
        if self.leaf.is_none() {
            return Ok(false);
        }
        self.settle_backward(end)
    }

    fn leaf_count(&self) -> usize {
        self.leaf.as_ref().map_or(0, |leaf| leaf.slot_count())
    }

    fn search(&mut self, key: &[u8]) -> Result<Result<usize, usize>, R::Error> {
        self.descend(|page| page.child_slot(key))?;
        let leaf = self.leaf.as_ref().expect("a descent ends on a leaf");
        leaf.prefetch();
        leaf.prefetch_slots();
        Ok(leaf.search(key))
    }

    /// Descends from the root to a leaf. `choose` selects the slot to follow in each inner page.
    fn descend(&mut self, choose: impl Fn(&Page) -> usize) -> Result<(), R::Error> {
        self.leaf = None;
        self.path.clear();
        self.read_ahead = ReadAhead::default();
        self.scout = None;
        self.slot = 0;
        self.assembled = None;
        let page = self.reader.page(self.tree.0)?;
        check_root(&page, self.tree)?;
        if page.is_leaf() {
            drop(page);
            self.leaf = Some(self.reader.page_owned(self.tree.0)?);
            return Ok(());
        }
        let slot = choose(&page);
        let child = page.child(slot);
        let level = page.level();
        drop(page);
        self.path.push((self.tree.0, slot));
        self.descend_from(child, level, choose)
    }

    /// Descends to a leaf from page `number`, whose parent is at `level`. `choose` selects the slot to follow in each
    /// inner page.
    fn descend_from(
        &mut self,
        mut number: PageNo,
        mut level: u8,
        choose: impl Fn(&Page) -> usize,
    ) -> Result<(), R::Error> {
        while level > 1 {
            let page = self.reader.page(number)?;
            check_child(&page, self.tree, number, level)?;
            let slot = choose(&page);
            self.path.push((number, slot));
            number = page.child(slot);
            level = page.level();
        }
        let leaf = self.reader.page_owned(number)?;
        check_child(&leaf, self.tree, number, level)?;
        self.leaf = Some(leaf);
        Ok(())
    }

    /// Positions the cursor on the row in `slot`, or else on the first row of a later leaf.
    #[inline]
    fn settle_forward(&mut self, end: &Bound<Bytes>) -> Result<bool, R::Error> {
        while self.slot >= self.leaf_count() {
            if !self.step_leaf(true, end)? {
                return Ok(false);
            }
            self.slot = 0;
        }
        self.load_row(true)
    }

    /// Positions the cursor on the row before `slot`, or else on the last row of an earlier leaf.
    #[inline]
    fn settle_backward(&mut self, end: &Bound<Bytes>) -> Result<bool, R::Error> {
        while self.slot == 0 {
            if !self.step_leaf(false, end)? {
                return Ok(false);
            }
            self.slot = self.leaf_count();
        }
        self.slot -= 1;
        self.load_row(false)
    }

    /// Moves to the adjacent leaf. At the end of the tree or beyond `end`, returns false and leaves the cursor
    /// unpositioned.
    fn step_leaf(&mut self, forward: bool, end: &Bound<Bytes>) -> Result<bool, R::Error> {
        self.leaf = None;
        while let Some((number, slot)) = self.path.pop() {
            let page = self.reader.page(number)?;
            let step = |slot: usize| {
                let next = if forward { Some(slot + 1) } else { slot.checked_sub(1) };
                next.filter(|&slot| slot < page.slot_count())
            };
            let Some(slot) = step(slot) else { continue };
            let last = last_slot(&page, forward, end);
            let is_wanted = |slot: &usize| last.is_none_or(|last| if forward { *slot <= last } else { *slot >= last });
            if !is_wanted(&slot) {
                return Ok(false);
            }
            let child = page.child(slot);
            let level = page.level();
            if self.scout.as_mut().is_some_and(|scout| !scout.pass(&self.reader, forward, end)) {
                // The scan has turned around, or goes on where the scout has stopped.
                self.scout = None;
                self.read_ahead = ReadAhead::default();
            }
            if self.scout.is_none() && level == 1 {
                self.read_ahead.pass(&self.reader, number, &page, slot, forward, last);
            } else if self.scout.is_none() && self.read_ahead.is_long() {
                self.reader.prefetch(&mut step(slot).filter(is_wanted).map(|slot| page.child(slot)).into_iter());
            }
            drop(page);
            self.path.push((number, slot));
            if self.scout.is_none() && level == 1 && self.read_ahead.is_long() {
                self.scout = Scout::start(&self.reader, self.tree, &self.path, &self.read_ahead, forward, end);
            }
            self.descend_from(child, level, |page| if forward { 0 } else { page.slot_count() - 1 })?;
            if let Some(leaf) = self.leaf.as_ref().filter(|_| self.read_ahead.is_long()) {
                leaf.prefetch_entries();
            }
            return Ok(true);
        }
        Ok(false)
    }

    #[inline]
    fn load_row(&mut self, forward: bool) -> Result<bool, R::Error> {
        let leaf = self.leaf.as_ref().expect("settled on a leaf");
        leaf.read_key(self.slot, &mut self.key);
        self.has_key = true;
        let follows_overflow = self.assembled.take().is_some();
        if let EntryValue::Overflow(reference) = leaf.value(self.slot) {
            if follows_overflow {
                prefetch_values(&self.reader, leaf, self.slot, forward);
            }
            let mut value = Vec::new();
            if let Err(error) = read_overflow(&self.reader, self.tree, reference, &mut value) {
                self.leaf = None;
                return Err(error);
            }
            self.assembled = Some(value);
        }
        Ok(true)
    }
}

/// The last child of an inner page that a scan up to `end` needs; `None` without an end.
pub(super) fn last_slot(page: &Page, forward: bool, end: &Bound<Bytes>) -> Option<usize> {
    match end {
        Bound::Unbounded => None,
        Bound::Excluded(key) if forward => Some(page.search(key).unwrap_or_else(|slot| slot).saturating_sub(1)),
        Bound::Included(key) | Bound::Excluded(key) => Some(page.child_slot(key)),
    }
}

/// Prefetches the first pages of the values out of line that follow `slot`.
#[cold]
fn prefetch_values<R: PageReader>(reader: &R, leaf: &Page, slot: usize, forward: bool) {
    let slots = match forward {
        true => slot + 1..leaf.slot_count().min(slot + 1 + VALUES_AHEAD),
        false => slot.saturating_sub(VALUES_AHEAD)..slot,
    };
    reader.prefetch(&mut slots.filter_map(|slot| match leaf.value(slot) {
        EntryValue::Overflow(value) => Some(value.first),
        EntryValue::Inline(_) => None,
    }));
}
