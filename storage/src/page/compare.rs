//! Comparison of keys, eight bytes at a time.
//!
//! The parts of keys that a search compares are short, so a call of `memcmp` would cost more than the comparison.

use std::cmp::Ordering;

const WORD_BYTES: usize = 8;

/// Returns the length of the common prefix of two byte strings.
#[inline]
pub fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    let len = left.len().min(right.len());
    let left = &left[..len];
    let right = &right[..len];
    let (Some(left_end), Some(right_end)) = (left.last_chunk(), right.last_chunk()) else {
        return left.iter().zip(right).take_while(|(left, right)| left == right).count();
    };
    for (number, (left, right)) in left.as_chunks().0.iter().zip(right.as_chunks().0).enumerate() {
        let equal = equal_bytes(*left, *right);
        if equal < WORD_BYTES {
            return number * WORD_BYTES + equal;
        }
    }
    // The last word overlaps bytes that are known to be equal.
    len - WORD_BYTES + equal_bytes(*left_end, *right_end)
}

/// Returns the number of equal bytes at the start of two words.
#[inline]
fn equal_bytes(left: [u8; WORD_BYTES], right: [u8; WORD_BYTES]) -> usize {
    (u64::from_le_bytes(left) ^ u64::from_le_bytes(right)).trailing_zeros() as usize / 8
}

/// Compares two byte strings. The result is that of `left.cmp(right)`.
#[inline]
pub fn compare_keys(left: &[u8], right: &[u8]) -> Ordering {
    let shared = common_prefix_len(left, right);
    left.get(shared).cmp(&right.get(shared))
}

/// Returns the first 16 bytes of a key as a number. Keys with different heads are ordered like their heads.
#[inline]
pub fn key_head(key: &[u8]) -> u128 {
    if let Some(head) = key.first_chunk() {
        return u128::from_be_bytes(*head);
    }
    let mut bytes = [0; 16];
    bytes[..key.len()].copy_from_slice(key);
    u128::from_be_bytes(bytes)
}

/// Returns the numbers of `count` keys in the order of the keys. Most comparisons read only heads, and so miss no CPU cache.
pub fn key_order<'k>(count: usize, key: &dyn Fn(usize) -> &'k [u8]) -> Vec<usize> {
    if (0..count).map(key).is_sorted() {
        return (0..count).collect();
    }
    let mut heads: Vec<(u128, usize)> = (0..count).map(|number| (key_head(key(number)), number)).collect();
    heads.sort_unstable_by_key(|(head, _)| *head);
    for tied in heads.chunk_by_mut(|a, b| a.0 == b.0) {
        tied.sort_unstable_by(|a, b| compare_keys(key(a.1), key(b.1)).then(a.1.cmp(&b.1)));
    }
    heads.into_iter().map(|(_, number)| number).collect()
}

/// Returns the bytes of `key` after `start`. If `key` does not begin with `start`, the error says how every key that
/// does begin with it compares with `key`.
#[inline]
pub(super) fn strip_start<'k>(start: &[u8], key: &'k [u8]) -> Result<&'k [u8], Ordering> {
    let shared = common_prefix_len(start, key);
    if shared == start.len() { Ok(&key[shared..]) } else { Err(start.get(shared).cmp(&key.get(shared))) }
}
