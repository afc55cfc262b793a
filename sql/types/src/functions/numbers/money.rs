//! Operators and functions of money.

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::ScalarFunction;
use crate::functions::framework::define::{float8, int8, scalar, unexpected};
use crate::{DataType as T, Datum};

fn cents(value: &Datum) -> Result<i64> {
    match value {
        Datum::Money(cents) => Ok(*cents),
        other => Err(unexpected(other)),
    }
}

/// Creates error 22003 for an amount that does not fit.
pub(crate) fn out_of_range() -> SqlError {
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

/// A number below 1000 in English.
fn hundreds_in_words(number: usize) -> String {
    const UNITS: [&str; 20] = [
        "zero",
        "one",
        "two",
        "three",
        "four",
        "five",
        "six",
        "seven",
        "eight",
        "nine",
        "ten",
        "eleven",
        "twelve",
        "thirteen",
        "fourteen",
        "fifteen",
        "sixteen",
        "seventeen",
        "eighteen",
        "nineteen",
    ];
    const TENS: [&str; 8] = ["twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];
    let rest = number % 100;
    let words = match rest {
        0..20 => UNITS[rest].to_owned(),
        _ if rest.is_multiple_of(10) => TENS[rest / 10 - 2].to_owned(),
        _ => format!("{} {}", TENS[rest / 10 - 2], UNITS[rest % 10]),
    };
    match (number / 100, rest) {
        (0, _) => words,
        (hundreds, 0) => format!("{} hundred", UNITS[hundreds]),
        (hundreds, 1..20) => format!("{} hundred and {words}", UNITS[hundreds]),
        (hundreds, _) => format!("{} hundred {words}", UNITS[hundreds]),
    }
}

/// An amount in English. As in PostgreSQL, two spaces follow a round thousand.
fn cash_words(amount: i64) -> String {
    let dollars = amount.unsigned_abs() / 100;
    let cents = amount.unsigned_abs() % 100;
    let mut words = String::from(if amount < 0 { "minus " } else { "" });
    let scales = ["", " thousand ", " million ", " billion ", " trillion ", " quadrillion "];
    for (power, scale) in scales.into_iter().enumerate().rev() {
        let group = dollars / 1000_u64.pow(power as u32) % 1000;
        if group > 0 || (power == 0 && dollars == 0) {
            words.push_str(&hundreds_in_words(group as usize));
            words.push_str(scale);
        }
    }
    words.push_str(if dollars == 1 { " dollar and " } else { " dollars and " });
    words.push_str(&hundreds_in_words(cents as usize));
    words.push_str(if cents == 1 { " cent" } else { " cents" });
    words[..1].make_ascii_uppercase();
    words
}

macro_rules! by_numbers {
    (integers { $($integer:ident)* } floats { $($float:ident)* }) => {
        /// The signatures of the operators and functions of `money`.
        pub static FUNCTIONS: &[ScalarFunction] = &[
            scalar("cash_words", &[T::MONEY], T::TEXT, |_, args| Ok(Datum::text(cash_words(cents(&args[0])?)))),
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
