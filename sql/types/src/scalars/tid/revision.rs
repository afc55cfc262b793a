//! The tids of updated rows.
//!
//! Such a tid is stored as that of its key, followed by the row's revision, so all versions of a key sort together. It is shown as
//! one number, which fits PostgreSQL's 48 bits as long as the key and the revision have 39 bits together:
//!
//! ```text
//! number   key · revision, in as few hexadecimal digits as hold it · one digit with their count
//! shown    (number / 2048, 28672 + number % 2048)
//! ```

use std::ops::Range;

use bytes::Bytes;
use num_bigint::BigUint;

use super::{KEYED_PREFIX, NARROW_BYTES, key_number, low_word, of_key_number, opaque};

const OFFSETS: Range<u16> = 0x7000..0x7800;
const OFFSET_BITS: u32 = 11;
const DIGIT_BITS: u32 = 4;

/// The tid of another version of the same key.
pub fn tid_with_revision(tid: &Bytes, revision: u32) -> Bytes {
    if let Some(key) = opaque::key(tid) {
        return opaque::of_row(&key, revision);
    }
    let of_key = tid.slice(..split(tid).0.len());
    if revision == 0 { of_key } else { [&of_key[..], &revision.to_be_bytes()].concat().into() }
}

/// Splits a tid into the tid of the row's key and the revision number of the row.
pub(super) fn split(tid: &[u8]) -> (&[u8], u32) {
    let key_bytes = match tid.strip_prefix(KEYED_PREFIX.as_slice()).and_then(|rest| rest.first_chunk::<2>()) {
        Some(length) => NARROW_BYTES + length.len() + usize::from(u16::from_be_bytes(*length)),
        None => NARROW_BYTES,
    };
    match tid.split_last_chunk::<4>() {
        Some((of_key, revision)) if of_key.len() == key_bytes => (of_key, u32::from_be_bytes(*revision)),
        _ => (tid, 0),
    }
}

fn digits(revision: u32) -> u32 {
    (u32::BITS - revision.leading_zeros()).div_ceil(DIGIT_BITS)
}

/// Returns the displayed tid of an updated row as the big-endian number `block * 65536 + offset`. Returns `None` for a
/// tid without a revision.
pub(super) fn shown(tid: &[u8]) -> Option<Vec<u8>> {
    let (of_key, revision) = Some(split(tid)).filter(|(_, revision)| *revision > 0)?;
    let count = digits(revision);
    let number = (((key_number(of_key)? << (count * DIGIT_BITS)) + revision) << DIGIT_BITS) + count;
    let offset = OFFSETS.start + (low_word(&number) % (1 << OFFSET_BITS)) as u16;
    Some([&(number >> OFFSET_BITS).to_bytes_be()[..], &offset.to_be_bytes()].concat())
}

/// Converts a block and an offset to the stored tid of an updated row, reversing [`shown`]. Returns `None` if no
/// updated row is displayed with these numbers.
pub(super) fn stored(block: &[u8], offset: u16) -> Option<Bytes> {
    let count = u32::from(offset) % (1 << DIGIT_BITS);
    if !OFFSETS.contains(&offset) || !(1..=digits(u32::MAX)).contains(&count) {
        return None;
    }
    let number = ((BigUint::from_bytes_be(block) << OFFSET_BITS) + u32::from(offset - OFFSETS.start)) >> DIGIT_BITS;
    let revision = low_word(&number) & (u32::MAX >> (u32::BITS - count * DIGIT_BITS));
    (digits(revision) == count).then(|| tid_with_revision(&of_key_number(number >> (count * DIGIT_BITS)), revision))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::functions::ValueContext;
    use crate::scalars::tid::{decode, encode, format, narrow, parse};

    #[test]
    fn versions_sort_by_key_and_are_read_back() {
        let context = ValueContext::detached();
        let mut before = Bytes::new();
        for key in [1_u128, 16_383, 0, 16_384, (1 << 31) - 1, u128::MAX] {
            for revision in [0, 1, 15, 16, 255, 256, u32::MAX] {
                let tid = tid_with_revision(&of_key_number(key.into()), revision);
                let mut text = String::new();
                format(&tid, &context, &mut text);
                if narrow(&tid).is_some() {
                    assert_eq!(parse(&text, &context).unwrap(), tid, "{text}");
                    assert_eq!(decode(&encode(&tid, &context), &context).unwrap().as_ref(), Some(&tid), "{text}");
                } else {
                    assert!(key == u128::MAX || revision > 255, "{text}");
                }
                assert!(before < tid, "{text}");
                before = tid;
            }
        }
    }
}
