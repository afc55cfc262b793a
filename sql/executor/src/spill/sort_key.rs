//! Normalized keys: bytes that compare as [`Datum::compare`] compares their values. Unlike an index key, one needs no declared type.

use alluvium_base::error::Result;
use alluvium_storage::key::{self, KeyOrder, KeyWriter};
use alluvium_types::codec::encode_key;
use alluvium_types::{BaseType, DataType, Datum};

use super::codec::scalar_type;

/// Appends one column of a key.
pub(super) fn put_key(value: &Datum, order: KeyOrder, out: &mut Vec<u8>) -> Result<()> {
    let mut writer = KeyWriter::new(out);
    // Integers of all widths compare with each other, and so do floats.
    if let Some(integer) = value.as_i64() {
        writer.value(order, |out| key::put_i64(out, integer));
        return Ok(());
    }
    let mut result = Ok(());
    match value {
        Datum::Null => writer.null(order),
        Datum::Float4(number) => writer.value(order, |out| key::put_f64(out, f64::from(*number))),
        Datum::Json(text) => writer.value(order, |out| key::put_bytes(out, text.as_bytes())),
        Datum::Collated(collated) => writer.value(order, |out| key::put_bytes(out, &collated.key)),
        Datum::Record(record) => writer.value(order, |out| result = put_list(&record.values, out)),
        Datum::Array(array) => writer.value(order, |out| {
            result = put_list(&array.elements, out);
            key::put_u32(out, array.dimensions.len() as u32);
            for (length, lower) in &array.dimensions {
                key::put_u32(out, *length);
                key::put_i32(out, *lower);
            }
        }),
        // All built-in range types have one form of key, which takes the subtype from the value.
        Datum::Range(_) => return encode_key(value, DataType::new(BaseType::NumRange), order, out),
        Datum::Extension(own) => return encode_key(value, DataType::new(own.of.info.base), order, out),
        scalar => return encode_key(scalar, scalar_type(scalar), order, out),
    }
    result
}

fn put_list(values: &[Datum], out: &mut Vec<u8>) -> Result<()> {
    for value in values {
        out.push(1);
        put_key(value, KeyOrder::ASCENDING, out)?;
    }
    out.push(0);
    Ok(())
}
