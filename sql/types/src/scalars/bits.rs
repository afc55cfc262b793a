//! bit and bit varying: strings of bits.

use std::cmp::Ordering;

use alluvium_base::error::{Result, SqlError, SqlState};

/// The longest string, as in PostgreSQL. Tests would need gigabytes to pass it.
const MAX_BITS: u32 = if cfg!(test) { 1 << 17 } else { i32::MAX as u32 };

/// A string of bits, the first one highest in the first byte; spare bits at the end are zero.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BitString {
    length: u32,
    bytes: Vec<u8>,
}

impl BitString {
    /// Creates a bit string from bytes that hold at least `length` bits.
    pub fn new(length: u32, mut bytes: Vec<u8>) -> Self {
        bytes.resize(length.div_ceil(8) as usize, 0);
        if let Some(last) = bytes.last_mut()
            && !length.is_multiple_of(8)
        {
            *last &= 0xFF << (8 - length % 8);
        }
        Self { length, bytes }
    }

    /// Creates a bit string from a sequence of bits.
    pub fn from_bits(bits: impl Iterator<Item = bool>) -> Self {
        let mut length = 0u32;
        let mut bytes = Vec::new();
        for bit in bits {
            if length.is_multiple_of(8) {
                bytes.push(0);
            }
            if let (true, Some(last)) = (bit, bytes.last_mut()) {
                *last |= 0x80 >> (length % 8);
            }
            length += 1;
        }
        Self { length, bytes }
    }

    /// Creates a bit string like [`BitString::from_bits`], but polls for interrupts, so the input may be of any length.
    /// Fails with 54000 beyond 2³¹ bits.
    pub fn collect(mut bits: impl Iterator<Item = bool>) -> Result<Self> {
        const PIECE_BITS: usize = 1 << 16;
        let mut all = Self { length: 0, bytes: Vec::new() };
        while let piece @ Self { length: 1.., .. } = Self::from_bits(bits.by_ref().take(PIECE_BITS)) {
            alluvium_base::supervision::poll()?;
            all.length = Self::checked_length(all.length as usize + piece.length as usize)?;
            all.bytes.extend(piece.bytes);
        }
        Ok(all)
    }

    fn checked_length(bits: usize) -> Result<u32> {
        let too_long = || SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "bit string is too long");
        u32::try_from(bits).ok().filter(|bits| *bits <= MAX_BITS).ok_or_else(too_long)
    }

    /// Number of bits.
    pub fn len(&self) -> u32 {
        self.length
    }

    /// Returns whether the string has no bits.
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The bit at a position from 0.
    pub fn get(&self, at: u32) -> bool {
        self.bytes[at as usize / 8] & (0x80 >> (at % 8)) != 0
    }

    /// All bits.
    pub fn bits(&self) -> impl Iterator<Item = bool> + '_ {
        (0..self.length).map(|at| self.get(at))
    }

    /// Returns the substring between two 0-based positions. Positions outside the string are ignored.
    #[must_use]
    pub fn part(&self, from: u32, to: u32) -> Self {
        Self::from_bits((from..to.min(self.length)).map(|at| self.get(at)))
    }

    /// Parses binary digits such as `1010`, or hexadecimal digits after an `x`.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = |digit: char, what: &str| {
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("\"{digit}\" is not a valid {what} digit"))
        };
        let (digits, width, what) = match text.strip_prefix(['x', 'X']) {
            Some(digits) => (digits, 4, "hexadecimal"),
            None => (text.strip_prefix(['b', 'B']).unwrap_or(text), 1, "binary"),
        };
        let length = Self::checked_length(digits.len() * width)?;
        let mut bytes = vec![0; length.div_ceil(8) as usize];
        for (at, digit) in digits.char_indices() {
            alluvium_base::supervision::poll()?;
            let value = digit.to_digit(1 << width).ok_or_else(|| invalid(digit, what))?;
            let bit = at * width;
            bytes[bit / 8] |= (value as u8) << (8 - width - bit % 8);
        }
        Ok(Self { length, bytes })
    }

    /// Appends the bits as text, such as `1010`. Errors: see [`alluvium_base::memory::grow`].
    pub fn format(&self, out: &mut String) -> Result<()> {
        let _reserved = alluvium_base::memory::grow(out, self.length as usize)?;
        let mut bits = self.bits();
        for piece in alluvium_base::memory::pieces(&self.bytes) {
            out.extend(bits.by_ref().take(8 * piece?.len()).map(|bit| if bit { '1' } else { '0' }));
        }
        Ok(())
    }

    /// Coerces the string to `bit(n)` or, with `varying`, to `bit varying(n)`. An explicit cast truncates the string or
    /// pads it with zeros.
    pub fn fit(&self, wanted: u32, varying: bool, explicit: bool) -> Result<Self> {
        if self.length == wanted || varying && self.length < wanted {
            return Ok(self.clone());
        }
        if explicit {
            return Ok(Self::new(wanted, self.bytes.clone()));
        }
        Err(match varying {
            true => SqlError::new(
                SqlState::STRING_DATA_RIGHT_TRUNCATION,
                format!("bit string too long for type bit varying({wanted})"),
            ),
            false => SqlError::new(
                SqlState::STRING_DATA_LENGTH_MISMATCH,
                format!("bit string length {} does not match type bit({wanted})", self.length),
            ),
        })
    }

    /// Creates a bit string from the lowest `length` bits of a number, with sign extension.
    pub fn from_integer(value: i64, length: u32) -> Self {
        // Beyond 64 bits, whole bytes of the sign come first. They are written at once, because there can be millions.
        let sign_bytes = length.saturating_sub(i64::BITS) / 8;
        let rest = Self::from_bits((0..length - 8 * sign_bytes).rev().map(|at| value >> at.min(63) & 1 == 1));
        let mut bytes = vec![if value < 0 { 0xFF } else { 0 }; sign_bytes as usize];
        bytes.extend(rest.bytes);
        Self { length, bytes }
    }

    /// Converts the bits to an integer. Returns `None` if there are more than `width` bits.
    pub fn to_integer(&self, width: u32) -> Option<u64> {
        (self.length <= width).then(|| self.bits().fold(0, |number, bit| number << 1 | u64::from(bit)))
    }
}

/// Bit strings are ordered by their bits, and then by length.
impl Ord for BitString {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes.cmp(&other.bytes).then(self.length.cmp(&other.length))
    }
}

impl PartialOrd for BitString {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_string_beyond_the_limit_is_refused() {
        let of = |bits: u32| BitString::collect(std::iter::repeat_n(true, bits as usize));
        assert_eq!(of(MAX_BITS).map(|longest| longest.len()).ok(), Some(MAX_BITS));
        for bits in [MAX_BITS + 1, 10 * MAX_BITS] {
            assert!(of(bits).is_err_and(|error| error.state() == SqlState::PROGRAM_LIMIT_EXCEEDED));
        }
    }
}
