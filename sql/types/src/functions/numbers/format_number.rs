//! `to_char` of numbers, and `to_number`.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::roman;
use crate::functions::datetime::format_datetime::ordinal_ending;
use crate::functions::framework::define::{float8, int8, numeric, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::{DataType as T, Datum, Numeric};

/// The signatures of `to_char` for numbers, and of `to_number`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("to_char", &[T::INT4, T::TEXT], T::TEXT, |context, args| {
        to_char(context, &Numeric::from(int8(&args[0])?), &args[1], None)
    })
    .stable(),
    scalar("to_char", &[T::INT8, T::TEXT], T::TEXT, |context, args| {
        to_char(context, &Numeric::from(int8(&args[0])?), &args[1], None)
    })
    .stable(),
    scalar("to_char", &[T::NUMERIC, T::TEXT], T::TEXT, |context, args| {
        to_char(context, numeric(&args[0])?, &args[1], None)
    })
    .stable(),
    scalar("to_char", &[T::FLOAT4, T::TEXT], T::TEXT, |context, args| {
        to_char(context, &Numeric::from_f32(float8(&args[0])? as f32), &args[1], Some(6))
    })
    .stable(),
    scalar("to_char", &[T::FLOAT8, T::TEXT], T::TEXT, |context, args| {
        to_char(context, &Numeric::from_f64(float8(&args[0])?), &args[1], Some(15))
    })
    .stable(),
    scalar("to_number", &[T::TEXT, T::TEXT], T::NUMERIC, |_, args| {
        to_number(string(&args[0])?, &Template::read(string(&args[1])?)?).map(Datum::Numeric)
    })
    .stable(),
];

#[derive(Clone, Debug, PartialEq)]
enum Piece {
    /// A digit position. The flag is true for the pattern `0`, and false for `9`.
    Digit(bool),
    Point,
    /// A group separator.
    Comma,
    Sign,
    Minus,
    Plus,
    SignAt,
    Bracket,
    Currency,
    /// The ordinal suffix TH. The flag is true for upper case.
    Ordinal(bool),
    Literal(char),
}

#[derive(Default)]
struct Template {
    pieces: Vec<Piece>,
    /// Digits before and after the point.
    integer: usize,
    fraction: usize,
    /// Position among the integer digits of the first 0.
    first_zero: Option<usize>,
    /// Fraction digits up to the last 0.
    last_zero: usize,
    fill: bool,
    roman: Option<bool>,
    /// The number of pieces before RN.
    roman_at: usize,
    exponent: bool,
    /// Digits after V: the number is multiplied by that power of ten.
    multiplied: usize,
    point: bool,
    /// The symbol that L prints. Without one, it prints a space.
    currency_symbol: Option<char>,
}

