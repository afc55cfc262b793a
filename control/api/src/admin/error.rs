//! Errors as Google's APIs give them: a `google.rpc.Status` within `error`.

use alluvium_cluster::{Refusal, RefusalKind};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The reason why a request failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorBody {
    /// The HTTP status.
    pub code: u16,
    /// A human-readable message.
    pub message: String,
    /// A machine-readable code, such as `NOT_FOUND` or `ABORTED`.
    pub status: String,
}

/// The body of an error response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ErrorAnswer {
    pub error: ErrorBody,
}

impl ErrorBody {
    /// An error with an HTTP status, the name of its gRPC status, and a message.
    pub fn new(code: StatusCode, status: &str, message: impl Into<String>) -> ErrorBody {
        ErrorBody { code: code.as_u16(), message: message.into(), status: status.to_owned() }
    }

    /// Converts a refusal to an API error.
    pub fn of(refusal: &Refusal) -> ErrorBody {
        let (code, status) = match refusal.kind {
            RefusalKind::InvalidArgument => (StatusCode::BAD_REQUEST, "INVALID_ARGUMENT"),
            RefusalKind::FailedPrecondition => (StatusCode::BAD_REQUEST, "FAILED_PRECONDITION"),
            RefusalKind::NotFound => (StatusCode::NOT_FOUND, "NOT_FOUND"),
            RefusalKind::AlreadyExists => (StatusCode::CONFLICT, "ALREADY_EXISTS"),
            RefusalKind::Aborted => (StatusCode::CONFLICT, "ABORTED"),
            RefusalKind::DeadlineExceeded => (StatusCode::GATEWAY_TIMEOUT, "DEADLINE_EXCEEDED"),
            RefusalKind::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE"),
            RefusalKind::Internal => (StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL"),
        };
        ErrorBody::new(code, status, refusal.message.clone())
    }

    pub(super) fn invalid(message: impl Into<String>) -> ErrorBody {
        ErrorBody::new(StatusCode::BAD_REQUEST, "INVALID_ARGUMENT", message)
    }
}

impl From<Refusal> for ErrorBody {
    fn from(refusal: Refusal) -> ErrorBody {
        ErrorBody::of(&refusal)
    }
}

impl IntoResponse for ErrorBody {
    fn into_response(self) -> Response {
        let code = StatusCode::from_u16(self.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let body = serde_json::to_vec(&ErrorAnswer { error: self }).expect("texts and numbers are JSON");
        (code, [(header::CONTENT_TYPE, "application/json")], body).into_response()
    }
}
