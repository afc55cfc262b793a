//! The takeover of orphans, which are the shards of a server that has stopped its heartbeats.
//!
//! A server claims an orphan in the directory only when it serves that shard already. The former owner may only be paused or restarting,
//! and while the object store is away its disk may have the only copy that can be read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use alluvium_directory::Snapshot;
use alluvium_directory::record::{BranchRecord, Placement, ShardKey};
use alluvium_logstore_api::client::LogError;
use alluvium_storage::{BranchId, Lsn};
use futures::future::{join, join_all};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::{Agent, BEAT};
use crate::cluster::plan::Step;
use crate::shard::error::OwnerError;

/// The time after which every server tries to take over a shard whose owner is dead. The designated successor may be
/// the only server that cannot reach the object store.
const OVERDUE_AFTER: Duration = Duration::from_secs(10);

/// The work that an agent's rounds have not completed.
#[derive(Default)]
pub(super) struct Backlog {
    /// The start of the first round since all shards were last served; `None` between the rounds of a healthy cluster.
    pub since: watch::Sender<Option<Instant>>,
    /// The shards whose owners are dead, and when each was first seen in that state.
    orphans: BTreeMap<ShardKey, Instant>,
    /// The number of branches and the next branch when local copies of manifests were last removed.
    pruned: Option<(usize, BranchId)>,
}

/// The shards that should be served, with their placements. Dormant shards are not among them.
pub(super) fn placed_shards(snapshot: &Snapshot) -> impl Iterator<Item = (ShardKey, &Placement)> {
    let is_wanted = |record: &&BranchRecord| record.is_served() && !snapshot.is_doomed(record.branch);
    let records = snapshot.active.values().filter(is_wanted);
    let shards =
        records.flat_map(|record| record.shards().map(|(shard, placement)| ((record.branch, shard), placement)));
    shards.filter(|(key, _)| snapshot.dormancy(*key).is_none())
}

/// Whether a shard has an owner that is not alive.
pub(super) fn is_orphan(placement: &Placement, alive: &BTreeSet<String>) -> bool {
    !placement.owner.is_empty() && !alive.contains(&placement.owner)
}

fn placement_of(snapshot: &Snapshot, key: ShardKey) -> Option<&Placement> {
    let (branch, shard) = key;
    snapshot.branches.get(&branch)?.placement(shard)
}

impl Agent {
    /// Records the start of an agent pass. Adds a step to `taken` for each shard whose owner has been dead for too
    /// long.
    pub(super) fn begin_takeovers(&mut self, snapshot: &Snapshot, alive: &BTreeSet<String>, taken: &mut Vec<Step>) {
        let now = Instant::now();
        self.backlog.since.send_modify(|since| *since = since.or(Some(now)));
        let known = std::mem::take(&mut self.backlog.orphans);
        for (key, placement) in placed_shards(snapshot).filter(|(_, placement)| is_orphan(placement, alive)) {
            let since = known.get(&key).copied().unwrap_or(now);
            self.backlog.orphans.insert(key, since);
            let is_overdue = now.duration_since(since) >= OVERDUE_AFTER && !alive.contains(&placement.moving_to);
            if is_overdue && !taken.contains(&Step::Claim(key)) {
                taken.push(Step::Claim(key));
            }
        }
    }

    /// Notes the end of a round's work, and removes the local manifests of branches that are gone.
    pub(super) async fn end_takeovers(&mut self, snapshot: &Snapshot, taken: &[Step]) {
        let is_attached = |key: &ShardKey| self.host.owner(*key).is_some();
        let has_failed = |step: &Step| matches!(step, Step::Claim(key) | Step::Attach(key) if !is_attached(key));
        if !taken.iter().any(has_failed) && self.backlog.orphans.keys().all(is_attached) {
            self.backlog.since.send_replace(None);
        }
        let branches = (snapshot.branches.len(), snapshot.next_branch);
        if self.backlog.pruned.replace(branches) != Some(branches)
            && let Some(local) = &self.host.caches().manifests
        {
            let existing: BTreeSet<BranchId> = snapshot.branches.keys().copied().collect();
            local.retain(move |(branch, _)| existing.contains(&branch)).await;
        }
    }

    /// Runs [`Agent::take`] for all steps concurrently. The claims are abandoned if a former owner returns. An attempt
    /// to attach can outlast an outage, and would otherwise take the shard from a server that recovered long ago.
    pub(super) async fn take_all(
        &self,
        taken: &[Step],
        snapshot: &Snapshot,
    ) -> Vec<Option<Result<(ShardKey, Lsn), LogError>>> {
        let mut attaches = Vec::new();
        let mut claims = Vec::new();
        let mut owners = BTreeSet::new();
        for step in taken {
            if let Step::Claim(key) = step {
                owners.extend(placement_of(snapshot, *key).map(|placement| placement.owner.clone()));
                claims.push(self.take(step, snapshot));
            } else {
                attaches.push(self.take(step, snapshot));
            }
        }
        let claiming = async {
            tokio::select! {
                biased;
                outcomes = join_all(claims) => outcomes,
                () = self.next_heartbeat(&owners) => Vec::new(),
            }
        };
        let (mut outcomes, claimed) = join(join_all(attaches), claiming).await;
        outcomes.extend(claimed);
        outcomes
    }

    /// Resolves when one of some servers, which seemed dead, sends heartbeats again.
    async fn next_heartbeat(&self, servers: &BTreeSet<String>) {
        loop {
            sleep(BEAT).await;
            // Without the log no claim can be recorded either.
            let Ok(now) = self.directory.load().await else { continue };
            if self.heartbeats.alive(&now).await.is_ok_and(|alive| !alive.is_disjoint(servers)) {
                return;
            }
        }
    }

    /// Acts on the result of an attempt to attach a shard. `failure` is its error, if it has failed.
    pub(super) async fn conclude_take(&self, step: &Step, snapshot: &Snapshot, failure: Option<&OwnerError>) {
        let (&Step::Claim(key) | &Step::Attach(key)) = step else { return };
        match failure {
            Some(OwnerError::Object(_) | OwnerError::Log(_)) => return,
            // The store has answered, and its manifest is damaged or fenced. No local copy may hide that, and the shard needs an owner
            // that reports it.
            Some(_) => {
                if let Some(local) = &self.host.caches().manifests {
                    local.retain(move |other| other != key).await;
                }
                self.host.stand_ins().remove(key);
                // If the shard was dormant, the requests for the other shards of its branch must not wait for it any longer.
                self.host.demand().change_detached(|detached| detached.retain(|other| *other != key));
            }
            None => {}
        }
        if matches!(step, Step::Claim(_)) {
            self.claim(key, snapshot).await;
        }
    }

    /// Records this server as a shard's owner, unless the placement has changed since `snapshot`. The next round shows the outcome.
    /// If two servers have attached the shard, the generation lets only one of them write.
    pub(super) async fn claim(&self, key: ShardKey, snapshot: &Snapshot) {
        let expected = placement_of(snapshot, key);
        let claim = |placement: &mut Placement| {
            if Some(&*placement) == expected {
                *placement = Placement { owner: self.identity.id.clone(), moving_to: String::new() };
            }
        };
        if let Err(error) = self.change(key, claim).await {
            tracing::warn!(branch = %key.0, shard = %key.1, %error, "cannot assign a storage shard to this page server");
        }
    }
}
