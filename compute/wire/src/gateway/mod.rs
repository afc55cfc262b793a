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

pub(crate) mod attached;
pub(crate) mod attachments;
pub(crate) mod card;
pub(crate) mod journal;
pub(crate) mod receipt;
pub(crate) mod seal;
#[cfg(test)]
mod tests;
pub(crate) mod transcript;

use std::sync::Arc;
use std::time::Duration;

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
