//! Connection start-up: negotiation, and the start-up packet.

use alluvium_base::error::{SqlError, SqlState};
use bytes::{Buf, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::limits;
use crate::frame::{Fields, Malformed};
use crate::gateway::GATEWAY_REQUEST;

const SSL_REQUEST: u32 = 80_877_103;
const GSSENC_REQUEST: u32 = 80_877_104;
const CANCEL_REQUEST: u32 = 80_877_102;
/// The newest minor version of protocol 3. It differs from 3.0 only in the length of the key for cancel requests.
pub const NEWEST_MINOR_VERSION: u16 = 2;
/// The first byte of a TLS handshake. No start-up packet is long enough to begin with it.
pub const TLS_HANDSHAKE: u8 = 0x16;

/// The first request of a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Opening {
    /// A request for a session.
    Startup(Startup),
    /// A request to cancel another session's statement.
    Cancel {
        /// Process number of the session.
        process: u32,
        /// The session's cancel key.
        secret: Vec<u8>,
    },
    /// A request for encryption, which the server has already accepted.
    Encryption,
    /// The beginning of a TLS handshake that no request has preceded. Its bytes are still in the input buffer.
    DirectEncryption,
    /// The first packet of a gateway, with its token.
    Gateway(Vec<u8>),
    /// The connection was closed without a request.
    Closed,
}

/// A start-up packet.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Startup {
    /// The user name. It is the name of a role once [`crate::selector::take_branch`] has removed a branch from it.
    pub user: String,
    /// Whether a branch has been removed from `user`.
    pub has_branch_in_user: bool,
    /// Database; the role's name when not given.
    pub database: String,
    /// Settings, in the order given; those of `options` first.
    pub settings: Vec<(String, String)>,
    /// Options named `_pq_.…`, which we do not know.
    pub unknown_options: Vec<String>,
    /// Minor protocol version asked for.
    pub minor_version: u16,
    /// Whether the packet has `replication=database`.
    pub is_replication: bool,
    /// The packet as it was sent, without its length.
    pub packet: Vec<u8>,
}

impl Startup {
    /// Returns the length of the session's key for cancel requests.
    pub fn cancel_key_bytes(&self) -> usize {
        if self.minor_version >= 2 { 32 } else { 4 }
    }
}

/// Why a connection ends before its session begins.
#[derive(Debug)]
pub enum OpeningError {
    /// An error to report to the client.
    Tell(SqlError),
    /// The client has gone.
    Io(std::io::Error),
}

impl From<std::io::Error> for OpeningError {
    fn from(error: std::io::Error) -> Self {
        OpeningError::Io(error)
    }
}

impl From<SqlError> for OpeningError {
    fn from(error: SqlError) -> Self {
        OpeningError::Tell(error)
    }
}

/// Returns the error 08P01.
pub fn violation(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::PROTOCOL_VIOLATION, message)
}

/// Reads the client's first request. Encryption that is not offered is declined with `N`.
pub async fn open<S: AsyncRead + AsyncWrite + Unpin>(
    stream: &mut S,
    input: &mut BytesMut,
    offers_tls: bool,
) -> Result<Opening, OpeningError> {
    // A client asks for SSL once and for GSS once; more is mischief.
    for earlier_requests in 0..4 {
        // A driver that is closed while it connects sends Terminate first, and expects no answer.
        if !fill(stream, input, 4).await? || input.starts_with(b"X\0\0\0") {
            return Ok(Opening::Closed);
        }
        if offers_tls && earlier_requests == 0 && input[0] == TLS_HANDSHAKE {
            return Ok(Opening::DirectEncryption);
        }
        let length = u32::from_be_bytes([input[0], input[1], input[2], input[3]]) as usize;
        if !(8..=limits::STARTUP_PACKET_BYTES).contains(&length) {
            return Err(violation("invalid length of startup packet").into());
        }
        if !fill(stream, input, length).await? {
            return Ok(Opening::Closed);
        }
        let mut packet = input.split_to(length);
        packet.advance(4);
        let code = packet.get_u32();
        match code {
            SSL_REQUEST | GSSENC_REQUEST => {
                if !input.is_empty() {
                    // Bytes sent before the answer could have been injected by a man in the middle.
                    return Err(violation("received unencrypted data after SSL request").into());
                }
                if code == SSL_REQUEST && offers_tls {
                    stream.write_all(b"S").await?;
                    stream.flush().await?;
                    return Ok(Opening::Encryption);
                }
                stream.write_all(b"N").await?;
                stream.flush().await?;
            }
            CANCEL_REQUEST if (5..=4 + limits::CANCEL_KEY_BYTES).contains(&packet.len()) => {
                return Ok(Opening::Cancel { process: packet.get_u32(), secret: packet.to_vec() });
            }
            CANCEL_REQUEST => return Err(violation("invalid length of cancel request packet").into()),
            GATEWAY_REQUEST => return Ok(Opening::Gateway(packet.to_vec())),
            _ => return parse(code, &packet).map(Opening::Startup).map_err(OpeningError::Tell),
        }
    }
    Err(violation("too many encryption requests").into())
}

