//! Values as columns of keys.
//!
//! Beyond the primitives of [`alluvium_storage::key`]:
//!
//! ```text
//! text, varchar, name …  bytes · char(n): bytes without trailing blanks · uuid 16 bytes · interval its span, i128
//! timetz   UTC i64, zone i32 · inet, cidr: width u8, network 16 bytes, prefix u8, address 16 bytes · bit: bytes, count u32
//! array    (0x01, marker, value)*, 0x00, dimensions u8, (length u32, lower bound i32)*   marker: 0x01 value, 0x02 NULL
//! jsonb    0x01 empty array (at the top), 0x02 null, 0x03 string bytes, 0x04 number decimal, 0x05 false, 0x06 true,
//!          0x07 array: count u32, value*, 0x08 object: count u32, (key bytes, value)*
//! ```

use core::net::IpAddr;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_storage::key::{self, Decimal, KeyOrder, KeyReader, KeyWriter, MalformedKey};
use bytes::Bytes;
use num_bigint::{BigInt, BigUint, Sign};

use super::corrupted;
use super::row::check;
use crate::json::{Draft, Json, JsonRef, MAX_DEPTH};
use crate::text::characters;
use crate::{Array, BaseType, BitString, DataType, Datum, Inet, Interval, Numeric, json, without_blanks};

/// Whether [`decode_key`] gives back the value itself, and not merely one equal to it (`1.0` for `1.00`, 30 days
/// for a month, 0 for -0). Where it is false, the row must keep the value too.
pub fn key_is_exact(data_type: DataType) -> bool {
    use BaseType::*;
    match data_type.base {
        Numeric | Float4 | Float8 | Interval | Jsonb | Citext | NumRange | NumMultirange => false,
        Record | Range | Multirange => false,
        Bpchar => data_type.modifier >= 0,
        base => base.extension().is_none_or(|of| of.order.key_is_exact),
    }
}

/// Appends a value as a column of a key.
pub fn encode_key(value: &Datum, data_type: DataType, order: KeyOrder, out: &mut Vec<u8>) -> Result<()> {
    if value.is_null() {
        KeyWriter::new(out).null(order);
        return Ok(());
    }
    let mut result = Ok(());
    KeyWriter::new(out).value(order, |buffer| result = put(value, data_type, buffer));
    result
}

fn put(value: &Datum, data_type: DataType, out: &mut Vec<u8>) -> Result<()> {
    use BaseType as B;
    let base = data_type.base;
    if data_type.array || matches!(base, B::OidVector | B::Int2Vector) {
        return match value {
            Datum::Array(array) => put_array(array, data_type.element().unwrap_or(data_type), out),
            _ => check(value, data_type, false),
        };
    }
    match (base, value) {
        (B::Int4, Datum::Int4(value)) => key::put_i32(out, *value),
        (B::Int8, Datum::Int8(value)) => key::put_i64(out, *value),
        (B::Text | B::Varchar | B::Name | B::InternalChar, Datum::Text(text)) => key::put_bytes(out, text.as_bytes()),
        (B::Bool, Datum::Bool(value)) => key::put_bool(out, *value),
        (B::Int2, Datum::Int2(value)) => key::put_i16(out, *value),
        (B::Float4, Datum::Float4(value)) => key::put_f32(out, *value),
        (B::Float8, Datum::Float8(value)) => key::put_f64(out, *value),
        (B::Numeric, Datum::Numeric(value)) => put_numeric(value, out),
        (B::Bpchar, Datum::Bpchar(text)) => key::put_bytes(out, without_blanks(text)),
        // A text to search for: its trailing blanks count, and no char(n) has them.
        (B::Bpchar, Datum::Text(text)) => key::put_bytes(out, text.as_bytes()),
        (B::Citext, Datum::Citext(text)) => key::put_bytes(out, characters::lowercase_text(text).as_bytes()),
        (B::Bytea | B::Tid, Datum::Bytea(bytes)) => key::put_bytes(out, bytes),
        (B::Date, Datum::Date(value)) => key::put_i32(out, *value),
        (B::Time, Datum::Time(value))
        | (B::Timestamp, Datum::Timestamp(value))
        | (B::Timestamptz, Datum::Timestamptz(value)) => key::put_i64(out, *value),
        (B::Interval, Datum::Interval(value)) => key::put_i128(out, value.span_us()),
        (B::Uuid, Datum::Uuid(value)) => key::put_fixed(out, value.as_slice()),
        (B::Jsonb | B::Hstore, Datum::Jsonb(value)) => put_document(value.root(), &put_string, out)?,
        (B::PgLsn, Datum::PgLsn(value)) | (B::Enum, Datum::Enum(value)) => key::put_u64(out, *value),
        (B::Timetz, Datum::Timetz(..)) => {
            let (utc_us, west) = value.timetz_key();
            key::put_i64(out, utc_us);
            key::put_i32(out, west);
        }
        (B::Inet | B::Cidr, Datum::Inet(value)) => {
            key::put_u8(out, value.width());
            key::put_fixed(out, &value.network().number().to_be_bytes());
            key::put_u8(out, value.bits);
            key::put_fixed(out, &value.number().to_be_bytes());
        }
        (base, Datum::Extension(value)) if base == value.of.info.base => (value.of.order.put_key)(&value.bytes, out),
        (B::Money, Datum::Money(cents)) => key::put_i64(out, *cents),
        (B::Bit | B::Varbit, Datum::Bits(value)) => {
            key::put_bytes(out, value.bytes());
            key::put_u32(out, value.len());
        }
        (B::Record, Datum::Record(record)) => return super::record_key::put_record(record, out),
        (B::Range | B::Multirange, Datum::Range(ranges)) => return super::record_key::put_ranges(ranges, out),
        (base, Datum::Range(ranges)) if base.range_subtype().is_some() => return super::range::put_key(ranges, out),
        (_, Datum::Oid(value)) if super::column_width(data_type) == alluvium_storage::row::ColumnWidth::Fixed(4) => {
            key::put_u32(out, *value);
        }
        (B::Json | B::Xid | B::PgNodeTree | B::Refcursor, _) => {
            let message = format!(
                "data type {} has no default operator class for access method \"btree\"",
                data_type.builtin_name()
            );
            return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
        }
        _ => return check(value, data_type, false),
    }
    Ok(())
}

