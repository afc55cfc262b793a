//! The layers that the shards of a process use. They decide what the cache evicts, and whether it is too small.

use super::DiskCache;
use super::frames::{Digest, ObjectId};
use crate::layer::LayerDescriptor;

/// One shard's list of its layers. The layers lose their rank when it is dropped, unless another shard lists them too.
#[derive(Debug)]
#[must_use]
pub struct Claim {
    cache: DiskCache,
    /// The objects, each with whether the newest state needs it.
    objects: Vec<(ObjectId, bool)>,
}

impl DiskCache {
    /// Ranks a shard's layers for as long as the result lives. `is_present` tells the layers that reads of the newest state need.
    /// The others are evicted first.
    pub fn claim(&self, layers: &[LayerDescriptor], is_present: impl Fn(&LayerDescriptor) -> bool) -> Claim {
        let pieces = &self.files.pieces;
        let claim = |layer: &LayerDescriptor| {
            let object = Digest::of(&layer.key()).id();
            let is_present = is_present(layer);
            pieces.slots.lock().claim(object, pieces.numbers(&(0..layer.size_bytes)).end, is_present);
            (object, is_present)
        };
        Claim { cache: self.clone(), objects: layers.iter().map(claim).collect() }
    }

    /// Returns the bytes by which the present layers of all shards exceed the room for them; zero if they fit.
    pub fn shortage_bytes(&self) -> u64 {
        let (needed, room) = self.files.pieces.slots.lock().demand();
        needed.saturating_sub(room) * self.files.pieces.piece_bytes()
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        for (object, is_present) in &self.objects {
            self.cache.files.pieces.slots.lock().unclaim(*object, *is_present);
        }
    }
}
