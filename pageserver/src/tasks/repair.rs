//! Inspecting suspected layers, and repairing the damaged ones.
//!
//! 1. An object is written again from copies in which its blocks are sound.
//! 2. A hole of records is filled from its source, once that has a sound copy.
//! 3. An image is made again from the history below it, while that is kept.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::{Hole, Inspection, LayerDescriptor, LayerError, LayerId, LayerKind};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::damage::Damage;
use alluvium_storage::object::ObjectError;
use tokio::time::{Instant, sleep_until};

use super::after_failure;
use super::compact::has_unchanged;
use super::garbage::discard;
use crate::compaction::{JobError, apart, fill_holes, remake_image, run_job};
use crate::damage::damage_of;
use crate::shard::Shard;

/// The interval between attempts to repair lasting damage. Each attempt reads the damaged layers.
const RETRY_EVERY: Duration = Duration::from_secs(600);

/// Repairs whenever a layer is suspected, and now and then while damage lasts.
pub(crate) async fn repair_when_due(shard: Arc<Shard>) {
    let mut changes = shard.watch_changes();
    let mut retry_at = Instant::now() + RETRY_EVERY;
    while !shard.is_lost() {
        let has_damage = !shard.findings.damaged_layers().is_empty();
        let retries = tokio::select! {
            biased;
            () = shard.stopped() => return,
            () = sleep_until(retry_at), if has_damage => true,
            () = shard.findings.due.notified() => false,
            // A damaged layer may have left the manifest.
            _ = changes.changed(), if has_damage => false,
        };
        if retries || !has_damage {
            retry_at = Instant::now() + RETRY_EVERY;
        }
        if let Err(error) = repair(&shard, retries).await {
            after_failure(&shard, "repair", &error).await;
        }
    }
}

/// Inspects and repairs the suspected layers; with `retries` also those with lasting damage. After an error the rest stays suspected.
pub(crate) async fn repair(shard: &Arc<Shard>, mut retries: bool) -> Result<(), LayerError> {
    let _one_at_a_time = shard.findings.repairing.lock().await;
    loop {
        // Before the manifest: layers that it names later must not be taken for gone.
        let mut keys = shard.findings.take_suspects();
        let damaged = shard.findings.damaged_layers();
        if keys.is_empty() && damaged.is_empty() {
            return Ok(());
        }
        let all = shard.manifest().await.layers;
        let named: BTreeSet<String> = all.iter().map(LayerDescriptor::key).collect();
        damaged.difference(&named).for_each(|gone| shard.findings.forget(gone));
        keys.extend(damaged.into_iter().filter(|_| retries));
        let mut layers: Vec<_> = all.iter().filter(|layer| keys.contains(&layer.key())).cloned().collect();
        // Images are made of records and of older images.
        layers.sort_by_key(|layer| (layer.kind == LayerKind::Image, layer.end_lsn));
        let mut has_repaired = false;
        for (number, layer) in layers.iter().enumerate().take_while(|_| !shard.stopping()) {
            match repair_layer(shard, layer).await {
                Ok(is_repaired) => has_repaired |= is_repaired,
                Err(error) => {
                    shard.findings.inspect_later(layers[number..].iter().map(LayerDescriptor::key));
                    return Err(error);
                }
            }
        }
        if !has_repaired {
            return Ok(());
        }
        // One repair may have made another possible.
        retries = true;
    }
}

/// Inspects and repairs one layer, and returns whether anything was repaired. An error means that the layer could not
/// be inspected.
async fn repair_layer(shard: &Arc<Shard>, layer: &LayerDescriptor) -> Result<bool, LayerError> {
    let _in_use = shard.use_layers([layer.id()].into_iter(), false);
    let mut found = match shard.reader.inspect(layer).await {
        Err(error @ LayerError::Version { .. }) => {
            Inspection { fault: Some(error.to_string()), ..Inspection::default() }
        }
        found => found?,
    };
    if found.fault.is_some() {
        // A layer is rightly missing if it was replaced, also by the next owner.
        if !shard.is_owner().await {
            let reason = "the manifest is not known to be this server's".to_owned();
            return Err(ObjectError::Transient { key: layer.key(), reason }.into());
        }
        if !shard.names(layer.id()).await {
            return Ok(false);
        }
    }
    note(shard, layer, &found, "it is intact again");
    if !shard.config.repairs_damage || (found.fault.is_none() && found.holes.is_empty()) {
        return Ok(false);
    }
    let repaired = async {
        let is_mended = found.fault.is_some() && shard.reader.mend(layer).await?;
        if is_mended {
            found = Inspection { holes: std::mem::take(&mut found.holes), ..Inspection::default() };
            note(shard, layer, &found, "it was rewritten from an intact copy");
        }
        let is_replaced = match layer.kind {
            LayerKind::Delta if found.fault.is_none() => fill(shard, layer, &found.holes).await?,
            LayerKind::Image if found.fault.is_some() || !found.holes.is_empty() => remake(shard, layer).await?,
            _ => false,
        };
        Ok::<_, JobError>(is_mended || is_replaced)
    };
    Ok(repaired.await.unwrap_or_else(|error| {
        tracing::warn!(layer = layer.key(), %error, "cannot repair a damaged data file yet");
        false
    }))
}

