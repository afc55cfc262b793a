//! Errors as a server reports them. Without a session there is no client encoding, so their text is in UTF-8.

use alluvium_base::error::{ErrorFields, SqlError, SqlState};
use bytes::BufMut;
use tokio::io::{AsyncWrite, AsyncWriteExt};

use crate::frame;

/// Encodes the ErrorResponse that ends a session.
pub fn fatal(error: &SqlError) -> Vec<u8> {
    error_response("FATAL", error)
}

/// Encodes the ErrorResponse that ends a statement.
pub fn failure(error: &SqlError) -> Vec<u8> {
    error_response("ERROR", error)
}

fn error_response(severity: &str, error: &SqlError) -> Vec<u8> {
    let write_text = |out: &mut Vec<u8>, text: &str| frame::text(out, text.as_bytes());
    let mut out = Vec::new();
    frame::message(&mut out, b'E', |out| write_fields(out, severity, error.fields(), write_text));
    out
}

/// Appends the body of an ErrorResponse or a NoticeResponse. `write_text` appends a zero-terminated string in the client's encoding.
pub fn write_fields(out: &mut Vec<u8>, severity: &str, fields: &ErrorFields, write_text: impl Fn(&mut Vec<u8>, &str)) {
    let mut field = |name: u8, value: &str| {
        out.put_u8(name);
        write_text(out, value);
    };
    field(b'S', severity);
    field(b'V', severity);
    field(b'C', fields.state.as_str());
    field(b'M', &fields.message);
    let optional = [
        (b'D', &fields.detail),
        (b'H', &fields.hint),
        (b'W', &fields.context),
        (b's', &fields.schema),
        (b't', &fields.table),
        (b'c', &fields.column),
        (b'd', &fields.data_type),
        (b'n', &fields.constraint),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            field(name, value);
        }
    }
    if let Some(routine) = fields.routine {
        field(b'R', routine);
    }
    if let Some((query, position)) = &fields.internal_query {
        field(b'p', &position.to_string());
        field(b'q', query);
    }
    if let Some(position) = fields.position {
        field(b'P', &position.to_string());
    }
    out.put_u8(0);
}

/// Returns the error 57P03 for a client of a listener that is stopping.
pub fn shutting_down() -> SqlError {
    SqlError::new(SqlState::CANNOT_CONNECT_NOW, "the database system is shutting down")
}

/// Sends an error that ends the session, and closes the connection.
pub async fn tell_fatal<S: AsyncWrite + Unpin>(stream: &mut S, error: &SqlError) {
    send_last(stream, &fatal(error)).await;
}

/// Sends the last frames of a connection, and closes it.
pub async fn send_last<S: AsyncWrite + Unpin>(stream: &mut S, frames: &[u8]) {
    // Errors are ignored: the client may have disconnected.
    let _ = stream.write_all(frames).await;
    let _ = stream.shutdown().await;
}
