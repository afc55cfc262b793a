//! The messages of a session's client, decoded from one complete frame without copying.
//!
//! Every read is bounds-checked: a frame of any content gives a message or [`Malformed`], never a panic
//! and never an allocation larger than the frame. (The codec of the pgwire crate reads past a frame's
//! end, panics on short ones and replaces invalid UTF-8; hence this one.)

use alluvium_base::error::SqlError;
use alluvium_protocol::frame::{Fields, Malformed};
use alluvium_protocol::limits::AUTHENTICATION_MESSAGE_BYTES;
use alluvium_session::Format;
use alluvium_types::MAX_ROW_BYTES;
use alluvium_types::text::encoding::Encoding;

use crate::limits;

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

/// Longest body that a message of this type may have, bytes; checked before its frame is buffered.
pub fn longest_body_bytes(message_type: u8, authenticated: bool) -> usize {
    match message_type {
        _ if !authenticated => AUTHENTICATION_MESSAGE_BYTES,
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
    let formats = read_formats(&mut fields).ok()?;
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
            let parameter_formats = read_formats(&mut fields)?;
            let count = fields.count()?;
            let parameters = (0..count).map(|_| fields.value()).collect::<Result<_, _>>()?;
            let result_formats = read_formats(&mut fields)?;
            Frontend::Bind(Bind { portal, statement, parameter_formats, parameters, result_formats })
        }
        b'D' => Frontend::Describe { target: read_target(&mut fields)?, name: fields.text()? },
        b'C' => Frontend::Close { target: read_target(&mut fields)?, name: fields.text()? },
        b'E' => Frontend::Execute { portal: fields.text()?, max_rows: fields.u32()? as i32 },
        b'd' => return Ok(Frontend::CopyData(body)),
        b'p' => return Ok(Frontend::Password(body)),
        b'f' => Frontend::CopyFail(fields.text()?),
        b'F' => {
            let oid = fields.u32()?;
            let formats = read_formats(&mut fields)?;
            let count = fields.count()?;
            let arguments = (0..count).map(|_| fields.value()).collect::<Result<_, _>>()?;
            Frontend::FunctionCall(FunctionCall { oid, formats, arguments, result_format: read_format(&mut fields)? })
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

fn read_formats(fields: &mut Fields<'_>) -> Result<Vec<Format>, Malformed> {
    let count = fields.count()?;
    let mut formats = Vec::with_capacity(count);
    for _ in 0..count {
        formats.push(read_format(fields)?);
    }
    Ok(formats)
}

#[inline]
fn read_format(fields: &mut Fields<'_>) -> Result<Format, Malformed> {
    match fields.u16()? {
        0 => Ok(Format::Text),
        1 => Ok(Format::Binary),
        _ => Err(Malformed::Invalid("unsupported format code")),
    }
}

fn read_target(fields: &mut Fields<'_>) -> Result<Target, Malformed> {
    match fields.take(1)? {
        b"S" => Ok(Target::Statement),
        b"P" => Ok(Target::Portal),
        _ => Err(Malformed::Invalid("invalid DESCRIBE or CLOSE message subtype")),
    }
}