fn put_array(array: &Array, element: DataType, out: &mut Vec<u8>) -> Result<()> {
    for item in &array.elements {
        out.push(1);
        encode_key(item, element, KeyOrder::ASCENDING, out)?;
    }
    out.push(0);
    out.push(array.dimensions.len() as u8);
    for (length, lower) in &array.dimensions {
        key::put_u32(out, *length);
        key::put_i32(out, *lower);
    }
    Ok(())
}

fn put_numeric(value: &Numeric, out: &mut Vec<u8>) {
    if !value.is_finite() {
        return key::put_decimal(
            out,
            match value {
                value if value.is_nan() => Decimal::NaN,
                value if value.signum() > 0 => Decimal::Infinity,
                _ => Decimal::NegativeInfinity,
            },
        );
    }
    if let Some((mantissa, scale)) = value.small() {
        let factor = if scale % 2 == 1 { 10 } else { 1 };
        if let Some(mut rest) = mantissa.unsigned_abs().checked_mul(factor) {
            let mut digits = [0u8; 20];
            let mut start = 20;
            while rest > 0 {
                start -= 1;
                digits[start] = (rest % 100) as u8;
                rest /= 100;
            }
            return put_digits(mantissa < 0, &digits[start..], scale, out);
        }
    }
    let (mantissa, scale) = value.finite().unwrap_or_default();
    let magnitude = if scale % 2 == 1 { mantissa.magnitude() * 10u8 } else { mantissa.magnitude().clone() };
    put_digits(mantissa.sign() == Sign::Minus, &magnitude.to_radix_be(100), scale, out);
}

fn put_digits(negative: bool, digits: &[u8], scale: u16, out: &mut Vec<u8>) {
    let exponent = digits.len() as i32 - i32::from(scale.div_ceil(2));
    let used = digits.iter().rposition(|digit| *digit != 0).map_or(0, |last| last + 1);
    match used {
        0 => key::put_decimal(out, Decimal::Zero),
        used => key::put_decimal(out, Decimal::Finite { negative, exponent, digits: &digits[..used] }),
    }
}

const JSON_EMPTY: u8 = 1;
const JSON_NULL: u8 = 2;
const JSON_STRING: u8 = 3;
const JSON_NUMBER: u8 = 4;
const JSON_FALSE: u8 = 5;
const JSON_TRUE: u8 = 6;
const JSON_ARRAY: u8 = 7;
const JSON_OBJECT: u8 = 8;

