//! Arithmetic and comparisons of coordinates.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::compare_floats;

/// The greatest difference of two numbers that geometric operators take as equal.
pub const TOLERANCE: f64 = 1e-6;

/// Comparisons within [`TOLERANCE`]. All are false for NaN.
pub(super) trait Fuzzy: Copy {
    fn near(self, other: Self) -> bool;
    fn below(self, other: Self) -> bool;
    fn at_most(self, other: Self) -> bool;
    fn near_zero(self) -> bool;

    fn above(self, other: Self) -> bool {
        other.below(self)
    }

    fn at_least(self, other: Self) -> bool {
        other.at_most(self)
    }
}

impl Fuzzy for f64 {
    fn near(self, other: f64) -> bool {
        self == other || (self - other).near_zero()
    }

    fn below(self, other: f64) -> bool {
        self + TOLERANCE < other
    }

    fn at_most(self, other: f64) -> bool {
        self <= other + TOLERANCE
    }

    fn near_zero(self) -> bool {
        self.abs() <= TOLERANCE
    }
}

/// The arithmetic of `double precision`: 22003 for overflow and underflow, 22012 for division by zero.
pub(super) trait Checked: Sized {
    fn plus(self, other: Self) -> Result<Self>;
    fn minus(self, other: Self) -> Result<Self>;
    fn times(self, other: Self) -> Result<Self>;
    fn over(self, other: Self) -> Result<Self>;
}

impl Checked for f64 {
    fn plus(self, other: f64) -> Result<f64> {
        unless_overflowed(self + other, [self, other])
    }

    fn minus(self, other: f64) -> Result<f64> {
        unless_overflowed(self - other, [self, other])
    }

    fn times(self, other: f64) -> Result<f64> {
        let product = self * other;
        if product == 0.0 && self != 0.0 && other != 0.0 {
            return Err(out_of_range("underflow"));
        }
        unless_overflowed(product, [self, other])
    }

    fn over(self, other: f64) -> Result<f64> {
        if other == 0.0 && !self.is_nan() {
            return Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero"));
        }
        let quotient = self / other;
        if quotient == 0.0 && self != 0.0 && other.is_finite() {
            return Err(out_of_range("underflow"));
        }
        unless_overflowed(quotient, [self, other])
    }
}

fn unless_overflowed(result: f64, operands: [f64; 2]) -> Result<f64> {
    if result.is_infinite() && operands.iter().all(|operand| operand.is_finite()) {
        return Err(out_of_range("overflow"));
    }
    Ok(result)
}

#[cold]
fn out_of_range(kind: &str) -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, format!("value out of range: {kind}"))
}

/// The length of a vector. `f64::hypot` rounds its last digit otherwise than PostgreSQL does.
pub(super) fn norm(x: f64, y: f64) -> Result<f64> {
    if x.is_infinite() || y.is_infinite() {
        return Ok(f64::INFINITY);
    }
    let [short, long] = ascending(x.abs(), y.abs());
    if short == 0.0 {
        return Ok(long);
    }
    let ratio = short / long;
    unless_overflowed(long * (1.0 + ratio * ratio).sqrt(), [x, y])
}

/// Two numbers in the order of `double precision`, where NaN is the greatest.
pub(super) fn ascending(a: f64, b: f64) -> [f64; 2] {
    if compare_floats(a, b).is_gt() { [b, a] } else { [a, b] }
}

pub(super) fn lesser(a: f64, b: f64) -> f64 {
    ascending(b, a)[0]
}

pub(super) fn greater(a: f64, b: f64) -> f64 {
    ascending(a, b)[1]
}

/// Compares two lists exactly if either contains a NaN, treating NaN as equal to NaN. Returns `None` if neither
/// contains a NaN.
pub(super) fn equal_with_nan<const N: usize>(a: [f64; N], b: [f64; N]) -> Option<bool> {
    let has_nan = a.iter().chain(&b).any(|number| number.is_nan());
    has_nan.then(|| a.into_iter().zip(b).all(|(a, b)| compare_floats(a, b).is_eq()))
}

/// Zero in place of a negative number. NaN stays.
pub(super) fn not_negative(number: f64) -> f64 {
    if number < 0.0 { 0.0 } else { number }
}

/// The first of the items with the least distance; `None` without items.
pub(super) fn nearest<T>(items: impl IntoIterator<Item = Result<T>>, distance: fn(&T) -> f64) -> Result<Option<T>> {
    let mut best: Option<T> = None;
    for item in items {
        alluvium_base::supervision::poll()?;
        let item = item?;
        if best.as_ref().is_none_or(|best| compare_floats(distance(&item), distance(best)).is_lt()) {
            best = Some(item);
        }
    }
    Ok(best)
}

/// Whether any item passes a test that may fail.
pub(super) fn any<T>(items: impl IntoIterator<Item = T>, mut test: impl FnMut(T) -> Result<bool>) -> Result<bool> {
    for item in items {
        alluvium_base::supervision::poll()?;
        if test(item)? {
            return Ok(true);
        }
    }
    Ok(false)
}
