//! The framing of packets (RFC 4880, section 4), and the fields within them.

use std::borrow::Cow;

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};

use super::corrupt;

/// The kinds of packets (section 4.3).
pub(super) mod tag {
    pub const PUBLIC_SESSION_KEY: u8 = 1;
    pub const SIGNATURE: u8 = 2;
    pub const PASSWORD_SESSION_KEY: u8 = 3;
    pub const SECRET_KEY: u8 = 5;
    pub const PUBLIC_KEY: u8 = 6;
    pub const SECRET_SUBKEY: u8 = 7;
    pub const COMPRESSED: u8 = 8;
    pub const DATA: u8 = 9;
    pub const MARKER: u8 = 10;
    pub const LITERAL: u8 = 11;
    pub const TRUST: u8 = 12;
    pub const USER_ID: u8 = 13;
    pub const PUBLIC_SUBKEY: u8 = 14;
    pub const USER_ATTRIBUTE: u8 = 17;
    pub const PROTECTED_DATA: u8 = 18;
    /// The private packet tag that GnuPG uses for comments.
    pub const PRIVATE: u8 = 61;
}

pub(super) struct Packet<'a> {
    pub tag: u8,
    pub body: Cow<'a, [u8]>,
}

/// A reader over the remaining bytes of OpenPGP data. Each method fails with [`corrupt`] if the data ends early.
pub(super) struct Reader<'a>(pub &'a [u8]);

impl<'a> Reader<'a> {
    pub fn take(&mut self, count: usize) -> Result<&'a [u8]> {
        self.0.split_off(..count).ok_or_else(corrupt)
    }

    pub fn byte(&mut self) -> Result<u8> {
        Ok(self.take(1)?[0])
    }

    /// Reads a big-endian number of `bytes` bytes.
    pub fn number(&mut self, bytes: usize) -> Result<usize> {
        Ok(self.take(bytes)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads a multiprecision integer (section 3.2), big-endian and without leading zeros.
    pub fn integer(&mut self) -> Result<&'a [u8]> {
        let bits = self.number(2)?;
        self.take(bits.div_ceil(8)).map(significant)
    }

    /// Reads the next packet, in the old or the new format.
    pub fn packet(&mut self) -> Result<Option<Packet<'a>>> {
        supervision::poll()?;
        let Some(&first) = self.0.split_off_first() else { return Ok(None) };
        match first >> 6 {
            0b11 => Ok(Some(Packet { tag: first & 0x3f, body: self.body()? })),
            0b10 => {
                let length = if first & 3 == 3 { self.0.len() } else { self.number(1 << (first & 3))? };
                Ok(Some(Packet { tag: first >> 2 & 0xf, body: self.take(length)?.into() }))
            }
            _ => Err(corrupt()),
        }
    }

    /// Reads a packet body in the new format, and joins its partial bodies.
    fn body(&mut self) -> Result<Cow<'a, [u8]>> {
        let mut joined = Vec::new();
        loop {
            let (length, is_last) = match usize::from(self.byte()?) {
                short @ ..192 => (short, true),
                high @ 192..224 => (((high - 192) << 8) + self.number(1)? + 192, true),
                255 => (self.number(4)?, true),
                partial => (1 << (partial & 0x1f), false),
            };
            let part = self.take(length)?;
            if is_last && joined.is_empty() {
                return Ok(part.into());
            }
            append(&mut joined, part)?;
            if is_last {
                return Ok(joined.into());
            }
        }
    }
}

pub(super) fn significant(integer: &[u8]) -> &[u8] {
    &integer[integer.iter().take_while(|byte| **byte == 0).count()..]
}

/// Appends bytes within the limit of memory.
pub(super) fn append(out: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
    let _reserved = memory::grow(out, bytes.len())?;
    out.extend_from_slice(bytes);
    Ok(())
}

/// Appends a packet in the new format. A long body is written in parts, since PostgreSQL refuses a length beyond 16 MB.
pub(super) fn write(tag: u8, body: &[u8], out: &mut Vec<u8>) -> Result<()> {
    const PART_POWER: u8 = 16;
    out.push(0xc0 | tag);
    let (parts, last) = body.as_chunks::<{ 1 << PART_POWER }>();
    for part in parts {
        out.push(0xe0 | PART_POWER);
        append(out, part)?;
    }
    match last.len() {
        short @ ..192 => out.push(short as u8),
        medium @ 192..8384 => out.extend((medium as u16 - 192 + 0xc000).to_be_bytes()),
        long => out.extend([0xff].into_iter().chain((long as u32).to_be_bytes())),
    }
    append(out, last)
}

/// Appends a multiprecision integer.
pub(super) fn write_integer(integer: &[u8], out: &mut Vec<u8>) {
    let integer = significant(integer);
    out.extend((bits(integer) as u16).to_be_bytes());
    out.extend_from_slice(integer);
}

/// Returns the bit length of an integer without leading zeros.
pub(super) fn bits(integer: &[u8]) -> usize {
    integer.first().map_or(0, |first| 8 * integer.len() - first.leading_zeros() as usize)
}
