//! The [`Store`] that SQL runs on. Each of its traits passes the calls to a part of the engine.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::page_reads::PageReads;
use alluvium_base::store::{
    AdvisoryKey, AwaitedLock, CacheStatus, CatalogDelta, CatalogVersions, ChangeFeed, ChangeTracking, ChangedKeys,
    Durability, FoundReceipts, ImmediateRows, Interrupt, LockStatus, LogLimit, OmittedIndex, OnlineDdl, Receipts,
    ReplayStatus, ReplicaStatus, ReplicationStatus, RowLocker, SessionLocks, Store, Transaction, TransactionOptions,
    TreeStatus, WaitPolicy,
};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use tokio::time::timeout;

use super::Compute;
use crate::background::reporting::{IDLE_REPORT_EVERY, REPORT_EVERY};
use crate::blocking::block_on;
use crate::dependency::Handover;
use crate::feed_access::Feed;
use crate::lock::{Acquired, LockModes, LockName, OwnerId};
use crate::log::receipts::cannot_read;
use crate::sequencer::changed_keys::Watcher;
use crate::sequencer::{Commit, CommitTree};
use crate::transaction::EngineTransaction;
use crate::writes::{TreeWrites, Write, Writes};

/// When a test forces read-ahead, every nth query of the page read counters reports one more network round trip.
const QUERIES_PER_PROVOKED_MISS: u64 = 3;
/// The size of a batch if a test provokes read-ahead. Even a small table then needs several batches.
const PROVOKED_BATCH_PAGES: usize = 5;
/// How long `pg_stat_replication` waits for the log.
const REPLICAS_WITHIN: Duration = Duration::from_secs(2);

impl Store for Compute {
    fn begin(&self, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Arc<dyn Transaction>> {
        Ok(Arc::new(EngineTransaction::begin(self.engine_stripes.local(), options, interrupt)?))
    }

    fn drop_temporary_trees(&self, session: &Interrupt) {
        self.engine.temporary.end_session(session.process());
    }

    fn snapshots_in_use(&self) -> Vec<Lsn> {
        self.engine.snapshots.active()
    }
}

impl Durability for Compute {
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
}

impl Receipts for Compute {
    fn branch(&self) -> String {
        self.engine.config.branch.to_string()
    }

    fn writer_epoch(&self) -> Option<u64> {
        self.receipts.as_ref().map(|reader| reader.epoch())
    }

    fn is_unavailable(&self) -> bool {
        self.engine.write_gate.is_closed() || self.failure().is_some() || self.doubt().is_some()
    }

    fn receipts(&self, attachment: u64, since: u64) -> Pin<Box<dyn Future<Output = Result<FoundReceipts>> + Send>> {
        let reader = self.receipts.clone().ok_or_else(|| cannot_read("this compute is a replica"));
        Box::pin(async move { reader?.find(attachment, Lsn(since)).await })
    }

    fn reach(&self, position: u64) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        let is_reached = Lsn(position) <= self.engine.positions.visible();
        let shipper = self.engine.shipper.clone();
        Box::pin(async move { if is_reached { Ok(()) } else { shipper.passed(Lsn(position - 1)).await } })
    }
}

impl ImmediateRows for Compute {
    fn put_immediate(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<Lsn> {
        if self.is_replica() {
            return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, "cannot write during recovery"));
        }
        alluvium_storage::btree::check_limits(key, Some(&value)).map_err(crate::cache::tree_error)?;
        let writes = TreeWrites::from_iter([(key, Write::Put(value))]);
        let trees = vec![CommitTree::new(Writes::of_memory(tree, writes))];
        let commit = Commit { trees, ..Commit::default() };
        let lsn = self.engine.sequencer.commit(&commit)?.ok_or(crate::cache::CacheError::NoRoom)?;
        self.engine.wait_for_log_in_tests(lsn)?;
        Ok(lsn)
    }

    fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.sequencer.get_newest(tree, key)?.wait_until_visible(&*self.engine)
    }
}

impl TreeStatus for Compute {
    fn last_key_below(&self, tree: TreeId, end: Option<&[u8]>) -> Result<Option<Bytes>> {
        self.engine.sequencer.last_key_below(tree, end)?.wait_until_visible(&*self.engine)
    }

    fn is_freed(&self, tree: TreeId) -> Result<bool> {
        if tree.is_temporary() {
            return Ok(!self.engine.temporary.exists(tree));
        }
        Ok(self.engine.sequencer.is_freed(tree)?.if_visible(&self.engine.positions).unwrap_or(false))
    }

    fn written_rows(&self, tree: TreeId) -> u64 {
        self.engine.write_counts.of(tree)
    }
}

impl CatalogVersions for Compute {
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

    fn wait_for_catalog_reader(&self, wait: &mut dyn FnMut()) {
        crate::blocking::blocking(wait);
    }
}

