//! Passes of the expiry, which [`crate::compaction::stale_ranges`] and its neighbours plan.

use std::collections::HashSet;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::sharing::SharingEvent;
use alluvium_layers::layer::{LayerDescriptor, LayerError};
use alluvium_layers::manifest::Manifest;
use alluvium_objects::stored_columns;
use alluvium_pageserver_api::damage::Damage;
use alluvium_pageserver_api::retention::STEPS;
use alluvium_storage::commit::Moment;
use alluvium_storage::{Lsn, PageNo};
use tokio::time::Instant;

use super::collapse::{self, Collapse};
use super::compact::compact_once;
use super::garbage::{discard, kept, kept_of_late};
use super::rebase::tell;
use super::{AGING, after_failure, repair};
use crate::cluster::descendants::Kept;
use crate::commit_times;
use crate::compaction::{
    JobError, above_base, apart, base_end, expired_layers, has_expired_history, is_worth_a_pass, keep_from,
    plan_expiry_images, plan_trim, stale_ranges,
};
use crate::shard::Shard;

/// The minimum interval between two checks of the expiry cutoff.
const CHECK_DISTANCE: Duration = Duration::from_secs(2);
/// The amount of unchanged pages that an expiry pass may copy without throttling.
const BURST_BYTES: f64 = (256 << 20) as f64;
/// The minimum copy rate of an expiry pass beyond `BURST_BYTES`.
const MIN_BYTES_PER_SECOND: f64 = (1 << 20) as f64;
/// The minimum time over which the copying of a whole shard is spread. Otherwise an expiry pass is paced to copy the
/// shard within one step.
const MIN_PASS: Duration = Duration::from_secs(3600);

/// A token bucket for the image bytes that expiry passes write. With a short retention window, passes would otherwise
/// run continuously.
struct Budget {
    bytes: f64,
    refilled: Instant,
}

impl Budget {
    /// Waits until the token bucket covers the bytes that earlier jobs wrote.
    async fn wait(&mut self, shard: &Shard, bytes_per_second: f64) {
        let earned = self.refilled.elapsed().as_secs_f64() * bytes_per_second;
        self.bytes = self.bytes.max((self.bytes + earned).min(BURST_BYTES));
        if self.bytes < 0.0 {
            shard.pause(Duration::from_secs_f64(-self.bytes / bytes_per_second)).await;
            self.bytes = 0.0;
        }
        self.refilled = Instant::now();
    }
}

/// The outcome of a pass.
enum Pass {
    /// No history is left at or below the cutoff.
    Done,
    /// Another task has changed the layers, so the pass must be repeated.
    Overtaken,
    /// The pass waits for damage to be repaired.
    Blocked,
    /// The pass would rewrite much and remove little.
    Postponed,
}

/// The work that the retention and the state of the branch ask for.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Goal {
    /// The LSN below which history is to be removed. It is the end of a commit or the LSN of a lease.
    cutoff: Lsn,
    /// The interval at which the cutoff advances.
    step: Duration,
    /// The branch point, if the branch shares its base with its parent.
    shared_until: Option<Lsn>,
}

