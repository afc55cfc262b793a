//! Conversion of Parquet's VARIANT to `jsonb`.
//!
//! A VARIANT is a group of `metadata`, which holds the names of keys, and `value`, which the library decodes. A writer may *shred* it:
//! it then moves the parts that have an expected type into `typed_value`. That is a primitive column, a list or a struct, and each
//! item or field is again a group of `value` and `typed_value`.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::{memory, supervision};
use alluvium_types::datetime::{DAY_US, check_date};
use alluvium_types::functions::{EvalContext, to_jsonb};
use alluvium_types::json::{Draft, Jsonb};
use alluvium_types::{DataType, Datum, Numeric, text};
use arrow::array::{Array, AsArray};
use arrow::datatypes::TimeUnit;
use parquet_variant::{Variant, VariantMetadata, VariantObject};

use super::convert::{self, EPOCH_DAYS, bytes, is_null, object, since_2000, span};
use super::parquet_file::{guarded, invalid};
use super::shape::{Leaf, Shape};

/// The deepest nesting of the arrays and objects in one encoded value.
pub(super) const MAX_DEPTH: usize = 128;

type Fields = [(String, Shape)];

fn damaged() -> SqlError {
    invalid("A VARIANT value is damaged.")
}

/// Returns the document in a row of a VARIANT column. Its dates, times and bytes become strings, as in `to_jsonb`.
pub(super) fn document(fields: &Fields, array: &dyn Array, row: usize, eval: &EvalContext) -> Result<Jsonb> {
    let Some((Shape::Leaf(Leaf::VariantMetadata), names)) = field(fields, "metadata", array, row) else {
        return Err(damaged());
    };
    // The library's full validation cannot be cancelled, and takes exponential time if fields share their bytes. Without it, the
    // library panics on damage.
    let read = || Reader { metadata: VariantMetadata::new(bytes(names, row)), eval }.group(fields, array, row);
    guarded(|| Ok::<_, String>(read()))??.map_or_else(|| Draft::Null.build(), Ok)
}

/// Returns a field of a group, unless it is absent or null in this row.
fn field<'a>(fields: &'a Fields, name: &str, group: &'a dyn Array, row: usize) -> Option<(&'a Shape, &'a dyn Array)> {
    let at = fields.iter().position(|(own, _)| own == name)?;
    let column = group.as_struct().column(at).as_ref();
    (!is_null(&fields[at].1, column, row)).then_some((&fields[at].1, column))
}

/// Collects the parts of an array or an object, and fails as soon as they exceed the size limit of a value.
fn gather(parts: impl Iterator<Item = Result<(String, Jsonb)>>) -> Result<Vec<(String, Jsonb)>> {
    let mut all_bytes = 0;
    let counted = parts.map(|part| {
        supervision::poll()?;
        let (key, value) = part?;
        all_bytes += size_of::<(String, Jsonb)>() + key.len() + value.bytes().len();
        memory::check_value_bytes(all_bytes).map(|()| (key, value))
    });
    counted.collect()
}

fn list(items: impl Iterator<Item = Result<Jsonb>>) -> Result<Jsonb> {
    let items = gather(items.map(|item| Ok((String::new(), item?))))?;
    Draft::array(items.iter().map(|(_, item)| item.root()))?.build()
}

struct Reader<'a> {
    metadata: VariantMetadata<'a>,
    eval: &'a EvalContext,
}

