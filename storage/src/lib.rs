//! Storage formats and structures: IDs, pages, redo records, B+trees over a page source, key and row codecs, layer
//! files, manifests, the object-store wrapper and encryption.
//!
//! Nothing here opens a socket, reads a clock or knows SQL. What is persisted is defined in one file
//! per format, each with its round-trip and rejection tests.
//!
//! # Invariants
//!
//! - Bytes become a `Page` only through `Page::load`, which checks checksum and structure. `Page::restore`, for a
//!   process's own disk cache, checks the checksum alone.
//! - Every change goes through `redo`, which is pure and keeps the structure valid for any record. The writer and all
//!   replayers therefore hold the same bytes.
//! - `btree::prepare` checks all limits before the first record, so a page is never changed halfway.
//! - An object is written once, or again with the same content by a repair. Manifests change only by `ObjectStore::swap`.
//!   The local store is our own, because that of `object_store` has neither conditional updates nor fsync.
//! - **Absent:** sibling pointers in trees, and any decision that depends on LIST.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod batch;
pub mod blocking;
pub mod btree;
pub mod bulk;
pub mod commit;
pub mod encryption;
mod file_range;
pub mod ids;
pub mod key;
pub mod layer;
pub mod layout;
pub mod local_cache;
pub mod manifest;
pub mod object;
pub mod page;
pub mod record;
pub mod rotation;
pub mod row;
pub mod spill;
pub mod stored_columns;
pub mod testing;
pub mod varint;

pub use ids::{BranchId, Epoch, Generation, LogPosition, Lsn, PageNo, ShardId, TreeId};
