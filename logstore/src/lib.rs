//! The log service: a Raft-replicated write-ahead log. It knows bytes, epochs and positions; never pages or SQL. Its clients
//! need only its contract, which is in `logstore/api`.
//!
//! ```text
//!  LogClient ──► store (thread, queue) ──► node ──► core (Raft, no I/O)
//!      ▲                                     ├────► segment (files: the log) ──► disk
//!      └── subscription ◄── published ◄──────┴────► state_machine (epochs, ends, metadata)
//!            └─ filter: what a reader wants, as those above the log understand it
//! ```
//!
//! # Invariants
//!
//! - A branch's end and epoch only grow. An append is accepted only if its epoch is current and it starts at the end.
//! - Nothing is acknowledged until a majority has synced it; the leader need not be part of that majority
//!   (`logstore/src/node/sync.rs`). A failed write or fsync stops the node, without a retry.
//! - Entries go at once to the followers that a majority needs, and to the others within 5 ms
//!   (`logstore/src/core/quorum_first.rs`).
//! - The thread that owns the log also serves the connections of writers and peers, and waits only for its disk.
//!   While it is idle, a client in the same process may run a single node itself (`logstore/src/node/shared.rs`).
//! - A node whose disk is full keeps space for votes, and does not lead while another node has space
//!   (`logstore/src/node/space.rs`).
//! - A node that starts with an empty directory gets a new incarnation, and so a new Raft ID: it cannot break promises
//!   that it has forgotten. A cluster is bootstrapped only when all its nodes report that they are empty.
//! - Membership changes one node at a time, learner first, and never to a set without a live majority.
//! - A damaged record is truncated only if no later record or end mark shows that it was durable. Otherwise the log
//!   refuses to open.
//! - The log is trimmed only below the archive's end and the position of every consumer.
//! - The archive is a chain of objects for each branch, not a copy of the segments, which mix branches and differ
//!   between nodes. A piece is durable before its range is recorded, and a range shrinks before its pieces are deleted.
//! - A subscription may have a filter, which the host supplies. Its chunks are contiguous with or without one.
//! - Every term has a random ID (`history`), so all answers that a page server or compute accepts belong to one
//!   history. A log that lacks the last command of its stored recovery point serves no request, and archives nothing.
//! - **Absent:** a wall clock; I/O and threads in the Raft core and the state machine.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod archive;
mod client;
pub mod cluster;
pub mod core;
pub mod disk;
pub mod grpc;
mod history;
pub mod liveness;
pub mod node;
pub mod segment;
pub mod state_machine;
mod store;
pub mod stream;
pub mod survivor;
mod system;

pub use history::History;
pub use node::ClusterView;
pub use store::{LogStore, LogStoreConfig, OpenError};

#[cfg(test)]
mod tests;
