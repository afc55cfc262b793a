//! [`Selection`]: the rows of a batch that no condition has rejected.

use alluvium_storage::row::Field;

use crate::table::StoredColumn;

/// The maximum number of rows in a batch.
pub(crate) const MAX_BATCH_ROWS: usize = u64::BITS as usize;

/// The part of a filter that a row is known to pass.
#[derive(Clone, Copy)]
pub(crate) enum Tested {
    Nothing,
    Conditions,
}

/// Two disjoint sets of rows. The lowest bit stands for the first row.
#[derive(Clone, Copy, Default)]
pub(crate) struct Selection {
    /// The rows that have passed all conditions so far.
    passing: u64,
    /// The rows that a condition could not test. Later conditions ignore them.
    undecided: u64,
}

impl Selection {
    /// Selects all rows of a batch.
    #[inline]
    pub(super) fn all(rows: usize) -> Self {
        assert!(rows <= MAX_BATCH_ROWS, "a batch of {rows} rows");
        Self { passing: !u64::MAX.unbounded_shl(rows as u32), undecided: 0 }
    }

    #[inline]
    pub(super) fn has_passing(&self) -> bool {
        self.passing != 0
    }

    /// Removes the first selected row and the rejected rows before it. Returns the number of removed rows, and what the selected
    /// row is known to pass.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<(usize, Tested)> {
        let first = std::num::NonZero::new(self.passing | self.undecided)?.trailing_zeros();
        let tested = if self.passing >> first & 1 != 0 { Tested::Conditions } else { Tested::Nothing };
        self.passing = self.passing.unbounded_shr(first + 1);
        self.undecided = self.undecided.unbounded_shr(first + 1);
        Some((first as usize + 1, tested))
    }

    /// Rejects all rows that have passed so far.
    pub(super) fn reject_all(&mut self) {
        self.passing = 0;
    }

    /// Leaves all rows undecided that have passed so far.
    pub(super) fn give_up(&mut self) {
        self.undecided |= std::mem::take(&mut self.passing);
    }

    /// Tests each row that has passed so far. `test` returns `None` to leave a row undecided.
    #[inline]
    pub(super) fn retain(&mut self, rows: &[&[u8]], test: impl Fn(&[u8]) -> Option<bool>) {
        let mut untested = self.passing;
        let mut passing = 0;
        while untested != 0 {
            let row = untested.trailing_zeros();
            untested &= untested - 1;
            match test(rows[row as usize]) {
                Some(passes) => passing |= u64::from(passes) << row,
                None => self.undecided |= 1 << row,
            }
        }
        self.passing = passing;
    }

    /// Tests the stored bytes of a column like [`Selection::retain`]. A row is rejected if the column is NULL.
    #[inline]
    pub(super) fn retain_values(
        &mut self,
        rows: &[&[u8]],
        column: &StoredColumn,
        test: impl Fn(&[u8]) -> Option<bool>,
    ) {
        self.retain(rows, |row| match column.field(row)? {
            Field::Value(bytes) => test(bytes),
            Field::Null => Some(false),
            Field::Long(_) | Field::Absent => None,
        });
    }
}
