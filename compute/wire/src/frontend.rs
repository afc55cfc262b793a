//! Frontend messages of protocol 3, decoded from one complete frame without copying.
//!
//! Every read is bounds-checked: a frame of any content gives a message or [`Malformed`], never a panic
//! and never an allocation larger than the frame. (The codec of the pgwire crate reads past a frame's
//! end, panics on short ones and replaces invalid UTF-8; hence this one.)

use alluvium_base::error::SqlError;
use alluvium_types::text::encoding::Encoding;

use crate::limits;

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

/// A client's message. Text and values borrow from the frame.
#[derive(Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Frontend<'a> {
    Query(&'a str),
    Parse {
        statement: &'a str,
        query: &'a str,
        parameter_types: Vec<u32>,
    },
    Bind(Bind<'a>),
    Describe {
        target: Target,
        name: &'a str,
    },
    Execute {
        portal: &'a str,
        max_rows: i32,
    },
    Close {
        target: Target,
        name: &'a str,
    },
    CopyData(&'a [u8]),
    CopyFail(&'a str),
    CopyDone,
    /// PasswordMessage, SASLInitialResponse or SASLResponse. The state of the exchange determines which it is.
    Password(&'a [u8]),
    Flush,
    Sync,
    Terminate,
    FunctionCall(FunctionCall<'a>),
}

/// A FunctionCall message.
#[derive(Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct FunctionCall<'a> {
    pub oid: u32,
    /// The formats of the arguments, interpreted like [`Bind::parameter_formats`].
    pub formats: Vec<Format>,
    pub arguments: Vec<Option<&'a [u8]>>,
    pub result_format: Format,
}

/// A Bind message.
#[derive(Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct Bind<'a> {
    pub portal: &'a str,
    pub statement: &'a str,
    /// The formats of the parameters. An empty list means text for all, and a single format applies to all. Otherwise
    /// there is one for each parameter.
    pub parameter_formats: Vec<Format>,
    pub parameters: Vec<Option<&'a [u8]>>,
    /// The formats of the result columns, interpreted like `parameter_formats`.
    pub result_formats: Vec<Format>,
}

/// The target of a message: a prepared statement or a portal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Target {
    Statement,
    Portal,
}

use alluvium_session::Format;
use alluvium_types::MAX_ROW_BYTES;

/// Longest body that a message of this type may have, bytes; checked before its frame is buffered.
pub fn longest_body_bytes(message_type: u8, authenticated: bool) -> usize {
    match message_type {
        _ if !authenticated => limits::AUTHENTICATION_MESSAGE_BYTES,
        b'Q' | b'P' | b'B' | b'd' | b'F' => limits::LARGE_MESSAGE_BYTES,
        _ => limits::SMALL_MESSAGE_BYTES,
    }
}

/// Searches the beginning of a Bind message for a value that is longer than any row may be, and returns its length.
/// Such a value is refused by its declared length, before it takes memory. The limit allows for a `bytea` being twice
/// as long in text form.
pub fn oversize_value(begun: &[u8]) -> Option<usize> {
    let mut fields = Fields { rest: begun };
    for _portal_and_statement in 0..2 {
        fields.text().ok()?;
    }
    let formats = fields.formats().ok()?;
    for number in 0..fields.count().ok()? {
        let Ok(length) = usize::try_from(fields.u32().ok()? as i32) else { continue };
        let format = formats.get(if formats.len() == 1 { 0 } else { number });
        let longest = if format == Some(&Format::Binary) { MAX_ROW_BYTES } else { 2 * MAX_ROW_BYTES + 2 };
        if length > longest {
            return Some(length);
        }
        fields.take(length).ok()?;
    }
    None
}

/// Decodes one frame: its type byte and its body (without the length).
pub fn decode(message_type: u8, body: &[u8]) -> Result<Frontend<'_>, Malformed> {
    let mut fields = Fields { rest: body };
    let message = match message_type {
        b'Q' => Frontend::Query(fields.text()?),
        b'P' => {
            let statement = fields.text()?;
            let query = fields.text()?;
            let count = fields.count()?;
            let parameter_types = (0..count).map(|_| fields.u32()).collect::<Result<_, _>>()?;
            Frontend::Parse { statement, query, parameter_types }
        }
        b'B' => {
            let portal = fields.text()?;
            let statement = fields.text()?;
            let parameter_formats = fields.formats()?;
            let count = fields.count()?;
            let parameters = (0..count).map(|_| fields.value()).collect::<Result<_, _>>()?;
            let result_formats = fields.formats()?;
            Frontend::Bind(Bind { portal, statement, parameter_formats, parameters, result_formats })
        }
        b'D' => Frontend::Describe { target: fields.target()?, name: fields.text()? },
        b'C' => Frontend::Close { target: fields.target()?, name: fields.text()? },
        b'E' => Frontend::Execute { portal: fields.text()?, max_rows: fields.u32()? as i32 },
        b'd' => return Ok(Frontend::CopyData(body)),
        b'p' => return Ok(Frontend::Password(body)),
        b'f' => Frontend::CopyFail(fields.text()?),
        b'F' => {
            let oid = fields.u32()?;
            let formats = fields.formats()?;
            let count = fields.count()?;
            let arguments = (0..count).map(|_| fields.value()).collect::<Result<_, _>>()?;
            Frontend::FunctionCall(FunctionCall { oid, formats, arguments, result_format: fields.format()? })
        }
        b'c' => Frontend::CopyDone,
        b'H' => Frontend::Flush,
        b'S' => Frontend::Sync,
        b'X' => Frontend::Terminate,
        unknown => return Err(Malformed::UnknownType(unknown)),
    };
    if fields.rest.is_empty() { Ok(message) } else { Err(Malformed::Trailing) }
}

/// A frame's body with its strings in UTF-8, if the client writes another encoding. Values of Bind and COPY are converted by
/// their types.
pub fn in_utf8(message_type: u8, body: &[u8], encoding: Encoding) -> Result<Option<Vec<u8>>, SqlError> {
    let (before, strings) = match message_type {
        b'Q' | b'E' | b'f' => (0, 1),
        b'P' | b'B' => (0, 2),
        b'D' | b'C' => (1, 1),
        _ => return Ok(None),
    };
    if !encoding.is_foreign() {
        return Ok(None);
    }
    let mut rest = body;
    let mut converted = Vec::with_capacity(body.len());
    converted.extend(rest.split_off(..before.min(rest.len())).unwrap_or_default());
    for _ in 0..strings {
        let end = rest.iter().position(|&byte| byte == 0).unwrap_or(rest.len());
        let text = rest.split_off(..end).unwrap_or_default();
        match encoding.decode(text)? {
            Some(text) => converted.extend(text.as_bytes()),
            None => return Ok(None),
        }
        converted.extend(rest.split_off(..rest.len().min(1)).unwrap_or_default());
    }
    converted.extend(rest);
    Ok(Some(converted))
}

/// Reads a frame's fields from the front.
pub struct Fields<'a> {
    pub rest: &'a [u8],
}

