//! The log service: a Raft-replicated write-ahead log. It knows bytes, epochs and positions; never pages or SQL.
//!
//! ```text
//!  LogClient ──► store (thread, queue) ──► node ──► core (Raft, no I/O)
//!      ▲                                     ├────► segment (files: the log) ──► disk
//!      └── subscription ◄── published ◄──────┴────► machine (epochs, ends, metadata)
//!            └─ filter: what a reader wants, as those above the log understand it
//! ```

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod archive;
pub mod branch_offset;
pub mod client;
pub mod cluster;
pub mod cluster_join;
pub mod command;
mod committed_tail;
pub mod core;
pub mod disk;
mod dropped;
pub mod filter;
pub mod findings;
pub mod grpc;
pub mod history;
pub mod identity;
pub mod leader_placement;
mod local;
pub mod members;
pub mod node;
mod node_metrics;
mod participants;
pub mod secret;
pub mod segment;
pub mod state_machine;
pub mod step_driver;
mod store;
pub mod stream;
mod subscription;
pub mod survivor;
pub mod tls;
pub mod transport;
mod wire;

pub use node::ClusterView;
pub use store::{LogStore, LogStoreConfig, OpenError};
pub use wire::Malformed;

#[cfg(test)]
mod tests;
