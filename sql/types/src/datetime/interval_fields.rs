//! The type modifier of interval: its fields and the precision of its seconds, encoded as in PostgreSQL's `atttypmod`.

use std::fmt;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{HOUR_US, MINUTE_US, round_to_digits};
use crate::Interval;

const MONTH: i32 = 1 << 1;
const YEAR: i32 = 1 << 2;
const DAY: i32 = 1 << 3;
const HOUR: i32 = 1 << 10;
const MINUTE: i32 = 1 << 11;
const SECOND: i32 = 1 << 12;
const ALL: i32 = 0x7FFF;
const ANY_DIGITS: i32 = 0xFFFF;
const NAMES: [(i32, &str); 6] =
    [(YEAR, "year"), (MONTH, "month"), (DAY, "day"), (HOUR, "hour"), (MINUTE, "minute"), (SECOND, "second")];

/// The decoded modifier of an interval type: its fields and the precision of its seconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IntervalFields {
    mask: i32,
    digits: Option<i32>,
}

impl IntervalFields {
    /// Returns the type modifier of `interval(n)`.
    pub fn digits(digits: i32) -> i32 {
        ALL << 16 | digits
    }

    /// Returns the type modifier of a type such as `interval year to month`, given the names of its first and last
    /// field.
    pub fn between(first: &str, last: Option<&str>, digits: Option<i32>) -> Option<i32> {
        const FIELDS: [(&str, i32); 6] =
            [("year", YEAR), ("month", MONTH), ("day", DAY), ("hour", HOUR), ("minute", MINUTE), ("second", SECOND)];
        let place = |name: &str| FIELDS.iter().position(|(known, _)| known.eq_ignore_ascii_case(name));
        let from = place(first)?;
        let to = last.map_or(Some(from), place)?;
        let valid = from == to || from < to && (to == 1 || from >= 2);
        let mask = FIELDS.get(from..=to)?.iter().fold(0, |mask, (_, field)| mask | field);
        valid.then_some(mask << 16 | digits.unwrap_or(ANY_DIGITS))
    }

    /// Returns the type modifier for the arguments of `intervaltypmodin`: a mask of fields, and optionally the digits of the
    /// seconds. Fails with 22023 if no interval type has them.
    pub(crate) fn modifier_of(numbers: &[i32]) -> Result<i32> {
        let invalid = || SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid INTERVAL type modifier");
        let (mask, digits) = match *numbers {
            [ALL] => return Ok(-1),
            [mask] => (mask, None),
            [ALL, digits @ (0..)] => return Ok(Self::digits(digits.min(6))),
            [mask, digits @ (0..)] => (mask, Some(digits.min(6))),
            _ => return Err(invalid()),
        };
        let mut named = NAMES.iter().filter(|(field, _)| mask & field != 0).map(|(_, name)| *name);
        let first = named.next().ok_or_else(invalid)?;
        Self::between(first, named.next_back(), digits).filter(|modifier| modifier >> 16 == mask).ok_or_else(invalid)
    }

    /// Decodes a type modifier.
    pub fn of_modifier(modifier: i32) -> Self {
        let mask = modifier >> 16 & ALL;
        let digits = modifier & ANY_DIGITS;
        Self { mask: if mask == 0 { ALL } else { mask }, digits: (digits != ANY_DIGITS).then_some(digits) }
    }

    /// Returns the declared number of fractional digits of the seconds.
    pub fn precision(self) -> Option<i32> {
        self.digits
    }

    /// The name of the last field: the unit of a number that is written without one.
    pub(crate) fn last_unit(self) -> &'static str {
        NAMES.iter().rfind(|(field, _)| self.mask & field != 0).map_or("second", |(_, name)| *name)
    }

    /// Whether `1:30` means minutes and seconds.
    pub(crate) fn is_minute_to_second(self) -> bool {
        self.mask == MINUTE | SECOND
    }

    /// Applies the modifier to an interval: discards the units below the last field, and rounds the seconds.
    pub fn fit(self, value: &Interval) -> Interval {
        let Interval { months, days, microseconds } = *value;
        let cut = |unit: i64| Interval { months, days, microseconds: microseconds / unit * unit };
        match self.mask {
            _ if !value.is_finite() => *value,
            YEAR => Interval { months: months / 12 * 12, days: 0, microseconds: 0 },
            mask if mask & (DAY | HOUR | MINUTE | SECOND) == 0 => Interval { months, days: 0, microseconds: 0 },
            DAY => Interval { months, days, microseconds: 0 },
            mask if mask & SECOND != 0 => match self.digits {
                Some(digits) => Interval { months, days, microseconds: round_to_digits(microseconds, digits) },
                None => *value,
            },
            mask if mask & MINUTE != 0 => cut(MINUTE_US),
            _ => cut(HOUR_US),
        }
    }
}

impl fmt::Display for IntervalFields {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.mask != ALL {
            let mut named = NAMES.iter().filter(|(field, _)| self.mask & field != 0);
            if let Some((_, first)) = named.next() {
                write!(out, " {first}")?;
            }
            if let Some((_, last)) = named.next_back() {
                write!(out, " to {last}")?;
            }
        }
        self.digits.map_or(Ok(()), |digits| write!(out, "({digits})"))
    }
}
