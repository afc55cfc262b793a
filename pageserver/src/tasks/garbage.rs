//! Garbage collection: dropping history that can no longer be read, and deleting what no manifest names any more.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use alluvium_layers::layer::{LayerDescriptor, LayerId};
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::time::TwoClocks;
use alluvium_storage::{LayerName, Lsn};
use tokio::time::Instant;

use super::{after_failure, consumer_name};
use crate::cluster::descendants::Kept;
use crate::commit_times::expire;
use crate::compaction::{Garbage, has_expired_history, keep_from, plan_garbage};
use crate::damage::STAGED_PREFIX;
use crate::deletion::{Deletion, layer_name};
use crate::shard::Shard;
use crate::shard::error::OwnerError;

/// The grace period for reads that still use replaced layers, before those layers are deleted. Slower reads restart.
const DELETE_DELAY: Duration = Duration::from_secs(5);

/// The reason why orphaned layers were not deleted. It is only logged.
type SweepError = Box<dyn std::error::Error + Send + Sync>;

/// Removes layers from the manifest, and lists the shard's own layers as garbage. Layers inherited from an ancestor or
/// through a split are deleted by the shard that wrote them.
pub(super) fn discard(manifest: &mut Manifest, gone: &HashSet<LayerId>) {
    manifest.layers.remove(gone);
    let own = gone.iter().filter(|(branch, shard, _)| (*branch, *shard) == (manifest.branch, manifest.shard));
    manifest.garbage.extend(own.map(|(.., name)| *name));
}

/// Layers of this shard that other branches need; `None` while that is not known.
async fn needed_elsewhere(shard: &Shard) -> Option<HashSet<LayerName>> {
    match &shard.config.descendants {
        Some(descendants) => descendants.named(shard.config.branch, shard.config.shard).await,
        None => Some(HashSet::new()),
    }
}

fn due_garbage(shard: &Shard, manifest: &Manifest, keep_from: Lsn) -> Option<Garbage> {
    let wanted = [shard.cutoff(), shard.following.parent_horizon()].into_iter().filter(|lsn| *lsn <= keep_from).max();
    let mut garbage = plan_garbage(manifest, keep_from, wanted.unwrap_or_default())?;
    // A merge whose layers have gone is for nothing. It leaves out itself what is not needed any more.
    garbage.layers.retain(|layer| !shard.is_being_merged(*layer));
    (!garbage.layers.is_empty() || garbage.horizon > manifest.horizon).then_some(garbage)
}

/// Asks the directory what the shard must keep. Returns `None` while that is unknown.
pub(crate) async fn kept(shard: &Shard) -> Option<Kept> {
    match &shard.config.descendants {
        Some(descendants) => descendants.kept(shard.config.branch, shard.config.shard).await,
        None => Some(Kept::alone(shard.config.compaction.retention)),
    }
}

/// Returns a recent result of [`kept`] without making a request. It may only be used to conclude that nothing is due.
pub(super) fn kept_of_late(shard: &Shard) -> Option<Kept> {
    shard.config.descendants.as_ref()?.kept_of_late(shard.config.branch, shard.config.shard)
}

/// Returns the LSN from which the retention and the leases need history.
pub(super) async fn retained_from(shard: &Shard, manifest: &Manifest, kept: &Kept, clocks: TwoClocks) -> Lsn {
    let by_time = shard.retained_from(kept.retention.time_us, clocks).await;
    keep_from(manifest, kept.retention.bytes, by_time, &kept.leases, clocks)
}

/// The LSN from which history is to be kept, if something before it can be dropped.
async fn due_horizon(shard: &Shard, manifest: &Manifest, kept: &Kept, clocks: TwoClocks) -> Option<Lsn> {
    let intended = retained_from(shard, manifest, kept, clocks).await;
    due_garbage(shard, manifest, intended).map(|_| intended)
}

