//! The form of rows in temporary files: the number of values, then for each a tag byte, a length and the bytes of [`encode_value`].
//! The commonest values of fixed length have no length.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::codec::{decode_ranges, decode_value, encode_value};
use alluvium_types::collation::Collated;
use alluvium_types::{Array, BaseType, DataType, Datum, Record, Row, RowType};

use super::damaged;

/// One of the tags for values that are written without a length. These tags occur only in rows.
const TAG_INT4: u8 = 255;
const TAG_INT8: u8 = 254;
const TAG_FLOAT8: u8 = 253;
/// The tag of a reference to a long value. It is valid only in the execution that wrote it, so [`read_tagged`] refuses it.
const TAG_DEFERRED: u8 = 252;

/// Appends a row.
pub(super) fn encode_row(row: &[Datum], out: &mut Vec<u8>) {
    out.extend_from_slice(&(row.len() as u32).to_le_bytes());
    for value in row {
        let tag = match value {
            Datum::Int4(_) => TAG_INT4,
            Datum::Int8(_) => TAG_INT8,
            Datum::Float8(_) => TAG_FLOAT8,
            Datum::Deferred(reference) => {
                out.push(TAG_DEFERRED);
                out.extend_from_slice(&(reference.len() as u32).to_le_bytes());
                out.extend_from_slice(reference);
                continue;
            }
            _ => {
                write_tagged(value, out);
                continue;
            }
        };
        out.push(tag);
        encode_value(value, out);
    }
}

/// Replaces `out` by the row that `bytes` begin with.
pub(super) fn decode_row(mut bytes: &[u8], out: &mut Row) -> Result<()> {
    let count = take_u32(&mut bytes)?;
    out.clear();
    out.reserve_exact(count as usize);
    for _ in 0..count {
        let (tag, mut rest) = bytes.split_first().ok_or_else(damaged)?;
        out.push(match *tag {
            TAG_INT4 => Datum::Int4(i32::from_le_bytes(take(&mut rest)?)),
            TAG_INT8 => Datum::Int8(i64::from_le_bytes(take(&mut rest)?)),
            TAG_DEFERRED => {
                let length = take_u32(&mut rest)? as usize;
                Datum::Deferred(rest.split_off(..length).ok_or_else(damaged)?.to_vec().into())
            }
            TAG_FLOAT8 => Datum::Float8(f64::from_le_bytes(take(&mut rest)?)),
            _ => {
                rest = bytes;
                read_tagged(&mut rest)?
            }
        });
        bytes = rest;
    }
    Ok(())
}

/// Returns a data type whose values have the same representation as the scalar `value`.
pub(super) fn scalar_type(value: &Datum) -> DataType {
    SCALARS[usize::from(scalar_tag(value))]
}

fn take<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N]> {
    let (head, tail) = rest.split_first_chunk().ok_or_else(damaged)?;
    *rest = tail;
    Ok(*head)
}

fn take_u32(rest: &mut &[u8]) -> Result<u32> {
    take(rest).map(u32::from_le_bytes)
}

/// Scalar types by tag. Arrays and records have tags of their own.
const SCALARS: [DataType; 26] = [
    DataType::BOOL,
    DataType::INT2,
    DataType::INT4,
    DataType::INT8,
    DataType::FLOAT4,
    DataType::FLOAT8,
    DataType::NUMERIC,
    DataType::TEXT,
    DataType::BPCHAR,
    DataType::BYTEA,
    DataType::DATE,
    DataType::TIME,
    DataType::TIMESTAMP,
    DataType::TIMESTAMPTZ,
    DataType::INTERVAL,
    DataType::UUID,
    DataType::JSON,
    DataType::JSONB,
    DataType::OID,
    DataType::PG_LSN,
    DataType::TIMETZ,
    DataType::INET,
    DataType::BIT,
    DataType::new(BaseType::Enum),
    DataType::CITEXT,
    DataType::MONEY,
];

/// Position in [`SCALARS`] of a value's type.
fn scalar_tag(value: &Datum) -> u8 {
    match value {
        Datum::Bool(_) => 0,
        Datum::Int2(_) => 1,
        Datum::Int4(_) => 2,
        Datum::Int8(_) => 3,
        Datum::Float4(_) => 4,
        Datum::Float8(_) => 5,
        Datum::Numeric(_) => 6,
        Datum::Text(_) => 7,
        Datum::Bpchar(_) => 8,
        Datum::Bytea(_) => 9,
        Datum::Date(_) => 10,
        Datum::Time(_) => 11,
        Datum::Timestamp(_) => 12,
        Datum::Timestamptz(_) => 13,
        Datum::Interval(_) => 14,
        Datum::Uuid(_) => 15,
        Datum::Json(_) => 16,
        Datum::Jsonb(_) => 17,
        Datum::Oid(_) => 18,
        Datum::PgLsn(_) => 19,
        Datum::Timetz(..) => 20,
        Datum::Inet(_) => 21,
        Datum::Bits(_) => 22,
        Datum::Enum(_) => 23,
        Datum::Citext(_) => 24,
        Datum::Money(_) => 25,
        Datum::Null
        | Datum::Collated(_)
        | Datum::Deferred(_)
        | Datum::Extension(_)
        | Datum::Range(_)
        | Datum::Array(_)
        | Datum::Record(_) => {
            unreachable!("{value:?} is not a scalar")
        }
    }
}

