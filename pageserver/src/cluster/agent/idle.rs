//! The agent's part in [dormancy](alluvium_directory::dormancy): it makes unused shards dormant, and wakes those that are needed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_directory::dormancy::DormantShard;
use alluvium_directory::record::{BranchRecord, ShardKey};
use alluvium_directory::{DirectoryError, Snapshot};
use alluvium_pageserver_api::damage::ShardCheck;
use alluvium_pageserver_api::usage::ShardUsage;
use alluvium_storage::BranchId;
use futures::future::{join_all, try_join_all};
use tokio::time::{Instant, timeout};

use super::{Agent, BEAT};
use crate::cluster::descendants::{Heir, kept_in, shards_that_come_from};
use crate::metrics as names;
use crate::shard::Shard;
use crate::shard::settled::SCRUB_PAUSES;

/// The maximum number of unused shards that one pass detaches, and the maximum number that one check reattaches. The
/// rest are handled later.
pub(in crate::cluster) const SHARDS_AT_ONCE: usize = 64;

/// The agent's observations of one attached shard.
struct Activity {
    /// The time of the last request for the shard's branch, or else the time at which the shard was attached.
    used_at: Instant,
    /// The number of changes to the shard's layers.
    changes: u64,
    /// The earliest time of the next attempt to make the shard dormant.
    next_attempt_at: Instant,
}

/// The state that an agent keeps for making shards dormant and waking them.
#[derive(Default)]
pub(super) struct Idleness {
    shards: BTreeMap<ShardKey, Activity>,
    /// The branches that were not entirely dormant in the last round ([`Snapshot::active`]). The map is replaced
    /// whenever the record of a branch or of a dormant shard changes.
    active: Arc<BTreeMap<BranchId, BranchRecord>>,
    reviewed_at: Option<Instant>,
}

/// Returns the dormant shards of the branches that also have active shards.
pub(super) fn dormant_of_active(snapshot: &Snapshot) -> BTreeSet<ShardKey> {
    let recorded = snapshot.active.keys().flat_map(|branch| snapshot.dormant_records(*branch));
    recorded.filter(|key| snapshot.dormancy(*key).is_some()).collect()
}

/// Whether a shard has published damage. That is repaired and reported only while the shard is attached.
fn is_damaged(snapshot: &Snapshot, key: ShardKey) -> bool {
    snapshot.damage.get(&key).is_some_and(|text| !ShardCheck::decode(text).damage.is_empty())
}

impl Agent {
    fn owns(&self, snapshot: &Snapshot, key: ShardKey) -> bool {
        let (branch, shard) = key;
        let record = snapshot.branches.get(&branch).filter(|record| record.is_served());
        record.and_then(|record| record.placement(shard)).is_some_and(|placement| placement.owner == self.identity.id)
    }

    /// Wakes the branches that requests have asked for since the last round. Returns the directory after that.
    pub(super) async fn wake_used(&mut self, snapshot: Arc<Snapshot>) -> Result<Arc<Snapshot>, DirectoryError> {
        let demand = self.host.demand();
        let used = demand.take_used();
        for ((branch, _), activity) in &mut self.idleness.shards {
            if used.contains(branch) {
                activity.used_at = Instant::now();
            }
        }
        let woken = try_join_all(used.iter().map(|branch| self.directory.wake_branch(&snapshot, *branch))).await;
        // The requests are still waiting, so the next round tries again.
        let woken = woken.inspect_err(|_| used.iter().for_each(|branch| demand.note_use(*branch)))?;
        if woken.contains(&true) { self.directory.load_shared().await } else { Ok(snapshot) }
    }

    /// Makes requests wait for this server's dormant shards. Must be called before those shards are detached.
    pub(super) fn hold_requests(&mut self, snapshot: &Snapshot) {
        if Arc::ptr_eq(&self.idleness.active, &snapshot.active) {
            return;
        }
        self.idleness.active = snapshot.active.clone();
        let is_own = |key: &ShardKey| self.owns(snapshot, *key);
        let dormant = snapshot.dormant.keys().copied().filter(|key| snapshot.dormancy(*key).is_some());
        let own: Vec<ShardKey> = dormant.filter(is_own).collect();
        metrics::gauge!(names::DORMANT_SHARDS).set(own.len() as f64);
        self.host.demand().change_detached(|detached| {
            detached.retain(is_own);
            detached.extend(own);
        });
    }

    /// Resumes the requests that wait for shards which are now attached or have a stand-in.
    pub(super) fn release_requests(&self) {
        let attached = self.host.attached();
        let stand_ins = self.host.stand_ins().all();
        self.host.demand().change_detached(|detached| {
            for key in attached.keys().chain(stand_ins.keys()) {
                detached.remove(key);
            }
        });
    }

