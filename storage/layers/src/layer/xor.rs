//! XOR delta encoding of short entries against their predecessors.
//!
//! Records of a page mostly do to it what the last one did, with other numbers. LZ4 finds that as well, at several times the cost and in more
//! bytes. After Gorilla's time series (Pelkonen et al., VLDB 2015), with bytes where these have bits.
//!
//! ```text
//! entry*   control · if it says so: page (varint) · length (varint) · LSN (varint) · others · word*
//! word     control · others
//! control  equal bytes before others (3 bits) · page and length follow (1 bit, in an entry's first) · others (4 bits)
//! ```
//!
//! Page, LSN and length are those of the raw block. The first two may be left out if the page is that of the entry before, and so is the
//! length, below 128. A word is eight of the entry's bytes, exclusive or those at the same place behind where the bytes of the entry before
//! begin; zeros where that is not before its own. An entry without bytes has one, too.

use alluvium_storage::varint::{Input, put_varint_at};

/// The size of a word, the unit in which entries are compared.
const WORD_BYTES: usize = 8;
/// A mask of the highest bit of each byte.
const HIGHEST: u64 = 0x8080_8080_8080_8080;
/// The flag in an entry's first control byte that indicates that the page and the length follow.
const DIFFERS: u8 = 8;
/// Extra output space that [`decode`] needs, because it writes whole words.
pub(super) const SPARE_BYTES: usize = 2 * WORD_BYTES;

/// The lowest bytes of a word, up to eight.
#[inline(always)]
fn lowest(bytes: usize) -> u64 {
    if bytes < WORD_BYTES { (1 << (8 * bytes)) - 1 } else { u64::MAX }
}

/// Reads the word at offset `at`, padded with zeros beyond the end of `bytes`.
#[inline(always)]
fn word(bytes: &[u8], at: usize) -> u64 {
    match bytes.get(at..).and_then(<[u8]>::first_chunk) {
        Some(word) => u64::from_le_bytes(*word),
        None => last_word(bytes, at),
    }
}

#[cold]
fn last_word(bytes: &[u8], at: usize) -> u64 {
    let mut word = [0; WORD_BYTES];
    let rest = bytes.get(at..).unwrap_or_default();
    word[..rest.len()].copy_from_slice(rest);
    u64::from_le_bytes(word)
}

#[inline(always)]
fn put_word(place: &mut [u8], at: usize, word: u64) -> Option<()> {
    *place.get_mut(at..)?.first_chunk_mut()? = word.to_le_bytes();
    Some(())
}

/// Length of the varint that a word begins with, if it ends before the word does.
#[inline(always)]
fn varint_bytes(word: u64) -> Option<usize> {
    let ends = !word & (HIGHEST >> 8);
    (ends != 0).then(|| ends.trailing_zeros() as usize / 8 + 1)
}

/// Returns the word at offset `at` to XOR against, or zero if it extends beyond the `known` decoded bytes.
#[inline(always)]
fn reference(raw: &[u8], at: usize, known: usize) -> u64 {
    if at + WORD_BYTES <= known { word(raw, at) } else { 0 }
}

/// Splits the XOR of two words into a control byte, the number of differing bytes, and those bytes. The control byte
/// also counts the equal bytes that precede them.
#[inline(always)]
fn split(different: u64) -> (u8, usize, u64) {
    let equal = (different | 1 << 63).trailing_zeros() / 8;
    // Counted from the other side, which takes many processors a third of the time.
    let end = 8 - (different | 1).swap_bytes().trailing_zeros() / 8;
    let others = end.saturating_sub(equal);
    ((equal | others << 4) as u8, others as usize, different >> (8 * equal))
}

/// Encodes the entries of a raw block into `place`. Returns the encoded length, or `None` if `place` is too small.
pub(super) fn encode(raw: &[u8], place: &mut [u8]) -> Option<usize> {
    let mut at = 0;
    let mut before = 0;
    let mut length = 0;
    let mut out = 0;
    while at < raw.len() {
        let head = word(raw, at);
        let lsn_bytes = varint_bytes(head >> 8).unwrap_or(WORD_BYTES);
        let control_at = out;
        // Page, LSN and length are in the word then.
        let is_like = head & 0xFF == 0
            && length < 0x80
            && lsn_bytes < WORD_BYTES - 1
            && head >> (8 * (1 + lsn_bytes)) & 0xFF == length as u64;
        out += 1;
        if is_like {
            put_word(place, out, head >> 8)?;
            at = at + lsn_bytes + 2;
            out += lsn_bytes;
        } else {
            let mut input = Input::new(&raw[at..]);
            let page = input.varint().ok()?;
            let lsn = input.varint().ok()?;
            length = usize::try_from(input.varint().ok()?).ok()?;
            at = raw.len() - input.rest().len();
            for number in [page, length as u64, lsn] {
                put_varint_at(place, &mut out, number)?;
            }
        }
        let different = |from: usize| {
            (word(raw, at + from) ^ reference(raw, before + from, at)) & lowest(length.saturating_sub(from))
        };
        let (control, others, bytes) = split(different(0));
        *place.get_mut(control_at)? = control | if is_like { 0 } else { DIFFERS };
        put_word(place, out, bytes)?;
        out += others;
        let mut from = WORD_BYTES;
        while from < length {
            let (control, others, bytes) = split(different(from));
            let [first, rest @ ..] = place.get_mut(out..)?.first_chunk_mut::<{ 1 + WORD_BYTES }>()?;
            *first = control;
            *rest = bytes.to_le_bytes();
            from += WORD_BYTES;
            out = out + 1 + others;
        }
        before = at;
        at += length;
    }
    Some(out)
}

/// Decodes a stored block into `raw`, whose last [`SPARE_BYTES`] are scratch space. Returns `None` if the input is
/// malformed.
pub(super) fn decode(stored: &[u8], raw: &mut [u8]) -> Option<()> {
    let all = raw.len().checked_sub(SPARE_BYTES)?;
    let mut at = 0;
    let mut before = 0;
    let mut length = 0;
    let mut out = 0;
    while out < all {
        let mut control = *stored.get(at)?;
        at += 1;
        if control & DIFFERS == 0 {
            let lsn = word(stored, at);
            let lsn_bytes = varint_bytes(lsn)?;
            put_word(raw, out, lsn << 8)?;
            out += 1 + lsn_bytes;
            *raw.get_mut(out)? = u8::try_from(length).ok()?;
            at += lsn_bytes;
            out += 1;
        } else {
            let mut input = Input::new(stored.get(at..)?);
            let page = input.varint().ok()?;
            let told = input.varint().ok()?;
            let lsn = input.varint().ok()?;
            at = stored.len() - input.rest().len();
            for number in [page, lsn, told] {
                put_varint_at(raw, &mut out, number)?;
            }
            length = usize::try_from(told).ok()?;
        }
        let begin = out;
        out = begin.checked_add(length).filter(|end| *end <= all)?;
        let mut from = 0;
        loop {
            let equal = control % 8;
            let others = usize::from(control >> 4);
            let different = (word(stored, at) & lowest(others)) << (8 * equal);
            // What this writes behind the entry's end is written again.
            put_word(raw, begin + from, reference(raw, before + from, begin) ^ different)?;
            at += others;
            from += WORD_BYTES;
            if from >= length {
                break;
            }
            control = *stored.get(at)?;
            at += 1;
        }
        before = begin;
    }
    (out == all && at == stored.len()).then_some(())
}