/// Appends a document in the order of jsonb; equal documents give the same bytes. Fails with XX001 if it is damaged.
pub fn put_json(value: JsonRef<'_>, out: &mut Vec<u8>) -> Result<()> {
    put_nested(value, &put_string, out)
}

/// Returns the key of a document whose strings and names are ordered by the sort keys that `sort_key` makes.
pub(crate) fn collated_json(value: JsonRef<'_>, sort_key: &dyn Fn(&str) -> Result<Vec<u8>>) -> Result<Vec<u8>> {
    let mut key = Vec::new();
    put_document(
        value,
        &|text: &str, out: &mut Vec<u8>| sort_key(text).map(|own| key::put_bytes(out, &own)),
        &mut key,
    )?;
    Ok(key)
}

fn put_string(text: &str, out: &mut Vec<u8>) -> Result<()> {
    key::put_bytes(out, text.as_bytes());
    Ok(())
}

/// Appends a whole document. Only at the top does the empty array sort before everything.
fn put_document(
    value: JsonRef<'_>,
    put_text: &impl Fn(&str, &mut Vec<u8>) -> Result<()>,
    out: &mut Vec<u8>,
) -> Result<()> {
    if value.as_array().is_some_and(|items| items.is_empty()) {
        out.push(JSON_EMPTY);
        return Ok(());
    }
    put_nested(value, put_text, out)
}

fn put_nested(
    value: JsonRef<'_>,
    put_text: &impl Fn(&str, &mut Vec<u8>) -> Result<()>,
    out: &mut Vec<u8>,
) -> Result<()> {
    match value.read()? {
        Json::Null => out.push(JSON_NULL),
        Json::String(text) => {
            out.push(JSON_STRING);
            put_text(text, out)?;
        }
        Json::Number(number) => {
            out.push(JSON_NUMBER);
            put_numeric(&json::to_numeric(number), out);
        }
        Json::Bool(value) => out.push(if value { JSON_TRUE } else { JSON_FALSE }),
        Json::Array(items) => {
            out.push(JSON_ARRAY);
            key::put_u32(out, items.len() as u32);
            items.iter().try_for_each(|item| put_nested(item, put_text, out))?;
        }
        Json::Object(map) => {
            out.push(JSON_OBJECT);
            key::put_u32(out, map.len() as u32);
            for (name, item) in map.iter() {
                put_text(name, out)?;
                put_nested(item, put_text, out)?;
            }
        }
    }
    Ok(())
}

/// Reads a column of a key: the value, or one equal to it where [`key_is_exact`] is false.
pub fn decode_key(reader: &mut KeyReader<'_>, data_type: DataType, order: KeyOrder) -> Result<Datum> {
    if reader.begin(order).map_err(corrupted)? { take(reader, data_type) } else { Ok(Datum::Null) }
}

/// Steps over a column of a key. Values of the common types are not decoded.
pub fn skip_key(reader: &mut KeyReader<'_>, data_type: DataType, order: KeyOrder) -> Result<()> {
    use BaseType as B;
    if !reader.begin(order).map_err(corrupted)? {
        return Ok(());
    }
    let skipped = match (data_type.base, data_type.array) {
        (B::Int4 | B::Date, false) => reader.take_i32().map(drop),
        (B::Int8 | B::Time | B::Timestamp | B::Timestamptz, false) => reader.take_i64().map(drop),
        (B::Uuid, false) => reader.take_array::<16>().map(drop),
        (B::Text | B::Varchar | B::Name | B::Bpchar | B::Citext | B::Bytea, false) => reader.skip_bytes(),
        _ => return take(reader, data_type).map(drop),
    };
    skipped.map_err(corrupted)
}

