//! [`Compute`]: one primary, from start to shutdown, and the [`Store`] that SQL runs on.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::catalog_history::CatalogDelta;
use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::page_reads::PageReads;
use alluvium_base::store::{
    AdvisoryKey, ChangeFeed, ChangedKeys, Interrupt, LockStatus, LogLimit, OmittedIndex, ReplayStatus, ReplicaStatus,
    Store, Transaction, TransactionOptions, WaitPolicy,
};
use alluvium_logstore::client::{EpochGrant, LogClient, LogError, StatusCaller};
use alluvium_pageserver::client::PageClient;
use alluvium_storage::commit::Moment;
use alluvium_storage::page::Page;
use alluvium_storage::{Epoch, Lsn, PageNo, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::backpressure::{Backpressure, Watch};
use crate::blocking::block_on;
use crate::cache::earlier_changes::EarlierChanges;
use crate::cache::{CacheConfig, Eviction, PageCache};
use crate::config::ComputeConfig;
use crate::dependency::Handover;
use crate::engine::Engine;
use crate::feed::Feed;
use crate::lock::{Acquired, KeyUpdates, LockModes, LockName, LockTable, OwnerId};
use crate::log::contact::{Asking, Contact, Doubt};
use crate::log::positions::Positions;
use crate::log::shipper::{Destination, Group, Shipper, drive};
use crate::metrics::Metrics;
use crate::pages::gc::{ReclaimQueue, Reclaimer};
use crate::sequencer::changed_keys::Watcher;
use crate::sequencer::{Commit, CommitTree, Sequencer};
use crate::serializable::Publisher;
use crate::standby::state::Standby;
use crate::standby::{self, REPORT_EVERY, Reporting};
use crate::threads;
use crate::transaction::snapshot::Snapshots;
use crate::transaction::{EngineTransaction, MovedRows, Spilling, TreeWrites, Write, Writes};

/// One compute: the primary of its branch until another takes the next epoch, or a read replica.
pub struct Compute {
    engine: Arc<Engine>,
    log: Arc<dyn LogClient>,
    /// Threads and tasks; gone after shutdown.
    running: Mutex<Option<Running>>,
}

struct Running {
    driver: JoinHandle<()>,
    writing: Option<Writing>,
    /// On a read replica.
    reporting: Option<Reporting>,
    _metrics: Metrics,
    _eviction: Eviction,
}

/// State that only a primary has.
struct Writing {
    epoch: Epoch,
    _reclaimer: Reclaimer,
    _publisher: Publisher,
    _asking: Asking,
    _governing: Watch,
}

/// How often a replica that starts asks page servers how far they are.
const LOOK_FOR_PAGES_EVERY: Duration = Duration::from_millis(100);
/// How often a replica that becomes the primary looks whether it has read all of the log.
const LOOK_FOR_LOG_EVERY: Duration = Duration::from_millis(2);
/// Of so many such questions, one is logged.
const SAY_EVERY: u32 = 50;
/// If a test provokes read-ahead, one of so many requests for the page reads reports another round trip.
const QUERIES_PER_PROVOKED_MISS: u64 = 3;
/// The size of a batch if a test provokes read-ahead. Even a small table then needs several batches.
const PROVOKED_BATCH_PAGES: usize = 5;
/// How long `pg_stat_replication` waits for the log.
const REPLICAS_WITHIN: Duration = Duration::from_secs(2);
/// How long a primary that ends tries to tell the log so.
const FAREWELL_WITHIN: Duration = Duration::from_millis(500);
/// A replica that has not caught up by then begins to answer nevertheless, as of where it is.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(10);

/// The parts of a compute that opens at the end of `grant`, and the groups that its sequencer will send.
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
    assemble_around(cache, (positions, snapshots), config, contact, standby)
}

