//! The server's side of the PostgreSQL wire protocol: the port, authentication and connections.
//!
//! ```text
//! accept → startup → access (rules, authentication) → Server::connect → Connection::run
//! ```
//!
//! The protocol is version 3.0 or 3.2. The crate `protocol` has the parts that need no server, such as TLS and the start-up packet.
//! The messages of a session are decoded by our own `frontend` module (why: see there).
//!
//! # Invariants
//!
//! - Any frame decodes to a message or an error, never to a panic. Every limit is checked before memory is allocated.
//! - A commit is durable before the message that reports it enters the output buffer.
//! - A finished answer of a pipeline is held back only while later statements neither wait nor may run long
//!   (`compute/wire/src/held_answers.rs`).
//! - A statement runs once. It gives its worker of the runtime away before it waits or runs long (`compute/wire/src/placement/mod.rs`).
//!   Point work that runs long without saying so is told to (`compute/wire/src/watchdog.rs`).
//! - A large read-only query continues on a thread of low priority. A transaction that has locked or written rows keeps its
//!   priority, because others may wait for it.
//! - A connection that names a branch reaches that branch or fails (`protocol/src/selector/mod.rs`). A client of a branch without
//!   an instance authenticates against `main` before any compute starts, unless the branch is masked (`compute/wire/src/branches.rs`).
//! - Every session has passed the access rules, and is in the audit log before its client
//!   hears of it (`compute/wire/src/access/mod.rs`).
//! - A client that comes by HTTP or WebSocket always needs a password, also through a gateway (`protocol/src/web.rs`).
//! - Every commit of a gateway's session has a receipt in the log, and the client sees no answer before the gateway has the state
//!   that the answer implies (`compute/wire/src/gateway/mod.rs`).

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod access;
mod allowed_roles;
mod backend;
mod branches;
mod client_gone;
mod config;
mod connection;
mod departure;
mod frontend;
pub mod gateway;
mod held_answers;
mod hooks;
mod limits;
mod logins;
mod memory_listener;
mod placement;
mod port;
mod rows;
mod session_counts;
mod watchdog;

#[cfg(test)]
mod tests;

pub use access::{Authentication, LoginLimit, RulesFile};
pub use allowed_roles::{AllowedRoles, Naming};
pub use branches::{Hosted, Logins, OtherBranches};
pub use config::{Cancel, WireConfig};
pub use memory_listener::MemoryListener;
pub use port::{serve, serve_with_entrance};
pub use session_counts::ConnectionLimit;

/// Whether `deploy/production/rustc-wrapper` has compiled this crate with the profile. The program's own crate cannot tell, because
/// Cargo may link it with libraries that another wrapper has compiled.
#[expect(unexpected_cfgs, reason = "Cargo does not know what the wrapper adds")]
pub const IS_PROFILE_GUIDED: bool = cfg!(profile_guided);
