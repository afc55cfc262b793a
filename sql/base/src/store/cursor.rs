//! [`Cursor`]: a scan over a range of keys.

use std::ops::Bound;

use alluvium_storage::btree::LeafRows;
use bytes::Bytes;

use crate::error::Result;

/// A position in a tree, at one snapshot. Begins before the first row of its range.
pub trait Cursor: Send {
    /// Steps to the next row; false at the end. After an error the cursor is at its end.
    fn advance(&mut self) -> Result<bool>;
    /// The current key. Panics before the first [`Cursor::advance`] that gave true.
    fn key(&self) -> &[u8];
    /// Returns the current value. A large value is reassembled from its parts.
    fn value(&self) -> &[u8];
    /// Visits the rows after the current one for read-ahead, like [`Statement::peek`](super::Statement::peek). The
    /// cursor does not move.
    fn peek(&self, visit: &mut PeekVisitor<'_>) -> Result<()>;

    /// Lends the next rows in place, as far as they are in the leaf of the current row, and at most `most` of them. They are
    /// the rows that [`Cursor::advance`] would return. If there are none, the caller must use that function for the next row.
    ///
    /// The cursor does not move, and the rows do not count as read under SERIALIZABLE. So the caller must
    /// [step](Cursor::step_in_leaf) to or over a row before any result depends on that row.
    fn rows_ahead(&mut self, _most: usize) -> Option<LeafRows<'_>> {
        None
    }

    /// Moves by a number of the rows that [`Cursor::rows_ahead`] has lent, and returns the key and the value of the row that it
    /// reaches. That value must be in the leaf. Unless `with_key` is true, the returned key may be empty and [`Cursor::key`] may
    /// panic. A step of 0 rows can ask for the key later.
    fn step_in_leaf(&mut self, rows: usize, _with_key: bool) -> (&[u8], &[u8]) {
        panic!("a step of {rows} rows with a cursor that lends none")
    }
}

/// Receives the key and value of a row that is read ahead, and returns whether it wants the next one.
pub type PeekVisitor<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;

/// Scan direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Direction {
    Forward,
    Backward,
}

/// A range of keys, by bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyRange {
    /// Lower end.
    pub lower: Bound<Bytes>,
    /// Upper end.
    pub upper: Bound<Bytes>,
}

impl KeyRange {
    /// Every key.
    pub const ALL: KeyRange = KeyRange { lower: Bound::Unbounded, upper: Bound::Unbounded };

    /// Returns the range that contains only `key`.
    pub fn point(key: &[u8]) -> Self {
        let key = Bytes::copy_from_slice(key);
        Self { lower: Bound::Included(key.clone()), upper: Bound::Included(key) }
    }

    /// All keys that begin with `prefix`.
    pub fn prefix(prefix: Bytes) -> Self {
        let mut end = prefix.to_vec();
        while end.last() == Some(&0xFF) {
            end.pop();
        }
        let upper = match end.last_mut() {
            Some(last) => {
                *last += 1;
                Bound::Excluded(Bytes::from(end))
            }
            None => Bound::Unbounded,
        };
        Self { lower: Bound::Included(prefix), upper }
    }
}
