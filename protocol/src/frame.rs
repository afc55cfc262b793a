//! The frames of protocol 3: a type, a length and fields.
//!
//! Every read is bounds-checked, so a frame of any content gives its fields or [`Malformed`], and never a panic.

use bytes::{Buf, BufMut};

/// Appends a message: type byte, length, and whatever `body` appends.
pub fn message(out: &mut Vec<u8>, message_type: u8, body: impl FnOnce(&mut Vec<u8>)) {
    out.put_u8(message_type);
    let length_at = out.len();
    out.put_u32(0);
    body(out);
    finish(out, length_at);
}

/// Fills in the length of the message whose length field stands at `length_at`.
#[inline]
pub fn finish(out: &mut [u8], length_at: usize) {
    let length = u32::try_from(out.len() - length_at).expect("limits keep messages below 4 GiB");
    out[length_at..length_at + 4].copy_from_slice(&length.to_be_bytes());
}

/// Appends a zero-terminated string.
#[inline]
pub fn text(out: &mut Vec<u8>, text: &[u8]) {
    // A zero byte would end the field early and shift all that follows.
    out.extend(text.iter().map(|byte| if *byte == 0 { b' ' } else { *byte }));
    out.put_u8(0);
}

/// A malformed frame; the session ends with 08P01 (or 22021 for text that is not UTF-8).
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// The frame ends inside a field.
    #[error("insufficient data left in message")]
    Short,
    /// Bytes remain after the last field.
    #[error("invalid message format")]
    Trailing,
    /// A string has no terminating zero byte.
    #[error("invalid string in message")]
    Unterminated,
    /// A count or length that no valid message has.
    #[error("{0}")]
    Invalid(&'static str),
    /// An unknown message type.
    #[error("invalid frontend message type {0}")]
    UnknownType(u8),
    /// Text that is not valid UTF-8. Holds the first offending bytes.
    #[error("invalid byte sequence for encoding \"UTF8\": {0}")]
    NotUtf8(String),
}

/// Reads a frame's fields from the front.
pub struct Fields<'a> {
    /// The bytes that have not been read.
    pub rest: &'a [u8],
}

impl<'a> Fields<'a> {
    /// The next `bytes` bytes.
    #[inline]
    pub fn take(&mut self, bytes: usize) -> Result<&'a [u8], Malformed> {
        let (head, rest) = self.rest.split_at_checked(bytes).ok_or(Malformed::Short)?;
        self.rest = rest;
        Ok(head)
    }

    /// A big-endian 16-bit number.
    #[inline]
    pub fn u16(&mut self) -> Result<u16, Malformed> {
        self.rest.try_get_u16().map_err(|_| Malformed::Short)
    }

    /// A big-endian 32-bit number.
    #[inline]
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        self.rest.try_get_u32().map_err(|_| Malformed::Short)
    }

    /// A zero-terminated string.
    #[inline]
    pub fn text(&mut self) -> Result<&'a str, Malformed> {
        // Most portal names are empty.
        if let [0, rest @ ..] = self.rest {
            self.rest = rest;
            return Ok("");
        }
        let text = self.take(memchr::memchr(0, self.rest).ok_or(Malformed::Unterminated)?)?;
        self.take(1)?;
        utf8(text)
    }

    /// Reads an element count. Each element takes at least two bytes, so a count that cannot fit in the frame is
    /// refused.
    #[inline]
    pub fn count(&mut self) -> Result<usize, Malformed> {
        let count = usize::from(self.u16()?);
        if count * 2 > self.rest.len() + 2 { Err(Malformed::Short) } else { Ok(count) }
    }

    /// A value that follows its length. `None` stands for NULL.
    #[inline]
    pub fn value(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        match self.u32()? as i32 {
            -1 => Ok(None),
            length => {
                let length = usize::try_from(length).map_err(|_| Malformed::Invalid("invalid parameter length"))?;
                self.take(length).map(Some)
            }
        }
    }
}

/// Converts bytes to text. The error names the bytes that are not UTF-8, in PostgreSQL's wording.
#[inline]
fn utf8(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|error| {
        let start = error.valid_up_to();
        let length = error.error_len().unwrap_or(bytes.len() - start).min(4);
        let shown: Vec<_> = bytes[start..start + length].iter().map(|byte| format!("0x{byte:02x}")).collect();
        Malformed::NotUtf8(shown.join(" "))
    })
}
