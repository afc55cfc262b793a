//! Conversion of the values of a Parquet file to the types of a table's columns.
//!
//! | in the file | to |
//! |---|---|
//! | strings | any type, by its input function |
//! | bytes | bytea; uuid, if they are 16; geometry and geography, if they are WKB; otherwise as strings |
//! | floating-point numbers | numeric, by their shortest exact text; otherwise as other primitive types |
//! | other primitive types | any type with an assignment cast from their counterpart; json and jsonb |
//! | lists | arrays, with a dimension for each level; json and jsonb |
//! | structs, maps and VARIANT | json and jsonb |
//!
//! String types, and types such as `vector`, take the JSON text of a nested value. Nanoseconds are rounded to microseconds.

use std::ops::Range;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::{memory, supervision};
use alluvium_executor::copy::utf8;
use alluvium_types::cast::{CastContext, can_cast, cast};
use alluvium_types::datetime::{DAY_US, check_date, check_timestamp};
use alluvium_types::functions::{EvalContext, to_jsonb};
use alluvium_types::json::{Draft, Jsonb};
use alluvium_types::{BaseType, Category, DataType, Datum, Interval, Numeric, Parts, json, text};
use arrow::array::{Array, AsArray};
use arrow::datatypes::{
    DataType as Arrow, Date32Type, Decimal128Type, Decimal256Type, Float16Type, Float32Type, Float64Type, Int8Type,
    Int16Type, Int32Type, Int64Type, Time32MillisecondType, Time64MicrosecondType, Time64NanosecondType, TimeUnit,
    TimestampMicrosecondType, TimestampMillisecondType, TimestampNanosecondType, UInt8Type, UInt16Type, UInt32Type,
    UInt64Type,
};

use super::shape::{Leaf, Shape};

/// 2000-01-01, from which PostgreSQL counts: in days from 1970-01-01, and as a Julian day.
pub(super) const EPOCH_DAYS: i64 = 10_957;
const EPOCH_JULIAN_DAY: i64 = 2_451_545;
/// 1582-10-15 and 1900-01-01, in days from 2000-01-01. From these days on, the dates and the instants of Spark's legacy calendar are
/// those of the Gregorian one.
const FIRST_SAFE_DATE: i32 = -152_384;
const FIRST_SAFE_DAY_OF_INSTANTS: i64 = -36_524;

fn is(of: DataType, base: BaseType) -> bool {
    !of.array && of.base == base
}

fn is_json(of: DataType) -> bool {
    is(of, BaseType::Json) || is(of, BaseType::Jsonb)
}

/// Returns the intermediate SQL type through which a primitive Parquet column is converted to `to`.
fn counterpart(leaf: Leaf, to: DataType) -> DataType {
    match leaf {
        Leaf::Null | Leaf::Text => DataType::TEXT,
        Leaf::Json => DataType::JSON,
        Leaf::Bytes | Leaf::VariantMetadata => DataType::BYTEA,
        Leaf::Int128 { .. } => DataType::NUMERIC,
        Leaf::Uuid => DataType::UUID,
        Leaf::Interval | Leaf::Duration(_) => DataType::INTERVAL,
        // The file does not say whether it is an instant in UTC or a local time.
        Leaf::Int96 { .. } if is(to, BaseType::Timestamptz) => DataType::TIMESTAMPTZ,
        Leaf::Int96 { .. } => DataType::TIMESTAMP,
        Leaf::Plain(of) | Leaf::Legacy(of) => of,
    }
}

/// Matches a Parquet list against the array type `to`. Returns the SQL element type, the Parquet type of the elements,
/// and the number of dimensions.
fn elements_of(mut shape: &Shape, to: DataType) -> Option<(DataType, &Shape, usize)> {
    let element = to.element().filter(|_| to.array)?;
    let mut dimensions = 0;
    while let Shape::List(item) = shape
        && (dimensions == 0 || !element.array)
    {
        shape = item;
        dimensions += 1;
    }
    (1..=alluvium_types::Array::MAX_DIMENSIONS).contains(&dimensions).then_some((element, shape, dimensions))
}

/// Whether [`value`] converts a column of the file to a type.
pub(super) fn is_convertible(shape: &Shape, to: DataType) -> bool {
    match shape {
        _ if is_json(to) => true,
        Shape::Leaf(Leaf::Null | Leaf::Text | Leaf::Json | Leaf::Bytes) => true,
        Shape::Leaf(leaf) => can_cast(counterpart(*leaf, to), to, CastContext::Assignment),
        _ if to.array => elements_of(shape, to).is_some_and(|(element, item, _)| is_convertible(item, element)),
        _ => to.category() == Category::String || to.base.extension().is_some(),
    }
}

