//! Which commit times are dropped, and which time layers are merged. Pure.

use std::collections::HashSet;

use alluvium_layers::layer::{LayerDescriptor, LayerId};
use alluvium_layers::manifest::Manifest;
use alluvium_storage::Lsn;

/// The number of time layers of one level that are merged into one layer of the next level.
const MERGED_TOGETHER: usize = 8;
/// The maximum size of a merged layer of commit timestamps. It bounds the work of a merge, and of searching the result
/// for an LSN.
const MAX_MERGED_BYTES: u64 = 16 << 20;

/// Drops the commit times below both the horizon and the expiry's `cutoff`, and returns the time layers that are to be taken off the
/// manifest. The last commit at or below that point stays: it made the oldest state that is kept. The horizon may be ahead of the
/// cutoff, and the next cutoff is found by its time.
pub(crate) fn expire(manifest: &mut Manifest, cutoff: Lsn, now_us: u64) -> HashSet<LayerId> {
    let layers = manifest.time_layers();
    let horizon = manifest.horizon.min(cutoff);
    let begun = layers.partition_point(|layer| layer.first_commit().lsn <= horizon);
    let recent = manifest.recent_commits.partition_point(|commit| commit.lsn <= horizon);
    let gone = &layers[..if recent > 0 { begun } else { begun.saturating_sub(1) }];
    let lasts = gone.iter().map(|layer| layer.last_commit().unwrap_or(layer.first_commit()));
    let dropped = lasts.chain(manifest.recent_commits.drain(..recent.saturating_sub(1)));
    // Not beyond the clock, so that the doubt from a commit that was ahead of it ends with that commit.
    manifest.dropped_time_us =
        dropped.map(|commit| commit.time_us).fold(manifest.dropped_time_us, u64::max).min(now_us);
    gone.iter().map(LayerDescriptor::id).collect()
}

/// Chooses adjacent layers of commit timestamps to merge. Layers that are `unreadable` or inherited are excluded.
pub(crate) fn plan_merge<'a>(
    layers: &'a [LayerDescriptor],
    is_own: impl Fn(&LayerDescriptor) -> bool,
    unreadable: &HashSet<LayerId>,
) -> Option<&'a [LayerDescriptor]> {
    let may_merge =
        |layer: &LayerDescriptor| is_own(layer) && layer.last_commit().is_some() && !unreadable.contains(&layer.id());
    layers.windows(MERGED_TOGETHER).find(|group| {
        group.windows(2).all(|pair| pair[0].level == pair[1].level && pair[0].last_page <= pair[1].first_page)
            && group.iter().all(may_merge)
            && group.iter().map(|layer| layer.size_bytes).sum::<u64>() <= MAX_MERGED_BYTES
    })
}
