//! The output functions of all types.
//!
//! The variant of a datum selects its function, and the settings are read for each value. Nothing is decided when a portal
//! is bound, because a setting can change between two fetches, and even between two rows.

use std::fmt::Write;

use alluvium_base::error::Result;
use alluvium_base::memory::grow;

use super::encoding::Encoding;
use super::{
    TextSink, array, format_array, format_escape, format_float4, format_float8, format_hex, format_record, names,
    put_integer, range,
};
use crate::data_type::custom;
use crate::functions::ValueContext;
use crate::scalars::{hstore, money, tid};
use crate::{BaseType, DataType, Datum, datetime, json};

/// Returns the text of a value that [`format()`] would only copy.
#[inline]
pub fn verbatim(value: &Datum, data_type: DataType) -> Option<&str> {
    match value {
        Datum::Text(text) if data_type.base == BaseType::InternalChar && !text.is_ascii() => None,
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => Some(text),
        _ => None,
    }
}

/// Appends a value as the type's output function prints it. NULL appends nothing. Fails with 54000 where the text is
/// too long, 53200 where there is no memory for it, and the error of an interrupt.
pub fn format(value: &Datum, data_type: DataType, context: &ValueContext, out: &mut String) -> Result<()> {
    put(value, data_type, context, out)
}

/// The value's text in a string of its own. Errors: see `format`.
pub fn to_string(value: &Datum, data_type: DataType, context: &ValueContext) -> Result<String> {
    let mut out = String::new();
    format(value, data_type, context, &mut out)?;
    Ok(out)
}

/// Appends the text of a value to a message, in the given encoding. Fails like [`format()`], and with 22P05 for a character
/// that the encoding lacks. After an error, `out` may hold a part of the text.
pub fn encode(
    value: &Datum,
    data_type: DataType,
    encoding: Encoding,
    context: &ValueContext,
    out: &mut Vec<u8>,
) -> Result<()> {
    let start = out.len();
    put(value, data_type, context, out)?;
    if encoding.is_foreign() && !out[start..].is_ascii() {
        let text = std::str::from_utf8(&out[start..]).expect("output functions write UTF-8");
        let converted = encoding.encode(text)?.into_owned();
        out.truncate(start);
        let _reserved = grow(out, converted.len())?;
        out.extend_from_slice(&converted);
    }
    Ok(())
}

fn put(value: &Datum, data_type: DataType, context: &ValueContext, out: &mut impl TextSink) -> Result<()> {
    match value {
        Datum::Null => {}
        Datum::Int4(value) => put_integer((*value).into(), out),
        Datum::Int8(value) => put_integer(*value, out),
        // A byte that is no ASCII character.
        Datum::Text(text) if data_type.base == BaseType::InternalChar && !text.is_ascii() => {
            text.chars().for_each(|byte| out.push_str(&format!("\\{:03o}", byte as u32 & 0xFF)));
        }
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => {
            let _reserved = grow(out, text.len())?;
            out.push_str(text);
        }
        Datum::Bool(value) => out.push(if *value { 't' } else { 'f' }),
        Datum::Int2(value) => put_integer((*value).into(), out),
        Datum::Float4(value) => format_float4(*value, context.formats.now().extra_float_digits, out),
        Datum::Float8(value) => format_float8(*value, context.formats.now().extra_float_digits, out),
        Datum::Numeric(value) => value.format(out),
        Datum::Bytea(key) if data_type.base == BaseType::Tid => {
            put_through_string(context, out, &|out| tid::format(key, context, out))?
        }
        Datum::Bytea(bytes) if context.formats.now().escapes_bytea => {
            format_escape(bytes, |byte| matches!(byte, b' '..=b'~'), out)?
        }
        Datum::Bytea(bytes) => format_hex(bytes, out)?,
        Datum::Date(days) => datetime::format_date(*days, context.date_style(), out),
        Datum::Time(us) => datetime::format_time(*us, out),
        Datum::Timestamp(us) => datetime::format_timestamp(*us, context.date_style(), out),
        Datum::Timestamptz(us) => datetime::format_timestamptz(*us, &context.time_zone(), context.date_style(), out),
        Datum::Interval(value) => put_through_string(context, out, &|out| {
            datetime::format_interval(value, context.formats.now().interval_style, out)
        })?,
        Datum::Uuid(value) => {
            let mut buffer = uuid::Uuid::encode_buffer();
            out.push_str(uuid::Uuid::from_bytes(*value).hyphenated().encode_lower(&mut buffer));
        }
        Datum::Jsonb(value) if data_type.base == BaseType::Hstore => {
            out.push_with(&context.scratch, &|out| hstore::format(value.root(), out))?
        }
        Datum::Jsonb(value) => json::format(value.root(), out)?,
        Datum::Oid(oid) => {
            put_through_string(context, out, &|out| names::format_object(*oid, data_type.base, context, out))?
        }
        Datum::PgLsn(lsn) => {
            put_through_string(context, out, &|out| _ = write!(out, "{}", alluvium_storage::Lsn(*lsn)))?;
        }
        Datum::Timetz(us, west) => datetime::format_timetz(*us, *west, out),
        Datum::Inet(value) => value.format(data_type.base == BaseType::Cidr, out),
        Datum::Extension(value) => {
            put_through_string(context, out, &|out| (value.of.output)(&value.bytes, context, out))?
        }
        Datum::Deferred(_) => unreachable!("a long value is read before it is printed"),
        Datum::Collated(collated) => out.push_str(collated.value.as_str().unwrap_or_default()),
        Datum::Money(cents) => put_through_string(context, out, &|out| money::format(*cents, out))?,
        Datum::Bits(value) => out.push_with(&context.scratch, &|out| value.format(out))?,
        Datum::Enum(position) => out.push_str(&custom::label(*position, data_type.base_oid(), context)),
        Datum::Range(ranges) => {
            out.push_with(&context.scratch, &|out| range::format_ranges(ranges, data_type, context, out))?
        }
        Datum::Array(array)
            if matches!(data_type.base, BaseType::OidVector | BaseType::Int2Vector) && !data_type.array =>
        {
            out.push_with(&context.scratch, &|out| array::format_vector(array, context, out))?;
        }
        Datum::Array(array) => out.push_with(&context.scratch, &|out| {
            format_array(array, data_type.element().unwrap_or(array.element), context, out)
        })?,
        Datum::Record(record) => out.push_with(&context.scratch, &|out| format_record(record, context, out))?,
    }
    Ok(())
}

/// Calls [`TextSink::push_with`] for an output function that cannot fail.
fn put_through_string(context: &ValueContext, out: &mut dyn TextSink, write: &dyn Fn(&mut String)) -> Result<()> {
    out.push_with(&context.scratch, &|text| {
        write(text);
        Ok(())
    })
}
