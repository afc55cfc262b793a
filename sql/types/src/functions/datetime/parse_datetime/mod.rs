//! `to_date` and `to_timestamp`: parsing of text by a template. `fields` combines the parsed fields into a value.

mod fields;

use alluvium_base::error::{Result, SqlError, SqlState};
use fields::{Convention, Fields};
use jiff::tz::TimeZone;

use super::format_datetime::{DAYS, MONTHS, Piece, ROMAN_MONTHS, pieces};
use crate::datetime::{
    Abbreviation, SECOND_US, check_date, check_timestamp, round_to_digits, timestamp_from_parts, utc_from_local,
};
use crate::functions::framework::define::{scalar, string};
use crate::functions::{PreparedFunction, ScalarFunction, ValueContext};
use crate::{DataType as T, Datum};

/// The signatures of `to_date` and `to_timestamp`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("to_date", &[T::TEXT, T::TEXT], T::DATE, |context, args| {
        to_date(context, string(&args[0])?, &pieces(string(&args[1])?)?)
    })
    .stable()
    .prepared(|constants| prepare(constants, to_date)),
    scalar("to_timestamp", &[T::TEXT, T::TEXT], T::TIMESTAMPTZ, |context, args| {
        to_timestamp(context, string(&args[0])?, &pieces(string(&args[1])?)?)
    })
    .stable()
    .prepared(|constants| prepare(constants, to_timestamp)),
];

fn prepare(constants: &[Datum], parse: fn(&ValueContext, &str, &[Piece]) -> Result<Datum>) -> Result<PreparedFunction> {
    let template = pieces(string(&constants[0])?)?;
    PreparedFunction::value(move |context, text| parse(context, string(text)?, &template))
}

fn to_date(context: &ValueContext, text: &str, template: &[Piece]) -> Result<Datum> {
    check_date(read(text, template, &context.time_zone())?.moment(text)?.0).map(Datum::Date)
}

fn to_timestamp(context: &ValueContext, text: &str, template: &[Piece]) -> Result<Datum> {
    let fields = read(text, template, &context.time_zone())?;
    let (days, time_us) = fields.moment(text)?;
    let local = timestamp_from_parts(days, time_us).ok_or_else(|| out_of_range(text))?;
    let utc = match fields.offset(text)? {
        Some(seconds) => local - i64::from(seconds) * SECOND_US,
        None => utc_from_local(&context.time_zone(), local),
    };
    let utc = fields.precision.map_or(utc, |digits| round_to_digits(utc, digits));
    check_timestamp(Some(utc)).map(Datum::Timestamptz)
}

fn out_of_range(text: &str) -> SqlError {
    SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, format!("date/time field value out of range: \"{text}\""))
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_DATETIME_FORMAT, message)
}

/// A position in the input text, with the number of extra blanks that were skipped.
struct Reader<'a> {
    text: &'a str,
    at: usize,
    /// Blanks that were skipped beyond those that the template has.
    skipped: i32,
    /// The zone whose abbreviations hide the standard ones.
    zone: &'a TimeZone,
}

fn read(text: &str, template: &[Piece], zone: &TimeZone) -> Result<Fields> {
    let mut fields = Fields::default();
    let mut reader = Reader { text, at: 0, skipped: 0, zone };
    for (position, piece) in template.iter().enumerate() {
        if reader.rest().is_empty() {
            break;
        }
        if position == 0 || matches!(piece, Piece::Field { .. }) {
            reader.skip_blanks();
        }
        match piece {
            Piece::Literal { text, quoted } => text.chars().for_each(|character| reader.literal(character, *quoted)),
            Piece::Field { name, written, fill, ordinal } => {
                let field = Field {
                    name,
                    written,
                    // A field may be as long as it is where nothing numeric follows.
                    open: !fill || ordinal.is_some() || !digits_follow(template.get(position + 1)),
                };
                fields.take(&field, &mut reader)?;
                if ordinal.is_some() {
                    (0..2).for_each(|_| reader.pass());
                }
                reader.skipped = 0;
                reader.skip_blanks();
            }
        }
    }
    Ok(fields)
}

