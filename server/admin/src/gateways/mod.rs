//! The exchange between gateways and the admin ports of computes, and a gateway's own admin port.
//!
//! ```text
//! gateway: watcher ── GET /routes ────► compute: feed      one line of JSON for each change or heartbeat
//!                  ── POST /gateways ─►                    the gateway's sessions, for the console
//! ```
//!
//! Both routes accept only the gateway token, which opens no other route.

mod censuses;
mod feed;
mod status;
mod watcher;

use alluvium_process::tokens;

pub(crate) use self::censuses::Censuses;
pub use self::feed::Feed;
pub use self::status::serve_status;
pub use self::watcher::Watcher;

const ROUTES_PATH: &str = "/routes";
const CENSUS_PATH: &str = "/gateways";
/// The size limit of a report or a census.
const MAX_MESSAGE_BYTES: usize = 16 << 10;

/// Returns the bearer token of both routes. Admin ports need not be encrypted, so it does not reveal the gateway token.
fn bearer(token: &str) -> String {
    tokens::sha256(&format!("routes:{token}"))
}
