//! The decimal digits of integers. They are computed in a register eight at a time, or taken from a table two at a time.

use super::TextSink;

/// The number of digits of the largest `u128`, rounded up to whole pairs.
const MAX_DIGITS: usize = 40;

/// The number of digits that fit in a word.
const WORD_DIGITS: usize = 8;
/// The smallest number with more digits than a word holds.
const WORD_LIMIT: u64 = 10u64.pow(WORD_DIGITS as u32);
const ZEROS: u64 = u64::from_le_bytes([b'0'; WORD_DIGITS]);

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
    put_unsigned(value.unsigned_abs(), out);
}

fn put_unsigned(value: u64, out: &mut impl TextSink) {
    if value >= WORD_LIMIT {
        put_unsigned(value / WORD_LIMIT, out);
        return put_last(word_of(value % WORD_LIMIT), WORD_DIGITS, out);
    }
    let word = word_of(value);
    let leading_zeros = word.trailing_zeros() as usize / 8;
    put_last(word, (WORD_DIGITS - leading_zeros).max(1), out);
}

/// Returns the digits of a number below [`WORD_LIMIT`], one in each byte, with the first digit in the lowest byte.
#[inline(always)]
fn word_of(value: u64) -> u64 {
    // Each stage divides all parts of the word at once, by multiplying them with a reciprocal that is exact in their range.
    let fours = (value / 10_000) | ((value % 10_000) << 32);
    let hundreds = ((fours * 10_486) >> 20) & 0x0000_007F_0000_007F;
    let pairs = hundreds | ((fours - 100 * hundreds) << 16);
    let tens = ((pairs * 103) >> 10) & 0x000F_000F_000F_000F;
    tens | ((pairs - 10 * tens) << 8)
}

/// Appends the last `count` digits of a result of [`word_of`]. `count` is at least 1.
#[inline(always)]
fn put_last(word: u64, count: usize, out: &mut impl TextSink) {
    out.push_word((word | ZEROS) >> (8 * (WORD_DIGITS - count)), count);
}

/// Appends the number `magnitude` × 10^-`scale` with `scale` fractional digits.
pub(crate) fn put_decimal(magnitude: u128, scale: u16, out: &mut impl TextSink) {
    match (u64::try_from(magnitude), usize::from(scale)) {
        (Ok(magnitude), 0) => put_unsigned(magnitude, out),
        (Ok(magnitude), count @ 1..=WORD_DIGITS) => {
            let unit = 10u64.pow(scale.into());
            put_unsigned(magnitude / unit, out);
            out.push('.');
            put_last(word_of(magnitude % unit), count, out);
        }
        _ => put_scaled(Digits::of(magnitude).padded(1), scale.into(), out),
    }
}

/// Appends three fields as [`put_two_digits`] does, with a separator between them.
#[inline(always)]
pub(crate) fn put_three_fields(fields: [i64; 3], separator: u8, out: &mut impl TextSink) {
    if let [first @ 0..100, second @ 0..100, third @ 0..100] = fields {
        let pair = |field: i64| u64::from(u16::from_le_bytes(PAIRS[field as usize]));
        let separators = u64::from_le_bytes([0, 0, separator, 0, 0, separator, 0, 0]);
        return out.push_word(pair(first) | pair(second) << 24 | pair(third) << 48 | separators, WORD_DIGITS);
    }
    put_two_digits(fields[0], out);
    for field in &fields[1..] {
        out.push_ascii(&[separator]);
        put_two_digits(*field, out);
    }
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
