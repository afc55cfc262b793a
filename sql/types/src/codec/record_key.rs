//! Composite values and user-defined ranges in keys. Keys name their own types, so that they can be read without the catalog.
//!
//! ```text
//! composite   (position u16, type, 0x01, value)* for the fields that are not NULL, then 0xFFFF
//! range       type of the bounds, then as codec::range
//! type        levels of arrays u8, representation u16 (the OID of a built-in type), of an enum its OID u32
//! ```
//!
//! A NULL field sorts last, because a greater position stands in its place. A key does not change when an attribute is added.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::key::{self, KeyOrder, KeyReader};

use super::key::take_element;
use super::{corrupted, encode_key};
use crate::range::Ranges;
use crate::{BaseType, DataType, Datum, DomainScope, Record, RowType};

const END: u16 = u16::MAX;

/// Returns the base type that represents all types whose values have the same form in memory and in keys.
pub(super) fn representation(base: BaseType) -> BaseType {
    use BaseType::*;
    match base {
        Varchar | Name | Unknown => Text,
        Cidr => Inet,
        Regproc | Regprocedure | Regoper | Regoperator | Regclass | Regtype | Regnamespace | Regrole => Oid,
        base => base,
    }
}

fn put_type(data_type: DataType, out: &mut Vec<u8>) {
    out.push(u8::from(data_type.array) + u8::from(data_type.scope == DomainScope::NestedArrays));
    out.extend_from_slice(&(representation(data_type.base) as u16).to_be_bytes());
    if data_type.base == BaseType::Enum {
        key::put_u32(out, data_type.base_oid());
    }
}

fn take_u16(reader: &mut KeyReader<'_>) -> Result<u16> {
    reader.take_array().map(u16::from_be_bytes).map_err(corrupted)
}

fn take_type(reader: &mut KeyReader<'_>) -> Result<DataType> {
    alluvium_base::stack::check()?;
    let levels = reader.take_u8().map_err(corrupted)?;
    let number = take_u16(reader)?;
    let found =
        match [BaseType::Enum, BaseType::Range, BaseType::Multirange].into_iter().find(|base| *base as u16 == number) {
            Some(BaseType::Enum) => DataType::enumeration(reader.take_u32().map_err(corrupted)?),
            Some(base) => DataType::new(base),
            None => DataType::from_oid(number.into()).ok_or_else(|| corrupted("type in a key"))?,
        };
    let scope = if levels > 1 { DomainScope::NestedArrays } else { DomainScope::Value };
    Ok(DataType { array: levels > 0, scope, ..found })
}

pub(super) fn put_record(record: &Record, out: &mut Vec<u8>) -> Result<()> {
    for (position, (value, data_type)) in (0..END).zip(record.fields()).filter(|(_, (value, _))| !value.is_null()) {
        out.extend_from_slice(&position.to_be_bytes());
        put_type(data_type, out);
        encode_key(value, data_type, KeyOrder::ASCENDING, out)?;
    }
    out.extend_from_slice(&END.to_be_bytes());
    Ok(())
}

/// Reads an anonymous row from a key. The row ends with its last non-NULL field.
pub(super) fn take_record(reader: &mut KeyReader<'_>) -> Result<Datum> {
    let mut types = Vec::new();
    let mut values = Vec::new();
    loop {
        let position = take_u16(reader)?;
        if position == END {
            return Ok(Record::unchecked(&Arc::new(RowType::anonymous(types)), values));
        }
        types.resize(position.into(), DataType::TEXT);
        values.resize(position.into(), Datum::Null);
        let data_type = take_type(reader)?;
        types.push(data_type);
        values.push(take_element(reader, data_type)?);
    }
}

pub(super) fn put_ranges(ranges: &Ranges, out: &mut Vec<u8>) -> Result<()> {
    put_type(ranges.subtype, out);
    super::range::put_key(ranges, out)
}

pub(super) fn take_ranges(reader: &mut KeyReader<'_>) -> Result<Datum> {
    let subtype = take_type(reader)?;
    super::range::take_key(reader, subtype)
}
