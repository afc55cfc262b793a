//! PostgreSQL's protocol without a server: frames, the start of a connection, the frames of gateways, and a client.
//!
//! ```text
//! socket → PROXY header → TLS → start-up packet → branch ─┬→ a compute (the crate `wire`)
//!                                                         └→ a gateway → the frames of `gateway` → a compute
//! ```
//!
//! The messages of a running session depend on its types, formats and client encoding, so the crate `wire` has them.
//!
//! # Invariants
//!
//! - The crate knows no sessions, catalogs or SQL types. Of our crates it imports only `base`.
//! - Any bytes from a peer decode to a value or an error, never to a panic. Every limit is checked before memory is allocated.
//! - The address in a PROXY header counts only if the peer is trusted (`protocol/src/proxy.rs`).
//! - A connection whose selectors name different branches is refused (`protocol/src/selector/mod.rs`).
//! - A client that comes by HTTP or WebSocket cannot pass for a native one, also not through a gateway (`protocol/src/web.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod acceptor;
pub mod certificate;
pub mod client;
pub mod errors;
pub mod frame;
pub mod gateway;
pub mod keepalive;
pub mod limits;
pub mod login;
pub mod openings;
pub mod peer_user;
pub mod proxy;
pub mod random;
pub mod scram;
pub mod selector;
pub mod socket;
pub mod startup;
pub mod stream;
mod system;
pub mod tls;
pub mod trusted_proxies;
pub mod web;
