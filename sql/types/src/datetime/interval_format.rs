//! Printing intervals, in the styles of the IntervalStyle setting.

use std::fmt::Write;

use super::calendar::{HOUR_US, MINUTE_US, SECOND_US};
use crate::Interval;

/// The IntervalStyle setting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum IntervalStyle {
    #[default]
    Postgres,
    PostgresVerbose,
    SqlStandard,
    Iso8601,
}

/// Appends an interval in a style.
pub fn format_interval(interval: &Interval, style: IntervalStyle, out: &mut String) {
    match style {
        _ if !interval.is_finite() => out.push_str(if interval.months > 0 { "infinity" } else { "-infinity" }),
        IntervalStyle::Postgres => postgres(interval, out),
        IntervalStyle::PostgresVerbose => verbose(interval, out),
        IntervalStyle::SqlStandard => standard(interval, out),
        IntervalStyle::Iso8601 => iso(interval, out),
    }
}

/// Hours, minutes and the rest in microseconds, each with the sign of the whole.
fn clock(microseconds: i64) -> (i64, i64, i64) {
    (microseconds / HOUR_US, microseconds % HOUR_US / MINUTE_US, microseconds % MINUTE_US)
}

/// Appends seconds without sign, the fraction without trailing zeros.
fn put_seconds(microseconds: i64, width: usize, out: &mut String) {
    let magnitude = microseconds.unsigned_abs();
    let _ = write!(out, "{:0width$}", magnitude / SECOND_US as u64);
    let fraction = magnitude % SECOND_US as u64;
    if fraction != 0 {
        let _ = write!(out, ".{fraction:06}");
        out.truncate(out.trim_end_matches('0').len());
    }
}

/// Appends an interval in the `postgres` style, such as `1 year 2 mons -3 days +04:05:06.7`.
fn postgres(interval: &Interval, out: &mut String) {
    let start = out.len();
    let mut negative_before = false;
    let parts = [(interval.months / 12, "year"), (interval.months % 12, "mon"), (interval.days, "day")];
    for (value, unit) in parts {
        if value == 0 {
            continue;
        }
        let space = if out.len() > start { " " } else { "" };
        let plus = if negative_before && value > 0 { "+" } else { "" };
        let plural = if value == 1 { "" } else { "s" };
        let _ = write!(out, "{space}{plus}{value} {unit}{plural}");
        negative_before = value < 0;
    }
    let time = interval.microseconds;
    if time == 0 && out.len() > start {
        return;
    }
    if out.len() > start {
        out.push(' ');
    }
    match time {
        ..0 => out.push('-'),
        _ if negative_before => out.push('+'),
        _ => {}
    }
    let magnitude = time.unsigned_abs();
    let hours = magnitude / HOUR_US as u64;
    let rest = (magnitude % HOUR_US as u64) as i64;
    let _ = write!(out, "{hours:02}:{:02}:", rest / MINUTE_US);
    put_seconds(rest % MINUTE_US, 2, out);
}

/// Appends an interval in the form `@ 1 year 2 mons -3 days 4 hours 5 mins 6.7 secs`; the first field is positive, with
/// `ago` at the end if it was not.
fn verbose(interval: &Interval, out: &mut String) {
    let (hours, minutes, rest) = clock(interval.microseconds);
    let parts = [
        (i64::from(interval.months / 12), "year"),
        (i64::from(interval.months % 12), "mon"),
        (i64::from(interval.days), "day"),
        (hours, "hour"),
        (minutes, "min"),
    ];
    out.push('@');
    let mut ago: Option<bool> = None;
    for (value, unit) in parts.into_iter().filter(|(value, _)| *value != 0) {
        let value = if *ago.get_or_insert(value < 0) { -value } else { value };
        let _ = write!(out, " {value} {unit}{}", if value == 1 { "" } else { "s" });
    }
    if rest != 0 {
        let negative = (rest < 0) != *ago.get_or_insert(rest < 0);
        out.push_str(if negative { " -" } else { " " });
        put_seconds(rest, 1, out);
        out.push_str(if rest.abs() == SECOND_US { " sec" } else { " secs" });
    }
    out.push_str(match ago {
        None => " 0",
        Some(true) => " ago",
        Some(false) => "",
    });
}

/// Appends an interval in the SQL standard style, such as `1-2` or `3 4:05:06`. A combination of fields that the
/// standard does not allow is printed with every sign.
fn standard(interval: &Interval, out: &mut String) {
    let time = interval.microseconds;
    let signs = [i64::from(interval.months).signum(), i64::from(interval.days).signum(), time.signum()];
    let negative = signs.contains(&-1);
    let positive = signs.contains(&1);
    let year_month = interval.months != 0;
    let day_time = interval.days != 0 || time != 0;
    if !negative && !positive {
        return out.push('0');
    }
    let years = (interval.months / 12).unsigned_abs();
    let months = (interval.months % 12).unsigned_abs();
    let (hours, minutes, rest) = clock(time);
    let days = interval.days.unsigned_abs();
    let hours = hours.unsigned_abs();
    let minutes = minutes.unsigned_abs();
    if negative && positive || year_month && day_time {
        let sign = |negative: bool| if negative { '-' } else { '+' };
        let first = sign(interval.months < 0);
        let second = sign(interval.days < 0);
        let third = sign(time < 0);
        let _ = write!(out, "{first}{years}-{months} {second}{days} {third}{hours}:{minutes:02}:");
        return put_seconds(rest, 2, out);
    }
    if negative {
        out.push('-');
    }
    if year_month {
        let _ = write!(out, "{years}-{months}");
        return;
    }
    if days != 0 {
        let _ = write!(out, "{days} ");
    }
    let _ = write!(out, "{hours}:{minutes:02}:");
    put_seconds(rest, 2, out);
}

/// Appends an interval in ISO 8601 format, such as `P1Y2M3DT4H5M6.7S`.
fn iso(interval: &Interval, out: &mut String) {
    let (hours, minutes, rest) = clock(interval.microseconds);
    if interval.months == 0 && interval.days == 0 && interval.microseconds == 0 {
        return out.push_str("PT0S");
    }
    out.push('P');
    let put = |value: i64, unit: char, out: &mut String| {
        if value != 0 {
            let _ = write!(out, "{value}{unit}");
        }
    };
    put((interval.months / 12).into(), 'Y', out);
    put((interval.months % 12).into(), 'M', out);
    put(interval.days.into(), 'D', out);
    if interval.microseconds == 0 {
        return;
    }
    out.push('T');
    put(hours, 'H', out);
    put(minutes, 'M', out);
    if rest != 0 {
        out.push_str(if rest < 0 { "-" } else { "" });
        put_seconds(rest, 1, out);
        out.push('S');
    }
}