fn syntax(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

impl Template {
    fn read(text: &str) -> Result<Self> {
        let mut template = Template { fill: true, ..Self::default() };
        let mut rest = text;
        let mut shifted = false;
        while let Some(first) = rest.chars().next() {
            alluvium_base::supervision::poll()?;
            let starts = |word: &str| rest.get(..word.len()).is_some_and(|head| head.eq_ignore_ascii_case(word));
            let (piece, length) = match first {
                '"' => {
                    let mut inside = rest[1..].char_indices();
                    let mut end = rest.len();
                    while let Some((at, char)) = inside.next() {
                        match char {
                            '"' => {
                                end = at + 2;
                                break;
                            }
                            // A backslash takes the next character as it is.
                            '\\' => template.pieces.extend(inside.next().map(|(_, char)| Piece::Literal(char))),
                            char => template.pieces.push(Piece::Literal(char)),
                        }
                    }
                    rest = &rest[end..];
                    continue;
                }
                '\\' if rest[1..].starts_with('"') => (Some(Piece::Literal('"')), 2),
                '9' | '0' => (Some(Piece::Digit(first == '0')), 1),
                '.' | 'D' | 'd' => (Some(Piece::Point), 1),
                ',' | 'G' | 'g' => (Some(Piece::Comma), 1),
                _ if starts("EEEE") => {
                    template.exponent = true;
                    (None, 4)
                }
                _ if starts("FM") => {
                    template.fill = false;
                    (None, 2)
                }
                _ if starts("MI") => (Some(Piece::Minus), 2),
                _ if starts("PL") => (Some(Piece::Plus), 2),
                _ if starts("PR") => (Some(Piece::Bracket), 2),
                _ if starts("SG") => (Some(Piece::SignAt), 2),
                'B' | 'b' => (None, 1),
                _ if starts("RN") => {
                    if template.roman.replace(first == 'R').is_some() {
                        return Err(syntax("cannot use \"RN\" twice"));
                    }
                    template.roman_at = template.pieces.len();
                    (None, 2)
                }
                _ if starts("TH") => (Some(Piece::Ordinal(first == 'T')), 2),
                'S' | 's' => (Some(Piece::Sign), 1),
                'L' | 'l' => (Some(Piece::Currency), 1),
                'V' | 'v' => {
                    shifted = true;
                    (None, 1)
                }
                other => (Some(Piece::Literal(other)), other.len_utf8()),
            };
            match &piece {
                Some(Piece::Digit(zero)) if template.point => {
                    template.fraction += 1;
                    if *zero {
                        template.last_zero = template.fraction;
                    }
                }
                Some(Piece::Digit(zero)) => {
                    if *zero && template.first_zero.is_none() {
                        template.first_zero = Some(template.integer);
                    }
                    template.integer += 1;
                    template.multiplied += usize::from(shifted);
                }
                Some(Piece::Point) if template.point => return Err(syntax("multiple decimal points")),
                Some(Piece::Point) => template.point = true,
                _ => {}
            }
            template.pieces.extend(piece);
            rest = &rest[length..];
        }
        let is_neutral = |piece: &Piece| {
            matches!(
                piece,
                Piece::Digit(false) | Piece::Comma | Piece::Currency | Piece::Ordinal(_) | Piece::Literal(_)
            )
        };
        if template.roman.is_some() && (shifted || template.exponent || !template.pieces.iter().all(is_neutral)) {
            let error = syntax("\"RN\" is incompatible with other formats");
            return Err(error.with_detail("\"RN\" may only be used together with \"FM\"."));
        }
        Ok(template)
    }

    fn has(&self, piece: &Piece) -> bool {
        self.pieces.contains(piece)
    }
}

/// Formats a number by a template. For a float, `significant` is its number of significant digits. Further digits are
/// omitted, as is a decimal point without digits after it.
fn to_char(context: &ValueContext, value: &Numeric, format: &Datum, significant: Option<usize>) -> Result<Datum> {
    let mut template = Template::read(string(format)?)?;
    template.currency_symbol = context.formats.now().currency_symbol;
    if let Some(upper) = template.roman {
        return Ok(Datum::text(to_roman(value, upper, template.fill)));
    }
    if template.exponent {
        return exponent(value, &template);
    }
    let negative = value.signum() < 0 && !value.is_nan();
    let scaled = match template.multiplied {
        0 => value.clone(),
        digits => value.mul(&Numeric::new(10i128.pow(digits.min(30) as u32), 0))?,
    };
    let places = significant.map_or(template.fraction, |digits| {
        template.fraction.min(digits.saturating_sub(scaled.abs().round(0).to_string().len()))
    });
    let rounded = scaled.abs().round(places as i32);
    let shown = rounded.to_string();
    let (integer, fraction) = shown.split_once('.').unwrap_or((&shown, ""));
    let integer = integer.trim_start_matches('0');
    if value.is_nan() && template.pieces.iter().any(|piece| matches!(piece, Piece::Ordinal(_))) {
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "\"NaN\" is not a number"));
    }
    // A zero before the point takes a place too.
    let overflow = integer.len().max(1) > template.integer;
    // What rounds to zero has no sign.
    Ok(Datum::text(print(&template, integer, fraction, places, negative && !rounded.is_zero(), overflow)))
}

