//! A server's part in the cluster: it sends heartbeats, reads those of others, and serves the shards assigned to it.

mod alone;
mod heartbeats;
pub(super) mod idle;
mod outage;
mod retire;
mod takeover;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use alluvium_directory::names::WATCH_AGAIN;
use alluvium_directory::record::{
    BranchRecord, DEAD_AFTER, Identity, MAIN_BRANCH, MAIN_NAME, Placement, ServerRecord, ShardKey, ZoneRecord,
};
use alluvium_directory::{BRANCHES, Directory, DirectoryError, Snapshot};
use alluvium_logstore_api::client::LogError;
use alluvium_logstore_api::runs::run_id;
use alluvium_pageserver_api::metrics::BACKGROUND_FAILURES;
use alluvium_storage::layout::ShardLayout;
use alluvium_storage::{BranchId, Lsn};
use futures::StreamExt;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use self::heartbeats::Heartbeats;
use self::idle::{Idleness, dormant_of_active};
pub use self::outage::StoreCheck;
use self::retire::Retirements;
use self::takeover::Backlog;
use super::plan::{PlacementView, Step, steps};
use super::store_identity::other_log;
use super::zones::Zoning;
use crate::cluster::store_identity::{accept_run, join_store, set_refusal};
use crate::host::PageHost;
use crate::metrics as names;
use crate::server::StartError;
use crate::shard::error::OwnerError;

/// The interval at which a server sends its heartbeat and checks those of other servers.
pub const BEAT: Duration = Duration::from_millis(500);

/// A page server's cluster agent. It sends heartbeats, watches those of other servers, and attaches the shards assigned
/// to its server.
pub struct Agent {
    identity: Identity,
    directory: Directory,
    /// The directory client through which the rejection of a log is published. A client that detects rollbacks cannot
    /// write to a rolled-back log.
    refusals: Directory,
    host: Arc<PageHost>,
    /// The agent's zone state. `None` if the server has no zone.
    zoning: Option<Zoning>,
    heartbeats: Arc<Heartbeats>,
    /// Shards that move here, and how far they must have read the log before they are taken over.
    targets: BTreeMap<ShardKey, Lsn>,
    /// Branches that are being deleted, and since when that was seen.
    deleting: HashMap<BranchId, Instant>,
    retirements: Retirements,
    idleness: Idleness,
    /// [`Snapshot::branches`] as it was when [`Agent::finish_splits`] last succeeded.
    split_checked: Arc<BTreeMap<BranchId, BranchRecord>>,
    /// [`Snapshot::damage`] and the number of branches when the records of deleted branches were last removed.
    damage_checked: (Arc<BTreeMap<ShardKey, String>>, usize),
    backlog: Backlog,
    /// A check that must pass before the agent's first request to the object store.
    store_check: parking_lot::Mutex<Option<StoreCheck>>,
}

fn failed(error: &DirectoryError) {
    metrics::counter!(BACKGROUND_FAILURES, "work" => "cluster").increment(1);
    tracing::warn!(%error, "this page server cannot access the cluster metadata; retrying");
}

fn rounds() -> tokio::time::Interval {
    let mut rounds = tokio::time::interval(BEAT);
    rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    rounds
}

/// Returns the error in `outcome` if it shows that the log and the object store do not belong together. Other errors
/// are logged.
fn mismatch_of(outcome: Result<(), DirectoryError>) -> Option<DirectoryError> {
    match outcome.err()? {
        mismatch @ DirectoryError::Mismatch(_) => Some(mismatch),
        DirectoryError::Log(error @ LogError::RolledBack { .. }) => Some(DirectoryError::Mismatch(error.to_string())),
        error => {
            failed(&error);
            None
        }
    }
}

/// Accepts each new run of the log's Raft terms, until a run does not match the object store. Commits wait for this
/// task, so it waits for no other work.
async fn witness(directory: Directory, host: Arc<PageHost>) -> DirectoryError {
    let mut rounds = rounds();
    let mut accepted = None;
    loop {
        rounds.tick().await;
        // The answers to the heartbeats tell the client of a new run.
        let run = host.log().position().map(run_id);
        if accepted.is_some_and(|(known, at): (_, Instant)| known == run && at.elapsed() < DEAD_AFTER) {
            continue;
        }
        let outcome = accept_run(&directory, host.store(), host.log()).await;
        accepted = outcome.is_ok().then(|| (run, Instant::now()));
        if let Some(mismatch) = mismatch_of(outcome) {
            return mismatch;
        }
    }
}

