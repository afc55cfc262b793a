//! jsonb values and JSON strings as text.

use alluvium_base::error::Result;
use alluvium_base::memory::{grow, grow_escaped, pieces};
use alluvium_base::supervision::poll;

use super::storage::{NUMBER, STRING, damaged};
use super::{Json, JsonRef};
use crate::text::TextSink;

/// The length of the longest string that is tested as a whole for bytes that need attention.
pub(super) const MAX_VERBATIM_BYTES: usize = 256;

/// Appends the document as jsonb prints it: `{"a": 1, "b": [1, 2]}`. Errors: XX001, and those of [`quote`].
pub fn format(value: JsonRef<'_>, out: &mut impl TextSink) -> Result<()> {
    poll()?;
    match value.split_tag() {
        Some((text, STRING)) => quote_stored(text, out),
        Some((digits, NUMBER)) if is_verbatim(digits) => {
            out.push_ascii(digits);
            Ok(())
        }
        _ => format_decoded(value, out),
    }
}

/// Appends any value like [`format()`], after it has decoded the value's top level.
fn format_decoded(value: JsonRef<'_>, out: &mut impl TextSink) -> Result<()> {
    match value.read()? {
        Json::Null => out.push_str("null"),
        Json::Bool(value) => out.push_str(if value { "true" } else { "false" }),
        Json::Number(number) => out.push_str(number),
        Json::String(text) => quote(text, out)?,
        Json::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                format(item, out)?;
            }
            out.push(']');
        }
        Json::Object(map) => {
            out.push('{');
            for (index, (key, item)) in map.entries().enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                quote_stored(key, out)?;
                out.push_str(": ");
                format(item, out)?;
            }
            out.push('}');
        }
    }
    Ok(())
}

/// Appends the document over several lines, as `jsonb_pretty` prints it. Indentation can make it far larger than the document.
pub fn format_pretty(value: JsonRef<'_>, indent: usize, out: &mut String) -> Result<()> {
    alluvium_base::memory::check_value_bytes(out.len())?;
    poll()?;
    let line = |out: &mut String, indent: usize| {
        out.push('\n');
        out.extend(std::iter::repeat_n(' ', indent));
    };
    match value.read()? {
        Json::Array(items) => {
            out.push('[');
            for (index, item) in items.iter().enumerate() {
                if index > 0 {
                    out.push(',');
                }
                line(out, indent + 4);
                format_pretty(item, indent + 4, out)?;
            }
            line(out, indent);
            out.push(']');
        }
        Json::Object(map) => {
            out.push('{');
            for (index, (key, item)) in map.iter().enumerate() {
                if index > 0 {
                    out.push(',');
                }
                line(out, indent + 4);
                quote(key, out)?;
                out.push_str(": ");
                format_pretty(item, indent + 4, out)?;
            }
            line(out, indent);
            out.push('}');
        }
        _ => format(value, out)?,
    }
    Ok(())
}

/// Appends a JSON string literal. Errors: see [`alluvium_base::memory::grow`].
pub fn quote(text: &str, out: &mut impl TextSink) -> Result<()> {
    if is_verbatim(text.as_bytes()) { quote_verbatim(text.as_bytes(), out) } else { quote_escaped(text, out) }
}

/// Appends a string or a key of a document like [`quote`]. Fails with XX001 if it is not UTF-8.
#[inline]
fn quote_stored(text: &[u8], out: &mut impl TextSink) -> Result<()> {
    if is_verbatim(text) {
        return quote_verbatim(text, out);
    }
    quote_escaped(std::str::from_utf8(text).map_err(|_| damaged())?, out)
}

/// Returns whether a string is short, and consists of ASCII characters that need no escape.
#[inline]
fn is_verbatim(text: &[u8]) -> bool {
    const ONES: u64 = u64::from_le_bytes([1; 8]);
    // A subtraction sets the high bit of a byte that is too small. It borrows from the next byte only in that case.
    let is_plain = |word: u64| {
        let equal_to = |byte: u8| (word ^ (ONES * u64::from(byte))).wrapping_sub(ONES);
        let control = word.wrapping_sub(ONES * u64::from(b' '));
        (word | control | equal_to(b'"') | equal_to(b'\\')) & (ONES << 7) == 0
    };
    if let Some(last) = text.last_chunk() {
        text.len() <= MAX_VERBATIM_BYTES
            && is_plain(u64::from_le_bytes(*last))
            && text.as_chunks().0.iter().all(|word| is_plain(u64::from_le_bytes(*word)))
    } else if let (Some(first), Some(last)) = (text.first_chunk(), text.last_chunk()) {
        is_plain(u64::from(u32::from_le_bytes(*first)) << 32 | u64::from(u32::from_le_bytes(*last)))
    } else {
        is_plain(text.iter().fold(ONES * u64::from(b' '), |word, byte| word << 8 | u64::from(*byte)))
    }
}

#[inline]
fn quote_verbatim(text: &[u8], out: &mut impl TextSink) -> Result<()> {
    let _reserved = grow(out, text.len())?;
    out.push_str("\"");
    out.push_ascii(text);
    out.push_str("\"");
    Ok(())
}

/// Appends any string like [`quote`], and examines it byte by byte.
#[inline(never)]
pub(super) fn quote_escaped(text: &str, out: &mut impl TextSink) -> Result<()> {
    let short = |byte: u8| match byte {
        b'"' | b'\\' => Some(char::from(byte)),
        b'\n' => Some('n'),
        b'\r' => Some('r'),
        b'\t' => Some('t'),
        0x08 => Some('b'),
        0x0C => Some('f'),
        _ => None,
    };
    let is_plain = |byte: u8| byte >= b' ' && byte != b'"' && byte != b'\\';
    let width = |byte| if is_plain(byte) { 1 } else { short(byte).map_or(6, |_| 2) };
    let _reserved = grow_escaped(out, text.as_bytes(), width)?;
    out.push('"');
    let mut written = 0;
    let mut read = 0;
    for piece in pieces(text.as_bytes()) {
        let piece = piece?;
        for (at, &byte) in (read..).zip(piece).filter(|(_, byte)| !is_plain(**byte)) {
            out.push_str(&text[written..at]);
            written = at + 1;
            match short(byte) {
                Some(letter) => {
                    out.push('\\');
                    out.push(letter);
                }
                None => {
                    out.push_str("\\u00");
                    crate::text::put_hex(&[byte], out);
                }
            }
        }
        read += piece.len();
    }
    out.push_str(&text[written..]);
    out.push('"');
    Ok(())
}
