//! Roots, powers, exponentials and logarithms, with the result scales of PostgreSQL.
//!
//! Inside, numbers are fixed-point big integers with guard digits; only the result is rounded. The series use a binary point,
//! so that a product needs a shift and no division.

use std::sync::OnceLock;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::poll;
use num_bigint::BigInt;
use num_traits::{One, Signed, ToPrimitive, Zero};

use super::arithmetic::{MAX_RESULT_SCALE, MIN_SIGNIFICANT_DIGITS};
use super::{MAX_INTEGER_DIGITS, Numeric, big_power_of_ten, digit_count, divide_rounding_big, overflow};

/// Digits computed beyond those asked for.
const GUARD_DIGITS: u32 = 12;

#[cold]
fn complex_power() -> SqlError {
    let message = "a negative number raised to a non-integer power yields a complex result";
    SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message)
}

impl Numeric {
    /// Returns the square root. Fails with 2201F for a negative value.
    pub fn sqrt(&self) -> Result<Self> {
        if !self.is_finite() {
            return self.sqrt_to_scale(0);
        }
        let weight = self.leading_group().0;
        self.sqrt_to_scale(self.result_scale(MIN_SIGNIFICANT_DIGITS - ((weight + 1) * 2 - 1), self))
    }

    /// The square root, rounded once to a number of decimal places.
    pub fn sqrt_to_scale(&self, scale: u16) -> Result<Self> {
        if self.signum() < 0 {
            let message = "cannot take square root of a negative number";
            return Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message));
        }
        if !self.is_finite() {
            return Ok(self.clone());
        }
        let (mantissa, from) = self.finite_parts();
        // One digit more than shown decides the rounding.
        let shifted = match (2 * (u32::from(scale) + 1)).checked_sub(from.into()) {
            Some(shift) => mantissa * big_power_of_ten(shift),
            None => mantissa / big_power_of_ten(u32::from(from) - 2 * (u32::from(scale) + 1)),
        };
        Self::from_big(divide_rounding_big(&shifted.sqrt(), &BigInt::from(10)), scale)
    }

    /// e to the power of the value.
    pub fn exp(&self) -> Result<Self> {
        if !self.is_finite() {
            return Ok(if self.signum() < 0 { Self::ZERO } else { self.clone() });
        }
        let weight = (self.to_f64() * std::f64::consts::LOG10_E).clamp(-1000.0, 1000.0) as i32;
        self.exp_to_scale(self.result_scale(MIN_SIGNIFICANT_DIGITS - weight, self))
    }

    fn exp_to_scale(&self, scale: u16) -> Result<Self> {
        let estimate = self.to_f64();
        if estimate.abs() >= 6_000.0 {
            return if estimate > 0.0 { Err(overflow()) } else { Ok(Self::new(0, scale)) };
        }
        let integer_digits = (estimate * std::f64::consts::LOG10_E).max(0.0) as u32;
        let places = u32::from(scale) + integer_digits + GUARD_DIGITS;
        let value = exp_fixed(&self.to_fixed(places), places)?;
        Self::from_fixed(value, places, scale)
    }

    /// Returns the natural logarithm. Fails with 2201E for zero and below.
    pub fn ln(&self) -> Result<Self> {
        self.check_logarithm()?;
        if !self.is_finite() {
            return Ok(self.clone());
        }
        self.ln_to_scale(self.result_scale(MIN_SIGNIFICANT_DIGITS - self.ln_weight(), self))
    }

    fn ln_to_scale(&self, scale: u16) -> Result<Self> {
        let places = u32::from(scale) + GUARD_DIGITS + 8;
        Self::from_fixed(self.ln_fixed(places)?, places, scale)
    }

    /// The logarithm to a base.
    pub fn log(&self, base: &Self) -> Result<Self> {
        base.check_logarithm()?;
        self.check_logarithm()?;
        if self.is_nan() || base.is_nan() {
            return Ok(Self::NAN);
        }
        match (base.is_finite(), self.is_finite()) {
            (false, true) => return Ok(Self::ZERO),
            (true, false) => return Ok(Self::infinity(base.cmp(&Self::ONE) as i32)),
            (false, false) => return Ok(Self::NAN),
            (true, true) => {}
        }
        let scale = self.result_scale(MIN_SIGNIFICANT_DIGITS - (self.ln_weight() - base.ln_weight()), base);
        let extra = (self.ln_weight().abs() + base.ln_weight().abs()) as u32;
        let places = u32::from(scale) + GUARD_DIGITS + 2 * extra;
        let divisor = base.ln_fixed(places)?;
        if divisor.is_zero() {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        let quotient = self.ln_fixed(places)? * big_power_of_ten(places) / divisor;
        Self::from_fixed(quotient, places, scale)
    }

    fn check_logarithm(&self) -> Result<()> {
        let problem = match self.signum() {
            0 => "cannot take logarithm of zero",
            ..0 => "cannot take logarithm of a negative number",
            _ => return Ok(()),
        };
        Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_LOGARITHM, problem))
    }

    /// The value to the power of another.
    pub fn power(&self, exponent: &Self) -> Result<Self> {
        let zero = self.is_zero();
        let one = *self == Self::ONE;
        if !self.is_finite() || !exponent.is_finite() {
            return self.power_special(exponent);
        }
        let whole = exponent.trunc(0) == *exponent;
        if zero && exponent.signum() < 0 {
            let message = "zero raised to a negative power is undefined";
            return Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message));
        }
        if self.signum() < 0 && !whole {
            return Err(complex_power());
        }
        if whole && let Some(times) = exponent.to_i64().and_then(|exponent| i32::try_from(exponent).ok()) {
            let weight = if zero { 0.0 } else { log10_f64(&self.abs()) * f64::from(times) };
            let scale = self.result_scale(MIN_SIGNIFICANT_DIGITS.saturating_sub(weight as i32), exponent);
            return self.power_integer(times, weight, scale);
        }
        if zero {
            return Ok(Self::new(0, MIN_SIGNIFICANT_DIGITS as u16));
        }
        let base = self.abs();
        let odd = self.signum() < 0 && exponent.finite_parts().0.is_odd_number();
        if one || base == Self::ONE {
            let scale = base.result_scale(MIN_SIGNIFICANT_DIGITS, exponent);
            let result = Self::ONE.rescale_up(scale);
            return Ok(if odd { result.neg() } else { result });
        }
        let logarithm = ln_f64(&base);
        let factor = exponent.to_f64();
        // Next to 1 the digits of a float are too few for a logarithm, and a long exponent is none.
        let estimate = if logarithm.abs() < 1e-6 || !factor.is_finite() {
            base.ln()?.mul(exponent)?.to_f64()
        } else {
            logarithm * factor
        };
        if estimate.abs() > 2_000.0 * 3.01 {
            return if estimate > 0.0 { Err(overflow()) } else { Ok(Self::new(0, MAX_RESULT_SCALE as u16)) };
        }
        let scale = base.result_scale(MIN_SIGNIFICANT_DIGITS - (estimate * std::f64::consts::LOG10_E) as i32, exponent);
        let integer_digits = (estimate * std::f64::consts::LOG10_E).max(0.0) as u32;
        let exponent_digits = exponent.leading_exponent().unwrap_or(0).max(0) as u32;
        let places = u32::from(scale) + integer_digits + exponent_digits + GUARD_DIGITS;
        let (mantissa, from) = exponent.finite_parts();
        let product = base.ln_fixed(places)? * mantissa / big_power_of_ten(u32::from(from));
        let result = Self::from_fixed(exp_fixed(&product, places)?, places, scale)?;
        Ok(if odd { result.neg() } else { result })
    }

    /// Computes a power that involves an infinity or NaN, following POSIX `pow`.
    fn power_special(&self, exponent: &Self) -> Result<Self> {
        if self.is_nan() {
            return Ok(if exponent.is_zero() { Self::ONE } else { Self::NAN });
        }
        if exponent.is_nan() {
            return Ok(if *self == Self::ONE { Self::ONE } else { Self::NAN });
        }
        if exponent.is_finite() {
            let whole = exponent.trunc(0) == *exponent;
            if self.signum() < 0 && !whole {
                return Err(complex_power());
            }
            let odd = whole && exponent.rem(&Self::from(2))?.signum() != 0;
            return Ok(match (exponent.signum(), self.signum() < 0 && odd) {
                (0, _) => Self::ONE,
                (1.., true) => Self::NEGATIVE_INFINITY,
                (1.., false) => Self::INFINITY,
                _ => Self::ZERO,
            });
        }
        let grows = match self.abs().cmp(&Self::ONE) {
            std::cmp::Ordering::Equal => return Ok(Self::ONE),
            std::cmp::Ordering::Greater => exponent.signum() > 0,
            std::cmp::Ordering::Less => exponent.signum() < 0,
        };
        if grows && self.is_zero() {
            let message = "zero raised to a negative power is undefined";
            return Err(SqlError::new(SqlState::INVALID_ARGUMENT_FOR_POWER_FUNCTION, message));
        }
        Ok(if grows { Self::INFINITY } else { Self::ZERO })
    }

    /// Computes an integer power by repeated squaring, with as many significant digits as the result's scale needs.
    /// `weight` is the decimal logarithm of the magnitude of the result.
    fn power_integer(&self, exponent: i32, weight: f64, scale: u16) -> Result<Self> {
        match exponent {
            0 => return Ok(Self::ONE.rescale_up(scale)),
            1 => return Ok(self.round(scale.into())),
            _ if self.is_zero() => return Ok(Self::new(0, scale)),
            _ => {}
        }

        if weight > f64::from(MAX_INTEGER_DIGITS) {
            return Err(overflow());
        }
        if weight + 1.0 < -f64::from(scale) {
            return Ok(Self::new(0, scale));
        }
        let exponent_digits = exponent.unsigned_abs().ilog10();
        let kept = (weight.abs() as u32 + u32::from(scale) + exponent_digits).saturating_add(2 * GUARD_DIGITS);
        let mut base = self.finite_parts().0;
        let mut base_scale = i64::from(self.scale().unwrap_or(0));
        let mut result = BigInt::one();
        let mut result_scale = 0i64;
        let mut bits = exponent.unsigned_abs();
        loop {
            poll()?;
            if bits & 1 == 1 {
                (result, result_scale) = shorten(&result * &base, result_scale + base_scale, kept);
            }
            bits >>= 1;
            if bits == 0 {
                break;
            }
            (base, base_scale) = shorten(&base * &base, base_scale * 2, kept);
        }
        let target = i64::from(scale);
        let (numerator, divisor) = if exponent > 0 { (result, BigInt::one()) } else { (BigInt::one(), result) };
        // value = numerator / divisor × 10^-power
        let power = if exponent > 0 { result_scale } else { -result_scale };
        let mantissa = if target >= power {
            divide_rounding_big(&(numerator * big_power_of_ten((target - power) as u32)), &divisor)
        } else {
            divide_rounding_big(&numerator, &(divisor * big_power_of_ten((power - target) as u32)))
        };
        Self::from_big(mantissa, scale)
    }

    /// Decimal weight of the logarithm, estimated as PostgreSQL does.
    fn ln_weight(&self) -> i32 {
        let low = Self::new(9, 1);
        let high = Self::new(11, 1);
        if *self >= low && *self <= high {
            let distance = self.sub(&Self::ONE).unwrap_or_default();
            let (weight, first) = distance.leading_group();
            return if first == 0 { 0 } else { weight * 4 + first.ilog10() as i32 };
        }
        let (weight, _) = self.leading_group();
        let digits = self.leading_digits((weight - 1) * 4);
        let estimate = f64::from(digits).ln() + f64::from((weight - 1) * 4) * std::f64::consts::LN_10;
        estimate.abs().log10() as i32
    }

    /// The value × 10^places.
    fn to_fixed(&self, places: u32) -> BigInt {
        let (mantissa, scale) = self.finite_parts();
        let shift = i64::from(places) - i64::from(scale);
        if shift >= 0 {
            mantissa * big_power_of_ten(shift as u32)
        } else {
            divide_rounding_big(&mantissa, &big_power_of_ten(shift.unsigned_abs() as u32))
        }
    }

    fn from_fixed(value: BigInt, places: u32, scale: u16) -> Result<Self> {
        Self::from_big(divide_rounding_big(&value, &big_power_of_ten(places - u32::from(scale))), scale)
    }

    /// ln × 10^places of a positive value: `v = m × 2^k` with `m` near 1, and `ln v = ln m + k ln 2`.
    fn ln_fixed(&self, places: u32) -> Result<BigInt> {
        let bits = bits_for(places);
        let doublings = (ln_f64(self) * std::f64::consts::LOG2_E).round() as i64;
        let (mut numerator, scale) = self.finite_parts();
        let mut denominator = big_power_of_ten(scale.into());
        *(if doublings < 0 { &mut numerator } else { &mut denominator }) <<= doublings.unsigned_abs();
        let mut logarithm = ln_of_ratio(&numerator, &denominator, bits)?;
        if doublings != 0 {
            logarithm += ln_two(bits)? * doublings;
        }
        Ok(to_decimal(logarithm, bits, places))
    }
}

