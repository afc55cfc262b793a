//! tid, the type of `ctid`: a pair `(block,offset)`.
//!
//! Rows have keys instead of physical positions, so a `ctid` holds the whole key and the revision of its row. Comparisons within
//! the server are therefore exact. A tid that does not fit PostgreSQL's 48 bits leaves the server as an [`alias`].
//!
//! A row id or a primary key of one integer is read as a number. Keys 1 to 16383 give `(0,key)`. Any other number gives a *keyed*
//! tid: its offset is 16384 plus the low 13 bits of the key, and its block is the remaining bits. PostgreSQL's rows never have such
//! offsets. All other primary keys give an [`opaque`] tid. So do the keys of a dropped primary key, after their encryption with the
//! table's [`secret`].
//!
//! Keyed and opaque tids sort as a part of block 0, after `(0,16383)`. All other tids sort as in PostgreSQL. The stored bytes
//! compare in this order:
//!
//! ```text
//! keyed        the 6 bytes of (0,16384), length u16, block * 65536 + offset big endian without leading zeros
//! opaque       the 6 bytes of (0,16384), 0xFFFF, the escaped key, revision u32 big endian
//! otherwise    block u32, offset u16, big endian; also PostgreSQL's binary format
//! updated row  the tid of its key's number, revision u32 big endian; see [`revision`]
//! ```

mod alias;
mod opaque;
mod revision;
mod secret;

use std::borrow::Cow;
use std::fmt::Write;
use std::ops::{Bound, Range};

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::KeyRange;
use bytes::Bytes;
use num_bigint::BigUint;

pub use self::alias::{SharedTidAliases, TidAliases, require_resolved_tid};
pub use self::revision::tid_with_revision;
pub use self::secret::KeySecret;
use crate::functions::ValueContext;
use crate::text::invalid_input;

/// The stored form of `(4294967295,0)`, the `ctid` of a row that has not been written yet.
pub const INVALID_TID: [u8; NARROW_BYTES] = [0xFF, 0xFF, 0xFF, 0xFF, 0, 0];

const NARROW_BYTES: usize = 6;
const KEYED_OFFSETS: Range<u16> = 0x4000..0x6000;
const KEYED_PREFIX: [u8; NARROW_BYTES] = [0, 0, 0, 0, 0x40, 0];
/// The greatest key whose tid is simply `(0,key)`. The next tid belongs to key 0.
const LAST_PLAIN_KEY: u64 = KEYED_OFFSETS.start as u64 - 1;
/// The number of bits of a row's key that the offset part of its tid holds.
const OFFSET_BITS: u32 = 13;

/// The way in which the keys of a table's rows become tids.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TidScheme {
    /// The rows are stored by a primary key of one integer.
    Integer,
    /// The rows are stored by another primary key, or by row ids.
    Plain,
    /// Some rows are stored by a dropped primary key, which their tids must not reveal. The others have row ids.
    Encrypted(KeySecret),
}

impl TidScheme {
    /// Appends the scheme as plans and locators carry it: one byte for its kind, then its secret if it has one.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Integer => out.push(0),
            Self::Plain => out.push(1),
            Self::Encrypted(secret) => {
                out.push(2);
                out.extend(secret.0);
            }
        }
    }

    /// Reads an encoded scheme from the front of `bytes`, and returns it with the remaining bytes.
    pub(crate) fn split(bytes: &[u8]) -> Result<(Self, &[u8])> {
        match bytes {
            [0, rest @ ..] => Ok((Self::Integer, rest)),
            [1, rest @ ..] => Ok((Self::Plain, rest)),
            [2, rest @ ..] if let Some((secret, rest)) = rest.split_first_chunk() => {
                Ok((Self::Encrypted(KeySecret(*secret)), rest))
            }
            _ => Err(SqlError::internal("invalid scheme of tids")),
        }
    }
}

/// Returns the tid of a row.
pub fn tid_of_row(key: &[u8], scheme: TidScheme, revision: u32) -> Bytes {
    let number = match key {
        [_not_null, high, rest @ ..] if scheme == TidScheme::Integer => {
            BigUint::from_bytes_be(&[&[high ^ 0x80][..], rest].concat())
        }
        // This is a row id, because a primary key never begins with a zero byte.
        [0, ..] => BigUint::from_bytes_be(key),
        _ if let TidScheme::Encrypted(secret) = scheme => return opaque::of_row(&secret.encrypt(key), revision),
        _ => return opaque::of_row(key, revision),
    };
    tid_with_revision(&of_key_number(number), revision)
}

