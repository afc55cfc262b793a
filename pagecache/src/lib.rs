//! Caches between a compute's memory and the page servers.
//!
//! ```text
//!   memory ──miss──► disk cache ──miss──► cache nodes ──miss, or late──► page servers
//!      └──evicted──────►┴────────────────────►┴◄───────fetched────────────────┘
//! ```
//!
//! An entry states a fact about durable history: a page has these bytes from one LSN through another ([`Validity`]). Durable
//! history never changes, so nothing is ever invalidated. An entry that is too old answers no request, and any entry may be lost.
//!
//! - [`disk`]: one file on the compute's local disk. It starts empty with every compute.
//! - [`node`]: the memory of an `alluvium cache` process, shared by all computes. [`pool`] is its client side.
//! - [`page_list`]: the pages in use, from which other computes warm up.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod agent;
pub mod client;
pub mod disk;
mod entry;
pub mod grpc;
pub mod node;
pub mod page_list;
mod policy;
pub mod pool;
pub mod shared;
pub mod testing;
#[cfg(test)]
mod tests;

pub use entry::{CachedPage, Keyspace, Validity};
