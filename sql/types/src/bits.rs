//! bit and bit varying: strings of bits.

use std::cmp::Ordering;

use crate::error::{Result, SqlError, SqlState};

/// A string of bits, the first one highest in the first byte; spare bits at the end are zero.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct BitString {
    length: u32,
    bytes: Vec<u8>,
}

impl BitString {
    /// Of bytes that hold at least so many bits.
    pub fn new(length: u32, mut bytes: Vec<u8>) -> Self {
        bytes.resize(length.div_ceil(8) as usize, 0);
        if let Some(last) = bytes.last_mut()
            && !length.is_multiple_of(8)
        {
            *last &= 0xFF << (8 - length % 8);
        }
        Self { length, bytes }
    }

    /// From one bit after another.
    pub fn from_bits(bits: impl Iterator<Item = bool>) -> Self {
        let (mut length, mut bytes) = (0u32, Vec::new());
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

    /// Number of bits.
    pub fn len(&self) -> u32 {
        self.length
    }

    /// No bits?
    pub fn is_empty(&self) -> bool {
        self.length == 0
    }

    /// The bytes.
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

    /// A part of it, positions from 0; what lies outside is left out.
    #[must_use]
    pub fn part(&self, from: u32, to: u32) -> Self {
        Self::from_bits((from..to.min(self.length)).map(|at| self.get(at)))
    }

    /// `1010`, or hexadecimal digits after an `x`.
    pub fn parse(text: &str) -> Result<Self> {
        let invalid = |digit: char, what: &str| {
            SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, format!("\"{digit}\" is not a valid {what} digit"))
        };
        if let Some(digits) = text.strip_prefix(['x', 'X']) {
            let digits: Result<Vec<u32>> =
                digits.chars().map(|digit| digit.to_digit(16).ok_or_else(|| invalid(digit, "hexadecimal"))).collect();
            return Ok(Self::from_bits(
                digits?.iter().flat_map(|digit| (0..4).rev().map(move |at| digit >> at & 1 == 1)),
            ));
        }
        let bits: Result<Vec<bool>> = text
            .strip_prefix(['b', 'B'])
            .unwrap_or(text)
            .chars()
            .map(|digit| match digit {
                '0' => Ok(false),
                '1' => Ok(true),
                other => Err(invalid(other, "binary")),
            })
            .collect();
        Ok(Self::from_bits(bits?.into_iter()))
    }

    /// Appends `1010`.
    pub fn format(&self, out: &mut String) {
        self.bits().for_each(|bit| out.push(if bit { '1' } else { '0' }));
    }

    /// Fits it to `bit(n)` or, when `varying`, to `bit varying(n)`. An explicit cast cuts it or fills it with zeros.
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

    /// The lowest `length` bits of a number, its sign repeated on the left.
    pub fn from_integer(value: i64, length: u32) -> Self {
        Self::from_bits((0..length).rev().map(|at| value >> at.min(63) & 1 == 1))
    }

    /// The number that the bits are, if they are not more than `width`.
    pub fn to_integer(&self, width: u32) -> Option<u64> {
        (self.length <= width).then(|| self.bits().fold(0, |number, bit| number << 1 | u64::from(bit)))
    }
}

/// By bits, then by length.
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
