//! The task that keeps a branch on the present layers of its parent. [`alluvium_directory::sharing`] explains why that is safe.

use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::sharing::{Parent, SharingEvent};
use alluvium_layers::layer::LayerKind;
use alluvium_layers::manifest::{Manifest, StoredManifest};
use tokio::time::Instant;

use super::after_failure;
use super::compact::compact_once;
use super::garbage::{discard, kept, kept_of_late, retained_from};
use super::repair::holes_of;
use crate::compaction::{plan_cut, plan_rebase};
use crate::metrics as names;
use crate::shard::Shard;
use crate::shard::error::{OwnerError, of_timeline};
use crate::shard::following::Followed;

/// The interval at which the task looks at the agent's last snapshot of the directory, which needs no request.
const CHECK_DISTANCE: Duration = Duration::from_secs(1);

/// The reason why a rebase has failed. It is only logged.
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// Rebases the shard whenever its parent has announced new layers, or its own layers have reached the branch point.
pub(crate) async fn follow_parent(shard: Arc<Shard>) {
    if shard.config.descendants.is_none() || shard.config.branch_history.ancestors().is_empty() {
        return;
    }
    let mut tried_at = Instant::now();
    loop {
        shard.pause(CHECK_DISTANCE).await;
        if shard.stopping() || shard.is_lost() {
            return;
        }
        let Some(kept) = kept_of_late(&shard) else { continue };
        if kept.is_rebasing {
            // An earlier owner has ended during a rebase, or a request was lost or has arrived late.
            tell(&shard, SharingEvent::RebaseEnds).await;
        }
        let Some(parent) = kept.parent else { continue };
        let followed = Followed::of(&parent, kept.is_deleted, shard.view().layers().durable_lsn());
        let is_retry_due = shard.following.awaits_flush() && tried_at.elapsed() >= shard.config.buffer_age;
        if shard.following.has_followed(followed) && !is_retry_due {
            continue;
        }
        tried_at = Instant::now();
        let outcome = match parent.version {
            Some(_) if parent.allows_rebase => rebase(&shard, &parent).await,
            None if !kept.is_deleted => cut_later_records(&shard).await,
            _ => Ok(Attempt::Done),
        };
        match outcome {
            Ok(Attempt::Done) => shard.following.set_followed(followed, false),
            Ok(Attempt::AwaitsFlush) => shard.following.set_followed(followed, true),
            Ok(Attempt::Repeat) => {}
            Err(_) if shard.stopping() || shard.is_lost() => return,
            Err(error) => after_failure(&shard, "rebase", &error).await,
        }
    }
}

/// The outcome of an attempt to follow the parent.
enum Attempt {
    /// Nothing more can be gained from the parent's present layers.
    Done,
    /// The branch has its own copy of records that the parent has not flushed yet.
    AwaitsFlush,
    /// Another task must act first.
    Repeat,
}

/// Publishes an event of the shard. Returns false if that has failed.
pub(super) async fn tell(shard: &Shard, event: SharingEvent) -> bool {
    let config = &shard.config;
    let Some(descendants) = &config.descendants else { return true };
    descendants.tell_sharing(config.branch, config.shard, shard.generation(), event).await
}

/// Reads the parent's present manifest, in the layout of the shard. Returns `None` if there is none that fits.
pub(crate) async fn read_parent(shard: &Shard, parent: &Parent) -> Result<Option<Manifest>, OwnerError> {
    let config = &shard.config;
    // A kept version may name layers that have been deleted, so it must not stand in for a damaged manifest.
    let found = StoredManifest::new(&shard.store, parent.branch, parent.shard).read(None).await?;
    let found = of_timeline(found.filter(|found| found.damage.is_none()), config.first_generation)?;
    let has_our_pages = |found: &Manifest| {
        let is_origin = config.shard.0 % u64::from(found.layout.shards()) == parent.shard.0;
        is_origin && (found.branch, found.shard) == (parent.branch, parent.shard)
    };
    Ok(found.filter(has_our_pages).and_then(|found| match config.layout.is_split_of(found.layout) {
        true => Some(found.with_layout(config.layout)),
        false => (found.layout == config.layout).then_some(found),
    }))
}

