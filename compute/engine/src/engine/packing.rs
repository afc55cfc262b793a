//! Steps that pack sparse leaves, for VACUUM FULL and for the reclaimer's thread.
//!
//! A step reads and builds its leaves outside the sequencer, and links them in one internal batch if none has changed meanwhile. It
//! changes no row and takes no row lock. Older snapshots, replicas and branches treat the batch like a merge of leaves.

use alluvium_base::error::Result;
use alluvium_storage::btree::{self, Effort};
use alluvium_storage::{Lsn, TreeId};

use super::Engine;
use crate::cache::SnapshotReader;
use crate::cache::tree_reads::existing;

/// The maximum number of leaves in a step. Their images take at most half a megabyte of log.
pub(crate) const MAX_WINDOW_LEAVES: usize = 64;
/// The minimum number of leaves in a step: a leaf and its two siblings.
pub(crate) const MIN_WINDOW_LEAVES: usize = 3;

/// The outcome of [`Engine::pack_step`].
pub(crate) struct PackStep {
    pub(crate) outcome: Packed,
    /// The number of leaves from the starting key up to `next`.
    pub(crate) passed_leaves: usize,
    /// The key from which the next step goes on. `None` at the end of the tree.
    pub(crate) next: Option<Vec<u8>>,
}

/// The effect of a step on its leaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packed {
    /// The leaves were packed by the batch that ends at this LSN.
    At(Lsn),
    /// The leaves are not worth packing, or the tree is gone.
    Needless,
    /// A commit has changed one of the leaves after they were read, so nothing was done.
    Overtaken,
}

impl Engine {
    /// Packs some leaves from the key `from` on, as they are at the durable LSN. The tree must not be freed during the call.
    pub(crate) fn pack_step(
        &self,
        tree: TreeId,
        from: &[u8],
        window_leaves: usize,
        effort: Effort,
    ) -> Result<PackStep> {
        let at = self.positions.durable();
        let protected = self.cache.protect(at);
        let reader = SnapshotReader::new(self.cache.clone(), at);
        let window_leaves = window_leaves.min(self.cache.batch_pages()).clamp(MIN_WINDOW_LEAVES, MAX_WINDOW_LEAVES);
        let planned = btree::plan_packing(&reader, tree, from, window_leaves, effort);
        let step = existing(&self.cache, tree, at, planned)?.unwrap_or_default();
        drop(protected);
        let outcome = match &step.packing {
            Some(packing) => self.sequencer.pack(packing, at)?.map_or(Packed::Overtaken, Packed::At),
            None => Packed::Needless,
        };
        Ok(PackStep { outcome, passed_leaves: step.passed_leaves, next: step.next })
    }
}