/// Drops history that is old enough; tells whether there was any.
///
/// Creators of a lease or a branch first write it to the directory, and then read there how far history reaches.
/// Garbage collection first publishes its horizon in the directory, and then reads leases and branches. So one of
/// the two always sees the other, whichever server owns the shard: an answer of a server that has been overtaken would not tell
/// what the new owner is about to drop. What one that has been overtaken is about to drop it cannot drop, because its change of the
/// manifest fails; what it dropped before, the new owner has found in the manifest.
///
/// The published horizon may end up above the actual one. The actual one is then published, but only by an owner that
/// knows the outcome of its manifest update. Until then, less history is promised than is kept.
pub(super) async fn drop_due_history(shard: &Shard) -> bool {
    let manifest = shard.manifest().await;
    // An earlier owner may have told of more than it dropped in the end.
    if !shard.horizon_told() && !tell_horizon(shard, manifest.horizon).await {
        return false;
    }
    shard.set_horizon_told();
    if due_garbage(shard, &manifest, manifest.durable_lsn).is_none() {
        return false;
    }
    if let Some(kept) = kept_of_late(shard)
        && due_horizon(shard, &manifest, &kept, shard.config.clock.alone()).await.is_none()
    {
        return false;
    }
    let Some(before) = kept(shard).await else { return false };
    let clocks = before.clocks(&shard.config.clock);
    let Some(intended) = due_horizon(shard, &manifest, &before, clocks).await else { return false };
    if !tell_horizon(shard, intended.max(manifest.horizon)).await {
        return false;
    }
    // Lost, or the server stops: the change may be in or not, and what was told stays.
    let Ok(dropped) = drop_history(shard, intended, clocks).await else { return false };
    tell_horizon(shard, shard.manifest().await.horizon).await;
    dropped
}

async fn tell_horizon(shard: &Shard, horizon: Lsn) -> bool {
    match &shard.config.descendants {
        Some(descendants) => {
            let config = &shard.config;
            descendants.tell_horizon(config.branch, config.shard, shard.generation(), horizon).await
        }
        None => true,
    }
}

/// Drops history before `intended`, and returns whether any was dropped. Nothing is dropped while a branch may still be
/// about to inherit it. After an error the outcome is unknown.
async fn drop_history(shard: &Shard, intended: Lsn, clocks: TwoClocks) -> Result<bool, OwnerError> {
    if needed_elsewhere(shard).await.is_none() {
        return Ok(false);
    }
    let Some(kept) = kept(shard).await else { return Ok(false) };
    let mut dropped = false;
    let change = |manifest: &mut Manifest| {
        let keep_from = keep_from(manifest, 0, intended, &kept.leases, clocks);
        // Planned anew: flushes went on meanwhile.
        if let Some(garbage) = due_garbage(shard, manifest, keep_from) {
            discard(manifest, &garbage.layers);
            manifest.horizon = garbage.horizon;
            // Otherwise the expiry needs the commit times to tell the age of that history, and drops them after it.
            if !has_expired_history(manifest, kept.shared_until(), shard.cutoff().min(manifest.horizon)) {
                let times = expire(manifest, shard.cutoff(), clocks.reached().to_unix_us());
                discard(manifest, &times);
            }
            dropped = true;
        }
    };
    shard.update_manifest(change).await?;
    Ok(dropped)
}

