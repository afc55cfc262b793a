//! Postgres' values in Arrow's arrays, and back.

use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanBuilder, Date32Builder, Decimal128Builder, Float32Builder, Float64Builder,
    Int16Builder, Int32Builder, Int64Builder, StringViewBuilder, TimestampMicrosecondBuilder,
};
use arrow::datatypes::{
    DataType, Date32Type, Decimal128Type, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, TimeUnit,
    TimestampMicrosecondType,
};
use datafusion_common::ScalarValue;
use sql::types::{BaseType, Datum, Numeric};

/// 2000-01-01, from which Postgres counts, in days and microseconds from 1970-01-01, from which Arrow does.
const EPOCH_DAYS: i32 = 10_957;
const EPOCH_US: i64 = 946_684_800_000_000;
/// Dates and times lie within so many days from 2000, some 250,000 years. Arrow's calendar ends soon after, and gives NULL beyond.
const MOST_DAYS: u32 = 91_000_000;
/// Most digits of a column of type numeric: products and sums of them fit in 128 bits, or are found not to.
const MAX_PRECISION: i32 = 18;

/// The type of an array that holds a column of a table; none for types that stay with the row engine.
pub(crate) fn arrow_type(of: sql::types::DataType) -> Option<DataType> {
    if of.array || of.custom != 0 {
        return None;
    }
    Some(match of.base {
        BaseType::Bool => DataType::Boolean,
        BaseType::Int2 => DataType::Int16,
        BaseType::Int4 => DataType::Int32,
        BaseType::Int8 => DataType::Int64,
        BaseType::Float4 => DataType::Float32,
        BaseType::Float8 => DataType::Float64,
        BaseType::Text | BaseType::Varchar | BaseType::Bpchar => DataType::Utf8View,
        BaseType::Date => DataType::Date32,
        BaseType::Timestamp | BaseType::Timestamptz => DataType::Timestamp(TimeUnit::Microsecond, None),
        BaseType::Numeric => {
            let (precision, scale) = Numeric::precision_and_scale(of.modifier)?;
            let fits = (1..=MAX_PRECISION).contains(&precision) && (0..=precision).contains(&scale);
            fits.then_some(DataType::Decimal128(precision as u8, scale as i8))?
        }
        _ => return None,
    })
}

/// A value that has no place in an array of its column: infinities of dates, say.
#[derive(Debug)]
pub(crate) struct Unfit;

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
}

impl Builder {
    /// Panics for a type that [`arrow_type`] does not give.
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
            other => unreachable!("no column is kept as {other}"),
        }
    }

    pub(crate) fn push(&mut self, value: &Datum) -> Result<(), Unfit> {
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
            (Builder::Bool(array), Datum::Bool(value)) => array.append_value(*value),
            (Builder::Int2(array), Datum::Int2(value)) => array.append_value(*value),
            (Builder::Int4(array), Datum::Int4(value)) => array.append_value(*value),
            (Builder::Int8(array), Datum::Int8(value)) => array.append_value(*value),
            (Builder::Float4(array), Datum::Float4(value)) => array.append_value(*value),
            (Builder::Float8(array), Datum::Float8(value)) => array.append_value(*value),
            (Builder::Decimal(array, scale), Datum::Numeric(value)) => match value.small() {
                Some((mantissa, of)) if of == *scale => array.append_value(mantissa),
                _ => return Err(Unfit),
            },
            (Builder::Text(array), Datum::Text(value)) => array.append_value(value),
            (Builder::Text(array), Datum::Bpchar(value)) => array.append_value(value.trim_end_matches(' ')),
            (Builder::Date(array), Datum::Date(days)) => array.append_value(date(*days).ok_or(Unfit)?),
            (Builder::Time(array), Datum::Timestamp(us) | Datum::Timestamptz(us)) => {
                array.append_value(time(*us).ok_or(Unfit)?);
            }
            _ => return Err(Unfit),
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
        }
    }
}

