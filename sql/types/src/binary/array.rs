//! Arrays: number of dimensions i32, whether there are NULLs i32, element type OID, (length i32, lower bound
//! i32)*, then each element's length (-1 is NULL) and bytes. Records: column count, then OID, length, bytes.

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::Buf;

use super::malformed;
use crate::functions::ValueContext;
use crate::{Array, DataType, Datum, Parts, Record};

pub(super) fn decode(bytes: &[u8], data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let element = data_type.element().unwrap_or(data_type);
    let mut rest = bytes;
    let mut next = || rest.try_get_i32().map_err(|_| malformed(data_type));
    let count = next()?;
    if !(0..=6).contains(&count) {
        let message = format!("invalid number of dimensions: {count}");
        return Err(SqlError::new(SqlState::INVALID_BINARY_REPRESENTATION, message));
    }
    next()?;
    let oid = next()? as u32;
    if !is_acceptable(oid, element) {
        let message = format!("binary data has array element type {oid} instead of expected {}", element.oid());
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let mut dimensions = Vec::new();
    let mut total = u64::from(count > 0);
    for _ in 0..count {
        let length = next()?;
        let lower = next()?;
        let length = u32::try_from(length).map_err(|_| malformed(data_type))?;
        if lower.checked_add_unsigned(length).is_none() {
            let message = format!("array lower bound is too large: {lower}");
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        total = total.saturating_mul(length.into());
        dimensions.push((length, lower));
    }
    if total > (rest.len() / 4) as u64 {
        return Err(malformed(data_type));
    }
    let mut elements = Parts::with_capacity(total as usize)?;
    for _ in 0..total {
        elements.push(match rest.try_get_i32().map_err(|_| malformed(data_type))? {
            -1 => Datum::Null,
            length => {
                let length = usize::try_from(length).map_err(|_| malformed(data_type))?;
                let value = rest.split_off(..length).ok_or_else(|| malformed(data_type))?;
                super::decode(value, element.bare(), context)?
            }
        })?;
    }
    if !rest.is_empty() {
        return Err(malformed(data_type));
    }
    if elements.is_empty() {
        dimensions.clear();
    }
    elements.into_array(element, dimensions)
}

pub(super) fn encode(array: &Array, element: DataType, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    let mut put = |value: i32| out.extend_from_slice(&value.to_be_bytes());
    put(array.dimensions.len() as i32);
    put(array.elements.iter().any(Datum::is_null).into());
    put(element.declared_oid() as i32);
    for (length, lower) in &array.dimensions {
        put(*length as i32);
        put(*lower);
    }
    array.elements.iter().try_for_each(|item| encode_item(item, element, context, out))
}

fn encode_item(item: &Datum, data_type: DataType, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    if item.is_null() {
        out.extend_from_slice(&(-1i32).to_be_bytes());
        return Ok(());
    }
    let at = out.len();
    out.extend_from_slice(&[0; 4]);
    super::encode(item, data_type, context, out)?;
    let length = (out.len() - at - 4) as i32;
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
    Ok(())
}

pub(super) fn encode_record(record: &Record, context: &ValueContext, out: &mut Vec<u8>) -> Result<()> {
    let shown = context.shown_row(record)?;
    let record = shown.as_deref().unwrap_or(record);
    out.extend_from_slice(&(record.values.len() as i32).to_be_bytes());
    for (item, data_type) in record.fields() {
        out.extend_from_slice(&data_type.declared_oid().to_be_bytes());
        encode_item(item, data_type, context, out)?;
    }
    Ok(())
}

/// Returns whether a client may send this type OID for an array element or a field. The OIDs of user-defined types
/// and of the types of extensions differ between databases, so they are not compared.
fn is_acceptable(oid: u32, expected: DataType) -> bool {
    let has_local_oid = expected.custom != 0 || expected.base.has_extension_oid();
    oid == expected.oid() || has_local_oid && DataType::from_oid(oid).is_none()
}

/// Reads a value of a named row type. Its fields must obey their domains.
pub(super) fn decode_record(mut rest: &[u8], data_type: DataType, context: &ValueContext) -> Result<Datum> {
    let next = |rest: &mut &[u8]| rest.try_get_i32().map_err(|_| malformed(data_type));
    alluvium_base::stack::check()?;
    let row_type = context.row_type(data_type)?;
    let count = next(&mut rest)?;
    let expected = row_type.columns.len();
    if usize::try_from(count) != Ok(expected) {
        let message = format!("wrong number of columns: {count}, expected {expected}");
        return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
    }
    let mut values = Parts::with_capacity(expected)?;
    for (number, (_, field_type)) in (1..).zip(&row_type.columns) {
        let oid = next(&mut rest)? as u32;
        if !is_acceptable(oid, *field_type) {
            let expected = field_type.declared_oid();
            let message =
                format!("binary data has type {oid} instead of expected {expected} in record column {number}");
            return Err(SqlError::new(SqlState::DATATYPE_MISMATCH, message));
        }
        let value = match next(&mut rest)? {
            -1 => Datum::Null,
            length => {
                let split = usize::try_from(length).ok().and_then(|length| rest.split_at_checked(length));
                let (bytes, after) = split.ok_or_else(|| malformed(data_type))?;
                rest = after;
                super::decode(bytes, *field_type, context)?
            }
        };
        context.check_domain(&value, *field_type)?;
        values.push(value)?;
    }
    if rest.is_empty() { values.into_record(&row_type) } else { Err(malformed(data_type)) }
}
