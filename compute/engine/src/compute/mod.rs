//! [`Compute`]: one primary, from start to shutdown.

pub(crate) mod log_check;
pub(crate) mod page_owners;
mod resignation;
mod saved_cache;
mod store;
mod tiers;
mod torn_tail;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::page_reads::PageReads;
use alluvium_base::store::LogLimit;
use alluvium_logstore_api::client::{EpochGrant, LogClient, LogError, StatusCaller};
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::commit::Moment;
use alluvium_storage::page::Page;
use alluvium_storage::{Epoch, Lsn, PageNo};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::background::follower;
use crate::background::lag_watch::Watch;
use crate::background::log_end::{IsClosed, LogEnd};
use crate::background::metrics::Metrics;
use crate::background::publisher::Publisher;
use crate::background::reclaimer::Reclaimer;
use crate::background::reporting::Reporting;
use crate::backpressure::Backpressure;
use crate::cache::earlier_changes::EarlierChanges;
use crate::cache::{CacheConfig, Eviction, PageCache};
use crate::config::ComputeConfig;
use crate::engine::{Engine, ReclaimQueue};
use crate::lock::{KeyUpdates, LockTable};
use crate::log::contact::{Asking, Contact, Doubt};
use crate::log::receipts::{READ_LIMIT_BYTES, ReceiptReader};
use crate::log::shipper::{Destination, Group, Shipper, drive};
use crate::positions::Positions;
use crate::private::moved_rows::MovedRows;
use crate::private::spilling::Spilling;
use crate::private::temporary::TemporaryStore;
use crate::sequencer::Sequencer;
use crate::snapshot::Snapshots;
use crate::standby::Standby;
use crate::sync::striped::StripedArc;
use crate::threads;

/// One compute: the primary of its branch until another takes the next epoch, or a read replica.
pub struct Compute {
    engine: Arc<Engine>,
    /// The references to `engine` that transactions hold.
    engine_stripes: StripedArc<Engine>,
    log: Arc<dyn LogClient>,
    /// The reader of receipts. `None` on a replica.
    receipts: Option<Arc<ReceiptReader>>,
    /// Threads and tasks; gone after shutdown.
    running: Mutex<Option<Running>>,
}

struct Running {
    driver: JoinHandle<()>,
    writing: Option<Writing>,
    /// The task that reports a read replica's position to the log. `None` on a primary.
    reporting: Option<Reporting>,
    _metrics: Metrics,
    _eviction: Eviction,
}

/// State that only a primary has.
struct Writing {
    epoch: Epoch,
    _reclaimer: Reclaimer,
    _publisher: Publisher,
    asking: Asking,
    _governing: Watch,
    _closing_torn_tail: tokio::task::JoinSet<()>,
}

/// How often a replica that starts asks page servers how far they are.
const LOOK_FOR_PAGES_EVERY: Duration = Duration::from_millis(100);
/// The interval at which a replica that is being promoted checks whether it has read the whole log.
const LOOK_FOR_LOG_EVERY: Duration = Duration::from_millis(2);
/// The number of polls between two log messages about the wait.
const SAY_EVERY: u32 = 50;
/// The time for which a primary tries to notify the log of its shutdown.
const FAREWELL_WITHIN: Duration = Duration::from_millis(500);
/// The time after which a starting replica serves queries at its current position, even if it has not caught up.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);

/// Builds the components of a compute that starts at the end LSN of `grant`, and the channel on which its commit groups
/// are sent.
fn assemble(
    config: ComputeConfig,
    grant: EpochGrant,
    pages: Arc<dyn PageClient>,
    contact: Arc<Contact>,
    standby: Option<Standby>,
) -> (Arc<Engine>, mpsc::Receiver<Group>) {
    let runtime = Handle::current();
    let positions = Arc::new(Positions::new(grant.end_lsn));
    let snapshots = Arc::new(Snapshots::default());
    let cache_config = CacheConfig {
        branch: config.branch,
        memory_bytes: config.memory_bytes,
        tiers: config.tiers.clone(),
        client: pages,
        runtime: runtime.clone(),
    };
    let cache = Arc::new(PageCache::new(cache_config, grant, positions.clone(), snapshots.clone()));
    assemble_around(cache, positions, snapshots, config, contact, standby)
}