/// Removes history from the layers once the retention no longer asks for it, also while nothing is written.
pub(crate) async fn expire(shard: Arc<Shard>) {
    let mut changes = shard.watch_changes();
    let mut budget = Budget { bytes: BURST_BYTES, refilled: Instant::now() };
    let mut known: Option<Goal> = None;
    while !shard.stopping() && !shard.is_lost() {
        shard.pause(CHECK_DISTANCE).await;
        changes.borrow_and_update();
        let manifest = shard.manifest().await;
        let recent = kept_of_late(&shard);
        if recent.as_ref().is_some_and(|kept| kept.is_deleted) {
            // A deleted branch keeps its history until it is purged or brought back.
            continue;
        }
        if known.is_some_and(|goal| goal.shared_until.is_some())
            && recent.as_ref().is_some_and(|kept| kept.parent.is_none())
        {
            // The parent has been purged, so the history in the base must go too.
            shard.set_expired_until(Lsn::ZERO);
            known = None;
        }
        let done = shard.expired_until();
        if done == manifest.durable_lsn || !has_expired_history(&manifest, None, manifest.durable_lsn) {
            // The purge of a parent changes no layer, so a branch that shares its base keeps looking.
            if known.is_none_or(|goal| goal.shared_until.is_none()) {
                tokio::select! {
                    _ = changes.changed() => {}
                    () = shard.stopped() => {}
                }
            }
            continue;
        }
        // The directory is asked only when the result would be another.
        if known.is_none() || goal(&shard, &manifest, recent, 0).await != known {
            known = goal(&shard, &manifest, kept(&shard).await, 0).await;
        }
        let Some(goal @ Goal { cutoff, step, .. }) = known else {
            shard.pause(AGING).await;
            continue;
        };
        shard.set_cutoff(cutoff);
        if cutoff > done && cutoff <= manifest.horizon {
            if shard.postponed_cutoff() == cutoff && !is_overdue(&shard, &manifest).await {
                // The layers would be read again with the same result.
                shard.pause(step.min(AGING)).await;
                continue;
            }
            shard.set_postponed_cutoff(Lsn::ZERO);
            let outcome = pass(&shard, goal, &mut budget).await;
            // Children follow once in each step, also if the pass was postponed, because merges have replaced layers too.
            if matches!(outcome, Ok(Pass::Done | Pass::Postponed)) && !tell(&shard, SharingEvent::LayersExpired).await {
                continue;
            }
            match outcome {
                Ok(Pass::Done) => shard.set_expired_until(cutoff),
                Ok(Pass::Overtaken) => {}
                Ok(Pass::Blocked) => shard.pause(step.min(AGING)).await,
                Ok(Pass::Postponed) => shard.set_postponed_cutoff(cutoff),
                Err(JobError::Stopped) => {}
                Err(error) => after_failure(&shard, "expiry", &error).await,
            }
            continue;
        }
        // Garbage collection announces a new horizon as a change.
        tokio::select! {
            _ = changes.changed() => {}
            () = shard.pause(step.min(AGING)) => {}
        }
    }
}

/// Returns the present goal, or `None` while it is unknown. With `steps_ago`, the goal has an earlier cutoff.
async fn goal(shard: &Shard, manifest: &Manifest, kept: Option<Kept>, steps_ago: u64) -> Option<Goal> {
    let config = &shard.config;
    let kept = kept?;
    let retention = kept.retention;
    let clocks = kept.clocks(&config.clock);
    let phase = (config.branch.0 << 8 ^ config.shard.0).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    let age_us = retention.cutoff_age_us(clocks.reached().to_unix_us(), phase);
    let age_us = age_us.saturating_add(retention.step_us().saturating_mul(steps_ago));
    let mut cutoff = shard.retained_from(age_us, clocks).await;
    let by_bytes =
        retention.cutoff_by_bytes(Lsn(manifest.durable_lsn.0.saturating_sub(retention.bytes / STEPS * steps_ago)));
    if retention.bytes > 0 && by_bytes < cutoff {
        cutoff = shard.commit_at(Moment::Lsn(by_bytes)).await.ok()?.at.map_or(Lsn::ZERO, |commit| commit.lsn);
    }
    let cutoff = keep_from(manifest, 0, cutoff, &kept.leases, clocks);
    // A branch that was never written removes its history in one pass at the end of the window, not in each step.
    let is_unwritten =
        config.branch_history.ancestors().last().is_some_and(|(_, begin)| manifest.durable_lsn <= *begin);
    let cutoff = if is_unwritten && cutoff < manifest.durable_lsn { Lsn::ZERO } else { cutoff };
    Some(Goal { cutoff, step: Duration::from_micros(retention.step_us()), shared_until: kept.shared_until() })
}

/// Returns whether history is left that a pass should have removed almost a window ago. Returns false while that is unknown.
async fn is_overdue(shard: &Shard, manifest: &Manifest) -> bool {
    let earlier = goal(shard, manifest, kept(shard).await, STEPS - 1).await;
    earlier.is_some_and(|goal| has_expired_history(manifest, goal.shared_until, goal.cutoff))
}