fn date(days: i32) -> Option<i32> {
    (days.unsigned_abs() <= MOST_DAYS).then(|| days + EPOCH_DAYS)
}

fn time(us: i64) -> Option<i64> {
    (us.unsigned_abs() <= u64::from(MOST_DAYS) * 86_400_000_000).then(|| us + EPOCH_US)
}

/// A constant; none where it has no place in Arrow.
pub(crate) fn scalar(value: &Datum) -> Option<ScalarValue> {
    Some(match value {
        Datum::Bool(value) => ScalarValue::Boolean(Some(*value)),
        Datum::Int2(value) => ScalarValue::Int16(Some(*value)),
        Datum::Int4(value) => ScalarValue::Int32(Some(*value)),
        Datum::Int8(value) => ScalarValue::Int64(Some(*value)),
        Datum::Numeric(value) => {
            let (mantissa, scale) = value.small().filter(|(_, scale)| *scale <= 20)?;
            let digits = mantissa.unsigned_abs().checked_ilog10().unwrap_or(0) + 1;
            let precision = digits.max(u32::from(scale)).max(1);
            (precision <= 30).then_some(ScalarValue::Decimal128(Some(mantissa), precision as u8, scale as i8))?
        }
        Datum::Text(value) => ScalarValue::Utf8View(Some(value.to_string())),
        Datum::Bpchar(value) => ScalarValue::Utf8View(Some(value.trim_end_matches(' ').to_owned())),
        Datum::Date(days) => ScalarValue::Date32(Some(date(*days)?)),
        Datum::Timestamp(us) | Datum::Timestamptz(us) => ScalarValue::TimestampMicrosecond(Some(time(*us)?), None),
        _ => return None,
    })
}

/// NULL of a type, for plans that are not run.
pub(crate) fn null(of: sql::types::DataType) -> Option<ScalarValue> {
    let of = match of.base {
        BaseType::Numeric if !of.array => DataType::Decimal128(18, 2),
        _ => arrow_type(of)?,
    };
    ScalarValue::try_from(&of).ok()
}

/// The value in a row of an array, as one of Postgres' type.
pub(crate) fn datum(array: &dyn Array, row: usize, to: sql::types::DataType) -> Option<Datum> {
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
        DataType::Int64 => whole(array.as_primitive::<Int64Type>().value(row).into()),
        DataType::Float32 => Some(Datum::Float4(array.as_primitive::<Float32Type>().value(row))),
        DataType::Float64 => Some(Datum::Float8(array.as_primitive::<Float64Type>().value(row))),
        DataType::Decimal128(_, scale) => {
            let value = array.as_primitive::<Decimal128Type>().value(row);
            match to.base {
                BaseType::Numeric => Some(Datum::Numeric(Numeric::new(value, scale.unsigned_abs().into()))),
                _ if *scale == 0 => whole(value),
                _ => None,
            }
        }
        DataType::Utf8View => {
            let text = array.as_string_view().value(row);
            match to.base {
                BaseType::Text | BaseType::Varchar => Some(Datum::text(text)),
                BaseType::Bpchar => {
                    let length = usize::try_from(to.modifier - 4).ok()?;
                    Some(Datum::Bpchar(format!("{text:<length$}").into()))
                }
                _ => None,
            }
        }
        DataType::Date32 => Some(Datum::Date(array.as_primitive::<Date32Type>().value(row) - EPOCH_DAYS)),
        DataType::Timestamp(..) => {
            let us = array.as_primitive::<TimestampMicrosecondType>().value(row) - EPOCH_US;
            Some(if to.base == BaseType::Timestamptz { Datum::Timestamptz(us) } else { Datum::Timestamp(us) })
        }
        _ => None,
    }
}

/// Whether [`datum`] can make values of the type.
pub(crate) fn comes_back(to: sql::types::DataType) -> bool {
    match to.base {
        BaseType::Numeric => !to.array,
        BaseType::Bpchar => to.modifier > 4 && arrow_type(to).is_some(),
        _ => arrow_type(to).is_some(),
    }
}
