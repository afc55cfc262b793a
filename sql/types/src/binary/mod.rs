//! Values in PostgreSQL's binary wire format.

mod array;
mod foreign;
mod numeric;
mod range;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Bytes;

use super::datetime::{MAX_DATE_DAYS, MIN_DATE_DAYS};
use super::{BaseType, BitString, DataType, Datum, Inet, Interval, json, text};
use crate::functions::ValueContext;

/// Creates the error for a malformed binary value: 22P03, or 08P01 where PostgreSQL finds the message too short.
#[cold]
fn malformed(data_type: DataType) -> SqlError {
    let message = format!("incorrect binary data format for type {}", data_type.builtin_name());
    SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message)
}

/// Reads what a client sent for a value of the type; the modifier is applied as on assignment.
pub fn decode(bytes: &[u8], data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let value = decode_bare(bytes, data_type, context)?;
    value.poll_if_large()?;
    if context.encoding.is_foreign() && matches!(data_type.base, BaseType::Tsvector | BaseType::Tsquery) {
        foreign::require_ascii(&value, data_type, context)?;
    }
    if data_type.modifier < 0 { Ok(value) } else { super::cast::apply_modifier(value, data_type, false) }
}

fn decode_bare(bytes: &[u8], data_type: DataType, context: &ValueContext) -> Result<Datum> {
    use BaseType::*;
    if data_type.array || matches!(data_type.base, OidVector | Int2Vector) {
        return array::decode(bytes, data_type, context);
    }
    let converted = if context.encoding.is_foreign() { foreign::input(bytes, data_type, context)? } else { None };
    let bytes = converted.as_deref().unwrap_or(bytes);
    Ok(match data_type.base {
        Int4 => Datum::Int4(i32::from_be_bytes(fixed(bytes, data_type)?)),
        Int8 => Datum::Int8(i64::from_be_bytes(fixed(bytes, data_type)?)),
        Int2 => Datum::Int2(i16::from_be_bytes(fixed(bytes, data_type)?)),
        Text | Varchar | Unknown | PgNodeTree | Refcursor | Cstring => Datum::Text(utf8(bytes)?.into()),
        Name => Datum::Text(text::truncate_name(utf8(bytes)?).into()),
        InternalChar => match fixed::<1>(bytes, data_type)? {
            [0] => Datum::Text("".into()),
            [byte] => Datum::Text(char::from(byte).to_string().into()),
        },
        Bpchar => Datum::Bpchar(utf8(bytes)?.into()),
        Citext => Datum::Citext(utf8(bytes)?.into()),
        Hstore => super::scalars::hstore::decode(bytes).ok_or_else(|| malformed(data_type))?.into_datum()?,
        Bool => Datum::Bool(fixed::<1>(bytes, data_type)?[0] != 0),
        Float4 => Datum::Float4(f32::from_be_bytes(fixed(bytes, data_type)?)),
        Float8 => Datum::Float8(f64::from_be_bytes(fixed(bytes, data_type)?)),
        Numeric => Datum::Numeric(numeric::decode(bytes)?),
        Bytea => Datum::Bytea(Bytes::copy_from_slice(bytes)),
        Tid => Datum::Bytea(super::scalars::tid::decode(bytes, context)?.ok_or_else(|| malformed(data_type))?),
        Date => match i32::from_be_bytes(fixed(bytes, data_type)?) {
            days @ (i32::MIN | i32::MAX | MIN_DATE_DAYS..=MAX_DATE_DAYS) => Datum::Date(days),
            _ => return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "date out of range")),
        },
        Time => match i64::from_be_bytes(fixed(bytes, data_type)?) {
            us @ 0..=super::datetime::DAY_US => Datum::Time(us),
            _ => return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
        },
        Timestamp => Datum::Timestamp(timestamp(bytes, data_type)?),
        Timestamptz => Datum::Timestamptz(timestamp(bytes, data_type)?),
        Interval => {
            let wide = u128::from_be_bytes(fixed(bytes, data_type)?);
            let microseconds = (wide >> 64) as i64;
            let days = (wide >> 32) as i32;
            let months = wide as i32;
            Datum::Interval(self::Interval { months, days, microseconds })
        }
        Uuid => Datum::Uuid(fixed(bytes, data_type)?),
        Json => {
            let document = utf8(bytes)?;
            json::validate(document)?;
            Datum::Json(document.into())
        }
        Jsonpath => match bytes.split_first() {
            Some((1, path)) => Datum::text(super::jsonpath::parse(utf8(path)?)?.text()?),
            _ => return Err(malformed(data_type)),
        },
        Jsonb => match bytes.split_first() {
            Some((1, document)) => Datum::Jsonb(json::parse_jsonb(utf8(document)?)?),
            Some((version, _)) => {
                let message = format!("unsupported jsonb version number {version}");
                return Err(SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message));
            }
            None => return Err(malformed(data_type)),
        },
        Oid | Xid | Regproc | Regprocedure | Regoper | Regoperator | Regclass | Regtype | Regnamespace | Regrole
        | Regconfig | Regdictionary => Datum::Oid(u32::from_be_bytes(fixed(bytes, data_type)?)),
        PgLsn => Datum::PgLsn(u64::from_be_bytes(fixed(bytes, data_type)?)),
        Timetz => {
            let (us, west) = bytes.split_first_chunk::<8>().ok_or_else(|| malformed(data_type))?;
            match i64::from_be_bytes(*us) {
                us @ 0..=super::datetime::DAY_US => Datum::Timetz(us, zone_offset(west, data_type)?),
                _ => return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "time out of range")),
            }
        }
        Inet | Cidr => {
            let value =
                self::Inet::from_wire(bytes).filter(|value| data_type.base == Inet || value.network() == *value);
            Datum::Inet(Arc::new(value.ok_or_else(|| malformed(data_type))?))
        }
        Money => Datum::Money(i64::from_be_bytes(fixed(bytes, data_type)?)),
        Bit | Varbit => {
            let (length, bits) = bytes.split_first_chunk::<4>().ok_or_else(|| malformed(data_type))?;
            let length = u32::from_be_bytes(*length);
            if bits.len() != length.div_ceil(8) as usize {
                return Err(malformed(data_type));
            }
            Datum::Bits(Arc::new(BitString::new(length, bits.to_vec())))
        }
        Enum => super::data_type::custom::parse_label(utf8(bytes)?, data_type, context)?,
        Xml => crate::xml::decode(bytes, context)?,
        base if let Some(of) = base.extension() => of.datum((of.receive)(bytes)?.ok_or_else(|| malformed(data_type))?),
        Record if data_type.custom != 0 => array::decode_record(bytes, data_type, context)?,
        base if base.range_subtype().is_some() || base.is_custom_range() => range::decode(bytes, data_type, context)?,
        _ => {
            let message = format!("no binary input function available for type {}", data_type.builtin_name());
            return Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, message));
        }
    })
}