    /// Marks this server's unused shards that have no pending work as dormant in the directory. The agent's next pass
    /// detaches them.
    pub(super) async fn make_unused_dormant(&mut self, snapshot: &Snapshot) {
        let now = Instant::now();
        // The layers must not have changed for this long. A shard's tasks begin their work up to ten seconds after a change.
        let quiet_for = self.host.config().dormant_after * 2 / 5;
        let attached = self.host.attached();
        self.idleness.shards.retain(|key, _| attached.contains_key(key));
        let mut unused = Vec::new();
        for key in attached.into_keys() {
            if !self.owns(snapshot, key) || !snapshot.branches[&key.0].allows_dormancy(key.1) {
                continue;
            }
            let Some(shard) = self.host.shard_without_requests(key.0, key.1) else { continue };
            let changes = *shard.watch_changes().borrow();
            let new = Activity { used_at: now, changes, next_attempt_at: now + quiet_for };
            let activity = self.idleness.shards.entry(key).or_insert(new);
            if std::mem::replace(&mut activity.changes, changes) != changes {
                activity.next_attempt_at = now + quiet_for;
            }
            let is_unused = now.duration_since(activity.used_at) >= self.host.config().dormant_after;
            if is_unused && now >= activity.next_attempt_at && unused.len() < SHARDS_AT_ONCE {
                activity.next_attempt_at = now + quiet_for;
                unused.push((key, shard));
            }
        }
        // A slow store must not hold up the rounds. A shard that misses this attempt stays attached until the next one.
        join_all(unused.iter().map(|(key, shard)| timeout(2 * BEAT, self.make_dormant(snapshot, *key, shard)))).await;
    }

    async fn make_dormant(&self, snapshot: &Snapshot, key: ShardKey, shard: &Shard) {
        // The flush lets a later attempt succeed.
        shard.freeze();
        let Some(kept) = kept_in(snapshot, key).filter(|_| !is_damaged(snapshot, key)) else { return };
        let log = self.host.log_of(&shard.config.branch_history);
        let Some(settled) = shard.settled(&*log, &kept).await else { return };
        let record = DormantShard { basis: basis_of(snapshot, key, &settled.usage), ..settled };
        if let Err(error) = self.directory.set_dormant(key, Some(record)).await {
            tracing::warn!(branch = %key.0, shard = %key.1, %error, "cannot detach an unused storage shard; retrying");
        }
    }

    /// Wakes the shards of all servers that have work to do, if the last review is old enough. One server does this for the cluster.
    pub(super) async fn review_dormant(&mut self, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        let config = self.host.config();
        if snapshot.dormant.is_empty()
            || self.idleness.reviewed_at.is_some_and(|at| at.elapsed() < config.dormant_after)
        {
            return Ok(());
        }
        let lengths = self.host.log().stream_lengths().await?;
        // A wrong clock only wakes a shard early or late. A time beyond the longest wait comes from a clock that was ahead.
        let now = config.clock.now();
        let latest = now.after(config.scrub_pause.saturating_mul(SCRUB_PAUSES + 1));
        let waiting = now.trusting_clocks()..=latest.trusting_clocks();
        let mut with_log = Vec::new();
        let mut with_work = Vec::new();
        for (key, record) in snapshot.dormant.iter() {
            if lengths.get(&key.0).copied().unwrap_or(0) != record.stream_bytes {
                with_log.push(*key);
            } else if snapshot.dormancy(*key).is_none()
                || is_damaged(snapshot, *key)
                || !waiting.contains(&record.due.trusting_clocks())
                || record.basis != basis_of(snapshot, *key, &record.usage)
            {
                with_work.push((record.due.trusting_clocks(), *key));
            }
        }
        // Unread log comes first, because the log nodes cannot trim it. Then follow the shards that have waited longest.
        with_work.sort_unstable();
        with_log.extend(with_work.into_iter().map(|(_, key)| key));
        with_log.truncate(SHARDS_AT_ONCE);
        try_join_all(with_log.into_iter().map(|key| self.directory.set_dormant(key, None))).await?;
        self.idleness.reviewed_at = Some(Instant::now());
        Ok(())
    }
}

/// Returns a checksum of the directory records that determine what a shard with this usage may delete or rewrite.
fn basis_of(snapshot: &Snapshot, key: ShardKey, usage: &ShardUsage) -> u32 {
    let (branch, shard) = key;
    let mut hasher = crc32fast::Hasher::new();
    let mut add = |numbers: &[u64]| numbers.iter().for_each(|number| hasher.update(&number.to_le_bytes()));
    if let Some(kept) = kept_in(snapshot, key) {
        add(&[kept.retention.bytes, kept.retention.time_us]);
        kept.leases.iter().for_each(|(lsn, until)| add(&[lsn.0, until.to_unix_us()]));
        add(&[u64::from(kept.is_deleted), u64::from(kept.is_rebasing)]);
        kept.parent
            .iter()
            .for_each(|parent| add(&[parent.version.unwrap_or(u64::MAX), u64::from(parent.allows_rebase)]));
    }
    // Its garbage is kept only for other shards, and can go when they change.
    if usage.garbage_objects > 0 {
        for Heir { key: (heir, part), inherited, sharing } in shards_that_come_from(snapshot, branch, shard) {
            add(&[heir.0, part.0, inherited.unwrap_or(u64::MAX), sharing.serial]);
        }
    }
    hasher.finalize()
}