/// A date, time or timestamp that was parsed with a template under the rules of standard SQL, where every character
/// must match.
pub(crate) struct Standard {
    /// Days since 2000-01-01, if the template has a field of a date.
    pub days: Option<i64>,
    /// Microseconds since midnight, if the template has a time field.
    pub time_us: Option<i64>,
    /// Seconds east of UTC, if the template has a time zone field.
    pub east: Option<i32>,
}

pub(crate) fn read_standard(text: &str, template: &str) -> Result<Standard> {
    let template = pieces(template)?;
    let mut fields = Fields::default();
    let zone = &TimeZone::UTC;
    let mut reader = Reader { text, at: 0, skipped: 0, zone };
    let mut has_date = false;
    let mut has_time = false;
    for piece in &template {
        if let Piece::Literal { text, quoted: false } = piece
            && let Some(wrong) = text.chars().find(|character| !"-./,':; ".contains(*character))
        {
            return Err(invalid(format!("invalid datetime format separator: \"{wrong}\"")));
        }
    }
    for (position, piece) in template.iter().enumerate() {
        if reader.rest().is_empty() {
            return Err(invalid("input string is too short for datetime format".to_owned()));
        }
        match piece {
            Piece::Literal { text, quoted } => {
                for character in text.chars() {
                    if !reader.rest().starts_with(character) {
                        let kind = if *quoted { "character" } else { "separator" };
                        return Err(invalid(format!("unmatched format {kind} \"{character}\"")));
                    }
                    reader.pass();
                }
            }
            Piece::Field { name, written, fill, ordinal } => {
                let open = !fill || ordinal.is_some() || !digits_follow(template.get(position + 1));
                fields.take(&Field { name, written, open }, &mut reader)?;
                let is_time = ["HH", "MI", "SS", "MS", "US", "FF", "AM", "PM", "A.M", "P.M"]
                    .iter()
                    .any(|start| name.starts_with(start));
                has_time |= is_time;
                has_date |= !is_time && !name.starts_with("TZ") && *name != "OF";
            }
        }
    }
    if !reader.rest().trim_start().is_empty() {
        return Err(invalid("trailing characters remain in input string after datetime format".to_owned()));
    }
    let (days, time_us) = fields.moment(text)?;
    let east = fields.offset(text)?;
    match (has_date, has_time, east) {
        (_, false, Some(_)) => Err(invalid("datetime format is zoned but not timed".to_owned())),
        (false, false, _) => Err(invalid("datetime format is not dated and not timed".to_owned())),
        _ => Ok(Standard { days: has_date.then_some(days), time_us: has_time.then_some(time_us), east }),
    }
}

/// Returns whether a template has a field of a time zone.
pub(crate) fn has_zone(template: &str) -> Result<bool> {
    Ok(pieces(template)?.iter().any(|piece| matches!(piece, Piece::Field { name: "TZ" | "TZH" | "TZM" | "OF", .. })))
}

fn is_separator(character: char) -> bool {
    character.is_ascii_graphic() && !character.is_ascii_alphanumeric()
}

fn digits_follow(next: Option<&Piece>) -> bool {
    match next {
        None => false,
        Some(Piece::Literal { text, .. }) => text.starts_with(|character: char| character.is_ascii_digit()),
        Some(Piece::Field { name, .. }) => !matches!(
            *name,
            "MONTH"
                | "MON"
                | "DAY"
                | "DY"
                | "RM"
                | "AM"
                | "PM"
                | "A.M."
                | "P.M."
                | "AD"
                | "BC"
                | "A.D."
                | "B.C."
                | "TZ"
                | "TZH"
                | "OF"
        ),
    }
}

