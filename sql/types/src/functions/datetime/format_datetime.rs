//! `to_char` of moments and intervals, and the templates that `to_date` and `to_timestamp` share with it.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::datetime::{
    DAY_US, HOUR_US, MINUTE_US, SECOND_US, civil_from_timestamp, day_of_week, day_of_year, days_from_civil, iso_week,
    julian_day, local_from_utc, offset_at, zone_abbreviation,
};
use crate::functions::framework::define::{interval, scalar, string};
use crate::functions::{PreparedFunction, ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

/// The signatures of `to_char` for timestamps and intervals.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("to_char", &[T::TIMESTAMP, T::TEXT], T::TEXT, to_char_timestamp).prepared(prepare),
    scalar("to_char", &[T::TIMESTAMPTZ, T::TEXT], T::TEXT, to_char_timestamp).stable().prepared(prepare),
    scalar("to_char", &[T::INTERVAL, T::TEXT], T::TEXT, to_char_interval),
    scalar("timeofday", &[], T::TEXT, |context, _| {
        let args = [Datum::Timestamptz((context.clock)()), Datum::text("Dy Mon DD HH24:MI:SS.US YYYY TZ")];
        to_char_timestamp(context, &args)
    })
    .volatile(),
];

/// A token of a date and time format template, as used by `to_char`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Piece {
    /// A pattern by its upper-case name, with the case it was written in.
    Field { name: &'static str, written: String, fill: bool, ordinal: Option<bool> },
    /// Text that is not a pattern. `quoted` is true if it was enclosed in double quotes.
    Literal { text: String, quoted: bool },
}

/// The template patterns. Longer patterns come first, so that the first match is the intended one.
const PATTERNS: &[&str] = &[
    "SSSSS", "SSSS", "Y,YYY", "MONTH", "A.D.", "A.M.", "B.C.", "P.M.", "HH24", "HH12", "IYYY", "IDDD", "YYYY", "DAY",
    "DDD", "FF1", "FF2", "FF3", "FF4", "FF5", "FF6", "IYY", "MON", "TZH", "TZM", "YYY", "AD", "AM", "BC", "CC", "DD",
    "DY", "HH", "ID", "IW", "IY", "MI", "MM", "MS", "OF", "PM", "RM", "SS", "TZ", "US", "WW", "YY", "D", "I", "J", "Q",
    "W", "Y",
];

/// Returns whether `text` is a valid spelling of the pattern `name`. A pattern is written in a single case, except that
/// month and day names may also be capitalised.
fn is_written(name: &str, text: &str) -> bool {
    let capitalised = matches!(name, "MONTH" | "MON" | "DAY" | "DY")
        && text.starts_with(|first: char| first.is_ascii_uppercase())
        && text[1..].bytes().all(|byte| byte.is_ascii_lowercase());
    text.eq_ignore_ascii_case(name)
        && (capitalised || text == name || !text.bytes().any(|byte| byte.is_ascii_uppercase()))
}

/// Splits a date and time format template into tokens.
pub(crate) fn pieces(template: &str) -> Result<Vec<Piece>> {
    let mut pieces = Vec::new();
    let mut rest = template;
    let literal = |pieces: &mut Vec<Piece>, text: &str, quoted: bool| match pieces.last_mut() {
        Some(Piece::Literal { text: last, quoted: same }) if *same == quoted => last.push_str(text),
        _ => pieces.push(Piece::Literal { text: text.to_owned(), quoted }),
    };
    while let Some(first) = rest.chars().next() {
        alluvium_base::supervision::poll()?;
        if first == '"' {
            let mut inside = String::new();
            let mut characters = rest[1..].char_indices();
            let mut end = rest.len();
            while let Some((at, character)) = characters.next() {
                match character {
                    '"' => {
                        end = at + 2;
                        break;
                    }
                    '\\' => inside.extend(characters.next().map(|(_, escaped)| escaped)),
                    other => inside.push(other),
                }
            }
            literal(&mut pieces, &inside, true);
            rest = &rest[end..];
            continue;
        }
        if first == '\\' && rest[1..].starts_with('"') {
            literal(&mut pieces, "\"", true);
            rest = &rest[2..];
            continue;
        }
        let mut fill = true;
        let mut is_translated = false;
        let mut body = rest;
        loop {
            let prefix = body.as_bytes().first_chunk::<2>().map(|prefix| prefix.map(|byte| byte.to_ascii_uppercase()));
            match prefix.as_ref() {
                Some(b"FM") => (fill, body) = (false, &body[2..]),
                Some(b"TM") => (is_translated, body) = (true, &body[2..]),
                Some(b"FX") => body = &body[2..],
                _ => break,
            }
        }
        let initial = body.bytes().next().map(|byte| byte.to_ascii_uppercase());
        let fits = |name: &&&str| {
            name.bytes().next() == initial && body.get(..name.len()).is_some_and(|head| is_written(name, head))
        };
        let Some(name) = PATTERNS.iter().find(fits) else {
            let skipped = if body.len() < rest.len() { 0 } else { first.len_utf8() };
            literal(&mut pieces, &rest[..skipped], false);
            rest = if skipped == 0 { body } else { &rest[skipped..] };
            continue;
        };
        let written = body[..name.len()].to_owned();
        rest = &body[name.len()..];
        let ordinal = match rest.get(..2) {
            Some("TH") => Some(true),
            Some("th") => Some(false),
            _ => None,
        };
        if ordinal.is_some() {
            rest = &rest[2..];
        }
        fill &= !(is_translated && matches!(*name, "MONTH" | "DAY"));
        pieces.push(Piece::Field { name, written, fill, ordinal });
    }
    Ok(pieces)
}

pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(crate) const DAYS: [&str; 7] = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
pub(crate) const ROMAN_MONTHS: [&str; 12] = ["I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII"];

/// The fields of a timestamp or interval that a template can use.
struct Parts {
    year: i64,
    month: i64,
    day: i64,
    /// The hour. For an interval it may exceed 24.
    hour: i64,
    minute: i64,
    second: i64,
    microsecond: i64,
    /// Days since 2000-01-01; none for intervals.
    days: Option<i64>,
    /// Offset and abbreviation of a timestamptz.
    zone: Option<(i32, String)>,
}

impl Parts {
    /// Days of an interval, months being of 30 days.
    fn days_together(&self) -> i64 {
        (self.year * 12 + self.month) * 30 + self.day
    }
}

pub(crate) fn to_char_timestamp(context: &ValueContext, args: &[Datum]) -> Result<Datum> {
    format_timestamp(context, &args[0], &pieces(string(&args[1])?)?, string(&args[1])?.is_empty())
}

fn prepare(constants: &[Datum]) -> Result<PreparedFunction> {
    let template = string(&constants[0])?;
    let is_empty = template.is_empty();
    let template = pieces(template)?;
    PreparedFunction::value(move |context, value| format_timestamp(context, value, &template, is_empty))
}

/// `is_empty` says whether the template has no characters. One that consists of modifiers may have no pieces either.
fn format_timestamp(context: &ValueContext, value: &Datum, template: &[Piece], is_empty: bool) -> Result<Datum> {
    let (us, zoned) = match value {
        Datum::Timestamptz(us) => (*us, true),
        other => (super::moment(other)?, false),
    };
    if us == i64::MIN || us == i64::MAX || is_empty {
        return Ok(Datum::Null);
    }
    let has_zone = template.iter().any(|piece| matches!(piece, Piece::Field { name: "TZ" | "TZH" | "TZM" | "OF", .. }));
    let zone =
        (zoned && has_zone).then(|| (offset_at(&context.time_zone(), us), zone_abbreviation(&context.time_zone(), us)));
    let local = if zoned { local_from_utc(&context.time_zone(), us) } else { us };
    let (date, time_us) = civil_from_timestamp(local);
    let parts = Parts {
        year: date.year.into(),
        month: date.month.into(),
        day: date.day.into(),
        hour: time_us / HOUR_US,
        minute: time_us / MINUTE_US % 60,
        second: time_us / SECOND_US % 60,
        microsecond: time_us % SECOND_US,
        days: Some(local.div_euclid(DAY_US)),
        zone,
    };
    print(&parts, template)
}

fn to_char_interval(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let value = interval(&args[0])?;
    let template = string(&args[1])?;
    if !value.is_finite() || template.is_empty() {
        return Ok(Datum::Null);
    }
    let us = value.microseconds;
    let parts = Parts {
        year: (value.months / 12).into(),
        month: (value.months % 12).into(),
        day: value.days.into(),
        hour: us / HOUR_US,
        minute: us / MINUTE_US % 60,
        second: us / SECOND_US % 60,
        microsecond: us % SECOND_US,
        days: None,
        zone: None,
    };
    print(&parts, &pieces(template)?)
}

/// Template patterns that require a date.
const CALENDAR: [&str; 14] =
    ["AD", "BC", "A.D.", "B.C.", "MONTH", "MON", "DAY", "DY", "D", "ID", "TZ", "TZH", "TZM", "OF"];

/// Template patterns for which PostgreSQL takes the fields of an interval for a date, with results that have no meaning.
const DAY_COUNTS: [&str; 7] = ["IYYY", "IYY", "IY", "I", "IW", "IDDD", "J"];