/// Deletes the layers that the manifest lists as garbage, and then removes them from that list. Also deletes the
/// orphaned layers of earlier owners and lost jobs, which no manifest ever listed.
pub(crate) async fn delete_garbage(shard: Arc<Shard>, log: Arc<dyn LogClient>) {
    let mut swept: Option<Instant> = None;
    while !shard.stopping() && !shard.is_lost() {
        if swept.is_none_or(|swept| swept.elapsed() >= shard.config.sweep_pause) && shard.begin_sweep() {
            swept = Some(Instant::now());
            if let Err(error) = delete_strays(&shard, log.as_ref()).await {
                // Costs space until the next trial.
                tracing::warn!(
                    branch = %shard.config.branch, %error,
                    "cannot delete unreferenced files from the object store"
                );
                shard.sweep_again();
            }
        }
        let garbage = shard.manifest().await.garbage;
        shard.pause(DELETE_DELAY).await;
        if garbage.is_empty() || shard.stopping() || shard.is_lost() {
            continue;
        }
        let branch = shard.config.branch;
        let id = shard.config.shard;
        let pinned = shard.config.descendants.as_ref().and_then(|descendants| descendants.named_of_late(branch, id));
        if pinned.is_some_and(|pinned| garbage.iter().all(|name| pinned.contains(name))) {
            continue;
        }
        // What is garbage here was so before these were asked for: no branch made since can have inherited it.
        let Some(needed) = needed_elsewhere(&shard).await else { continue };
        let mut deleted = HashSet::new();
        let free = |name: &LayerName| !needed.contains(name) && !shard.is_in_use((branch, id, *name));
        let free: Vec<LayerName> = garbage.into_iter().filter(free).collect();
        // After a restore, branches that this server's directory does not know may need them.
        if free.is_empty() || !shard.is_owner().await {
            continue;
        }
        let mut deletion = Deletion::new(&shard.store, shard.generation());
        for name in free {
            match deletion.delete(&shard.layer_key(name)).await {
                Ok(false) => {}
                Ok(true) => {
                    deleted.insert(name);
                    if let Some(disk) = &shard.disk {
                        disk.forget_object(shard.layer_key(name)).await;
                    }
                }
                Err(error) => after_failure(&shard, "deletion", &error).await,
            }
        }
        if deleted.is_empty() {
            continue;
        }
        let change = |manifest: &mut Manifest| manifest.garbage.retain(|name| !deleted.contains(name));
        if shard.update_manifest(change).await.is_err() {
            return;
        }
    }
}

/// Deletes orphaned layers. An unlisted layer of an earlier generation can never enter the manifest, because its
/// owner's next update would fail. The same holds for the layers of jobs whose leases have ended.
async fn delete_strays(shard: &Shard, log: &dyn LogClient) -> Result<(), SweepError> {
    let manifest = shard.manifest().await;
    let whose = (manifest.branch, manifest.shard);
    let own = manifest.layers.iter().filter(|layer| (layer.branch, layer.shard) == whose).map(|layer| layer.name);
    let named: HashSet<_> = own.chain(manifest.layers.part_names()).chain(manifest.garbage.iter().copied()).collect();
    let is_stray = |name: LayerName| shard.is_stray(name) && !named.contains(&name);
    let mut strays = shard.store.list(&shard.layers_prefix()).await?;
    // A repair that was interrupted leaves its copies.
    strays.extend(shard.store.list(&format!("{STAGED_PREFIX}{}", shard.layers_prefix())).await?);
    strays.retain(|key| layer_name(key).is_some_and(is_stray));
    if !strays.is_empty() {
        check_is_newest(shard, log).await?;
    }
    let mut deletion = Deletion::new(&shard.store, shard.generation());
    for key in strays.iter().take_while(|_| !shard.stopping() && !shard.is_lost()) {
        if !deletion.delete(key).await? {
            shard.sweep_again();
        }
    }
    Ok(())
}

/// Fails if the manifest is behind the position that the log has recorded for the shard, or names a missing layer. After objects were
/// lost, an older kept version may stand in for the manifest, and the layers that it does not name may be the only copy.
async fn check_is_newest(shard: &Shard, log: &dyn LogClient) -> Result<(), SweepError> {
    let config = &shard.config;
    let history = &shard.config.branch_history;
    let (current, _) = history.stream_at(shard.ingested());
    for (stream, begin) in history.begins().into_iter().filter(|(stream, _)| [current, config.branch].contains(stream))
    {
        let consumer = consumer_name(stream, config.branch, config.shard);
        let status = log.status(stream).await?;
        let reached = shard.manifest().await.durable_lsn.max(begin);
        if status.consumers.iter().any(|(name, reported)| *name == consumer && *reported > reached) {
            return Err("the shard's file list (manifest) is older than the LSN already reported as flushed".into());
        }
    }
    let mut missing: BTreeSet<String> = shard.manifest().await.layers.iter().map(LayerDescriptor::key).collect();
    let prefixes: BTreeSet<String> =
        missing.iter().filter_map(|key| Some(key.rsplit_once('/')?.0.to_owned())).collect();
    for prefix in prefixes {
        for key in shard.store.list(&prefix).await? {
            missing.remove(&key);
        }
    }
    missing.first().map_or(Ok(()), |key| Err(format!("the shard's data file {key} is missing").into()))
}
