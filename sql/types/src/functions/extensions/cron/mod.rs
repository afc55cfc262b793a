//! The schedules of `pg_cron`, and the built-in functions that its script uses. Times are in UTC.

#[cfg(test)]
mod tests;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{AvailableExtension, Script};
use crate::datetime::{
    DAY_US, MAX_TIMESTAMP_US, MIN_TIMESTAMP_US, MINUTE_US, SECOND_US, civil_from_days, day_of_week, days_in_month,
};
use crate::functions::framework::define::{catalog, scalar, session, string, unexpected};
use crate::functions::{CatalogFunction as C, ScalarFunction, SessionFunction as F};
use crate::{DataType as T, Datum};

/// The name of the extension.
pub const PG_CRON: &str = "pg_cron";

/// The extension `pg_cron`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    trusted: false,
    relocatable: false,
    script: Some(Script::Jobs),
    ..AvailableExtension::new(PG_CRON, "1.6", "Job scheduler for PostgreSQL")
};

const MAX_SCHEDULE_BYTES: usize = 1024;
/// The number of days to search for the next run. This is the longest time until February 29 falls on a given day of
/// the week.
const SEARCHED_DAYS: i64 = 40 * 366;
const MONTHS: &[&str] = &["jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec"];
const WEEKDAYS: &[&str] = &["sun", "mon", "tue", "wed", "thu", "fri", "sat"];

/// The functions that the installation script of `pg_cron` uses. They are in `pg_catalog`, and no members of the
/// extension.
pub static FUNCTIONS: &[ScalarFunction] = &[
    session(F::AlluviumHome, &[], T::TEXT),
    catalog(C::AlluviumInvoker, &[], T::NAME),
    scalar("alluvium_next_run", &[T::TEXT, T::TIMESTAMPTZ], T::TIMESTAMPTZ, |_, args| {
        let Datum::Timestamptz(after_us) = &args[1] else { return Err(unexpected(&args[1])) };
        Ok(next_run(string(&args[0])?, *after_us)?.map_or(Datum::Null, Datum::Timestamptz))
    }),
];

/// Returns the first scheduled time after `after_us`, if any. Fails with 22023 for an invalid schedule.
fn next_run(schedule: &str, after_us: i64) -> Result<Option<i64>> {
    if schedule.len() > MAX_SCHEDULE_BYTES {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "schedule is too long"));
    }
    let invalid = || {
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid schedule: {schedule}")).with_hint(
            "Use the five fields of cron, such as '5 4 * * *', or an interval from '1 second' to '59 seconds'.",
        )
    };
    let lower = schedule.trim().to_ascii_lowercase();
    let text = match lower.as_str() {
        "@yearly" | "@annually" => "0 0 1 1 *",
        "@monthly" => "0 0 1 * *",
        "@weekly" => "0 0 * * 0",
        "@daily" | "@midnight" => "0 0 * * *",
        "@hourly" => "0 * * * *",
        "@reboot" | "@restart" => return Err(SqlError::unsupported(format!("the schedule {lower}"))),
        other => other,
    };
    let is_finite = |time_us: &i64| (MIN_TIMESTAMP_US..MAX_TIMESTAMP_US).contains(time_us);
    let after_us = Some(after_us).filter(is_finite);
    let next_us = match text.split_ascii_whitespace().collect::<Vec<_>>().as_slice() {
        [count, "second" | "seconds"] => {
            let seconds = count.parse::<i64>().ok().filter(|count| (1..60).contains(count)).ok_or_else(invalid)?;
            after_us.map(|after_us| after_us + seconds * SECOND_US)
        }
        fields => {
            let calendar = Calendar::parse(fields).ok_or_else(invalid)?;
            after_us.and_then(|after_us| calendar.next(after_us))
        }
    };
    Ok(next_us.filter(is_finite))
}

/// The five fields of cron, each as a set of bits.
struct Calendar {
    minutes: u64,
    hours: u64,
    /// The days of the month. `None` stands for `$`, the last day of the month.
    days: Option<u64>,
    months: u64,
    weekdays: u64,
    /// Whether a day must match both the day of the month and the day of the week. As in cron, one match is enough
    /// unless either field begins with `*`.
    needs_both_days: bool,
}

impl Calendar {
    fn parse(fields: &[&str]) -> Option<Self> {
        let &[minute, hour, day, month, weekday] = fields else { return None };
        let weekdays = field(weekday, 0, 7, WEEKDAYS)?;
        Some(Self {
            minutes: field(minute, 0, 59, &[])?,
            hours: field(hour, 0, 23, &[])?,
            days: if day == "$" { None } else { Some(field(day, 1, 31, &[])?) },
            months: field(month, 1, 12, MONTHS)?,
            // Sunday is both 0 and 7.
            weekdays: weekdays | (weekdays >> 7),
            needs_both_days: day.starts_with('*') || weekday.starts_with('*'),
        })
    }

    fn has_day(&self, days: i64) -> bool {
        let date = civil_from_days(days);
        let in_month = self.days.map_or(date.day == days_in_month(date.year, date.month), |set| has(set, date.day));
        let in_week = has(self.weekdays, day_of_week(days));
        has(self.months, date.month) && if self.needs_both_days { in_month && in_week } else { in_month || in_week }
    }

    /// Returns the next candidate day. Months that do not match are skipped, so that an impossible schedule such as
    /// February 30 is ruled out quickly.
    fn day_after(&self, days: i64) -> i64 {
        let date = civil_from_days(days);
        let length = days_in_month(date.year, date.month);
        let has_more =
            !self.needs_both_days || self.days.is_none_or(|set| (set & ((2_u64 << length) - 1)) >> date.day > 1);
        days + 1 + if has(self.months, date.month) && has_more { 0 } else { i64::from(length - date.day) }
    }

    fn next(&self, after_us: i64) -> Option<i64> {
        let today = after_us.div_euclid(DAY_US);
        let days = std::iter::successors(Some(today), |day| Some(self.day_after(*day)));
        days.take_while(|day| *day < today + SEARCHED_DAYS).filter(|day| self.has_day(*day)).find_map(|day| {
            let minutes =
                (0..24 * 60_u32).filter(|minute| has(self.hours, minute / 60) && has(self.minutes, minute % 60));
            let time_us = |minute: u32| day.saturating_mul(DAY_US).saturating_add(i64::from(minute) * MINUTE_US);
            minutes.map(time_us).find(|time_us| *time_us > after_us)
        })
    }
}

fn has(set: u64, value: u32) -> bool {
    set & (1 << value) != 0
}

/// Parses one cron field, a list of values and of ranges with steps, into a bit set. `names` stand for the values from
/// `least` on.
fn field(text: &str, least: usize, most: usize, names: &[&str]) -> Option<u64> {
    let value = |word: &str| {
        let named = names.iter().position(|name| *name == word).map(|position| least + position);
        named.or_else(|| word.parse().ok()).filter(|value| (least..=most).contains(value))
    };
    let mut set = 0_u64;
    for item in text.split(',') {
        let (range, step) = item.split_once('/').unwrap_or((item, "1"));
        let (first, last) = match range.split_once('-') {
            Some((first, last)) => (value(first)?, value(last)?),
            None if range == "*" => (least, most),
            None => (value(item)?, value(item)?),
        };
        let step = step.parse::<usize>().ok().filter(|step| *step > 0 && first <= last)?;
        set = (first..=last).step_by(step).fold(set, |set, value| set | (1_u64 << value));
    }
    Some(set)
}
