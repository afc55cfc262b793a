//! Dates, times, timestamps and intervals: the calendar, and their text forms.
//!
//! Days and microseconds count from 2000-01-01. The calendar is the proleptic Gregorian one; year 0 is 1 BC.

mod abbreviation;
mod arithmetic;
mod calendar;
mod format;
mod interval;
pub(crate) mod interval_fields;
mod interval_format;
mod parse;
mod tokens;
mod zone;
mod zone_history;
mod zone_rules;

pub(crate) use abbreviation::{Abbreviation, require_one_meaning};
pub use abbreviation::{When, abbreviations_at, calendar_zone, parse_zone, zone_east};
pub use arithmetic::{
    add_interval, add_interval_in_zone, add_interval_to_time, check_date, check_timestamp, infinite_difference,
    is_infinite,
};
pub use calendar::{
    CivilDate, DAY_US, HOUR_US, MAX_DATE_DAYS, MAX_TIMESTAMP_US, MIN_DATE_DAYS, MIN_TIMESTAMP_US, MINUTE_US, SECOND_US,
    civil_from_days, civil_from_timestamp, comparable_midnight, day_of_week, day_of_year, days_from_civil,
    days_in_month, is_leap_year, iso_week, julian_day, round_to_digits, timestamp_from_parts,
};
pub use format::{
    DateFormat, DateStyle, format_date, format_iso_8601, format_time, format_timestamp, format_timestamptz,
    format_timetz,
};
pub use interval::parse_interval;
pub use interval_format::{IntervalStyle, format_interval};
pub use parse::{parse_date, parse_time, parse_timestamp, parse_timestamptz, parse_timetz};
pub use zone::{is_always_utc, local_from_utc, offset_at, setting_zone, utc_from_local, zone_abbreviation};
pub use zone_rules::ZoneRules;
