//! The division of a process's memory for record buffers among the shards that it has.
//!
//! The configuration of a shard has the limits for the case that one server has all shards of the branch, and many other branches.
//! A server with fewer gives each shard a larger part. Its flushes are then larger and fewer, and its records are merged less often.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_storage::BranchId;
use parking_lot::Mutex;

use crate::config::PageServerConfig;

/// The largest buffer that a host gives to a shard. A flush writes one layer, and a merge reads several of them whole.
const MAX_SHARD_BUFFER_BYTES: usize = 64 << 20;
/// The most memory for open buffers that a branch has regardless of the other branches. Memory beyond it is divided among the branches.
pub(crate) const GUARANTEED_BRANCH_BYTES: usize = 64 << 20;
/// The factor by which an owner's buffer may exceed its configured size where secondaries are kept. A secondary holds the
/// records until the owner has flushed them, and may be on a server with more shards.
const GROWTH_WITH_SECONDARIES: usize = 2;

/// The memory for the open buffers of a process, and the number of its shards. Cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct BufferBudget {
    bytes: usize,
    /// The numbers of owned shards and of secondaries, for each branch that has any.
    shards: Arc<Mutex<BTreeMap<BranchId, [usize; 2]>>>,
}

/// The limits on a shard's buffers at one moment. The fields have the meaning that they have in [`PageServerConfig`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BufferLimits {
    pub buffer_bytes: usize,
    pub frozen_bytes: usize,
}

/// A shard's part of a [`BufferBudget`]. The other shards get it when it is dropped.
#[derive(Debug)]
pub(crate) struct BufferShare {
    budget: BufferBudget,
    branch: BranchId,
    is_secondary: bool,
    configured: BufferLimits,
}

impl BufferBudget {
    pub fn new(bytes: usize) -> BufferBudget {
        BufferBudget { bytes, shards: Arc::default() }
    }

    /// Counts a shard with this configuration until the result is dropped.
    pub fn share(&self, config: &PageServerConfig, is_secondary: bool) -> BufferShare {
        self.shards.lock().entry(config.branch).or_default()[usize::from(is_secondary)] += 1;
        let configured = BufferLimits { buffer_bytes: config.buffer_bytes, frozen_bytes: config.frozen_bytes };
        BufferShare { budget: self.clone(), branch: config.branch, is_secondary, configured }
    }
}

impl BufferShare {
    /// Returns the present limits. They are never below the configured ones.
    pub fn limits(&self) -> BufferLimits {
        let shards = self.budget.shards.lock();
        let count = |is_secondary| shards.get(&self.branch).map_or(0, |counts| counts[usize::from(is_secondary)]);
        let secondaries = count(true);
        let branch_bytes = (self.budget.bytes / shards.len()).max(self.budget.bytes.min(GUARANTEED_BRANCH_BYTES));
        let mut buffer_bytes = (branch_bytes / (count(false) + secondaries)).min(MAX_SHARD_BUFFER_BYTES);
        drop(shards);
        let configured = self.configured;
        if !self.is_secondary && secondaries > 0 {
            buffer_bytes = buffer_bytes.min(configured.buffer_bytes.saturating_mul(GROWTH_WITH_SECONDARIES));
        }
        if buffer_bytes <= configured.buffer_bytes {
            return configured;
        }
        let frozen_bytes = configured.frozen_bytes.saturating_mul(buffer_bytes) / configured.buffer_bytes.max(1);
        BufferLimits { buffer_bytes, frozen_bytes }
    }
}

impl Drop for BufferShare {
    fn drop(&mut self) {
        let mut shards = self.budget.shards.lock();
        let counts = shards.get_mut(&self.branch).expect("the shard has been counted");
        counts[usize::from(self.is_secondary)] -= 1;
        if *counts == [0, 0] {
            shards.remove(&self.branch);
        }
    }
}
