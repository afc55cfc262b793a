//! Values as text: what PostgreSQL's input functions accept and its output functions print.

mod array;
mod bytea;
pub mod encoding;
pub mod keywords;
mod names;
mod numbers;
mod range;
mod record;
#[cfg(test)]
mod tests;

use std::fmt::Write;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
pub use array::{format_array, format_record, parse_array};
pub(crate) use bytea::{format_escape, parse_escape, parse_hex, put_hex};
pub use bytea::{format_hex, parse_bytea};
pub use names::{format_type_oid, quote_identifier, split_qualified_name, type_by_name, type_of_oid};
pub use numbers::{format_float4, format_float8, parse_float4, parse_float8, parse_integer};

use super::data_type::custom;
use super::numeric::Numeric;
use super::scalars::money;
use super::{BaseType, BitString, DataType, Datum, Inet, datetime, json};
use crate::functions::EvalContext;

/// Longest name, in bytes.
pub const MAX_NAME_BYTES: usize = 63;

/// White space around the parts of an array, a row or a range.
fn is_blank(character: char) -> bool {
    character.is_ascii_whitespace() || character == '\x0b'
}

/// 22P02 `invalid input syntax for type …`.
#[cold]
pub fn invalid_input(type_name: &str, text: &str) -> SqlError {
    let message = format!("invalid input syntax for type {type_name}: \"{text}\"");
    SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
}

/// Parses a value as the type's input function does. The modifier is applied as on assignment, so text that is too long
/// for `varchar(n)` fails with 22001. For an explicit cast, which truncates, parse with the bare type and then cast.
pub fn parse(text: &str, data_type: DataType, context: &EvalContext) -> Result<Datum> {
    let value = parse_bare(text, data_type, context)?;
    value.poll_if_large()?;
    if data_type.modifier < 0 { Ok(value) } else { super::cast::apply_modifier(value, data_type, false) }
}

/// Reads a number with `parse`, also if it has underscores or a prefix such as `0x`. Errors quote the text as it was given.
#[inline]
fn parse_number<T>(text: &str, parse: impl Fn(&str) -> Result<T>) -> Result<T> {
    parse(text).or_else(|error| match numbers::plain_decimal(text) {
        Some(plain) => {
            parse(&plain).map_err(|error| SqlError::new(error.state(), error.message().replace(&plain, text)))
        }
        None => Err(error),
    })
}

fn parse_bare(text: &str, data_type: DataType, context: &EvalContext) -> Result<Datum> {
    use BaseType::*;
    if data_type.array {
        return parse_array(text, data_type, context);
    }
    let name = || data_type.base.info().sql_name;
    Ok(match data_type.base {
        Int4 => Datum::Int4(parse_number(text, |text| parse_integer(text, name()))?),
        Int8 => Datum::Int8(parse_number(text, |text| parse_integer(text, name()))?),
        Int2 => Datum::Int2(parse_number(text, |text| parse_integer(text, name()))?),
        Text | Varchar | Unknown | PgNodeTree | Refcursor | Cstring => Datum::Text(checked(text)?.into()),
        Bpchar => Datum::Bpchar(checked(text)?.into()),
        Citext => Datum::Citext(checked(text)?.into()),
        Hstore => Datum::Jsonb(super::scalars::hstore::parse(checked(text)?)?),
        Name => Datum::Text(truncate_name(checked(text)?).into()),
        InternalChar => Datum::Text(single_character(checked(text)?).into()),
        Bool => Datum::Bool(parse_bool(text)?),
        Numeric => Datum::Numeric(parse_number(text, self::Numeric::parse)?),
        Float8 => Datum::Float8(parse_float8(text)?),
        Float4 => Datum::Float4(parse_float4(text)?),
        Bytea => Datum::Bytea(parse_bytea(text)?),
        Tid => Datum::Bytea(super::scalars::tid::parse(text, context)?),
        Date => Datum::Date(datetime::parse_date(text, context)?),
        Time => Datum::Time(datetime::parse_time(text, context)?),
        Timestamp => Datum::Timestamp(datetime::parse_timestamp(text, context)?),
        Timestamptz => Datum::Timestamptz(datetime::parse_timestamptz(text, context)?),
        Interval => {
            Datum::Interval(datetime::parse_interval(text, context.formats.now().interval_style, data_type.modifier)?)
        }
        Uuid => Datum::Uuid(parse_uuid(text)?),
        Json => {
            json::validate(checked(text)?)?;
            Datum::Json(text.into())
        }
        Jsonpath => Datum::text(super::jsonpath::parse(checked(text)?)?.text()?),
        Jsonb => Datum::Jsonb(json::parse_jsonb(checked(text)?)?),
        Oid => Datum::Oid(numbers::parse_oid(text, "oid")?),
        Xid => Datum::Oid(numbers::parse_oid(text, "xid")?),
        Regclass | Regtype | Regproc | Regprocedure | Regoper | Regoperator | Regnamespace | Regrole | Regconfig
        | Regdictionary => Datum::Oid(names::parse_object(text, data_type.base, context)?),
        PgLsn => Datum::PgLsn(text.parse::<alluvium_storage::Lsn>().map_err(|_| invalid_input("pg_lsn", text))?.0),
        OidVector | Int2Vector => array::parse_vector(text, data_type, context)?,
        Timetz => {
            let (us, west) = datetime::parse_timetz(text, context)?;
            Datum::Timetz(us, west)
        }
        Inet | Cidr => Datum::Inet(Arc::new(self::Inet::parse(text, data_type.base == Cidr)?)),
        Money => Datum::Money(money::parse(text)?),
        Bit | Varbit => Datum::Bits(Arc::new(BitString::parse(text)?)),
        Enum => custom::parse_label(text, data_type, context)?,
        Int4Range | Int8Range | NumRange | DateRange | TsRange | TstzRange | Int4Multirange | Int8Multirange
        | NumMultirange | DateMultirange | TsMultirange | TstzMultirange | Range | Multirange => {
            range::parse_ranges(text, data_type, context)?
        }
        Void => Datum::Null,
        Record if data_type.custom != 0 => record::parse_record(text, data_type, context)?,
        Record => return Err(SqlError::unsupported("input of anonymous composite types")),
        base if let Some(of) = base.extension() => of.datum((of.input)(text, context)?),
        // Pseudo-types.
        _ => {
            let message = format!("cannot accept a value of type {}", name());
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message));
        }
    })
}