impl Reader<'_> {
    /// Reads a group of `value` and `typed_value`. Returns `None` if both are null, which means that an object lacks the key.
    fn group(&self, fields: &Fields, array: &dyn Array, row: usize) -> Result<Option<Jsonb>> {
        let encoded = match field(fields, "value", array, row) {
            None => None,
            Some((Shape::Leaf(Leaf::Bytes), value)) => {
                Some(Variant::new_with_metadata(self.metadata.clone(), bytes(value, row)))
            }
            Some(_) => return Err(damaged()),
        };
        match (field(fields, "typed_value", array, row), encoded) {
            (None, None) => return Ok(None),
            (None, Some(encoded)) => self.decode(encoded, 0),
            (Some((shape @ Shape::Leaf(_), typed)), None) => convert::document(shape, typed, row, self.eval),
            (Some((Shape::List(item), typed)), None) => {
                let typed = typed.as_list::<i32>();
                let items = span(typed.value_offsets(), row).map(|at| self.shredded(item, typed.values(), at));
                list(items.map(|item| item?.map_or_else(|| Draft::Null.build(), Ok)))
            }
            (Some((Shape::Struct(keys), typed)), None) => self.merge(keys, typed, row, None),
            (Some((Shape::Struct(keys), typed)), Some(Variant::Object(rest))) => {
                self.merge(keys, typed, row, Some(&rest))
            }
            _ => Err(damaged()),
        }
        .map(Some)
    }

    /// Reads an item of a shredded list, or a field of a shredded object.
    fn shredded(&self, shape: &Shape, array: &dyn Array, row: usize) -> Result<Option<Jsonb>> {
        match shape {
            Shape::Struct(_) if array.is_null(row) => Ok(None),
            Shape::Struct(fields) => self.group(fields, array, row),
            _ => Err(damaged()),
        }
    }

    /// Builds an object from its shredded keys and from the `rest` that is encoded.
    fn merge(
        &self,
        keys: &Fields,
        typed: &dyn Array,
        row: usize,
        rest: Option<&VariantObject<'_, '_>>,
    ) -> Result<Jsonb> {
        let shredded = keys.iter().zip(typed.as_struct().columns()).filter_map(|((key, shape), column)| {
            Some(self.shredded(shape, column, row).transpose()?.and_then(|value| self.member(key, value)))
        });
        let rest = rest.into_iter().flat_map(|rest| rest.iter());
        let rest = rest.map(|(key, value)| self.member(key, self.decode(value, 1)?));
        object(gather(rest.chain(shredded))?.into_iter().map(Ok))
    }

    /// Returns a member of an object. Fails if the key is no valid text.
    fn member(&self, key: &str, value: Jsonb) -> Result<(String, Jsonb)> {
        text::parse(key, DataType::TEXT, self.eval).map(|_| (key.to_owned(), value))
    }

    fn decode(&self, encoded: Variant<'_, '_>, depth: usize) -> Result<Jsonb> {
        if depth > MAX_DEPTH {
            return Err(invalid(format!("A VARIANT value has more than {MAX_DEPTH} levels.")));
        }
        let number =
            |integer: i128, scale: u8| (Datum::Numeric(Numeric::new(integer, scale.into())), DataType::NUMERIC);
        let string = |string: &str| text::parse(string, DataType::TEXT, self.eval).map(|value| (value, DataType::TEXT));
        let from_micros = |us: i64| since_2000(us, TimeUnit::Microsecond);
        let from_nanos = |ns: Option<i64>| since_2000(ns.ok_or_else(damaged)?, TimeUnit::Nanosecond);
        let (value, of) = match encoded {
            Variant::Null => return Draft::Null.build(),
            Variant::List(items) => return list(items.iter().map(|item| self.decode(item, depth + 1))),
            Variant::Object(members) => {
                let members = members.iter().map(|(key, value)| self.member(key, self.decode(value, depth + 1)?));
                return object(gather(members)?.into_iter().map(Ok));
            }
            Variant::BooleanTrue => (Datum::Bool(true), DataType::BOOL),
            Variant::BooleanFalse => (Datum::Bool(false), DataType::BOOL),
            Variant::Int8(value) => number(value.into(), 0),
            Variant::Int16(value) => number(value.into(), 0),
            Variant::Int32(value) => number(value.into(), 0),
            Variant::Int64(value) => number(value.into(), 0),
            Variant::Decimal4(value) => number(value.integer().into(), value.scale()),
            Variant::Decimal8(value) => number(value.integer().into(), value.scale()),
            Variant::Decimal16(value) => number(value.integer(), value.scale()),
            Variant::Float(value) => (Datum::Float4(value), DataType::FLOAT4),
            Variant::Double(value) => (Datum::Float8(value), DataType::FLOAT8),
            Variant::String(value) => string(value)?,
            Variant::ShortString(value) => string(value.as_str())?,
            Variant::Binary(value) => (Datum::Bytea(bytes::Bytes::copy_from_slice(value)), DataType::BYTEA),
            Variant::Uuid(value) => (Datum::Uuid(value.into_bytes()), DataType::UUID),
            Variant::Date(day) => {
                (Datum::Date(check_date(i64::from(day.to_epoch_days()) - EPOCH_DAYS)?), DataType::DATE)
            }
            Variant::Time(time) => {
                let us = time.signed_duration_since(Default::default()).num_microseconds();
                (Datum::Time(us.filter(|us| *us <= DAY_US).ok_or_else(damaged)?), DataType::TIME)
            }
            Variant::TimestampMicros(at) => {
                (Datum::Timestamptz(from_micros(at.timestamp_micros())?), DataType::TIMESTAMPTZ)
            }
            Variant::TimestampNanos(at) => {
                (Datum::Timestamptz(from_nanos(at.timestamp_nanos_opt())?), DataType::TIMESTAMPTZ)
            }
            Variant::TimestampNtzMicros(at) => {
                (Datum::Timestamp(from_micros(at.and_utc().timestamp_micros())?), DataType::TIMESTAMP)
            }
            Variant::TimestampNtzNanos(at) => {
                (Datum::Timestamp(from_nanos(at.and_utc().timestamp_nanos_opt())?), DataType::TIMESTAMP)
            }
        };
        to_jsonb(self.eval, &value, of)
    }
}
