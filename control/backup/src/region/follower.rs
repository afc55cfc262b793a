//! [`Follower`]: polls the catalog, and shows each new backup to the pages, the log and the metadata map of a regional standby.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::{LogClient, MetadataClient};
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver::PageServerConfig;
use alluvium_pageserver::shard::backup_pages::BackupPages;
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::BranchId;
use futures::future::BoxFuture;
use metrics::{counter, gauge};
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::lag::{CatalogReads, Freshness};
use super::log::{BackupLog, Pieces};
use super::metadata::BackupMetadata;
use crate::catalog::BackupStore;
use crate::chunks::KnownChunks;
use crate::descriptor::descriptor_key;
use crate::error::BackupError;

/// The shortest and the longest pause between two reads of the catalog.
const POLL_PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(10));
/// The pause between polls is the time since the last backup divided by this number, within the limits of `POLL_PAUSE`.
/// An idle database therefore causes few requests.
const POLLS_IN_QUIET_TIME: u32 = 8;
/// A store whose answer is overdue by this time counts as unreachable.
const SILENT_AFTER: Duration = Duration::from_secs(5);
/// The interval at which the replay of the first backup is polled.
const LOOK_EVERY: Duration = Duration::from_millis(20);
const PUBLISH_EVERY: Duration = Duration::from_millis(500);

/// The state of a regional standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FollowerState {
    /// No backup has been read yet.
    Starting,
    /// The standby serves the newest backup, or is replaying it.
    Following,
    /// The standby serves an earlier state, and keeps trying to advance.
    Stalled,
    /// The backup store has become the object store of a cluster. The standby serves its last state until the process
    /// stops.
    Promoted,
}

impl FollowerState {
    pub(crate) const ALL: [FollowerState; 4] = [Self::Starting, Self::Following, Self::Stalled, Self::Promoted];

    /// Returns the state's name in metrics and in the status.
    pub fn name(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Following => "following",
            Self::Stalled => "stalled",
            Self::Promoted => "promoted",
        }
    }
}

/// The progress of a regional standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FollowerStatus {
    /// The state of the standby.
    pub state: FollowerState,
    /// The reason why the standby is not following the backups.
    pub problem: Option<String>,
    /// The newest backup that has been read.
    pub backup: Option<u64>,
    /// The commits that were acknowledged before the log's clock showed this time have been replayed.
    pub recovery_time: Option<WallTime>,
    /// The age of the oldest commit that the standby may lack, or `None` if it is unknown. The age also grows while the
    /// first region is idle, because no backups are made then.
    pub lag: Option<Duration>,
    /// Whether the lag is an upper bound that does not depend on wall clocks. Otherwise it is an estimate, which
    /// `alluvium.max_lag` does not accept.
    pub is_lag_measured: bool,
    /// Log of the newest backup that has not been replayed.
    pub replay_bytes: u64,
}

/// The backup that the regional standby serves.
#[derive(Clone, Copy)]
struct Shown {
    id: u64,
    lineage: Lineage,
    /// The index of the backup's recovery point.
    index: u64,
    branch: BranchId,
    freshness: Freshness,
}

/// The state that one poll leaves to the next.
struct Polling {
    /// The chunks of the last descriptor, which the next one mostly shares.
    chunks: KnownChunks,
    reads: CatalogReads,
    /// The last moment at which a backup was seen to begin or to be complete.
    changed_at: Instant,
}

impl Polling {
    fn pause(&self) -> Duration {
        (self.changed_at.elapsed() / POLLS_IN_QUIET_TIME).clamp(POLL_PAUSE.0, POLL_PAUSE.1)
    }
}

#[derive(Default)]
struct State {
    shown: Option<Shown>,
    /// The reason why the last poll failed.
    failure: Option<String>,
    is_promoted: bool,
}

/// The reason why a poll could not publish a backup.
enum Trouble {
    /// An error that may be transient.
    Stalled(BackupError),
    Promoted,
    /// The backups no longer continue the state that the standby serves.
    Diverged(String),
}

impl From<BackupError> for Trouble {
    fn from(error: BackupError) -> Trouble {
        Trouble::Stalled(error)
    }
}

const PROMOTED: &str =
    "the backup store has been promoted, and holds no backups any more: connect to the cluster that runs on it";

