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
//! - [`disk`]: one file on the compute's local disk. A compute adopts the unchanged pages of the one before it.
//! - [`node`]: the memory of an `alluvium cache` process, shared by all computes. [`pool`] is its client side. Its agent and its
//!   gRPC service are in `compute/cachenode`.
//! - [`encrypted`]: a client that gives a node only ciphertext.
//! - [`page_list`]: the pages in use, from which other computes warm up.
//!
//! # Invariants
//!
//! - LSNs above the durable one never enter an entry, because a failover uses them again.
//! - A reused page number needs no invalidation: its new content is a record, so `not_modified_since` is past the old
//!   entry.
//! - Keys on cache nodes, and the saved index of a disk cache, include the branch and the database's identity, which a restore changes.
//! - A compute knows no changes from before its start. So computes tell the cache nodes which pages changed in a range
//!   of the log, and the nodes extend all other entries to its end (`client::Renewal`).
//! - **Absent:** files (the host supplies the disk), and agreement on the members: a request to the wrong node is a
//!   miss.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod client;
pub mod disk;
pub mod encrypted;
mod entry;
pub mod node;
pub mod page_list;
pub mod pool;
pub mod shared;
pub mod testing;
#[cfg(test)]
mod tests;

pub use entry::{CachedPage, Keyspace, Validity};
