//! Reading intervals: PostgreSQL's verbose form, the SQL standard's, and ISO 8601 durations.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::calendar::{DAY_US, HOUR_US, MINUTE_US, SECOND_US};
use super::interval_format::IntervalStyle;
use super::parse::{Problem, clock_field, fraction_us, split_clock};
use super::tokens::{Token, tokenize};
use crate::{Interval, IntervalFields};

/// The accumulated fields of an interval that is being parsed. They are wide enough not to overflow before parsing
/// ends.
#[derive(Default)]
struct Sums {
    months: i128,
    days: i128,
    microseconds: i128,
}

/// A number split into its integer part and its fraction. The fraction has the number's sign.
#[derive(Clone, Copy)]
struct Amount {
    whole: i128,
    fraction: f64,
}

#[derive(Clone, Copy, PartialEq)]
enum Unit {
    Months(i64),
    Days(i64),
    Microseconds(i64),
}

const CLOCK: [Unit; 3] = [Unit::Microseconds(HOUR_US), Unit::Microseconds(MINUTE_US), Unit::Microseconds(SECOND_US)];

/// The units that a clock, or a fraction of a second, gives a value to.
const BELOW_SECOND: [Unit; 2] = [Unit::Microseconds(1_000), Unit::Microseconds(1)];

fn unit_of(word: &str) -> Option<Unit> {
    use Unit::*;
    // As in PostgreSQL, only the first ten letters count.
    Some(match word.get(..10).unwrap_or(word) {
        "us" | "usec" | "usecs" | "usecond" | "useconds" | "microsecon" => Microseconds(1),
        "ms" | "msec" | "msecs" | "msecond" | "mseconds" | "millisecon" => Microseconds(1_000),
        "s" | "sec" | "secs" | "second" | "seconds" => Microseconds(SECOND_US),
        "m" | "min" | "mins" | "minute" | "minutes" => Microseconds(MINUTE_US),
        "h" | "hr" | "hrs" | "hour" | "hours" => Microseconds(HOUR_US),
        "d" | "day" | "days" => Days(1),
        "w" | "week" | "weeks" => Days(7),
        "mon" | "mons" | "month" | "months" => Months(1),
        "y" | "yr" | "yrs" | "year" | "years" => Months(12),
        "dec" | "decs" | "decade" | "decades" => Months(120),
        "c" | "cent" | "century" | "centuries" => Months(1_200),
        "mil" | "mils" | "millennia" | "millennium" => Months(12_000),
        _ => return None,
    })
}

impl Sums {
    fn add(&mut self, amount: Amount, unit: Unit) {
        let whole = amount.whole;
        match unit {
            Unit::Microseconds(size) => {
                self.microseconds += whole * i128::from(size);
                self.microseconds += (amount.fraction * size as f64).round_ties_even() as i128;
            }
            Unit::Days(size) => {
                self.days += whole * i128::from(size);
                self.add_fraction_of_days(amount.fraction * size as f64);
            }
            Unit::Months(1) => {
                self.months += whole;
                self.add_fraction_of_days(amount.fraction * 30.0);
            }
            Unit::Months(size) => {
                self.months += whole * i128::from(size);
                self.months += (amount.fraction * size as f64).round_ties_even() as i128;
            }
        }
    }

    fn add_fraction_of_days(&mut self, days: f64) {
        let whole = days.trunc();
        self.days += whole as i128;
        self.microseconds += ((days - whole) * DAY_US as f64).round_ties_even() as i128;
    }

    fn finish(self) -> Option<Interval> {
        Some(Interval {
            months: i32::try_from(self.months).ok()?,
            days: i32::try_from(self.days).ok()?,
            microseconds: i64::try_from(self.microseconds).ok()?,
        })
    }
}

/// Reads an interval. The style decides what a leading minus means, and the type's modifier what numbers without a unit mean.
pub fn parse_interval(text: &str, style: IntervalStyle, modifier: i32) -> Result<Interval> {
    let sums = match text.trim_ascii().strip_prefix(['P', 'p']) {
        Some(duration) => parse_iso(&duration.to_ascii_uppercase()),
        None => match tokenize(text).as_deref() {
            None => Err(Problem::Syntax),
            Some([Token::Word(word)]) if word == "infinity" => return Ok(Interval::infinite(true)),
            Some([Token::Signed(sign, word)]) if word == "infinity" => return Ok(Interval::infinite(*sign == '+')),
            Some(tokens) => parse_verbose(tokens, style, IntervalFields::of_modifier(modifier)),
        },
    };
    let sums = sums.map_err(|problem| match problem {
        Problem::Range => out_of_range(text),
        other => other.error(text, "interval"),
    })?;
    sums.finish().ok_or_else(|| out_of_range(text))
}

fn out_of_range(text: &str) -> SqlError {
    let message = format!("interval field value out of range: \"{text}\"");
    SqlError::new(SqlState::INTERVAL_FIELD_OVERFLOW, message)
}

