//! Printing dates and times, in the styles of the DateStyle setting.

use jiff::tz::TimeZone;

use super::calendar::{CivilDate, HOUR_US, MINUTE_US, SECOND_US, civil_from_days, civil_from_timestamp, day_of_week};
use super::zone::{format_offset, offset_at, put_abbreviation};
use crate::functions::DateOrder;
use crate::text::TextSink;
use crate::text::digits::{Digits, put_three_fields, put_two_digits};

/// The first word of DateStyle.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum DateFormat {
    #[default]
    Iso,
    Postgres,
    Sql,
    German,
}

/// How dates are printed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct DateStyle {
    pub format: DateFormat,
    pub order: DateOrder,
}

/// Appends a date as text: `2024-02-29`, `0044-03-15 BC` or an infinity.
pub fn format_date(days: i32, style: DateStyle, out: &mut impl TextSink) {
    match days {
        i32::MIN => return out.push_str("-infinity"),
        i32::MAX => return out.push_str("infinity"),
        _ => {}
    }
    let date = civil_from_days(days.into());
    put_date(&date, style, out);
    put_era(date.year, out);
}

fn put_date(date: &CivilDate, style: DateStyle, out: &mut impl TextSink) {
    let day_first = style.order == DateOrder::Dmy;
    let (separator, day_first) = match style.format {
        DateFormat::Iso => {
            let year = year_of_era(date.year);
            put_two_digits(year / 100, out);
            return put_three_fields([year % 100, date.month.into(), date.day.into()], b'-', out);
        }
        DateFormat::German => ('.', true),
        DateFormat::Sql => ('/', day_first),
        DateFormat::Postgres => ('-', day_first),
    };
    let (first, second) = if day_first { (date.day, date.month) } else { (date.month, date.day) };
    for field in [first, second] {
        put_two_digits(field.into(), out);
        out.push(separator);
    }
    put_year(date.year, out);
}

fn year_of_era(year: i32) -> i64 {
    i64::from(if year > 0 { year } else { 1 - year })
}

fn put_year(year: i32, out: &mut impl TextSink) {
    put_two_digits(year_of_era(year) / 100, out);
    put_two_digits(year_of_era(year) % 100, out);
}

fn put_era(year: i32, out: &mut impl TextSink) {
    if year <= 0 {
        out.push_str(" BC");
    }
}

/// Appends a time as text, such as `04:05:06.789`.
pub fn format_time(time_us: i64, out: &mut impl TextSink) {
    let hours = time_us / HOUR_US;
    let minutes = time_us % HOUR_US / MINUTE_US;
    put_three_fields([hours, minutes, time_us % MINUTE_US / SECOND_US], b':', out);
    put_fraction(time_us % SECOND_US, out);
}

/// Appends the microseconds of a second without trailing zeros.
fn put_fraction(fraction: i64, out: &mut impl TextSink) {
    if fraction != 0 {
        let digits = Digits::of(fraction.unsigned_abs().into());
        let mut digits = digits.padded(6);
        while let [rest @ .., b'0'] = digits {
            digits = rest;
        }
        out.push('.');
        out.push_ascii(digits);
    }
}

/// Appends a timestamp as text, such as `2024-02-29 04:05:06.789`.
pub fn format_timestamp(timestamp_us: i64, style: DateStyle, out: &mut impl TextSink) {
    if put_infinity(timestamp_us, out) {
        return;
    }
    let year = put_timestamp(timestamp_us, style, out);
    put_era(year, out);
}

fn put_infinity(timestamp_us: i64, out: &mut impl TextSink) -> bool {
    match timestamp_us {
        i64::MIN => out.push_str("-infinity"),
        i64::MAX => out.push_str("infinity"),
        _ => return false,
    }
    true
}

fn put_timestamp(timestamp_us: i64, style: DateStyle, out: &mut impl TextSink) -> i32 {
    const DAYS: [&str; 7] = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"];
    const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let (date, time_us) = civil_from_timestamp(timestamp_us);
    if style.format != DateFormat::Postgres {
        put_date(&date, style, out);
        out.push(' ');
        format_time(time_us, out);
        return date.year;
    }
    let days = timestamp_us.div_euclid(super::DAY_US);
    let weekday = DAYS[day_of_week(days) as usize];
    let month = MONTHS[date.month as usize - 1];
    let day = Digits::of(date.day.into());
    let mut words = [weekday.as_bytes(), month.as_bytes(), day.padded(2)];
    if style.order == DateOrder::Dmy {
        words.swap(1, 2);
    }
    for word in words {
        out.push_ascii(word);
        out.push(' ');
    }
    format_time(time_us, out);
    out.push(' ');
    put_year(date.year, out);
    date.year
}

/// Appends a `timestamptz` such as `2024-02-29 04:05:06.789+01` in the zone; styles other than ISO name the zone by its
/// abbreviation.
pub fn format_timestamptz(utc_us: i64, zone: &TimeZone, style: DateStyle, out: &mut impl TextSink) {
    if put_infinity(utc_us, out) {
        return;
    }
    let offset = offset_at(zone, utc_us);
    let year = put_timestamp(utc_us.saturating_add(i64::from(offset) * SECOND_US), style, out);
    if style.format == DateFormat::Iso {
        format_offset(offset, out);
    } else {
        out.push(' ');
        put_abbreviation(zone, utc_us, out);
    }
    put_era(year, out);
}

/// Appends a timestamp as JSON has it, such as `2024-02-29T04:05:06.789+01:00`. With a zone, it is a `timestamptz`.
pub fn format_iso_8601(timestamp_us: i64, zone: Option<&TimeZone>, out: &mut String) {
    if put_infinity(timestamp_us, out) {
        return;
    }
    let offset = zone.map_or(0, |zone| offset_at(zone, timestamp_us));
    let (date, time_us) = civil_from_timestamp(timestamp_us.saturating_add(i64::from(offset) * SECOND_US));
    put_date(&date, DateStyle::default(), out);
    out.push('T');
    format_time(time_us, out);
    if zone.is_some() {
        format_offset(offset, out);
        // The minutes of the offset are always written.
        if offset % 3_600 == 0 {
            out.push_str(":00");
        }
    }
    put_era(date.year, out);
}

/// Appends a `timetz` such as `04:05:06.789+02`; the zone counts seconds west of Greenwich.
pub fn format_timetz(time_us: i64, west_seconds: i32, out: &mut impl TextSink) {
    format_time(time_us, out);
    format_offset(-west_seconds, out);
}
