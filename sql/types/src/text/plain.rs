//! Input of values in their usual spelling, from bytes straight into a row.
//!
//! Bulk input consists almost entirely of what output functions have printed. This module reads only such spellings, and reports no
//! errors. Everything else is left to [`parse`](super::parse), which defines the result.

use alluvium_storage::key::has_zero;

use crate::functions::ValueContext;
use crate::value::string::stored_str;
use crate::{BaseType, DataType, Datum, Numeric, Row, datetime};

/// The number of decimal digits that always fit into an `i64`.
const MAX_DIGITS: usize = 18;
/// The length of the longest text that is read here. A longer text may have to poll the interrupt.
const MAX_TEXT_BYTES: usize = 1024;

/// The value of each byte as a hexadecimal digit, or `u8::MAX`.
static HEX_VALUES: [u8; 256] = {
    let mut values = [u8::MAX; 256];
    let mut byte = 0;
    while byte < values.len() {
        if let Some(value) = (byte as u8 as char).to_digit(16) {
            values[byte] = value as u8;
        }
        byte += 1;
    }
    values
};

/// Appends the value that [`parse`](super::parse) would return, if the input has a common type and its usual spelling. Otherwise
/// returns false and leaves the row as it is.
pub fn push_plain(bytes: &[u8], data_type: &DataType, context: &ValueContext, row: &mut Row) -> bool {
    !data_type.array && try_push(bytes, data_type, context, row).is_some()
}

fn try_push(bytes: &[u8], data_type: &DataType, context: &ValueContext, row: &mut Row) -> Option<()> {
    let modifier = data_type.modifier;
    match data_type.base {
        BaseType::Text | BaseType::Varchar => {
            // The modifier is the number of characters plus 4, and a text has no more characters than bytes.
            let fits = bytes.len() <= MAX_TEXT_BYTES && (modifier < 0 || bytes.len() + 4 <= modifier as usize);
            if !fits || has_zero(bytes) {
                return None;
            }
            put(row, stored_str(bytes)?, |text| Datum::Text(text.into()));
        }
        BaseType::Numeric => put(row, decimal(bytes, modifier)?, Datum::Numeric),
        _ if modifier >= 0 => return None,
        BaseType::Int2 => put(row, integer(bytes)?.try_into().ok()?, Datum::Int2),
        BaseType::Int4 => put(row, integer(bytes)?.try_into().ok()?, Datum::Int4),
        BaseType::Int8 => put(row, integer(bytes)?, Datum::Int8),
        BaseType::Bool if matches!(bytes, b"t" | b"f") => put(row, bytes == b"t", Datum::Bool),
        BaseType::Uuid => put(row, uuid(bytes)?, Datum::Uuid),
        BaseType::Float8 => put(row, super::parse_float8(stored_str(bytes)?).ok()?, Datum::Float8),
        BaseType::Date => put(row, datetime::parse_date(stored_str(bytes)?, context).ok()?, Datum::Date),
        BaseType::Timestamp => put(row, datetime::parse_timestamp(stored_str(bytes)?, context).ok()?, Datum::Timestamp),
        BaseType::Timestamptz => {
            put(row, datetime::parse_timestamptz(stored_str(bytes)?, context).ok()?, Datum::Timestamptz);
        }
        _ => return None,
    }
    Some(())
}

/// Appends a datum that is made after the row has grown. The compiler can then build it in place, instead of copying it from the stack.
#[inline(always)]
fn put<T>(row: &mut Row, value: T, datum: impl FnOnce(T) -> Datum) {
    row.extend(std::iter::once_with(|| datum(value)));
}

/// Returns the sign as 1 or -1, and the bytes after it.
fn split_sign(bytes: &[u8]) -> (i64, &[u8]) {
    bytes.strip_prefix(b"-").map_or((1, bytes), |rest| (-1, rest))
}

/// Continues a number with more digits. The caller ensures that there are at most [`MAX_DIGITS`] in all.
fn with_digits(number: i64, digits: &[u8]) -> Option<i64> {
    digits
        .iter()
        .try_fold(number, |number, digit| digit.is_ascii_digit().then(|| number * 10 + i64::from(digit - b'0')))
}

