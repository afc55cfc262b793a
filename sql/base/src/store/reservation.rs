//! [`Reservation`]: a lock on a value, whose conflicts a function decides.

use alluvium_storage::TreeId;

use super::KeyRange;
use crate::error::Result;

/// A request to lock a value against conflicting values, for [`UniqueKeys::reserve`](super::UniqueKeys::reserve).
pub struct Reservation<'a> {
    /// The tree that scopes the reservation. Only reservations for the same tree are compared. The tree itself is not
    /// read.
    pub tree: TreeId,
    pub value: &'a [u8],
    /// The keys under which later requests find the value. No other value has any of them.
    pub keys: &'a [Vec<u8>],
    /// Key ranges that contain at least one key of every conflicting value.
    pub rivals: &'a [KeyRange],
    /// Whether another value conflicts with this one. It must neither wait nor use the transaction.
    pub conflicts: &'a dyn Fn(&[u8]) -> Result<bool>,
}
