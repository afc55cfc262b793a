//! Thrift's compact protocol, in which the footer and the headers of pages are written.
//!
//! The reader allocates nothing for a declared count, and checks the type of each field that it reads. The decoder of the Parquet
//! library does neither, so a check of the bytes could not tell what that decoder would make of them.

use alluvium_base::error::Result;
use alluvium_base::{memory, supervision};
use bytes::{Buf, Bytes};

use super::super::download::Download;
use super::invalid;

/// The number of bytes that are read between two polls for interrupts.
const POLL_BYTES: usize = 64 << 10;
/// The deepest nesting of a value that is skipped.
pub(super) const MAX_SKIPPED_DEPTH: usize = 32;

const TRUE: u8 = 1;
const FALSE: u8 = 2;
const BYTE: u8 = 3;
const I16: u8 = 4;
const I32: u8 = 5;
const I64: u8 = 6;
const DOUBLE: u8 = 7;
const BINARY: u8 = 8;
const LIST: u8 = 9;
const SET: u8 = 10;
const MAP: u8 = 11;
const STRUCT: u8 = 12;
const UUID: u8 = 13;

/// The type of the value that comes next. It is used up by reading or skipping that value.
pub(super) struct Kind(u8);

impl Kind {
    /// The Thrift type of a Parquet footer or page header, which is a struct.
    pub(super) const MESSAGE: Kind = Kind(STRUCT);
}

/// A Thrift reader at a position in a download. Each method fails with 22P04 at the end of the input.
pub(super) struct Reader<'a> {
    download: &'a mut Download,
    at: u64,
    /// The bytes from `at` on that have been fetched.
    buffer: Bytes,
}

/// The value of a field that the format requires.
pub(super) fn required<T>(value: Option<T>, name: &str) -> Result<T> {
    value.ok_or_else(|| invalid(format!("The field \"{name}\" is missing.")))
}

/// Returns the variant of a Parquet enumeration that has this number.
pub(super) fn variant<T: Copy>(variants: &[T], number_of: fn(T) -> i32, number: i32) -> Result<T> {
    let found = variants.iter().copied().find(|variant| number_of(*variant) == number);
    found.ok_or_else(|| invalid(format!("An enumeration has no value {number}.")))
}

/// An unsigned integer of seven bits in each byte, lowest first.
pub(super) fn varint(mut next_byte: impl FnMut() -> Result<u8>) -> Result<u64> {
    let mut value = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = next_byte()?;
        value |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    Err(invalid("An integer has more than ten bytes."))
}

/// The signed integer that a [`varint`] stands for.
pub(super) fn zigzag(value: u64) -> i64 {
    (value >> 1).cast_signed() ^ -(value & 1).cast_signed()
}

fn expect(is_expected: bool) -> Result<()> {
    if is_expected { Ok(()) } else { Err(invalid("A field of the metadata has the wrong type.")) }
}

impl<'a> Reader<'a> {
    pub(super) fn new(download: &'a mut Download, at: u64) -> Self {
        Self { download, at, buffer: Bytes::new() }
    }

    /// The position in the file.
    pub(super) fn position(&self) -> u64 {
        self.at
    }

    fn byte(&mut self) -> Result<u8> {
        if self.buffer.is_empty() {
            supervision::poll()?;
            self.buffer = self.download.some(self.at, POLL_BYTES)?;
        }
        let byte = self.buffer.try_get_u8().map_err(|_| invalid("The metadata ends early."))?;
        self.at += 1;
        Ok(byte)
    }

    /// Skips bytes. A position beyond the end is detected by the next read, which always follows, because a struct ends
    /// with a stop byte.
    fn advance(&mut self, bytes: usize) {
        self.buffer.advance(bytes.min(self.buffer.len()));
        self.at += bytes as u64;
    }

    fn length(&mut self) -> Result<usize> {
        let length = i32::try_from(varint(|| self.byte())?).map_err(|_| invalid("A length is out of range."))?;
        Ok(length as usize)
    }

