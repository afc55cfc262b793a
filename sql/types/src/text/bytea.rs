//! bytea: the hex and escape formats.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::{grow, grow_escaped, pieces};
use bytes::Bytes;

use super::TextSink;

/// Reads `\x0123`, or text with `\\` and `\ooo`.
pub fn parse_bytea(text: &str) -> Result<Bytes> {
    match text.strip_prefix("\\x") {
        Some(digits) => parse_hex(digits),
        None => parse_escape(text),
    }
}

/// Reads hexadecimal digits, white space between pairs allowed.
pub(crate) fn parse_hex(text: &str) -> Result<Bytes> {
    let invalid = |message: String| SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message);
    let digit = |c: char| c.to_digit(16).ok_or_else(|| invalid(format!("invalid hexadecimal digit: \"{c}\"")));
    let mut bytes = Vec::with_capacity(text.len() / 2);
    let mut characters = text.chars();
    while let Some(first) = characters.next() {
        if matches!(first, ' ' | '\n' | '\t' | '\r') {
            continue;
        }
        let high = digit(first)?;
        let second =
            characters.next().ok_or_else(|| invalid("invalid hexadecimal data: odd number of digits".into()))?;
        bytes.push((high << 4 | digit(second)?) as u8);
    }
    Ok(bytes.into())
}

/// Reads the escape form.
pub(crate) fn parse_escape(text: &str) -> Result<Bytes> {
    let invalid = || SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid input syntax for type bytea");
    let mut bytes = Vec::with_capacity(text.len());
    let mut rest = text.as_bytes();
    while let Some((first, after)) = rest.split_first() {
        rest = after;
        if *first != b'\\' {
            bytes.push(*first);
            continue;
        }
        match *rest {
            [b'\\', ..] => {
                bytes.push(b'\\');
                rest = &rest[1..];
            }
            [a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => {
                bytes.push((a - b'0') << 6 | (b - b'0') << 3 | (c - b'0'));
                rest = &rest[3..];
            }
            _ => return Err(invalid()),
        }
    }
    Ok(bytes.into())
}

/// Appends `\x` and hexadecimal digits. Errors: see [`grow`].
pub fn format_hex(bytes: &[u8], out: &mut impl TextSink) -> Result<()> {
    let _reserved = grow(out, 2 + bytes.len() * 2)?;
    out.push_str("\\x");
    pieces(bytes).try_for_each(|piece| piece.map(|piece| put_hex(piece, out)))
}

/// Appends bytes in the escape format. A backslash is doubled, and bytes for which `is_plain` is false are written as
/// `\ooo`. Fails with the errors of [`grow`].
pub(crate) fn format_escape(bytes: &[u8], is_plain: impl Fn(u8) -> bool, out: &mut impl TextSink) -> Result<()> {
    let width = |byte| if is_plain(byte) { 1 + usize::from(byte == b'\\') } else { 4 };
    let _reserved = grow_escaped(out, bytes, width)?;
    for piece in pieces(bytes) {
        for &byte in piece? {
            match byte {
                b'\\' => out.push_str("\\\\"),
                _ if is_plain(byte) => out.push(char::from(byte)),
                _ => out.push_ascii(&[b'\\', b'0' + (byte >> 6), b'0' + ((byte >> 3) & 7), b'0' + (byte & 7)]),
            }
        }
    }
    Ok(())
}

/// Appends hexadecimal digits.
pub(crate) fn put_hex(bytes: &[u8], out: &mut impl TextSink) {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    let mut pairs = [[0; 2]; 64];
    for chunk in bytes.chunks(pairs.len()) {
        for (pair, byte) in pairs.iter_mut().zip(chunk) {
            *pair = [DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]];
        }
        out.push_ascii(pairs[..chunk.len()].as_flattened());
    }
}
