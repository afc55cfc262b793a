//! The tids of rows whose primary key is not a single integer. They sort as the stored keys do, so a range of these tids is a
//! range of the table.

use std::ops::Bound;

use alluvium_base::store::KeyRange;
use bytes::Bytes;

/// The prefix of a keyed tid, with a length that no number has.
const PREFIX: &[u8] = &[0, 0, 0, 0, 0x40, 0, 0xFF, 0xFF];

pub(super) fn is_opaque(tid: &[u8]) -> bool {
    tid.starts_with(PREFIX)
}

pub(super) fn of_row(key: &[u8], revision: u32) -> Bytes {
    let mut tid = PREFIX.to_vec();
    alluvium_storage::key::put_bytes(&mut tid, key);
    tid.extend(revision.to_be_bytes());
    tid.into()
}

/// Returns the stored key in an opaque tid, or `None` for any other tid.
pub(super) fn key(tid: &[u8]) -> Option<Vec<u8>> {
    let mut escaped = tid.strip_prefix(PREFIX)?.iter().copied();
    let mut key = Vec::with_capacity(escaped.len());
    loop {
        let byte = escaped.next()?;
        // A zero byte is followed by 0xFF within the key, and by another zero byte at its end.
        if byte == 0 && escaped.next()? == 0 {
            return Some(key);
        }
        key.push(byte);
    }
}

/// Returns the keys of the opaque tids from `lower` through `upper`, or `None` if there are no such tids.
pub(super) fn keys_between(lower: Option<&[u8]>, upper: Option<&[u8]>) -> Option<KeyRange> {
    let is_empty = lower.is_some_and(|tid| tid > PREFIX && !is_opaque(tid))
        || upper.is_some_and(|tid| tid < PREFIX || Some(tid) < lower);
    let end = |tid: Option<&[u8]>| tid.and_then(key).map_or(Bound::Unbounded, |key| Bound::Included(key.into()));
    (!is_empty).then(|| KeyRange { lower: end(lower), upper: end(upper) })
}