fn note(shard: &Shard, layer: &LayerDescriptor, found: &Inspection, remedy: &str) {
    let clock = &shard.config.clock;
    shard.findings.set(
        &layer.key(),
        damage_of(layer, found, clock.raw().to_unix_us()),
        remedy,
        clock.now().to_unix_us(),
    );
}

/// Restores history that a layer lost to corruption, using the first damaged source object of which an intact copy
/// exists.
async fn fill(shard: &Arc<Shard>, layer: &LayerDescriptor, holes: &[Hole]) -> Result<bool, JobError> {
    let sources: BTreeSet<LayerId> = holes.iter().map(|hole| hole.source.id()).collect();
    for source in sources {
        let holes: Vec<Hole> = holes.iter().filter(|hole| hole.source.id() == source).cloned().collect();
        let owned = shard.clone();
        let carrier = layer.clone();
        let work = move || async move {
            let next_name = || owned.next_name();
            let stopped = || owned.stopping() || owned.is_lost();
            fill_holes(&owned.job_context(&owned.reader, &owned.store, &next_name, &stopped), &carrier, &holes).await
        };
        if let Some(made) = apart(work).await? {
            let is_better = |hole: &Hole| ![source, layer.id()].contains(&hole.source.id());
            return replace(shard, layer, made, is_better, "its records were restored from an intact copy").await;
        }
    }
    Ok(false)
}

async fn remake(shard: &Arc<Shard>, image: &LayerDescriptor) -> Result<bool, JobError> {
    let Some(job) = remake_image(&shard.manifest().await, image) else { return Ok(false) };
    let _in_use = shard.use_layers(job.reads(), false);
    let inputs = job.runs.iter().flatten().chain(job.base.iter().filter_map(|tile| tile.image.as_ref()));
    let inputs: HashSet<String> = inputs.map(LayerDescriptor::key).collect();
    let is_in_the_way = |damage: &Damage| {
        inputs.contains(&damage.layer) && damage.pages.iter().any(|pages| image.overlaps(*pages.start(), *pages.end()))
    };
    if shard.findings.lasting().iter().any(is_in_the_way) {
        return Ok(false);
    }
    let owned = shard.clone();
    let work = move || async move {
        let next_name = || owned.next_name();
        let stopped = || owned.stopping() || owned.is_lost();
        run_job(&owned.job_context(&owned.reader, &owned.store, &next_name, &stopped), &job).await
    };
    replace(shard, image, apart(work).await?, |_| false, "its pages were rebuilt from their history").await
}

/// Replaces a damaged layer with the layers in `made`, if `accepts` allows all their gaps. Otherwise the new layers
/// become garbage.
async fn replace(
    shard: &Shard,
    layer: &LayerDescriptor,
    made: Vec<LayerDescriptor>,
    accepts: impl Fn(&Hole) -> bool,
    remedy: &str,
) -> Result<bool, JobError> {
    let holes = holes_of(shard, &made).await?;
    let mut is_replaced = holes.iter().flat_map(|(_, holes)| holes).all(accepts);
    let change = |manifest: &mut Manifest| {
        is_replaced &= has_unchanged(manifest, [layer]);
        if is_replaced {
            discard(manifest, &HashSet::from([layer.id()]));
            manifest.layers.extend(made);
        } else {
            manifest.garbage.extend(made.iter().map(|layer| layer.name));
        }
    };
    shard.update_manifest(change).await.map_err(|_| JobError::Stopped)?;
    if is_replaced {
        note_holes(shard, holes);
        note(shard, layer, &Inspection::default(), remedy);
    }
    Ok(is_replaced)
}

/// Returns the given new layers that have holes, each with its holes.
pub(super) async fn holes_of(
    shard: &Shard,
    layers: &[LayerDescriptor],
) -> Result<Vec<(LayerDescriptor, Vec<Hole>)>, LayerError> {
    let mut found = Vec::new();
    for layer in layers {
        let index = shard.reader.index(layer).await?;
        if !index.holes.is_empty() {
            found.push((layer.clone(), index.holes.clone()));
        }
    }
    Ok(found)
}

/// Records the gaps from corruption in layers just added to the manifest. The objects that caused the gaps are retained
/// from now on.
pub(super) fn note_holes(shard: &Shard, layers: Vec<(LayerDescriptor, Vec<Hole>)>) {
    for (layer, holes) in layers {
        note(shard, &layer, &Inspection { holes, ..Inspection::default() }, "");
        shard.findings.inspect_later([layer.key()]);
    }
}