/// The type of a column of the file, for messages.
pub(super) fn type_name(shape: &Shape) -> String {
    match shape {
        Shape::Leaf(leaf) => counterpart(*leaf, DataType::UNKNOWN).builtin_name(),
        Shape::List(item) => format!("list of {}", type_name(item)),
        Shape::Struct(_) => "struct".to_owned(),
        Shape::Map(_) => "map".to_owned(),
        Shape::Variant(_) => "variant".to_owned(),
    }
}

pub(super) fn is_null(shape: &Shape, array: &dyn Array, row: usize) -> bool {
    matches!(shape, Shape::Leaf(Leaf::Null)) || array.is_null(row)
}

/// Converts the value in a row of an array for a table column of type `to`.
pub(super) fn value(shape: &Shape, array: &dyn Array, row: usize, to: DataType, eval: &EvalContext) -> Result<Datum> {
    match shape {
        _ if is_null(shape, array, row) => Ok(Datum::Null),
        Shape::Leaf(Leaf::Bytes) if is(to, BaseType::Bytea) => primitive(Leaf::Bytes, array, row, DataType::BYTEA),
        Shape::Leaf(Leaf::Bytes) if is(to, BaseType::Uuid) && bytes(array, row).len() == 16 => {
            primitive(Leaf::Uuid, array, row, DataType::UUID)
        }
        // WKB begins with the number of its byte order, and no text form does.
        Shape::Leaf(Leaf::Bytes)
            if (is(to, BaseType::Geometry) || is(to, BaseType::Geography))
                && matches!(bytes(array, row), [0 | 1, ..]) =>
        {
            alluvium_types::binary::decode(bytes(array, row), to, eval)
        }
        Shape::Leaf(Leaf::Text | Leaf::Json | Leaf::Bytes) => text::parse(utf8(bytes(array, row))?, to, eval),
        Shape::Leaf(leaf) if !is_json(to) => {
            let from = counterpart(*leaf, to);
            let value = primitive(*leaf, array, row, from)?;
            if matches!(leaf, Leaf::Legacy(_) | Leaf::Int96 { is_legacy: true }) {
                refuse_shifted(&value)?;
            }
            match value {
                _ if from == to => Ok(value),
                // The cast keeps only 6 or 15 digits, which would lose the cents of 12345.67.
                Datum::Float4(float) if is(to, BaseType::Numeric) => text::parse(&float.to_string(), to, eval),
                Datum::Float8(float) if is(to, BaseType::Numeric) => text::parse(&float.to_string(), to, eval),
                _ => cast(&value, from, to, false, eval),
            }
        }
        _ if let Some((element, item, levels)) = elements_of(shape, to) => {
            let mut lengths = Vec::with_capacity(levels);
            let mut elements = Parts::default();
            flatten(array, row, 0, levels, &mut lengths, &mut |array, row| {
                elements.push(value(item, array, row, element, eval)?)
            })?;
            let dimensions = lengths.into_iter().filter(|_| !elements.is_empty()).map(|length| (length, 1)).collect();
            elements.into_array(element, dimensions)
        }
        _ if is(to, BaseType::Jsonb) => document(shape, array, row, eval).map(Datum::Jsonb),
        _ => text::parse(&json_text(&document(shape, array, row, eval)?)?, to, eval),
    }
}

/// Fails with 0A000 for a value of Spark's legacy calendar that would get another date or time here. Spark's own reader does the same.
fn refuse_shifted(value: &Datum) -> Result<()> {
    let is_shifted = match value {
        Datum::Date(days) => *days < FIRST_SAFE_DATE,
        Datum::Timestamp(us) | Datum::Timestamptz(us) => *us < FIRST_SAFE_DAY_OF_INSTANTS * DAY_US,
        _ => false,
    };
    if is_shifted {
        let hint = "Write the file again with Spark 3.1 or later, with spark.sql.parquet.datetimeRebaseModeInWrite and \
            int96RebaseModeInWrite set to CORRECTED.";
        return Err(SqlError::unsupported(
            "a date before 1582-10-15 or a timestamp before 1900 in Spark's legacy calendar",
        )
        .with_hint(hint));
    }
    Ok(())
}

/// Visits the items of nested lists in order, and notes the length of each level. 2202E unless the lists of a level are equally long.
fn flatten(
    array: &dyn Array,
    row: usize,
    level: usize,
    levels: usize,
    lengths: &mut Vec<u32>,
    visit: &mut dyn FnMut(&dyn Array, usize) -> Result<()>,
) -> Result<()> {
    if level == levels {
        return visit(array, row);
    }
    let list = array.as_list::<i32>();
    let mut items = span(list.value_offsets(), row);
    if lengths.len() == level {
        lengths.push(items.len() as u32);
    }
    if list.is_null(row) || lengths[level] as usize != items.len() {
        let message = "multidimensional arrays must have sub-arrays with matching dimensions";
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message).with_hint("Use a column of type jsonb."));
    }
    items.try_for_each(|item| flatten(list.values().as_ref(), item, level + 1, levels, lengths, visit))
}

