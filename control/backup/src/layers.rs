//! Copying layers to the store of backups: for the backup under way, or in the background for a later one.

use alluvium_layers::layer::{LayerCache, LayerDescriptor, LayerError, LayerReader};
use alluvium_objects::ObjectStore;
use metrics::counter;
use tokio::task::JoinHandle;

use crate::copy::{COPIES, Expected, Progress, concurrently};
use crate::descriptor::StoredObject;
use crate::error::BackupError;
use crate::image::Image;
use crate::log_source::range_with;

/// The maximum amount of log that a backup includes in place of layer files that are still being copied. A restore or a
/// regional standby must replay this log.
pub(crate) const MAX_DEFERRED_BYTES: u64 = 64 << 20;

/// The key of each layer, the result of copying it, and whether the copy was newly written.
pub(crate) type Copied = Vec<(String, Result<StoredObject, BackupError>, bool)>;

/// Copies layers. The flag of each layer says whether the target may have it already. A missing layer does not keep the
/// others from being copied.
pub(crate) async fn copy(
    layers: &[(LayerDescriptor, bool)],
    source: &ObjectStore,
    target: &ObjectStore,
    progress: &Progress,
) -> Result<Copied, BackupError> {
    progress.expect(layers.iter().map(|(layer, _)| layer.size_bytes).sum());
    let mut copies = Vec::new();
    for (layer, is_there) in layers {
        copies.push(async move {
            if *is_there
                && let Ok(object) = copy_layer(layer, None, target, progress).await
                // A damaged copy is kept if the source is damaged too: together they may have every block.
                && (!object.is_damaged
                    || (object.expected().find(source).await.is_ok() && find_fault(source, layer).await?.is_some()))
            {
                return Ok((layer.key(), Ok(object), false));
            }
            Ok((layer.key(), copy_layer(layer, Some(source), target, progress).await, true))
        });
    }
    concurrently(COPIES, copies).await
}

/// Returns whether the manifests of `earlier` form a usable image with the recovery point of `fresh`, as if the page
/// servers had made no progress. None of those manifests may have been truncated to its point.
pub(crate) async fn can_stand_in(earlier: &Image, fresh: &Image) -> Result<bool, BackupError> {
    if earlier.point.lineage != fresh.point.lineage
        || earlier.snapshot().await?.branches != fresh.snapshot().await?.branches
    {
        return Ok(false);
    }
    let tails = Image { point: fresh.point.clone(), manifests: earlier.manifests.clone() }.tails().await?;
    let own = fresh.tails().await?;
    let [bytes, own_bytes] =
        [&tails, &own].map(|tails| tails.iter().map(|(_, from, end)| end.since(*from)).sum::<u64>());
    let is_archived =
        tails.iter().all(|(stream, from, end)| from == end || range_with(&fresh.point, *stream, *from).is_ok());
    Ok(is_archived && bytes <= own_bytes + MAX_DEFERRED_BYTES)
}

/// The copy of an image's new layers, as a task. Dropping it stops it.
pub(crate) struct BackgroundCopy {
    image: Image,
    task: JoinHandle<Result<Copied, BackupError>>,
}

impl BackgroundCopy {
    /// Starts a background task that runs [`copy`] to copy layer files from `source` to `target`.
    pub(crate) fn start(
        image: Image,
        layers: Vec<(LayerDescriptor, bool)>,
        source: ObjectStore,
        target: ObjectStore,
    ) -> BackgroundCopy {
        let task = tokio::spawn(async move { copy(&layers, &source, &target, &Progress::default()).await });
        BackgroundCopy { image, task }
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.task.is_finished()
    }

    /// Waits for the copy to finish.
    pub(crate) async fn finish(mut self) -> (Image, Result<Copied, BackupError>) {
        let copied = (&mut self.task).await;
        (self.image.clone(), copied.unwrap_or_else(|error| Err(BackupError::Unavailable(error.to_string()))))
    }
}

impl Drop for BackgroundCopy {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Checks a store's copy of a layer file, and describes the first corruption found.
pub(crate) async fn find_fault(store: &ObjectStore, layer: &LayerDescriptor) -> Result<Option<String>, BackupError> {
    match LayerReader::new(store.clone(), LayerCache::new(0, 0)).inspect(layer).await {
        Ok(inspection) => Ok(inspection.fault),
        Err(LayerError::Object(error)) => Err(error.into()),
        Err(error) => Err(BackupError::Refused(error.to_string())),
    }
}

/// Copies a layer from `source`, or takes the copy that `target` has, and checks that copy against the layer's own checksums.
/// A damaged layer is kept: its other blocks are still needed for a restore.
async fn copy_layer(
    layer: &LayerDescriptor,
    source: Option<&ObjectStore>,
    target: &ObjectStore,
    progress: &Progress,
) -> Result<StoredObject, BackupError> {
    let key = layer.key();
    let size_bytes = layer.size_bytes;
    let expected = Expected { key: &key, size_bytes, crc: None };
    let crc = expected.copy(source.unwrap_or(target), source.and(Some(target)), progress).await?;
    let fault = find_fault(target, layer).await?;
    if let Some(fault) = fault.as_ref().filter(|_| source.is_some()) {
        counter!("alluvium_backup_damaged_layers_total").increment(1);
        tracing::warn!(
            key,
            fault,
            "the backup found a damaged data file; run `alluvium ctl repair --scrub` so that a later \
             backup can copy it"
        );
    }
    Ok(StoredObject { key, size_bytes, crc, piece: None, is_damaged: fault.is_some(), first_backup: 0 })
}
