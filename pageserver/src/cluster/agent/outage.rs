//! Service during an outage of the object store: which shards get a [stand-in](crate::shard::stand_in).
//!
//! A request to the store can take minutes to fail, and holds up the agent's round for that long. So this work runs beside the rounds and
//! never asks the store. It begins when the rounds have had a backlog for [`PATIENCE`], and makes no request in a healthy cluster.
//!
//! | shard that is not attached here | action |
//! |---|---|
//! | this server's own | a stand-in serves the pages that local disk has |
//! | an orphan whose layers are all on local disk | a stand-in starts, and the shard is claimed when that has caught up |
//! | any other | none, so an orphan waits for its owner or for the store |

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use alluvium_directory::branch_history::BranchHistory;
use alluvium_directory::record::ShardKey;
use alluvium_directory::{DirectoryError, Snapshot};
use alluvium_layers::manifest::Manifest;
use alluvium_storage::Lsn;
use alluvium_storage::layout::ShardLayout;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use super::takeover::{is_orphan, placed_shards};
use super::{Agent, BEAT};
use crate::cluster::store_identity::check_log_end;
use crate::shard::local_manifests::LocalManifests;
use crate::shard::owner::check_log_position;
use crate::shard::stand_in::is_on_disk;

/// The time for which the store is waited for before shards are served without it.
const PATIENCE: Duration = Duration::from_secs(2);

/// A check of the store that must pass before a server uses it. It waits through an outage, and its error ends the server.
pub type StoreCheck = BoxFuture<'static, Result<(), DirectoryError>>;

impl Agent {
    /// Makes the agent wait for `check` before its first request to the store. Its shards are served from local disk meanwhile.
    #[must_use]
    pub fn after_store_check(self, check: StoreCheck) -> Agent {
        Agent { store_check: Some(check).into(), ..self }
    }

    /// Registers the server with [`Agent::enter`], and serves shards from local disk while that call waits for the
    /// object store.
    pub(super) async fn enter_through_outage(&self, layout: ShardLayout) -> Result<String, DirectoryError> {
        let check = self.store_check.lock().take();
        let entering = async {
            if let Some(check) = check {
                check.await?;
            }
            self.enter(layout).await
        };
        let Some(mut service) = LocalService::of(self) else { return entering.await };
        let database = tokio::select! {
            biased;
            entered = entering => entered?,
            usurped = service.run_before_entry() => return Err(usurped),
        };
        service.local.begin(&database);
        Ok(database)
    }

    /// Returns the task that serves shards from local disk whenever the agent, after joining the cluster, cannot attach
    /// them.
    pub(super) fn serve_through_outages(&self) -> BoxFuture<'static, Infallible> {
        let Some(mut service) = LocalService::of(self) else { return Box::pin(pending()) };
        let backlog = self.backlog.since.subscribe();
        let local = service.local.clone();
        Box::pin(async move { futures::future::join(service.run(backlog), local.save_rings()).await.0 })
    }
}

/// Serves read-only copies of a server's shards from local disk while the object store is unavailable.
struct LocalService {
    /// A second agent of the server, which runs no rounds. It follows the heartbeats of the others while the first one is held up.
    agent: Agent,
    local: Arc<LocalManifests>,
    /// Whether the local copy of the key ring has been tried. It is tried only once, because each failure runs the key
    /// command.
    has_tried_ring: bool,
}

/// A manifest from local disk from which a shard can be served, because the log continues where it ends.
struct Reopening {
    manifest: Manifest,
    history: BranchHistory,
    log_end: Lsn,
}

fn note_failure(error: &DirectoryError) {
    tracing::warn!(%error, "cannot serve storage shards from local disk");
}

impl LocalService {
    /// Creates the service for an agent's server. Returns `None` if the server has no disk cache.
    fn of(agent: &Agent) -> Option<LocalService> {
        let local = agent.host.caches().manifests.clone()?;
        let second = Agent::new(agent.identity.clone(), agent.directory.clone(), agent.host.clone());
        let agent = Agent { heartbeats: agent.heartbeats.clone(), ..second };
        Some(LocalService { agent, local, has_tried_ring: false })
    }

    /// Serves shards from local disk until another process takes this server's name. Heartbeats start only once all
    /// shards can be served. Until then, a server that can reach the object store may take them over.
    async fn run_before_entry(&mut self) -> DirectoryError {
        let identity = self.agent.identity.clone();
        let directory = self.agent.directory.clone();
        // The store is compared with the log, so the wait for the store begins when the log answers.
        while directory.load().await.is_err() {
            sleep(BEAT).await;
        }
        sleep(PATIENCE).await;
        let mut is_registered = false;
        loop {
            let serves_all = self.round(false).await.inspect_err(note_failure).unwrap_or(false);
            if !is_registered && !self.agent.host.stand_ins().all().is_empty() {
                // Computes find the server's address in this record.
                let registered = directory.change_server(&identity.id, &|_| Ok(Some(identity.record(0)))).await;
                is_registered = registered.inspect_err(note_failure).is_ok();
            }
            if is_registered && serves_all {
                break;
            }
            sleep(BEAT).await;
        }
        let beating = self.agent.heartbeats.clone().send();
        let serving = async {
            loop {
                self.round_and_pause().await;
            }
        };
        tokio::select! {
            biased;
            usurped = beating => usurped,
            never = serving => never,
        }
    }