/// Returns the damaged objects whose holes an expiry pass may carry into images. Returns `None` if any damage was found
/// less than a retention window ago. Such an image has no history below it, so an intact copy found later could not
/// repair it.
async fn given_up(shard: &Arc<Shard>, step: Duration) -> Result<Option<HashSet<String>>, JobError> {
    repair(shard, false).await?;
    let mut clocks = shard.config.clock.alone();
    if !shard.findings.lasting().is_empty() {
        let Some(kept) = kept(shard).await else { return Ok(None) };
        clocks = kept.clocks(&shard.config.clock);
        // The later of the two clocks: one that is behind must not shorten the time for a repair.
        shard.findings.clamp_times(clocks.stamp().to_unix_us());
    }
    let now_us = clocks.reached().to_unix_us();
    let is_old = |damage: &Damage| Duration::from_micros(now_us.saturating_sub(damage.found_us) / STEPS) >= step;
    let lasting = shard.findings.lasting().into_iter().filter(|damage| !damage.pages.is_empty());
    Ok(lasting.map(|damage| is_old(&damage).then_some(damage.object)).collect())
}

/// Removes the history at or below the goal's cutoff, which must be at or below the horizon.
async fn pass(shard: &Arc<Shard>, goal: Goal, budget: &mut Budget) -> Result<Pass, JobError> {
    let Goal { cutoff, step, shared_until } = goal;
    if given_up(shard, step).await?.is_none() {
        return Ok(Pass::Blocked);
    }
    let mut outcome = Pass::Done;
    if has_expired_history(&shard.manifest().await, shared_until, cutoff) {
        outcome = expire_records(shard, goal, budget, true).await?;
    }
    // After a postponed pass the commit times stay, because they tell when the pass is overdue.
    if matches!(outcome, Pass::Done) {
        remove_times(shard, cutoff).await?;
    }
    if matches!(outcome, Pass::Done | Pass::Postponed) {
        remove_columns(shard, cutoff).await?;
    }
    Ok(outcome)
}

/// The rewrites that a pass needs.
struct Survey {
    /// The page ranges that need an image.
    stale: Vec<RangeInclusive<PageNo>>,
    /// Whether other pages need a collapse.
    has_sparse_changes: bool,
    is_worthwhile: bool,
}

/// Reads the expired layers. Merges move records between layers, but no record at or below the cutoff is new. So the result holds for
/// the whole pass.
async fn survey(shard: &Arc<Shard>, manifest: &Manifest, goal: Goal, may_collapse: bool) -> Result<Survey, JobError> {
    let cutoff = goal.cutoff;
    let above = above_base(manifest, goal.shared_until);
    let _in_use = shard.use_layers(expired_layers(&above, cutoff).map(LayerDescriptor::id), false);
    let changes = match goal.shared_until {
        Some(branch_point) => Some(collapse::survey(shard, manifest, branch_point, cutoff, may_collapse).await?),
        None => None,
    };
    let owned = shard.clone();
    apart(move || async move {
        let settings = &owned.config.compaction;
        let read = async {
            let (stale, has_sparse_changes) = match changes {
                Some(changes) => (changes.stale, !changes.sparse.is_empty()),
                None => (stale_ranges(&owned.reader, &above, cutoff, settings).await?, false),
            };
            let is_worthwhile = is_worth_a_pass(&owned.reader, &above, cutoff, &stale, settings).await?;
            Ok(Survey { stale, has_sparse_changes, is_worthwhile })
        };
        tokio::select! {
            found = read => found,
            () = owned.stopped() => Err(JobError::Stopped),
        }
    })
    .await
}

