//! Variable-length integers and a bounds-checked input, shared by the record and batch formats.
//!
//! Integers are little-endian base 128: seven bits a byte, the high bit set on all but the last. A
//! `u64` takes at most ten bytes; anything longer or larger is refused.

/// The bytes end early or hold a value that the format does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot decode stored data: {0}")]
pub struct DecodeError(pub &'static str);

/// Appends `value`.
#[inline]
pub fn put_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value as u8 | 0x80);
        value >>= 7;
    }
    out.push(value as u8);
}

/// Writes `value` at offset `at` of `out`, and advances `at`. Returns `None` if there is no room.
#[inline(always)]
pub fn put_varint_at(out: &mut [u8], at: &mut usize, mut value: u64) -> Option<()> {
    while value >= 0x80 {
        *out.get_mut(*at)? = value as u8 | 0x80;
        *at += 1;
        value >>= 7;
    }
    *out.get_mut(*at)? = value as u8;
    *at += 1;
    Some(())
}

/// Appends a length and the bytes.
pub fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len() as u64);
    out.extend_from_slice(bytes);
}

/// The remaining bytes of an input being decoded. Every step is bounds-checked.
#[derive(Clone, Copy, Debug)]
pub struct Input<'a> {
    rest: &'a [u8],
}

impl<'a> Input<'a> {
    /// Starts at the first byte.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    /// Returns the bytes that have not been consumed.
    #[inline]
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// True at the end.
    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// The next `length` bytes.
    #[inline]
    pub fn take(&mut self, length: usize) -> Result<&'a [u8], DecodeError> {
        let (taken, rest) = self.rest.split_at_checked(length).ok_or(DecodeError("ends early"))?;
        self.rest = rest;
        Ok(taken)
    }

    /// The next byte.
    #[inline]
    pub fn byte(&mut self) -> Result<u8, DecodeError> {
        let (&first, rest) = self.rest.split_first().ok_or(DecodeError("ends early"))?;
        self.rest = rest;
        Ok(first)
    }

    /// The next integer.
    #[inline(always)]
    pub fn varint(&mut self) -> Result<u64, DecodeError> {
        // Most lengths, slots and distances.
        if let Some((&first, rest)) = self.rest.split_first().filter(|(first, _)| **first < 0x80) {
            self.rest = rest;
            return Ok(first.into());
        }
        self.long_varint()
    }

    fn long_varint(&mut self) -> Result<u64, DecodeError> {
        let mut value = 0_u64;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            if shift == 63 && byte > 1 {
                return Err(DecodeError("integer exceeds 64 bits"));
            }
            value |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError("integer exceeds 64 bits"))
    }

    /// The next integer, which must fit 16 bits.
    #[inline(always)]
    pub fn varint_u16(&mut self) -> Result<u16, DecodeError> {
        u16::try_from(self.varint()?).map_err(|_| DecodeError("integer exceeds 16 bits"))
    }

    /// A length and that many bytes.
    #[inline(always)]
    pub fn bytes(&mut self) -> Result<&'a [u8], DecodeError> {
        let length = usize::try_from(self.varint()?).map_err(|_| DecodeError("length exceeds memory"))?;
        self.take(length)
    }

    /// Four bytes, little-endian.
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        let bytes = self.take(4)?;
        Ok(u32::from_le_bytes(bytes.try_into().expect("four bytes were taken")))
    }

    /// Eight bytes, little-endian.
    pub fn u64(&mut self) -> Result<u64, DecodeError> {
        let bytes = self.take(8)?;
        Ok(u64::from_le_bytes(bytes.try_into().expect("eight bytes were taken")))
    }
}

#[cfg(test)]
mod tests {
    use super::{Input, put_varint};

    #[test]
    fn integers_of_every_length_come_back_whatever_follows() {
        for bits in 0..64 {
            for value in [1_u64 << bits, (1 << bits) - 1, u64::MAX >> bits] {
                for behind in [&[][..], &[0xFF], &[0x00; 9], &[0xFF; 9]] {
                    let mut bytes = Vec::new();
                    put_varint(&mut bytes, value);
                    let length = bytes.len();
                    bytes.extend_from_slice(behind);
                    let mut input = Input::new(&bytes);
                    assert_eq!(input.varint(), Ok(value));
                    assert_eq!(input.rest(), behind, "after {value}");
                    assert!(Input::new(&bytes[..length - 1]).varint().is_err(), "{value} cut off");
                }
            }
        }
    }

    #[test]
    fn more_than_64_bits_are_refused() {
        let too_long = [0xFF; 10];
        let too_large = [0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0x02];
        assert!(Input::new(&too_long).varint().is_err());
        assert!(Input::new(&too_large).varint().is_err());
    }
}
