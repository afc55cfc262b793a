//! Damage of a shard's layers: finding, recording and repairing it.
//!
//! ```text
//! a read, a rewrite or the scrubber meets damage ─► suspect ─► inspected ─► finding ─► repaired, or tried again later
//!        │                                                                     │
//!        └ goes on with another copy, or with a hole                           └ published in the directory
//! ```
//!
//! The other copies are the local disk, [`LayerCopies`], and objects that an operator has put below [`STAGED_PREFIX`].
//! A hole ([`alluvium_layers::layer::Hole`]) fails the reads of its pages and nothing else.

pub(crate) mod coverage;
mod findings;
mod inspection;
pub mod scrub;

use std::ops::Range;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_objects::ObjectStore;
use alluvium_storage::BranchId;
use alluvium_storage::object::ObjectError;
use async_trait::async_trait;
use bytes::Bytes;
pub(crate) use findings::Findings;
pub(crate) use inspection::damage_of;

/// An object whose key is this prefix and a layer's key counts as a copy of that layer.
pub const STAGED_PREFIX: &str = "repair/";

/// The keys of a branch's own objects, and of the copies of them that an interrupted repair has left.
pub async fn branch_objects(store: &ObjectStore, branch: BranchId) -> Result<Vec<String>, ObjectError> {
    let [staged, own] = branch_prefixes(branch);
    Ok([store.list(&staged).await?, store.list(&own).await?].concat())
}

/// Returns the prefix of a branch's staged objects, and that of its other objects.
pub(crate) fn branch_prefixes(branch: BranchId) -> [String; 2] {
    [format!("{STAGED_PREFIX}branches/{branch}"), format!("branches/{branch}")]
}

/// A place that may have copies of layers.
#[async_trait]
pub trait LayerCopies: Send + Sync {
    /// Returns a byte range of a layer from each copy that has it. The bytes are not verified.
    async fn ranges(&self, layer: &LayerDescriptor, range: Range<u64>) -> Vec<Bytes>;
}

impl std::fmt::Debug for dyn LayerCopies {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("LayerCopies")
    }
}

/// A store of backups has layers under their own keys.
#[async_trait]
impl LayerCopies for ObjectStore {
    async fn ranges(&self, layer: &LayerDescriptor, range: Range<u64>) -> Vec<Bytes> {
        self.get_range(&layer.key(), range).await.into_iter().collect()
    }
}
