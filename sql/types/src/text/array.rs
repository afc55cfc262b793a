//! Arrays, the catalog's vectors, and records.

use std::fmt::Write;
use std::num::IntErrorKind;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;

use super::{format, is_blank, parse};
use crate::functions::ValueContext;
use crate::{Array, BaseType, DataType, Datum, Parts, Record};

/// Longest text of an array or a record, in bytes: as long as a row may be. Quotes double with each level of nesting, so
/// that a short statement can ask for any length. Tests have a lower limit, because they run without optimisation.
const MAX_NESTED_BYTES: usize = if cfg!(test) { 1 << 20 } else { crate::MAX_ROW_BYTES };

fn malformed(text: &str, detail: &str) -> SqlError {
    let error = SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("malformed array literal: \"{text}\""));
    error.with_detail(detail)
}

/// Parses an array such as `{1,NULL,"a b"}`. Braces are nested for more dimensions, and bounds may precede them, as in
/// `[0:1]={1,2}`.
pub fn parse_array(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let element = data_type.element().unwrap_or(data_type);
    let mut rest = text.trim_matches(is_blank);
    let mut bounds = Vec::new();
    while let Some(after) = rest.strip_prefix('[') {
        let missing = || malformed(text, "Missing array dimension value.");
        let (inside, after) = after.split_once(']').ok_or_else(missing)?;
        let (lower, upper) = inside.split_once(':').unwrap_or(("1", inside));
        let number = |part: &str| {
            part.trim_matches(is_blank).parse::<i32>().map_err(|error| match error.kind() {
                IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => {
                    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "array bound is out of integer range")
                }
                _ => missing(),
            })
        };
        let lower = number(lower)?;
        let upper = number(upper)?;
        if upper < lower {
            let message = "upper bound cannot be less than lower bound";
            return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
        }
        if upper == i32::MAX {
            let message = format!("array upper bound is too large: {upper}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        bounds.push(((i64::from(upper) - i64::from(lower) + 1) as u32, lower));
        rest = after.trim_start_matches(is_blank);
    }
    if !bounds.is_empty() {
        rest = rest
            .strip_prefix('=')
            .ok_or_else(|| malformed(text, "Missing \"=\" after array dimensions."))?
            .trim_start_matches(is_blank);
    }
    if !rest.starts_with('{') {
        let detail = match bounds.is_empty() {
            true => "Array value must start with \"{\" or dimension information.",
            false => "Array contents must start with \"{\".",
        };
        return Err(malformed(text, detail));
    }
    let mut parser =
        Parser { text, rest, element, context, elements: Parts::default(), lengths: Vec::new(), leaf_depth: None };
    parser.list(0)?;
    if !parser.rest.trim_matches(is_blank).is_empty() {
        return Err(malformed(text, "Junk after closing right brace."));
    }
    let Parser { elements, lengths, .. } = parser;
    if elements.is_empty() && bounds.is_empty() {
        return Ok(elements.into_list(element));
    }
    let lengths: Vec<u32> = lengths.into_iter().map(|length| length.unwrap_or(0)).collect();
    let dimensions = match bounds.is_empty() {
        true => lengths.iter().map(|length| (*length, 1)).collect(),
        false if bounds.iter().map(|bound| bound.0).eq(lengths.iter().copied()) => bounds,
        false => return Err(malformed(text, "Specified array dimensions do not match array contents.")),
    };
    elements.into_array(element, dimensions)
}

struct Parser<'a> {
    text: &'a str,
    rest: &'a str,
    element: DataType,
    context: &'a ValueContext,
    elements: Parts,
    /// Length of each dimension, once its first list is complete.
    lengths: Vec<Option<u32>>,
    /// Depth of the lists that hold elements.
    leaf_depth: Option<usize>,
}

impl<'a> Parser<'a> {
    fn malformed(&self, detail: &str) -> SqlError {
        malformed(self.text, detail)
    }

