//! Authorization by bearer tokens, of which the server stores only hashes.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use alluvium_cluster::health::actor::Actor;
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use sha2::{Digest, Sha256};

use super::audit::run_audited;
use super::error::ErrorBody;

/// The permissions of a token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Scope {
    /// Permission to read state.
    Read,
    /// Permission to read and change state.
    Operate,
}

/// A token that is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// The SHA-256 of the token's text.
    pub hash: [u8; 32],
    /// The token's permissions.
    pub scope: Scope,
    /// The name under which events show the token's holder. It may be empty.
    pub name: String,
}

impl Token {
    /// The token of this text, without a name.
    pub fn unnamed(text: &str, scope: Scope) -> Token {
        Token { hash: Sha256::digest(text).into(), scope, name: String::new() }
    }
}

/// The tokens that are known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// Full access without a token, for an API that has no port.
    Open,
    /// Full access without a token for the requests that run in [`as_owner`], and none for others.
    Owner,
    /// Like `Owner`, but read-only.
    Look,
    /// Only holders of these tokens.
    Tokens(Vec<Token>),
    /// Tokens that change while the process runs.
    Current(CurrentAccess),
}

tokio::task_local! {
    static IS_OWNER: ();
}

/// Runs a request whose socket belongs to the server's user of the operating system, or to root.
pub async fn as_owner<T>(request: impl Future<Output = T>) -> T {
    IS_OWNER.scope((), request).await
}

/// A function that returns the currently valid tokens. It is called for each request.
#[derive(Clone)]
pub struct CurrentAccess(pub Arc<dyn Fn() -> Access + Send + Sync>);

impl fmt::Debug for CurrentAccess {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        (self.0)().fmt(formatter)
    }
}

impl PartialEq for CurrentAccess {
    fn eq(&self, other: &CurrentAccess) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for CurrentAccess {}

/// A mistake in a file of tokens, which the operator must correct.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTokens {
    /// The line with this number begins with no scope.
    #[error("line {0}: the permission must be read or operate")]
    Scope(usize),
    /// The line with this number has no hash.
    #[error("line {0}: the second word is not a SHA-256 in 64 digits")]
    Hash(usize),
    /// The file would lock every caller out.
    #[error("the token file has no tokens")]
    Empty,
}

impl Access {
    /// Reads lines of a scope (`read` or `operate`), the SHA-256 of a token in hexadecimal digits, and a name, which events
    /// show. Empty lines and those that begin with `#` do not count.
    pub fn parse(text: &str) -> Result<Access, InvalidTokens> {
        let mut tokens = Vec::new();
        for (number, line) in text.lines().enumerate().map(|(at, line)| (at + 1, line.trim())) {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let mut words = line.split_whitespace();
            let scope = match words.next() {
                Some("read") => Scope::Read,
                Some("operate") => Scope::Operate,
                _ => return Err(InvalidTokens::Scope(number)),
            };
            let hash = words.next().and_then(hash_of_digits);
            let hash = hash.ok_or(InvalidTokens::Hash(number))?;
            tokens.push(Token { hash, scope, name: words.collect::<Vec<_>>().join(" ") });
        }
        if tokens.is_empty() { Err(InvalidTokens::Empty) } else { Ok(Access::Tokens(tokens)) }
    }

    /// The sender of a request, for events.
    pub(super) fn actor(&self, headers: &HeaderMap, peer: IpAddr) -> Actor {
        let token = match self {
            Access::Current(current) => return (current.0)().actor(headers, peer),
            Access::Tokens(tokens) => shown_token(tokens, headers),
            Access::Open | Access::Owner | Access::Look => None,
        };
        let peer = peer.to_canonical();
        // The address comes first, so that a long name cannot displace it.
        Actor::new(&match token {
            Some(Token { name, .. }) if !name.is_empty() => format!("{peer} with the token {name}"),
            Some(Token { scope: Scope::Operate, .. }) => format!("{peer} with an operator token"),
            Some(Token { scope: Scope::Read, .. }) => format!("{peer} with a read-only token"),
            None => format!("{peer} without a token"),
        })
    }

