//! The change feed: captured changes as rows of ordinary trees, so that failover, replicas and backups carry them.
//!
//! ```text
//!   directory   rows in the tree of pending frees: the segments by their first position, and the floor
//!   segment     a tree of commits by position, with the descriptions that they use
//!   body        a tree with the changes and descriptions of one large commit, which its segment names
//! ```
//!
//! A segment needs nothing outside itself and its bodies, so trimming only drops trees. The sequencer appends to the last segment
//! (`sequencer/feed.rs`), and each primary begins one of its own.

pub(crate) mod format;
pub(crate) mod segments;

use std::sync::{Arc, OnceLock};

use alluvium_base::store::{FeedDescription, Origin};
use alluvium_storage::{Lsn, TreeId};

/// The changes of a commit.
#[derive(Default)]
pub(crate) struct Captured {
    pub(crate) database: u32,
    pub(crate) xid: u32,
    pub(crate) origin: Option<Origin>,
    /// The cell that receives the position of a change made outside a transaction. `None` for other commits.
    pub(crate) standalone: Option<Arc<OnceLock<Lsn>>>,
    pub(crate) changes: u64,
    /// The greatest [`NewChange::message_bytes`](alluvium_base::store::NewChange::message_bytes), including that of changes that were undone.
    pub(crate) message_bytes: usize,
    /// The size of the frames of all changes, and of the descriptions in `body`.
    pub(crate) bytes: u64,
    /// The separate tree that holds the descriptions and frames of a large commit.
    pub(crate) body: Option<TreeId>,
    pub(crate) descriptions: Vec<FeedDescription>,
    pub(crate) frames: Vec<u8>,
}
