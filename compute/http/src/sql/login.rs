//! The translation of a connection string into the messages of a login.

use std::borrow::Cow;
use std::collections::BTreeMap;

use alluvium_base::error::{Result, SqlError};
use bytes::{Bytes, BytesMut};
use percent_encoding::percent_decode_str;
use postgres_protocol::message::frontend;
use url::Url;

use crate::failure::violation;

/// The parameters of a URL that go into the start-up packet. They are those that the driver sends over a WebSocket, and the server checks
/// them as it does for any client. All others, such as `host` and `sslrootcert`, are meant for a client library and are ignored.
const STARTUP_PARAMETERS: [&str; 7] = [
    "user",
    "options",
    "application_name",
    "replication",
    "statement_timeout",
    "lock_timeout",
    "idle_in_transaction_session_timeout",
];

/// Returns the start-up packet and the PasswordMessage for a `postgresql://` URL. They contain neither its host nor its port.
///
/// Fails with 08P01 if the text is no such URL, or if one of its parts has a zero byte, which would begin another parameter.
pub fn login_messages(connection_string: &str) -> Result<Bytes> {
    let url = Url::parse(connection_string).map_err(|_| invalid())?;
    if !matches!(url.scheme(), "postgres" | "postgresql") || !url.has_authority() {
        return Err(invalid());
    }
    let mut password = decoded(url.password().unwrap_or_default())?;
    let mut parameters = BTreeMap::from([
        ("user", decoded(url.username())?),
        ("database", decoded(url.path().strip_prefix('/').unwrap_or_default())?),
        // JSON is in UTF-8. This parameter overrides both `options` and the defaults of the role.
        ("client_encoding", Cow::from("UTF8")),
    ]);
    for (name, value) in url.query_pairs() {
        if name == "password" {
            password = value;
        } else if let Some(known) = STARTUP_PARAMETERS.into_iter().find(|known| *known == name) {
            parameters.insert(known, value);
        }
    }
    let mut messages = BytesMut::new();
    let parameters = parameters.iter().map(|(name, value)| (*name, &**value));
    frontend::startup_message(parameters, &mut messages).map_err(|_| invalid())?;
    frontend::password_message(password.as_bytes(), &mut messages).map_err(|_| invalid())?;
    Ok(messages.freeze())
}

/// Returns the host of a URL, if it has one.
pub(super) fn host(connection_string: &str) -> Result<Option<String>> {
    let url = Url::parse(connection_string).map_err(|_| invalid())?;
    url.host_str().map(|host| decoded(host).map(Cow::into_owned)).transpose()
}

fn decoded(part: &str) -> Result<Cow<'_, str>> {
    percent_decode_str(part).decode_utf8().map_err(|_| invalid())
}

/// The error quotes nothing, because any part of a malformed string may be the password.
fn invalid() -> SqlError {
    violation("invalid connection string").with_hint("The form is postgresql://USER:PASSWORD@HOST/DATABASE.")
}