    /// Fails unless the sender of a request has the needed scope.
    pub fn check(&self, headers: &HeaderMap, needed: Scope) -> Result<(), ErrorBody> {
        let tokens = match self {
            Access::Tokens(tokens) => tokens,
            Access::Current(current) => return (current.0)().check(headers, needed),
            Access::Look if needed > Scope::Read => {
                let message = "this port is read-only: send changes to alluvium control";
                return Err(ErrorBody::new(StatusCode::FORBIDDEN, "PERMISSION_DENIED", message));
            }
            Access::Owner | Access::Look if IS_OWNER.try_get().is_err() => {
                let message = "without a token, only the server's operating system user and root are admitted: \
                    use one of them, or start the server with --tokens, and a tier with --cluster-token-file";
                return Err(ErrorBody::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message));
            }
            Access::Open | Access::Owner | Access::Look => return check_sender(headers),
        };
        match shown_token(tokens, headers).map(|token| token.scope) {
            Some(scope) if scope >= needed => Ok(()),
            Some(_) => Err(ErrorBody::new(StatusCode::FORBIDDEN, "PERMISSION_DENIED", "this token is read-only")),
            None => {
                let message = "a valid token is required: Authorization: Bearer <token>";
                Err(ErrorBody::new(StatusCode::UNAUTHORIZED, "UNAUTHENTICATED", message))
            }
        }
    }
}

/// Returns the token that a request presents. If the file lists it several times, the entry with the widest scope is
/// used.
fn shown_token<'a>(tokens: &'a [Token], headers: &HeaderMap) -> Option<&'a Token> {
    let (how, text) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    if !how.eq_ignore_ascii_case("bearer") {
        return None;
    }
    // Hashes are compared: how long that takes tells nothing about the token.
    let hash: [u8; 32] = Sha256::digest(text.trim()).into();
    tokens.iter().filter(|token| token.hash == hash).max_by_key(|token| token.scope)
}

/// Runs a request, and records its caller as the actor of the request's events and in the audit.
pub(crate) async fn as_caller(State(access): State<Access>, request: Request, next: Next) -> Response {
    let actor = match request.extensions().get::<ConnectInfo<SocketAddr>>() {
        Some(ConnectInfo(peer)) => access.actor(request.headers(), peer.ip()),
        // `alluvium ctl --log` serves its requests within its own process.
        None => Actor::process(),
    };
    if access.check(request.headers(), Scope::Read).is_err() {
        // A stranger changes nothing, and must not be able to push audit records out of the server log's queue.
        return actor.scope(next.run(request)).await;
    }
    actor.clone().scope(run_audited(&actor, request, next)).await
}

/// Refuses cross-site requests from a browser on this machine: those with a foreign origin, and those that reach this
/// port by a foreign host name. The GET request for an image has no origin but could still resume a branch, so
/// `Sec-Fetch-Site` is checked too.
fn check_sender(headers: &HeaderMap) -> Result<(), ErrorBody> {
    // A header that is not ASCII must not count as missing.
    let text = |name: &str| headers.get(name).map(|value| value.to_str().unwrap_or_default());
    let host = text("host").unwrap_or("localhost");
    let name = host.rsplit_once(':').map_or(host, |(name, port)| if port.ends_with(']') { host } else { name });
    let is_ours = name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    let is_same = text("origin").is_none_or(|origin| origin == format!("http://{host}"))
        && text("sec-fetch-site").is_none_or(|site| matches!(site, "same-origin" | "none"));
    if is_ours && is_same {
        return Ok(());
    }
    Err(ErrorBody::new(
        StatusCode::FORBIDDEN,
        "PERMISSION_DENIED",
        "without tokens, cross-origin requests and host names other than localhost are rejected",
    ))
}

fn hash_of_digits(digits: &str) -> Option<[u8; 32]> {
    if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return None;
    }
    let mut hash = [0; 32];
    for (at, byte) in hash.iter_mut().enumerate() {
        *byte = u8::from_str_radix(&digits[2 * at..2 * at + 2], 16).ok()?;
    }
    Some(hash)
}
