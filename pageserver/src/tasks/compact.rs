//! Rewriting layers, and dropping history.

use std::collections::HashMap;
use std::sync::Arc;

use alluvium_layers::layer::{Hole, LayerDescriptor, LayerId};
use alluvium_layers::manifest::Manifest;
use alluvium_pageserver_api::compaction::JobKind;

use super::garbage::{discard, drop_due_history, kept_of_late};
use super::local_copies::copy_new;
use super::repair::{holes_of, note_holes};
use super::{AGING, after_failure, next_review};
use crate::compaction::{
    Job, JobContext, JobError, apart, compare_samples, plan_images, plan_merge, run_job, tile_loads,
};
use crate::compactors::{Assignment, Handed, OutputError, check};
use crate::metrics as names;
use crate::shard::{LayersInUse, Shard, layer_bytes};

/// The kind of work that a compaction task looks for. Short merges must not wait behind long merges, and no merge
/// behind images.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compactor {
    /// Merges runs of delta layers into one run.
    Merges,
    /// Creates image layers, and then collects garbage.
    Images,
}

impl Compactor {
    /// The compaction tasks of a shard. While one task runs a piece of a long merge, a second merges newly flushed layers.
    pub const ALL: [Compactor; 3] = [Compactor::Merges, Compactor::Merges, Compactor::Images];
}

/// Rewrites layers whenever there is something to gain.
pub(crate) async fn compact(shard: Arc<Shard>, compactor: Compactor) {
    let mut changes = shard.watch_changes();
    while !shard.stopping() && !shard.is_lost() {
        // Before the manifest is looked at: what changes from here on wakes the wait below.
        let seen = *changes.borrow_and_update();
        // Before images are planned: under a steady load there is always one to be made.
        if compactor == Compactor::Images && drop_due_history(&shard).await {
            continue;
        }
        let outcome = match plan(&shard, compactor).await {
            Ok(Some((job, in_use))) => {
                let outcome = compact_once(&shard, &job, |_| true).await;
                drop(in_use);
                // Merges that had to wait for these layers may begin.
                shard.announce_change();
                outcome.map(drop)
            }
            Ok(None) if compactor == Compactor::Merges => {
                tokio::select! {
                    _ = changes.changed() => {}
                    () = shard.stopped() => {}
                }
                Ok(())
            }
            Ok(None) => {
                tokio::select! {
                    () = next_review(&shard, &mut changes, seen) => {}
                    // History grows old also while nothing changes.
                    () = shard.pause(AGING) => {}
                }
                Ok(())
            }
            Err(error) => Err(error),
        };
        match outcome {
            Ok(()) | Err(JobError::Stopped) => {}
            Err(error) => after_failure(&shard, "compaction", &error).await,
        }
    }
}

/// The next worthwhile job, with its layers marked as in use.
async fn plan(shard: &Shard, compactor: Compactor) -> Result<Option<(Job, LayersInUse)>, JobError> {
    let settings = &shard.config.compaction;
    let branch_point = shard.config.branch_history.branch_point();
    if compactor == Compactor::Images {
        shard.measure().await;
    }
    if kept_of_late(shard).is_some_and(|kept| kept.is_deleted) {
        // A deleted branch serves no reads, so rewritten layers would only take more space.
        return Ok(None);
    }
    if compactor == Compactor::Images {
        let manifest = shard.manifest().await;
        let loads = tile_loads(&shard.reader, &shard.view().layers().updated(&manifest), branch_point).await?;
        let job = plan_images(&manifest, settings, &loads);
        return Ok(job.map(|job| (job.clone(), shard.use_layers(job.reads(), false))));
    }
    // Planned and marked in one step: no layer is merged twice.
    Ok(shard.use_for_merge(|merging| plan_merge(shard.view().layers(), branch_point, settings, merging)))
}

/// Runs a compaction job, adds its output to the manifest, and returns the bytes written. The output is not added if it
/// has a gap from corruption that `accepts` rejects.
pub(super) async fn compact_once(
    shard: &Arc<Shard>,
    job: &Job,
    accepts: impl Fn(&Hole) -> bool,
) -> Result<u64, JobError> {
    let suspicions = shard.findings.suspicions();
    let layers = rewrite(shard, job).await?;
    let mut holes =
        if shard.findings.suspicions() == suspicions { Vec::new() } else { holes_of(shard, &layers).await? };
    let work = match job.kind {
        JobKind::Merge => "merge",
        JobKind::Image => "image",
    };
    let written_bytes = layer_bytes(&layers);
    metrics::counter!(names::WRITTEN_BYTES, "work" => work).increment(written_bytes);
    copy_new(shard, &layers, Some(&shard.throttle())).await;
    let replaced = job.replaced();
    let change = |manifest: &mut Manifest| {
        // An input that was replaced since the plan may have been deleted: that is no loss.
        let is_gone = |source: LayerId| {
            job.reads().any(|read| read == source) && manifest.layers.iter().all(|layer| layer.id() != source)
        };
        if (job.kind == JobKind::Image || has_unchanged(manifest, job.runs.iter().flatten()))
            && holes.iter().flat_map(|(_, holes)| holes).all(|hole| accepts(hole) && !is_gone(hole.source.id()))
        {
            discard(manifest, &replaced);
            manifest.layers.extend(layers);
        } else {
            // Planned with a manifest that was changed meanwhile: these records are in other layers already.
            manifest.garbage.extend(layers.iter().map(|layer: &LayerDescriptor| layer.name));
            holes.clear();
        }
    };
    shard.update_manifest(change).await.map_err(|_| JobError::Stopped)?;
    note_holes(shard, holes);
    Ok(written_bytes)
}

