//! Postgres' values in Arrow's arrays, and back.
//!
//! | type | array |
//! |---|---|
//! | boolean, integers, floating-point numbers, text | the same; `char(n)` without its trailing blanks |
//! | date, timestamp, timestamptz | the same; the infinities are the least and the greatest integer |
//! | `numeric` | decimals if all values show the same number of fractional digits, else [`BYTES`] |
//! | enum | `Int64`: the label's position, which has the labels' order and never changes |
//! | uuid | `Decimal128`: its bits, in the order of its bytes |
//! | all others, and values that the arrays above do not hold | [`BYTES`] |
//!
//! A domain has the array of the type beneath it. The module `keys` tells where an array's equality and order are those of SQL.

use std::sync::Arc;

use alluvium_executor::{read_tagged, write_tagged};
use alluvium_types::codec::{decode_value, encode_value};
use alluvium_types::collation::Rule;
use alluvium_types::{BaseType, Category, Datum, Numeric};
use arrow::array::{
    Array, ArrayRef, AsArray, BinaryViewBuilder, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder,
    Float64Builder, Int16Builder, Int32Builder, Int64Builder, StringViewBuilder, TimestampMicrosecondBuilder,
    UInt64Array, new_null_array,
};
use arrow::buffer::BooleanBuffer;
use arrow::compute::take;
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, TimeUnit,
    TimestampMicrosecondType,
};
use arrow::error::ArrowError;
use datafusion_common::ScalarValue;

use crate::columns::numeric_bytes::{ViewBuilder, number_at};

/// The Arrow type for values in their row encoding. Values that would need a catalog to be decoded are tagged with
/// their type.
pub(crate) const BYTES: DataType = DataType::BinaryView;
const UUID: DataType = DataType::Decimal128(38, 0);

/// The number of days from Arrow's epoch, 1970-01-01, to PostgreSQL's epoch, 2000-01-01. `EPOCH_US` is the same span in
/// microseconds.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_US: i64 = 946_684_800_000_000;
/// The number of days from 1970 that Arrow's calendar supports, about 250,000 years. Arrow returns NULL not far beyond
/// it.
const MAX_DAYS: u32 = 91_000_000;
const MAX_US: u64 = MAX_DAYS as u64 * 86_400_000_000;
/// The maximum precision of a decimal column. Products and sums of such values either fit in 128 bits, or the overflow
/// is detected.
pub(crate) const MAX_PRECISION: u8 = 18;

/// Returns the usual Arrow type for an SQL type, or `None` for a pseudo-type. [`BYTES`] can always hold the values as a
/// fallback.
pub(crate) fn arrow_type(of: alluvium_types::DataType) -> Option<DataType> {
    Some(match of.base {
        BaseType::Unknown | BaseType::Void | BaseType::Any => return None,
        base if base.is_signature_only() => return None,
        _ if of.array => BYTES,
        BaseType::Bool => DataType::Boolean,
        BaseType::Int2 => DataType::Int16,
        BaseType::Int4 => DataType::Int32,
        BaseType::Int8 | BaseType::Enum => DataType::Int64,
        BaseType::Float4 => DataType::Float32,
        BaseType::Float8 => DataType::Float64,
        BaseType::Text | BaseType::Varchar | BaseType::Bpchar | BaseType::Name => DataType::Utf8View,
        BaseType::Date => DataType::Date32,
        BaseType::Timestamp | BaseType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, None),
        BaseType::Uuid => UUID,
        BaseType::Numeric => match Numeric::precision_and_scale(of.modifier) {
            Some((precision, scale)) if precision <= MAX_PRECISION.into() && (0..=precision).contains(&scale) => {
                DataType::Decimal128(precision as u8, scale as i8)
            }
            _ => BYTES,
        },
        _ => BYTES,
    })
}

