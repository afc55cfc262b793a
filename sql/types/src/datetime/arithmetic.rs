//! Interval arithmetic on timestamps. An infinite operand gives an infinite result.

use alluvium_base::error::{Result, SqlError, SqlState};
use jiff::tz::TimeZone;

use super::{
    DAY_US, MAX_DATE_DAYS, MAX_TIMESTAMP_US, MIN_DATE_DAYS, MIN_TIMESTAMP_US, civil_from_timestamp, days_from_civil,
    days_in_month, local_from_utc, utc_from_local,
};
use crate::Interval;

#[cold]
fn out_of_range(what: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("{what} out of range"))
}

/// Checks that `days` since 2000-01-01 is a valid `date`. Fails with 22008 otherwise.
pub fn check_date(days: i64) -> Result<i32> {
    let date = i32::try_from(days).ok().filter(|days| (MIN_DATE_DAYS..=MAX_DATE_DAYS).contains(days));
    date.ok_or_else(|| out_of_range("date"))
}

/// Checks that `microseconds` since 2000-01-01 is a valid `timestamp`. Fails with 22008 otherwise.
pub fn check_timestamp(microseconds: Option<i64>) -> Result<i64> {
    let timestamp = microseconds.filter(|value| (MIN_TIMESTAMP_US..=MAX_TIMESTAMP_US).contains(value));
    timestamp.ok_or_else(|| out_of_range("timestamp"))
}

/// Whether a timestamp is `infinity` or `-infinity`.
pub fn is_infinite(timestamp_us: i64) -> bool {
    timestamp_us == i64::MIN || timestamp_us == i64::MAX
}

/// Adds months to a timestamp's date; the day is cut to the month's length.
fn add_months(timestamp_us: i64, months: i32) -> Result<i64> {
    if months == 0 {
        return Ok(timestamp_us);
    }
    let (date, time_us) = civil_from_timestamp(timestamp_us);
    let month_number = i64::from(date.year) * 12 + i64::from(date.month) - 1 + i64::from(months);
    let year = i32::try_from(month_number.div_euclid(12)).map_err(|_| out_of_range("timestamp"))?;
    let month = month_number.rem_euclid(12) as u32 + 1;
    let days = days_from_civil(year, month, date.day.min(days_in_month(year, month)));
    check_timestamp(days.checked_mul(DAY_US).and_then(|midnight| midnight.checked_add(time_us)))
}

/// Adds days to a timestamp, and returns `None` on overflow. The days of an interval can exceed the range of a 64-bit
/// microsecond count.
fn add_days(timestamp_us: i64, days: i32) -> Option<i64> {
    i64::try_from(i128::from(timestamp_us) + i128::from(days) * i128::from(DAY_US)).ok()
}

/// Returns the sum of a timestamp and an interval if one of them is infinite. Fails with 22008 for opposite infinities.
#[inline]
fn infinite_sum(timestamp_us: i64, interval: &Interval) -> Option<Result<i64>> {
    if interval.is_finite() {
        return is_infinite(timestamp_us).then_some(Ok(timestamp_us));
    }
    // The time of an infinite interval is the infinite timestamp of its sign.
    let is_opposite = is_infinite(timestamp_us) && timestamp_us != interval.microseconds;
    Some(if is_opposite { Err(out_of_range("timestamp")) } else { Ok(interval.microseconds) })
}

/// Returns the difference of two timestamps if one of them is infinite. Fails with 22008 for equal infinities.
pub fn infinite_difference(left_us: i64, right_us: i64) -> Option<Result<Interval>> {
    (is_infinite(left_us) || is_infinite(right_us)).then(|| match left_us == right_us {
        true => Err(out_of_range("interval")),
        false => Ok(Interval::infinite(left_us > right_us)),
    })
}

/// Adds an interval to a time of day, wrapping around at midnight. Fails with 22008 if the interval is infinite.
pub fn add_interval_to_time(time_us: i64, interval: &Interval) -> Result<i64> {
    if !interval.is_finite() {
        return Err(SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, "cannot add infinite interval to time"));
    }
    Ok((time_us + interval.microseconds % DAY_US).rem_euclid(DAY_US))
}

/// Implements `timestamp + interval`: months first, then days, then time.
pub fn add_interval(timestamp_us: i64, interval: &Interval) -> Result<i64> {
    if let Some(sum) = infinite_sum(timestamp_us, interval) {
        return sum;
    }
    let shifted = add_months(timestamp_us, interval.months)?;
    let shifted = check_timestamp(add_days(shifted, interval.days))?;
    check_timestamp(shifted.checked_add(interval.microseconds))
}

/// Implements `timestamptz + interval`: months and days are counted on the zone's clock, time on the absolute scale.
pub fn add_interval_in_zone(utc_us: i64, interval: &Interval, zone: &TimeZone) -> Result<i64> {
    if let Some(sum) = infinite_sum(utc_us, interval) {
        return sum;
    }
    let mut shifted = utc_us;
    // Each step ends at a time that exists in the zone.
    if interval.months != 0 {
        let local = add_months(local_from_utc(zone, shifted), interval.months)?;
        shifted = check_timestamp(Some(utc_from_local(zone, local)))?;
    }
    if interval.days != 0 {
        let local = check_timestamp(add_days(local_from_utc(zone, shifted), interval.days))?;
        shifted = check_timestamp(Some(utc_from_local(zone, local)))?;
    }
    check_timestamp(shifted.checked_add(interval.microseconds))
}

impl Interval {
    /// `infinity` or `-infinity`. As in PostgreSQL 17, all fields have their extreme values, so they sort beyond all others.
    pub const fn infinite(is_positive: bool) -> Self {
        match is_positive {
            true => Self { months: i32::MAX, days: i32::MAX, microseconds: i64::MAX },
            false => Self { months: i32::MIN, days: i32::MIN, microseconds: i64::MIN },
        }
    }

    /// Returns whether the interval is neither `infinity` nor `-infinity`.
    #[inline]
    pub fn is_finite(&self) -> bool {
        *self != Self::infinite(self.months > 0)
    }

    /// Checks the result of arithmetic on finite intervals. Fails with 22008 if its fields equal the representation of
    /// an infinity.
    pub fn require_finite(self) -> Result<Self> {
        if self.is_finite() { Ok(self) } else { Err(out_of_range("interval")) }
    }

    /// Returns the interval with all its fields negated.
    pub fn negated(&self) -> Result<Interval> {
        if !self.is_finite() {
            return Ok(Self::infinite(self.months < 0));
        }
        let negated = || {
            Some(Interval {
                months: self.months.checked_neg()?,
                days: self.days.checked_neg()?,
                microseconds: self.microseconds.checked_neg()?,
            })
        };
        negated().ok_or_else(|| out_of_range("interval"))?.require_finite()
    }
}
