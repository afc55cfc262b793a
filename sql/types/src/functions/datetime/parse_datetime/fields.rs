//! Date and time fields parsed by a template, and their combination into one value.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{invalid, out_of_range};
use crate::datetime::{
    Abbreviation, HOUR_US, MINUTE_US, SECOND_US, civil_from_days, day_of_week, days_from_civil, days_in_month,
    timestamp_from_parts,
};

/// A field's value. As in Postgres 0 is the same as none.
#[derive(Clone, Copy, Default)]
pub(super) struct Value(i32);

impl Value {
    pub fn put(&mut self, value: i32, written: &str) -> Result<()> {
        if self.0 != 0 && self.0 != value {
            let error = invalid(format!("conflicting values for \"{written}\" field in formatting string"));
            return Err(error.with_detail("This value contradicts a previous setting for the same field type."));
        }
        self.0 = value;
        Ok(())
    }

    fn get(self) -> Option<i64> {
        (self.0 != 0).then_some(self.0.into())
    }

    fn or(self, other: i64) -> i64 {
        self.get().unwrap_or(other)
    }
}

/// The calendar convention in which a date is specified.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Convention {
    Gregorian,
    /// Years and weeks of ISO 8601.
    Week,
}

#[derive(Default)]
pub(super) struct Fields {
    convention: Option<Convention>,
    pub year: Value,
    /// How many digits the year's pattern has.
    pub year_digits: usize,
    pub century: Value,
    pub before_christ: bool,
    pub month: Value,
    pub day: Value,
    pub day_of_year: Value,
    /// The day of the week, where 1 is Sunday.
    pub day_of_week: Value,
    pub week: Value,
    pub week_of_month: Value,
    pub julian: Value,
    pub hour: Value,
    /// Whether the hour is of the 12-hour clock.
    pub twelve: bool,
    pub afternoon: bool,
    pub minute: Value,
    pub second: Value,
    pub millisecond: Value,
    pub microsecond: Value,
    pub seconds_of_day: Value,
    /// Digits of a second that FF1 to FF6 ask for.
    pub precision: Option<i32>,
    /// The sign of the zone offset, or 0 if there is no offset.
    pub offset_sign: i32,
    pub offset_hours: Value,
    pub offset_minutes: Value,
    pub abbreviation: Option<Abbreviation>,
}

impl Fields {
    pub fn follow(&mut self, convention: Convention) -> Result<()> {
        if *self.convention.get_or_insert(convention) == convention {
            return Ok(());
        }
        let hint = "Do not mix Gregorian and ISO week date conventions in a formatting template.";
        Err(invalid("invalid combination of date conventions".to_owned()).with_hint(hint))
    }

    /// Days since 2000-01-01 and microseconds of the day.
    pub fn moment(&self, text: &str) -> Result<(i64, i64)> {
        let time_us = self.time(text)?;
        Ok((self.days(text)?, time_us))
    }

    /// Seconds east of UTC.
    pub fn offset(&self, text: &str) -> Result<Option<i32>> {
        if let Some(abbreviation) = &self.abbreviation {
            let (days, time_us) = self.moment(text)?;
            let local = timestamp_from_parts(days, time_us).ok_or_else(|| out_of_range(text))?;
            return Ok(Some(abbreviation.offset_at_local(local)));
        }
        let hours = self.offset_hours.0;
        let minutes = self.offset_minutes.0;
        if !(0..=15).contains(&hours) || !(0..60).contains(&minutes) {
            let message = format!("time zone displacement out of range: \"{text}\"");
            return Err(SqlError::new(SqlState::INVALID_TIME_ZONE_DISPLACEMENT_VALUE, message));
        }
        Ok((self.offset_sign != 0).then_some(self.offset_sign * (hours * 3_600 + minutes * 60)))
    }

