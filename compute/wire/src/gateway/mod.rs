//! Sessions that a gateway carries from one compute to the next.
//!
//! An *attachment* is one connection of such a session to a compute. With its answers, the compute reports the changes of the
//! session's state, and *checkpoints*. A checkpoint says how many messages of the client have been processed. Each commit carries
//! a *receipt* in the log, with the output that the gateway may not have received. See `docs/internals/gateway.md`.
//! A session that is not attached stays in its compute's roster, which the gateway keeps true through a *link*.
//!
//! ```text
//! log in ──► attached ──► Detach ────────────────────► parked ──► resume ──► attached
//!                └──────► connection lost ──► resolve ───┘
//! ```

pub mod acceptor;
pub(crate) mod admission;
pub(crate) mod attachments;
pub(crate) mod card;
pub(crate) mod journal;
mod link;
pub mod protocol;
pub(crate) mod receipt;
pub(crate) mod seal;
#[cfg(test)]
mod tests;
pub(crate) mod transcript;

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::error::SqlError;
use alluvium_session::Severity;
use alluvium_types::text::encoding::Encoding;

pub use self::protocol::Client;
use crate::backend;

/// The terms on which a compute serves gateways.
#[derive(Clone)]
pub struct GatewayConfig {
    /// Says whether a token is that of a gateway.
    pub accepts_token: Arc<dyn Fn(&[u8]) -> bool + Send + Sync>,
    /// Gives the keys that seal the state of sessions, at least one. The first makes seals, and any of them verifies one.
    pub keys: Arc<dyn Fn() -> Vec<Arc<str>> + Send + Sync>,
    /// The idle time after which a session is parked. With zero, it is parked after every exchange.
    pub park_after: Duration,
}

/// Returns the error for work that was lost with its compute. Such work has committed nothing.
pub fn loss() -> SqlError {
    alluvium_session::lost_request()
}

/// Returns a random number that is not zero, by which a gateway, a port or a link is known.
pub fn random_id() -> u64 {
    u64::from_le_bytes(crate::access::random()) | 1
}

/// Encodes the ErrorResponse that ends a session.
pub fn fatal(error: &SqlError) -> Vec<u8> {
    error_response(Severity::Fatal, error)
}

/// Encodes the ErrorResponse that ends a statement.
pub fn failure(error: &SqlError) -> Vec<u8> {
    error_response(Severity::Error, error)
}

fn error_response(severity: Severity, error: &SqlError) -> Vec<u8> {
    let mut out = Vec::new();
    backend::error(&mut out, severity, error, Encoding::default());
    out
}