/// The state of formatting a number along the pieces of a template.
struct Printer<'a> {
    out: String,
    negative: bool,
    /// The sign that must still be printed before the first digit, if any.
    sign_pending: Option<&'a str>,
    started: bool,
}

impl Printer<'_> {
    fn start(&mut self) {
        if !self.started {
            self.started = true;
            if let Some(sign) = self.sign_pending.take() {
                self.out.push_str(sign);
            }
        }
    }
}

fn print(template: &Template, integer: &str, fraction: &str, places: usize, negative: bool, overflow: bool) -> String {
    let sign_at = template.pieces.iter().position(|piece| *piece == Piece::Sign);
    let first_digit = template.pieces.iter().position(|piece| matches!(piece, Piece::Digit(_) | Piece::Point));
    let leading_sign = sign_at.is_some() && sign_at < first_digit;
    let bracket = template.has(&Piece::Bracket);
    let own_sign = [Piece::Minus, Piece::SignAt].iter().any(|piece| template.has(piece));
    let sign_pending = match (negative, template.fill) {
        _ if leading_sign => Some(if negative { "-" } else { "+" }),
        _ if sign_at.is_some() => None,
        (true, _) if bracket => Some("<"),
        (false, true) if bracket => Some(" "),
        _ if bracket || own_sign => None,
        (true, _) => Some("-"),
        (false, true) => Some(" "),
        (false, false) => None,
    };
    let mut printer = Printer { out: String::new(), negative, sign_pending, started: false };
    let leading = template.integer.saturating_sub(integer.len());
    let mut position = 0;
    let mut place = 0;
    let mut after_point = false;
    // In fill mode off, zeros at the end of the fraction go unless a 0 asks for them.
    let finite = !integer.starts_with(|c: char| c.is_ascii_alphabetic());
    let kept = match template.fill || overflow {
        _ if !finite && !overflow => 0,
        true => places,
        false => fraction.trim_end_matches('0').len().max(template.last_zero).min(places),
    };
    for piece in &template.pieces {
        match piece {
            Piece::Digit(_) if after_point => {
                if place < kept {
                    let digit = if overflow { "#" } else { fraction.get(place..place + 1).unwrap_or("0") };
                    printer.out.push_str(digit);
                }
                place += 1;
            }
            Piece::Digit(_) => {
                let zero = template.first_zero.is_some_and(|first| first <= position);
                if overflow {
                    printer.start();
                    printer.out.push('#');
                } else if position >= leading {
                    printer.start();
                    printer.out.push_str(&integer[position - leading..position - leading + 1]);
                } else if zero
                    || position + 1 == template.integer && (template.fraction == 0 || !template.fill && kept == 0)
                {
                    printer.start();
                    printer.out.push('0');
                } else if template.fill {
                    printer.out.push(' ');
                }
                position += 1;
            }
            Piece::Point => {
                printer.start();
                after_point = true;
                if finite && places > 0 || overflow {
                    printer.out.push('.');
                }
            }
            Piece::Comma => {
                let inside = printer.started;
                match (inside, template.fill) {
                    (true, _) => printer.out.push(','),
                    (false, true) => printer.out.push(' '),
                    (false, false) => {}
                }
            }
            Piece::Sign if leading_sign => {}
            Piece::Sign | Piece::SignAt => printer.out.push(if printer.negative { '-' } else { '+' }),
            Piece::Minus => match (negative, template.fill) {
                (true, _) => printer.out.push('-'),
                (false, true) => printer.out.push(' '),
                _ => {}
            },
            Piece::Plus => match (negative, template.fill) {
                (false, _) => printer.out.push('+'),
                (true, true) => printer.out.push(' '),
                _ => {}
            },
            Piece::Bracket => match (negative, template.fill) {
                (true, _) => printer.out.push('>'),
                (false, true) => printer.out.push(' '),
                _ => {}
            },
            Piece::Currency => printer.out.push(template.currency_symbol.unwrap_or(' ')),
            Piece::Ordinal(upper) => {
                if !negative && !overflow && !template.point {
                    let ending = ordinal_ending(if integer.is_empty() { "0" } else { integer });
                    printer.out.push_str(&if *upper { ending.to_ascii_uppercase() } else { ending.to_owned() });
                }
            }
            Piece::Literal(character) => printer.out.push(*character),
        }
    }
    printer.out
}