    /// Parses a list from its `{` to its `}`.
    fn list(&mut self, depth: usize) -> Result<()> {
        if depth >= Array::MAX_DIMENSIONS {
            let message = "number of array dimensions exceeds the maximum allowed (6)";
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        if self.lengths.len() <= depth {
            self.lengths.push(None);
        }
        self.rest = self.rest[1..].trim_start_matches(is_blank);
        let mut count = 0u32;
        if let Some(after) = self.rest.strip_prefix('}') {
            self.rest = after;
            return self.close(depth, count);
        }
        loop {
            if self.rest.starts_with('{') {
                if self.leaf_depth.is_some_and(|leaf| leaf <= depth) {
                    return Err(self.ragged());
                }
                self.list(depth + 1)?;
            } else {
                if self.leaf_depth.is_some_and(|leaf| leaf != depth) || self.lengths.len() > depth + 1 {
                    return Err(self.ragged());
                }
                self.leaf_depth = Some(depth);
                let element = self.item()?;
                self.elements.push(element)?;
            }
            count += 1;
            self.rest = self.rest.trim_start_matches(is_blank);
            match self.rest.chars().next() {
                Some(found) if found == self.element.delimiter() => {
                    self.rest = self.rest[1..].trim_start_matches(is_blank);
                    if self.rest.starts_with('}') {
                        return Err(self.unexpected('}'));
                    }
                }
                Some('}') => {
                    self.rest = &self.rest[1..];
                    return self.close(depth, count);
                }
                Some(_) if self.leaf_depth == Some(depth) => return Err(self.misquoted()),
                Some(other) => return Err(self.unexpected(other)),
                None => return Err(self.malformed("Unexpected end of input.")),
            }
        }
    }

    fn close(&mut self, depth: usize, count: u32) -> Result<()> {
        match self.lengths[depth].replace(count) {
            Some(before) if before != count => Err(self.ragged()),
            _ => Ok(()),
        }
    }

    fn misquoted(&self) -> SqlError {
        self.malformed("Incorrectly quoted array element.")
    }

    fn ragged(&self) -> SqlError {
        self.malformed("Multidimensional arrays must have sub-arrays with matching dimensions.")
    }

    fn unexpected(&self, character: char) -> SqlError {
        self.malformed(&format!("Unexpected \"{character}\" character."))
    }

    fn item(&mut self) -> Result<Datum> {
        let mut value = String::new();
        let quoted = self.rest.starts_with('"');
        if quoted {
            let mut characters = self.rest[1..].char_indices();
            loop {
                match characters.next() {
                    Some((at, '"')) => {
                        self.rest = &self.rest[at + 2..];
                        break;
                    }
                    Some((_, '\\')) => match characters.next() {
                        Some((_, escaped)) => value.push(escaped),
                        None => return Err(self.malformed("Unexpected end of input.")),
                    },
                    Some((_, character)) => value.push(character),
                    None => return Err(self.malformed("Unexpected end of input.")),
                }
            }
        } else {
            let mut characters = self.rest.char_indices();
            let mut kept = 0;
            let mut escaped = false;
            let end = loop {
                match characters.next() {
                    Some((at, found)) if found == '}' || found == self.element.delimiter() => break at,
                    Some((_, '{')) => return Err(self.unexpected('{')),
                    Some((_, '"')) => return Err(self.misquoted()),
                    Some((_, '\\')) => match characters.next() {
                        Some((_, character)) => {
                            value.push(character);
                            kept = value.len();
                            escaped = true;
                        }
                        None => return Err(self.malformed("Unexpected end of input.")),
                    },
                    Some((_, character)) => {
                        value.push(character);
                        if !character.is_ascii_whitespace() {
                            kept = value.len();
                        }
                    }
                    None => return Err(self.malformed("Unexpected end of input.")),
                }
            };
            self.rest = &self.rest[end..];
            value.truncate(kept);
            if value.is_empty() && !escaped {
                let next = self.rest.chars().next().unwrap_or('}');
                return Err(self.unexpected(next));
            }
            if value.eq_ignore_ascii_case("null") && !escaped {
                return Ok(Datum::Null);
            }
        }
        parse(&value, self.element, self.context)
    }
}

/// Appends an array whose elements are of a type. Fails with 54000 for text longer than `MAX_NESTED_BYTES`.
pub fn format_array(array: &Array, element: DataType, context: &ValueContext, out: &mut String) -> Result<()> {
    if array.dimensions.is_empty() {
        out.push_str("{}");
        return Ok(());
    }
    if array.dimensions.iter().any(|(_, lower)| *lower != 1) {
        for (length, lower) in &array.dimensions {
            let _ = write!(out, "[{lower}:{}]", i64::from(*lower) + i64::from(*length) - 1);
        }
        out.push('=');
    }
    let mut elements = array.elements.iter();
    put_list(&array.dimensions, &mut elements, element, context, out)
}

fn put_list<'d>(
    dimensions: &[(u32, i32)],
    elements: &mut impl Iterator<Item = &'d Datum>,
    element: DataType,
    context: &ValueContext,
    out: &mut String,
) -> Result<()> {
    let Some(((length, _), inner)) = dimensions.split_first() else { return Ok(()) };
    out.push('{');
    for index in 0..*length {
        if index > 0 {
            out.push(element.delimiter());
        }
        if !inner.is_empty() {
            put_list(inner, elements, element, context, out)?;
            continue;
        }
        match elements.next() {
            None | Some(Datum::Null) => out.push_str("NULL"),
            Some(value) => put_quoted(value, element, context, out)?,
        }
    }
    out.push('}');
    Ok(())
}