fn take(reader: &mut KeyReader<'_>, data_type: DataType) -> Result<Datum> {
    use BaseType as B;
    if data_type.array || matches!(data_type.base, B::OidVector | B::Int2Vector) {
        return take_array(reader, data_type.element().unwrap_or(data_type));
    }
    let malformed = |error: MalformedKey| corrupted(error);
    Ok(match data_type.base {
        B::Int4 => Datum::Int4(reader.take_i32().map_err(malformed)?),
        B::Int8 => Datum::Int8(reader.take_i64().map_err(malformed)?),
        B::Text | B::Varchar | B::Name | B::InternalChar => Datum::Text(take_text(reader)?.into()),
        B::Bpchar => {
            let mut text = take_text(reader)?;
            if let Ok(length) = usize::try_from(data_type.modifier - 4) {
                let missing = length.saturating_sub(text.chars().count());
                text.extend(std::iter::repeat_n(' ', missing));
            }
            Datum::Bpchar(text.into())
        }
        B::Citext => Datum::Citext(take_text(reader)?.into()),
        B::Bool => Datum::Bool(reader.take_bool().map_err(malformed)?),
        B::Int2 => Datum::Int2(reader.take_i16().map_err(malformed)?),
        B::Float4 => Datum::Float4(reader.take_f32().map_err(malformed)?),
        B::Float8 => Datum::Float8(reader.take_f64().map_err(malformed)?),
        B::Numeric => Datum::Numeric(take_numeric(reader)?),
        B::Bytea | B::Tid => {
            let mut bytes = Vec::new();
            reader.take_bytes(&mut bytes).map_err(malformed)?;
            Datum::Bytea(Bytes::from(bytes))
        }
        B::Date => Datum::Date(reader.take_i32().map_err(malformed)?),
        B::Time => Datum::Time(reader.take_i64().map_err(malformed)?),
        B::Timestamp => Datum::Timestamp(reader.take_i64().map_err(malformed)?),
        B::Timestamptz => Datum::Timestamptz(reader.take_i64().map_err(malformed)?),
        B::Interval => Datum::Interval(interval_of_span(reader.take_i128().map_err(malformed)?)?),
        B::Uuid => Datum::Uuid(reader.take_array().map_err(malformed)?),
        B::Jsonb | B::Hstore => take_json(reader, 0)?.into_datum()?,
        B::PgLsn => Datum::PgLsn(reader.take_u64().map_err(malformed)?),
        B::Record => return super::record_key::take_record(reader),
        B::Range | B::Multirange => return super::record_key::take_ranges(reader),
        B::Enum => Datum::Enum(reader.take_u64().map_err(malformed)?),
        B::Timetz => {
            let utc_us = reader.take_i64().map_err(malformed)?;
            let west = reader.take_i32().map_err(malformed)?;
            Datum::Timetz(utc_us - i64::from(west) * 1_000_000, west)
        }
        B::Inet | B::Cidr => {
            let width = reader.take_u8().map_err(malformed)?;
            let _: [u8; 16] = reader.take_array().map_err(malformed)?;
            let bits = reader.take_u8().map_err(malformed)?;
            let number = u128::from_be_bytes(reader.take_array().map_err(malformed)?);
            let family = if width == 32 { IpAddr::from([0; 4]) } else { IpAddr::from([0; 16]) };
            Datum::Inet(Arc::new(Inet { address: family, bits }.with_number(number)))
        }
        B::Money => Datum::Money(reader.take_i64().map_err(malformed)?),
        B::Bit | B::Varbit => {
            let mut bytes = Vec::new();
            reader.take_bytes(&mut bytes).map_err(malformed)?;
            Datum::Bits(Arc::new(BitString::new(reader.take_u32().map_err(malformed)?, bytes)))
        }
        B::Oid
        | B::Regproc
        | B::Regprocedure
        | B::Regoper
        | B::Regoperator
        | B::Regclass
        | B::Regtype
        | B::Regnamespace
        | B::Regrole
        | B::Regconfig
        | B::Regdictionary => Datum::Oid(reader.take_u32().map_err(malformed)?),
        base if let Some(of) = base.extension() => of.datum((of.order.take_key)(reader).map_err(malformed)?),
        base => match base.range_subtype() {
            Some(subtype) => return super::range::take_key(reader, subtype),
            None => return Err(corrupted(format_args!("a key of type {}", data_type.builtin_name()))),
        },
    })
}

fn take_text(reader: &mut KeyReader<'_>) -> Result<String> {
    let mut bytes = Vec::new();
    reader.take_bytes(&mut bytes).map_err(corrupted)?;
    String::from_utf8(bytes).map_err(corrupted)
}