/// Polls the backup catalog, and publishes each new backup to the pages, the log and the metadata map of a regional
/// standby. It serves one branch.
pub struct Follower {
    backups: BackupStore,
    /// The branch's name or number.
    branch: String,
    clock: WallClock,
    pieces: Arc<Pieces>,
    pages: Arc<BackupPages>,
    metadata: Arc<BackupMetadata>,
    state: Mutex<State>,
}

impl Follower {
    /// Creates a follower without accessing the store. `config` holds the limits of the caches, the combined buffer
    /// limits of all shards, and the clock.
    pub fn new(backups: BackupStore, branch: &str, config: PageServerConfig) -> Follower {
        let pieces = Arc::new(Pieces::new(backups.objects().clone()));
        let clock = config.clock.clone();
        let log = Arc::new(BackupLog { pieces: pieces.clone(), pages: None });
        let pages = Arc::new(BackupPages::new(config, backups.objects().clone(), log));
        Follower {
            backups,
            branch: branch.to_owned(),
            clock,
            pieces,
            pages,
            metadata: Arc::default(),
            state: Mutex::default(),
        }
    }

    /// The log, the metadata map and the pages for a read replica. They refuse every change.
    pub fn clients(&self) -> (Arc<dyn LogClient>, Arc<dyn MetadataClient>, Arc<dyn PageClient>) {
        let log = BackupLog { pieces: self.pieces.clone(), pages: Some(self.pages.clone()) };
        (Arc::new(log), self.metadata.clone(), self.pages.clone())
    }