fn put_quoted(value: &Datum, element: DataType, context: &ValueContext, out: &mut String) -> Result<()> {
    poll()?;
    let start = out.len();
    format(value, element, context, out)?;
    let special = |byte: u8| {
        matches!(byte, b'"' | b'\\' | b'{' | b'}' | b'\x0b')
            || byte == element.delimiter() as u8
            || byte.is_ascii_whitespace()
    };
    let text = &out[start..];
    if !text.is_empty() && !text.eq_ignore_ascii_case("null") && !text.bytes().any(special) {
        return Ok(());
    }
    check_nested(out)?;
    let text = out.split_off(start);
    out.push('"');
    for character in text.chars() {
        if matches!(character, '"' | '\\') {
            out.push('\\');
        }
        out.push(character);
    }
    out.push('"');
    Ok(())
}

pub(super) fn check_nested(text: &str) -> Result<()> {
    if text.len() <= MAX_NESTED_BYTES {
        return alluvium_base::memory::check_value_bytes(text.len());
    }
    let message = format!("text of nested rows and arrays exceeds the limit of {MAX_NESTED_BYTES} bytes");
    Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message))
}

/// Appends a record as text, such as `(1,,"a b")`. Fails with 54000 for text longer than `MAX_NESTED_BYTES`.
pub fn format_record(record: &Record, context: &ValueContext, out: &mut String) -> Result<()> {
    let shown = context.shown_row(record)?;
    let record = shown.as_deref().unwrap_or(record);
    out.push('(');
    for (index, (item, data_type)) in record.fields().enumerate() {
        if index > 0 {
            out.push(',');
        }
        if item.is_null() {
            continue;
        }
        poll()?;
        let start = out.len();
        format(item, data_type, context, out)?;
        let special =
            |byte: u8| matches!(byte, b'"' | b'\\' | b'(' | b')' | b',' | b'\x0b') || byte.is_ascii_whitespace();
        if out.len() > start && !out[start..].bytes().any(special) {
            continue;
        }
        check_nested(out)?;
        let text = out.split_off(start);
        out.push('"');
        for character in text.chars() {
            if matches!(character, '"' | '\\') {
                out.push(character);
            }
            out.push(character);
        }
        out.push('"');
    }
    out.push(')');
    Ok(())
}

/// Parses an `int2vector` or `oidvector`, which is a list of numbers separated by blanks. Subscripts start at 0.
pub(super) fn parse_vector(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let element = data_type.element().unwrap_or(DataType::new(BaseType::Oid));
    let elements = text.split_ascii_whitespace().map(|item| parse(item, element, context));
    Ok(Parts::collect(elements)?.into_vector(element))
}

pub(super) fn format_vector(array: &Array, context: &ValueContext, out: &mut String) -> Result<()> {
    for (index, item) in array.elements.iter().enumerate() {
        if index > 0 {
            out.push(' ');
        }
        format(item, array.element, context, out)?;
    }
    Ok(())
}
