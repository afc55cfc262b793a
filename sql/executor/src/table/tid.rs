//! The stored keys that values of `ctid` stand for.

use std::ops::Bound;

use alluvium_base::error::Result;
use alluvium_base::store::KeyRange;
use alluvium_catalog::Table;
use alluvium_types::{Datum, row_key_of_tid, row_keys_between_tids, tid_of_row};
use bytes::Bytes;

use super::row_id::KEY_MARKER;

/// The size of a table's key if that is one number, and otherwise 0.
fn number_bytes(table: &Table) -> usize {
    match &table.primary_key {
        None => size_of::<u64>(),
        Some(key) if table.has_integer_key() => table.columns[key.columns[0]].data_type.length() as usize,
        Some(_) => 0,
    }
}

/// The stored key of the row of a table that would have a tid; `None` if no row can.
pub fn key_of_tid(table: &Table, tid: &[u8]) -> Option<Vec<u8>> {
    row_key_of_tid(tid, number_bytes(table), table.tid_scheme())
}

/// Returns ascending, disjoint ranges of a table that cover at least the rows from tid `lower` through tid `upper`.
pub(crate) fn keys_between_tids(table: &Table, lower: Option<&[u8]>, upper: Option<&[u8]>) -> Vec<KeyRange> {
    let mut ranges = row_keys_between_tids(lower, upper, number_bytes(table), table.has_integer_key());
    if !table.has_opaque_keys {
        return ranges;
    }
    // Row ids end where opaque keys begin.
    let boundary = Bytes::from_static(KEY_MARKER);
    let is_opaque = |end: &Bound<Bytes>| matches!(end, Bound::Included(key) if *key >= boundary);
    ranges.retain(|range| !is_opaque(&range.lower));
    for range in ranges.iter_mut().filter(|range| is_opaque(&range.upper)) {
        range.upper = Bound::Excluded(boundary.clone());
    }
    // Encryption does not keep the order of keys. So a range of tids can match any opaque key, unless it excludes them
    // all, or holds only the versions of one row, as for WHERE CURRENT OF.
    if row_keys_between_tids(lower, upper, 0, false).is_empty() {
        return ranges;
    }
    let key_at = |end: Option<&[u8]>| key_of_tid(table, end?).map(Bytes::from).filter(|key| *key >= boundary);
    ranges.push(match (key_at(lower), key_at(upper)) {
        (Some(first), Some(last)) if first == last => {
            KeyRange { lower: Bound::Included(first), upper: Bound::Included(last) }
        }
        _ => KeyRange { lower: Bound::Included(boundary), upper: Bound::Unbounded },
    });
    ranges
}

/// Returns the `ctid` of a row, given its key and its value in the table's tree.
pub fn tid_of_stored_row(table: &Table, key: &[u8], value: &[u8]) -> Result<Datum> {
    Ok(Datum::Bytea(tid_of_row(key, table.tid_scheme(), super::version_of(value)?.revision)))
}
