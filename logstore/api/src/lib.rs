//! The contract of the log service: the traits of its clients, their answers and errors, and the records and limits that clients share.
//!
//! The crate `logstore` implements the traits, in a process and over gRPC.
//!
//! # Invariants
//!
//! - Everything here reaches the log only through [`client::LogClient`] and [`client::MetadataClient`].
//! - **Absent:** Raft, gRPC, files and object stores. A change of the server therefore recompiles none of its clients.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod archive;
pub mod client;
pub mod findings;
pub mod limits;
pub mod liveness;
pub mod nodes;
pub mod runs;
pub mod time;
pub mod wire;

pub use wire::Malformed;