fn low_word(number: &BigUint) -> u32 {
    number.iter_u32_digits().next().unwrap_or(0)
}

fn of_key_number(number: BigUint) -> Bytes {
    let stored = match u16::try_from(&number) {
        Ok(offset) if (1..KEYED_OFFSETS.start).contains(&offset) => stored(&[], offset),
        _ => {
            let low_bits = low_word(&number) % (1 << OFFSET_BITS);
            stored(&(number >> OFFSET_BITS).to_bytes_be(), KEYED_OFFSETS.start + low_bits as u16)
        }
    };
    stored.expect("block 0 and keyed offsets have a stored form")
}

/// The stored key of the row that would have a tid; `None` if no row can. `number_bytes` is the size of the row id, or
/// that of the primary key's one integer, and 0 for any other primary key.
pub fn row_key_of_tid(tid: &[u8], number_bytes: usize, scheme: TidScheme) -> Option<Vec<u8>> {
    if number_bytes == 0 {
        return opaque::key(tid);
    }
    if let TidScheme::Encrypted(secret) = scheme
        && opaque::is_opaque(tid)
    {
        return secret.decrypt(&opaque::key(tid)?);
    }
    let (tid, _) = revision::split(tid);
    let key = row_key(&key_number(tid)?, number_bytes, scheme == TidScheme::Integer)?;
    (tid_of_row(&key, scheme, 0)[..] == *tid).then_some(key)
}

/// Returns ascending ranges of stored keys that cover at least the rows from tid `lower` through tid `upper`. `number_bytes` is as
/// for [`row_key_of_tid`], and `is_integer` says that the primary key is one integer. Keys are not decrypted.
pub fn row_keys_between_tids(
    lower: Option<&[u8]>,
    upper: Option<&[u8]>,
    number_bytes: usize,
    is_integer: bool,
) -> Vec<KeyRange> {
    if number_bytes == 0 {
        return opaque::keys_between(lower, upper).into_iter().collect();
    }
    let Some(low) = lower.map_or(Some(0), place) else { return Vec::new() };
    let high = upper.and_then(place).unwrap_or(u64::MAX);
    let greatest = u64::MAX >> (8 * (size_of::<u64>() - number_bytes));
    let greatest_positive = greatest >> u32::from(is_integer);
    // Negative integers have the first keys and the last tids.
    let negative = is_integer.then(|| (low.max(greatest_positive + 1), high.min(greatest)));
    let zero = (low..=high).contains(&LAST_PLAIN_KEY).then_some((0, 0));
    let positive = Some((low.max(1), high.min(greatest_positive)));
    let end = |number: u64| {
        let key = row_key(&BigUint::from(number), number_bytes, is_integer);
        Bound::Included(Bytes::from(key.expect("the number is at most the greatest key")))
    };
    let numbers = [negative, zero, positive].into_iter().flatten().filter(|(first, last)| first <= last);
    numbers.map(|(first, last)| KeyRange { lower: end(first), upper: end(last) }).collect()
}

/// Returns the greatest row key, as a number, whose tid does not sort after `tid`. Key 0 is not considered. Returns
/// `None` if `tid` is beyond the tids of all rows.
fn place(tid: &[u8]) -> Option<u64> {
    let (tid, _) = revision::split(tid);
    let number = u64::try_from(&key_number(tid)?).unwrap_or(u64::MAX);
    match tid.starts_with(&KEYED_PREFIX) {
        true => Some(number.max(LAST_PLAIN_KEY)),
        false => (tid < KEYED_PREFIX.as_slice()).then_some(number),
    }
}

/// The key of a tid without a revision, as a number. An opaque tid has no number.
fn key_number(tid: &[u8]) -> Option<BigUint> {
    if opaque::is_opaque(tid) {
        return None;
    }
    let (block, offset) = number(tid).split_last_chunk::<2>()?;
    let low_bits = u16::from_be_bytes(*offset) % KEYED_OFFSETS.start;
    Some((BigUint::from_bytes_be(block) << OFFSET_BITS) + u32::from(low_bits))
}

