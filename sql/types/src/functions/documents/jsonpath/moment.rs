//! Dates and times as items of a path.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::cast::cast;
use crate::datetime::{
    SECOND_US, check_date, check_timestamp, comparable_midnight, offset_at, timestamp_from_parts, utc_from_local,
};
use crate::functions::ValueContext;
use crate::functions::datetime::parse_datetime::{Standard, read_standard};
use crate::jsonpath::PathMethod;
use crate::{DataType as T, Datum};

/// A date, time or timestamp, with the offset that it was written with.
#[derive(Clone)]
pub(super) struct Moment {
    value: Datum,
    /// Seconds east of UTC.
    east: i32,
}

const TYPES: [T; 5] = [T::DATE, T::TIME, T::TIMETZ, T::TIMESTAMP, T::TIMESTAMPTZ];

impl Moment {
    /// Returns an SQL value as an item, if it is a date or time. A timestamp with time zone is written in UTC.
    pub fn of(value: &Datum) -> Option<Self> {
        let east = match value {
            Datum::Timetz(_, west) => -west,
            Datum::Date(_) | Datum::Time(_) | Datum::Timestamp(_) | Datum::Timestamptz(_) => 0,
            _ => return None,
        };
        Some(Self { value: value.clone(), east })
    }

    /// Encodes the item as its type, its value and its offset.
    pub fn to_numbers(&self) -> [i64; 3] {
        let (kind, value) = self.parts();
        [kind as i64, value, self.east.into()]
    }

    /// Decodes a result of [`Moment::to_numbers`].
    pub fn from_numbers(numbers: [i64; 3]) -> Self {
        let [kind, value, east] = numbers;
        let east = east as i32;
        let value = match kind {
            0 => Datum::Date(value as i32),
            1 => Datum::Time(value),
            2 => Datum::Timetz(value, -east),
            3 => Datum::Timestamp(value),
            _ => Datum::Timestamptz(value),
        };
        Self { value, east }
    }

    /// Returns the text that the output function of the item's type gives.
    pub fn sql_text(&self, context: &ValueContext) -> Result<String> {
        crate::text::to_string(&self.value, self.data_type(), context)
    }

    /// Rounds the value to at most `digits` fractional digits of a second.
    pub fn rounded(&self, digits: i32) -> Result<Self> {
        let data_type = self.data_type().with_modifier(digits.min(6));
        Ok(Self { value: crate::cast::apply_modifier(self.value.clone(), data_type, true)?, east: self.east })
    }

    /// Returns the index of the value's type in `TYPES`, and the value in days or microseconds.
    fn parts(&self) -> (usize, i64) {
        match self.value {
            Datum::Date(days) => (0, days.into()),
            Datum::Time(us) => (1, us),
            Datum::Timetz(us, _) => (2, us),
            Datum::Timestamp(us) => (3, us),
            Datum::Timestamptz(us) => (4, us),
            _ => unreachable!("a moment is of one of five types"),
        }
    }

    pub fn data_type(&self) -> T {
        TYPES[self.parts().0]
    }

    pub fn iso_text(&self) -> Result<String> {
        let offset =
            jiff::tz::Offset::from_seconds(self.east).map_err(|error| SqlError::internal(error.to_string()))?;
        let formats =
            crate::functions::Formats { time_zone: jiff::tz::TimeZone::fixed(offset), ..Default::default() }.into();
        let mut context = ValueContext::detached();
        context.formats = formats;
        let text = crate::functions::documents::json_build::key(&context, &self.value, self.data_type())?;
        Ok(if matches!(self.value, Datum::Timetz(..)) && self.east % 3600 == 0 { text + ":00" } else { text })
    }

    pub fn by_template(text: &str, template: &str) -> Result<Self> {
        let Standard { days, time_us, east } = read_standard(text, template)?;
        let value = match (days, time_us, east) {
            (Some(days), Some(us), None) => Datum::Timestamp(check_timestamp(timestamp_from_parts(days, us))?),
            (Some(days), Some(us), Some(east)) => {
                Datum::Timestamptz(check_timestamp(timestamp_from_parts(days, us - i64::from(east) * SECOND_US))?)
            }
            (Some(days), None, _) => Datum::Date(check_date(days)?),
            (None, us, None) => Datum::Time(us.unwrap_or(0)),
            (None, us, Some(east)) => Datum::Timetz(us.unwrap_or(0), -east),
        };
        Ok(Self { value, east: east.unwrap_or(0) })
    }

