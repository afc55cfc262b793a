//! Time zones: offsets at an instant, and zones by name.
//!
//! The zone database covers the years -9999 to 9999. Other years are taken as the year at the same place of the
//! 400-year cycle, whose weekdays are the same.

use alluvium_base::error::{SqlError, SqlState};
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};

use super::calendar::{DAY_US, SECOND_US, civil_from_timestamp};
use super::zone_rules::ZoneRules;
use crate::text::TextSink;
use crate::text::digits::put_two_digits;

/// Seconds from the Unix epoch to 2000-01-01.
const EPOCH_SECONDS: i64 = 946_684_800;
/// The first year that is looked up in the time zone database. Both ends of the range of years are multiples of 400.
const FIRST_YEAR: i32 = -8_000;
const LAST_YEAR: i32 = 8_000;
const CYCLE_US: i64 = 146_097 * DAY_US;

/// Moves a timestamp by whole 400-year cycles into the years that the time zone database covers.
fn into_covered_years(timestamp_us: i64) -> i64 {
    // Most timestamps are within one cycle of the year 2000, which shows without the calendar.
    if (-CYCLE_US..CYCLE_US).contains(&timestamp_us) {
        return timestamp_us;
    }
    let year = civil_from_timestamp(timestamp_us).0.year;
    if (FIRST_YEAR..LAST_YEAR).contains(&year) {
        return timestamp_us;
    }
    let limit = if year < 0 { FIRST_YEAR } else { LAST_YEAR - 400 };
    let cycles = i64::from((year - limit).div_euclid(400));
    timestamp_us - cycles * CYCLE_US
}

/// A UTC timestamp as the zone database takes it, to the second.
pub(super) fn instant_of(utc_us: i64) -> Option<Timestamp> {
    Timestamp::new(into_covered_years(utc_us).div_euclid(SECOND_US) + EPOCH_SECONDS, 0).ok()
}

/// The zone's offset from UTC in seconds, east positive, at a UTC timestamp.
pub fn offset_at(zone: &TimeZone, utc_us: i64) -> i32 {
    instant_of(utc_us).map_or(0, |instant| zone.to_offset(instant).seconds())
}

/// Whether a zone has never had, and will never have, another offset than that of UTC.
pub fn is_always_utc(zone: &TimeZone) -> bool {
    zone.to_offset(Timestamp::MIN) == Offset::UTC && has_one_offset(zone)
}

/// Whether a zone's offset is the same at all times.
pub(super) fn has_one_offset(zone: &TimeZone) -> bool {
    zone.following(Timestamp::MIN).next().is_none()
}

/// Local time of a UTC timestamp.
pub fn local_from_utc(zone: &TimeZone, utc_us: i64) -> i64 {
    utc_us.saturating_add(i64::from(offset_at(zone, utc_us)) * SECOND_US)
}

/// Converts a local time to UTC. As in PostgreSQL, a time that a transition skips uses the offset before the
/// transition, and an ambiguous time uses the offset after it.
pub fn utc_from_local(zone: &TimeZone, local_us: i64) -> i64 {
    let (date, time_us) = civil_from_timestamp(into_covered_years(local_us));
    let second_of_day = time_us / SECOND_US;
    let parts = DateTime::new(
        date.year as i16,
        date.month as i8,
        date.day as i8,
        (second_of_day / 3_600) as i8,
        (second_of_day / 60 % 60) as i8,
        (second_of_day % 60) as i8,
        0,
    );
    let offset = parts.map_or(Offset::UTC, |parts| match zone.to_ambiguous_timestamp(parts).offset() {
        AmbiguousOffset::Unambiguous { offset } => offset,
        AmbiguousOffset::Gap { before, .. } => before,
        AmbiguousOffset::Fold { after, .. } => after,
    });
    local_us.saturating_sub(i64::from(offset.seconds()) * SECOND_US)
}

/// Returns the abbreviation in force at a UTC timestamp, such as `CEST`. Returns the offset for a zone without
/// abbreviations.
pub fn zone_abbreviation(zone: &TimeZone, utc_us: i64) -> String {
    let mut name = String::new();
    put_abbreviation(zone, utc_us, &mut name);
    name
}

/// Appends the [`zone_abbreviation`].
pub(super) fn put_abbreviation(zone: &TimeZone, utc_us: i64, out: &mut impl TextSink) {
    match instant_of(utc_us) {
        Some(instant) => out.push_str(zone.to_offset_info(instant).abbreviation()),
        None => out.push_str("UTC"),
    }
}

/// Returns a zone by its name in the time zone database, any case.
pub(super) fn named_zone(name: &str) -> Option<TimeZone> {
    ZoneRules::in_use().zone(name)
}

/// Returns the zone of a POSIX specification such as `CET-1CEST,M3.5.0,M10.5.0/3`. Without dates, daylight saving time
/// follows the rules of the United States.
pub(super) fn posix_zone(text: &str) -> Option<TimeZone> {
    TimeZone::posix(text).or_else(|_| TimeZone::posix(&format!("{text},M3.2.0,M11.1.0"))).ok()
}