/// Returns whether a manifest has all these layers, and shows as much of each. A rebase can extend the visible part of a layer.
pub(super) fn has_unchanged<'a>(manifest: &Manifest, layers: impl IntoIterator<Item = &'a LayerDescriptor>) -> bool {
    let wanted: HashMap<_, _> = layers.into_iter().map(|layer| (layer.id(), layer.visible_lsn)).collect();
    let found = manifest.layers.iter().rev().filter(|layer| wanted.get(&layer.id()) == Some(&layer.visible_lsn));
    found.take(wanted.len()).count() == wanted.len()
}

/// Runs a job on a compactor or in this process. No manifest names the result yet.
pub(super) async fn rewrite(shard: &Arc<Shard>, job: &Job) -> Result<Vec<LayerDescriptor>, JobError> {
    if let Some(layers) = hand_over(shard, job).await? {
        return Ok(layers);
    }
    let throttle = shard.throttle();
    let _slot = tokio::select! {
        biased;
        slot = throttle.wait_for_permit(&shard.job_slots) => slot,
        () = shard.stopped() => return Err(JobError::Stopped),
    };
    let owned = shard.clone();
    let rewrite = job.clone();
    let work = move || async move {
        let next_name = || owned.next_name();
        let stopped = || owned.stopping() || owned.is_lost();
        let context = owned.job_context(&owned.reader, &owned.store, &next_name, &stopped);
        let layer_target_bytes = owned.config.compaction.layer_bytes(rewrite.kind);
        run_job(&JobContext { layer_target_bytes, throttle: Some(&owned.throttle()), ..context }, &rewrite).await
    };
    let outcome = apart(work).await;
    ended("server", if outcome.is_ok() { "done" } else { "failed" });
    outcome
}

fn ended(by: &'static str, outcome: &'static str) {
    metrics::counter!(names::COMPACTION_JOBS, "by" => by, "outcome" => outcome).increment(1);
}

/// The number of times that a job is offered to compactors if its worker disappears.
const OFFERED_TIMES: usize = 2;

/// Runs a job on a compactor; `None` if the server must run it itself.
async fn hand_over(shard: &Arc<Shard>, job: &Job) -> Result<Option<Vec<LayerDescriptor>>, JobError> {
    let Some(offers) = &shard.config.offers else { return Ok(None) };
    for _ in 0..OFFERED_TIMES {
        let assignment = shard.assignment(job);
        let handed = tokio::select! {
            handed = offers.hand_over(assignment.clone()) => handed,
            () = shard.stopped() => return Err(JobError::Stopped),
        };
        let (reason, outcome) = match handed {
            Handed::Nobody => return Ok(None),
            Handed::Lost => ("it did not report progress in time".to_owned(), "lost"),
            Handed::Failed(failure) => (failure.to_string(), "failed"),
            Handed::Done(layers) => match checked(shard, &assignment, &layers).await {
                Ok(()) => {
                    ended("compactor", "done");
                    return Ok(Some(layers));
                }
                Err(error) => (error.to_string(), "refused"),
            },
        };
        ended("compactor", outcome);
        tracing::warn!(lease = %assignment.lease, %reason, outcome, "a compaction worker did not complete its job");
        // What it has written, and may go on to write, is never named in a manifest.
        shard.note_stray_names(&assignment);
        if outcome != "lost" {
            break;
        }
    }
    Ok(None)
}

/// Verifies a compactor's output. The layers must match the job, the objects must match their descriptors, and a sample
/// of pages must be correct.
async fn checked(shard: &Shard, assignment: &Assignment, layers: &[LayerDescriptor]) -> Result<(), OutputError> {
    check(assignment, layers)?;
    let stored = shard.reader.uncached();
    for layer in layers {
        stored.index(layer).await?;
    }
    let first = assignment.lease.first_name;
    let seed = first.sequence ^ first.generation.0.rotate_left(32);
    compare_samples(&shard.reader, shard.config.branch, &assignment.job, layers, seed).await?;
    Ok(())
}