/// A pattern of the template.
struct Field<'a> {
    name: &'static str,
    /// The pattern as it is written in the template, for error messages.
    written: &'a str,
    /// Whether a number may have more or fewer digits than the pattern.
    open: bool,
}

impl<'a> Reader<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn pass(&mut self) {
        self.at += self.rest().chars().next().map_or(0, char::len_utf8);
    }

    fn skip_blanks(&mut self) {
        while self.rest().starts_with(|character: char| character.is_ascii_whitespace()) {
            self.at += 1;
            self.skipped += 1;
        }
    }

    /// Matches one template character that is not part of a pattern. A blank or separator consumes a blank or separator
    /// of the input, if there is one. Any other character consumes one arbitrary character, unless blanks were skipped
    /// in its place.
    fn literal(&mut self, character: char, quoted: bool) {
        if self.rest().is_empty() {
            return;
        }
        if !quoted && (character.is_ascii_whitespace() || is_separator(character)) {
            self.skipped -= 1;
            if self.rest().starts_with(|next: char| next.is_ascii_whitespace() || is_separator(next)) {
                self.pass();
                self.skipped += 1;
            }
        } else if self.skipped > 0 {
            self.skipped -= 1;
        } else {
            self.pass();
        }
    }

    /// Reads a number of `width` characters, or of any length if the field is open. Returns the number and its length
    /// in characters.
    fn number(&mut self, field: &Field<'_>, width: usize) -> Result<(i32, usize)> {
        let written = field.written;
        let rest = self.rest().trim_start();
        let start = self.text.len() - rest.len();
        let shown: String = rest.chars().take(width).collect();
        let wrong =
            |detail: String| invalid(format!("invalid value \"{shown}\" for \"{written}\"")).with_detail(detail);
        let hint = "If your source string is not fixed-width, try using the \"FM\" modifier.";
        if !field.open && rest.len() < width {
            let message = format!("source string too short for \"{written}\" formatting field");
            let detail = format!("Field requires {width} characters, but only {} remain.", rest.len());
            return Err(invalid(message).with_detail(detail).with_hint(hint));
        }
        let source = if field.open { rest } else { &shown };
        let unsigned = source.strip_prefix(['-', '+']).unwrap_or(source);
        let digits = unsigned.bytes().take_while(u8::is_ascii_digit).count();
        let used = source.len() - unsigned.len() + digits;
        if digits == 0 {
            return Err(wrong("Value must be an integer.".to_owned()));
        }
        if !field.open && used < width {
            let detail = format!("Field requires {width} characters, but only {used} could be parsed.");
            return Err(wrong(detail).with_hint(hint));
        }
        let value = source[..used].parse().map_err(|_| {
            let message = format!("value for \"{written}\" in source string is out of range");
            let detail = format!("Value must be in the range {} to {}.", i32::MIN, i32::MAX);
            SqlError::new(SqlState::DATETIME_FIELD_OVERFLOW, message).with_detail(detail)
        })?;
        let taken = start + used - self.at;
        self.at = start + used;
        Ok((value, taken))
    }

    /// Reads the longest time zone abbreviation that the rest of the input begins with.
    fn abbreviation(&mut self, field: &Field<'_>) -> Result<Abbreviation> {
        const MAX_LETTERS: usize = 10;
        let rest = self.rest();
        let letters = rest.bytes().take(MAX_LETTERS).take_while(u8::is_ascii_alphabetic).count();
        for length in (1..=letters).rev() {
            if let Some(found) = Abbreviation::find_in(&rest[..length].to_ascii_lowercase(), self.zone) {
                self.at += length;
                return Ok(found);
            }
        }
        let error = invalid(format!("invalid value \"{rest}\" for \"{}\"", field.written));
        Err(error.with_detail("Time zone abbreviation is not recognized."))
    }

    /// Reads one of `names`, ignoring case, and returns its index. Only the first `letters` letters are compared.
    fn name(&mut self, field: &Field<'_>, names: &[&str], letters: usize) -> Result<usize> {
        let rest = self.rest();
        for (index, name) in names.iter().enumerate() {
            let name = name.get(..letters).unwrap_or(name);
            if rest.get(..name.len()).is_some_and(|head| head.eq_ignore_ascii_case(name)) {
                self.at += name.len();
                return Ok(index);
            }
        }
        let shown = rest.split_ascii_whitespace().next().unwrap_or("");
        let error = invalid(format!("invalid value \"{shown}\" for \"{}\"", field.written));
        Err(error.with_detail("The given value did not match any of the allowed values for this field."))
    }
}