impl Agent {
    /// Creates the agent of a server that is about to start.
    pub fn new(identity: Identity, directory: Directory, host: Arc<PageHost>) -> Agent {
        Agent {
            heartbeats: Heartbeats::new(identity.clone(), directory.clone(), host.log().clone(), Arc::default()),
            identity,
            refusals: directory.clone(),
            directory,
            host,
            zoning: None,
            targets: BTreeMap::new(),
            deleting: HashMap::new(),
            retirements: Retirements::default(),
            idleness: Idleness::default(),
            split_checked: Arc::default(),
            damage_checked: Default::default(),
            backlog: Backlog::default(),
            store_check: Default::default(),
        }
    }

    /// Sets a separate client through which the rejection of a log is published. A client that detects rollbacks cannot
    /// write to that log.
    #[must_use]
    pub fn publishing_refusals_to(self, refusals: Directory) -> Agent {
        Agent { refusals, ..self }
    }

    /// Makes the server store its heartbeats in the directory while `has_old_process` is set. Processes of version 0.4.0 look for
    /// them there.
    #[must_use]
    pub fn beside_old_processes(self, has_old_process: Arc<AtomicBool>) -> Agent {
        let log = self.host.log().clone();
        let heartbeats = Heartbeats::new(self.identity.clone(), self.directory.clone(), log, has_old_process);
        Agent { heartbeats, ..self }
    }

    /// Places the server in a zone. With `takes_secondaries` it keeps secondaries of shards that are owned in other zones.
    #[must_use]
    pub fn in_zone(self, zone: &str, takes_secondaries: bool) -> Agent {
        Agent { zoning: Some(Zoning { zone: zone.to_owned(), takes_secondaries, targets: BTreeMap::new() }), ..self }
    }

