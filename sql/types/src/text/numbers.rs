//! Integers and floats.

use alluvium_base::error::{Result, SqlError, SqlState};
use num_bigint::BigInt;
use num_traits::FromPrimitive;

use super::invalid_input;

fn is_space(c: char) -> bool {
    c.is_ascii_whitespace() || c == '\x0b'
}

/// Parses a decimal integer, which may be surrounded by white space. Fails with 22003 if the integer is out of range.
pub fn parse_integer<T: std::str::FromStr>(text: &str, type_name: &str) -> Result<T> {
    let trimmed = text.trim_matches(is_space);
    if let Ok(value) = trimmed.parse() {
        return Ok(value);
    }
    let digits = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(invalid_input(type_name, text));
    }
    let message = format!("value \"{text}\" is out of range for type {type_name}");
    Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message))
}

/// Rewrites a number in the notations of PostgreSQL 16, with underscores between digits or in another base, as a plain decimal.
pub(super) fn plain_decimal(text: &str) -> Option<String> {
    let trimmed = text.trim_matches(is_space);
    let unsigned = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        _ => (10, unsigned),
    };
    let is_digit = |c: char| c.is_digit(radix);
    let separates = |(at, _): (usize, &str)| {
        (digits[..at].ends_with(is_digit) || at == 0 && radix != 10) && digits[at + 1..].starts_with(is_digit)
    };
    if !digits.match_indices('_').all(separates) {
        return None;
    }
    if radix == 10 {
        return digits.contains('_').then(|| trimmed.replace('_', ""));
    }
    let digits = digits.replace('_', "");
    let value = u128::from_str_radix(&digits, radix).ok().filter(|_| digits.starts_with(is_digit))?;
    Some(format!("{}{value}", if trimmed.starts_with('-') { "-" } else { "" }))
}

/// Reads an OID; negative numbers wrap around, as strtoul has it.
pub(super) fn parse_oid(text: &str, type_name: &str) -> Result<u32> {
    let value: i64 = parse_integer(text, type_name)?;
    if value < i64::from(i32::MIN) || value > i64::from(u32::MAX) {
        let message = format!("value \"{text}\" is out of range for type {type_name}");
        return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
    }
    Ok(value as u32)
}

macro_rules! floats {
    ($($parse:ident, $float:ty, $name:literal);* $(;)?) => {
        $(
            #[doc = concat!("Reads a ", $name, "; 22003 when it overflows or vanishes.")]
            pub fn $parse(text: &str) -> Result<$float> {
                let trimmed = text.trim_matches(is_space);
                let digits = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
                if !digits.starts_with(|c: char| c.is_ascii_digit() || c == '.') {
                    return special(trimmed).map(|value| value as $float).ok_or_else(|| invalid_input($name, text));
                }
                let value: $float = trimmed.parse().map_err(|_| invalid_input($name, text))?;
                let mantissa = digits.split(['e', 'E']).next().unwrap_or(digits);
                let vanished = value == 0.0 && mantissa.bytes().any(|byte| (b'1'..=b'9').contains(&byte));
                if value.is_infinite() || vanished {
                    let message = format!("\"{trimmed}\" is out of range for type {}", $name);
                    return Err(SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, message));
                }
                Ok(value)
            }
        )*
    };
}

floats! {
    parse_float4, f32, "real";
    parse_float8, f64, "double precision";
}

fn special(text: &str) -> Option<f64> {
    match text.to_ascii_lowercase().as_str() {
        "nan" | "+nan" | "-nan" => Some(f64::NAN),
        "infinity" | "inf" | "+infinity" | "+inf" => Some(f64::INFINITY),
        "-infinity" | "-inf" => Some(f64::NEG_INFINITY),
        _ => None,
    }
}

/// Appends a double as the shortest text that reads back exactly. If `extra_float_digits` is below 1, the value is
/// rounded instead.
pub fn format_float8(value: f64, extra_float_digits: i32, out: &mut String) {
    if put_special(value, out) {
        return;
    }
    if extra_float_digits <= 0 {
        return put_rounded(value, (15 + extra_float_digits).max(1) as usize, out);
    }
    let text = shortest(ryu::Buffer::new().format_finite(value), value, [value.next_down(), value.next_up()]);
    put_shortest(&text, 15, out);
}

