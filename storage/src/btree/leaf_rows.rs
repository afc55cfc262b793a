//! [`LeafRows`]: consecutive rows of one leaf, read in place.

use std::ops::Bound;

use crate::page::Page;

/// The rows that follow a cursor's row in its leaf. They are numbered from 0 in the direction of the scan.
#[derive(Clone, Copy)]
pub struct LeafRows<'a> {
    leaf: &'a Page,
    /// The slot of the cursor's row, which is not one of these rows.
    origin: usize,
    count: usize,
    forward: bool,
}

impl<'a> LeafRows<'a> {
    /// Returns all rows of a leaf that a scan reaches after the slot `origin`.
    #[inline]
    pub(super) fn after(leaf: &'a Page, origin: usize, forward: bool) -> Self {
        let count = if forward { leaf.slot_count() - origin - 1 } else { origin };
        Self { leaf, origin, count, forward }
    }

    /// Returns the number of rows.
    #[inline]
    pub fn count(&self) -> usize {
        self.count
    }

    /// Keeps at most the first `count` rows.
    #[inline]
    #[must_use]
    pub fn take(self, count: usize) -> Self {
        Self { count: self.count.min(count), ..self }
    }

    /// Keeps the rows that are not beyond `end` in the direction of the scan.
    #[must_use]
    pub fn until(self, end: Bound<&[u8]>) -> Self {
        let (Bound::Included(key) | Bound::Excluded(key)) = end else { return self };
        // The bound lies between this slot and the slot below it.
        let border = match self.leaf.search(key) {
            Ok(slot) => slot + usize::from(matches!(end, Bound::Included(_)) == self.forward),
            Err(slot) => slot,
        };
        self.take(if self.forward {
            border.saturating_sub(self.origin + 1)
        } else {
            self.origin.saturating_sub(border)
        })
    }

    /// Returns the value of a row, or `None` if the value is in overflow pages.
    #[inline(always)]
    pub fn value(&self, row: usize) -> Option<&'a [u8]> {
        let (value, is_overflow) = self.leaf.raw_value(self.slot(row));
        (!is_overflow).then_some(value)
    }

    /// Writes the key of a row into `key`, replacing what it holds.
    pub fn read_key(&self, row: usize, key: &mut Vec<u8>) {
        self.leaf.read_key(self.slot(row), key);
    }

    #[inline]
    fn slot(&self, row: usize) -> usize {
        assert!(row < self.count, "row {row} of {}", self.count);
        if self.forward { self.origin + 1 + row } else { self.origin - 1 - row }
    }
}