/// Expands a year of fewer than four digits to a year near 2020.
fn near_2020(year: i32) -> i32 {
    match year {
        ..0 => year,
        0..70 => year + 2000,
        70..100 => year + 1900,
        100..520 => year + 2000,
        520..1_000 => year + 1000,
        _ => year,
    }
}

const WHOLE: usize = usize::MAX;

impl Fields {
    fn take(&mut self, field: &Field<'_>, reader: &mut Reader<'_>) -> Result<()> {
        use Convention::{Gregorian, Week};
        let written = field.written;
        match field.name {
            "HH" | "HH12" => {
                self.twelve = true;
                self.hour.put(reader.number(field, 2)?.0, written)
            }
            "HH24" => self.hour.put(reader.number(field, 2)?.0, written),
            "MI" => self.minute.put(reader.number(field, 2)?.0, written),
            "SS" => self.second.put(reader.number(field, 2)?.0, written),
            "SSSS" | "SSSSS" => self.seconds_of_day.put(reader.number(field, field.name.len())?.0, written),
            // Digits after a point: ".5" is 500 milliseconds.
            "MS" => {
                let (value, length) = reader.number(field, 3)?;
                self.millisecond.put(value.saturating_mul(10i32.pow(3u32.saturating_sub(length as u32))), written)
            }
            "US" | "FF1" | "FF2" | "FF3" | "FF4" | "FF5" | "FF6" => {
                let digits = field.name.strip_prefix("FF").and_then(|digits| digits.parse().ok());
                self.precision = digits.map(|digits: usize| digits as i32).or(self.precision);
                let (value, length) = reader.number(field, digits.unwrap_or(6))?;
                self.microsecond.put(value.saturating_mul(10i32.pow(6u32.saturating_sub(length as u32))), written)
            }
            "AM" | "PM" | "A.M." | "P.M." => {
                let names = if field.name.contains('.') { ["a.m.", "p.m."] } else { ["am", "pm"] };
                self.afternoon = reader.name(field, &names, WHOLE)? == 1;
                self.twelve = true;
                Ok(())
            }
            "AD" | "BC" | "A.D." | "B.C." => {
                let names = if field.name.contains('.') { ["a.d.", "b.c."] } else { ["ad", "bc"] };
                self.before_christ = reader.name(field, &names, WHOLE)? == 1;
                Ok(())
            }
            "TZH" => {
                // A minus may have been taken for a separator.
                let sign = reader.rest().starts_with(['+', '-', ' ']);
                let swallowed = reader.skipped > 0 && reader.text[..reader.at].ends_with('-');
                self.offset_sign = if reader.rest().starts_with('-') || !sign && swallowed { -1 } else { 1 };
                reader.at += usize::from(sign);
                self.offset_hours.put(reader.number(field, 2)?.0, written)
            }
            "TZM" => {
                self.offset_sign = if self.offset_sign == 0 { 1 } else { self.offset_sign };
                self.offset_minutes.put(reader.number(field, 2)?.0, written)
            }
            "TZ" if reader.rest().starts_with(|first: char| first.is_ascii_alphabetic()) => {
                self.abbreviation = Some(reader.abbreviation(field)?);
                Ok(())
            }
            "TZ" | "OF" => {
                self.take(&Field { name: "TZH", ..*field }, reader)?;
                if reader.rest().starts_with(':') {
                    reader.pass();
                    self.take(&Field { name: "TZM", ..*field }, reader)?;
                }
                Ok(())
            }
            "MONTH" | "MON" => {
                self.follow(Gregorian)?;
                let month = reader.name(field, &MONTHS, if field.name == "MON" { 3 } else { WHOLE })?;
                self.month.put(month as i32 + 1, written)
            }
            "RM" => {
                self.follow(Gregorian)?;
                // Longer ones first: VIII begins as V does.
                let mut longest: Vec<&str> = ROMAN_MONTHS.to_vec();
                longest.sort_by_key(|name| std::cmp::Reverse(name.len()));
                let found = longest[reader.name(field, &longest, WHOLE)?];
                let month = ROMAN_MONTHS.iter().position(|name| *name == found).unwrap_or(0);
                self.month.put(month as i32 + 1, written)
            }
            "DAY" | "DY" => {
                let day = reader.name(field, &DAYS, if field.name == "DY" { 3 } else { WHOLE })?;
                self.day_of_week.put(day as i32 + 1, written)
            }
            "MM" => self.dated(Gregorian, field, reader, |fields| &mut fields.month),
            "DD" => self.dated(Gregorian, field, reader, |fields| &mut fields.day),
            "DDD" => self.dated(Gregorian, field, reader, |fields| &mut fields.day_of_year),
            "D" => self.dated(Gregorian, field, reader, |fields| &mut fields.day_of_week),
            "W" => self.dated(Gregorian, field, reader, |fields| &mut fields.week_of_month),
            "WW" => self.dated(Gregorian, field, reader, |fields| &mut fields.week),
            "CC" => self.dated(Gregorian, field, reader, |fields| &mut fields.century),
            "IW" => self.dated(Week, field, reader, |fields| &mut fields.week),
            "IDDD" => {
                self.follow(Week)?;
                self.day_of_year.put(reader.number(field, 3)?.0, written)
            }
            "ID" => {
                self.follow(Week)?;
                // Monday is 1 here; the other patterns count from Sunday.
                self.day_of_week.put(reader.number(field, 1)?.0 % 7 + 1, written)
            }
            "J" => self.julian.put(reader.number(field, 1)?.0, written),
            // It is unclear which day of the quarter is meant.
            "Q" => reader.number(field, 1).map(drop),
            "Y,YYY" => {
                self.follow(Gregorian)?;
                let thousands = reader.number(&Field { open: true, ..*field }, 1)?.0;
                if !reader.rest().starts_with(',') {
                    return Err(invalid("invalid input string for \"Y,YYY\"".to_owned()));
                }
                reader.pass();
                let length = reader.rest().bytes().take(3).take_while(u8::is_ascii_digit).count();
                let units = reader.number(&Field { open: false, ..*field }, length.max(1))?.0;
                self.year_digits = 4;
                self.year.put(thousands.saturating_mul(1_000).saturating_add(units), written)
            }
            // YYYY, YYY, YY, Y, and the years of ISO weeks.
            name => {
                self.follow(if name.starts_with('I') { Week } else { Gregorian })?;
                let (value, length) = reader.number(field, name.len())?;
                self.year_digits = name.len();
                self.year.put(if name.len() < 4 && length < 4 { near_2020(value) } else { value }, written)
            }
        }
    }

    /// Reads a date field of the pattern's width, and records that the date uses `convention`.
    fn dated(
        &mut self,
        convention: Convention,
        field: &Field<'_>,
        reader: &mut Reader<'_>,
        slot: fn(&mut Fields) -> &mut fields::Value,
    ) -> Result<()> {
        self.follow(convention)?;
        slot(self).put(reader.number(field, field.name.len())?.0, field.written)
    }
}
