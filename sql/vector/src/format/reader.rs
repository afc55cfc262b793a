//! Fields of stored values: numbers in LEB128, and prefixes.

use super::Prefix;

/// Appends a number in groups of seven bits, the lowest first.
pub(super) fn put_number(out: &mut Vec<u8>, number: impl TryInto<u64>) {
    let mut rest: u64 = number.try_into().ok().expect("stored numbers are unsigned");
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// A reader over the remaining bytes of a stored value.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    #[inline(always)]
    pub(super) fn byte(&mut self) -> Option<u8> {
        self.0.split_off_first().copied()
    }

    #[inline(always)]
    pub(super) fn bytes(&mut self, count: usize) -> Option<&'a [u8]> {
        self.0.split_off(..count)
    }

    #[inline(always)]
    pub(super) fn number<T: TryFrom<u64>>(&mut self) -> Option<T> {
        let mut number = 0;
        let mut shift = 0;
        loop {
            let byte = self.byte()?;
            if shift == 63 && byte > 1 {
                return None;
            }
            number |= u64::from(byte & 0x7F) << shift;
            if byte < 0x80 {
                return number.try_into().ok();
            }
            shift += 7;
        }
    }

    /// Reads a number as keys store it: four bytes, big-endian.
    pub(super) fn ordered(&mut self) -> Option<u32> {
        Some(u32::from_be_bytes(self.bytes(4)?.try_into().ok()?))
    }

    /// Reads a prefix (the encoded leading columns) in its stored form.
    pub(super) fn prefix(&mut self) -> Option<&'a [u8]> {
        self.bytes(Prefix::stored_bytes(*self.0.first()?)?)
    }

    /// Returns `value` if all input has been consumed.
    pub(super) fn end<T>(self, value: T) -> Option<T> {
        self.0.is_empty().then_some(value)
    }
}