impl<'a> Fields<'a> {
    fn take(&mut self, bytes: usize) -> Result<&'a [u8], Malformed> {
        let (head, rest) = self.rest.split_at_checked(bytes).ok_or(Malformed::Short)?;
        self.rest = rest;
        Ok(head)
    }

    fn u16(&mut self) -> Result<u16, Malformed> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(Malformed::Short)?;
        self.rest = rest;
        Ok(u16::from_be_bytes(*head))
    }

    /// A big-endian 32-bit number.
    pub fn u32(&mut self) -> Result<u32, Malformed> {
        let (head, rest) = self.rest.split_first_chunk().ok_or(Malformed::Short)?;
        self.rest = rest;
        Ok(u32::from_be_bytes(*head))
    }

    /// A zero-terminated string.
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
    fn count(&mut self) -> Result<usize, Malformed> {
        let count = usize::from(self.u16()?);
        if count * 2 > self.rest.len() + 2 { Err(Malformed::Short) } else { Ok(count) }
    }

    fn formats(&mut self) -> Result<Vec<Format>, Malformed> {
        let count = self.count()?;
        let mut formats = Vec::with_capacity(count);
        for _ in 0..count {
            formats.push(self.format()?);
        }
        Ok(formats)
    }

    #[inline]
    fn format(&mut self) -> Result<Format, Malformed> {
        match self.u16()? {
            0 => Ok(Format::Text),
            1 => Ok(Format::Binary),
            _ => Err(Malformed::Invalid("unsupported format code")),
        }
    }

    fn value(&mut self) -> Result<Option<&'a [u8]>, Malformed> {
        match self.u32()? as i32 {
            -1 => Ok(None),
            length => {
                let length = usize::try_from(length).map_err(|_| Malformed::Invalid("invalid parameter length"))?;
                self.take(length).map(Some)
            }
        }
    }

    fn target(&mut self) -> Result<Target, Malformed> {
        match self.take(1)? {
            b"S" => Ok(Target::Statement),
            b"P" => Ok(Target::Portal),
            _ => Err(Malformed::Invalid("invalid DESCRIBE or CLOSE message subtype")),
        }
    }
}

/// Converts bytes to text. The error names the bytes that are not UTF-8, in PostgreSQL's wording.
pub fn utf8(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|error| {
        let start = error.valid_up_to();
        let length = error.error_len().unwrap_or(bytes.len() - start).min(4);
        let shown: Vec<_> = bytes[start..start + length].iter().map(|byte| format!("0x{byte:02x}")).collect();
        Malformed::NotUtf8(shown.join(" "))
    })
}
