//! Operators of money.

use super::ScalarFunction;
use super::define::{float8, int8, scalar, unexpected};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{DataType as T, Datum};

fn cents(value: &Datum) -> Result<i64> {
    match value {
        Datum::Money(cents) => Ok(*cents),
        other => Err(unexpected(other)),
    }
}

/// 22003 for an amount that does not fit.
pub(super) fn out_of_range() -> SqlError {
    SqlError::new(SqlState::NUMERIC_VALUE_OUT_OF_RANGE, "money out of range")
}

fn money(cents: Option<i64>) -> Result<Datum> {
    cents.map(Datum::Money).ok_or_else(out_of_range)
}

/// Rounds halves to even.
fn rounded(cents: f64) -> Result<Datum> {
    let rounded = cents.round_ties_even();
    // 2^63 itself is out; every double below it fits.
    let fits = (-9_223_372_036_854_775_808.0..9_223_372_036_854_775_808.0).contains(&rounded);
    money(fits.then_some(rounded as i64))
}

fn divisor<N: PartialEq + Default>(value: N) -> Result<N> {
    if value == N::default() { Err(SqlError::new(SqlState::DIVISION_BY_ZERO, "division by zero")) } else { Ok(value) }
}

macro_rules! by_numbers {
    (integers { $($integer:ident)* } floats { $($float:ident)* }) => {
        /// The signatures.
        pub static FUNCTIONS: &[ScalarFunction] = &[
            scalar("+", &[T::MONEY, T::MONEY], T::MONEY, |_, args| money(cents(&args[0])?.checked_add(cents(&args[1])?)))
                .infix(),
            scalar("-", &[T::MONEY, T::MONEY], T::MONEY, |_, args| money(cents(&args[0])?.checked_sub(cents(&args[1])?)))
                .infix(),
            scalar("/", &[T::MONEY, T::MONEY], T::FLOAT8, |_, args| {
                Ok(Datum::Float8(cents(&args[0])? as f64 / divisor(cents(&args[1])?)? as f64))
            })
            .infix(),
            $(
                scalar("*", &[T::MONEY, T::$integer], T::MONEY, |_, args| {
                    money(cents(&args[0])?.checked_mul(int8(&args[1])?))
                })
                .infix(),
                scalar("*", &[T::$integer, T::MONEY], T::MONEY, |_, args| {
                    money(cents(&args[1])?.checked_mul(int8(&args[0])?))
                })
                .infix(),
                scalar("/", &[T::MONEY, T::$integer], T::MONEY, |_, args| {
                    money(cents(&args[0])?.checked_div(divisor(int8(&args[1])?)?))
                })
                .infix(),
            )*
            $(
                scalar("*", &[T::MONEY, T::$float], T::MONEY, |_, args| rounded(cents(&args[0])? as f64 * float8(&args[1])?))
                    .infix(),
                scalar("*", &[T::$float, T::MONEY], T::MONEY, |_, args| rounded(cents(&args[1])? as f64 * float8(&args[0])?))
                    .infix(),
                scalar("/", &[T::MONEY, T::$float], T::MONEY, |_, args| {
                    rounded(cents(&args[0])? as f64 / divisor(float8(&args[1])?)?)
                })
                .infix(),
            )*
        ];
    };
}

by_numbers! {
    integers { INT2 INT4 INT8 }
    floats { FLOAT4 FLOAT8 }
}