const TAG_COLLATED: u8 = 26;
const TAG_EXTENSION: u8 = 27;
const TAG_RANGE: u8 = 28;
const TAG_NULL: u8 = 29;
const TAG_ARRAY: u8 = 30;
const TAG_RECORD: u8 = 31;

/// Appends a type as JSON, preceded by its length.
fn put_json(data_type: &impl serde::Serialize, out: &mut Vec<u8>) {
    let text = serde_json::to_vec(data_type).expect("a type always has a JSON form");
    out.extend_from_slice(&(text.len() as u32).to_le_bytes());
    out.extend_from_slice(&text);
}

fn take_json<T: serde::de::DeserializeOwned>(rest: &mut &[u8]) -> Result<T> {
    let length = take_u32(rest)? as usize;
    let (text, tail) = rest.split_at_checked(length).ok_or_else(damaged)?;
    *rest = tail;
    serde_json::from_slice(text).map_err(|_| damaged())
}

/// Appends a value with its type tag. Stored columnar copies also contain this encoding, so changing it requires a new
/// revision of their format.
pub fn write_tagged(datum: &Datum, out: &mut Vec<u8>) {
    match datum {
        Datum::Null => out.push(TAG_NULL),
        Datum::Collated(collated) => {
            out.push(TAG_COLLATED);
            write_tagged(&Datum::Bytea(collated.key.clone()), out);
            write_tagged(&collated.value, out);
        }
        Datum::Range(ranges) => {
            out.push(TAG_RANGE);
            put_json(&ranges.subtype, out);
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            encode_value(datum, out);
            let length = (out.len() - at - 4) as u32;
            out[at..at + 4].copy_from_slice(&length.to_le_bytes());
        }
        Datum::Extension(value) => {
            out.push(TAG_EXTENSION);
            out.extend_from_slice(&(value.of.info.base as u32).to_le_bytes());
            out.extend_from_slice(&(value.bytes.len() as u32).to_le_bytes());
            out.extend_from_slice(&value.bytes);
        }
        Datum::Record(record) => {
            out.push(TAG_RECORD);
            put_json(&*record.row_type, out);
            record.values.iter().for_each(|field| write_tagged(field, out));
        }
        Datum::Array(array) => {
            out.push(TAG_ARRAY);
            put_json(&array.element, out);
            out.extend_from_slice(&(array.dimensions.len() as u32).to_le_bytes());
            for (length, lower) in &array.dimensions {
                out.extend_from_slice(&length.to_le_bytes());
                out.extend_from_slice(&lower.to_le_bytes());
            }
            out.extend_from_slice(&(array.elements.len() as u32).to_le_bytes());
            array.elements.iter().for_each(|element| write_tagged(element, out));
        }
        value => {
            out.push(scalar_tag(value));
            let at = out.len();
            out.extend_from_slice(&[0; 4]);
            encode_value(value, out);
            let length = (out.len() - at - 4) as u32;
            out[at..at + 4].copy_from_slice(&length.to_le_bytes());
        }
    }
}

/// Reads a value that [`write_tagged`] wrote. Fails with XX001 on any other bytes.
pub fn read_tagged(rest: &mut &[u8]) -> Result<Datum> {
    let (tag, tail) = rest.split_first().ok_or_else(damaged)?;
    *rest = tail;
    match *tag {
        TAG_NULL => Ok(Datum::Null),
        TAG_COLLATED => {
            let Datum::Bytea(key) = read_tagged(rest)? else { return Err(damaged()) };
            Ok(Datum::Collated(Arc::new(Collated { key, value: read_tagged(rest)?, rule: None })))
        }
        TAG_RANGE => {
            let subtype: DataType = take_json(rest)?;
            let length = take_u32(rest)? as usize;
            let (bytes, tail) = rest.split_at_checked(length).ok_or_else(damaged)?;
            *rest = tail;
            decode_ranges(subtype, bytes)
        }
        TAG_RECORD => {
            let row_type: RowType = take_json(rest)?;
            let values = row_type.columns.iter().map(|_| read_tagged(rest)).collect::<Result<Vec<_>>>()?;
            Ok(Record::unchecked(&Arc::new(row_type), values))
        }
        TAG_ARRAY => {
            let element: DataType = take_json(rest)?;
            let count = take_u32(rest)?;
            let dimensions = (0..count).map(|_| Ok((take_u32(rest)?, take_u32(rest)? as i32)));
            let dimensions = dimensions.collect::<Result<Vec<_>>>()?;
            let count = take_u32(rest)?;
            let elements = (0..count).map(|_| read_tagged(rest)).collect::<Result<Vec<_>>>()?;
            Ok(Array::unchecked(element, dimensions, elements))
        }
        tag => {
            let data_type = match tag {
                TAG_EXTENSION => DataType::from_oid(take_u32(rest)?),
                _ => SCALARS.get(usize::from(tag)).copied(),
            };
            let length = take_u32(rest)? as usize;
            let (bytes, tail) = rest.split_at_checked(length).ok_or_else(damaged)?;
            *rest = tail;
            decode_value(data_type.ok_or_else(damaged)?, bytes)
        }
    }
}
