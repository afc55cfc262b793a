//! Messages from a server.

use alluvium_base::error::{Result, SqlError, SqlState};
use bytes::{Buf, Bytes, BytesMut};

/// The bytes of a message's type and length.
const HEADER_BYTES: usize = 5;

/// A message: its type and its body.
pub(super) type Frame = (u8, Bytes);

/// Returns the error 08P01 for a protocol violation.
pub fn violation(reason: impl std::fmt::Display) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, format!("invalid response from the remote server: {reason}"))
}

pub(super) fn unexpected(tag: u8) -> SqlError {
    violation(format_args!("unexpected message type \"{}\"", tag.escape_ascii()))
}

pub(super) fn too_large(subject: &str, max_bytes: usize) -> SqlError {
    let message = format!("{subject} from the remote server exceeds the limit of {max_bytes} bytes");
    SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message)
}

/// Takes the first message from a buffer, if it is complete.
pub(super) fn split_frame(input: &mut BytesMut, max_bytes: usize) -> Result<Option<Frame>> {
    let Some(&[tag, a, b, c, d]) = input.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    let length = length.checked_sub(4).ok_or_else(|| violation("invalid message length"))?;
    if length > max_bytes {
        return Err(too_large("a message", max_bytes));
    }
    if input.len() < HEADER_BYTES + length {
        return Ok(None);
    }
    input.advance(HEADER_BYTES);
    let body = input.split_to(length).freeze();
    if length >= alluvium_base::memory::LARGE_BYTES {
        // The large allocation is freed with the message.
        *input = BytesMut::from(&input[..]);
    }
    Ok(Some((tag, body)))
}

/// The bodies of the complete CopyData messages with which a buffer begins.
pub fn copy_data(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (&[tag, a, b, c, d], rest) = input.split_first_chunk::<HEADER_BYTES>()?;
        let (body, rest) = rest.split_at_checked((u32::from_be_bytes([a, b, c, d]) as usize).checked_sub(4)?)?;
        input = rest;
        (tag == b'd').then_some(body)
    })
}

/// The error of an ErrorResponse.
pub(super) fn error(body: &[u8]) -> SqlError {
    let field = |kind: u8| {
        body.split(|byte| *byte == 0)
            .find(|field| field.first() == Some(&kind))
            .map(|field| String::from_utf8_lossy(&field[1..]))
    };
    let (Some(code), Some(message)) = (field(b'C').filter(|code| SqlState::is_code(code)), field(b'M')) else {
        return violation("an error has no SQLSTATE or no message");
    };
    let mut error = SqlError::new(SqlState::new(&code), message);
    if let Some(detail) = field(b'D') {
        error = error.with_detail(detail);
    }
    if let Some(hint) = field(b'H') {
        error = error.with_hint(hint);
    }
    if let Some(context) = field(b'W') {
        error = error.with_context(context);
    }
    error
}

/// A row of a result, as text; `None` is NULL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row(pub Vec<Option<String>>);

impl Row {
    /// The row of a DataRow.
    pub(super) fn decode(mut body: &[u8]) -> Option<Self> {
        let mut values = Vec::new();
        for _ in 0..body.try_get_u16().ok()? {
            values.push(match body.try_get_i32().ok()? {
                -1 => None,
                length => {
                    let (value, rest) = body.split_at_checked(usize::try_from(length).ok()?)?;
                    body = rest;
                    Some(str::from_utf8(value).ok().filter(|text| !text.contains('\0'))?.to_owned())
                }
            });
        }
        body.is_empty().then_some(Self(values))
    }

    /// A value that may be NULL. 08P01 if there is no such column.
    pub fn optional(&self, column: usize) -> Result<Option<&str>> {
        self.0.get(column).map(Option::as_deref).ok_or_else(|| violation("a row has too few columns"))
    }

    /// Returns the value of a column. Fails with 08P01 for NULL.
    pub fn text(&self, column: usize) -> Result<&str> {
        self.optional(column)?.ok_or_else(|| violation(format_args!("column {} is null", column + 1)))
    }

    /// Parses the value of a column as a number or an LSN. Fails with 08P01 for anything else.
    pub fn parse<T: std::str::FromStr>(&self, column: usize) -> Result<T> {
        self.text(column)?.parse().map_err(|_| violation(format_args!("column {} has an invalid value", column + 1)))
    }
}