fn print(parts: &Parts, template: &[Piece]) -> Result<Datum> {
    let mut out = String::with_capacity(32);
    for piece in template {
        alluvium_base::supervision::poll()?;
        match piece {
            Piece::Literal { text, .. } => out.push_str(text),
            Piece::Field { name, .. } if parts.days.is_none() && CALENDAR.contains(name) => {
                let message = "invalid format specification for an interval value";
                let error = SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message);
                return Err(error.with_hint("Intervals are not tied to specific calendar dates."));
            }
            Piece::Field { name, .. } if parts.days.is_none() && DAY_COUNTS.contains(name) => {
                let error = SqlError::unsupported(format!("the pattern {name} for an interval value"));
                return Err(
                    error.with_hint("Intervals have no ISO week or Julian day. Put literal text in double quotes.")
                );
            }
            Piece::Field { name, written, fill, ordinal } => {
                let start = out.len();
                field(parts, name, written, *fill, &mut out);
                if let Some(upper) = *ordinal {
                    let ending = ordinal_ending(&out[start..]);
                    out.push_str(&if upper { ending.to_ascii_uppercase() } else { ending.to_owned() });
                }
            }
        }
    }
    Ok(Datum::text(out))
}

/// `st`, `nd`, `rd` or `th` for a number as printed.
pub(crate) fn ordinal_ending(number: &str) -> &'static str {
    let digits: Vec<char> = number.chars().filter(char::is_ascii_digit).collect();
    match digits.as_slice() {
        [.., '1', _] => "th",
        [.., '1'] => "st",
        [.., '2'] => "nd",
        [.., '3'] => "rd",
        _ => "th",
    }
}

/// A name in the case of its pattern: `MONTH`, `Month`, `month`.
fn cased(name: &str, written: &str) -> String {
    let mut letters = written.chars();
    match (letters.next().is_some_and(char::is_uppercase), letters.next().is_some_and(char::is_uppercase)) {
        (true, true) => name.to_ascii_uppercase(),
        (true, false) => name.to_owned(),
        _ => name.to_ascii_lowercase(),
    }
}

