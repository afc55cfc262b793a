//! [`ImmediateRows`]: rows that are read and written outside any transaction.

use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::Durability;
use crate::error::Result;

/// Reads and writes of single rows outside any transaction. Sequences and counters use them, because no rollback may undo their steps.
pub trait ImmediateRows: Durability {
    /// Writes and commits one row immediately, outside any transaction. This is used to reserve sequence values.
    /// Returns the commit LSN. No later commit becomes durable before this write.
    fn put_immediate(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<Lsn>;
    /// The newest committed value, outside any snapshot. Waits until the commit that wrote it is visible.
    fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>>;
}