    /// The result of `.datetime()`, `.date()` and the like for a string in a format of ISO 8601.
    pub fn by_method(text: &str, method: PathMethod, zone: Option<&ValueContext>) -> Result<Self> {
        let name = method.name();
        let unrecognized =
            || SqlError::new(SqlState::new("22031"), format!("{name} format is not recognized: \"{text}\""));
        let dates = ["", "YYYY-MM-DD ", "YYYY-MM-DD\"T\""].into_iter();
        let times = dates.flat_map(|date| ["", ".US"].map(|fraction| format!("{date}HH24:MI:SS{fraction}")));
        let templates = times.flat_map(|time| ["TZ", ""].map(|offset| format!("{time}{offset}")));

        let found = std::iter::once("YYYY-MM-DD".to_owned())
            .chain(templates)
            .find_map(|template| Self::by_template(text, &template).ok());
        let found = found.ok_or_else(|| match method {
            PathMethod::Datetime => {
                unrecognized().with_hint("Use a datetime template argument to specify the input data format.")
            }
            _ => unrecognized(),
        })?;
        let from = found.data_type();
        let to = match method {
            PathMethod::Date => T::DATE,
            PathMethod::Time => T::TIME,
            PathMethod::TimeTz => T::TIMETZ,
            PathMethod::Timestamp => T::TIMESTAMP,
            PathMethod::TimestampTz => T::TIMESTAMPTZ,
            _ => return Ok(found),
        };
        match (from, to) {
            _ if from == to => Ok(found),
            (T::TIME | T::TIMETZ, T::DATE | T::TIMESTAMP | T::TIMESTAMPTZ)
            | (T::DATE, T::TIME | T::TIMETZ)
            | (T::TIMESTAMP, T::TIMETZ) => Err(unrecognized()),
            _ => found.converted(to, zone),
        }
    }

    /// Casts the value to another date or time type. A cast that depends on the time zone needs `zone`.
    fn converted(&self, to: T, zone: Option<&ValueContext>) -> Result<Self> {
        let from = self.data_type();
        let detached = ValueContext::detached();
        let context = if [from, to].iter().any(|of| matches!(*of, T::TIMETZ | T::TIMESTAMPTZ)) {
            require_zone(from, to, zone)?
        } else {
            &detached
        };
        let value = cast(&self.value, from, to, true, context)?;
        let east = match value {
            Datum::Timetz(_, west) => -west,
            Datum::Timestamptz(us) => offset_at(&context.time_zone(), us),
            _ => 0,
        };
        Ok(Self { value, east })
    }

    /// Compares two date or time values. Returns `None` if one is a time and the other is a date or timestamp.
    pub fn compare(&self, other: &Self, zone: Option<&ValueContext>) -> Result<Option<Ordering>> {
        let mine = self.parts();
        let theirs = other.parts();
        if mine.0 > theirs.0 {
            return Ok(other.compare(self, zone)?.map(Ordering::reverse));
        }
        let local = if let Datum::Date(days) = self.value { comparable_midnight(days) } else { mine.1 };
        Ok(match (self.data_type(), other.data_type()) {
            (from, to) if from == to => Some(self.value.compare(&other.value)),
            (T::TIME, T::TIMETZ) => Some(self.converted(T::TIMETZ, zone)?.value.compare(&other.value)),
            (T::DATE, T::TIMESTAMP) => Some(local.cmp(&theirs.1)),
            (from @ (T::DATE | T::TIMESTAMP), T::TIMESTAMPTZ) => {
                let context = require_zone(from, T::TIMESTAMPTZ, zone)?;
                let utc =
                    check_timestamp(Some(local)).map_or(local, |local| utc_from_local(&context.time_zone(), local));
                Some(utc.cmp(&theirs.1))
            }
            _ => None,
        })
    }
}

fn require_zone(from: T, to: T, zone: Option<&ValueContext>) -> Result<&ValueContext> {
    zone.ok_or_else(|| {
        let from = from.builtin_internal_name();
        let to = to.builtin_internal_name();
        SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("cannot convert value from {from} to {to} without time zone usage"),
        )
        .with_hint("Use *_tz() function for time zone support.")
    })
}
