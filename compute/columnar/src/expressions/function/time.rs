//! Kernels for dates and timestamps.
//!
//! They know neither the calendar nor the rules of time zones. The row engine's functions are asked once for each day, and their answers are
//! cached ([`DayCache`]). Timestamps here count microseconds from 2000-01-01, as the row engine's do.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use alluvium_types::datetime::{DAY_US, MIN_TIMESTAMP_US, SECOND_US};
use arrow::array::{ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray};
use arrow::compute::try_binary;
use arrow::datatypes::{DataType, Date32Type, Decimal128Type, Int32Type, TimeUnit, TimestampMicrosecondType};
use datafusion_common::Result;

use super::{Function, Physical, no_result};

/// The Arrow type of timestamps, with and without a zone.
pub(crate) const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);
/// 2000-01-01 in Arrow's days and microseconds.
const EPOCH_DAYS: i64 = 10_957;
pub(crate) const EPOCH_US: i64 = EPOCH_DAYS * DAY_US;
/// Kernels fail on later timestamps, some 250,000 years from now, so that adding a day cannot overflow.
const LATEST_US: i64 = 91_000_000 * DAY_US;
/// The number of entries in a [`DayCache`], which covers 22 years without a collision.
const CACHED_DAYS: usize = 8192;

/// A direct-mapped cache of a function of the day, shared by the threads of a query. An entry has the day and the value.
#[derive(Default)]
pub(crate) struct DayCache(OnceLock<Box<[AtomicU64]>>);

impl DayCache {
    /// The value for the day of a timestamp. `compute` is given the day's first microsecond.
    #[inline]
    pub(crate) fn get(&self, us: i64, compute: impl FnOnce(i64) -> Option<i32>) -> Option<i32> {
        let entries = self.0.get_or_init(|| (0..CACHED_DAYS).map(|_| AtomicU64::new(0)).collect());
        let day = us.div_euclid(DAY_US);
        // No day has the tag 0 of an empty entry.
        let tag = day as u32 ^ (1 << 31);
        let entry = &entries[day as usize % CACHED_DAYS];
        let known = entry.load(Ordering::Relaxed);
        if (known >> 32) as u32 == tag {
            return Some(known as i32);
        }
        let value = compute(day * DAY_US)?;
        entry.store((u64::from(tag) << 32) | u64::from(value as u32), Ordering::Relaxed);
        Some(value)
    }
}

/// A conversion from UTC to local time, or back.
pub(crate) struct Shift {
    /// The conversion function, or `None` for UTC.
    convert: Option<Box<dyn Fn(i64) -> Option<i64> + Send + Sync>>,
    offsets: DayCache,
}

impl Shift {
    /// The sentinel cached in place of a UTC offset for a day on which the offset changes.
    const CHANGES: i32 = i32::MIN;

    pub(crate) fn none() -> Shift {
        Shift { convert: None, offsets: DayCache::default() }
    }

    pub(crate) fn new(convert: impl Fn(i64) -> Option<i64> + Send + Sync + 'static) -> Shift {
        Shift { convert: Some(Box::new(convert)), offsets: DayCache::default() }
    }

    /// Converts a timestamp, using the cached offset of its day. A day that begins and ends with the same offset has it
    /// throughout, because no zone has changed its offset and changed back within a day.
    #[inline]
    pub(crate) fn apply(&self, us: i64) -> Option<i64> {
        let Some(convert) = &self.convert else { return Some(us) };
        let seconds = self.offsets.get(us, |first| {
            let offset = |us: i64| i32::try_from((convert(us)? - us) / SECOND_US).ok();
            let early = offset(first)?;
            let late = offset(first + DAY_US - 1)?;
            Some(if early == late { early } else { Shift::CHANGES })
        })?;
        if seconds == Shift::CHANGES { convert(us) } else { Some(us + i64::from(seconds) * SECOND_US) }
    }
}

/// Returns the timestamp if it is within the kernels' range, or `None` if it is left to the row engine.
#[inline]
pub(crate) fn in_range(us: i64) -> Option<i64> {
    (MIN_TIMESTAMP_US..=LATEST_US).contains(&us).then_some(us)
}

#[inline]
fn from_arrow(us: i64) -> Option<i64> {
    in_range(us.checked_sub(EPOCH_US)?)
}

/// Applies `result` to each finite timestamp. `infinities` holds the results for `-infinity` and `infinity`, if they
/// are defined.
fn each<T: ArrowPrimitiveType>(
    timestamps: &ArrayRef,
    of: &DataType,
    infinities: Option<[T::Native; 2]>,
    result: impl Fn(i64) -> Option<T::Native>,
) -> Result<ArrayRef> {
    let results = timestamps.as_primitive::<TimestampMicrosecondType>().try_unary::<_, T, _>(|us| {
        let found = match from_arrow(us) {
            Some(us) => result(us),
            None => infinities.filter(|_| matches!(us, i64::MIN | i64::MAX)).map(|both| both[usize::from(us > 0)]),
        };
        found.ok_or_else(no_result)
    })?;
    Ok(Arc::new(results.with_data_type(of.clone())))
}

