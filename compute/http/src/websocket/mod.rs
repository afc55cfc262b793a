//! `GET /v2`: PostgreSQL's protocol in the binary messages of a WebSocket (RFC 6455). This file has the opening handshake.

pub(crate) mod frames;
pub(crate) mod tunnel;

use alluvium_base::error::Result;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode, header};
use hyper::upgrade::OnUpgrade;
use sha1::{Digest, Sha1};

use crate::failure::{Reply, empty_reply, violation};

/// The constant that is hashed with the client's key (RFC 6455, section 1.3).
const KEY_SUFFIX: &str = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";

/// A handshake that has been accepted.
pub struct Upgrade {
    /// The future that gives the stream once the response has been sent.
    pub stream: OnUpgrade,
    /// The host of the client's connection string. The driver puts it into the query string, as `address=HOST:PORT`.
    pub named_host: Option<String>,
}

/// Checks a client's handshake, and returns the response to it.
pub fn handshake(head: &mut Parts) -> Result<(Reply, Upgrade)> {
    let invalid = || violation("this path requires a WebSocket handshake of version 13");
    let stream = head.extensions.remove::<OnUpgrade>().ok_or_else(invalid)?;
    let lists = |name: HeaderName, token: &str| {
        let values = head.headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
        values.flat_map(|value| value.split(',')).any(|listed| listed.trim().eq_ignore_ascii_case(token))
    };
    let is_valid = lists(header::CONNECTION, "upgrade")
        && lists(header::UPGRADE, "websocket")
        && lists(header::SEC_WEBSOCKET_VERSION, "13");
    let key = head.headers.get(header::SEC_WEBSOCKET_KEY).filter(|_| is_valid).ok_or_else(invalid)?;
    let accept = STANDARD.encode(Sha1::new().chain_update(key).chain_update(KEY_SUFFIX).finalize());

    let mut reply = empty_reply(StatusCode::SWITCHING_PROTOCOLS);
    let headers = reply.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, accept.try_into().expect("base64 is valid in a header"));
    let mut parameters = url::form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
    let address = parameters.find(|(name, _)| name == "address");
    let named_host = address.and_then(|(_, address)| address.split(':').next().map(str::to_owned));
    Ok((reply, Upgrade { stream, named_host }))
}