trait OddNumber {
    fn is_odd_number(&self) -> bool;
}

impl OddNumber for BigInt {
    fn is_odd_number(&self) -> bool {
        self.bit(0)
    }
}

/// Returns the decimal logarithm of a positive value. It is exact for the powers of ten that a float can hold.
fn log10_f64(value: &Numeric) -> f64 {
    let float = value.to_f64();
    if float.is_normal() { float.log10() } else { ln_f64(value) * std::f64::consts::LOG10_E }
}

fn ln_f64(value: &Numeric) -> f64 {
    let exponent = value.leading_exponent().unwrap_or(0);
    let digits = f64::from(value.leading_digits(exponent - 8));
    digits.ln() + f64::from(exponent - 8) * std::f64::consts::LN_10
}

/// Drops digits beyond `kept` significant ones.
fn shorten(mantissa: BigInt, scale: i64, kept: u32) -> (BigInt, i64) {
    let digits = digit_count(&mantissa);
    if digits <= kept {
        return (mantissa, scale);
    }
    let dropped = digits - kept;
    (divide_rounding_big(&mantissa, &big_power_of_ten(dropped)), scale - i64::from(dropped))
}

/// Returns the number of binary places for so many decimal ones. The extra bits absorb the errors of all terms of a series, and a
/// factor of up to 2^20.
fn bits_for(places: u32) -> u32 {
    places * 10 / 3 + 40
}

