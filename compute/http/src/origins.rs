//! The web pages that may use the port, and the CORS headers that tell a browser so.
//!
//! A browser sends `Origin` with every POST and with every WebSocket handshake, even to the page's own host. The header is compared only
//! with the operator's list, and never with `Host`. That defeats DNS rebinding, in which both headers carry the attacker's name.

use std::str::FromStr;

use alluvium_base::error::{SqlError, SqlState};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use url::Url;

use crate::failure::{Failure, Reply, empty_reply};

const ALLOWED_HEADERS: &str = "Authorization, Content-Type, Neon-Connection-String, Neon-Raw-Text-Output, Neon-Array-Mode, \
    Neon-Batch-Isolation-Level, Neon-Batch-Read-Only, Neon-Batch-Deferrable";

/// The scheme, host and port of a web page, in the form in which browsers send them. It cannot be a wildcard, nor the origin `null`
/// that any page can assume.
#[derive(Clone, Debug)]
pub struct AllowedOrigin(String);

/// A text that names no [`AllowedOrigin`].
#[derive(Debug, thiserror::Error)]
#[error("{0:?} is not an origin such as https://app.example.com or http://localhost:3000")]
pub struct InvalidOrigin(String);

impl FromStr for AllowedOrigin {
    type Err = InvalidOrigin;

    fn from_str(text: &str) -> Result<AllowedOrigin, InvalidOrigin> {
        let invalid = || InvalidOrigin(text.to_owned());
        let url = Url::parse(text).map_err(|_| invalid())?;
        let origin = url.origin().ascii_serialization();
        let is_only_origin = url.as_str().strip_suffix('/') == Some(&origin);
        let is_valid = is_only_origin && matches!(url.scheme(), "http" | "https") && !origin.contains('*');
        is_valid.then_some(AllowedOrigin(origin)).ok_or_else(invalid)
    }
}

/// Returns the origin of a request, if it has one. Fails with 403 if that origin is not listed.
pub(crate) fn check(allowed: &[AllowedOrigin], headers: &HeaderMap) -> Result<Option<HeaderValue>, Failure> {
    let is_allowed = |origin: &HeaderValue| allowed.iter().any(|allowed| *origin == allowed.0);
    if headers.get_all(header::ORIGIN).iter().all(is_allowed) {
        return Ok(headers.get(header::ORIGIN).cloned());
    }
    let message = "the origin of this request is not listed in --http-origins";
    Err(Failure::new(StatusCode::FORBIDDEN, &SqlError::new(SqlState::INVALID_AUTHORIZATION_SPECIFICATION, message)))
}

/// The answer to the preflight request of a page that has passed [`check`].
pub(crate) fn preflight() -> Reply {
    let mut reply = empty_reply(StatusCode::NO_CONTENT);
    let headers = reply.headers_mut();
    headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST"));
    headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static(ALLOWED_HEADERS));
    headers.insert(header::ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("3600"));
    reply
}
