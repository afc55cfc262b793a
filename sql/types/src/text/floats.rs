//! The output of floats.

use std::io::{Cursor, Write};

use super::TextSink;
use super::digits::{Digits, put_scaled, put_two_digits};

/// The number of significant digits that identifies any double.
const MAX_DIGITS: i32 = 17;

/// Appends a double as the shortest text that reads back exactly. If `extra_float_digits` is below 1, the value is
/// rounded instead.
pub fn format_float8(value: f64, extra_float_digits: i32, out: &mut impl TextSink) {
    let neighbours = [value.next_down(), value.next_up()];
    let shortest = || Decimal::shortest(ryu::Buffer::new().format_finite(value), value, neighbours);
    put_float(value, 15, extra_float_digits, &shortest, out);
}

/// Appends a real, as [`format_float8`].
pub fn format_float4(value: f32, extra_float_digits: i32, out: &mut impl TextSink) {
    let neighbours = [value.next_down(), value.next_up()].map(f64::from);
    let shortest = || Decimal::shortest(ryu::Buffer::new().format_finite(value), value.into(), neighbours);
    put_float(value.into(), 6, extra_float_digits, &shortest, out);
}

/// Appends a float of a type that has `precision` reliable digits. The notation is chosen as by C's `%g`.
fn put_float(value: f64, precision: i32, extra_digits: i32, shortest: &dyn Fn() -> Decimal, out: &mut impl TextSink) {
    if value.is_nan() {
        return out.push_str("NaN");
    }
    if value.is_sign_negative() {
        out.push('-');
    }
    if value.is_infinite() {
        return out.push_str("Infinity");
    }
    let precision = (precision + extra_digits.min(0)).max(1);
    let decimal = if extra_digits > 0 { shortest() } else { Decimal::rounded(value, precision) };
    let digits = Digits::of(decimal.mantissa.into());
    let digits = digits.padded(1);
    let later_digits = digits.len() as i32 - 1;
    let exponent = decimal.exponent + later_digits;
    if (-4..precision).contains(&exponent) {
        return put_scaled(digits, -decimal.exponent, out);
    }
    put_scaled(digits, later_digits, out);
    out.push_str(if exponent < 0 { "e-" } else { "e+" });
    put_two_digits(exponent.abs().into(), out);
}

/// The magnitude `mantissa` × 10^`exponent`. The mantissa does not end in a zero, unless both fields are zero.
#[derive(Clone, Copy)]
struct Decimal {
    mantissa: u64,
    exponent: i32,
}

impl Decimal {
    /// Returns the shortest decimal that is closer to `value` than to its neighbours. Ryū's text may lie exactly half way
    /// to a neighbour, which PostgreSQL avoids by more digits: it writes 1e23 as 9.999999999999999e+22.
    fn shortest(ryu: &str, value: f64, neighbours: [f64; 2]) -> Self {
        let mut decimal = Self::parse(ryu.as_bytes());
        // A short decimal can only be half way between two integers, and 5^24 has more bits than a double.
        if neighbours[1] - neighbours[0] > 2.0 && value.abs() < 1e41 {
            for digits in decimal.mantissa.ilog10() as i32 + 2..=MAX_DIGITS {
                if !neighbours.iter().any(|neighbour| decimal.is_half_way(value.abs(), neighbour.abs())) {
                    break;
                }
                decimal = Self::rounded(value, digits);
            }
        }
        decimal
    }

    /// Returns whether the decimal is the mean of two adjacent floats, which are integers below 1e41.
    fn is_half_way(self, value: f64, neighbour: f64) -> bool {
        let gap = (neighbour - value).abs();
        if gap.is_infinite() || self.exponent < 0 {
            return false;
        }
        // The numbers may exceed 128 bits, so their odd factors and their powers of two are compared separately.
        let exponent = self.exponent.unsigned_abs();
        let twos = self.mantissa.trailing_zeros();
        let odd = u128::from(self.mantissa >> twos) * 5u128.pow(exponent);
        odd == 2 * (value.min(neighbour) / gap) as u128 + 1 && twos + exponent + 1 == (gap as u128).trailing_zeros()
    }

    /// Rounds a finite value to at most [`MAX_DIGITS`] significant digits.
    fn rounded(value: f64, digits: i32) -> Self {
        let mut text = Cursor::new([0; 32]);
        write!(text, "{value:.*e}", digits as usize - 1).expect("the digits and the exponent fit");
        Self::parse(&text.get_ref()[..text.position() as usize])
    }

    /// Reads the magnitude of a number such as `-12.50` or `1.25e-7`.
    fn parse(text: &[u8]) -> Self {
        let number = |text: &[u8]| {
            let digits = text.iter().filter(|byte| byte.is_ascii_digit());
            digits.fold(0, |number, digit| number * 10 + u64::from(digit - b'0'))
        };
        let (digits, suffix) = text.split_at(text.iter().position(|byte| *byte == b'e').unwrap_or(text.len()));
        let mut mantissa = number(digits);
        if mantissa == 0 {
            return Self { mantissa, exponent: 0 };
        }
        let sign = if suffix.starts_with(b"e-") { -1 } else { 1 };
        let fraction_digits = digits.iter().rev().position(|byte| *byte == b'.').unwrap_or(0);
        let mut exponent = sign * number(suffix) as i32 - fraction_digits as i32;
        while mantissa.is_multiple_of(10) {
            mantissa /= 10;
            exponent += 1;
        }
        Self { mantissa, exponent }
    }
}
