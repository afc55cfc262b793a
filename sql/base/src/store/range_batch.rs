//! [`RangeBatch`]: keys and short ranges of one tree that are read through one cursor.

use std::ops::Bound;
use std::sync::Arc;

use alluvium_storage::TreeId;
use bytes::Bytes;

use super::{Cursor, Direction, KeyBatch, KeyRange, LeafHint, PeekVisitor, Statement};
use crate::error::Result;

/// The number of ranges whose end keys a [`RangeByRange`] loads together.
const RANGES_AHEAD: usize = 128;

/// Ranges for [`Statement::scan_ranges`]. Both ends of each are included. They may come in any order, but share pages only if they ascend.
#[derive(Debug, Default)]
pub struct RangeBatch {
    bytes: Vec<u8>,
    /// For each range, the ends of its first and its last key in `bytes`. A single key is stored once.
    ends: Vec<[usize; 2]>,
    /// Whether only the first row of each range is read. The pages of the remaining rows are loaded into memory in the
    /// same round trips.
    pub only_firsts: bool,
}

impl RangeBatch {
    /// Adds a key, which need not exist.
    pub fn push_key(&mut self, key: &[u8]) {
        self.bytes.extend_from_slice(key);
        self.ends.push([self.bytes.len(); 2]);
    }

    /// Adds the keys from `first` to `last`. Panics unless `first` is less.
    pub fn push_range(&mut self, first: &[u8], last: &[u8]) {
        assert!(first < last, "a range from {first:?} to {last:?}");
        self.bytes.extend_from_slice(first);
        self.bytes.extend_from_slice(last);
        self.ends.push([self.bytes.len() - last.len(), self.bytes.len()]);
    }

    /// The number of ranges.
    pub fn len(&self) -> usize {
        self.ends.len()
    }

    /// Returns whether the batch has no ranges.
    pub fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    /// Returns the first and the last key of the range at index `at`. The last key is `None` if the range is a single
    /// key.
    #[inline]
    pub fn get(&self, at: usize) -> (&[u8], Option<&[u8]>) {
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before][1]);
        let [middle, end] = self.ends[at];
        (&self.bytes[start..middle], (middle < end).then(|| &self.bytes[middle..end]))
    }

    /// Iterates over the ranges, in the form that [`RangeBatch::get`] returns.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        (0..self.len()).map(|at| self.get(at))
    }
}

impl<K: AsRef<[u8]>> FromIterator<K> for RangeBatch {
    fn from_iter<I: IntoIterator<Item = K>>(keys: I) -> Self {
        let mut batch = Self::default();
        keys.into_iter().for_each(|key| batch.push_key(key.as_ref()));
        batch
    }
}

/// The fallback cursor for a batch that the store cannot scan itself. It performs one read for each range.
pub(super) struct RangeByRange {
    statement: Statement,
    tree: TreeId,
    ranges: Arc<RangeBatch>,
    /// The number of ranges that have been begun.
    begun: usize,
    /// The scan of the current range. `None` if that range is a single key.
    scan: Option<Box<dyn Cursor>>,
    hint: LeafHint,
    value: Vec<u8>,
}

impl RangeByRange {
    pub(super) fn new(statement: Statement, tree: TreeId, ranges: Arc<RangeBatch>) -> Self {
        Self { statement, tree, ranges, begun: 0, scan: None, hint: LeafHint::default(), value: Vec::new() }
    }

    fn try_advance(&mut self) -> Result<bool> {
        if let Some(scan) = self.scan.as_mut().filter(|_| !self.ranges.only_firsts)
            && scan.advance()?
        {
            return Ok(true);
        }
        while self.begun < self.ranges.len() {
            if self.begun.is_multiple_of(RANGES_AHEAD) {
                self.load()?;
            }
            self.begun += 1;
            self.scan = None;
            self.value.clear();
            let has_row = match self.ranges.get(self.begun - 1) {
                (key, None) => self.statement.get_near(self.tree, key, &mut self.hint, &mut self.value)?,
                (first, Some(last)) => {
                    let [lower, upper] = [first, last].map(|key| Bound::Included(Bytes::copy_from_slice(key)));
                    let scan = self.statement.scan(self.tree, KeyRange { lower, upper }, Direction::Forward)?;
                    self.scan.insert(scan).advance()?
                }
            };
            if has_row {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn load(&self) -> Result<()> {
        let mut ends = KeyBatch::default();
        for (first, last) in (self.begun..self.ranges.len()).take(RANGES_AHEAD).map(|at| self.ranges.get(at)) {
            std::iter::once(first).chain(last).for_each(|key| ends.push(self.tree, key));
        }
        self.statement.load(&ends)
    }
}

impl Cursor for RangeByRange {
    fn advance(&mut self) -> Result<bool> {
        let outcome = self.try_advance();
        if !matches!(outcome, Ok(true)) {
            self.begun = self.ranges.len();
            self.scan = None;
        }
        outcome
    }

    fn key(&self) -> &[u8] {
        self.scan.as_ref().map_or_else(|| self.ranges.get(self.begun - 1).0, |scan| scan.key())
    }

    fn value(&self) -> &[u8] {
        self.scan.as_ref().map_or(&self.value, |scan| scan.value())
    }

    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()> {
        self.scan.as_ref().filter(|_| !self.ranges.only_firsts).map_or(Ok(()), |scan| scan.peek(visit))
    }
}
