//! Logical replication, as a service of the server ([`ReplicationService`]).
//!
//! The publisher's side is `send`: slots, the commands of a replication connection, and the [`Sender`] that the crate `wire` drives.
//! The subscriber's side is `subscriptions` (the statements and the stored progress), `apply`, and the threads below.
//! They reach the source through [`alluvium_protocol::client`].
//! `origins` serves tools that apply changes with SQL.
//!
//! ```text
//! SubscriptionLauncher ─▶ a worker for each subscription ─▶ checks the slot ─▶ copies tables, some at a time ─▶ streams into an Applier
//! ```
//!
//! # Invariants
//!
//! - The source is never told more than the stored, durable origin (`services/replication/src/stream.rs`).
//! - Every connection checks the source's system identifier, and every stream that the slot has not passed the origin. PostgreSQL
//!   would begin at the later of the two without an error (`services/replication/src/source/slot.rs`).
//! - The slot exists before any table is copied. The tables of one attempt are read at one snapshot, whose position commits with
//!   the rows of each. No change is applied while a table has yet to be copied.
//! - The source gets status updates however long a change takes to apply (`services/replication/src/heartbeat.rs`).
//! - A worker keeps no state that matters: after any error it begins again from the stored progress.
//! - No error and no log line contains the connection string.

mod apply;
mod heartbeat;
mod imports;
mod launcher;
mod origins;
mod send;
mod service;
mod source;
mod stream;
mod subscriptions;
mod worker;

pub use apply::Applier;
pub use apply::session::WorkerSession;
pub use imports::{ImportStatus, import_statuses};
pub use launcher::SubscriptionLauncher;
pub use send::commands::{ReplicationReply, begin_replication, is_replication, run_replication_command};
pub use send::sender::Sender;
pub use send::server::{maintain_slots, slot_statuses};
pub use service::ReplicationService;
pub use source::Source;
pub use subscriptions::progress::OriginProgress;
pub use subscriptions::status::{record_subscription_error, subscription_statuses};
pub use subscriptions::{Publisher, RelationName, SubscriptionHost, subscription_home, subscriptions_to_run};

/// The monotonic clock.
#[expect(clippy::disallowed_methods, reason = "timeouts of sockets, and pauses between attempts")]
fn now() -> std::time::Instant {
    std::time::Instant::now()
}
