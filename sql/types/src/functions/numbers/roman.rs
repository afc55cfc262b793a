//! Roman numerals in their standard form, for the pattern RN of `to_char` and `to_number`.

/// The length of the longest numeral, which is that of 3888.
pub(super) const MAX_LENGTH: usize = 15;

#[rustfmt::skip]
const DIGITS: [(&str, i64); 13] = [
    ("M", 1_000), ("CM", 900), ("D", 500), ("CD", 400), ("C", 100), ("XC", 90), ("L", 50), ("XL", 40),
    ("X", 10), ("IX", 9), ("V", 5), ("IV", 4), ("I", 1),
];

/// Returns the numeral of a number in upper case. Only the numbers from 1 to 3999 have one.
pub(super) fn format(mut number: i64) -> Option<String> {
    if !(1..=3_999).contains(&number) {
        return None;
    }
    let mut numeral = String::new();
    for (digit, worth) in DIGITS {
        while number >= worth {
            numeral.push_str(digit);
            number -= worth;
        }
    }
    Some(numeral)
}

/// Returns the value of the numeral that a text begins with, in either case. Returns `None` unless it has the standard form.
pub(super) fn parse(text: &str) -> Option<i64> {
    let letters = text.trim_ascii_start().chars().map(|letter| letter.to_ascii_uppercase());
    let numeral: String = letters.take_while(|letter| "IVXLCDM".contains(*letter)).take(MAX_LENGTH).collect();
    let mut rest = numeral.as_str();
    let mut number = 0;
    for (digit, worth) in DIGITS {
        while let Some(after) = rest.strip_prefix(digit) {
            number += worth;
            rest = after;
        }
    }
    (format(number)? == numeral).then_some(number)
}
