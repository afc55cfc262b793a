//! Storage formats and structures: IDs, pages, redo records, B+trees over a page source, key and row codecs, spill
//! files, local caches and encryption. Object stores are in `storage/objects`, and layer files in `storage/layers`.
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
//! - **Absent:** sibling pointers in trees, an async runtime, and any client of an object store.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod batch;
pub mod btree;
pub mod bulk;
pub mod commit;
pub mod encryption;
pub mod ids;
pub mod key;
pub mod layout;
pub mod local_cache;
pub mod object;
pub mod page;
pub mod record;
pub mod row;
pub mod spill;
pub mod system;
pub mod testing;
pub mod varint;

pub use ids::{BranchId, Epoch, Generation, LayerName, LogPosition, Lsn, PageNo, ShardId, TreeId};