/// A function from timestamps to timestamps that leaves infinities as they are.
pub(crate) fn mapped(
    name: String,
    timestamp: Physical,
    result: impl Fn(i64) -> Option<i64> + Send + Sync + 'static,
) -> Physical {
    Function::total(name, vec![timestamp], TIMESTAMP, move |arrays| {
        let result = |us| Some(in_range(result(us)?)? + EPOCH_US);
        each::<TimestampMicrosecondType>(&arrays[0], &TIMESTAMP, Some([i64::MIN, i64::MAX]), result)
    })
}

/// Builds an expression that extracts an integer field from finite timestamps.
pub(crate) fn field(
    name: String,
    timestamp: Physical,
    result: impl Fn(i64) -> Option<i32> + Send + Sync + 'static,
) -> Physical {
    Function::total(name, vec![timestamp], DataType::Int32, move |arrays| {
        each::<Int32Type>(&arrays[0], &DataType::Int32, None, &result)
    })
}

/// The Arrow type for seconds with six fractional digits.
const SECONDS: DataType = DataType::Decimal128(20, 6);

/// Builds an expression that extracts a field in seconds from finite timestamps. `result` computes the field in
/// microseconds.
pub(crate) fn seconds(
    name: &str,
    timestamp: Physical,
    result: impl Fn(i64) -> i64 + Send + Sync + 'static,
) -> Physical {
    Function::total(name, vec![timestamp], SECONDS, move |arrays| {
        each::<Decimal128Type>(&arrays[0], &SECONDS, None, |us| Some(result(us).into()))
    })
}

/// `extract(epoch FROM a - b)` of finite timestamps.
pub(crate) fn seconds_between(operands: Vec<Physical>) -> Physical {
    Function::total("seconds between", operands, SECONDS, |arrays| {
        let [later, earlier] = [0, 1].map(|at| arrays[at].as_primitive::<TimestampMicrosecondType>());
        let difference = |later, earlier| Some(i128::from(from_arrow(later)? - from_arrow(earlier)?));
        let results =
            try_binary::<_, _, _, Decimal128Type>(later, earlier, |a, b| difference(a, b).ok_or_else(no_result))?;
        Ok(Arc::new(results.with_data_type(SECONDS)))
    })
}

/// The cast of a timestamp to a date.
pub(crate) fn date_of(timestamp: Physical) -> Physical {
    Function::total("date", vec![timestamp], DataType::Date32, |arrays| {
        let day = |us: i64| Some((us.div_euclid(DAY_US) + EPOCH_DAYS) as i32);
        each::<Date32Type>(&arrays[0], &DataType::Date32, Some([i32::MIN, i32::MAX]), day)
    })
}

/// A date's first microsecond, as Arrow counts. None unless it is in range.
#[inline]
fn midnight_of(days: i64) -> Option<i64> {
    days.checked_mul(DAY_US).filter(|us| from_arrow(*us).is_some())
}

/// Whether dates or timestamps are infinite, or otherwise out of the kernels' range.
pub(crate) fn is_odd(time: Physical) -> Physical {
    Function::total("is an odd time", vec![time], DataType::Boolean, |arrays| {
        Ok(Arc::new(match arrays[0].as_primitive_opt::<Date32Type>() {
            Some(dates) => BooleanArray::from_unary(dates, |days| midnight_of(days.into()).is_none()),
            None => {
                let times = arrays[0].as_primitive::<TimestampMicrosecondType>();
                BooleanArray::from_unary(times, |us| from_arrow(us).is_none())
            }
        }))
    })
}

/// The cast of a date to a timestamp.
pub(crate) fn midnight(date: Physical) -> Physical {
    Function::total("midnight", vec![date], TIMESTAMP, |arrays| {
        let dates = arrays[0].as_primitive::<Date32Type>();
        Ok(Arc::new(dates.try_unary::<_, TimestampMicrosecondType, _>(|days| match days {
            i32::MIN => Ok(i64::MIN),
            i32::MAX => Ok(i64::MAX),
            days => midnight_of(days.into()).ok_or_else(no_result),
        })?))
    })
}

/// A date plus `sign` times an `integer` of days.
pub(crate) fn add_days(operands: Vec<Physical>, sign: i64) -> Physical {
    Function::total(format!("date + {sign} * days"), operands, DataType::Date32, move |arrays| {
        let dates = arrays[0].as_primitive::<Date32Type>();
        let days = arrays[1].as_primitive::<Int32Type>();
        Ok(Arc::new(try_binary::<_, _, _, Date32Type>(dates, days, |date, days| {
            let sum = i64::from(date) + sign * i64::from(days);
            match date {
                i32::MIN | i32::MAX => Ok(date),
                _ => midnight_of(sum).map(|_| sum as i32).ok_or_else(no_result),
            }
        })?))
    })
}

/// The difference of two finite dates.
pub(crate) fn days_between(operands: Vec<Physical>) -> Physical {
    Function::total("days between", operands, DataType::Int32, |arrays| {
        let [later, earlier] = [0, 1].map(|at| arrays[at].as_primitive::<Date32Type>());
        Ok(Arc::new(try_binary::<_, _, _, Int32Type>(later, earlier, |later, earlier| {
            midnight_of(later.into()).and(midnight_of(earlier.into())).map(|_| later - earlier).ok_or_else(no_result)
        })?))
    })
}