async fn rebase(shard: &Arc<Shard>, parent: &Parent) -> Result<Attempt, Failure> {
    // The parent deletes nothing during a rebase, so a first look finds out whether one is needed.
    let Some(theirs) = read_parent(shard, parent).await? else { return Ok(Attempt::Done) };
    let manifest = shard.manifest().await;
    let has_unflushed_records = manifest.layers.iter().any(|layer| {
        let is_of_parent = layer.kind == LayerKind::Delta && layer.visible_lsn <= parent.branch_point;
        is_of_parent && layer.visible_lsn > theirs.durable_lsn
    });
    let done = if has_unflushed_records { Attempt::AwaitsFlush } else { Attempt::Done };
    if plan_rebase(&manifest, &theirs, parent.branch_point).is_none() {
        return Ok(done);
    }
    if manifest.horizon < theirs.horizon {
        let Some(kept) = kept(shard).await else { return Ok(Attempt::Repeat) };
        let clocks = kept.clocks(&shard.config.clock);
        if retained_from(shard, &manifest, &kept, clocks).await < theirs.horizon {
            // The branch must keep history that its parent has dropped.
            return Ok(Attempt::Done);
        }
        // Only garbage collection moves the horizon, because it must agree with the creators of leases and branches.
        shard.following.set_parent_horizon(theirs.horizon);
        shard.announce_change();
        return Ok(Attempt::Repeat);
    }
    if !tell(shard, SharingEvent::RebaseBegins).await {
        return Ok(Attempt::Repeat);
    }
    let offered = read_offer(shard, parent).await;
    let mut is_overtaken = false;
    if let Ok(Offer::Layers(theirs)) = &offered {
        let change = |manifest: &mut Manifest| {
            is_overtaken = manifest.horizon < theirs.horizon;
            if let Some(rebase) = plan_rebase(manifest, theirs, parent.branch_point).filter(|_| !is_overtaken) {
                discard(manifest, &rebase.removed);
                manifest.layers.extend(rebase.added);
            }
        };
        // After an error, the change may still take effect. The next owner ends the rebase.
        shard.update_manifest(change).await?;
        metrics::counter!(names::REBASES).increment(1);
    }
    tell(shard, SharingEvent::RebaseEnds).await;
    Ok(if matches!(offered?, Offer::Outdated) || is_overtaken { Attempt::Repeat } else { done })
}

/// The result of reading the parent's manifest during a rebase.
enum Offer {
    /// The parent's manifest. No ancestor deletes one of its layers before the rebase has ended.
    Layers(Box<Manifest>),
    /// The parent has nothing that is as good as the branch's present layers.
    Nothing,
    /// The directory no longer shows the parent as it was known.
    Outdated,
}

/// Reads the parent's manifest, after the directory has recorded the beginning of the rebase.
async fn read_offer(shard: &Shard, parent: &Parent) -> Result<Offer, Failure> {
    // The ancestors of a purged parent stop keeping the layers that its manifest names, although that manifest stays for a while.
    let present = kept(shard).await.and_then(|kept| kept.parent);
    let is_same = |present: Parent| (present.branch, present.shard) == (parent.branch, parent.shard);
    if !present.is_some_and(|present| is_same(present) && present.version.is_some() && present.allows_rebase) {
        return Ok(Offer::Outdated);
    }
    let Some(theirs) = read_parent(shard, parent).await? else { return Ok(Offer::Nothing) };
    let planned = plan_rebase(&shard.manifest().await, &theirs, parent.branch_point);
    let Some(planned) = planned else { return Ok(Offer::Nothing) };
    // A parent publishes its damage only some time after a merge has written a layer with a hole.
    let holes = holes_of(shard, &planned.added).await?;
    let is_sound = holes.iter().all(|(layer, holes)| holes.iter().all(|hole| hole.start_lsn >= layer.visible_lsn));
    Ok(if is_sound { Offer::Layers(Box::new(theirs)) } else { Offer::Nothing })
}

/// Lets go of the records that ancestors wrote after the branch point, once the parent has left that point behind.
async fn cut_later_records(shard: &Arc<Shard>) -> Result<Attempt, Failure> {
    let settings = &shard.config.compaction;
    let manifest = shard.manifest().await;
    if plan_cut(&manifest, settings, |_| false).is_none() {
        return Ok(Attempt::Done);
    }
    let planned = shard.use_for_merge(|merging| plan_cut(&manifest, settings, |layer| merging.contains(&layer.id())));
    if let Some((job, in_use)) = planned {
        let outcome = compact_once(shard, &job, |_| true).await;
        drop(in_use);
        shard.announce_change();
        outcome?;
    }
    Ok(Attempt::Repeat)
}