fn field(parts: &Parts, name: &str, written: &str, fill: bool, out: &mut String) {
    use std::fmt::Write;
    let put = |out: &mut String, value: i64, width: usize| {
        let _ = match fill {
            true => write!(out, "{value:0width$}"),
            false => write!(out, "{value}"),
        };
    };
    let put_name = |out: &mut String, text: String, width: usize| {
        let _ = if fill { write!(out, "{text:width$}") } else { write!(out, "{text}") };
    };
    let dated = parts.days.is_some();
    let year = if parts.year > 0 || !dated { parts.year } else { 1 - parts.year };
    let days = parts.days.unwrap_or(0);
    let twelve = if parts.hour % 12 == 0 { 12 } else { parts.hour % 12 };
    let afternoon = parts.hour % 24 >= 12;
    match name {
        // The sign does not count in the width of hours, minutes, seconds, years and months.
        "HH" | "HH12" => put(out, twelve, 2 + usize::from(parts.hour < 0)),
        "HH24" => put(out, parts.hour, 2 + usize::from(parts.hour < 0)),
        "MI" => put(out, parts.minute, 2 + usize::from(parts.minute < 0)),
        "SS" => put(out, parts.second, 2 + usize::from(parts.second < 0)),
        "MS" | "FF3" => out.push_str(&format!("{:03}", parts.microsecond / 1_000)),
        "US" | "FF6" => out.push_str(&format!("{:06}", parts.microsecond)),
        "FF1" => out.push_str(&format!("{:01}", parts.microsecond / 100_000)),
        "FF2" => out.push_str(&format!("{:02}", parts.microsecond / 10_000)),
        "FF4" => out.push_str(&format!("{:04}", parts.microsecond / 100)),
        "FF5" => out.push_str(&format!("{:05}", parts.microsecond / 10)),
        "SSSS" | "SSSSS" => {
            let _ = write!(out, "{}", parts.hour * 3_600 + parts.minute * 60 + parts.second);
        }
        "AM" | "PM" => out.push_str(&all_case(if afternoon { "PM" } else { "AM" }, written)),
        "A.M." | "P.M." => out.push_str(&all_case(if afternoon { "P.M." } else { "A.M." }, written)),
        "BC" | "AD" => out.push_str(&all_case(if parts.year > 0 { "AD" } else { "BC" }, written)),
        "B.C." | "A.D." => out.push_str(&all_case(if parts.year > 0 { "A.D." } else { "B.C." }, written)),
        "YYYY" => put(out, year, 4 + usize::from(year < 0)),
        "YYY" => put(out, year % 1_000, 3 + usize::from(year < 0)),
        "YY" => put(out, year % 100, 2 + usize::from(year < 0)),
        "Y" => put(out, year % 10, 1),
        "Y,YYY" => out.push_str(&format!("{},{:03}", year / 1_000, year % 1_000)),
        "IYYY" | "IYY" | "IY" | "I" => {
            let iso = i64::from(iso_week(days).0);
            let iso = if iso > 0 { iso } else { 1 - iso };
            match name {
                "IYYY" => put(out, iso, 4),
                "IYY" => put(out, iso % 1_000, 3),
                "IY" => put(out, iso % 100, 2),
                _ => put(out, iso % 10, 1),
            }
        }
        "CC" => {
            let century = match parts.year {
                year if !dated => year / 100,
                year if year > 0 => (year + 99) / 100,
                year => (year - 1) / 100 - 1 + i64::from((year - 1) % 100 == 0),
            };
            // Here a minus takes no place.
            put(out, century, 2 + usize::from(century < 0));
        }
        "MM" => put(out, parts.month, 2 + usize::from(parts.month < 0)),
        "MONTH" if parts.month > 0 => put_name(out, cased(MONTHS[parts.month as usize - 1], written), 9),
        "MON" if parts.month > 0 => out.push_str(&cased(&MONTHS[parts.month as usize - 1][..3], written)),
        "RM" if parts.month != 0 || parts.year != 0 => {
            // Months of an interval: a whole year has none left, and negative ones count back from December.
            let roman = ROMAN_MONTHS[match parts.month {
                0 if parts.year < 0 => 0,
                0 => 11,
                month @ ..0 => (12 + month) as usize,
                month => month as usize - 1,
            }];
            let upper = written.starts_with('R');
            put_name(out, if upper { roman.to_owned() } else { roman.to_ascii_lowercase() }, 4);
        }
        "DAY" if dated => put_name(out, cased(DAYS[day_of_week(days) as usize], written), 9),
        "DY" if dated => out.push_str(&cased(&DAYS[day_of_week(days) as usize][..3], written)),
        "DD" => put(out, parts.day, 2),
        "DDD" if !dated => put(out, parts.days_together(), 3),
        "WW" if !dated => put(out, (parts.days_together() - 1) / 7 + 1, 2),
        "DDD" if dated => put(out, day_of_year(civil_from_timestamp(days * DAY_US).0).into(), 3),
        "IDDD" if dated => {
            let (iso_year, _) = iso_week(days);
            // Day 1 is the Monday of the week with January 4.
            let fourth = days_from_civil(iso_year, 1, 4);
            let monday = fourth - (i64::from(day_of_week(fourth)) + 6) % 7;
            put(out, days - monday + 1, 3);
        }
        "D" if dated => put(out, i64::from(day_of_week(days)) + 1, 1),
        "ID" if dated => put(out, (i64::from(day_of_week(days)) + 6) % 7 + 1, 1),
        "W" => put(out, (parts.day - 1) / 7 + 1, 1),
        "WW" if dated => put(out, (i64::from(day_of_year(civil_from_timestamp(days * DAY_US).0)) - 1) / 7 + 1, 2),
        "IW" if dated => put(out, iso_week(days).1.into(), 2),
        "Q" if parts.month != 0 => put(out, (parts.month - 1) / 3 + 1, 1),
        "J" if dated => put(out, julian_day(days), 1),
        "TZ" => {
            if let Some((_, abbreviation)) = &parts.zone {
                let upper = written.starts_with('T');
                out.push_str(&if upper { abbreviation.clone() } else { abbreviation.to_ascii_lowercase() });
            }
        }
        "TZH" => {
            let offset = parts.zone.as_ref().map_or(0, |zone| zone.0);
            let sign = if offset < 0 { '-' } else { '+' };
            out.push_str(&format!("{sign}{:02}", offset.abs() / 3_600));
        }
        "TZM" => out.push_str(&format!("{:02}", parts.zone.as_ref().map_or(0, |zone| zone.0).abs() / 60 % 60)),
        "OF" => {
            let offset = parts.zone.as_ref().map_or(0, |zone| zone.0);
            let sign = if offset < 0 { '-' } else { '+' };
            out.push_str(&format!("{sign}{:02}", offset.abs() / 3_600));
            if offset.abs() / 60 % 60 != 0 {
                out.push_str(&format!(":{:02}", offset.abs() / 60 % 60));
            }
        }
        _ => {}
    }
}

fn all_case(text: &str, written: &str) -> String {
    if written.starts_with(|c: char| c.is_ascii_uppercase()) { text.to_owned() } else { text.to_ascii_lowercase() }
}
