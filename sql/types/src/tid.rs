//! tid, the type of `ctid`: a pair `(block,offset)`, taken as the number `block * 65536 + offset`.
//!
//! Rows have keys instead of physical positions, so `ctid` is derived from the key and its block number may exceed 32 bits.
//! The stored bytes compare as the numbers do:
//!
//! ```text
//! below 2^48   6 bytes big endian, which is also PostgreSQL's binary format
//! otherwise    6 bytes 0xFF, length u16, the number big endian without leading zeros
//! ```

use std::fmt::Write;

use bytes::Bytes;
use num_bigint::BigUint;

use super::text::invalid_input;
use crate::error::Result;

const NARROW_BYTES: usize = 6;
const WIDE_MARKER: [u8; NARROW_BYTES] = [0xFF; NARROW_BYTES];

/// The longest block number on input. A byte of a key takes fewer than three digits.
const MAX_BLOCK_DIGITS: usize = 3 * storage::page::MAX_KEY_BYTES;

/// The tid of a row: its row id, the unsigned value of a primary key of one integer, or else the key's bytes as a number.
///
/// Tids are distinct within a table, because row ids have one length and a primary key never begins with a zero byte.
pub(crate) fn of_row_key(key: &[u8], is_integer: bool) -> Bytes {
    match key {
        [_not_null, high, rest @ ..] if is_integer => from_number(&[&[high ^ 0x80][..], rest].concat()),
        _ => from_number(key),
    }
}

fn from_number(big_endian: &[u8]) -> Bytes {
    let digits = &big_endian[big_endian.iter().take_while(|byte| **byte == 0).count()..];
    match NARROW_BYTES.checked_sub(digits.len()) {
        Some(padding) => [&[0; NARROW_BYTES][..padding], digits].concat().into(),
        None => [&WIDE_MARKER[..], &(digits.len() as u16).to_be_bytes()[..], digits].concat().into(),
    }
}

fn number(tid: &[u8]) -> &[u8] {
    tid.strip_prefix(&WIDE_MARKER[..]).and_then(|rest| rest.get(size_of::<u16>()..)).unwrap_or(tid)
}

/// Reads the binary format; `None` if it is malformed.
pub(super) fn decode(bytes: &[u8]) -> Option<Bytes> {
    (bytes.len() <= MAX_BLOCK_DIGITS).then(|| from_number(number(bytes))).filter(|tid| tid[..] == *bytes)
}

/// Appends `(block,offset)`.
pub(super) fn format(tid: &[u8], out: &mut String) {
    let digits = number(tid);
    let (block, offset) = digits.split_at(digits.len().saturating_sub(size_of::<u16>()));
    let _ = write!(out, "({},{})", BigUint::from_bytes_be(block), BigUint::from_bytes_be(offset));
}

/// Reads `(block,offset)`.
pub(super) fn parse(text: &str) -> Result<Bytes> {
    let parts = text.trim().strip_prefix('(').and_then(|text| text.strip_suffix(')')?.split_once(','));
    let read = |(block, offset): (&str, &str)| {
        let block = Some(block.trim()).filter(|digits| digits.len() <= MAX_BLOCK_DIGITS && !digits.contains('_'))?;
        let mut digits = block.parse::<BigUint>().ok()?.to_bytes_be();
        digits.extend(offset.trim().parse::<u16>().ok()?.to_be_bytes());
        Some(from_number(&digits))
    };
    parts.and_then(read).ok_or_else(|| invalid_input("tid", text))
}