    pub(super) fn boolean(&mut self, kind: Kind) -> Result<bool> {
        expect(matches!(kind.0, TRUE | FALSE)).map(|()| kind.0 == TRUE)
    }

    /// An integer of any width, which must fit `T`.
    pub(super) fn integer<T: TryFrom<i64>>(&mut self, kind: Kind) -> Result<T> {
        expect(matches!(kind.0, BYTE | I16 | I32 | I64))?;
        let value = if kind.0 == BYTE { self.byte()?.cast_signed().into() } else { zigzag(varint(|| self.byte())?) };
        T::try_from(value).map_err(|_| invalid(format!("The number {value} in the metadata is out of range.")))
    }

    pub(super) fn text(&mut self, kind: Kind) -> Result<String> {
        expect(kind.0 == BINARY)?;
        let length = self.length()?;
        let bytes = self.download.exactly(self.at, length)?.ok_or_else(|| invalid("The metadata ends early."))?;
        self.advance(length);
        let _reserved = memory::reserve(length)?;
        Ok(std::str::from_utf8(&bytes).map_err(invalid)?.to_owned())
    }

    /// Calls `read` with the number and the kind of each field of a struct.
    pub(super) fn fields(
        &mut self,
        kind: Kind,
        mut read: impl FnMut(&mut Self, i16, Kind) -> Result<()>,
    ) -> Result<()> {
        expect(kind.0 == STRUCT)?;
        let mut number = 0_i16;
        loop {
            let header = self.byte()?;
            if header & 0xf == 0 {
                return Ok(());
            }
            number = match header >> 4 {
                0 => self.integer(Kind(I16))?,
                delta => number.saturating_add(delta.into()),
            };
            read(self, number, Kind(header & 0xf))?;
        }
    }

    /// Calls `read` for each item of a list.
    pub(super) fn items(&mut self, kind: Kind, mut read: impl FnMut(&mut Self, Kind) -> Result<()>) -> Result<()> {
        expect(matches!(kind.0, LIST | SET))?;
        let header = self.byte()?;
        let count = if header >> 4 == 0xf { self.length()? } else { usize::from(header >> 4) };
        (0..count).try_for_each(|_| self.item(header & 0xf, &mut read))
    }

    /// Reads an item of a collection. Each item takes at least one byte, so the input bounds the work whatever count is
    /// declared.
    fn item(&mut self, kind: u8, read: &mut dyn FnMut(&mut Self, Kind) -> Result<()>) -> Result<()> {
        supervision::poll()?;
        match kind {
            TRUE | FALSE => {
                let truth = if self.byte()? == TRUE { TRUE } else { FALSE };
                read(self, Kind(truth))
            }
            _ => read(self, Kind(kind)),
        }
    }

    pub(super) fn skip(&mut self, kind: Kind) -> Result<()> {
        self.skip_within(kind, MAX_SKIPPED_DEPTH)
    }

    fn skip_within(&mut self, kind: Kind, depth: usize) -> Result<()> {
        let depth = depth.checked_sub(1).ok_or_else(|| invalid("The metadata is nested too deeply."))?;
        let mut skip_part = |reader: &mut Self, kind| reader.skip_within(kind, depth);
        match kind.0 {
            TRUE | FALSE => Ok(()),
            BYTE | I16 | I32 | I64 => self.integer::<i64>(kind).map(drop),
            DOUBLE | UUID => {
                // The last byte is read, so that a list of them ends with the input.
                self.advance(if kind.0 == DOUBLE { 7 } else { 15 });
                self.byte().map(drop)
            }
            BINARY => self.length().map(|length| self.advance(length)),
            LIST | SET => self.items(kind, skip_part),
            MAP => {
                let count = self.length()?;
                let kinds = if count > 0 { self.byte()? } else { 0 };
                (0..count).try_for_each(|_| {
                    self.item(kinds >> 4, &mut skip_part)?;
                    self.item(kinds & 0xf, &mut skip_part)
                })
            }
            STRUCT => self.fields(kind, |reader, _, kind| skip_part(reader, kind)),
            _ => expect(false),
        }
    }
}