/// Builds the parts of a compute around a given page cache, and the positions and snapshots that it shares.
fn assemble_around(
    cache: Arc<PageCache>,
    positions: Arc<Positions>,
    snapshots: Arc<Snapshots>,
    config: ComputeConfig,
    contact: Arc<Contact>,
    standby: Option<Standby>,
) -> (Arc<Engine>, mpsc::Receiver<Group>) {
    let runtime = Handle::current();
    let (shipper, groups) = Shipper::new(positions.clone());
    let sequencer = Arc::new(Sequencer::new(cache.clone(), positions.clone(), shipper.clone(), config.clock.clone()));
    let spilling = Spilling::new(&config);
    let engine = Engine {
        spilling_stripes: StripedArc::new(spilling.clone()),
        spilling,
        temporary: TemporaryStore::new(&config),
        config,
        runtime,
        positions,
        snapshots,
        earlier_changes: EarlierChanges::new(cache.opened_at()),
        cache_stripes: StripedArc::new(cache.clone()),
        cache,
        sequencer,
        shipper,
        contact,
        standby,
        reservations: Arc::default(),
        omitted_indexes: Default::default(),
        commit_pauses: Default::default(),
        writer_pauses: Default::default(),
        backpressure: Backpressure::default(),
        locks: Arc::new(LockTable::new()),
        moved_rows: MovedRows::default(),
        key_updates: KeyUpdates::new(),
        write_counts: Default::default(),
        write_gate: Default::default(),
        size_limit: Default::default(),
        history_start: AtomicU64::new(0),
        reclaim: Arc::new(ReclaimQueue::default()),
        next_owner: AtomicU64::new(1),
        page_read_queries: AtomicU64::new(0),
        pinned_inner_pages: Default::default(),
        relinked_commits: Default::default(),
        #[cfg(test)]
        rebuilding_rounds: Default::default(),
    };
    (Arc::new(engine), groups)
}

