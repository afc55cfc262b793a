//! tid, the type of `ctid`: a pair `(block,offset)`.
//!
//! Rows have keys instead of physical positions, so `ctid` is made from the key, read as a number. Keys 1 to 16383 give `(0,key)`.
//! Any other gives a *keyed* tid: its offset is 16384 plus the low 13 bits of the key, and its block is the remaining bits, which may
//! be more than 32. PostgreSQL's rows never have such offsets.
//!
//! Keyed tids sort as a part of block 0, after `(0,16383)`. Tools that split a table into ranges of blocks therefore get every row
//! exactly once, in the first range. All other tids sort as in PostgreSQL. The stored bytes compare in this order:
//!
//! ```text
//! keyed        the 6 bytes of (0,16384), length u16, block * 65536 + offset big endian without leading zeros
//! otherwise    block u32, offset u16, big endian; also PostgreSQL's binary format
//! updated row  the tid of its key, revision u32 big endian; see [`revision`]
//! ```

mod alias;
mod revision;

use std::borrow::Cow;
use std::fmt::Write;
use std::ops::{Bound, Range};

use alluvium_base::error::Result;
use alluvium_base::store::KeyRange;
use bytes::Bytes;
use num_bigint::BigUint;

pub use self::alias::TidAliases;
pub use self::revision::tid_with_revision;
use crate::functions::EvalContext;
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

/// The longest block number on input. A byte of a key takes fewer than three digits.
const MAX_BLOCK_DIGITS: usize = 3 * alluvium_storage::page::MAX_KEY_BYTES;

/// The tid of a row: from its row id, the unsigned value of a primary key of one integer, or else the key's bytes as a number.
///
/// Tids are distinct within a table, because row ids have one length and a primary key never begins with a zero byte.
pub fn tid_of_row(key: &[u8], is_integer: bool, revision: u32) -> Bytes {
    let number = match key {
        [_not_null, high, rest @ ..] if is_integer => BigUint::from_bytes_be(&[&[high ^ 0x80][..], rest].concat()),
        _ => BigUint::from_bytes_be(key),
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

/// The stored key of the row that would have a tid; `None` if no row can. `number_bytes` is the size of the row id, or with
/// `is_integer` that of the primary key's one integer, and 0 for any other primary key.
pub fn row_key_of_tid(tid: &[u8], number_bytes: usize, is_integer: bool) -> Option<Vec<u8>> {
    let (tid, _) = revision::split(tid);
    let key = row_key(&key_number(tid)?, number_bytes, is_integer)?;
    (key.len() <= alluvium_storage::page::MAX_KEY_BYTES && tid_of_row(&key, is_integer, 0)[..] == *tid).then_some(key)
}

/// Returns ascending ranges of stored keys that cover at least the rows from tid `lower` through tid `upper`. The other
/// arguments are as for [`row_key_of_tid`]. If the key is not a single number, the result covers all rows or none,
/// because such tids sort by length first and the keys do not.
pub fn row_keys_between_tids(
    lower: Option<&[u8]>,
    upper: Option<&[u8]>,
    number_bytes: usize,
    is_integer: bool,
) -> Vec<KeyRange> {
    let Some(low) = lower.map_or(Some(0), place) else { return Vec::new() };
    if number_bytes == 0 {
        return vec![KeyRange::ALL];
    }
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

/// The key of a tid without a revision, as a number.
fn key_number(tid: &[u8]) -> Option<BigUint> {
    let (block, offset) = number(tid).split_last_chunk::<2>()?;
    let low_bits = u16::from_be_bytes(*offset) % KEYED_OFFSETS.start;
    Some((BigUint::from_bytes_be(block) << OFFSET_BITS) + u32::from(low_bits))
}

/// Converts the key number of a tid to a stored key. Returns `None` if the number is too large.
fn row_key(number: &BigUint, number_bytes: usize, is_integer: bool) -> Option<Vec<u8>> {
    let mut key = number.to_bytes_be();
    if number_bytes > 0 {
        key = [vec![0; number_bytes.checked_sub(key.len())?], key].concat();
    }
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

/// Returns the displayed value of a tid as the big-endian number `block * 65536 + offset`.
fn shown(tid: &[u8]) -> Cow<'_, [u8]> {
    revision::shown(tid).map_or(Cow::Borrowed(number(tid)), Cow::Owned)
}

/// Returns the number `block * 65536 + offset` like [`shown`], for a tid without a revision.
fn number(tid: &[u8]) -> &[u8] {
    tid.get(NARROW_BYTES + size_of::<u16>()..).unwrap_or(tid)
}

/// Appends the binary format. A tid that does not fit its 6 bytes is sent as an alias, which only this session can read back.
pub(crate) fn encode(tid: &Bytes, context: &EvalContext, out: &mut Vec<u8>) {
    let digits = shown(tid);
    match (NARROW_BYTES.checked_sub(digits.len()), context.session.tid_aliases()) {
        (Some(padding), _) => out.extend([0; NARROW_BYTES][..padding].iter().chain(digits.iter())),
        (None, Some(aliases)) => out.extend(aliases.alias_of(tid)),
        (None, None) => out.extend_from_slice(tid),
    }
}

/// Reads the binary format; `None` if it is malformed.
pub(crate) fn decode(bytes: &[u8], context: &EvalContext) -> Result<Option<Bytes>> {
    let digits = shown(bytes);
    let Some((block, offset)) = digits.split_last_chunk().filter(|_| bytes.len() <= MAX_BLOCK_DIGITS) else {
        return Ok(None);
    };
    let tid = stored(block, u16::from_be_bytes(*offset));
    tid.filter(|tid| bytes.len() == NARROW_BYTES || tid[..] == *bytes).map(|tid| resolved(tid, context)).transpose()
}

/// The tid that an alias stands for; any other tid as it is.
fn resolved(tid: Bytes, context: &EvalContext) -> Result<Bytes> {
    match (alias::number_of(&tid), context.session.tid_aliases()) {
        (Some(number), Some(aliases)) => {
            // The statement's text means something else in another session, so its plan must not be shared.
            context.session.clock_was_read();
            aliases.tid_of(number)
        }
        _ => Ok(tid),
    }
}

/// Appends `(block,offset)`.
pub(crate) fn format(tid: &[u8], out: &mut String) {
    let digits = shown(tid);
    let (block, offset) = digits.split_at(digits.len().saturating_sub(size_of::<u16>()));
    let _ = write!(out, "({},{})", BigUint::from_bytes_be(block), BigUint::from_bytes_be(offset));
}

/// Reads `(block,offset)`. As in PostgreSQL, text around the parentheses is ignored, and a block may be a negative 32-bit number.
pub(crate) fn parse(text: &str, context: &EvalContext) -> Result<Bytes> {
    let parts = text.split_once('(').and_then(|(_, rest)| rest.split_once(')')?.0.split_once(','));
    let read = |(block, offset): (&str, &str)| {
        let block = Some(block.trim()).filter(|digits| digits.len() <= MAX_BLOCK_DIGITS && !digits.contains('_'))?;
        let block = match block.parse::<i32>() {
            Ok(block) => block.to_be_bytes().to_vec(),
            Err(_) => block.parse::<BigUint>().ok()?.to_bytes_be(),
        };
        stored(&block, offset.trim().parse().ok()?)
    };
    resolved(parts.and_then(read).ok_or_else(|| invalid_input("tid", text))?, context)
}
