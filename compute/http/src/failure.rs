//! HTTP responses, and the JSON form of errors.

use alluvium_base::error::{SqlError, SqlState};
use bytes::Bytes;
use fallible_iterator::FallibleIterator;
use http::{HeaderValue, Response, StatusCode, header};
use http_body_util::Full;
use postgres_protocol::message::backend::ErrorResponseBody;
use serde_json::Value;

use crate::limits;

/// The types of the fields of an ErrorResponse, with the names that the driver reads.
const FIELD_NAMES: [(u8, &str); 17] = [
    (b'S', "severity"),
    (b'C', "code"),
    (b'M', "message"),
    (b'D', "detail"),
    (b'H', "hint"),
    (b'P', "position"),
    (b'p', "internalPosition"),
    (b'q', "internalQuery"),
    (b'W', "where"),
    (b's', "schema"),
    (b't', "table"),
    (b'c', "column"),
    (b'd', "dataType"),
    (b'n', "constraint"),
    (b'F', "file"),
    (b'L', "line"),
    (b'R', "routine"),
];

/// A response whose whole body is in memory.
pub type Reply = Response<Full<Bytes>>;

/// A response without a body.
pub fn empty_reply(status: StatusCode) -> Reply {
    let mut reply = Reply::default();
    *reply.status_mut() = status;
    reply
}

/// A response with a body in JSON.
pub fn json_reply(status: StatusCode, json: Bytes) -> Reply {
    let mut reply = empty_reply(status).map(|_| Full::new(json));
    reply.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/json"));
    reply
}

/// The error for a request that does not follow the protocol.
pub fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
}

/// An error to report to the client. Errors of SQL and of the login have the status 400, because the driver reads their fields under no
/// other status.
#[derive(Debug, thiserror::Error)]
#[error("the request has failed with status {status}")]
pub struct Failure {
    status: StatusCode,
    fields: Vec<(&'static str, String)>,
}

impl Failure {
    /// An error that this crate has raised.
    pub fn new(status: StatusCode, error: &SqlError) -> Failure {
        let fields = [
            ("severity", Some("ERROR")),
            ("code", Some(error.code())),
            ("message", Some(error.message())),
            ("detail", error.fields().detail.as_deref()),
            ("hint", error.fields().hint.as_deref()),
        ];
        Failure {
            status,
            fields: fields.into_iter().filter_map(|(name, text)| Some((name, truncated(text?.as_bytes())))).collect(),
        }
    }

    /// An error that the session has sent.
    pub fn of_session(response: &ErrorResponseBody) -> std::io::Result<Failure> {
        let fields = response.fields().filter_map(|field| {
            let known = FIELD_NAMES.iter().find(|(field_type, _)| *field_type == field.type_());
            Ok(known.map(|(_, name)| (*name, truncated(field.value_bytes()))))
        });
        Ok(Failure { status: StatusCode::BAD_REQUEST, fields: fields.collect()? })
    }

    /// The error for a request or an answer that is larger than `limit_bytes`.
    pub fn too_large(status: StatusCode, what: &str, limit_bytes: usize) -> Failure {
        let message = format!("the {what} exceeds the limit of {} MiB", limit_bytes >> 20);
        let error = SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message);
        Failure::new(status, &error.with_hint("Use several requests, or connect by WebSocket."))
    }

    /// Whether the error says that a gateway has lost the work together with its compute. A conflict has the same SQLSTATE.
    pub fn is_loss(&self) -> bool {
        let loss = alluvium_base::connection::lost_request();
        self.has_field("code", loss.code()) && self.has_field("message", loss.message())
    }

    fn has_field(&self, name: &str, value: &str) -> bool {
        self.fields.iter().any(|field| field.0 == name && field.1 == value)
    }

    /// The response that reports the error.
    pub fn into_reply(self) -> Reply {
        json_reply(self.status, Value::from_iter(self.fields).to_string().into())
    }
}

fn truncated(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(limits::ERROR_FIELD_BYTES)]).into_owned()
}

impl From<SqlError> for Failure {
    fn from(error: SqlError) -> Failure {
        Failure::new(StatusCode::BAD_REQUEST, &error)
    }
}

/// An I/O error either wraps the failure of a write to an answer, or comes from the decoder of the session's messages.
impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Failure {
        error.downcast().unwrap_or_else(|error| violation(format!("invalid message from the session: {error}")).into())
    }
}
