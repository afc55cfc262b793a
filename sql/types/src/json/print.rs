//! jsonb values and JSON strings as text.

use alluvium_base::error::Result;
use alluvium_base::memory::{grow_escaped, pieces};
use alluvium_base::supervision::poll;

use super::{Json, JsonRef};
use crate::text::TextSink;

/// Appends the document as jsonb prints it: `{"a": 1, "b": [1, 2]}`. Errors: XX001, and those of [`quote`].
pub fn format(value: JsonRef<'_>, out: &mut impl TextSink) -> Result<()> {
    poll()?;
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
            for (index, (key, item)) in map.iter().enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                quote(key, out)?;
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