pub(super) fn span(offsets: &[i32], row: usize) -> Range<usize> {
    offsets[row] as usize..offsets[row + 1] as usize
}

fn json_text(document: &Jsonb) -> Result<String> {
    let mut text = String::new();
    json::format(document.root(), &mut text)?;
    Ok(text)
}

/// A value as `to_jsonb` would give it. The keys of a map become strings.
pub(super) fn document(shape: &Shape, array: &dyn Array, row: usize, eval: &EvalContext) -> Result<Jsonb> {
    supervision::poll()?;
    // The parts can be far larger than the arrays that they are made of: each item of a list repeats the names of a struct.
    let mut parts_bytes = 0;
    let mut part = |shape, array: &dyn Array, row, key_bytes: usize| {
        let part = document(shape, array, row, eval)?;
        parts_bytes += size_of::<Jsonb>() + key_bytes + part.bytes().len();
        memory::check_value_bytes(parts_bytes).map(|()| part)
    };
    Ok(match shape {
        _ if is_null(shape, array, row) => Draft::Null.build()?,
        Shape::Leaf(leaf) => {
            let of = counterpart(*leaf, DataType::JSONB);
            to_jsonb(eval, &value(shape, array, row, of, eval)?, of)?
        }
        Shape::List(item) => {
            let list = array.as_list::<i32>();
            let items = span(list.value_offsets(), row).map(|at| part(item, list.values(), at, 0));
            let items = items.collect::<Result<Vec<_>>>()?;
            Draft::array(items.iter().map(Jsonb::root))?.build()?
        }
        Shape::Struct(fields) => {
            let fields = fields.iter().zip(array.as_struct().columns());
            let pairs = fields.map(|((name, field), column)| Ok((name.clone(), part(field, column, row, name.len())?)));
            object(pairs)?
        }
        Shape::Variant(fields) => super::variant::document(fields, array, row, eval)?,
        Shape::Map(entry) => {
            let map = array.as_map();
            let pairs = span(map.value_offsets(), row).map(|at| {
                let key = document(&entry[0], map.keys(), at, eval)?;
                let key = key.root().as_str().map_or_else(|| json_text(&key), |text| Ok(text.to_owned()))?;
                let value = part(&entry[1], map.values(), at, key.len())?;
                Ok((key, value))
            });
            object(pairs)?
        }
    })
}

pub(super) fn object(pairs: impl Iterator<Item = Result<(String, Jsonb)>>) -> Result<Jsonb> {
    let pairs = pairs.collect::<Result<Vec<_>>>()?;
    Draft::object(pairs.iter().map(|(key, value)| (key.as_str(), value.root())))?.build()
}

pub(super) fn bytes(array: &dyn Array, row: usize) -> &[u8] {
    match array.as_binary_opt::<i32>() {
        Some(binary) => binary.value(row),
        None => array.as_fixed_size_binary().value(row),
    }
}

/// `N` bytes from a position of a value of fixed length.
fn part<const N: usize>(array: &dyn Array, row: usize, at: usize) -> [u8; N] {
    *bytes(array, row)[at..].first_chunk().expect("the schema has given the length")
}

fn microseconds(value: i64, unit: TimeUnit) -> Option<i64> {
    match unit {
        TimeUnit::Second => value.checked_mul(1_000_000),
        TimeUnit::Millisecond => value.checked_mul(1_000),
        TimeUnit::Microsecond => Some(value),
        TimeUnit::Nanosecond => Some(value.div_euclid(1_000) + i64::from(value.rem_euclid(1_000) >= 500)),
    }
}

/// Converts a time since 1970 to the microseconds of a timestamp.
pub(super) fn since_2000(value: i64, unit: TimeUnit) -> Result<i64> {
    check_timestamp(microseconds(value, unit).and_then(|us| us.checked_sub(EPOCH_DAYS * DAY_US)))
}

fn out_of_range(name: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{name} out of range"))
}

