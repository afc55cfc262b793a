//! The decimal digits of integers, which are taken from a table two at a time.

use super::TextSink;

/// The number of digits of the largest `u128`, rounded up to whole pairs.
const MAX_DIGITS: usize = 40;

static PAIRS: [[u8; 2]; 100] = {
    let mut pairs = [[0; 2]; 100];
    let mut number = 0;
    while number < 100 {
        pairs[number as usize] = [b'0' + number / 10, b'0' + number % 10];
        number += 1;
    }
    pairs
};

/// The digits of an unsigned integer.
pub(crate) struct Digits {
    /// The digits, aligned to the right and preceded by zeros.
    bytes: [u8; MAX_DIGITS],
    start: usize,
}

impl Digits {
    #[inline]
    pub(crate) fn of(mut value: u128) -> Self {
        /// The digits that one division of 128 bits yields. Such a division is slow, so the rest is done in 64 bits.
        const STEP: u32 = 18;
        let mut digits = Self { bytes: [b'0'; MAX_DIGITS], start: MAX_DIGITS };
        let mut end = MAX_DIGITS;
        while value > u64::MAX.into() {
            digits.put_before(end, (value % 10u128.pow(STEP)) as u64);
            value /= 10u128.pow(STEP);
            end -= STEP as usize;
        }
        digits.put_before(end, value as u64);
        digits
    }

    #[inline]
    fn put_before(&mut self, mut end: usize, mut value: u64) {
        while value >= 100 {
            self.bytes[end - 2..end].copy_from_slice(&PAIRS[(value % 100) as usize]);
            value /= 100;
            end -= 2;
        }
        self.bytes[end - 2..end].copy_from_slice(&PAIRS[value as usize]);
        self.start = end - 2 + usize::from(value < 10);
    }

    /// Returns at least `width` digits, with leading zeros if necessary.
    #[inline]
    pub(crate) fn padded(&self, width: usize) -> &[u8] {
        &self.bytes[self.start.min(MAX_DIGITS - width)..]
    }
}

/// Appends an integer in decimal.
pub fn put_integer(value: i64, out: &mut impl TextSink) {
    if value < 0 {
        out.push('-');
    }
    out.push_ascii(Digits::of(value.unsigned_abs().into()).padded(1));
}

/// Appends an integer, with a leading zero if it is between 0 and 9.
#[inline]
pub(crate) fn put_two_digits(value: i64, out: &mut impl TextSink) {
    match value {
        0..100 => out.push_ascii(&PAIRS[value as usize]),
        _ => put_integer(value, out),
    }
}

/// Appends the number `digits` × 10^-`scale` without an exponent.
pub(crate) fn put_scaled(digits: &[u8], scale: i32, out: &mut impl TextSink) {
    let whole_digits = digits.len() as i32 - scale;
    if scale <= 0 {
        out.push_ascii(digits);
        (scale..0).for_each(|_| out.push('0'));
    } else if whole_digits <= 0 {
        out.push_str("0.");
        (whole_digits..0).for_each(|_| out.push('0'));
        out.push_ascii(digits);
    } else {
        let (whole, fraction) = digits.split_at(whole_digits as usize);
        out.push_ascii(whole);
        out.push('.');
        out.push_ascii(fraction);
    }
}