/// Creates images at the cutoff, and then removes the records at or below it.
async fn expire_records(
    shard: &Arc<Shard>,
    goal: Goal,
    budget: &mut Budget,
    may_collapse: bool,
) -> Result<Pass, JobError> {
    let Goal { cutoff, step, shared_until } = goal;
    let settings = &shard.config.compaction;
    let manifest = shard.manifest().await;
    // Images that take the place of as many bytes of records cost nothing extra.
    let above = above_base(&manifest, shared_until);
    let dropped = expired_layers(&above, cutoff).filter(|layer| layer.visible_lsn <= cutoff);
    budget.bytes = budget.bytes.min(BURST_BYTES) + dropped.map(|layer| layer.size_bytes as f64).sum::<f64>();
    let shard_bytes: u64 = shard.view().layers().tiling().tiles().iter().map(|tile| tile.image_bytes()).sum();
    let rate = (shard_bytes as f64 / step.max(MIN_PASS).as_secs_f64()).max(MIN_BYTES_PER_SECOND);

    let Survey { stale, has_sparse_changes, is_worthwhile } = survey(shard, &manifest, goal, may_collapse).await?;
    if !is_worthwhile && !is_overdue(shard, &manifest).await {
        return Ok(Pass::Postponed);
    }
    while plan_expiry_images(&shard.manifest().await, cutoff, &stale, settings).is_some() {
        budget.wait(shard, rate).await;
        let Some(lost) = given_up(shard, step).await? else { return Ok(Pass::Blocked) };
        let Some(job) = plan_expiry_images(&shard.manifest().await, cutoff, &stale, settings) else { break };
        let _in_use = shard.use_layers(job.reads(), false);
        budget.bytes -= compact_once(shard, &job, |hole| lost.contains(&hole.source.key())).await? as f64;
    }
    let Some(branch_point) = shared_until.filter(|_| has_sparse_changes) else {
        return remove_records(shard, cutoff, base_end(&manifest, shared_until.unwrap_or_default())).await;
    };
    match collapse::collapse(shard, branch_point, cutoff).await? {
        Collapse::Done => Ok(Pass::Done),
        Collapse::Overtaken => Ok(Pass::Overtaken),
        Collapse::Impossible => Box::pin(expire_records(shard, goal, budget, false)).await,
    }
}

/// Drops the expired time layers. Garbage collection does so only when no other expired history is left.
async fn remove_times(shard: &Shard, cutoff: Lsn) -> Result<(), JobError> {
    // The cutoff decides what is dropped. The clock only limits for how long a dropped commit makes later times doubtful.
    let now_us = shard.config.clock.now().to_unix_us();
    let expired = |manifest: &mut Manifest| commit_times::expire(manifest, cutoff, now_us);
    if !expired(&mut shard.manifest().await).is_empty() {
        let change = |manifest: &mut Manifest| {
            let layers = expired(manifest);
            discard(manifest, &layers);
        };
        shard.update_manifest(change).await.map_err(|_| JobError::Stopped)?;
    }
    Ok(())
}

/// Deletes the stored columnar copies that may show expired rows.
async fn remove_columns(shard: &Shard, cutoff: Lsn) -> Result<(), JobError> {
    let prefix = stored_columns::prefix(shard.config.branch, shard.generation().timeline());
    stored_columns::expire(&shard.store, &prefix, cutoff).await.map_err(LayerError::Object)?;
    Ok(())
}

/// Drops and trims the expired layers. Those that a merge is rewriting are dealt with in its result. The survey has not read the
/// records up to `surveyed_from`, so no image need cover them.
async fn remove_records(shard: &Arc<Shard>, cutoff: Lsn, surveyed_from: Lsn) -> Result<Pass, JobError> {
    let mut changes = shard.watch_changes();
    let settings = &shard.config.compaction;
    let droppable = |manifest: &Manifest| -> HashSet<_> {
        let whole = expired_layers(manifest, cutoff).filter(|layer| layer.visible_lsn <= cutoff);
        let whole = whole.filter(|layer| layer.start_lsn >= surveyed_from);
        whole.map(LayerDescriptor::id).filter(|layer| !shard.is_being_merged(*layer)).collect()
    };
    while !shard.stopping() && !shard.is_lost() {
        changes.borrow_and_update();
        let manifest = above_base(&shard.manifest().await, Some(surveyed_from));
        if expired_layers(&manifest, cutoff).any(|layer| layer.start_lsn < surveyed_from) {
            // A merge has joined records of the base with later ones.
            return Ok(Pass::Overtaken);
        }
        if expired_layers(&manifest, cutoff).next().is_none() {
            return Ok(Pass::Done);
        }
        if !droppable(&manifest).is_empty() {
            let change = |manifest: &mut Manifest| discard(manifest, &droppable(manifest));
            shard.update_manifest(change).await.map_err(|_| JobError::Stopped)?;
        } else if let Some((job, in_use)) =
            shard.use_for_merge(|merging| plan_trim(&manifest, cutoff, settings, |layer| merging.contains(&layer.id())))
        {
            let outcome = compact_once(shard, &job, |_| true).await;
            drop(in_use);
            shard.announce_change();
            outcome?;
        } else {
            tokio::select! {
                _ = changes.changed() => {}
                () = shard.stopped() => {}
            }
        }
    }
    Err(JobError::Stopped)
}
