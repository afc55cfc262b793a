//! The check that a shard has no work left, and the time at which it will have some. Only such a shard becomes dormant.

use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_directory::dormancy::DormantShard;
use alluvium_layers::manifest::Manifest;
use alluvium_logstore_api::client::LogClient;
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::damage::ScrubPosition;
use alluvium_storage::Lsn;
use alluvium_storage::commit::Moment;

use super::Shard;
use super::following::Followed;
use crate::cluster::descendants::Kept;
use crate::compaction::has_expired_history;
use crate::tasks;

/// The factor by which the scrub interval of a dormant shard exceeds that of an attached shard.
pub(crate) const SCRUB_PAUSES: u32 = 30;

impl Shard {
    /// Returns the record with which the shard can become dormant, without its `basis` checksum. Returns `None` if the
    /// shard has work left, or if that is unknown. `log` must use the branch's LSNs.
    pub async fn settled(&self, log: &dyn LogClient, kept: &Kept) -> Option<DormantShard> {
        let is_failing = self.is_lost() || self.is_stranded() || self.store_fails();
        let is_rewriting = !self.in_use.lock().readers.is_empty();
        let is_scrubbing = !matches!(self.findings.scrub_position(), Some(ScrubPosition::Wait(_)));
        if is_failing || is_rewriting || is_scrubbing || !self.horizon_told() {
            return None;
        }
        // A check that has just ended may have found damage which the directory does not show yet.
        if !self.findings.is_clear() {
            return None;
        }
        let manifest = self.manifest().await;
        let handled_until = self.expired_until().max(self.postponed_cutoff());
        let is_expiring = !kept.is_deleted
            && self.cutoff() > handled_until
            && has_expired_history(&manifest, kept.shared_until(), self.cutoff());
        if manifest.durable_lsn < self.ingested() || is_expiring || self.has_garbage_to_delete(&manifest) {
            return None;
        }
        // A server that does not track descendants never rebases.
        let parent = kept.parent.filter(|_| self.config.descendants.is_some());
        let followed = parent.map(|parent| Followed::of(&parent, kept.is_deleted, manifest.durable_lsn));
        if kept.is_rebasing || followed.is_some_and(|followed| !self.following.has_followed(followed)) {
            return None;
        }
        let end = log.status(self.config.branch).await.ok()?.durable_lsn;
        // The log of a primary that has failed may end within a batch, which no layer can hold.
        let received = Lsn(self.received.load(Ordering::Relaxed)).max(manifest.durable_lsn);
        if received < end || manifest.durable_lsn < self.ingested() {
            return None;
        }
        // The report after the last flush may have failed, and no further flush would repeat it.
        tasks::try_report(self, log, manifest.durable_lsn).await.ok()?;
        let begin = self.config.branch_history.branch_point();
        let oldest = self.commit_at(Moment::Lsn(manifest.horizon)).await.ok()?;
        let until_scrub = self.config.scrub_pause.saturating_mul(SCRUB_PAUSES);
        let mut until_due = self.until_expiry(&manifest, begin, kept).await?.min(until_scrub);
        if kept.parent.is_some() && self.following.awaits_flush() {
            until_due = until_due.min(self.config.buffer_age);
        }
        Some(DormantShard {
            shards: self.config.layout.shards(),
            basis: 0,
            stream_bytes: end.0.saturating_sub(begin.0),
            due: self.config.clock.now().after(until_due),
            earliest_commit_us: oldest.at.or(oldest.next).map(|commit| commit.time_us),
            usage: self.measure().await,
        })
    }

    fn has_garbage_to_delete(&self, manifest: &Manifest) -> bool {
        if manifest.garbage.is_empty() {
            return false;
        }
        let descendants = self.config.descendants.as_ref();
        let named =
            descendants.and_then(|descendants| descendants.named_of_late(self.config.branch, self.config.shard));
        named.is_none_or(|named| manifest.garbage.iter().any(|name| !named.contains(name)))
    }

    /// Returns the time until some history expires. `begin` is the LSN at which the branch forks from its parent. A
    /// wrong clock only wakes the shard early or late, because the removal itself checks two clocks.
    async fn until_expiry(&self, manifest: &Manifest, begin: Lsn, kept: &Kept) -> Option<Duration> {
        let is_done = kept.is_deleted || self.expired_until() == manifest.durable_lsn;
        if is_done || !has_expired_history(manifest, kept.shared_until(), manifest.durable_lsn) {
            return Some(Duration::MAX);
        }
        let step = Duration::from_micros(kept.retention.step_us());
        if self.postponed_cutoff() > Lsn::ZERO {
            // The pass may be overdue after any step.
            return Some(step);
        }
        // A branch that was never written has one pass, when its last commit leaves the window.
        let first_removed = match manifest.durable_lsn <= begin {
            true => self.commit_at(Moment::Lsn(manifest.durable_lsn)).await.ok()?.at,
            false => self.commit_at(Moment::Lsn(self.cutoff())).await.ok()?.next,
        };
        let committed = WallTime::from_unix_us(first_removed.map_or(0, |commit| commit.time_us));
        let due = committed.after(Duration::from_micros(kept.retention.time_us)).after(step);
        let left_us = due.to_unix_us().checked_sub(self.config.clock.now().to_unix_us());
        // History that is older has been kept for a lease or for its distance in the log. It is looked at again in each step.
        Some(left_us.map_or(step, Duration::from_micros))
    }

    /// Returns the cutoff LSN of this owner's last complete history expiry. No history remains at or below it.
    pub fn expired_until(&self) -> Lsn {
        Lsn(self.expired_until.load(Ordering::Relaxed))
    }

    /// Records that an expiry pass up to `cutoff` has completed.
    pub fn set_expired_until(&self, cutoff: Lsn) {
        self.expired_until.store(cutoff.0, Ordering::Relaxed);
    }

    /// Returns the cutoff LSN of the expiry pass that is postponed, or zero if there is none.
    pub fn postponed_cutoff(&self) -> Lsn {
        Lsn(self.postponed_cutoff.load(Ordering::Relaxed))
    }

    /// Records that the expiry pass up to `cutoff` is postponed. Zero means that no pass is.
    pub fn set_postponed_cutoff(&self, cutoff: Lsn) {
        self.postponed_cutoff.store(cutoff.0, Ordering::Relaxed);
    }
}