enum Item<'a> {
    /// Sign, digits, fraction digits.
    Number(Amount),
    /// Years and months of the SQL standard.
    YearMonth(i64),
    Clock(i64),
    Word(&'a str),
}

impl Item<'_> {
    fn negate(&mut self) {
        match self {
            Item::Number(amount) => *amount = Amount { whole: -amount.whole, fraction: -amount.fraction },
            Item::YearMonth(value) | Item::Clock(value) => *value = -*value,
            Item::Word(_) => {}
        }
    }
}

fn parse_verbose(tokens: &[Token], style: IntervalStyle, fields: IntervalFields) -> Result<Sums, Problem> {
    let mut items = tokens.iter().map(|token| item_of(token, fields)).collect::<Result<Vec<_>, _>>()?;
    let signs = tokens.iter().filter(|token| matches!(token, Token::Signed(..))).count();
    if style == IntervalStyle::SqlStandard && signs == 1 && matches!(tokens.first(), Some(Token::Signed('-', _))) {
        // The SQL standard's form: a single minus at the beginning holds for all fields.
        items.iter_mut().skip(1).for_each(Item::negate);
    }
    let mut ago = false;
    if let Some(Item::Word("ago")) = items.last() {
        items.pop();
        ago = true;
    }
    if let Some(Item::Number(_)) = items.last() {
        items.push(Item::Word(fields.last_unit()));
    }
    // A bare number before the hours counts days.
    let days = items.windows(3).position(|items| matches!(items, [Item::Number(_), Item::Number(_), Item::Word(unit)] if unit_of(unit) == Some(CLOCK[0])));
    if let Some(at) = days {
        items.insert(at + 1, Item::Word("day"));
    }
    let mut sums = Sums::default();
    let mut pending: Option<Amount> = None;
    let mut any = false;
    let mut seen: Vec<Unit> = Vec::new();
    let mut once = |units: &[Unit]| match units.iter().any(|unit| seen.contains(unit)) {
        true => Err(Problem::Syntax),
        false => {
            seen.extend_from_slice(units);
            Ok(())
        }
    };
    for (at, item) in items.iter().enumerate() {
        let has_own_units = at > 0 && matches!(items[at - 1], Item::Clock(_) | Item::YearMonth(_));
        match (item, pending.take()) {
            (Item::Word(word), Some(amount)) => {
                let unit = unit_of(word).ok_or(Problem::Syntax)?;
                once(&[unit])?;
                if unit == CLOCK[2] && amount.fraction != 0.0 {
                    once(&BELOW_SECOND)?;
                }
                sums.add(amount, unit);
            }
            // The unit in `1:30 hours` has no effect.
            (Item::Word(word), None) if has_own_units && unit_of(word).is_some() => {}
            // Unit without number.
            (Item::Word(_), None) => return Err(Problem::Syntax),
            // A bare number before a clock counts days.
            (Item::Clock(us), amount) => {
                once(&CLOCK)?;
                once(&BELOW_SECOND)?;
                if let Some(amount) = amount {
                    once(&[Unit::Days(1)])?;
                    sums.add(amount, Unit::Days(1));
                }
                sums.microseconds += i128::from(*us);
            }
            (Item::YearMonth(months), None) => {
                once(&[Unit::Months(1)])?;
                sums.months += i128::from(*months);
            }
            (Item::Number(amount), None) => pending = Some(*amount),
            (Item::Number(_) | Item::YearMonth(_), Some(_)) => return Err(Problem::Syntax),
        }
        any = true;
    }
    if !any {
        return Err(Problem::Syntax);
    }
    if ago {
        sums = Sums { months: -sums.months, days: -sums.days, microseconds: -sums.microseconds };
    }
    Ok(sums)
}

/// Interprets a token as a part of an interval.
fn item_of(token: &Token, fields: IntervalFields) -> Result<Item<'_>, Problem> {
    match token {
        Token::Word(word) => Ok(Item::Word(word)),
        Token::Number(text) | Token::Decimal(text) | Token::Time(text) => numeric_item(text, false, fields),
        Token::Signed(sign, text) => numeric_item(text, *sign == '-', fields),
        Token::Date('-', parts) => numeric_item(&parts.join("-"), false, fields),
        Token::Date(..) => Err(Problem::Syntax),
    }
}

/// Parses a clock, years and months, or a number. The text has no sign.
fn numeric_item(text: &str, negative: bool, fields: IntervalFields) -> Result<Item<'static>, Problem> {
    let sign = if negative { -1 } else { 1 };
    if text.contains(':') {
        return parse_clock(text, sign, fields).map(Item::Clock);
    }
    let Some((years, months)) = text.split_once('-') else {
        // A point without digits is zero.
        return parse_amount(if text == "." { "0" } else { text }, negative).map(Item::Number);
    };
    let months = clock_field(months)?;
    if !(0..12).contains(&months) {
        return Err(Problem::Range);
    }
    let total = clock_field(years)?.checked_mul(12).and_then(|whole| whole.checked_add(months));
    Ok(Item::YearMonth(sign * total.ok_or(Problem::Range)?))
}