    /// Serves shards from local disk while the agent has been unable to attach them for some time. Continues until each
    /// local read-only copy has been replaced.
    async fn run(&mut self, mut backlog: watch::Receiver<Option<Instant>>) -> Infallible {
        loop {
            let due = backlog.borrow_and_update().map(|since| since + PATIENCE);
            if due.is_some_and(|due| due <= Instant::now()) || !self.agent.host.stand_ins().all().is_empty() {
                self.round_and_pause().await;
                continue;
            }
            let changed = async { backlog.changed().await.expect("the agent outlives this task") };
            match due {
                Some(due) => drop(timeout_at(due, changed).await),
                None => changed.await,
            }
        }
    }

    async fn round_and_pause(&mut self) {
        if let Err(error) = self.round(true).await {
            note_failure(&error);
        }
        sleep(BEAT).await;
    }

    /// Starts and stops the read-only copies that serve shards from local disk. Returns whether each of this server's
    /// shards has a copy that is ready.
    async fn round(&mut self, may_claim: bool) -> Result<bool, DirectoryError> {
        let snapshot = self.agent.directory.load_shared().await?;
        // The first agent cannot wake a branch while it waits for the store.
        let snapshot = self.agent.wake_used(snapshot).await?;
        let Some(database) = &snapshot.store else { return Ok(false) };
        if !std::mem::replace(&mut self.has_tried_ring, true) {
            self.local.load_ring(database).await?;
        }
        let alive = self.agent.heartbeats.alive(&snapshot).await?;
        // The shards that this server may serve, and whether each is its own.
        let mut wanted = BTreeMap::new();
        for (key, placement) in placed_shards(&snapshot) {
            let is_own = placement.owner == self.agent.identity.id;
            if is_own || is_orphan(placement, &alive) {
                wanted.insert(key, is_own);
            }
        }
        self.stop_unneeded(&wanted);
        self.start_missing(&snapshot, database, &wanted).await?;
        self.agent.release_requests();
        let mut serves_all = true;
        for (key, is_own) in wanted {
            let is_ready = self.agent.host.stand_ins().get(key).is_some_and(|stand_in| stand_in.is_ready());
            if is_own {
                serves_all &= is_ready;
            } else if is_ready && may_claim {
                self.agent.claim(key, &snapshot).await;
            }
        }
        Ok(serves_all)
    }

    fn stop_unneeded(&self, wanted: &BTreeMap<ShardKey, bool>) {
        let host = &self.agent.host;
        for (key, stand_in) in host.stand_ins().all() {
            let is_replaced = host.owner(key).is_some_and(|owner| !stand_in.is_needed_beside(&owner, host.caches()));
            if is_replaced || stand_in.server.is_lost() || !wanted.contains_key(&key) {
                tracing::info!(branch = %key.0, shard = %key.1, "a storage shard is no longer served from local disk alone");
                host.stand_ins().remove(key);
            }
        }
    }

    async fn start_missing(
        &self,
        snapshot: &Snapshot,
        database: &str,
        wanted: &BTreeMap<ShardKey, bool>,
    ) -> Result<(), DirectoryError> {
        let host = &self.agent.host;
        // All are checked before any starts: one manifest can show that the log is an older copy.
        let mut checked = Vec::new();
        for (&key, &is_own) in wanted {
            if host.owner(key).is_none()
                && host.stand_ins().get(key).is_none()
                && let Some(manifest) = self.local.load(database, key).await
            {
                let layout = snapshot.branches[&key.0].layout;
                let is_usable = match is_own {
                    // After a split the shard answers for all of its parts, which begin on the same server.
                    true => layout == manifest.layout || layout.is_split_of(manifest.layout),
                    false => layout == manifest.layout && is_on_disk(&manifest, host.caches()),
                };
                if is_usable {
                    checked.extend(self.check_against_log(snapshot, manifest).await?);
                }
            }
        }
        for Reopening { manifest, history, log_end } in checked {
            tracing::warn!(
                branch = %manifest.branch, shard = %manifest.shard,
                "serving a storage shard from local disk until the object store can be used"
            );
            let config = host.shard_config(&history, manifest.shard, manifest.layout);
            host.stand_ins().start(config, host.caches(), manifest, host.log_of(&history), log_end);
        }
        Ok(())
    }

    /// Checks that the log continues a local manifest. Returns `None` if the manifest is too old for the log, and an
    /// error if the log is older than the manifest.
    async fn check_against_log(
        &self,
        snapshot: &Snapshot,
        manifest: Manifest,
    ) -> Result<Option<Reopening>, DirectoryError> {
        let host = &self.agent.host;
        let history = snapshot.branch_history(manifest.branch).expect("a placed shard has all its ancestors");
        let log = host.log_of(&history);
        let (stream, _) = history.stream_at(manifest.durable_lsn);
        // An old copy may need the log of an ancestor that has been left out since. The history would name the wrong stream for it.
        let lacks_ancestor = history
            .begins()
            .iter()
            .any(|(branch, begin)| snapshot.branches[branch].spliced && manifest.durable_lsn < *begin);
        if lacks_ancestor || log.status(stream).await?.first_lsn > manifest.durable_lsn {
            return Ok(None);
        }
        check_log_end(&self.agent.directory, host.log(), &history, manifest.durable_lsn).await?;
        check_log_position(&*log, &manifest).await?;
        let log_end = log.status(manifest.branch).await?.durable_lsn;
        Ok(Some(Reopening { manifest, history, log_end }))
    }
}
