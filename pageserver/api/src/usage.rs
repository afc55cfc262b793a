//! [`ShardUsage`]: the space that a shard takes in the object store.

use alluvium_storage::Lsn;

/// Sizes of a shard's layers, in bytes as stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ShardUsage {
    /// The size of the layers that are needed to read the newest state.
    pub present_bytes: u64,
    /// The size of the layers that are not needed to read the newest state.
    pub history_bytes: u64,
    /// The part of `present_bytes` and `history_bytes` that this branch has written itself.
    pub own_bytes: u64,
    /// The number of layers.
    pub layers: u64,
    /// Objects that wait for deletion, or that only other branches read.
    pub garbage_objects: u64,
    /// The LSN up to which all records are stored in layers.
    pub durable_lsn: Lsn,
    /// The oldest LSN that can be read.
    pub horizon_lsn: Lsn,
}
