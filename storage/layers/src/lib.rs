//! The files in which page servers keep pages in an object store: immutable layers, and the manifest that lists a shard's layers.
//!
//! # Invariants
//!
//! - A layer is written once, or again with the same content by a repair.
//! - A manifest changes only by `ObjectStore::swap`.
//! - **Absent:** clocks, and any decision that depends on LIST.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod layer;
pub mod manifest;