/// Converts the key number of a tid to a stored key. Returns `None` if the number is too large.
fn row_key(number: &BigUint, number_bytes: usize, is_integer: bool) -> Option<Vec<u8>> {
    let digits = number.to_bytes_be();
    let mut key = [vec![0; number_bytes.checked_sub(digits.len())?], digits].concat();
    if is_integer {
        key[0] ^= 0x80;
        // The marker of a value that is not NULL.
        key.insert(0, 1);
    }
    Some(key)
}

/// The stored form of a block, which is big endian, and an offset. `None` if the block is too large for a tid that is not keyed.
fn stored(block: &[u8], offset: u16) -> Option<Bytes> {
    let block = &block[block.iter().take_while(|byte| **byte == 0).count()..];
    if KEYED_OFFSETS.contains(&offset) {
        let length = (block.len() + size_of::<u16>()) as u16;
        return Some([&KEYED_PREFIX[..], &length.to_be_bytes(), block, &offset.to_be_bytes()].concat().into());
    }
    if let Some(revised) = revision::stored(block, offset) {
        return Some(revised);
    }
    let padding = size_of::<u32>().checked_sub(block.len())?;
    Some([&[0; size_of::<u32>()][..padding], block, &offset.to_be_bytes()].concat().into())
}

/// Returns the block and the offset of a tid in the binary format, or `None` if the tid does not fit.
fn narrow(tid: &[u8]) -> Option<[u8; NARROW_BYTES]> {
    if opaque::is_opaque(tid) {
        return None;
    }
    let digits = revision::shown(tid).map_or(Cow::Borrowed(number(tid)), Cow::Owned);
    let mut narrow = [0; NARROW_BYTES];
    narrow[NARROW_BYTES.checked_sub(digits.len())?..].copy_from_slice(&digits);
    Some(narrow)
}

/// Returns the big-endian number `block * 65536 + offset`, for a tid without a revision.
fn number(tid: &[u8]) -> &[u8] {
    tid.get(NARROW_BYTES + size_of::<u16>()..).unwrap_or(tid)
}

/// Returns the binary format, from which the text is also made.
pub(crate) fn encode(tid: &[u8], context: &ValueContext) -> [u8; NARROW_BYTES] {
    narrow(tid).unwrap_or_else(|| alias::issue(tid, context))
}

/// Reads the binary format; `None` if it is malformed.
pub(crate) fn decode(bytes: &[u8], context: &ValueContext) -> Result<Option<Bytes>> {
    bytes.try_into().ok().map(|narrow| read(narrow, context)).transpose()
}

/// Reverses [`encode`].
fn read(narrow: [u8; NARROW_BYTES], context: &ValueContext) -> Result<Bytes> {
    if alias::is_alias(narrow) {
        return alias::resolve(narrow, context);
    }
    let (block, offset) = block_and_offset(narrow);
    Ok(stored(&block.to_be_bytes(), offset).expect("a block of 32 bits has a stored form"))
}

fn block_and_offset(narrow: [u8; NARROW_BYTES]) -> (u32, u16) {
    let [block @ .., high, low] = narrow;
    (u32::from_be_bytes(block), u16::from_be_bytes([high, low]))
}

fn from_block_and_offset(block: u32, offset: u16) -> [u8; NARROW_BYTES] {
    let [_, _, narrow @ ..] = (u64::from(block) << u16::BITS | u64::from(offset)).to_be_bytes();
    narrow
}

/// Appends `(block,offset)`.
pub(crate) fn format(tid: &[u8], context: &ValueContext, out: &mut String) {
    let (block, offset) = block_and_offset(encode(tid, context));
    let _ = write!(out, "({block},{offset})");
}

/// Reads `(block,offset)`. As in PostgreSQL, text around the parentheses is ignored, and a block may be a negative 32-bit number.
pub(crate) fn parse(text: &str, context: &ValueContext) -> Result<Bytes> {
    let numbers = || {
        let (block, offset) = text.split_once('(')?.1.split_once(')')?.0.split_once(',')?;
        let block = block.trim().parse().or_else(|_| block.trim().parse().map(i32::cast_unsigned)).ok()?;
        Some(from_block_and_offset(block, offset.trim().parse().ok()?))
    };
    read(numbers().ok_or_else(|| invalid_input("tid", text))?, context)
}