fn fixed<const N: usize>(bytes: &[u8], data_type: DataType) -> Result<[u8; N]> {
    bytes.try_into().map_err(|_| malformed(data_type))
}

/// Reads a time zone offset in seconds west of Greenwich. Its magnitude must be less than 16 hours.
fn zone_offset(bytes: &[u8], data_type: DataType) -> Result<i32> {
    let west = i32::from_be_bytes(fixed(bytes, data_type)?);
    if west.unsigned_abs() >= 16 * 3_600 {
        return Err(SqlError::new(
            SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE,
            "time zone displacement out of range",
        ));
    }
    Ok(west)
}

fn timestamp(bytes: &[u8], data_type: DataType) -> Result<i64> {
    use super::datetime::{MAX_TIMESTAMP_US, MIN_TIMESTAMP_US};
    match i64::from_be_bytes(fixed(bytes, data_type)?) {
        us @ (i64::MIN | i64::MAX | MIN_TIMESTAMP_US..=MAX_TIMESTAMP_US) => Ok(us),
        _ => Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "timestamp out of range")),
    }
}

/// Validates text from the client. Invalid UTF-8 raises 22021, which shows the first invalid bytes.
fn utf8(bytes: &[u8]) -> Result<&str> {
    let invalid = |bytes: &[u8]| {
        let shown: Vec<String> = bytes.iter().map(|byte| format!("0x{byte:02x}")).collect();
        let message = format!("invalid byte sequence for encoding \"UTF8\": {}", shown.join(" "));
        Err(SqlError::new(SqlState::CHARACTER_NOT_IN_REPERTOIRE, message))
    };
    match std::str::from_utf8(bytes) {
        Ok(_) if bytes.contains(&0) => invalid(&[0]),
        Ok(text) => Ok(text),
        Err(error) => {
            let rest = &bytes[error.valid_up_to()..];
            invalid(&rest[..error.error_len().unwrap_or(rest.len()).min(rest.len())])
        }
    }
}

