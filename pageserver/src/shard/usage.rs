//! The space that a shard takes in the object store. Pure.

use std::collections::HashSet;

use alluvium_layers::layer::{LayerDescriptor, LayerId, UNSPLIT_LEVEL};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::page::PAGE_SIZE_BYTES;

use crate::compaction::loaded_bytes;
use crate::layer_map::LayerMap;

/// Computes the usage from a manifest and its layer map. A layer from before a split counts in each shard that
/// reads it.
pub fn usage_of(manifest: &Manifest, map: &LayerMap) -> ShardUsage {
    let present = present_layers(map);
    let bytes = |counts: &dyn Fn(&LayerDescriptor) -> bool| {
        manifest.layers.iter().filter(|layer| counts(layer)).map(|layer| layer.size_bytes).sum()
    };
    ShardUsage {
        present_bytes: bytes(&|layer| present.contains(&layer.id())),
        history_bytes: bytes(&|layer| !present.contains(&layer.id())),
        own_bytes: bytes(&|layer| layer.branch == manifest.branch),
        layers: manifest.layers.len() as u64,
        garbage_objects: manifest.garbage.len() as u64,
        durable_lsn: manifest.durable_lsn,
        horizon_lsn: manifest.horizon,
    }
}

/// Returns the layers that are needed to read the newest state.
pub(crate) fn present_layers(map: &LayerMap) -> HashSet<LayerId> {
    let images = map.tiling().tiles().iter().filter_map(|tile| tile.image.as_ref());
    let deltas = map.live_runs().iter().flat_map(|run| run.layers.iter().map(|layer| &**layer));
    images.chain(deltas).map(LayerDescriptor::id).collect()
}

/// The size of a shard's own pages, which decides about a split.
///
/// Images from before a split also hold other shards' pages, and page numbers also count free pages. So each of the two overstates
/// it, and a split lowers both. Loaded layers count as the images for which they stand in.
pub(crate) fn size_for_split(map: &LayerMap) -> u64 {
    let images = map.tiling().tiles().iter().filter_map(|tile| tile.image.as_ref());
    let by_images = images.map(|image| image.size_bytes >> u32::from(image.level == UNSPLIT_LEVEL)).sum::<u64>();
    let by_numbers = map.frontier().0.saturating_mul(PAGE_SIZE_BYTES as u64) / u64::from(map.holds().1.shards());
    (by_images + loaded_bytes(map)).min(by_numbers)
}
