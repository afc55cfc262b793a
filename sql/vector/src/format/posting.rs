//! Postings, and the blocks that hold them one after another.
//!
//! ```text
//! length of the key · key · one bit for each dimension · scale, deviation, product (f32, little-endian)
//! ```
//!
//! The key is that of a row in a leaf, and the big-endian number of a child in an inner cell.

use std::ops::Range;

use super::reader::{Reader, put_number};
use crate::math::Factors;

/// The maximum size of a block with more than one posting. Longer values would not stay in the tree's leaves.
pub(crate) const BLOCK_BYTES: usize = 2000;
const FACTOR_BYTES: usize = 12;

const _: () = assert!(BLOCK_BYTES <= alluvium_storage::page::MAX_INLINE_VALUE_BYTES);

/// A view of one posting (a key and its quantized vector) within a block.
pub(crate) struct Posting<'a> {
    pub key: Range<usize>,
    pub signs: &'a [u8],
    pub factors: Factors,
    /// The offset just after the posting.
    pub end: usize,
}

/// Returns the approximate size of a posting (a key and its quantized vector).
pub(crate) fn bytes(key_bytes: usize, width: usize) -> usize {
    1 + key_bytes + width / 8 + FACTOR_BYTES
}

/// Encodes a posting: `key`, and `point` quantized relative to the cluster centre `centre`.
pub(crate) fn encode(key: &[u8], point: &[f32], centre: &[f32]) -> Vec<u8> {
    let mut out = Vec::with_capacity(bytes(key.len(), point.len()) + 1);
    put_number(&mut out, key.len());
    out.extend_from_slice(key);
    let Factors { scale, deviation, product } = Factors::encode(point, centre, &mut out);
    out.extend([scale, deviation, product].into_iter().flat_map(f32::to_le_bytes));
    out
}

/// Returns the posting (a key and its quantized vector) that begins at a position of a block.
#[inline(always)]
pub(crate) fn at(block: &[u8], start: usize, width: usize) -> Option<Posting<'_>> {
    let mut reader = Reader(block.get(start..)?);
    let key_bytes = reader.number()?;
    let key_start = block.len() - reader.0.len();
    reader.bytes(key_bytes)?;
    let signs = reader.bytes(width / 8)?;
    let [scale, deviation, product] = reader.bytes(FACTOR_BYTES)?.as_chunks().0 else { return None };
    let factors = Factors {
        scale: f32::from_le_bytes(*scale),
        deviation: f32::from_le_bytes(*deviation),
        product: f32::from_le_bytes(*product),
    };
    Some(Posting { key: key_start..key_start + key_bytes, signs, factors, end: block.len() - reader.0.len() })
}

/// Returns the key and the byte range of each posting in a block.
pub(crate) fn list(block: &[u8], width: usize) -> Option<Vec<(&[u8], Range<usize>)>> {
    let mut postings = Vec::new();
    let mut start = 0;
    while start < block.len() {
        let Posting { key, end, .. } = at(block, start, width)?;
        postings.push((&block[key], start..end));
        start = end;
    }
    Some(postings)
}

/// Returns the byte range of the posting with this key. Returns `None` if there is no such posting or the block is
/// corrupt.
pub(crate) fn find(block: &[u8], key: &[u8], width: usize) -> Option<Range<usize>> {
    let mut start = 0;
    loop {
        let posting = at(block, start, width)?;
        if block[posting.key] == *key {
            return Some(start..posting.end);
        }
        start = posting.end;
    }
}

/// Decodes the number of a child cluster from the key of an inner cluster's entry.
#[inline]
pub(crate) fn child(key: &[u8]) -> Option<u32> {
    key.try_into().ok().map(u32::from_be_bytes)
}