fn integer(bytes: &[u8]) -> Option<i64> {
    let (sign, digits) = split_sign(bytes);
    if (1..=MAX_DIGITS).contains(&digits.len()) { Some(sign * with_digits(0, digits)?) } else { None }
}

/// Reads a decimal number that needs no rounding to fit the modifier.
fn decimal(bytes: &[u8], modifier: i32) -> Option<Numeric> {
    let (sign, digits) = split_sign(bytes);
    let point = digits.iter().position(|byte| *byte == b'.').unwrap_or(digits.len());
    let fraction = digits.get(point + 1..).unwrap_or_default();
    let (precision, scale) = match Numeric::precision_and_scale(modifier) {
        Some((precision, scale)) => (precision as usize, usize::try_from(scale).ok()?),
        None => (MAX_DIGITS, fraction.len()),
    };
    if point == 0 || fraction.len() > scale || point + scale > precision.min(MAX_DIGITS) {
        return None;
    }
    let mantissa =
        with_digits(with_digits(0, &digits[..point])?, fraction)? * 10_i64.pow((scale - fraction.len()) as u32);
    Some(Numeric::new((sign * mantissa).into(), scale as u16))
}

/// Reads a UUID with its four usual hyphens. Its digits are random, so a branch on their kind would often be mispredicted.
pub(super) fn uuid(bytes: &[u8]) -> Option<[u8; 16]> {
    let text: &[u8; 36] = bytes.try_into().ok()?;
    let mut uuid = [0; 16];
    let mut all_bits = 0;
    for (byte, at) in uuid.iter_mut().zip([0, 2, 4, 6, 9, 11, 14, 16, 19, 21, 24, 26, 28, 30, 32, 34]) {
        let high = HEX_VALUES[usize::from(text[at])];
        let low = HEX_VALUES[usize::from(text[at + 1])];
        all_bits |= high | low;
        *byte = high << 4 | low;
    }
    (all_bits < 16 && [8, 13, 18, 23].iter().all(|at| text[*at] == b'-')).then_some(uuid)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_input_agrees_with_the_input_functions() {
        let context = ValueContext::detached();
        for (base, modifier, usual) in [
            (BaseType::Int2, -1, "-32768"),
            (BaseType::Int4, -1, "2147483647"),
            (BaseType::Int8, -1, "999999999999999999"),
            (BaseType::Numeric, -1, "-0.00"),
            (BaseType::Numeric, -1, "999999999.999999990"),
            (BaseType::Numeric, Numeric::modifier(5, 2), "-999.99"),
            (BaseType::Numeric, Numeric::modifier(30, 17), "9"),
            (BaseType::Varchar, 3 + 4, "abc"),
            (BaseType::Text, -1, "some longer text"),
            (BaseType::Bool, -1, "t"),
            (BaseType::Float8, -1, "1.5"),
            (BaseType::Timestamptz, -1, "2025-01-31 10:00:00+00"),
        ] {
            let data_type = DataType { modifier, ..DataType::new(base) };
            let is_read = |text: &str| {
                let mut row = Row::new();
                let is_read = push_plain(text.as_bytes(), &data_type, &context, &mut row);
                let expected = is_read.then(|| crate::text::parse(text, data_type, &context).expect(text));
                assert_eq!(format!("{:?}", row.pop()), format!("{expected:?}"), "{text}");
                is_read
            };
            assert!(is_read(usual), "{usual}");
            for at in 0..usual.len() {
                for piece in ["", "0", "9", "-", ".", " ", "e", "f", "\0", "é"] {
                    is_read(&[&usual[..at], piece, &usual[at..]].concat());
                    is_read(&[&usual[..at], piece, &usual[at + 1..]].concat());
                }
            }
        }
    }

    #[test]
    fn every_byte_of_a_uuid_is_checked() {
        let text = *b"01234567-89ab-cdef-ABCD-EF0011223344";
        assert_eq!(uuid(&text), Some(0x0123_4567_89ab_cdef_abcd_ef00_1122_3344_u128.to_be_bytes()));
        for at in 0..text.len() {
            let mut damaged = text;
            damaged[at] = b'g';
            assert_eq!(uuid(&damaged), None);
        }
    }
}
