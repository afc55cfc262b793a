//! The subscriber's side of logical replication: a PostgreSQL [`client`], and the threads that run subscriptions.
//!
//! ```text
//! Launcher ─▶ a worker for each subscription ─▶ checks the slot ─▶ copies tables, some at a time ─▶ streams into an Applier
//! ```
//!
//! # Invariants
//!
//! - The source is never told more than the stored, durable origin (`compute/replication/src/stream.rs`).
//! - Every connection checks the source's system identifier, and every stream that the slot has not passed the origin. PostgreSQL
//!   would begin at the later of the two without an error (`compute/replication/src/source/slot.rs`).
//! - The slot exists before any table is copied. The tables of one attempt are read at one snapshot, whose position commits with
//!   the rows of each. No change is applied while a table has yet to be copied.
//! - The source gets status updates however long a change takes to apply (`compute/replication/src/heartbeat.rs`).
//! - A worker keeps no state that matters: after any error it begins again from the stored progress.
//! - No error and no log line contains the connection string.

pub mod client;
mod heartbeat;
mod launcher;
mod source;
mod stream;
mod worker;

pub use launcher::Launcher;
pub use source::Source;

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "timeouts of sockets, and pauses between attempts")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}
