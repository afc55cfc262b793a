//! Stored values of named row types and of user-defined ranges, whose layout the catalog defines.
//!
//! ```text
//! composite   number of attributes u16, then for each its length u32 (u32::MAX is NULL) and its bytes
//! ```
//!
//! Attributes are stored by number, and dropped ones as NULL. Those that were added after a value was written are beyond its
//! count and read as NULL. So neither change rewrites a table.

use std::sync::Arc;

use alluvium_base::error::Result;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::row::{decode_array, encode_array, encode_item, take_item};
use super::{corrupted, decode_ranges, decode_value, encode_value};
use crate::{DataType, Datum, Record, RowType};

/// The layout information from a type's definition that is needed to decode its stored values. An array has the shape
/// of its elements.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Shape {
    /// A named row type.
    Row {
        /// The type's attributes, without the dropped ones.
        #[serde(serialize_with = "write_shared", deserialize_with = "read_shared")]
        row_type: Arc<RowType>,
        /// The stored form of each attribute in `row_type`.
        fields: Vec<ShapedField>,
    },
    /// A user-defined range or multirange, with the type of its bounds.
    Range(DataType),
}

/// The stored form of an attribute.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShapedField {
    /// The attribute's position, counting dropped attributes.
    pub position: u16,
    /// The shape of the attribute's type, if the type needs one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shape: Option<Shape>,
}

fn write_shared<S: Serializer>(row_type: &Arc<RowType>, serializer: S) -> std::result::Result<S::Ok, S::Error> {
    RowType::serialize(row_type, serializer)
}

fn read_shared<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Arc<RowType>, D::Error> {
    RowType::deserialize(deserializer).map(Arc::new)
}

impl Shape {
    /// Returns whether a value has the fields that the shape describes. A value that was created before its type was
    /// altered does not.
    pub fn fits(&self, value: &Datum) -> bool {
        match (value, self) {
            (Datum::Array(array), _) => array.elements.iter().all(|element| self.fits(element)),
            (Datum::Record(record), Self::Row { row_type, fields }) => {
                let mut types = record.fields().zip(&row_type.columns);
                let mut values = record.values.iter().zip(fields);
                record.values.len() == fields.len()
                    && types.all(|((value, given), (_, wanted))| value.is_null() || is_stored_alike(given, *wanted))
                    && values.all(|(value, field)| field.shape.as_ref().is_none_or(|shape| shape.fits(value)))
            }
            (Datum::Null, _) | (Datum::Range(_), Self::Range(_)) => true,
            _ => false,
        }
    }
}

fn is_stored_alike(a: DataType, b: DataType) -> bool {
    a.array == b.array && super::record_key::representation(a.base) == super::record_key::representation(b.base)
}

/// Encodes a value like [`encode_value`], for a type that may have a shape. The value must [fit](Shape::fits) the
/// shape.
#[inline]
pub fn encode_shaped(value: &Datum, shape: Option<&Shape>, out: &mut Vec<u8>) {
    match shape {
        None => encode_value(value, out),
        Some(shape) => encode(value, shape, out),
    }
}

fn encode(value: &Datum, shape: &Shape, out: &mut Vec<u8>) {
    match (value, shape) {
        (Datum::Array(array), Shape::Row { .. }) => {
            encode_array(array, out, |element, out| encode(element, shape, out))
        }
        (Datum::Record(record), Shape::Row { fields, .. }) => {
            out.extend_from_slice(&fields.last().map_or(0, |last| last.position + 1).to_le_bytes());
            let mut next = 0;
            for (value, field) in record.values.iter().zip(fields) {
                (next..field.position).for_each(|_| encode_item(&Datum::Null, out, encode_value));
                encode_item(value, out, |value, out| encode_shaped(value, field.shape.as_ref(), out));
                next = field.position + 1;
            }
        }
        _ => encode_value(value, out),
    }
}

/// Decodes a value like [`decode_value`], for a type that may have a shape.
#[inline]
pub fn decode_shaped(data_type: DataType, shape: Option<&Shape>, bytes: &[u8]) -> Result<Datum> {
    match shape {
        None => decode_value(data_type, bytes),
        Some(shape) => decode(data_type, shape, bytes),
    }
}

fn decode(data_type: DataType, shape: &Shape, bytes: &[u8]) -> Result<Datum> {
    if let Some(element) = data_type.element() {
        return decode_array(element, bytes, |bytes| decode(element, shape, bytes));
    }
    let (row_type, fields) = match shape {
        Shape::Range(subtype) => return decode_ranges(*subtype, bytes),
        Shape::Row { row_type, fields } => (row_type, fields),
    };
    let (count, mut rest) = bytes.split_first_chunk::<2>().ok_or_else(|| corrupted("row ends early"))?;
    let mut values = Vec::with_capacity(fields.len());
    let mut wanted = fields.iter().zip(&row_type.columns).peekable();
    for position in 0..u16::from_le_bytes(*count) {
        let stored = take_item(&mut rest)?;
        if let Some((field, (_, field_type))) = wanted.next_if(|(field, _)| field.position == position) {
            values
                .push(stored.map_or(Ok(Datum::Null), |bytes| decode_shaped(*field_type, field.shape.as_ref(), bytes))?);
        }
    }
    if !rest.is_empty() {
        return Err(corrupted("trailing bytes after a row"));
    }
    values.resize(row_type.columns.len(), Datum::Null);
    Ok(Record::unchecked(row_type, values))
}