impl SessionLocks for Compute {
    fn lock_for_session(
        &self,
        session: &Interrupt,
        key: AdvisoryKey,
        exclusive: bool,
        wait: WaitPolicy,
    ) -> Result<bool> {
        let owner = OwnerId::of_session(session.process());
        let modes = LockModes::of_advisory(exclusive);
        let lock = (session.process(), key, exclusive);
        let is_new = self.engine.write_gate.enter_for(lock)?;
        let return_pass = || {
            if is_new {
                self.engine.write_gate.leave_for(lock);
            }
        };
        let acquired = self
            .engine
            .locks
            .lock(owner, LockName::advisory(key), modes, wait, session)
            .inspect_err(|_| return_pass())?;
        // The lock outlives every transaction that could depend on the last holder's commit, so the grant waits for that commit.
        // Only a granted request has a commit to wait for.
        let acquired = acquired
            .wait_until_visible(&*self.engine)
            .inspect_err(|_| self.unlock_for_session(session, key, exclusive))?;
        if acquired == Acquired::Skipped {
            return_pass();
        }
        Ok(acquired != Acquired::Skipped)
    }

    fn unlock_for_session(&self, session: &Interrupt, key: AdvisoryKey, exclusive: bool) {
        let owner = OwnerId::of_session(session.process());
        let handover = Handover::of_session(session, &self.engine.positions);
        self.engine.locks.unlock_modes(owner, LockName::advisory(key), LockModes::of_advisory(exclusive), handover);
        self.engine.write_gate.leave_for((session.process(), key, exclusive));
    }

    fn locks(&self, reader: Option<&Interrupt>) -> Vec<LockStatus> {
        let locks = self.engine.locks.status();
        if let Some(reader) = reader {
            self.include_applied_commits(reader);
        }
        locks
    }

    fn include_applied_commits(&self, reader: &Interrupt) {
        // The commits that a replica applies release no locks there, and change no counters.
        if !self.is_replica() {
            reader.dependencies.include_in_snapshots(self.engine.positions.applied());
        }
    }

    fn awaited_locks(&self) -> Vec<AwaitedLock> {
        let mut locks = self.engine.locks.awaited();
        locks.extend(self.engine.sequencer.serializable.awaited());
        locks
    }

    fn row_lockers(&self, tree: TreeId, key: &[u8], reader: &Interrupt) -> Result<Vec<RowLocker>> {
        let lockers = self.engine.locks.row_lockers(LockName::row(tree, key))?;
        // On a primary, a holder may be missing because it has committed.
        self.include_applied_commits(reader);
        Ok(lockers)
    }
}

impl ReplicationStatus for Compute {
    fn is_standby(&self) -> bool {
        self.is_replica()
    }

    fn lag(&self) -> Duration {
        self.engine.standby.as_ref().map_or(Duration::ZERO, |standby| standby.lag.age())
    }

    fn wait_current(&self, limit: Duration) -> Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        let engine = self.engine.clone();
        Box::pin(async move {
            match &engine.standby {
                Some(standby) => standby.wait_current(limit).await,
                None => Ok(()),
            }
        })
    }

    fn block_until_current(&self, limit: Duration) -> Result<()> {
        block_on(&self.engine.runtime, self.wait_current(limit))?
    }

    fn replay_status(&self) -> Option<ReplayStatus> {
        Some(self.engine.standby.as_ref()?.status(self.engine.positions.durable()))
    }

    fn replicas(&self) -> Result<Vec<ReplicaStatus>> {
        if self.is_replica() {
            return Ok(Vec::new());
        }
        // The timer is made within the runtime, which the calling thread need not have entered.
        let asked = async { timeout(REPLICAS_WITHIN, self.log.status(self.engine.config.branch)).await };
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
                lag: replica.report.lag + replica.silence.saturating_sub(IDLE_REPORT_EVERY + REPORT_EVERY),
            })
            .collect())
    }

    fn log_limits(&self) -> Vec<LogLimit> {
        Compute::log_limits(self)
    }
}

impl CacheStatus for Compute {
    fn page_reads(&self) -> PageReads {
        let mut reads = crate::cache::thread_reads();
        if self.engine.config.test_aids.provokes_read_ahead {
            reads.round_trips +=
                self.engine.page_read_queries.fetch_add(1, Ordering::Relaxed) / QUERIES_PER_PROVOKED_MISS;
        }
        reads
    }

    fn cache_pages(&self) -> usize {
        self.engine.cache.capacity_pages() as usize
    }

    fn batch_pages(&self) -> usize {
        if self.engine.config.test_aids.provokes_read_ahead {
            PROVOKED_BATCH_PAGES
        } else {
            self.engine.cache.batch_pages()
        }
    }
}

impl ChangeTracking for Compute {
    fn learn_changes(&self, since: Lsn) -> Result<()> {
        let engine = &self.engine;
        block_on(&engine.runtime, engine.earlier_changes.learn(self.log.clone(), engine.config.branch, since))?
    }

    fn changed_keys(&self) -> Option<&dyn ChangedKeys> {
        // A replica applies changes of pages, not of keys.
        (!self.is_replica()).then_some(self)
    }

    fn change_feed(&self) -> Arc<dyn ChangeFeed> {
        Arc::new(Feed(self.engine.clone()))
    }
}

impl OnlineDdl for Compute {
    fn omit_index_writes(&self, omitted: OmittedIndex) {
        self.engine.omitted_indexes.set(omitted, true);
    }

    fn keep_index_writes(&self, omitted: OmittedIndex) {
        self.engine.omitted_indexes.set(omitted, false);
    }

    fn pausing_writers(&self, tables: &[u64], lock: &mut dyn FnMut() -> Result<bool>) -> Result<bool> {
        self.engine.writer_pauses.while_paused(tables, false, lock)
    }

    fn slow_writers(&self, tree: TreeId, level: u32) {
        self.engine.backpressure.slow_writers(tree, level);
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