/// Appends a real, as [`format_float8`].
pub fn format_float4(value: f32, extra_float_digits: i32, out: &mut String) {
    if put_special(value.into(), out) {
        return;
    }
    if extra_float_digits <= 0 {
        return put_rounded(value.into(), (6 + extra_float_digits).max(1) as usize, out);
    }
    let neighbours = [value.next_down(), value.next_up()].map(f64::from);
    let text = shortest(ryu::Buffer::new().format_finite(value), value.into(), neighbours);
    put_shortest(&text, 6, out);
}

/// The shortest decimal that is closer to `value` than to its neighbours, as `d.ddde±x`. Ryū's text may lie exactly half way to
/// a neighbour, which PostgreSQL avoids by more digits: it writes 1e23 as 9.999999999999999e+22.
fn shortest(ryu: &str, value: f64, neighbours: [f64; 2]) -> String {
    let (mut digits, mut exponent) = significant_digits(ryu);
    // A short decimal can only be half way between two integers, and 5^24 has more bits than a double.
    if neighbours[1] - neighbours[0] > 2.0 && value.abs() < 1e41 {
        let integer = |number: f64| BigInt::from_f64(number.abs());
        let sums = neighbours.map(|neighbour| Some(integer(neighbour)? + integer(value)?));
        for precision in digits.len()..17 {
            let width = exponent as usize + 1;
            let doubled = format!("{digits:0<width$}").parse::<BigInt>().ok().map(|decimal| decimal * 2u8);
            if !sums.contains(&doubled) {
                break;
            }
            (digits, exponent) = significant_digits(&format!("{value:.precision$e}"));
        }
    }
    let (first, rest) = digits.split_at(1);
    let sign = if value.is_sign_negative() { "-" } else { "" };
    let point = if rest.is_empty() { "" } else { "." };
    format!("{sign}{first}{point}{rest}e{exponent}")
}

/// The digits of a decimal without zeros at either end, and the power of ten of the first one.
fn significant_digits(decimal: &str) -> (String, i32) {
    let decimal = decimal.trim_start_matches('-');
    let (mantissa, exponent) = decimal.split_once('e').unwrap_or((decimal, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let mut digits = [whole, fraction].concat();
    let Some(first) = digits.find(|digit| digit != '0') else { return ("0".to_owned(), 0) };
    digits.truncate(digits.trim_end_matches('0').len());
    digits.drain(..first);
    (digits, exponent.parse::<i32>().unwrap_or(0) + whole.len() as i32 - first as i32 - 1)
}

fn put_special(value: f64, out: &mut String) -> bool {
    if value.is_nan() {
        out.push_str("NaN");
    } else if value.is_infinite() {
        out.push_str(if value > 0.0 { "Infinity" } else { "-Infinity" });
    } else {
        return false;
    }
    true
}

/// Appends a float as C's `%.{digits}g` formats it.
fn put_rounded(value: f64, digits: usize, out: &mut String) {
    let text = format!("{value:.*e}", digits - 1);
    let (mantissa, exponent) = text.split_once('e').unwrap_or((&text, "0"));
    let mantissa = if mantissa.contains('.') { mantissa.trim_end_matches('0').trim_end_matches('.') } else { mantissa };
    put_shortest(&format!("{mantissa}e{exponent}"), digits as i32, out);
}

/// Appends a number given as `d.ddde±x`. Uses fixed notation, unless the exponent is below -4 or at least `limit`.
fn put_shortest(scientific: &str, limit: i32, out: &mut String) {
    let (mantissa, exponent) = scientific.split_once('e').unwrap_or((scientific, "0"));
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if exponent < -4 || exponent >= limit {
        let sign = if exponent < 0 { '-' } else { '+' };
        out.push_str(&format!("{mantissa}e{sign}{:02}", exponent.unsigned_abs()));
        return;
    }
    let (negative, mantissa) = mantissa.strip_prefix('-').map_or((false, mantissa), |rest| (true, rest));
    let (first, rest) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = format!("{first}{rest}");
    if negative {
        out.push('-');
    }
    if exponent < 0 {
        out.push_str("0.");
        out.extend(std::iter::repeat_n('0', exponent.unsigned_abs() as usize - 1));
        out.push_str(&digits);
        return;
    }
    let integer_digits = exponent as usize + 1;
    if digits.len() <= integer_digits {
        out.push_str(&digits);
        out.extend(std::iter::repeat_n('0', integer_digits - digits.len()));
    } else {
        out.push_str(&digits[..integer_digits]);
        out.push('.');
        out.push_str(&digits[integer_digits..]);
    }
}