fn take_numeric(reader: &mut KeyReader<'_>) -> Result<Numeric> {
    let mut digits = Vec::new();
    let (negative, exponent, digits) = match reader.take_decimal(&mut digits).map_err(corrupted)? {
        Decimal::NegativeInfinity => return Ok(Numeric::NEGATIVE_INFINITY),
        Decimal::Infinity => return Ok(Numeric::INFINITY),
        Decimal::NaN => return Ok(Numeric::NAN),
        Decimal::Zero => return Ok(Numeric::ZERO),
        Decimal::Finite { negative, exponent, digits } => (negative, exponent, digits),
    };
    let magnitude = BigUint::from_radix_be(digits, 100).ok_or_else(|| corrupted("numeric digit"))?;
    let scale = 2 * (digits.len() as i64 - i64::from(exponent));
    let limit = i64::from(crate::numeric::MAX_INTEGER_DIGITS);
    if scale < -limit || scale > i64::from(crate::numeric::MAX_SCALE) + 1 {
        return Err(corrupted("numeric out of range"));
    }
    let mut mantissa = BigInt::from_biguint(if negative { Sign::Minus } else { Sign::Plus }, magnitude);
    let mut shown = scale.max(0) as u16;
    if scale < 0 {
        mantissa *= BigInt::from(10).pow(scale.unsigned_abs() as u32);
    } else if shown > 0 && digits.last().is_some_and(|digit| digit % 10 == 0) {
        mantissa /= 10;
        shown = shown.saturating_sub(1);
    }
    Numeric::from_big(mantissa, shown).map(|value| value.trim_scale())
}

fn interval_of_span(span_us: i128) -> Result<Interval> {
    const DAY_US: i128 = 86_400_000_000;
    // The span may exceed the range of months. The smaller fields then take the rest.
    let mut rest_us = span_us;
    let mut take = |unit_us: i128| {
        let count = (rest_us / unit_us).clamp(i32::MIN.into(), i32::MAX.into());
        rest_us -= count * unit_us;
        count as i32
    };
    let months = take(30 * DAY_US);
    let days = take(DAY_US);
    let microseconds = i64::try_from(rest_us).map_err(|_| corrupted("interval out of range"))?;
    Ok(Interval { months, days, microseconds })
}

fn take_array(reader: &mut KeyReader<'_>, element: DataType) -> Result<Datum> {
    let mut elements = Vec::new();
    while reader.take_u8().map_err(corrupted)? == 1 {
        elements.push(take_element(reader, element)?);
    }
    let mut dimensions = Vec::new();
    for _ in 0..reader.take_u8().map_err(corrupted)?.min(6) {
        let length = reader.take_u32().map_err(corrupted)?;
        dimensions.push((length, reader.take_i32().map_err(corrupted)?));
    }
    Ok(Array::unchecked(element, dimensions, elements))
}

/// Reads an array element from a key. The element's marker is read directly, because [`KeyReader::begin`] would reset
/// the column's sort direction.
pub(super) fn take_element(reader: &mut KeyReader<'_>, element: DataType) -> Result<Datum> {
    match reader.take_u8().map_err(corrupted)? {
        1 => take(reader, element),
        2 => Ok(Datum::Null),
        _ => Err(corrupted("marker of an array element")),
    }
}

fn take_json(reader: &mut KeyReader<'_>, depth: usize) -> Result<Draft<'static>> {
    if depth > MAX_DEPTH {
        return Err(corrupted("jsonb nested too deeply"));
    }
    Ok(match reader.take_u8().map_err(corrupted)? {
        JSON_EMPTY => Draft::Array(Vec::new()),
        JSON_NULL => Draft::Null,
        JSON_STRING => Draft::String(take_text(reader)?.into()),
        JSON_NUMBER => Draft::number(&take_numeric(reader)?),
        JSON_FALSE => Draft::Bool(false),
        JSON_TRUE => Draft::Bool(true),
        JSON_ARRAY => {
            let count = reader.take_u32().map_err(corrupted)?;
            let items: Result<Vec<Draft<'static>>> = (0..count).map(|_| take_json(reader, depth + 1)).collect();
            Draft::Array(items?)
        }
        JSON_OBJECT => {
            let mut members = Vec::new();
            for _ in 0..reader.take_u32().map_err(corrupted)? {
                let name = take_text(reader)?;
                members.push((name.into(), take_json(reader, depth + 1)?));
            }
            Draft::Object(members)
        }
        _ => return Err(corrupted("jsonb class")),
    })
}
