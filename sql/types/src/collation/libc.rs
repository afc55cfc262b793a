//! The last level of the order of glibc's locales.
//!
//! glibc first compares letters, digits and currency signs, then their accents, and then their case. ICU does the same if it is told
//! to ignore spaces, punctuation and symbols. The ignored characters then break ties: at the first position where two texts differ,
//! such a character sorts before any other, and two of them sort by their code points.

use std::cmp::Ordering;

use crate::text::characters;

/// The weight of every character that the earlier levels have compared. UTF-8 has no such byte.
const COMPARED: u8 = 0xFF;

/// Returns whether the first three levels ignore an ASCII character.
#[inline]
pub(super) fn is_ignored(byte: u8) -> bool {
    !byte.is_ascii_alphanumeric() && byte != b'$'
}

/// Returns the weights of a text at the last level. None of them is zero.
pub(super) fn weights(text: &str) -> impl Iterator<Item = u8> {
    text.char_indices().flat_map(|(at, character)| {
        let is_compared = character == '$' || characters::is_alphanumeric(character);
        let bytes = if is_compared { &[COMPARED] } else { &text.as_bytes()[at..at + character.len_utf8()] };
        bytes.iter().copied()
    })
}

/// Compares two texts that are equal at the earlier levels.
pub(super) fn compare(left: &str, right: &str) -> Ordering {
    weights(left).cmp(weights(right))
}