fn to_roman(value: &Numeric, upper: bool, fill: bool) -> String {
    let Some(numeral) = value.to_i64().and_then(roman::format) else { return "#".repeat(roman::MAX_LENGTH) };
    let numeral = if upper { numeral } else { numeral.to_ascii_lowercase() };
    if fill { format!("{numeral:>width$}", width = roman::MAX_LENGTH) } else { numeral }
}

fn exponent(value: &Numeric, template: &Template) -> Result<Datum> {
    if !value.is_finite() {
        let integer = "#".repeat(template.integer);
        let fraction = "#".repeat(template.fraction + 4);
        return Ok(Datum::text(format!(" {integer}.{fraction}")));
    }
    let scientific = |value: &Numeric| value.leading_exponent().unwrap_or(0);
    let shift = |value: &Numeric, power: i32| -> Result<Numeric> {
        let places = template.fraction as i32;
        let factor = Numeric::parse(&format!("1e{}", power.abs()))?;
        Ok(if power > 0 { value.div(&factor)?.round(places) } else { value.mul(&factor)?.round(places) })
    };
    let mut power = scientific(value);
    let mut mantissa = shift(&value.abs(), power)?;
    if scientific(&mantissa) > 0 {
        power += 1;
        mantissa = shift(&value.abs(), power)?;
    }
    let power_sign = if power < 0 { '-' } else { '+' };
    let sign = match (value.signum() < 0, template.fill) {
        (true, _) => "-",
        (false, true) => " ",
        (false, false) => "",
    };
    Ok(Datum::text(format!("{sign}{mantissa}e{power_sign}{:02}", power.abs())))
}

/// Parses a number, reading its digits, sign and decimal point at the positions that the template gives.
fn to_number(text: &str, template: &Template) -> Result<Numeric> {
    if template.roman.is_some()
        && let Some((start, _)) = text.char_indices().nth(template.roman_at)
    {
        let invalid = || SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "invalid Roman numeral");
        return roman::parse(&text[start..]).map(Numeric::from).ok_or_else(invalid);
    }
    let mut negative = false;
    let mut digits = String::new();
    let mut point = false;
    let mut wanted = 0;
    let places = template.integer + template.fraction;
    let trimmed = text.trim();
    for (index, character) in trimmed.char_indices() {
        match character {
            '-' if matches!(digits.as_str(), "" | ".") || index + 1 == trimmed.len() => negative = true,
            '<' => negative = true,
            '0'..='9' if wanted < places => {
                digits.push(character);
                wanted += 1;
            }
            '0'..='9' => break,
            '.' if template.point && !point => {
                digits.push('.');
                point = true;
            }
            _ => {}
        }
    }
    if !digits.bytes().any(|byte| byte.is_ascii_digit()) {
        let message = "invalid input syntax for type numeric: \" \"";
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message));
    }
    let value = Numeric::parse(digits.trim_end_matches('.'))?;
    let value = if negative { value.neg() } else { value };
    match template.multiplied {
        0 => Ok(value),
        shifted => value.mul(&Numeric::from(10).power(&Numeric::from(-(shifted as i64)))?),
    }
}