/// Converts a Parquet value that is neither null nor a string to a datum. `of` is the corresponding SQL type, from
/// [`counterpart`].
fn primitive(leaf: Leaf, array: &dyn Array, row: usize, of: DataType) -> Result<Datum> {
    macro_rules! get {
        ($type:ty) => {
            array.as_primitive::<$type>().value(row)
        };
    }
    let timestamp = |us: i64| if of == DataType::TIMESTAMPTZ { Datum::Timestamptz(us) } else { Datum::Timestamp(us) };
    // DuckDB writes the infinities as the greatest value and its negation.
    let since_1970 = |value: i64, unit: TimeUnit| match value {
        i64::MAX => Ok(timestamp(i64::MAX)),
        _ if value == -i64::MAX => Ok(timestamp(i64::MIN)),
        _ => since_2000(value, unit).map(timestamp),
    };
    let time = |value: i64, unit: TimeUnit| {
        let us = microseconds(value, unit).filter(|us| (0..=DAY_US).contains(us));
        us.map(Datum::Time).ok_or_else(|| out_of_range("time"))
    };
    let interval = |months, days, microseconds| Datum::Interval(Interval { months, days, microseconds });
    Ok(match (leaf, array.data_type()) {
        (Leaf::Bytes | Leaf::VariantMetadata, _) => Datum::Bytea(bytes::Bytes::copy_from_slice(bytes(array, row))),
        (Leaf::Uuid, _) => Datum::Uuid(part(array, row, 0)),
        (Leaf::Interval, _) => {
            let [months, days] = [0, 4].map(|at| i32::from_le_bytes(part(array, row, at)));
            interval(months, days, i64::from(u32::from_le_bytes(part(array, row, 8))) * 1_000)
        }
        (Leaf::Int128 { is_signed: true }, _) => {
            Datum::Numeric(Numeric::new(i128::from_le_bytes(part(array, row, 0)), 0))
        }
        (Leaf::Int128 { is_signed: false }, _) => {
            Datum::Numeric(Numeric::parse(&u128::from_le_bytes(part(array, row, 0)).to_string())?)
        }
        (Leaf::Int96 { .. }, _) => {
            let days = i64::from(i32::from_le_bytes(part(array, row, 8))) - EPOCH_JULIAN_DAY;
            let of_day = microseconds(i64::from_le_bytes(part(array, row, 0)), TimeUnit::Nanosecond);
            timestamp(check_timestamp(days.checked_mul(DAY_US).and_then(|us| us.checked_add(of_day?)))?)
        }
        (Leaf::Duration(unit), _) => {
            interval(0, 0, microseconds(get!(Int64Type), unit).ok_or_else(|| out_of_range("interval"))?)
        }
        (_, Arrow::Boolean) => Datum::Bool(array.as_boolean().value(row)),
        (_, Arrow::Int8) => Datum::Int2(get!(Int8Type).into()),
        (_, Arrow::UInt8) => Datum::Int2(get!(UInt8Type).into()),
        (_, Arrow::Int16) => Datum::Int2(get!(Int16Type)),
        (_, Arrow::UInt16) => Datum::Int4(get!(UInt16Type).into()),
        (_, Arrow::Int32) => Datum::Int4(get!(Int32Type)),
        (_, Arrow::UInt32) => Datum::Int8(get!(UInt32Type).into()),
        (_, Arrow::Int64) => Datum::Int8(get!(Int64Type)),
        (_, Arrow::UInt64) => Datum::Numeric(Numeric::new(get!(UInt64Type).into(), 0)),
        (_, Arrow::Float16) => Datum::Float4(get!(Float16Type).to_f32()),
        (_, Arrow::Float32) => Datum::Float4(get!(Float32Type)),
        (_, Arrow::Float64) => Datum::Float8(get!(Float64Type)),
        (_, Arrow::Decimal128(_, scale)) => {
            Datum::Numeric(Numeric::new(get!(Decimal128Type), scale.unsigned_abs().into()))
        }
        (_, Arrow::Decimal256(_, scale)) => {
            Datum::Numeric(Numeric::parse(&format!("{}e-{scale}", get!(Decimal256Type)))?)
        }
        (_, Arrow::Date32) => Datum::Date(match get!(Date32Type) {
            i32::MAX => i32::MAX,
            days if days == -i32::MAX => i32::MIN,
            days => check_date(i64::from(days) - EPOCH_DAYS)?,
        }),
        (_, Arrow::Time32(unit)) => time(get!(Time32MillisecondType).into(), *unit)?,
        (_, Arrow::Time64(unit @ TimeUnit::Microsecond)) => time(get!(Time64MicrosecondType), *unit)?,
        (_, Arrow::Time64(unit)) => time(get!(Time64NanosecondType), *unit)?,
        (_, Arrow::Timestamp(unit @ TimeUnit::Millisecond, _)) => since_1970(get!(TimestampMillisecondType), *unit)?,
        (_, Arrow::Timestamp(unit @ TimeUnit::Microsecond, _)) => since_1970(get!(TimestampMicrosecondType), *unit)?,
        (_, Arrow::Timestamp(unit, _)) => since_1970(get!(TimestampNanosecondType), *unit)?,
        (_, other) => return Err(SqlError::internal(format!("a Parquet column was read as {other}"))),
    })
}