/// Converts a number with a binary point to one with a decimal point.
fn to_decimal(value: BigInt, bits: u32, places: u32) -> BigInt {
    (((value * big_power_of_ten(places)) >> (bits - 1)) + 1) >> 1
}

/// ln(a / b) × 2^bits, as 2 artanh((a - b) / (a + b)). The series is short if the ratio is near 1.
fn ln_of_ratio(a: &BigInt, b: &BigInt, bits: u32) -> Result<BigInt> {
    let (sign, mut term) = (((a - b) << bits) / (a + b)).into_parts();
    let square = (&term * &term) >> bits;
    let mut sum = term.clone();
    for divisor in (3u32..).step_by(2) {
        poll()?;
        term = (term * &square) >> bits;
        if term.is_zero() {
            break;
        }
        sum += &term / divisor;
    }
    Ok(BigInt::from_biguint(sign, sum << 1))
}

/// ln 2 × 2^bits.
fn ln_two(bits: u32) -> Result<BigInt> {
    /// The precision of the value that is kept. It serves results of up to about 100 digits.
    const KEPT_BITS: u32 = 512;
    static KEPT: OnceLock<BigInt> = OnceLock::new();
    let compute = |bits| ln_of_ratio(&BigInt::from(2), &BigInt::one(), bits);
    let Some(excess) = KEPT_BITS.checked_sub(bits) else { return compute(bits) };
    if let Some(kept) = KEPT.get() {
        return Ok(kept >> excess);
    }
    let value = compute(KEPT_BITS)?;
    Ok(KEPT.get_or_init(|| value) >> excess)
}

/// e^x in fixed point: Taylor series of x / 2^k, then k squarings.
fn exp_fixed(value: &BigInt, places: u32) -> Result<BigInt> {
    let unit = big_power_of_ten(places);
    let whole = (value / &unit).abs().to_u32().unwrap_or(u32::MAX).max(1);
    let halvings = whole.ilog2() + 6;
    // Each squaring doubles the relative error, and the result has up to 1.45 bits before the point for each unit of x.
    let bits = bits_for(places) + halvings + 2 * whole;
    let reduced = (value << (bits - halvings)) / unit;
    let mut sum = (BigInt::one() << bits) + &reduced;
    let mut term = reduced.clone();
    for index in 2u32.. {
        poll()?;
        term = ((term * &reduced) >> bits) / index;
        if term.is_zero() {
            break;
        }
        sum += &term;
    }
    for _ in 0..halvings {
        poll()?;
        sum = (&sum * &sum) >> bits;
    }
    Ok(to_decimal(sum, bits, places))
}