/// The rows of an array that have an infinite date or timestamp, or one beyond Arrow's calendar. The answer for NULL is arbitrary.
pub(crate) fn odd_times(array: &dyn Array) -> BooleanBuffer {
    match array.data_type() {
        DataType::Date32 => {
            let days = array.as_primitive::<Date32Type>().values();
            BooleanBuffer::collect_bool(days.len(), |row| days[row].unsigned_abs() > MAX_DAYS)
        }
        DataType::Timestamp(..) => {
            let times = array.as_primitive::<TimestampMicrosecondType>().values();
            BooleanBuffer::collect_bool(times.len(), |row| times[row].unsigned_abs() > MAX_US)
        }
        _ => BooleanBuffer::new_unset(array.len()),
    }
}

/// Returns whether an array has a date or timestamp that is infinite or beyond Arrow's calendar.
pub(crate) fn has_odd_times(array: &dyn Array) -> bool {
    array.data_type().is_temporal() && odd_times(array).count_set_bits() > 0
}

/// Whether a value is an infinite date or timestamp, or one beyond Arrow's calendar.
pub(crate) fn is_odd_time(value: &Datum) -> bool {
    match value {
        Datum::Date(days) => date(*days).unsigned_abs() > MAX_DAYS,
        Datum::Timestamp(us) | Datum::Timestamptz(us) => time(*us).is_none_or(|us| us.unsigned_abs() > MAX_US),
        _ => false,
    }
}

/// The error for a value that an array's type cannot represent, such as NaN among decimals.
#[derive(Debug)]
pub(crate) struct Unrepresentable;

/// Makes an array, value by value.
pub(crate) enum Builder {
    Bool(BooleanBuilder),
    Int2(Int16Builder),
    Int4(Int32Builder),
    Int8(Int64Builder),
    Float4(Float32Builder),
    Float8(Float64Builder),
    Decimal(Decimal128Builder, u16),
    Text(StringViewBuilder),
    Date(Date32Builder),
    Time(TimestampMicrosecondBuilder),
    /// A builder for values in their row encoding, with a buffer for the value that is being encoded.
    Bytes(BinaryViewBuilder, Vec<u8>),
}

impl Builder {
    /// Creates a builder for an Arrow type. Panics for a type that [`arrow_type`] does not return.
    pub(crate) fn new(of: &DataType) -> Builder {
        match of {
            DataType::Boolean => Builder::Bool(BooleanBuilder::new()),
            DataType::Int16 => Builder::Int2(Int16Builder::new()),
            DataType::Int32 => Builder::Int4(Int32Builder::new()),
            DataType::Int64 => Builder::Int8(Int64Builder::new()),
            DataType::Float32 => Builder::Float4(Float32Builder::new()),
            DataType::Float64 => Builder::Float8(Float64Builder::new()),
            DataType::Decimal128(_, scale) => {
                Builder::Decimal(Decimal128Builder::new().with_data_type(of.clone()), scale.unsigned_abs().into())
            }
            DataType::Utf8View => Builder::Text(StringViewBuilder::new()),
            DataType::Date32 => Builder::Date(Date32Builder::new()),
            DataType::Timestamp(..) => Builder::Time(TimestampMicrosecondBuilder::new()),
            DataType::BinaryView => Builder::Bytes(BinaryViewBuilder::new(), Vec::new()),
            other => unreachable!("no column is kept as {other}"),
        }
    }

