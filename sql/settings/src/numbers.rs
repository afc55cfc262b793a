//! The numbers of settings as text, with their units.

use alluvium_base::error::{SqlError, SqlState};

use crate::Unit;

/// The units of time in microseconds, the largest first.
const TIMES: &[(&str, f64)] = &[("d", 86_400e6), ("h", 3_600e6), ("min", 60e6), ("s", 1e6), ("ms", 1e3), ("us", 1.0)];
const KB: f64 = 1024.0;
/// The units of memory in bytes, the largest first.
const SIZES: &[(&str, f64)] =
    &[("TB", KB * KB * KB * KB), ("GB", KB * KB * KB), ("MB", KB * KB), ("kB", KB), ("B", 1.0)];

/// Returns the units that a value of a setting may name, and the size of the setting's own unit on their scale.
fn scale(unit: Unit) -> (&'static [(&'static str, f64)], f64) {
    match unit {
        Unit::None => (&[], 1.0),
        Unit::Milliseconds => (TIMES, 1e3),
        Unit::Seconds => (TIMES, 1e6),
        Unit::Bytes => (SIZES, 1.0),
        Unit::Kilobytes => (SIZES, KB),
        Unit::Pages => (SIZES, 8.0 * KB),
        Unit::Megabytes => (SIZES, KB * KB),
    }
}

/// Parses a finite number and converts it to `unit`. The text may name another unit, as in `5s` or `64MB`.
pub(crate) fn parse(value: &str, unit: Unit) -> Option<f64> {
    let value = value.trim();
    let digits = value.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let number: f64 = digits.trim_end().parse().ok()?;
    let (units, own) = scale(unit);
    let converted = match &value[digits.len()..] {
        "" => number,
        suffix => number * units.iter().find(|(name, _)| *name == suffix)?.1 / own,
    };
    converted.is_finite().then_some(converted)
}

/// Formats a positive number of `unit` in the largest unit of which it is a multiple.
pub(crate) fn with_largest_unit(number: f64, unit: Unit) -> Option<String> {
    let (units, own) = scale(unit);
    let (name, size) = units.iter().find(|(_, size)| number > 0.0 && number * own % size == 0.0)?;
    Some(format!("{}{name}", number * own / size))
}

/// Formats a real number with six significant digits, as `%g` does in C.
pub(crate) fn rounded(number: f64) -> String {
    let scientific = format!("{number:.5e}");
    let (digits, exponent) = scientific.split_once('e').expect("the format has an exponent");
    match exponent.parse::<i32>().expect("an exponent is a number") {
        -4..=5 => scientific.parse::<f64>().expect("a formatted number can be parsed").to_string(),
        exponent => format!("{}e{exponent:+03}", digits.trim_end_matches('0').trim_end_matches('.')),
    }
}

/// Creates the error for a number beyond the bounds of a setting. `numbers` are the value, the minimum and the maximum.
pub(crate) fn out_of_range(name: &str, numbers: [String; 3], unit: Unit) -> SqlError {
    let unit = unit.as_str().map_or_else(String::new, |unit| format!(" {unit}"));
    let [value, min, max] = numbers.map(|number| number + &unit);
    let message = format!("{value} is outside the valid range for parameter \"{name}\" ({min} .. {max})");
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}