/// Buffers until `bytes` are there; false when the client closed.
pub async fn fill<S: AsyncRead + Unpin>(stream: &mut S, input: &mut BytesMut, bytes: usize) -> std::io::Result<bool> {
    while input.len() < bytes {
        if stream.read_buf(input).await? == 0 {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Decodes a start-up packet, whose length and version have been removed.
pub fn parse(version: u32, packet: &[u8]) -> Result<Startup, SqlError> {
    let major = (version >> 16) as u16;
    let minor = version as u16;
    if major != 3 {
        return Err(SqlError::new(
            SqlState::FEATURE_NOT_SUPPORTED,
            format!("unsupported frontend protocol {major}.{minor}: server supports 3.0 to 3.{NEWEST_MINOR_VERSION}"),
        ));
    }
    let sent = [&version.to_be_bytes(), packet].concat();
    let mut startup = Startup { minor_version: minor, packet: sent, ..Startup::default() };
    let malformed = |error: Malformed| violation(format!("invalid startup packet layout: {error}"));
    let mut fields = Fields { rest: packet };
    loop {
        let name = fields.text().map_err(malformed)?;
        if name.is_empty() {
            break;
        }
        let value = fields.text().map_err(malformed)?;
        match name {
            "user" => startup.user = value.to_owned(),
            "database" => startup.database = value.to_owned(),
            "options" => startup.settings.splice(0..0, parse_options(value)?).for_each(drop),
            "replication" if matches!(value, "false" | "off" | "no" | "0") => {}
            "replication" if value == "database" => startup.is_replication = true,
            "replication" => {
                let hint = "Connect with replication=database for logical replication.";
                return Err(SqlError::unsupported("physical replication").with_hint(hint));
            }
            _ if name.starts_with("_pq_.") => startup.unknown_options.push(name.to_owned()),
            _ => startup.settings.push((name.to_owned(), value.to_owned())),
        }
    }
    if !fields.rest.is_empty() {
        return Err(violation("invalid startup packet layout: expected terminator as last byte"));
    }
    if startup.user.is_empty() {
        return Err(SqlError::new(
            SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
            "no PostgreSQL user name specified in startup packet",
        ));
    }
    if startup.database.is_empty() {
        startup.database = startup.user.clone();
    }
    Ok(startup)
}

/// `-c name=value`, `--name=value` and `pg_branch.BRANCH`, words separated by blanks, blanks escaped by backslash.
fn parse_options(options: &str) -> Result<Vec<(String, String)>, SqlError> {
    let mut words = vec![String::new()];
    let mut characters = options.chars();
    while let Some(character) = characters.next() {
        let word = words.last_mut().expect("there is always a last word");
        match character {
            '\\' => word.extend(characters.next()),
            blank if blank.is_whitespace() => words.push(String::new()),
            other => word.push(other),
        }
    }
    words.retain(|word| !word.is_empty());
    let mut settings = Vec::new();
    let mut words = words.into_iter();
    while let Some(word) = words.next() {
        if let Some(branch) = crate::selector::branch_of_option(&word) {
            settings.push((crate::selector::BRANCH_SETTING.to_owned(), branch));
            continue;
        }
        let assignment = match word.as_str() {
            "-c" => words.next(),
            _ => word.strip_prefix("--").or_else(|| word.strip_prefix("-c")).map(str::to_owned),
        };
        let invalid = || {
            SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid command-line argument for server process: {word}"))
        };
        let (name, value) = assignment.as_deref().and_then(|text| text.split_once('=')).ok_or_else(invalid)?;
        settings.push((name.replace('-', "_"), value.to_owned()));
    }
    Ok(settings)
}