    pub(crate) fn push(&mut self, value: &Datum) -> Result<(), Unrepresentable> {
        match (self, value) {
            (Builder::Bool(array), Datum::Null) => array.append_null(),
            (Builder::Int2(array), Datum::Null) => array.append_null(),
            (Builder::Int4(array), Datum::Null) => array.append_null(),
            (Builder::Int8(array), Datum::Null) => array.append_null(),
            (Builder::Float4(array), Datum::Null) => array.append_null(),
            (Builder::Float8(array), Datum::Null) => array.append_null(),
            (Builder::Decimal(array, _), Datum::Null) => array.append_null(),
            (Builder::Text(array), Datum::Null) => array.append_null(),
            (Builder::Date(array), Datum::Null) => array.append_null(),
            (Builder::Time(array), Datum::Null) => array.append_null(),
            (Builder::Bytes(array, _), Datum::Null) => array.append_null(),
            (Builder::Bytes(array, bytes), value) => {
                bytes.clear();
                encode(value, bytes);
                array.append_value(bytes);
            }
            (Builder::Int8(array), Datum::Enum(position)) => array.append_value(label(*position)),
            (Builder::Decimal(array, _), Datum::Uuid(bytes)) => array.append_value(uuid(bytes)),
            (Builder::Bool(array), Datum::Bool(value)) => array.append_value(*value),
            (Builder::Int2(array), Datum::Int2(value)) => array.append_value(*value),
            (Builder::Int4(array), Datum::Int4(value)) => array.append_value(*value),
            (Builder::Int8(array), Datum::Int8(value)) => array.append_value(*value),
            (Builder::Float4(array), Datum::Float4(value)) => array.append_value(*value),
            (Builder::Float8(array), Datum::Float8(value)) => array.append_value(*value),
            (Builder::Decimal(array, scale), Datum::Numeric(value)) => match value.small() {
                Some((mantissa, of)) if of == *scale => array.append_value(mantissa),
                _ => return Err(Unrepresentable),
            },
            (Builder::Text(array), Datum::Text(value)) => array.append_value(value),
            (Builder::Text(array), Datum::Bpchar(value)) => array.append_value(value.trim_end_matches(' ')),
            (Builder::Date(array), Datum::Date(days)) => array.append_value(date(*days)),
            (Builder::Time(array), Datum::Timestamp(us) | Datum::Timestamptz(us)) => {
                array.append_value(time(*us).ok_or(Unrepresentable)?);
            }
            _ => return Err(Unrepresentable),
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> ArrayRef {
        match self {
            Builder::Bool(mut array) => Arc::new(array.finish()),
            Builder::Int2(mut array) => Arc::new(array.finish()),
            Builder::Int4(mut array) => Arc::new(array.finish()),
            Builder::Int8(mut array) => Arc::new(array.finish()),
            Builder::Float4(mut array) => Arc::new(array.finish()),
            Builder::Float8(mut array) => Arc::new(array.finish()),
            Builder::Decimal(mut array, _) => Arc::new(array.finish()),
            Builder::Text(mut array) => Arc::new(array.finish()),
            Builder::Date(mut array) => Arc::new(array.finish()),
            Builder::Time(mut array) => Arc::new(array.finish()),
            Builder::Bytes(mut array, _) => Arc::new(array.finish()),
        }
    }
}

fn date(days: i32) -> i32 {
    if days == i32::MIN { days } else { days.saturating_add(EPOCH_DAYS) }
}

/// Converts a timestamp from PostgreSQL's epoch to Arrow's. Returns `None` for the last 30 years of the type's range,
/// which would overflow.
fn time(us: i64) -> Option<i64> {
    match us {
        i64::MIN | i64::MAX => Some(us),
        _ => us.checked_add(EPOCH_US).filter(|us| *us < i64::MAX),
    }
}

/// Converts the position of an enum label to a signed number. Flipping the highest bit preserves the order.
fn label(position: u64) -> i64 {
    position as i64 ^ i64::MIN
}

fn uuid(bytes: &[u8; 16]) -> i128 {
    i128::from_be_bytes(*bytes) ^ i128::MIN
}

/// Returns whether values of a type are encoded with a type tag in a [`BYTES`] array. Note that collation sort keys are
/// also declared as `bytea`.
fn is_tagged_type(of: alluvium_types::DataType) -> bool {
    use BaseType::{Bytea, Multirange, Range, Record, Tid};
    matches!(of.base, Bytea | Tid | Record | Range | Multirange) || of.base.info().category == Category::Range
}

fn is_tagged(value: &Datum) -> bool {
    match value {
        Datum::Bytea(_) | Datum::Collated(_) | Datum::Record(_) | Datum::Range(_) => true,
        Datum::Array(array) => is_tagged_type(array.element) || array.elements.iter().any(is_tagged),
        _ => false,
    }
}

fn encode(value: &Datum, out: &mut Vec<u8>) {
    if is_tagged(value) { write_tagged(value, out) } else { encode_value(value, out) }
}

fn decode(mut bytes: &[u8], to: alluvium_types::DataType) -> Option<Datum> {
    match is_tagged_type(to) {
        true => read_tagged(&mut bytes).ok().filter(|_| bytes.is_empty()),
        false => decode_value(to, bytes).ok(),
    }
}

/// Converts values of the SQL type `of` to an array of the Arrow type `to`.
pub(crate) fn convert(
    array: &ArrayRef,
    of: alluvium_types::DataType,
    to: &DataType,
) -> Result<ArrayRef, Unrepresentable> {
    if array.data_type() == to {
        return Ok(array.clone());
    }
    if array.null_count() == array.len() {
        return Ok(new_null_array(to, array.len()));
    }
    if let (DataType::Decimal128(_, scale), &BYTES, BaseType::Numeric) = (array.data_type(), to, of.base) {
        let mut numbers = ViewBuilder::with_capacity(array.len());
        let scale = scale.unsigned_abs().into();
        for mantissa in array.as_primitive::<Decimal128Type>() {
            match mantissa {
                Some(mantissa) => numbers.push_number(&Numeric::new(mantissa, scale)),
                None => numbers.push_null(),
            }
        }
        return Ok(numbers.finish());
    }
    let mut builder = Builder::new(to);
    (0..array.len()).try_for_each(|row| builder.push(&datum(array, row, of).ok_or(Unrepresentable)?))?;
    Ok(builder.finish())
}

/// A copy that owns its buffers.
pub(crate) fn copied(array: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    take(array, &UInt64Array::from_iter_values(0..array.len() as u64), None).map(compacted)
}

/// Compacts an array so that its views do not keep unused bytes of other arrays alive.
pub(crate) fn compacted(array: ArrayRef) -> ArrayRef {
    match array.data_type() {
        DataType::Utf8View => Arc::new(array.as_string_view().gc()),
        DataType::BinaryView => Arc::new(array.as_binary_view().gc()),
        _ => array,
    }
}

/// Converts a constant to the narrowest Arrow scalar that holds it. Returns `None` for NULL, which has no type, and for
/// a collation rule.
pub(crate) fn scalar(value: &Datum) -> Option<ScalarValue> {
    if value.is_null() || Rule::of(value).is_some() {
        return None;
    }
    narrow_scalar(value).or_else(|| {
        let mut bytes = Vec::new();
        encode(value, &mut bytes);
        Some(ScalarValue::BinaryView(Some(bytes)))
    })
}

fn narrow_scalar(value: &Datum) -> Option<ScalarValue> {
    Some(match value {
        Datum::Bool(value) => ScalarValue::Boolean(Some(*value)),
        Datum::Int2(value) => ScalarValue::Int16(Some(*value)),
        Datum::Int4(value) => ScalarValue::Int32(Some(*value)),
        Datum::Int8(value) => ScalarValue::Int64(Some(*value)),
        Datum::Float4(value) => ScalarValue::Float32(Some(*value)),
        Datum::Float8(value) => ScalarValue::Float64(Some(*value)),
        Datum::Numeric(value) => {
            let (mantissa, scale) = value.small().filter(|(_, scale)| *scale <= 20)?;
            let digits = mantissa.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
            let precision = digits.max(u32::from(scale)).max(1);
            (precision <= 30).then_some(ScalarValue::Decimal128(Some(mantissa), precision as u8, scale as i8))?
        }
        Datum::Text(value) => ScalarValue::Utf8View(Some(value.to_string())),
        Datum::Bpchar(value) => ScalarValue::Utf8View(Some(value.trim_end_matches(' ').to_owned())),
        Datum::Date(days) => ScalarValue::Date32(Some(date(*days))),
        Datum::Timestamp(us) | Datum::Timestamptz(us) => ScalarValue::TimestampMicrosecond(Some(time(*us)?), None),
        Datum::Enum(position) => ScalarValue::Int64(Some(label(*position))),
        Datum::Uuid(bytes) => ScalarValue::Decimal128(Some(uuid(bytes)), 38, 0),
        _ => return None,
    })
}

/// NULL of a type, for plans that are not run.
pub(crate) fn null(of: alluvium_types::DataType) -> Option<ScalarValue> {
    let of = match of.base {
        BaseType::Numeric if !of.array => DataType::Decimal128(18, 2),
        _ => arrow_type(of)?,
    };
    ScalarValue::try_from(&of).ok()
}

/// Returns the value in a row of an array, as a datum of the SQL type `to`.
pub(crate) fn datum(array: &dyn Array, row: usize, to: alluvium_types::DataType) -> Option<Datum> {
    if array.is_null(row) {
        return Some(Datum::Null);
    }
    let whole = |value: i128| {
        Some(match to.base {
            BaseType::Int2 => Datum::Int2(value.try_into().ok()?),
            BaseType::Int4 => Datum::Int4(value.try_into().ok()?),
            BaseType::Int8 => Datum::Int8(value.try_into().ok()?),
            BaseType::Numeric => Datum::Numeric(Numeric::new(value, 0)),
            _ => return None,
        })
    };
    match array.data_type() {
        DataType::Boolean => Some(Datum::Bool(array.as_boolean().value(row))),
        DataType::Int16 => whole(array.as_primitive::<Int16Type>().value(row).into()),
        DataType::Int32 => whole(array.as_primitive::<Int32Type>().value(row).into()),
        DataType::Int64 if to.base == BaseType::Enum => {
            Some(Datum::Enum((array.as_primitive::<Int64Type>().value(row) ^ i64::MIN) as u64))
        }
        DataType::Int64 => whole(array.as_primitive::<Int64Type>().value(row).into()),
        DataType::Float32 => Some(Datum::Float4(array.as_primitive::<Float32Type>().value(row))),
        DataType::Float64 => Some(Datum::Float8(array.as_primitive::<Float64Type>().value(row))),
        DataType::Decimal128(_, scale) => {
            let value = array.as_primitive::<Decimal128Type>().value(row);
            match to.base {
                BaseType::Numeric => Some(Datum::Numeric(Numeric::new(value, scale.unsigned_abs().into()))),
                BaseType::Uuid => Some(Datum::Uuid((value ^ i128::MIN).to_be_bytes())),
                _ if *scale == 0 => whole(value),
                _ => None,
            }
        }
        DataType::Utf8View => {
            let text = array.as_string_view().value(row);
            match to.base {
                BaseType::Text | BaseType::Varchar | BaseType::Name => Some(Datum::text(text)),
                BaseType::Bpchar => {
                    let length = usize::try_from(to.modifier - 4).ok()?;
                    Some(Datum::Bpchar(format!("{text:<length$}").into()))
                }
                _ => None,
            }
        }
        DataType::BinaryView if to.base == BaseType::Numeric && !to.array => {
            Some(Datum::Numeric(number_at(array.as_binary_view(), row)))
        }
        DataType::BinaryView => decode(array.as_binary_view().value(row), to),
        DataType::Date32 => Some(Datum::Date(match array.as_primitive::<Date32Type>().value(row) {
            infinite @ (i32::MIN | i32::MAX) => infinite,
            days => days.checked_sub(EPOCH_DAYS)?,
        })),
        DataType::Timestamp(..) => {
            let us = match array.as_primitive::<TimestampMicrosecondType>().value(row) {
                infinite @ (i64::MIN | i64::MAX) => infinite,
                us => us.checked_sub(EPOCH_US)?,
            };
            Some(if to.base == BaseType::Timestamptz { Datum::Timestamptz(us) } else { Datum::Timestamp(us) })
        }
        _ => None,
    }
}

/// Returns whether [`datum`] can convert Arrow values back to this SQL type.
pub(crate) fn comes_back(to: alluvium_types::DataType) -> bool {
    // The length tells how many blanks were trimmed.
    arrow_type(to).is_some() && (to.base != BaseType::Bpchar || to.array || to.modifier > 4)
}