    /// A task without end that makes the agent serve a new branch at once, instead of in its next round.
    pub fn watch_branches(&self) -> BoxFuture<'static, ()> {
        let metadata = self.directory.metadata().clone();
        let demand = self.host.demand().clone();
        Box::pin(async move {
            let mut known = Vec::new();
            loop {
                if let Ok(mut states) = metadata.watch(BRANCHES).await {
                    while let Some(Ok(state)) = states.next().await {
                        let keys: Vec<String> = state.values.into_iter().map(|(key, _)| key).collect();
                        if keys != known {
                            known = keys;
                            demand.round_due.notify_one();
                        }
                    }
                }
                tokio::time::sleep(WATCH_AGAIN).await;
            }
        })
    }

    /// Runs the agent until `stop` is set. After an error the server must exit: either another process has its name, or
    /// the log does not match its object store. A new database gets `layout`.
    pub fn run(
        mut self,
        layout: ShardLayout,
        stop: watch::Receiver<bool>,
    ) -> BoxFuture<'static, Result<(), DirectoryError>> {
        Box::pin(async move {
            let outcome = self.take_part(layout, stop).await;
            if let Err(DirectoryError::Mismatch(reason)) = &outcome {
                if let Err(error) = set_refusal(&self.refusals, Some(reason)).await {
                    tracing::warn!(
                        %error,
                        "the WAL does not match this page server's data, and reporting that to the cluster failed"
                    );
                }
                // The buffers may hold the only copy of the last commits.
                self.host.shutdown().await;
            }
            outcome
        })
    }

    async fn take_part(&mut self, layout: ShardLayout, mut stop: watch::Receiver<bool>) -> Result<(), DirectoryError> {
        let database = tokio::select! {
            entered = self.enter_through_outage(layout) => entered?,
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        };
        // Apart from the work: a server that waits for a slow object store lives.
        let beating = self.heartbeats.clone().send();
        let witnessing = witness(self.directory.clone(), self.host.clone());
        let has_runs = self.host.log().position().is_some();
        let serving_locally = self.serve_through_outages();
        tokio::select! {
            never = serving_locally => match never {},
            refused = beating => return Err(refused),
            mismatch = witnessing, if has_runs => return Err(mismatch),
            mismatch = self.work(&database) => return Err(mismatch),
            () = async { drop(stop.wait_for(|stop| *stop).await) } => {}
        }
        // Written first, so that the next owner has little log to read.
        self.host.shutdown().await;
        self.leave().await;
        Ok(())
    }

    /// Runs the agent's rounds for as long as the log belongs to `database`.
    async fn work(&mut self, database: &str) -> DirectoryError {
        let mut rounds = rounds();
        loop {
            tokio::select! {
                biased;
                _ = rounds.tick() => {}
                () = self.host.demand().round_due.notified() => {}
            }
            if let Some(mismatch) = mismatch_of(self.round(database).await) {
                return mismatch;
            }
        }
    }

    /// Registers the server's name, taking it from an earlier process if necessary, and ensures that there is a branch
    /// to serve. Returns the database's identity.
    async fn enter(&self, layout: ShardLayout) -> Result<String, DirectoryError> {
        let server = self.identity.record(0);
        let main = BranchRecord::new(MAIN_BRANCH, MAIN_NAME, layout);
        loop {
            let entered = async {
                let store = self.host.store();
                let log = self.host.log();
                // Before the identity: should a restore come between the two, the shards are refused.
                self.host.set_first_generation(self.directory.lineage().await?.first_generation());
                let database = join_store(&self.directory, store, log, self.identity.incarnation).await?;
                self.directory.change_server(&self.identity.id, &|_| Ok(Some(server.clone()))).await?;
                if self.directory.load().await?.branches.is_empty() {
                    self.directory
                        .change_branch(MAIN_BRANCH, &|found| Ok(found.or_else(|| Some(main.clone()))))
                        .await?;
                }
                self.directory.propose_retention(&self.identity.id, self.host.retention_options(), &**log).await?;
                Ok::<_, DirectoryError>(database)
            };
            match entered.await {
                Err(DirectoryError::Log(error @ LogError::RolledBack { .. })) => {
                    return Err(DirectoryError::Mismatch(error.to_string()));
                }
                Err(DirectoryError::Log(error)) => {
                    tracing::warn!(%error, "waiting for the log service");
                    tokio::time::sleep(BEAT).await;
                }
                Err(DirectoryError::Store(error)) if error.is_transient() => {
                    tracing::warn!(%error, "waiting for the object store");
                    tokio::time::sleep(BEAT).await;
                }
                outcome => return outcome,
            }
        }
    }

    /// Removes the server from the directory, so that other servers take over its shards immediately.
    async fn leave(&self) {
        let incarnation = self.identity.incarnation;
        let change = |found: Option<ServerRecord>| Ok(found.filter(|found| found.incarnation != incarnation));
        // Otherwise the others find out by themselves, a little later.
        if let Err(error) = self.directory.change_server(&self.identity.id, &change).await {
            tracing::warn!(%error, "cannot deregister the page server from the cluster");
        } else if self.zoning.is_some() {
            let change = |found: Option<ZoneRecord>| Ok(found.filter(|found| found.incarnation != incarnation));
            // Without the server's record it means nothing.
            let _ = self.directory.change_zone(&self.identity.id, &change).await;
        }
    }

    async fn round(&mut self, database: &str) -> Result<(), DirectoryError> {
        let snapshot = self.directory.load_shared().await?;
        if snapshot.store.as_deref() != Some(database) {
            return Err(other_log(&format!("the store holds database {database}, of which the log has no record")));
        }
        if snapshot.refusal.is_some() {
            set_refusal(&self.directory, None).await?;
        }
        let snapshot = self.wake_used(snapshot).await?;
        self.hold_requests(&snapshot);
        let alive = self.heartbeats.alive(&snapshot).await?;
        let attached = self.host.attached();
        let secondaries = &snapshot.live_secondaries(&alive);
        let sight = PlacementView {
            me: &self.identity.id,
            alive: &alive,
            branches: &snapshot.active,
            dormant: &dormant_of_active(&snapshot),
            attached: &attached,
            secondaries,
        };
        let mut taken = Vec::new();
        let mut other = Vec::new();
        for step in steps(sight) {
            if matches!(step, Step::Claim(_) | Step::Attach(_)) { taken.push(step) } else { other.push(step) }
        }
        // A shard whose branch was split goes on as the part that keeps its number; until then it answers for all parts.
        for key in attached.iter().filter(|(_, lost)| !**lost).map(|(key, _)| key) {
            let Some(record) = snapshot.branches.get(&key.0) else { continue };
            let me = &self.identity.id;
            let ours = record.placement(key.1).is_some_and(|place| place.owner == *me || place.moving_to == *me);
            let before = self.host.layout(key.0, key.1);
            if ours && before.is_some_and(|before| record.layout.is_split_of(before)) {
                taken.push(Step::Attach(*key));
            }
        }
        self.begin_takeovers(&snapshot, &alive, &mut taken);
        self.host.keep_attach_failures(|key| {
            taken.iter().any(|step| matches!(step, Step::Attach(wanted) if *wanted == key))
        });
        // Detaching comes first: what is taken back must not be attached twice.
        for step in other {
            self.act(&step, &snapshot).await?;
        }
        // Side by side: when a server has died, all its shards are waited for.
        let outcomes = self.take_all(&taken, &snapshot).await;
        for outcome in outcomes.into_iter().flatten() {
            let (key, target) = outcome?;
            self.targets.insert(key, target);
        }
        self.release_requests();
        if let Some(zoning) = &mut self.zoning {
            zoning.round(&self.identity, &self.directory, &self.host, &snapshot, &alive).await?;
        }
        if alive.first().is_some_and(|first| *first == self.identity.id) {
            self.finish_splits(&snapshot).await?;
            self.sweep(&snapshot).await?;
            self.retire(&snapshot).await;
            self.review_dormant(&snapshot).await?;
        }
        self.end_takeovers(&snapshot, &taken).await;
        self.split_large(&snapshot).await?;
        self.make_unused_dormant(&snapshot).await;
        metrics::gauge!(names::SHARDS).set(self.host.attached().len() as f64);
        self.publish_damage(&snapshot).await
    }

    /// Publishes the damage and the scrubber position of this server's shards, where the directory's records differ.
    async fn publish_damage(&mut self, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        for (branch, shard) in self.host.attached().into_keys() {
            let record = snapshot.branches.get(&branch).filter(|record| record.is_served());
            let stored = snapshot.damage.get(&(branch, shard)).map_or("", String::as_str);
            if record.and_then(|record| record.placement(shard)).is_some_and(|place| place.owner == self.identity.id)
                && let Some(check) = self.host.check_record(branch, shard, stored).map(|check| check.encode())
                && check != stored
            {
                self.directory.set_damage(branch, shard, Some(check)).await?;
            }
        }
        let (damage, branches) = &self.damage_checked;
        if Arc::ptr_eq(damage, &snapshot.damage) && *branches == snapshot.branches.len() {
            return Ok(());
        }
        // A server that was paused may have written one after its branch was deleted.
        for (branch, shard) in snapshot.damage.keys().filter(|(branch, _)| snapshot.is_gone(*branch)) {
            self.directory.set_damage(*branch, *shard, None).await?;
        }
        for key in snapshot.sharing.keys().filter(|(branch, _)| snapshot.is_gone(*branch)) {
            self.directory.forget_sharing(*key).await?;
        }
        self.damage_checked = (snapshot.damage.clone(), snapshot.branches.len());
        Ok(())
    }

    /// Splits the branches that have too large a shard here. [`Agent::finish_splits`] goes on with their descendants.
    async fn split_large(&self, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        for (branch, layout) in self.host.too_large() {
            if snapshot.branches.get(&branch).is_some_and(|record| record.layout == layout && record.is_served())
                && let Some(split) = layout.split()
            {
                tracing::info!(
                    %branch, shards = split.shards(),
                    "a database branch has grown; splitting its storage into more shards"
                );
                self.directory.split_branch(branch, split).await?;
            }
        }
        Ok(())
    }

    /// Splits the descendants of a split branch, in case the split was interrupted. A shard without a manifest cannot
    /// inherit layers that its ancestor has spread over more shards, so it would never be served.
    async fn finish_splits(&mut self, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        if Arc::ptr_eq(&self.split_checked, &snapshot.branches) {
            return Ok(());
        }
        for record in snapshot.branches.values().filter(|record| !record.retired) {
            let Some(branch_history) = snapshot.branch_history(record.branch) else { continue };
            let ancestors =
                branch_history.ancestors().iter().filter_map(|(ancestor, _)| snapshot.branches.get(ancestor));
            let layouts = ancestors.map(|ancestor| ancestor.layout).filter(|layout| layout.is_split_of(record.layout));
            if let Some(layout) = layouts.max_by_key(|layout| layout.shards()) {
                self.directory.split_branch(record.branch, layout).await?;
            }
        }
        self.split_checked = snapshot.branches.clone();
        Ok(())
    }

    /// Removes what is left of deleted branches, once all servers must have let go of them.
    ///
    /// ```text
    /// marked as being deleted ── no branch comes from it ──► swept ── still none ──► objects removed ──► record removed
    ///         │  ▲                                             │
    ///         ▼  │                                             └ a later creator of a child branch sees that
    ///    kept: a branch came from it                             and takes that branch back, which is never served
    /// ```
    async fn sweep(&mut self, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        let now = Instant::now();
        self.deleting.retain(|branch, _| snapshot.branches.get(branch).is_some_and(|record| record.deleting));
        for record in snapshot.active.values() {
            let Some(branch_history) = snapshot.branch_history(record.branch) else {
                self.remove_orphan(record).await?;
                continue;
            };
            if !record.deleting {
                continue;
            }
            let since = *self.deleting.entry(record.branch).or_insert(now);
            if now.duration_since(since) < DEAD_AFTER {
                continue;
            }
            // Making a branch and deleting its parent at the same time leaves one of them undone.
            if !record.swept && !snapshot.descendants(record.branch).is_empty() {
                tracing::error!(
                    branch = %record.branch,
                    "cannot remove the data of a deleted branch: other branches were created from it"
                );
                self.directory.keep_branch(record.branch).await?;
                continue;
            }
            // Children first: without their parent's record their ancestry would be unknown.
            if !snapshot.heirs(record.branch).is_empty() || !self.set_swept(record.branch).await? {
                continue;
            }
            // Those made meanwhile. Later ones are never served.
            let heirs = self.directory.load().await?.heirs(record.branch);
            if !heirs.is_empty() {
                self.doom(&heirs).await?;
                continue;
            }
            if !self.directory.is_archived(record.branch).await? {
                continue;
            }
            match self.host.sweep(&branch_history, record.layout).await {
                Ok(true) => self.directory.forget_branch(record.branch).await?,
                // Kept backups need some of its layers. The next attempt waits as long as the first did.
                Ok(false) => drop(self.deleting.insert(record.branch, now)),
                Err(error) => {
                    tracing::warn!(
                        branch = %record.branch, %error,
                        "cannot remove the files of a deleted database branch yet"
                    )
                }
            }
        }
        Ok(())
    }

    /// Makes the deletion of a branch irreversible. Returns false if the deletion has already been undone.
    async fn set_swept(&self, branch: BranchId) -> Result<bool, DirectoryError> {
        let sweep =
            |found: Option<BranchRecord>| Ok(found.map(|found| BranchRecord { swept: found.deleting, ..found }));
        self.directory.change_branch(branch, &sweep).await?;
        Ok(self.directory.load().await?.branches.get(&branch).is_some_and(|record| record.swept))
    }

    /// Marks the remaining children of an irreversibly deleted branch for deletion. Their creators have not removed
    /// them, and may never do so.
    async fn doom(&self, branches: &[BranchId]) -> Result<(), DirectoryError> {
        for branch in branches {
            let mark = |found: Option<BranchRecord>| Ok(found.map(|found| BranchRecord { deleting: true, ..found }));
            self.directory.change_branch(*branch, &mark).await?;
        }
        Ok(())
    }

    /// Removes a branch whose parent was already gone when it was created. Such a branch was never served, and its
    /// creation was either withdrawn or never confirmed. It should have no objects. If it has some, they are left to an
    /// operator unless the branch is marked for deletion.
    async fn remove_orphan(&self, record: &BranchRecord) -> Result<(), DirectoryError> {
        let branch = record.branch;
        let removed = match record.deleting {
            true => self.host.remove_objects(branch).await,
            false => self.host.has_objects(branch).await.and_then(|has| match has {
                true => Err(DirectoryError::Refused(
                    "an ancestor is missing from the cluster metadata, but the branch still has objects".to_owned(),
                )),
                false => Ok(true),
            }),
        };
        match removed {
            Ok(false) => Ok(()),
            Ok(true) => {
                self.host.log().drop_branch(branch).await?;
                self.directory.forget_branch(branch).await
            }
            Err(error) => {
                tracing::error!(
                    %branch, %error,
                    "cannot remove a database branch whose parent branch no longer exists"
                );
                Ok(())
            }
        }
    }

    async fn change(&self, key: ShardKey, change: impl Fn(&mut Placement) + Send + Sync) -> Result<(), DirectoryError> {
        let (branch, shard) = key;
        let apply = |found: Option<BranchRecord>| {
            Ok(found.map(|mut record| {
                record.placement_mut(shard).into_iter().for_each(&change);
                record
            }))
        };
        self.directory.change_branch(branch, &apply).await
    }

    async fn act(&mut self, step: &Step, snapshot: &Snapshot) -> Result<(), DirectoryError> {
        let me = self.identity.id.clone();
        match *step {
            Step::Detach(key) => {
                tracing::info!(branch = %key.0, shard = %key.1, "this page server has stopped serving a storage shard");
                self.targets.remove(&key);
                // New branches wait for this step. If a deletion is taken back, the log still has what was not flushed.
                let stays = snapshot.branches.get(&key.0).is_some_and(BranchRecord::is_served);
                self.host.detach(key.0, key.1, stays).await;
                if !stays {
                    self.host.caches().pages.forget_branch(key.0);
                }
                // Its objects were removed without waiting for this server, which may have slept and written some since. Numbers
                // are not used again.
                if snapshot.is_gone(key.0)
                    && let Err(error) = self.host.remove_objects(key.0).await
                {
                    tracing::warn!(
                        branch = %key.0, %error,
                        "cannot remove the files written for a deleted database branch"
                    );
                }
            }
            Step::Finish(key) => {
                let ready = self
                    .host
                    .ingested(key.0, key.1)
                    .is_some_and(|reached| self.targets.get(&key).is_none_or(|target| reached >= *target));
                if ready {
                    tracing::info!(
                        branch = %key.0, shard = %key.1,
                        "taking over a storage shard from another page server"
                    );
                    self.targets.remove(&key);
                    let finish = |placement: &mut Placement| {
                        if placement.moving_to == me {
                            *placement = Placement { owner: me.clone(), moving_to: String::new() };
                        }
                    };
                    self.change(key, finish).await?;
                }
            }
            Step::Pull(key) => {
                let expected = snapshot.branches.get(&key.0).and_then(|record| record.placement(key.1)).cloned();
                let pull = |placement: &mut Placement| {
                    if Some(&*placement) == expected.as_ref() {
                        placement.moving_to.clone_from(&me);
                    }
                };
                self.change(key, pull).await?;
            }
            Step::CancelMove(key) => {
                let cancel = |placement: &mut Placement| {
                    if placement.owner == me {
                        placement.moving_to.clear();
                    }
                };
                self.change(key, cancel).await?;
            }
            Step::Claim(_) | Step::Attach(_) => unreachable!("taken by `take`"),
        }
        Ok(())
    }

    /// Claims or attaches a shard. A failed attempt is retried in the next round. The only error returned is that the
    /// log lacks commands from which the shard's layers were built.
    async fn take(&self, step: &Step, snapshot: &Snapshot) -> Option<Result<(ShardKey, Lsn), LogError>> {
        let (&Step::Claim(key) | &Step::Attach(key)) = step else { return None };
        let record = snapshot.branches.get(&key.0)?;
        let Some(branch_history) = snapshot.branch_history(key.0) else {
            tracing::error!(
                branch = %key.0,
                "cannot serve a database branch: a branch that it derives from is missing from the cluster metadata"
            );
            return None;
        };
        // An ancestor that is being deleted stays, or this branch goes too: until that is decided nothing may be written that
        // would never be removed.
        if snapshot.is_doomed(key.0) {
            return None;
        }
        tracing::info!(branch = %key.0, shard = %key.1, "this page server is starting to serve a storage shard");
        let status = self.host.log_of(&branch_history).status(key.0).await;
        let target = status.map_or(Lsn::ZERO, |status| status.durable_lsn);
        let attached = self.host.attach(&branch_history, key.1, record.layout).await;
        self.conclude_take(step, snapshot, attached.as_ref().err().map(|error| &error.source)).await;
        match attached {
            Ok(()) => Some(Ok((key, target))),
            Err(StartError { source: OwnerError::Log(error @ LogError::RolledBack { .. }), .. }) => Some(Err(error)),
            Err(error) => {
                metrics::counter!(BACKGROUND_FAILURES, "work" => "attach").increment(1);
                self.host.note_attach_failure(key, error.to_string());
                tracing::warn!(
                    branch = %key.0, shard = %key.1, %error,
                    "this page server cannot start serving a storage shard; retrying"
                );
                None
            }
        }
    }
}
