//! The step of an expiry pass that [collapses](crate::compaction::expired_changes) a branch's expired records.

use std::collections::HashSet;
use std::sync::Arc;

use alluvium_layers::layer::LayerDescriptor;
use alluvium_layers::manifest::Manifest;
use alluvium_storage::Lsn;

use super::compact::{has_unchanged, rewrite};
use super::garbage::discard;
use super::local_copies::copy_new;
use super::repair::{holes_of, note_holes};
use crate::compaction::{
    ExpiredChanges, JobContext, JobError, LsnRange, above_base, apart, collapse_pages, expired_changes, expired_layers,
    plan_remainders,
};
use crate::metrics as names;
use crate::shard::{Shard, layer_bytes};

/// The outcome of an attempt.
pub(super) enum Collapse {
    /// The collapsed run has replaced the expired records.
    Done,
    /// The layers have changed since the pass began.
    Overtaken,
    /// A page could not be collapsed, so the changed tiles need images.
    Impossible,
}

/// Runs [`expired_changes`] apart from the runtime's threads.
pub(super) async fn survey(
    shard: &Arc<Shard>,
    manifest: &Manifest,
    branch_point: Lsn,
    cutoff: Lsn,
    may_collapse: bool,
) -> Result<ExpiredChanges, JobError> {
    let owned = shard.clone();
    let manifest = manifest.clone();
    apart(move || async move {
        let settings = &owned.config.compaction;
        tokio::select! {
            found = expired_changes(&owned.reader, &manifest, branch_point, cutoff, settings, may_collapse) => Ok(found?),
            () = owned.stopped() => Err(JobError::Stopped),
        }
    })
    .await
}

/// Replaces the branch's records at or below `cutoff` with whole pages. The stale tiles must have their images already.
pub(super) async fn collapse(shard: &Arc<Shard>, branch_point: Lsn, cutoff: Lsn) -> Result<Collapse, JobError> {
    let manifest = shard.manifest().await;
    let expired: Vec<LayerDescriptor> =
        expired_layers(&above_base(&manifest, Some(branch_point)), cutoff).cloned().collect();
    let Some(merging) = shard.try_use_for_merge(expired.iter().map(LayerDescriptor::id).collect()) else {
        return Ok(Collapse::Overtaken);
    };
    let _in_use = shard.use_layers(manifest.layers.iter().map(LayerDescriptor::id), false);
    let outcome = replace(shard, &manifest, &expired, branch_point, cutoff).await;
    drop(merging);
    // Merges that had to wait for these layers may begin.
    shard.announce_change();
    outcome
}

async fn replace(
    shard: &Arc<Shard>,
    manifest: &Manifest,
    expired: &[LayerDescriptor],
    branch_point: Lsn,
    cutoff: Lsn,
) -> Result<Collapse, JobError> {
    let ExpiredChanges { stale, sparse } = survey(shard, manifest, branch_point, cutoff, true).await?;
    if !stale.is_empty() {
        return Ok(Collapse::Overtaken);
    }
    let Some(start_lsn) = expired.iter().map(|layer| layer.start_lsn).min().filter(|_| !sparse.is_empty()) else {
        // New images cover all the changed pages.
        return Ok(Collapse::Overtaken);
    };
    let owned = shard.clone();
    let planned = manifest.clone();
    let work = move || async move {
        let next_name = || owned.next_name();
        let stopped = || owned.stopping() || owned.is_lost();
        let context = owned.job_context(&owned.reader, &owned.store, &next_name, &stopped);
        let lsns = LsnRange { start_lsn, end_lsn: cutoff };
        collapse_pages(&JobContext { throttle: Some(&owned.throttle()), ..context }, &planned, &sparse, lsns).await
    };
    let slot = tokio::select! {
        slot = shard.job_slots.acquire() => slot,
        () = shard.stopped() => return Err(JobError::Stopped),
    };
    let (mut made, is_complete) = apart(work).await?;
    drop(slot);
    let remainders = if is_complete { plan_remainders(manifest, expired, cutoff) } else { Vec::new() };
    for job in &remainders {
        made.extend(rewrite(shard, job).await?);
    }
    metrics::counter!(names::WRITTEN_BYTES, "work" => "image").increment(layer_bytes(&made));
    let holes = holes_of(shard, &made).await?;
    copy_new(shard, &made, Some(&shard.throttle())).await;
    let mut outcome = Collapse::Overtaken;
    let change = |now: &mut Manifest| {
        if is_complete && has_unchanged(now, expired) {
            discard(now, &expired.iter().map(LayerDescriptor::id).collect::<HashSet<_>>());
            now.layers.extend(made);
            outcome = Collapse::Done;
            return;
        }
        now.garbage.extend(made.iter().map(|layer| layer.name));
        // After a rebase, the parent may have deleted layers of the base. A page that is missing for that reason is not lost.
        let inherited = manifest.layers.iter().filter(|layer| layer.branch != manifest.branch);
        if !is_complete && now.layers.contains_all(&inherited.map(LayerDescriptor::id).collect()) {
            outcome = Collapse::Impossible;
        }
    };
    shard.update_manifest(change).await.map_err(|_| JobError::Stopped)?;
    if matches!(outcome, Collapse::Done) {
        note_holes(shard, holes);
    }
    Ok(outcome)
}