/// Why a compute could not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log service did not grant an epoch.
    #[error("cannot become the primary: {0}")]
    Log(#[from] LogError),
    /// The log has lost commits, or is that of another database.
    #[error("the log is behind the database: there are pages up to LSN {pages_lsn}, but the log ends at {end_lsn}")]
    LogBehind {
        /// End of the branch's log.
        end_lsn: Lsn,
        /// Position up to which the log has been read before.
        pages_lsn: Lsn,
    },
    /// A thread could not be started.
    #[error("cannot start a thread: {0}")]
    Thread(#[from] std::io::Error),
    /// The branch's first batch could not be written.
    #[error("cannot initialize the database branch: {0}")]
    Initialize(SqlError),
}

impl Compute {
    /// Starts a primary, which acquires the next epoch and opens at the end of the log. No recovery is needed, because
    /// pages are fetched on demand. Must be called on the multi-threaded runtime that drives the log and page server
    /// clients. If page servers run in other processes, call [`crate::check_log`] first.
    pub async fn start(
        config: ComputeConfig,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
    ) -> Result<Arc<Self>, StartError> {
        let contact = Arc::new(Contact::new(config.silence_limit, config.read_lease));
        let grant = log.acquire_epoch(config.branch).await?;
        let (engine, groups) = assemble(config, grant, pages.clone(), contact, None);
        Self::write(engine, groups, grant, log, pages).await
    }

    /// Starts operating as the primary. `engine` must have applied the log up to its end.
    async fn write(
        engine: Arc<Engine>,
        groups: mpsc::Receiver<Group>,
        grant: EpochGrant,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
    ) -> Result<Arc<Self>, StartError> {
        let eviction = Eviction::start(engine.cache.clone())?;
        let branch = engine.config.branch;
        let shipper = engine.shipper.clone();
        let to = Destination { log: log.clone(), branch, epoch: grant.epoch };
        if engine.runtime.metrics().num_workers() > 1 {
            shipper.direct.get_or_init(|| to.clone());
        }
        let sequencer = Arc::downgrade(&engine.sequencer);
        // UNSUPERVISED: the task ships the commits of all sessions.
        let driver = tokio::spawn(drive(shipper.clone(), groups, to.clone(), engine.cache.clone(), sequencer));
        if grant.end_lsn == Lsn::ZERO {
            let lsn = engine.sequencer.initialize().map_err(StartError::Initialize)?;
            shipper.wait_durable(lsn).await.map_err(StartError::Initialize)?;
        }
        let receipts = ReceiptReader::new(to.clone(), shipper.clone(), engine.positions.clone(), READ_LIMIT_BYTES);
        let mut closing = tokio::task::JoinSet::new();
        let sequencer = Arc::downgrade(&engine.sequencer);
        // UNSUPERVISED: the task belongs to the start of the primary.
        closing.spawn(torn_tail::close(sequencer, engine.positions.clone(), pages.clone(), branch, grant.end_lsn));
        let writing = Writing {
            _closing_torn_tail: closing,
            epoch: grant.epoch,
            _reclaimer: Reclaimer::start(&engine)?,
            _publisher: Publisher::start(&engine)?,
            asking: Asking::start(engine.contact.clone(), shipper, engine.positions.clone(), to),
            _governing: Watch::start(&engine, grant.epoch, log.clone(), pages),
        };
        let running = Running {
            driver,
            writing: Some(writing),
            reporting: None,
            _metrics: Metrics::start(&engine),
            _eviction: eviction,
        };
        Ok(Self::new(engine, log, Some(Arc::new(receipts)), running))
    }

    fn new(
        engine: Arc<Engine>,
        log: Arc<dyn LogClient>,
        receipts: Option<Arc<ReceiptReader>>,
        running: Running,
    ) -> Arc<Self> {
        let engine_stripes = StripedArc::new(engine.clone());
        Arc::new(Self { engine, engine_stripes, log, receipts, running: Mutex::new(Some(running)) })
    }

    /// Makes a read replica the primary: takes the next epoch, applies the log to its end, and goes on with a warm cache. All
    /// sessions must have ended. The replica itself is of no use afterwards.
    pub async fn promote(
        &self,
        config: ComputeConfig,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
    ) -> Result<Arc<Self>, StartError> {
        let contact = Arc::new(Contact::new(config.silence_limit, config.read_lease));
        let pages_lsn = self.engine.positions.durable();
        let grant = log.acquire_epoch(config.branch).await?;
        let old = &self.engine;
        if grant.end_lsn < pages_lsn {
            return Err(StartError::LogBehind { end_lsn: grant.end_lsn, pages_lsn });
        }
        let is_complete = || old.standby.as_ref().is_none_or(|standby| standby.has_read(grant.end_lsn));
        while !is_complete() {
            if let Some(reason) = old.shipper.failure() {
                return Err(StartError::Initialize(reason));
            }
            tokio::time::sleep(LOOK_FOR_LOG_EVERY).await;
        }
        let running = self.running.lock().take();
        if let Some(Running { mut driver, _metrics, _eviction, reporting, .. }) = running {
            drop(reporting);
            // It must not read what the new primary writes.
            driver.abort();
            let _ = (&mut driver).await;
            threads::stop((_metrics, _eviction)).await;
        }
        // What the writer before left unfinished stays so.
        old.sequencer.publish_end(grant.end_lsn);
        let positions = old.positions.clone();
        let snapshots = old.snapshots.clone();
        let (engine, groups) = assemble_around(old.cache.clone(), positions, snapshots, config, contact, None);
        Self::write(engine, groups, grant, log, pages).await
    }

    /// Starts a read replica, which follows the log, reads pages as the primary does, and rejects writes. Returns once
    /// it has applied the log that was durable at the time of the call. [`Compute::failed`] resolves when it can no
    /// longer follow the log.
    pub async fn follow(
        config: ComputeConfig,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
        is_closed: IsClosed,
    ) -> Result<Arc<Self>, StartError> {
        let branch = config.branch;
        let status = log.status(branch).await?;
        let mut trials = 0u32;
        let begins_at = loop {
            let answer = pages.status(branch).await;
            match &answer {
                Ok(reached) if reached.ingested_lsn > Lsn::ZERO => break reached.ingested_lsn,
                _ if !trials.is_multiple_of(SAY_EVERY) => {}
                Ok(_) => tracing::info!("waiting for page servers to replay WAL"),
                Err(error) => tracing::info!(%error, "waiting for page servers to become available"),
            }
            trials += 1;
            tokio::time::sleep(LOOK_FOR_PAGES_EVERY).await;
        };
        let grant = EpochGrant { epoch: status.epoch, end_lsn: begins_at };
        let contact = Arc::new(Contact::new(None, None));
        let mut standby = Standby::default();
        // The first region may be gone, and then no commit will tell how old the state is.
        if let Some(age) = log.backup_age(branch) {
            standby.is_regional = true;
            standby.lag.set_backup_age(age);
            match pages.commit_at(branch, Moment::Lsn(begins_at)).await {
                Ok(found) => standby.last_commit_us = found.at.map_or(0, |commit| commit.time_us).into(),
                Err(error) => tracing::warn!(%error, "the time of the last replayed commit is unknown"),
            }
        }
        let (engine, _) = assemble(config, grant, pages, contact, Some(standby));
        let eviction = Eviction::start(engine.cache.clone())?;
        let follower = engine.clone();
        let followed = log.clone();
        let mut asking = tokio::task::JoinSet::new();
        // UNSUPERVISED: the task asks the log for all statements, each of which can give up its own wait.
        asking.spawn(LogEnd::new(engine.clone(), log.clone(), is_closed).run());
        // UNSUPERVISED: the task follows the log for the whole compute.
        let driver = tokio::spawn(async move {
            // Current reads end with the replay.
            let _asking = asking;
            let reason = follower::follow(follower.clone(), followed, branch, begins_at).await;
            tracing::error!(%reason, "this replica is shutting down");
            follower.shipper.fail(reason);
        });
        let running = Running {
            driver,
            writing: None,
            reporting: Some(Reporting::start(&engine, log.clone())),
            _metrics: Metrics::start(&engine),
            _eviction: eviction,
        };
        let replica = Self::new(engine, log, None, running);
        // The log may end within a batch that its writer never finished.
        let caught_up = replica.engine.shipper.wait_durable(status.durable_lsn);
        let _ = timeout(CATCH_UP_WITHIN, caught_up).await;
        Ok(replica)
    }

    /// Returns `Some` while the log has not confirmed in time that this compute is the primary. New statements wait
    /// meanwhile.
    pub fn doubt(&self) -> Option<Doubt> {
        self.engine.contact.doubt()
    }

    /// The epoch of a primary; `None` on a replica and after the shutdown.
    pub fn epoch(&self) -> Option<Epoch> {
        Some(self.running.lock().as_ref()?.writing.as_ref()?.epoch)
    }

    /// Returns the compute's name in the cluster.
    pub fn name(&self) -> &str {
        &self.engine.config.name
    }

    /// The branch that the compute serves.
    pub fn branch(&self) -> alluvium_storage::BranchId {
        self.engine.config.branch
    }

    /// Whether commits are refused until the log has room again.
    pub fn log_is_full(&self) -> bool {
        self.engine.shipper.log_is_full()
    }

    /// Sets the size beyond which the pages in use must not grow. A transaction that would exceed it fails with 53100.
    pub fn set_size_limit(&self, limit_bytes: Option<u64>) {
        self.engine.size_limit.set(limit_bytes);
    }

    /// Keeps all later transactions from reading a state before `start`. Fails with 72000 on a replica that has not come so far.
    pub fn hide_history_before(&self, start: Lsn) -> Result<()> {
        self.engine.history_start.fetch_max(start.0, Ordering::AcqRel);
        self.engine.check_history(self.engine.positions.durable())
    }

    /// Whether this is a read replica.
    pub fn is_replica(&self) -> bool {
        self.engine.standby.is_some()
    }

    /// The page reads of all statements since the start.
    pub fn total_page_reads(&self) -> PageReads {
        self.engine.cache.counters.reads.get()
    }

    /// The estimated size of the distinct pages that were used in the last `window`.
    pub fn working_set_bytes(&self, window: Duration) -> u64 {
        self.engine.cache.working_set_bytes(window)
    }

    /// Bytes of the log that a read replica has not applied yet; zero on a primary.
    pub fn lag_bytes(&self) -> u64 {
        let standby = self.engine.standby.as_ref();
        standby.map_or(0, |standby| standby.lag.bytes(self.engine.positions.durable()))
    }

    /// Waits until everything committed is durable, then stops threads and tasks. Transactions that are
    /// still open fail at their commit. Idempotent.
    pub async fn shutdown(&self) -> Result<()> {
        let Some(mut running) = self.running.lock().take() else { return Ok(()) };
        // What it reports after it has left would bring it back.
        drop(running.reporting.take());
        let applied = self.engine.positions.applied();
        let outcome = self.engine.shipper.wait_durable(applied).await;
        self.engine.shipper.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, "this compute node is shutting down"));
        running.driver.abort();
        // A standby need not wait until it notices. If this gets lost, it does.
        let leaving = match &running.writing {
            Some(writing) => StatusCaller::Leaving(writing.epoch),
            None => StatusCaller::ReplicaLeaving(self.engine.config.name.clone()),
        };
        if outcome.is_ok() || running.writing.is_none() {
            let _ = timeout(FAREWELL_WITHIN, self.log.status_for(self.engine.config.branch, &leaving)).await;
        }
        threads::stop(running).await;
        outcome
    }

    /// The branch's LSNs: applied, sealed, durable.
    pub fn positions(&self) -> (Lsn, Lsn, Lsn) {
        let positions = &self.engine.positions;
        (positions.applied(), positions.sealed(), positions.durable())
    }

    /// The LSN of the oldest snapshot in use.
    pub fn oldest_snapshot(&self) -> Option<Lsn> {
        self.engine.snapshots.active().first().copied()
    }

    /// The limits that throttle writers now; usually none.
    pub fn log_limits(&self) -> Vec<LogLimit> {
        self.engine.backpressure.limits()
    }

    /// Resolves when this compute accepts no more writes for good, with the reason: see [`Compute::failure`].
    pub async fn failed(&self) -> SqlError {
        self.engine.shipper.failed().await
    }

    /// Why this compute accepts no more writes, if it does not: it was fenced, the log refused for good, or it stops.
    pub fn failure(&self) -> Option<SqlError> {
        self.engine.shipper.failure()
    }

    /// The copy of a page that this compute has in memory as of a durable LSN, if it has one. Readers never
    /// need it: this is how tests and checks compare what the tiers hold.
    pub fn page_in_memory(&self, page: PageNo, at: Lsn) -> Option<Box<Page>> {
        (at <= self.engine.positions.durable()).then(|| self.engine.cache.resident_copy(page, at))?
    }

    /// Returns the end of the last commit that has logged records of leaves without applying them in memory, or zero if there is
    /// none. Tests use it to confirm that they have reached this case.
    pub fn last_unapplied_lsn(&self) -> Lsn {
        self.engine.cache.last_unapplied()
    }

    /// Returns whether no dropped or abandoned pages remain to be freed.
    pub fn reclaiming_is_done(&self) -> bool {
        self.engine.reclaim.is_idle()
    }

    pub(crate) fn log(&self) -> &Arc<dyn LogClient> {
        &self.log
    }

    pub(crate) fn engine(&self) -> &Arc<Engine> {
        &self.engine
    }
}

impl Drop for Compute {
    fn drop(&mut self) {
        if let Some(running) = self.running.lock().take() {
            running.driver.abort();
        }
    }
}
