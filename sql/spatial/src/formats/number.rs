//! The text of a coordinate.

/// The number of decimals that WKT and the boxes have by default.
pub(crate) const DEFAULT_DECIMALS: i32 = 15;

/// Appends the shortest digits that identify `value`, rounded to at most `decimals` decimals with ties to even.
/// Very large and very small numbers have an exponent.
pub(crate) fn put(value: f64, decimals: i32, out: &mut String) {
    if !value.is_finite() {
        let infinity = if value > 0.0 { "Infinity" } else { "-Infinity" };
        return out.push_str(if value.is_nan() { "NaN" } else { infinity });
    }
    let magnitude = value.abs();
    let mut buffer = ryu::Buffer::new();
    let shortest = buffer.format_finite(magnitude);
    let (mantissa, power) = shortest.split_once('e').unwrap_or((shortest, "0"));
    let power: i32 = power.parse().expect("an exponent is an integer");

    // The magnitude is `number / 10^scale * 10^exponent`.
    let digits = mantissa.bytes().filter(u8::is_ascii_digit);
    let mut number = digits.fold(0, |number, digit| number * 10 + u128::from(digit - b'0'));
    let mut scale = mantissa.split_once('.').map_or(0, |split| split.1.len() as i32) - power;
    let has_exponent = magnitude >= 1e15 || (magnitude <= 1e-8 && magnitude != 0.0);
    let exponent = if has_exponent { number.ilog10() as i32 - scale } else { 0 };
    scale += exponent;
    let kept = scale.min(decimals.max(0));
    let unit = 10_u128.pow((scale - kept) as u32);
    let twice_rest = number % unit * 2;
    number /= unit;
    number += u128::from(twice_rest > unit || (twice_rest == unit && number % 2 == 1));
    scale = kept;

    if value < 0.0 && number != 0 {
        out.push('-');
    }
    let text = format!("{number:0width$}", width = scale as usize + 1);
    let (whole, fraction) = text.split_at(text.len() - scale as usize);
    let fraction = fraction.trim_end_matches('0');
    out.extend([whole, if fraction.is_empty() { "" } else { "." }, fraction]);
    if has_exponent {
        out.push_str(&format!("e{exponent:+}"));
    }
}

/// Appends numbers with a separator between them.
pub(crate) fn put_all(values: impl IntoIterator<Item = f64>, separator: char, decimals: i32, out: &mut String) {
    for (index, value) in values.into_iter().enumerate() {
        if index > 0 {
            out.push(separator);
        }
        put(value, decimals, out);
    }
}