/// An offset as `+HH`, `-HH:MM`, `+HHMM`, `+HH:MM:SS`: seconds east of UTC.
pub(super) fn parse_offset(text: &str) -> Option<i32> {
    let (negative, digits) = match text.as_bytes().first()? {
        b'+' => (false, &text[1..]),
        b'-' => (true, &text[1..]),
        _ => return None,
    };
    let number = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit()).then(|| part.parse::<i32>().ok())?;
    let parts: Vec<&str> = digits.split_terminator(':').collect();
    let (hours, minutes, seconds) = match parts.as_slice() {
        [packed] if packed.len() > 2 => {
            let packed = number(packed)?;
            (packed / 100, packed % 100, 0)
        }
        [hours] => (number(hours)?, 0, 0),
        [hours, minutes] => (number(hours)?, number(minutes)?, 0),
        [hours, minutes, seconds] => (number(hours)?, number(minutes)?, number(seconds)?),
        _ => return None,
    };
    if hours > 15 || minutes > 59 || seconds > 59 {
        return None;
    }
    let total = hours * 3_600 + minutes * 60 + seconds;
    Some(if negative { -total } else { total })
}

/// Parses the TimeZone setting, and returns the text that SHOW prints and the zone. Plain hours and `INTERVAL '…'`
/// count east of Greenwich. Offsets with minutes follow POSIX and count west.
pub fn setting_zone(value: &str) -> Option<(String, TimeZone)> {
    let value = value.trim().trim_matches('\'');
    let fixed = |seconds: i32| Some(TimeZone::fixed(Offset::from_seconds(seconds).ok()?));
    let named_by_offset = |seconds: i32| {
        let mut east = String::new();
        let mut west = String::new();
        format_offset(seconds, &mut east);
        format_offset(-seconds, &mut west);
        if seconds == 0 {
            west.replace_range(..1, "-");
        }
        Some((format!("<{east}>{west}"), fixed(seconds)?))
    };
    if value.eq_ignore_ascii_case("utc") || value.eq_ignore_ascii_case("default") {
        return Some(("UTC".to_owned(), TimeZone::UTC));
    }
    if value.eq_ignore_ascii_case("gmt") {
        return Some(("GMT".to_owned(), TimeZone::UTC));
    }
    if value.get(..8).is_some_and(|word| word.eq_ignore_ascii_case("interval")) {
        let interval = super::parse_interval(value[8..].trim().trim_matches('\''), Default::default(), -1).ok()?;
        let whole = interval.months == 0 && interval.days == 0;
        return named_by_offset(i32::try_from(interval.microseconds / SECOND_US).ok().filter(|_| whole)?);
    }
    if let Ok(hours) = value.parse::<f64>() {
        let seconds = (hours * 3_600.0).round();
        return if seconds.abs() > 168.0 * 3_600.0 { None } else { named_by_offset(seconds as i32) };
    }
    // `12:00` is `+12:00`.
    let unsigned = || value.contains(':').then(|| parse_offset(&format!("+{value}"))).flatten();
    if let Some(seconds) = parse_offset(value).or_else(unsigned) {
        return Some((value.to_owned(), fixed(-seconds)?));
    }
    // The shown form of an offset with minutes is no POSIX name, because of its colon. A moved session sets it again.
    let of_shown_offset = || {
        let (_, west) = value.strip_prefix('<')?.split_once('>')?;
        named_by_offset(-parse_offset(west)?).filter(|(shown, _)| shown == value).map(|(_, zone)| zone)
    };
    let zone = named_zone(value).or_else(|| posix_zone(value)).or_else(of_shown_offset)?;
    let name = zone.iana_name().unwrap_or(value).to_owned();
    Some((name, zone))
}

pub(super) fn unknown_zone(name: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("time zone \"{name}\" not recognized"))
}

/// Appends a UTC offset such as `+02`, `-03:30` or `+00:19:32`.
pub(super) fn format_offset(seconds: i32, out: &mut impl TextSink) {
    let magnitude = i64::from(seconds.unsigned_abs());
    let hours = magnitude / 3_600;
    let minutes = magnitude / 60 % 60;
    let rest = magnitude % 60;
    let sign = if seconds < 0 { '-' } else { '+' };
    out.push(sign);
    put_two_digits(hours, out);
    if minutes != 0 || rest != 0 {
        out.push(':');
        put_two_digits(minutes, out);
    }
    if rest != 0 {
        out.push(':');
        put_two_digits(rest, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shown_form_of_an_offset_can_be_set_again() {
        for value in ["-2.5", "5.75", "interval '-00:19:32'"] {
            let (shown, zone) = setting_zone(value).unwrap();
            assert_eq!(setting_zone(&shown), Some((shown, zone)));
        }
    }
}