/// Returns the text, or an error if it contains a zero byte.
fn checked(text: &str) -> Result<&str> {
    if text.as_bytes().contains(&0) {
        let message = "invalid byte sequence for encoding \"UTF8\": 0x00";
        return Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message));
    }
    Ok(text)
}

/// `"char"` input: the first byte, which may be written as a backslash and three octal digits. It is kept as the character
/// of that number.
pub fn single_character(text: &str) -> String {
    let octal = text.strip_prefix('\\').filter(|digits| digits.len() == 3);
    match octal.and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
        Some(0) => String::new(),
        Some(code) => char::from(code).to_string(),
        None => text.bytes().take(1).map(char::from).collect(),
    }
}

/// Truncates a name to the maximum identifier length.
pub fn truncate_name(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_NAME_BYTES)]
}

pub fn parse_bool(text: &str) -> Result<bool> {
    let word = text.trim_matches(|c: char| c.is_ascii_whitespace()).to_ascii_lowercase();
    let prefix_of = |full: &str| !word.is_empty() && full.starts_with(word.as_str());
    match word.as_str() {
        "1" | "on" => Ok(true),
        "0" | "of" | "off" => Ok(false),
        _ if prefix_of("true") || prefix_of("yes") => Ok(true),
        _ if prefix_of("false") || prefix_of("no") => Ok(false),
        _ => Err(invalid_input("boolean", text)),
    }
}

/// Parses a UUID of 32 hexadecimal digits. A hyphen may follow any group of four digits, and braces may enclose the
/// whole.
fn parse_uuid(text: &str) -> Result<[u8; 16]> {
    let invalid = || invalid_input("uuid", text);
    let bare = match text.strip_prefix('{') {
        Some(rest) => rest.strip_suffix('}').ok_or_else(invalid)?,
        None => text,
    };
    let mut uuid = [0u8; 16];
    let mut digits = 0usize;
    let mut after_hyphen = false;
    for byte in bare.bytes() {
        if byte == b'-' && digits > 0 && digits < 32 && digits.is_multiple_of(4) && !after_hyphen {
            after_hyphen = true;
            continue;
        }
        after_hyphen = false;
        let value = (byte as char).to_digit(16).filter(|_| digits < 32).ok_or_else(invalid)?;
        uuid[digits / 2] = uuid[digits / 2] << 4 | value as u8;
        digits += 1;
    }
    if digits == 32 && !after_hyphen { Ok(uuid) } else { Err(invalid()) }
}

/// The text of a long value that [`format()`] would only copy.
#[inline]
pub fn long_text(value: &Datum) -> Option<&str> {
    let (Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text)) = value else {
        return None;
    };
    (text.len() >= alluvium_base::memory::LARGE_BYTES).then_some(&**text)
}

