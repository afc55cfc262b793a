//! The mapping of SQL identifiers and values to XML (SQL:2008 part 14, sections 9.1 and 9.8), and the escapes of text.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory;
use xmlparser::XmlCharExt;

use super::declaration;
use crate::functions::ValueContext;
use crate::functions::documents::json_build::plain;
use crate::functions::strings::binary_string::encode_base64;
use crate::{BaseType, DataType, Datum, text};

/// The context of a text within XML, which decides the characters that are escaped. The spellings are those of
/// PostgreSQL.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Place {
    /// An SQL value as content.
    Value,
    /// A text node within an element that XPath has found.
    Node,
    /// The argument of `xmltext`.
    Text,
    /// An attribute's value, in ASCII.
    Attribute,
    /// An attribute's value within an element that XPath has found.
    NodeAttribute,
}

/// The number of bytes of plain text between two interrupt checks.
const POLL_BYTES: usize = 1 << 16;

/// Appends a text within the limits of memory and of the size of values.
pub(super) fn append(out: &mut String, text: &str) -> Result<()> {
    memory::check_value_bytes(out.len() + text.len())?;
    let _reserved = memory::grow(out, text.len())?;
    out.push_str(text);
    Ok(())
}

/// Appends a text with its markup characters as references.
pub(super) fn escape(text: &str, place: Place, out: &mut String) -> Result<()> {
    let is_special = |c: char| {
        matches!(c, '&' | '<' | '>' | '\r')
            || place == Place::Text && c == '"'
            || matches!(place, Place::Attribute | Place::NodeAttribute) && matches!(c, '"' | '\n' | '\t')
            || place == Place::Attribute && !c.is_ascii()
    };
    let mut start = 0;
    for (at, c) in text.char_indices().filter(|(at, c)| is_special(*c) || at % POLL_BYTES < 4 && *at >= POLL_BYTES) {
        alluvium_base::supervision::poll()?;
        if !is_special(c) {
            continue;
        }
        append(out, &text[start..at])?;
        start = at + c.len_utf8();
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\r' if place == Place::Value => out.push_str("&#x0d;"),
            _ if c.is_ascii() => _ = write!(out, "&#{};", u32::from(c)),
            _ => _ = write!(out, "&#x{:X};", u32::from(c)),
        }
    }
    append(out, &text[start..])
}

/// The XML name of an identifier. The name of a column (`is_column`) also loses all colons and a leading `xml`.
pub fn name_of_identifier(identifier: &str, is_column: bool) -> String {
    let mut name = String::new();
    for (at, c) in identifier.char_indices() {
        let is_reserved = is_column && identifier.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("xml"));
        let is_kept = match c {
            ':' => at > 0 && !is_column,
            '_' => !identifier[at..].starts_with("_x"),
            _ if at == 0 => c.is_xml_name_start() && !is_reserved,
            _ => c.is_xml_name(),
        };
        if is_kept { name.push(c) } else { _ = write!(name, "_x{:04X}_", u32::from(c)) }
    }
    name
}

/// Appends a non-NULL value as XML content. The text is escaped if `escapes` is set. The elements of an array are
/// always escaped.
pub(super) fn write_value(
    context: &ValueContext,
    value: &Datum,
    data_type: DataType,
    escapes: bool,
    out: &mut String,
) -> Result<()> {
    let text = match value {
        Datum::Array(array) => {
            for element in array.elements.iter().filter(|element| !element.is_null()) {
                alluvium_base::supervision::descend()?;
                out.push_str("<element>");
                write_value(context, element, array.element, true, out)?;
                out.push_str("</element>");
            }
            return Ok(());
        }
        Datum::Extension(of) if of.of.info.base == BaseType::Xml => {
            let mut printed = String::new();
            declaration::print(super::text(value)?, &mut printed);
            return append(out, &printed);
        }
        Datum::Bytea(bytes) => return write_binary(bytes, context.formats.now().xml_binary_is_hex, out),
        Datum::Bool(value) => value.to_string(),
        Datum::Date(i32::MIN | i32::MAX) => return Err(infinite("date")),
        Datum::Timestamp(i64::MIN | i64::MAX) | Datum::Timestamptz(i64::MIN | i64::MAX) => {
            return Err(infinite("timestamp"));
        }
        Datum::Date(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => plain(context, value, data_type)?,
        _ => text::to_string(value, data_type, context)?,
    };
    if escapes { escape(&text, Place::Value, out) } else { append(out, &text) }
}

fn infinite(kind: &str) -> SqlError {
    SqlError::new(SqlState::new("22008"), format!("{kind} out of range"))
        .with_detail(format!("XML does not support infinite {kind} values."))
}

fn write_binary(bytes: &[u8], is_hex: bool, out: &mut String) -> Result<()> {
    /// The number of input bytes that encode to a line of 72 characters.
    const LINE_BYTES: usize = 54;
    for (at, line) in bytes.chunks(LINE_BYTES).enumerate() {
        if is_hex {
            append(out, &line.iter().map(|byte| format!("{byte:02X}")).collect::<String>())?;
        } else {
            out.push_str(if at > 0 { "\r\n" } else { "" });
            append(out, &encode_base64(line)?)?;
        }
    }
    Ok(())
}