/// Appends a value as the type's send function writes it, without its length. NULL appends nothing. Errors: see
/// [`alluvium_base::memory::grow`].
pub fn encode(value: &Datum, data_type: DataType, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    let put = |bytes: &[u8], out: &mut Vec<u8>| {
        alluvium_base::memory::grow(out, bytes.len()).map(|_reserved| out.extend_from_slice(bytes))
    };
    match value {
        Datum::Null => {}
        Datum::Int4(value) | Datum::Date(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::Timestamptz(value) => {
            out.extend_from_slice(&value.to_be_bytes());
        }
        Datum::Text(text) if data_type.base == BaseType::InternalChar && !data_type.array => {
            out.push(text.chars().next().map_or(0, |c| c as u32 as u8));
        }
        Datum::Text(text) if data_type.base == BaseType::Jsonpath && !data_type.array => {
            out.push(1);
            out.extend_from_slice(&context.encoding.encode(text)?);
        }
        Datum::Text(text) | Datum::Bpchar(text) | Datum::Citext(text) | Datum::Json(text) => {
            put(&context.encoding.encode(text)?, out)?;
        }
        Datum::Bool(value) => out.push(u8::from(*value)),
        Datum::Int2(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Float4(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Float8(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Numeric(value) => numeric::encode(value, out),
        Datum::Bytea(tid) if data_type.base == BaseType::Tid => out.extend(super::scalars::tid::encode(tid, context)),
        Datum::Bytea(bytes) => put(bytes, out)?,
        Datum::Interval(value) => {
            out.extend_from_slice(&value.microseconds.to_be_bytes());
            out.extend_from_slice(&value.days.to_be_bytes());
            out.extend_from_slice(&value.months.to_be_bytes());
        }
        Datum::Uuid(value) => out.extend_from_slice(value.as_slice()),
        Datum::Jsonb(value) if data_type.base == BaseType::Hstore => {
            let start = out.len();
            super::scalars::hstore::encode(value.root(), out);
            foreign::convert_pairs(out, start, context)?;
        }
        Datum::Jsonb(document) => {
            let mut text = String::new();
            json::format(document.root(), &mut text)?;
            out.push(1);
            put(&context.encoding.encode(&text)?, out)?;
        }
        Datum::Oid(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::PgLsn(value) => out.extend_from_slice(&value.to_be_bytes()),
        Datum::Timetz(us, west) => {
            out.extend_from_slice(&us.to_be_bytes());
            out.extend_from_slice(&west.to_be_bytes());
        }
        Datum::Inet(value) => out.extend(value.to_wire(data_type.base == BaseType::Cidr)),
        Datum::Extension(own) => {
            let start = out.len();
            (own.of.send)(&own.bytes, out);
            foreign::convert_sent(value, data_type, out, start, context)?;
        }
        Datum::Deferred(_) => unreachable!("a long value is read before it is sent"),
        Datum::Collated(collated) => out.extend_from_slice(&collated.key),
        Datum::Money(cents) => out.extend_from_slice(&cents.to_be_bytes()),
        Datum::Bits(value) => {
            out.extend_from_slice(&value.len().to_be_bytes());
            out.extend_from_slice(value.bytes());
        }
        Datum::Enum(position) => {
            let label = super::data_type::custom::label(*position, data_type.base_oid(), context);
            out.extend_from_slice(&context.encoding.encode(&label)?);
        }
        Datum::Range(ranges) => range::encode(ranges, data_type, context, out)?,
        Datum::Array(array) => array::encode(array, data_type.element().unwrap_or(array.element), context, out)?,
        Datum::Record(record) => array::encode_record(record, context, out)?,
    }
    Ok(())
}
