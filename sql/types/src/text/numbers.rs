//! The input of integers and floats.

use alluvium_base::error::{Result, SqlError, SqlState};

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
pub(crate) fn parse_oid(text: &str, type_name: &str) -> Result<u32> {
    let value = parse_unsigned(text, type_name)?.cast_signed();
    if value < i64::from(i32::MIN) || value > i64::from(u32::MAX) {
        return Err(too_large(text, type_name));
    }
    Ok(value as u32)
}

/// Reads an identifier such as an `xid8` in the notation of C: `0x` begins a hexadecimal number, and `0` an octal one. A
/// negative number wraps around.
pub(crate) fn parse_unsigned(text: &str, type_name: &str) -> Result<u64> {
    let trimmed = text.trim_matches(is_space);
    let unsigned = trimmed.strip_prefix(['+', '-']).unwrap_or(trimmed);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if digits.is_empty() || !digits.chars().all(|digit| digit.is_digit(radix)) {
        return Err(invalid_input(type_name, text));
    }
    let number = u64::from_str_radix(digits, radix).map_err(|_| too_large(text, type_name))?;
    Ok(if trimmed.starts_with('-') { number.wrapping_neg() } else { number })
}

fn too_large(text: &str, type_name: &str) -> SqlError {
    SqlError::new(
        SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
        format!("value \"{text}\" is out of range for type {type_name}"),
    )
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