/// The same around a cache and what it shares with the rest.
fn assemble_around(
    cache: Arc<PageCache>,
    (positions, snapshots): (Arc<Positions>, Arc<Snapshots>),
    config: ComputeConfig,
    contact: Arc<Contact>,
    standby: Option<Standby>,
) -> (Arc<Engine>, mpsc::Receiver<Group>) {
    let runtime = Handle::current();
    let (shipper, groups) = Shipper::new(positions.clone());
    let sequencer = Arc::new(Sequencer::new(cache.clone(), positions.clone(), shipper.clone(), config.clock.clone()));
    let engine = Engine {
        spilling: Spilling::new(&config),
        temporary: crate::transaction::TemporaryStore::new(&config),
        config,
        runtime,
        positions,
        snapshots,
        earlier_changes: EarlierChanges::new(cache.opened_at()),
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
        reclaim: Arc::new(ReclaimQueue::default()),
        next_owner: AtomicU64::new(1),
        page_read_queries: AtomicU64::new(0),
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
    /// Starts a primary: takes the next epoch and opens at the end of the log. There is nothing to recover: the pages come as
    /// they are asked for. Call it on the runtime that is to drive the log and the page servers' clients; it
    /// has several threads. With page servers in other processes, [`crate::check_log`] comes first.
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

    /// Begins to write with an engine that stands at the end of the log.
    async fn write(
        engine: Arc<Engine>,
        groups: mpsc::Receiver<Group>,
        grant: EpochGrant,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
    ) -> Result<Arc<Self>, StartError> {
        let eviction = Eviction::start(engine.cache.clone())?;
        let (branch, shipper) = (engine.config.branch, engine.shipper.clone());
        let to = Destination { log: log.clone(), branch, epoch: grant.epoch };
        if engine.runtime.metrics().num_workers() > 1 {
            shipper.direct.get_or_init(|| to.clone());
        }
        let sequencer = Arc::downgrade(&engine.sequencer);
        // UNSUPERVISED: the task ships the commits of all sessions.
        let driver = tokio::spawn(drive(shipper.clone(), groups, to, engine.cache.clone(), sequencer));
        if grant.end_lsn == Lsn::ZERO {
            let lsn = engine.sequencer.initialize().map_err(StartError::Initialize)?;
            shipper.wait_durable(lsn).await.map_err(StartError::Initialize)?;
        }
        let writing = Writing {
            epoch: grant.epoch,
            _reclaimer: Reclaimer::start(&engine)?,
            _publisher: Publisher::start(&engine)?,
            _asking: Asking::start(&engine, log.clone(), grant.epoch),
            _governing: Watch::start(&engine, grant.epoch, log.clone(), pages),
        };
        let running = Running {
            driver,
            writing: Some(writing),
            reporting: None,
            _metrics: Metrics::start(&engine),
            _eviction: eviction,
        };
        Ok(Arc::new(Self { engine, log, running: Mutex::new(Some(running)) }))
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
        let shared = (old.positions.clone(), old.snapshots.clone());
        let (engine, groups) = assemble_around(old.cache.clone(), shared, config, contact, None);
        Self::write(engine, groups, grant, log, pages).await
    }

    /// Starts a read replica: it follows the log, reads pages as the primary does, and refuses writes. Answers once it has
    /// applied what was durable at the call. [`Compute::failed`] resolves when it can follow the log no longer.
    pub async fn follow(
        config: ComputeConfig,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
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
            standby.lag.set_backup_age(age);
            match pages.commit_at(branch, Moment::Lsn(begins_at)).await {
                Ok(found) => standby.last_commit_us = found.at.map_or(0, |commit| commit.time_us).into(),
                Err(error) => tracing::warn!(%error, "the time of the last replayed commit is unknown"),
            }
        }
        let (engine, _) = assemble(config, grant, pages, contact, Some(standby));
        let eviction = Eviction::start(engine.cache.clone())?;
        let (follower, followed) = (engine.clone(), log.clone());
        // UNSUPERVISED: the task follows the log for the whole compute.
        let driver = tokio::spawn(async move {
            let reason = standby::follow(follower.clone(), followed, branch, begins_at).await;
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
        let replica = Arc::new(Self { engine, log, running: Mutex::new(Some(running)) });
        // The log may end within a batch that its writer never finished.
        let caught_up = replica.engine.shipper.wait_durable(status.durable_lsn);
        let _ = timeout(CATCH_UP_WITHIN, caught_up).await;
        Ok(replica)
    }

    /// Set while the log has not confirmed in time that this is the primary: new statements wait.
    pub fn doubt(&self) -> Option<Doubt> {
        self.engine.contact.doubt()
    }

    /// The epoch of a primary; `None` on a replica and after the shutdown.
    pub fn epoch(&self) -> Option<Epoch> {
        Some(self.running.lock().as_ref()?.writing.as_ref()?.epoch)
    }

    /// Its name in the cluster.
    pub fn name(&self) -> &str {
        &self.engine.config.name
    }

    /// Whether commits are refused until the log has room again.
    pub fn log_is_full(&self) -> bool {
        self.engine.shipper.log_is_full()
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

    /// True when no dropped or abandoned pages await being given back.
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

impl ChangedKeys for Compute {
    fn watch(&self, tree: TreeId) -> Result<()> {
        self.engine.sequencer.watch_keys(tree, Watcher::Copy)
    }

    fn follow(&self, tree: TreeId) -> Result<()> {
        self.engine.sequencer.watch_keys(tree, Watcher::Follower)
    }

    fn unfollow(&self, tree: TreeId) {
        self.engine.sequencer.changed_keys.unwatch(tree, Watcher::Follower);
    }

    fn unwatch(&self, tree: TreeId) {
        self.engine.sequencer.changed_keys.unwatch(tree, Watcher::Copy);
    }

    fn between(&self, tree: TreeId, after: Lsn, until: Lsn, found: &mut dyn FnMut(&[u8])) -> bool {
        self.engine.sequencer.changed_keys.between(tree, after, until, found)
    }

    fn forget(&self, tree: TreeId, until: Lsn) {
        // Older snapshots are asked about, too.
        self.engine.sequencer.changed_keys.forget(tree, until.min(self.engine.cache.oldest_snapshot()));
    }
}

impl Store for Compute {
    fn page_reads(&self) -> PageReads {
        let mut reads = crate::cache::thread_reads();
        if self.engine.config.test_aids.provokes_read_ahead {
            reads.round_trips +=
                self.engine.page_read_queries.fetch_add(1, Ordering::Relaxed) / QUERIES_PER_PROVOKED_MISS;
        }
        reads
    }

    fn cache_pages(&self) -> Option<usize> {
        Some(self.engine.cache.capacity_pages() as usize)
    }

    fn batch_pages(&self) -> usize {
        if self.engine.config.test_aids.provokes_read_ahead {
            PROVOKED_BATCH_PAGES
        } else {
            self.engine.cache.batch_pages()
        }
    }

    fn changed_keys(&self) -> Option<&dyn ChangedKeys> {
        // A replica applies changes of pages, not of keys.
        (!self.is_replica()).then_some(self)
    }

    fn change_feed(&self) -> Result<Arc<dyn ChangeFeed>> {
        Ok(Arc::new(Feed(self.engine.clone())))
    }

    fn pausing_writers(&self, tables: &[u64], lock: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        self.engine.writer_pauses.while_paused(tables, lock)
    }

    fn written_rows(&self, tree: TreeId) -> u64 {
        self.engine.write_counts.of(tree)
    }

    fn learn_changes(&self, since: Lsn) -> Result<()> {
        let engine = &self.engine;
        block_on(&engine.runtime, engine.earlier_changes.learn(self.log.clone(), engine.config.branch, since))?
    }

    fn begin(&self, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Arc<dyn Transaction>> {
        Ok(Arc::new(EngineTransaction::begin(self.engine.clone(), options, interrupt)?))
    }

    fn durable_lsn(&self) -> Lsn {
        self.engine.positions.durable()
    }

    fn visible_lsn(&self) -> Lsn {
        self.engine.positions.visible()
    }

    fn wait_durable(&self, lsn: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        Box::pin(self.engine.shipper.wait_durable(lsn))
    }

    fn block_until_durable(&self, lsn: Lsn) -> Result<()> {
        self.engine.block_durable(lsn)
    }

    fn wait_visible(&self, lsn: Lsn) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        Box::pin(self.engine.wait_visible(lsn))
    }

    fn is_standby(&self) -> bool {
        self.is_replica()
    }

    fn put_immediate(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<Lsn> {
        if self.is_replica() {
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write during recovery"));
        }
        alluvium_storage::btree::check_limits(key, Some(&value)).map_err(crate::cache::tree_error)?;
        let writes = TreeWrites::from([(Box::from(key), Write::Put(value))]);
        let trees = vec![CommitTree::new(Writes::of_memory(tree, writes))];
        let commit = Commit { trees, ..Commit::default() };
        let lsn = self.engine.sequencer.commit(&commit)?.ok_or(crate::cache::CacheError::NoRoom)?;
        self.engine.wait_for_log_in_tests(lsn)?;
        Ok(lsn)
    }

    fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.sequencer.get_newest(tree, key)?.wait_until_visible(&self.engine)
    }

    fn last_key(&self, tree: TreeId) -> Result<Option<Bytes>> {
        self.engine.sequencer.last_key(tree)?.wait_until_visible(&self.engine)
    }

    fn drop_temporary_trees(&self, session: &Interrupt) {
        self.engine.temporary.end_session(session.process());
    }

    fn is_freed(&self, tree: TreeId) -> Result<bool> {
        if tree.is_temporary() {
            return Ok(!self.engine.temporary.exists(tree));
        }
        Ok(self.engine.sequencer.is_freed(tree)?.if_visible(&self.engine.positions).unwrap_or(false))
    }

    fn catalog_tree(&self) -> TreeId {
        self.engine.sequencer.catalog_tree
    }

    fn catalog_version(&self) -> u64 {
        self.engine.sequencer.catalog_version()
    }

    fn schema_version(&self) -> u64 {
        self.engine.sequencer.schema_version()
    }

    fn catalog_changes(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta> {
        self.engine.sequencer.catalog_changes(after, until)
    }

    fn lock_for_session(
        &self,
        session: &Interrupt,
        key: AdvisoryKey,
        exclusive: bool,
        wait: WaitPolicy,
    ) -> Result<bool> {
        let owner = OwnerId::of_session(session.process());
        let modes = LockModes::of_advisory(exclusive);
        let acquired = self.engine.locks.lock(owner, LockName::advisory(key), modes, wait, session)?;
        // The lock outlives every transaction that could depend on the last holder's commit, so the grant waits for that commit.
        // Only a granted request has a commit to wait for.
        let acquired = acquired
            .wait_until_visible(&self.engine)
            .inspect_err(|_| self.unlock_for_session(session, key, exclusive))?;
        Ok(acquired != Acquired::Skipped)
    }

    fn unlock_for_session(&self, session: &Interrupt, key: AdvisoryKey, exclusive: bool) {
        let owner = OwnerId::of_session(session.process());
        let handover = Handover::of_session(session, &self.engine.positions);
        self.engine.locks.unlock_modes(owner, LockName::advisory(key), LockModes::of_advisory(exclusive), handover);
    }

    fn locks(&self, reader: Option<&Interrupt>) -> Vec<LockStatus> {
        let locks = self.engine.locks.status();
        // The commits that a replica applies release no locks there.
        if let Some(reader) = reader.filter(|_| !self.is_replica()) {
            reader.dependencies.include_in_snapshots(self.engine.positions.applied());
        }
        locks
    }

    fn snapshots_in_use(&self) -> Vec<Lsn> {
        self.engine.snapshots.active()
    }

    fn omit_index_writes(&self, omitted: OmittedIndex) -> Result<()> {
        self.engine.omitted_indexes.set(omitted, true);
        Ok(())
    }

    fn keep_index_writes(&self, omitted: OmittedIndex) {
        self.engine.omitted_indexes.set(omitted, false);
    }

    fn lag(&self) -> Duration {
        self.engine.standby.as_ref().map_or(Duration::ZERO, |standby| standby.lag.age())
    }

    fn replay_status(&self) -> Option<ReplayStatus> {
        Some(self.engine.standby.as_ref()?.status(self.engine.positions.durable()))
    }

    fn replicas(&self) -> Result<Vec<ReplicaStatus>> {
        if self.is_replica() {
            return Ok(Vec::new());
        }
        let asked = timeout(REPLICAS_WITHIN, self.log.status(self.engine.config.branch));
        let unknown = |reason: String| {
            SqlError::new(
                SqlState::CONNECTION_FAILURE,
                format!("cannot get the list of replicas from the log service: {reason}"),
            )
        };
        let status = block_on(&self.engine.runtime, asked)?.map_err(|_| unknown("no answer".to_owned()))?;
        let replicas = status.map_err(|error| unknown(error.to_string()))?.replicas.into_iter();
        Ok(replicas
            .map(|replica| ReplicaStatus {
                name: replica.report.name,
                applied_lsn: replica.report.applied_lsn,
                // Reports that do not come are a delay, too.
                lag: replica.report.lag + replica.silence.saturating_sub(2 * REPORT_EVERY),
            })
            .collect())
    }

    fn log_limits(&self) -> Vec<LogLimit> {
        Compute::log_limits(self)
    }
}
