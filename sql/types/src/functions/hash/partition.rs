//! The hash that assigns a row to a partition. It is PostgreSQL's, so that a dump of partitions restores in both systems.

use core::net::IpAddr;
use std::ops::Bound;

use alluvium_base::error::{Result, SqlError};

use super::hash;
use crate::json::{Json, JsonRef, to_numeric};
use crate::range::Span;
use crate::text::characters;
use crate::{BaseType, DataType, Datum, Numeric, without_blanks};

const SEED: u64 = 0x7A5B_2236_7996_DCFD;
/// The flag of an empty range in PostgreSQL's stored form.
const EMPTY_RANGE: i64 = 0x01;
/// The flag of a `jsonb` array in PostgreSQL's stored form, repeated in both 32-bit halves. The flag of an object
/// follows.
const JSON_ARRAY: u64 = 0x4000_0000_4000_0000;
const JSON_OBJECT: u64 = 0x2000_0000_2000_0000;

/// Whether values of a type can be the key of hash partitions.
pub fn has_partition_hash(data_type: DataType) -> bool {
    use BaseType::*;
    matches!(
        data_type.base,
        Bool | Int2
            | Int4
            | Int8
            | Float4
            | Float8
            | Numeric
            | Text
            | Varchar
            | Name
            | InternalChar
            | Bpchar
            | Citext
            | Bytea
            | Date
            | Time
            | Timetz
            | Timestamp
            | Timestamptz
            | Interval
            | Uuid
            | Oid
            | PgLsn
            | Inet
            | Cidr
            | Enum
            | Jsonb
    ) || data_type.base.range_subtype().is_some()
}

/// The hash of a partition key. NULLs add nothing to it.
pub fn partition_hash(key: &[Datum], types: &[DataType]) -> Result<u64> {
    key.iter().zip(types).filter(|(value, _)| !value.is_null()).try_fold(0u64, |row, (value, data_type)| {
        let mixed = of_value(value, data_type.base, SEED)?.wrapping_add(0x49a0_f4dd_15e5_a8e3);
        Ok(row ^ mixed.wrapping_add(row << 54).wrapping_add(row >> 7))
    })
}

/// The 64-bit hash of a value; its low half with seed 0 is the 32-bit one.
pub(super) fn of_value(value: &Datum, base: BaseType, seed: u64) -> Result<u64> {
    let of_integer = |value| of_integer(value, seed);
    let of_float = |value| of_float(value, seed);
    Ok(match value {
        Datum::Null => 0,
        Datum::Bool(value) => of_integer((*value).into()),
        Datum::Int2(value) => of_integer((*value).into()),
        Datum::Int4(value) | Datum::Date(value) => of_integer((*value).into()),
        Datum::Oid(value) => of_integer((*value).into()),
        Datum::Int8(value) | Datum::Time(value) | Datum::Timestamp(value) | Datum::Timestamptz(value) => {
            of_integer(*value)
        }
        // PostgreSQL hashes the OID of an enum's label, which no dump preserves either.
        Datum::PgLsn(value) | Datum::Enum(value) => of_integer(value.cast_signed()),
        Datum::Timetz(time, zone) => of_integer(*time) ^ of_integer((*zone).into()),
        Datum::Interval(value) => of_integer(value.span_us() as i64),
        Datum::Float4(value) => of_float((*value).into()),
        Datum::Float8(value) => of_float(*value),
        Datum::Numeric(value) => of_numeric(value, seed),
        Datum::Text(text) if base == BaseType::InternalChar => {
            of_integer(text.bytes().next().unwrap_or(0).cast_signed().into())
        }
        Datum::Text(text) => hash(text.as_bytes(), seed),
        Datum::Bpchar(text) => hash(without_blanks(text), seed),
        Datum::Citext(text) => hash(characters::lowercase_text(text).as_bytes(), seed),
        Datum::Bytea(bytes) => hash(bytes, seed),
        Datum::Uuid(bytes) => hash(bytes.as_slice(), seed),
        Datum::Extension(_) if let Some(of) = base.extension() => match base {
            BaseType::Xid8 | BaseType::Cid => {
                of_integer(of.bytes(value)?.iter().fold(0, |number, byte| number << 8 | i64::from(*byte)))
            }
            _ => hash(of.bytes(value)?, seed),
        },
        Datum::Inet(inet) => match inet.address {
            IpAddr::V4(address) => hash(&[&[2, inet.bits], &address.octets()[..]].concat(), seed),
            IpAddr::V6(address) => hash(&[&[3, inet.bits], &address.octets()[..]].concat(), seed),
        },
        Datum::Jsonb(value) => of_jsonb(value.root(), seed)?,
        Datum::Range(ranges) if base.is_multirange() => ranges.spans.iter().try_fold(1u64, |all, span| {
            of_span(span, ranges.subtype.base, seed).map(|span| all.wrapping_mul(31).wrapping_add(span))
        })?,
        Datum::Range(ranges) => match ranges.spans.first() {
            Some(span) => of_span(span, ranges.subtype.base, seed)?,
            None => rotate_halves(of_integer(EMPTY_RANGE)),
        },
        Datum::Array(array) => array.elements.iter().try_fold(1u64, |all, element| {
            of_value(element, base, seed).map(|element| all.wrapping_mul(31).wrapping_add(element))
        })?,
        other => return Err(SqlError::internal(format!("{other:?} is not a valid hash partition key"))),
    })
}

