//! Merging time layers, so that their number follows the bytes that they hold and not the number of flushes.

use std::collections::HashSet;
use std::sync::Arc;

use alluvium_layers::layer::{LayerDescriptor, LayerError};
use alluvium_layers::manifest::Manifest;

use super::after_failure;
use super::garbage::discard;
use super::local_copies::copy_new;
use crate::commit_times::{merge, plan_merge};
use crate::compaction::{JobError, apart};
use crate::metrics as names;
use crate::shard::{Shard, layer_bytes};

/// Merges layers of commit timestamps whenever enough adjacent layers have the same level.
pub(crate) async fn merge_times(shard: Arc<Shard>) {
    let mut changes = shard.watch_changes();
    // Layers of merges that met damage. They stay as they are until they expire; the scrubber reports the damage.
    let mut unreadable = HashSet::new();
    let is_own = |layer: &LayerDescriptor| (layer.branch, layer.shard) == (shard.config.branch, shard.config.shard);
    while !shard.stopping() && !shard.is_lost() {
        changes.borrow_and_update();
        let planned = {
            let view = shard.view();
            let layers = &view.times().layers;
            unreadable.retain(|id| layers.iter().any(|layer| layer.id() == *id));
            plan_merge(layers, is_own, &unreadable).map(<[_]>::to_vec)
        };
        let Some(layers) = planned else {
            tokio::select! {
                _ = changes.changed() => {}
                () = shard.stopped() => {}
            }
            continue;
        };
        match merge_once(&shard, &layers).await {
            Ok(()) | Err(JobError::Stopped) => {}
            Err(error) => {
                if !matches!(&error, JobError::Layer(LayerError::Object(error)) if error.is_transient()) {
                    unreadable.extend(layers.iter().map(LayerDescriptor::id));
                }
                after_failure(&shard, "compaction", &error).await;
            }
        }
    }
}

async fn merge_once(shard: &Arc<Shard>, layers: &[LayerDescriptor]) -> Result<(), JobError> {
    let replaced: HashSet<_> = layers.iter().map(LayerDescriptor::id).collect();
    let _in_use = shard.use_layers(replaced.iter().copied(), false);
    let owned = shard.clone();
    let layers = layers.to_vec();
    let work = move || async move {
        let next_name = || owned.next_name();
        let stopped = || owned.stopping() || owned.is_lost();
        merge(&owned.job_context(&owned.reader, &owned.store, &next_name, &stopped), &layers).await
    };
    let merged = apart(work).await?;
    metrics::counter!(names::WRITTEN_BYTES, "work" => "merge").increment(layer_bytes(&merged));
    copy_new(shard, &merged, None).await;
    let change = |manifest: &mut Manifest| {
        if manifest.layers.contains_all(&replaced) {
            discard(manifest, &replaced);
            manifest.layers.extend(merged);
        } else {
            // Some have expired meanwhile.
            manifest.garbage.extend(merged.iter().map(|layer| layer.name));
        }
    };
    shard.update_manifest(change).await.map(drop).map_err(|_| JobError::Stopped)
}
