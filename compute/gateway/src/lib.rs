//! The gateway: one address for all branches, whose connections outlive their computes.
//!
//! ```text
//! client ──► shell (TLS, routes) ──► carry (waits and timers) ──► core (frames) ──► compute
//! ```
//!
//! The protocol with computes is in [`alluvium_protocol::gateway`], and `docs/internals/gateway.md` explains it.
//!
//! # Invariants
//!
//! - The gateway reads the headers of messages, and no SQL. The state of a session is opaque to it.
//! - A client sees an answer only together with the reports that follow it (`compute/gateway/src/core/answers.rs`).
//! - A message that a primary may have received is sent again only after a primary has said that it has committed nothing.
//! - A pinned session never resumes, and neither does one whose termination a link has acknowledged (`compute/gateway/src/directory.rs`).
//! - Every buffer of a session has a bound. A side that does not read stops the other side.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod carry;
pub mod core;
mod directory;
mod sessions;
pub mod shell;

pub use carry::{Dialer, Upstream};
pub use sessions::{Census, Limits, Sessions};