    /// Returns the astronomical year, in which 0 is 1 BC. Also returns 0 if no year is given.
    fn astronomical_year(&self) -> i64 {
        let century = self.century.get().map(|century| if self.before_christ { -century } else { century });
        match (self.year.get(), century) {
            // The last two digits of a year in that century.
            (Some(year), Some(century)) if self.year_digits <= 2 => match (year % 100, century >= 0) {
                (0, true) => century * 100,
                (0, false) => century * 100 + 1,
                (year, true) => (century - 1) * 100 + year,
                (year, false) => (century + 1) * 100 - year + 1,
            },
            (Some(year), _) => {
                let year = if self.before_christ { -year } else { year };
                if year < 0 { year + 1 } else { year }
            }
            (None, Some(century)) if century >= 0 => (century - 1) * 100 + 1,
            (None, Some(century)) => century * 100 + 1,
            (None, None) => 0,
        }
    }

    fn days(&self, text: &str) -> Result<i64> {
        let year = self.astronomical_year();
        let year = i32::try_from(year).map_err(|_| out_of_range(text))?;
        let mut year = year;
        let mut month = 1i64;
        let mut day = 1i64;
        let mut set = |days: i64| {
            let date = civil_from_days(days);
            year = date.year;
            month = date.month.into();
            day = date.day.into();
        };
        let by_weeks = self.convention == Some(Convention::Week);
        // The Monday of the ISO year's first week, which has January 4.
        let first_monday = |year: i32| {
            let fourth = days_from_civil(year, 1, 4);
            fourth - (i64::from(day_of_week(fourth)) + 6) % 7
        };
        if let Some(julian) = self.julian.get() {
            set(julian - 2_451_545);
        }
        let mut day_of_year = self.day_of_year.get();
        match self.week.get() {
            Some(week) if by_weeks => {
                let weekday = self.day_of_week.get().map_or(0, |day| (day + 5) % 7);
                set(first_monday(self.astronomical_year() as i32) + (week - 1) * 7 + weekday);
            }
            Some(week) => day_of_year = Some((week - 1) * 7 + 1),
            None => {}
        }
        if let Some(week) = self.week_of_month.get() {
            day = (week - 1) * 7 + 1;
        } else {
            day = self.day.or(day);
        }
        month = self.month.or(month);
        if let Some(of_year) = day_of_year
            && (month <= 1 || day <= 1)
        {
            if year == 0 && !self.before_christ {
                return Err(invalid("cannot calculate day of year without year information".to_owned()));
            }
            if by_weeks {
                return Ok(first_monday(year) + of_year - 1);
            }
            let date = civil_from_days(days_from_civil(year, 1, 1) + of_year - 1);
            if date.year != year {
                return Err(out_of_range(text));
            }
            month = if month <= 1 { date.month.into() } else { month };
            day = if day <= 1 { date.day.into() } else { day };
        }
        if !(1..=12).contains(&month) || !(1..=i64::from(days_in_month(year, month as u32))).contains(&day) {
            return Err(out_of_range(text));
        }
        Ok(days_from_civil(year, month as u32, day as u32))
    }

    fn time(&self, text: &str) -> Result<i64> {
        let of_day = self.seconds_of_day.or(0);
        let second = self.second.or(of_day % 60);
        let minute = self.minute.or(of_day / 60 % 60);
        let mut hour = self.hour.or(of_day / 3_600);
        if self.twelve {
            if !(1..=12).contains(&hour) {
                let error = invalid(format!("hour \"{hour}\" is invalid for the 12-hour clock"));
                return Err(error.with_hint("Use the 24-hour clock, or give an hour between 1 and 12."));
            }
            hour = hour % 12 + if self.afternoon { 12 } else { 0 };
        }
        let microsecond = self.millisecond.or(0) * 1_000 + self.microsecond.or(0);
        let valid = (0..24).contains(&hour)
            && (0..60).contains(&minute)
            && (0..60).contains(&second)
            && (0..SECOND_US).contains(&microsecond);
        if !valid {
            return Err(out_of_range(text));
        }
        Ok(hour * HOUR_US + minute * MINUTE_US + second * SECOND_US + microsecond)
    }
}
