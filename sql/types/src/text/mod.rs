//! Values as text: what PostgreSQL's input functions accept and its output functions print.

mod array;
mod bytea;
pub(crate) mod characters;
pub(crate) mod digits;
pub mod encoding;
mod floats;
mod identifiers;
pub mod keywords;
mod names;
mod numbers;
mod output;
mod plain;
mod range;
mod record;
mod sink;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
pub use array::{format_array, format_record, parse_array};
pub(crate) use bytea::{format_escape, parse_escape, parse_hex, put_hex};
pub use bytea::{format_hex, parse_bytea};
pub use digits::put_integer;
pub use floats::{format_float4, format_float8};
pub(crate) use identifiers::split_outside_quotes;
pub use identifiers::{ObjectName, quoted_identifier, split_identifiers, split_qualified_name};
pub use names::{find_object, find_type, format_type_oid, quote_identifier, type_by_name, type_of_oid};
pub use numbers::{parse_float4, parse_float8, parse_integer};
pub(crate) use numbers::{parse_oid, parse_unsigned};
pub use output::{encode, format, to_string, verbatim};
pub use plain::push_plain;
pub use sink::{Scratch, TextSink};

use super::data_type::custom;
use super::numeric::Numeric;
use super::scalars::money;
use super::{BaseType, BitString, DataType, Datum, Inet, datetime, json};
use crate::functions::ValueContext;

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
pub fn parse(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let value = parse_bare(text, data_type, context)?;
    value.poll_if_large()?;
    if data_type.modifier < 0 { Ok(value) } else { super::cast::apply_modifier(value, data_type, false) }
}

/// Reads a number with `parse`, also if it has underscores or a prefix such as `0x`. Errors quote the text as it was given.
#[inline]
pub(crate) fn parse_number<T>(text: &str, parse: impl Fn(&str) -> Result<T>) -> Result<T> {
    parse(text).or_else(|error| match numbers::plain_decimal(text) {
        Some(plain) => {
            parse(&plain).map_err(|error| SqlError::new(error.state(), error.message().replace(&plain, text)))
        }
        None => Err(error),
    })
}

fn parse_bare(text: &str, data_type: DataType, context: &ValueContext) -> Result<Datum> {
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
    if let Some(uuid) = plain::uuid(text.as_bytes()) {
        return Ok(uuid);
    }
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