/// Parses `HH:MM`, `HH:MM:SS.fraction` or `MM:SS.fraction`; hours have no limit.
fn parse_clock(text: &str, sign: i64, fields: IntervalFields) -> Result<i64, Problem> {
    let (hours, minutes, seconds) = split_clock(text, fields.is_minute_to_second())?;
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, ""));
    let whole = clock_field(whole)?;
    if !(0..=59).contains(&minutes) || !(0..=60).contains(&whole) {
        return Err(Problem::Range);
    }
    let fraction = fraction_us(fraction).ok_or(Problem::Syntax)?;
    let below_hour = minutes * MINUTE_US + whole * SECOND_US + fraction;
    hours.checked_mul(sign * HOUR_US).and_then(|us| us.checked_add(sign * below_hour)).ok_or(Problem::Range)
}

fn parse_amount(text: &str, negative: bool) -> Result<Amount, Problem> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    if whole.is_empty() && fraction.is_empty() {
        return Err(Problem::Syntax);
    }
    let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    if !digits(whole) || !digits(fraction) {
        return Err(Problem::Syntax);
    }
    // One more than a bigint holds is as much as a negative one may have.
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| Problem::Range)? };
    let fraction: f64 =
        if fraction.is_empty() { 0.0 } else { format!("0.{fraction}").parse().map_err(|_| Problem::Syntax)? };
    let sign = if negative { -1 } else { 1 };
    Ok(Amount { whole: i128::from(whole) * i128::from(sign), fraction: fraction * f64::from(sign) })
}

/// Adds `part` to the sums if it is in an ISO 8601 form without unit letters: `0002-10-15`, `00021015`, `10:30:20` or
/// `103020`. Returns whether it has such a form.
fn add_plain(
    part: &str,
    separator: char,
    widths: [usize; 3],
    units: [Unit; 3],
    sums: &mut Sums,
) -> Result<bool, Problem> {
    let (negative, part) = part.strip_prefix('-').map_or((false, part), |part| (true, part));
    if part.is_empty() || !part.chars().all(|c| c.is_ascii_digit() || c == '.' || c == separator) {
        return Ok(false);
    }
    let [first, second, _] = widths;
    let packed = part.len() == widths.iter().sum::<usize>() && part.bytes().all(|byte| byte.is_ascii_digit());
    let fields: Vec<&str> = match packed {
        true => vec![&part[..first], &part[first..first + second], &part[first + second..]],
        false => part.split(separator).collect(),
    };
    if fields.len() > units.len() {
        return Err(Problem::Syntax);
    }
    for (field, unit) in fields.into_iter().zip(units) {
        sums.add(parse_amount(field, negative)?, unit);
    }
    Ok(true)
}

/// Parses an ISO 8601 duration without its leading P, such as `1Y2M3DT4H5M6.7S`. Weeks are also accepted.
fn parse_iso(text: &str) -> Result<Sums, Problem> {
    const DATE: [Unit; 3] = [Unit::Months(12), Unit::Months(1), Unit::Days(1)];
    let mut sums = Sums::default();
    let (date, time) = text.split_once('T').unwrap_or((text, ""));
    let mut any = add_plain(date, '-', [4, 2, 2], DATE, &mut sums)?;
    let mut rest = if any { &text[date.len()..] } else { text };
    let mut in_time = false;
    if add_plain(time, ':', [2, 2, 2], CLOCK, &mut sums)? {
        any = true;
        rest = &rest[..rest.len() - time.len()];
    }
    while !rest.is_empty() {
        if let Some(after) = rest.strip_prefix('T') {
            rest = after;
            in_time = true;
            continue;
        }
        let (negative, unsigned) = match rest.as_bytes()[0] {
            b'-' => (true, &rest[1..]),
            b'+' => (false, &rest[1..]),
            _ => (false, rest),
        };
        let length = unsigned.find(|c: char| !c.is_ascii_digit() && c != '.').ok_or(Problem::Syntax)?;
        let amount = parse_amount(&unsigned[..length], negative)?;
        let unit = match (unsigned.as_bytes()[length], in_time) {
            (b'Y', false) => Unit::Months(12),
            (b'M', false) => Unit::Months(1),
            (b'W', false) => Unit::Days(7),
            (b'D', false) => Unit::Days(1),
            (b'H', true) => Unit::Microseconds(HOUR_US),
            (b'M', true) => Unit::Microseconds(MINUTE_US),
            (b'S', true) => Unit::Microseconds(SECOND_US),
            _ => return Err(Problem::Syntax),
        };
        sums.add(amount, unit);
        any = true;
        rest = &unsigned[length + 1..];
    }
    if any { Ok(sums) } else { Err(Problem::Syntax) }
}
