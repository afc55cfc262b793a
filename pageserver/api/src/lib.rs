//! The contract of page servers: the trait of their clients, its requests, answers and errors, and the clock and retention by which
//! history expires.
//!
//! The crate `pageserver` implements the trait, in a process and over gRPC.
//!
//! # Invariants
//!
//! - Everything here reaches a page server only through [`client::PageClient`].
//! - **Absent:** gRPC, layer files and object stores. A change of the server therefore recompiles none of its clients.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod client;
pub mod clock;
pub mod compaction;
pub mod damage;
pub mod metrics;
pub mod problem;
pub mod retention;
pub mod scrub;
pub mod usage;