/// Rotates each half by one bit.
fn rotate_halves(value: u64) -> u64 {
    u64::from(((value >> 32) as u32).rotate_left(1)) << 32 | u64::from((value as u32).rotate_left(1))
}

fn of_span(span: &Span, subtype: BaseType, seed: u64) -> Result<u64> {
    // A bound's hash, and its flag if it is the lower one. The flags of the upper one are the next bits.
    let of_bound = |bound: &Bound<Datum>| match bound {
        Bound::Included(value) => of_value(value, subtype, seed).map(|value| (value, 0x02)),
        Bound::Excluded(value) => of_value(value, subtype, seed).map(|value| (value, 0)),
        Bound::Unbounded => Ok((0, 0x08)),
    };
    let (lower, lower_flag) = of_bound(&span.lower)?;
    let (upper, upper_flag) = of_bound(&span.upper)?;
    Ok(rotate_halves(of_integer(lower_flag | upper_flag << 1, seed) ^ lower) ^ upper)
}

fn of_jsonb(root: JsonRef<'_>, seed: u64) -> Result<u64> {
    match root.read()? {
        Json::Array(array) if array.is_empty() => Ok(seed),
        Json::Object(object) if object.is_empty() => Ok(seed),
        Json::Array(_) | Json::Object(_) => add_json(0, root, seed),
        // A scalar counts as an array of one element.
        _ => add_json(JSON_ARRAY, root, seed),
    }
}

/// Adds the keys and scalars of a value to a hash, in their order.
fn add_json(so_far: u64, value: JsonRef<'_>, seed: u64) -> Result<u64> {
    alluvium_base::supervision::descend()?;
    let scalar = match value.read()? {
        Json::Array(array) => return array.iter().try_fold(so_far ^ JSON_ARRAY, |all, item| add_json(all, item, seed)),
        Json::Object(object) => {
            return object.iter().try_fold(so_far ^ JSON_OBJECT, |all, (key, member)| {
                add_json(rotate_halves(all) ^ hash(key.as_bytes(), seed), member, seed)
            });
        }
        Json::Null => seed.wrapping_add(1),
        Json::Bool(value) => of_integer(value.into(), seed),
        Json::Number(digits) => of_numeric(&to_numeric(digits), seed),
        Json::String(text) => hash(text.as_bytes(), seed),
    };
    Ok(rotate_halves(so_far) ^ scalar)
}

/// Hashes an integer. Equal integers of all widths have the same hash.
fn of_integer(value: i64, seed: u64) -> u64 {
    let high = (value >> 32) as u32;
    hash(&(value as u32 ^ if value >= 0 { high } else { !high }).to_le_bytes(), seed)
}

fn of_float(value: f64, seed: u64) -> u64 {
    if value == 0.0 { seed } else { hash(&if value.is_nan() { f64::NAN.abs() } else { value }.to_le_bytes(), seed) }
}

/// The hash of the significant digits to the base 10,000, and of the weight of the first. The sign does not count.
fn of_numeric(value: &Numeric, seed: u64) -> u64 {
    let Some((mantissa, scale)) = value.finite() else { return seed };
    if value.is_zero() {
        return seed.wrapping_sub(1);
    }
    let fraction_digits = usize::from(scale).div_ceil(4);
    let mut decimal = mantissa.magnitude().to_string().into_bytes();
    decimal.resize(decimal.len() + fraction_digits * 4 - usize::from(scale), b'0');
    let digit = |group: &[u8]| group.iter().fold(0u16, |digit, figure| digit * 10 + u16::from(figure - b'0'));
    let mut digits: Vec<u16> = decimal.rchunks(4).rev().map(digit).collect();
    let weight = digits.len() as i64 - fraction_digits as i64 - 1;
    while digits.pop_if(|digit| *digit == 0).is_some() {}
    let bytes: Vec<u8> = digits.into_iter().flat_map(u16::to_le_bytes).collect();
    hash(&bytes, seed) ^ weight.cast_unsigned()
}
