//! Copies of layers on local disk, as space allows, for reads during an object store outage.
//!
//! Layers that this server writes are copied during upload, before the manifest names them: an outage may begin at any
//! moment and freeze the manifest. Layers from others (the previous owner, compactors, a parent branch) are fetched.
//! A full cache evicts history for them. History itself is copied only into free space.
//!
//! A secondary leaves out the layers of a bulk load, which images replace within seconds, unless they are still needed after [`SETTLE`].

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::{APPENDED_LEVEL, LayerDescriptor, LayerError, LayerId, LayerKind, Recovery};
use futures::StreamExt;
use tokio::time::Instant;

use super::{after_failure, next_review};
use crate::compaction::Throttle;
use crate::layer_map::LayerMap;
use crate::metrics as names;
use crate::shard::Shard;
use crate::shard::usage::present_layers;

/// Layers whose indexes are loaded ahead of the first read, newest first.
const PRELOADED_INDEXES: usize = 512;
/// Indexes that are loaded at a time.
const INDEXES_AT_ONCE: usize = 32;
/// Bytes that a throttled rewrite copies between two pauses.
const THROTTLED_PART_BYTES: u64 = 2 << 20;

/// The age at which a secondary copies a layer of appended pages.
const SETTLE: Duration = Duration::from_secs(20);

/// Copies layers to local disk before they are added to the manifest, unless they are already there. If a copy fails or
/// does not fit, later reads just use the object store.
pub(super) async fn copy_new(shard: &Shard, layers: &[LayerDescriptor], throttle: Option<&Throttle>) {
    for layer in layers {
        let mut copied = 0;
        while copied < layer.size_bytes {
            // The first part is small in any case: a new throttle does not know the log's rate yet.
            let is_slow = throttle.is_some_and(|throttle| copied == 0 || throttle.is_active());
            copied = if is_slow { copied + THROTTLED_PART_BYTES } else { layer.size_bytes };
            if !matches!(shard.reader.keep_prefix(layer, copied).await, Ok(true)) {
                return;
            }
            if let Some(throttle) = throttle {
                throttle.pace().await;
            }
        }
    }
}

/// Copies the manifest's layers to local disk, starting with those that the newest page versions need.
pub(crate) async fn copy_all(shard: Arc<Shard>) {
    let Some(disk) = &shard.disk else { return };
    // It tells the cache which layers to evict first, and is replaced only by the next one.
    let mut _claim = None;
    let mut changes = shard.watch_changes();
    let mut appended = HashMap::new();
    while !shard.stopping() && !shard.is_lost() {
        let seen = *changes.borrow_and_update();
        let manifest = shard.manifest().await;
        let present = present_layers(&LayerMap::new(&manifest));
        let mut layers: Vec<_> = manifest.layers.into_iter().collect();
        let unsettled = if shard.is_secondary() { leave_out_loads(&shard, &mut layers, &mut appended) } else { 0 };
        let is_present = |layer: &LayerDescriptor| present.contains(&layer.id());
        _claim = Some(disk.claim(&layers, is_present));
        // A page is read from the newest layer back to an image. An old image may thus be needed although newer layers are history.
        layers.sort_by_key(|layer| Reverse((is_present(layer), layer.visible_lsn, layer.kind == LayerKind::Image)));
        preload_indexes(&shard, &layers).await;
        let copied = copy_until_full(&shard, &layers).await;
        shard.set_layers_not_local(unsettled + layers.len() - copied.as_ref().unwrap_or(&0));
        metrics::gauge!(names::CACHE_SHORTAGE_BYTES).set(disk.shortage_bytes() as f64);
        // The index of a layer that is on local disk is there, too.
        copy_indexes(&shard, &layers[*copied.as_ref().unwrap_or(&layers.len())..]).await;
        match copied {
            Ok(_) if unsettled > 0 => drop(tokio::time::timeout(SETTLE, next_review(&shard, &mut changes, seen)).await),
            Ok(_) => next_review(&shard, &mut changes, seen).await,
            Err(error) => after_failure(&shard, "local copies", &error).await,
        }
    }
}

/// Copies the manifest after its changes. The copy has all layers in it, so a large shard makes one only after several changes.
pub(crate) async fn copy_manifests(shard: Arc<Shard>) {
    let Some(local) = &shard.local_manifests else { return };
    let mut changes = shard.watch_changes();
    while !shard.stopping() && !shard.is_lost() {
        let seen = *changes.borrow_and_update();
        local.save(shard.shown_manifest()).await;
        next_review(&shard, &mut changes, seen).await;
    }
}

/// Removes the layers of appended pages that the newest state does not need, or that were first seen less than [`SETTLE`] ago.
/// Returns the number of the latter. `first_seen` has the times.
fn leave_out_loads(
    shard: &Shard,
    layers: &mut Vec<LayerDescriptor>,
    first_seen: &mut HashMap<LayerId, Instant>,
) -> usize {
    let view = shard.view();
    let now = Instant::now();
    let live = view.layers().live_runs().iter().filter(|run| run.level == APPENDED_LEVEL).flat_map(|run| &run.layers);
    *first_seen = live.map(|layer| (layer.id(), first_seen.get(&layer.id()).copied().unwrap_or(now))).collect();
    let has_settled = |seen: &Instant| now - *seen >= SETTLE;
    layers.retain(|layer| layer.level != APPENDED_LEVEL || first_seen.get(&layer.id()).is_some_and(has_settled));
    first_seen.values().filter(|seen| !has_settled(seen)).count()
}

/// Loads the indexes of layers, so that a read waits for one request and not for two. A failure is left to that read to report.
async fn preload_indexes(shard: &Shard, layers: &[LayerDescriptor]) {
    let loads: Vec<_> = layers.iter().take(PRELOADED_INDEXES).map(|layer| shard.reader.preload_index(layer)).collect();
    let mut loads = futures::stream::iter(loads).buffer_unordered(INDEXES_AT_ONCE);
    while !shard.stopping() && matches!(loads.next().await, Some(Ok(()))) {}
}

/// Copies the indexes of layers to local disk, as far as there is room. A failure is left to a read to report.
async fn copy_indexes(shard: &Shard, layers: &[LayerDescriptor]) {
    for layers in layers.chunks(INDEXES_AT_ONCE).take_while(|_| !shard.stopping() && !shard.is_lost()) {
        let copied = futures::future::join_all(layers.iter().map(|layer| shard.reader.keep_index(layer))).await;
        if !copied.contains(&Ok(true)) {
            return;
        }
    }
}

/// Copies layers to local disk in order until it is full. Returns how many of them are now on local disk.
async fn copy_until_full(shard: &Shard, layers: &[LayerDescriptor]) -> Result<usize, LayerError> {
    let mut copied = 0;
    for layer in layers.iter().take_while(|_| !shard.stopping() && !shard.is_lost()) {
        match shard.reader.keep(layer).await {
            Ok(true) => copied += 1,
            Ok(false) => break,
            Err(error) if error.is_damage() => shard.findings.suspect(layer),
            Err(error) => return Err(error),
        }
    }
    Ok(copied)
}