/// Appends a value as the type's output function prints it. NULL appends nothing. Fails with 54000 where the text is
/// too long, 53200 where there is no memory for it, and the error of an interrupt.
pub fn format(value: &Datum, data_type: DataType, context: &EvalContext, out: &mut String) -> Result<()> {
    match value {
        Datum::Null => {}
        Datum::Int4(value) => put_integer((*value).into(), out),
        Datum::Int8(value) => put_integer(*value, out),
        // A byte that is no ASCII character.
        Datum::Text(text) if data_type.base == BaseType::InternalChar && !text.is_ascii() => {
            text.chars().for_each(|byte| out.push_str(&format!("\\{:03o}", byte as u32 & 0xFF)));
        }
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => {
            let _reserved = alluvium_base::memory::grow(out, text.len())?;
            out.push_str(text);
        }
        Datum::Bool(value) => out.push(if *value { 't' } else { 'f' }),
        Datum::Int2(value) => put_integer((*value).into(), out),
        Datum::Float4(value) => format_float4(*value, context.formats.now().extra_float_digits, out),
        Datum::Float8(value) => format_float8(*value, context.formats.now().extra_float_digits, out),
        Datum::Numeric(value) => {
            let _ = write!(out, "{value}");
        }
        Datum::Bytea(key) if data_type.base == BaseType::Tid => super::scalars::tid::format(key, out),
        Datum::Bytea(bytes) if context.formats.now().escapes_bytea => {
            format_escape(bytes, |byte| matches!(byte, b' '..=b'~'), out)?
        }
        Datum::Bytea(bytes) => format_hex(bytes, out)?,
        Datum::Date(days) => datetime::format_date(*days, context.date_style(), out),
        Datum::Time(us) => datetime::format_time(*us, out),
        Datum::Timestamp(us) => datetime::format_timestamp(*us, context.date_style(), out),
        Datum::Timestamptz(us) => datetime::format_timestamptz(*us, &context.time_zone(), context.date_style(), out),
        Datum::Interval(value) => datetime::format_interval(value, context.formats.now().interval_style, out),
        Datum::Uuid(value) => {
            let mut buffer = uuid::Uuid::encode_buffer();
            out.push_str(uuid::Uuid::from_bytes(*value).hyphenated().encode_lower(&mut buffer));
        }
        Datum::Jsonb(value) if data_type.base == BaseType::Hstore => super::scalars::hstore::format(value.root(), out)?,
        Datum::Jsonb(value) => json::format(value.root(), out)?,
        Datum::Oid(oid) => names::format_object(*oid, data_type.base, context, out),
        Datum::PgLsn(lsn) => {
            let _ = write!(out, "{}", alluvium_storage::Lsn(*lsn));
        }
        Datum::Timetz(us, west) => datetime::format_timetz(*us, *west, out),
        Datum::Inet(value) => value.format(data_type.base == BaseType::Cidr, out),
        Datum::Extension(value) => (value.of.output)(&value.bytes, context, out),
        Datum::Collated(collated) => out.push_str(collated.value.as_str().unwrap_or_default()),
        Datum::Money(cents) => money::format(*cents, out),
        Datum::Bits(value) => value.format(out)?,
        Datum::Enum(position) => out.push_str(&custom::label(*position, data_type.base_oid(), context)),
        Datum::Range(ranges) => range::format_ranges(ranges, data_type, context, out)?,
        Datum::Array(array)
            if matches!(data_type.base, BaseType::OidVector | BaseType::Int2Vector) && !data_type.array =>
        {
            array::format_vector(array, context, out)?;
        }
        Datum::Array(array) => format_array(array, data_type.element().unwrap_or(array.element), context, out)?,
        Datum::Record(record) => format_record(record, context, out)?,
    }
    Ok(())
}

/// The value's text in a string of its own. Errors: see `format`.
pub fn to_string(value: &Datum, data_type: DataType, context: &EvalContext) -> Result<String> {
    let mut out = String::new();
    format(value, data_type, context, &mut out)?;
    Ok(out)
}

/// Appends an integer in decimal, faster than `write!` does.
pub fn put_integer(value: i64, out: &mut String) {
    let mut buffer = [0u8; 20];
    let mut start = 20;
    let mut rest = value.unsigned_abs();
    loop {
        start -= 1;
        buffer[start] = b'0' + (rest % 10) as u8;
        rest /= 10;
        if rest == 0 {
            break;
        }
    }
    if value < 0 {
        out.push('-');
    }
    // The mask tells the compiler that each character takes one byte.
    out.extend(buffer[start..].iter().map(|digit| char::from(digit & 0x7f)));
}