    /// Follows the backups, through outages of the store and before the first backup exists. Resolves with the reason to stop the
    /// process: the lineage has changed, or the store cannot be served at all.
    pub fn run(&self) -> BoxFuture<'_, String> {
        Box::pin(async move {
            tokio::select! {
                biased;
                reason = self.follow() => reason,
                () = self.publish() => unreachable!("metrics are published without end"),
            }
        })
    }

    /// Resolves once the first backup has been replayed, or as much of it as can be.
    pub async fn started(&self) {
        loop {
            let status = self.status();
            if status.backup.is_some() && (status.replay_bytes == 0 || status.problem.is_some()) {
                return;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Returns the current progress of the standby.
    pub fn status(&self) -> FollowerStatus {
        let (shown, failure, is_promoted) = {
            let state = self.state.lock();
            (state.shown, state.failure.clone(), state.is_promoted)
        };
        let Some(shown) = shown else {
            return FollowerStatus {
                state: FollowerState::Starting,
                problem: failure,
                backup: None,
                recovery_time: None,
                lag: None,
                is_lag_measured: false,
                replay_bytes: 0,
            };
        };
        let (replay_bytes, freshness) = self.pieces.progress(&self.pages, shown.branch);
        let is_silent = self.pieces.silent_from.lock().is_some_and(|from| Instant::now() >= from);
        let is_full = replay_bytes > 0 && self.pages.is_full();
        let problem = failure
            .or_else(|| is_silent.then(|| "the backup store does not answer".to_owned()))
            .or_else(|| self.pieces.failure.lock().clone())
            .or_else(|| is_full.then(|| "the WAL that the backup's layers lack exceeds --replay-buffer".to_owned()));
        let state = match (is_promoted, &problem) {
            (true, _) => FollowerState::Promoted,
            (_, Some(_)) => FollowerState::Stalled,
            _ => FollowerState::Following,
        };
        let now = self.clock.now();
        FollowerStatus {
            state,
            problem,
            backup: Some(shown.id),
            recovery_time: freshness.map(|freshness| freshness.recovery_time),
            lag: freshness.and_then(|freshness| freshness.lag(now)),
            is_lag_measured: freshness.is_some_and(|freshness| freshness.is_measured),
            replay_bytes,
        }
    }

    async fn follow(&self) -> String {
        let failures = counter!("alluvium_standby_failures_total");
        failures.increment(0);
        let mut polling =
            Polling { chunks: KnownChunks::new(), reads: CatalogReads::default(), changed_at: Instant::now() };
        loop {
            let outcome = self.poll(&mut polling).await;
            let is_first = self.state.lock().shown.is_none();
            let failure = match outcome {
                Ok(()) => None,
                Err(Trouble::Diverged(reason)) => return reason,
                Err(Trouble::Promoted) if is_first => return PROMOTED.to_owned(),
                Err(Trouble::Promoted) => break,
                // A wrong key, a missing permission or branch, or backups of a later release.
                Err(Trouble::Stalled(BackupError::Refused(reason))) if is_first => return reason,
                Err(Trouble::Stalled(error)) => Some(error.to_string()),
            };
            let before = std::mem::replace(&mut self.state.lock().failure, failure.clone());
            match (&failure, before) {
                (Some(reason), None) => tracing::warn!(reason, "cannot follow the backups; retrying"),
                (None, Some(_)) => tracing::info!("following the backups"),
                _ => {}
            }
            failures.increment(u64::from(failure.is_some()));
            sleep(polling.pause()).await;
        }
        tracing::warn!("{PROMOTED}");
        {
            let mut state = self.state.lock();
            state.is_promoted = true;
            state.failure = Some(PROMOTED.to_owned());
        }
        std::future::pending().await
    }

    /// Publishes the newest backup, unless the standby already serves it.
    async fn poll(&self, polling: &mut Polling) -> Result<(), Trouble> {
        let none = || BackupError::NotFound("the store has no complete backup".to_owned());
        let began_at = Instant::now();
        let (catalog, _) = self.backups.read().await?.ok_or_else(none)?;
        if polling.reads.note(catalog.last_id, began_at) {
            polling.changed_at = Instant::now();
        }
        let shown = self.state.lock().shown;
        if catalog.is_closed {
            return Err(Trouble::Promoted);
        }
        if shown.is_some_and(|shown| shown.lineage.log != catalog.log) {
            return Err(diverged("the store now holds the backups of another database"));
        }
        let record = catalog.backups.last().ok_or_else(none)?;
        if shown.is_none_or(|shown| shown.id != record.id) {
            let (descriptor, read) = self.backups.descriptor_after(&catalog, record, &polling.chunks).await?;
            polling.chunks = read;
            let image = &descriptor.image;
            let lineage = descriptor.image.point.lineage;
            if shown.is_some_and(|shown| shown.lineage != lineage) {
                return Err(diverged(&format!("the database was restored as timeline {}", lineage.timeline)));
            }
            // Its layers may be gone, and a promotion would not keep what has been shown.
            if let Some(shown) = shown.filter(|shown| image.point.state.index < shown.index) {
                let reason = format!("the newest backup is older than backup {}, which is shown", shown.id);
                return Err(BackupError::NotFound(reason).into());
            }
            let snapshot = image.snapshot().await?;
            let history = snapshot.branch(&self.branch).and_then(|found| snapshot.branch_history(found.branch));
            let history = history
                .ok_or_else(|| BackupError::Refused(format!("backup {} has no branch {:?}", record.id, self.branch)))?;
            let branch = history.branch();
            let manifests: Vec<_> =
                image.manifests.iter().filter(|manifest| manifest.branch == branch).cloned().collect();
            let layout = snapshot.branches[&branch].layout;
            if !manifests.iter().map(|found| (found.shard, found.layout)).eq(layout.ids().map(|shard| (shard, layout)))
            {
                let reason = format!("it lacks shards of branch {:?}", self.branch);
                return Err(BackupError::damaged(&descriptor_key(record.id), reason).into());
            }
            if let Some(shown) = shown {
                // Notes the freshness of the backup before, if that has been replayed.
                self.pieces.progress(&self.pages, shown.branch);
            }
            self.pages.show(&history, manifests).await;
            let freshness = polling.reads.freshness(record, shown.map(|shown| shown.freshness));
            self.pieces.show(&descriptor, freshness);
            self.metadata.show(&image.point);
            self.state.lock().shown =
                Some(Shown { id: record.id, lineage, index: image.point.state.index, branch, freshness });
            polling.changed_at = Instant::now();
        }
        *self.pieces.silent_from.lock() = Some(Instant::now() + polling.pause() + SILENT_AFTER);
        Ok(())
    }

    async fn publish(&self) {
        loop {
            let status = self.status();
            for state in FollowerState::ALL {
                gauge!("alluvium_standby_state", "state" => state.name())
                    .set(f64::from(u8::from(state == status.state)));
            }
            gauge!("alluvium_standby_replay_bytes").set(status.replay_bytes as f64);
            if let Some(id) = status.backup {
                gauge!("alluvium_standby_backup_id").set(id as f64);
                // An unknown lag must raise an alert as a great one does.
                gauge!("alluvium_standby_lag_seconds").set(status.lag.map_or(f64::INFINITY, |lag| lag.as_secs_f64()));
            }
            sleep(PUBLISH_EVERY).await;
        }
    }
}

fn diverged(cause: &str) -> Trouble {
    Trouble::Diverged(format!(
        "the lineage of the backups has changed: {cause}; restart this regional standby to follow the new one"
    ))
}
