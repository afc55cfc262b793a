//! The sequencer: one commit after another is applied to the pages and laid out in the log.
//!
//! ```text
//!   outside   locate the leaves (fetching what is missing) · copy those that will need a copy ·
//!             stage the writes that fit into the copies
//!   inside    prepare every tree: all pages there, all limits kept · apply, which emits records ·
//!             link or replay the staged leaves · stamp the pages with the batch's end · seal the group if the log can take one
//!   outside   hand the group to the shipper · give replaced versions to the collector · release locks
//! ```
//!
//! Apply cannot be undone, because the pages are changed as the records are made. So everything that can
//! fail is found out before the first record; what fails after it (a damaged tree, a defect of ours) stops
//! this compute: the batch is never shipped, and no snapshot ever sees its pages.
//!
//! The mutex around [`Inner`] *is* the sequencer: holding it is the right to read and change pages above the
//! sealed boundary.

mod attach;
mod catalog_history;
pub(crate) mod changed_keys;
mod commit;
mod feed;
mod lock;
mod newest;
mod rebuilt;
mod recent_writes;
pub(crate) mod sparse_leaves;
mod staged;
mod staged_leaf;
mod standby;
mod trees;
mod undurable;
mod writer;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::CatalogDelta;
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::batch::BatchEncoder;
use alluvium_storage::btree::TreeError;
use alluvium_storage::{Lsn, PageNo, TreeId};
pub(crate) use attach::{Attached, LargeBatch, RelinkedTrees};
use bytes::Bytes;
pub(crate) use commit::{Commit, CommitMode, CommitTree};
use crossbeam_utils::CachePadded;
use hashbrown::HashMap;
pub(crate) use newest::Since;
use parking_lot::{Condvar, Mutex};
pub(crate) use rebuilt::{RebuiltLeaf, RebuiltLeaves};
pub(crate) use trees::PageRun;

use self::catalog_history::CatalogHistory;
use self::changed_keys::{ChangedKeys, Watcher};
use self::lock::{Held, TimedLock};
use self::recent_writes::RecentWrites;
use self::sparse_leaves::SparseLeaves;
use crate::cache::{CacheError, Change, PageCache, ReplacedVersions};
use crate::log::shipper::{CANNOT_WRITE, Group, GroupSource, Shipper, StopOnPanic};
use crate::positions::Positions;
use crate::serializable::Tracker;

/// The maximum distance between two points at which a group may be split. The log accepts twice as much in one
/// append.
pub(crate) const PART_LIMIT_BYTES: usize = alluvium_storage::batch::DEFAULT_PART_BYTES;

/// The distance between the epoch of commit times and that of SQL.
pub(crate) const FROM_1970_TO_2000_US: i64 = 946_684_800_000_000;

/// The number of remembered attached trees at which those that every snapshot sees are forgotten.
const ATTACHED_LIMIT: usize = 1024;

/// The component that applies commits to the pages, one at a time, and encodes them for the log. The fields that every
/// commit writes are padded, because every statement reads some of the others.
pub(crate) struct Sequencer {
    inner: TimedLock<Inner>,
    /// Taken before `inner` is released, so that groups reach the shipper in order.
    sending: CachePadded<Mutex<()>>,
    feed: Mutex<feed::FeedTail>,
    /// The clock for commit times.
    clock: WallClock,
    pub(crate) cache: Arc<PageCache>,
    pub(crate) positions: Arc<Positions>,
    pub(crate) shipper: Arc<Shipper>,
    /// Bytes applied and not yet shipped, for backpressure without the lock.
    unshipped_bytes: CachePadded<AtomicU64>,
    /// Held while checking for room, so that no waiter misses [`Sequencer::shipped`].
    waiting: Mutex<()>,
    /// The condition that is signalled when a large group has been shipped.
    shipped: Condvar,
    /// LSN of the newest applied commit that wrote to the catalog tree.
    catalog_version: AtomicU64,
    /// The LSN of the newest applied commit that changed more of the catalog than statistics. It is raised before
    /// `catalog_version`.
    schema_version: AtomicU64,
    pub(crate) catalog_tree: TreeId,
    pub(crate) pending_frees_tree: TreeId,
    commits: CachePadded<AtomicU64>,
    recent_writes: RecentWrites,
    /// The trees attached since startup, each with its commit LSN. An older snapshot reads such a tree as empty, even
    /// if its pages already existed, as after a bulk load.
    attached: Mutex<HashMap<TreeId, Lsn>>,
    /// The highest LSN in `attached`. Later snapshots need not consult the map.
    last_attached: AtomicU64,
    /// Keys written to trees that have columnar copies.
    pub(crate) changed_keys: ChangedKeys,
    pub(crate) sparse_leaves: SparseLeaves,
    pub(crate) serializable: Arc<Tracker>,
}

/// State protected by the sequencer's lock.
pub(crate) struct Inner {
    encoder: BatchEncoder,
    /// The encoder's next buffer.
    spare: Vec<u8>,
    /// The number of commit batches that have not been sent to the log yet.
    gathered: usize,
    /// Pages of the open batch.
    changes: Vec<Change>,
    /// Pages that the open batch frees without a new version in memory.
    freed: Vec<PageNo>,
    /// Leaves whose records the open batch logs without a new version in memory.
    unapplied: Vec<PageNo>,
    replaced: ReplacedVersions,
    last_commit_time_us: u64,
    /// End of the newest commit that must be durable before it is visible.
    last_synchronous: Lsn,
    /// Whether a batch is being applied, from its first record until its pages get their LSN. If the next lock holder
    /// finds it set, a batch has failed halfway, and nothing more may be applied.
    applying: bool,
    /// The error for all further batches, once the primary resigns.
    refusal: Option<SqlError>,
    /// Dropped trees, which late writers must not revive: those that are not freed yet, and those in `freed_trees`.
    dropped: hashbrown::HashSet<TreeId>,
    /// The trees that were freed last, oldest first.
    freed_trees: std::collections::VecDeque<TreeId>,
    catalog_history: CatalogHistory,
}

/// The capacity of a group buffer. Most groups have a few hundred bytes.
const GROUP_BUFFER_BYTES: usize = 16 << 10;

/// Returns a group's bytes without spare capacity, because the log caches recent groups and accounts only for their
/// lengths. A small group is copied, and its buffer is reused.
fn group_bytes(mut buffer: Vec<u8>, spare: &mut Vec<u8>) -> Bytes {
    if buffer.len() > GROUP_BUFFER_BYTES / 2 {
        buffer.shrink_to_fit();
        *spare = Vec::with_capacity(GROUP_BUFFER_BYTES);
        return buffer.into();
    }
    let bytes = Bytes::copy_from_slice(&buffer);
    *spare = buffer;
    bytes
}

/// Why a commit did not go through.
#[derive(Debug)]
pub(crate) enum SequencerError {
    /// Nothing was applied. Bring the page to memory and try again.
    NotResident(PageNo),
    /// Nothing was applied. Make room for so many pages and try again.
    NoRoom(usize),
    /// Nothing was applied. Leaves have changed since they were rebuilt.
    Stale,
    /// Nothing was applied.
    Refused(SqlError),
    /// The commit was partly applied, so this compute must stop.
    Broken(TreeError),
}

impl From<TreeError> for SequencerError {
    fn from(error: TreeError) -> Self {
        match error {
            TreeError::NotResident { page } => Self::NotResident(page),
            other => Self::Broken(other),
        }
    }
}

impl SequencerError {
    fn into_sql(self) -> SqlError {
        match self {
            Self::NotResident(page) => SqlError::internal(format!("page {page} is not in memory")),
            Self::NoRoom(_) => {
                SqlError::new(SqlState::OUT_OF_MEMORY, "transaction changes more pages than fit into memory")
                    .with_hint("Split it into several transactions.")
            }
            Self::Stale => SqlError::internal("a B-tree leaf page changed while a large commit was being prepared"),
            Self::Refused(error) => error,
            Self::Broken(error) => crate::cache::tree_error(error),
        }
    }
}

impl From<SequencerError> for SqlError {
    fn from(error: SequencerError) -> Self {
        error.into_sql()
    }
}

impl Sequencer {
    pub(crate) fn new(
        cache: Arc<PageCache>,
        positions: Arc<Positions>,
        shipper: Arc<Shipper>,
        clock: WallClock,
    ) -> Self {
        let end = positions.applied();
        let serializable = Arc::new(Tracker::new(positions.clone()));
        let inner = Inner {
            encoder: BatchEncoder::new(end, PART_LIMIT_BYTES),
            spare: Vec::with_capacity(GROUP_BUFFER_BYTES),
            gathered: 0,
            changes: Vec::new(),
            freed: Vec::new(),
            unapplied: Vec::new(),
            replaced: ReplacedVersions::new(),
            last_commit_time_us: 0,
            last_synchronous: end,
            applying: false,
            refusal: None,
            dropped: hashbrown::HashSet::new(),
            freed_trees: Default::default(),
            catalog_history: CatalogHistory::new(end),
        };
        Self {
            inner: TimedLock::new(inner),
            sending: CachePadded::default(),
            feed: Mutex::default(),
            clock,
            cache,
            positions,
            shipper,
            unshipped_bytes: CachePadded::default(),
            waiting: Mutex::new(()),
            shipped: Condvar::new(),
            catalog_version: AtomicU64::new(end.0),
            schema_version: AtomicU64::new(end.0),
            catalog_tree: alluvium_storage::page::meta::CATALOG_TREE,
            pending_frees_tree: alluvium_storage::page::meta::PENDING_FREES_TREE,
            commits: CachePadded::default(),
            recent_writes: RecentWrites::new(end),
            attached: Mutex::new(HashMap::new()),
            last_attached: AtomicU64::new(end.0),
            changed_keys: ChangedKeys::default(),
            sparse_leaves: SparseLeaves::default(),
            serializable,
        }
    }

    pub(crate) fn catalog_version(&self) -> u64 {
        self.catalog_version.load(Ordering::Acquire)
    }

    /// Returns the catalog version, which need not reflect commits that wrote only statistics. Implements
    /// `CatalogVersions::schema_version`.
    pub(crate) fn schema_version(&self) -> u64 {
        self.schema_version.load(Ordering::Acquire)
    }

    /// Returns the catalog rows written by commits after `after` and up to `until`, or `None` if they are unknown.
    /// Every durable commit was recorded before it released the sequencer's lock. Implements
    /// `CatalogVersions::catalog_changes`.
    pub(crate) fn catalog_changes(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta> {
        self.inner.lock().catalog_history.between(after, until)
    }

    pub(crate) fn commits(&self) -> u64 {
        self.commits.load(Ordering::Relaxed)
    }

    /// Returns an estimate of the total time for which the sequencer lock has been held.
    pub(crate) fn held_time(&self) -> Duration {
        self.inner.held_time()
    }

    /// Takes the sequencer lock, which allows reading and changing the state above the sealed LSN.
    pub(crate) fn enter(&self) -> Result<Held<'_, Inner>> {
        self.shipper.check()?;
        let inner = self.inner.lock();
        if inner.applying {
            // The previous holder has panicked between its first record and the stamp. Its pages are half changed.
            drop(inner);
            return Err(self.stop(&SqlError::internal("an earlier commit failed while it was applied")));
        }
        Ok(inner)
    }

    /// Makes all further batches fail with `error`, and returns the end of the last batch. Applied batches are still shipped.
    pub(crate) fn refuse_batches(&self, error: SqlError) -> Lsn {
        self.inner.lock().refusal = Some(error);
        self.positions.applied()
    }

    /// Ends this compute's writing for good.
    #[cold]
    fn stop(&self, cause: &SqlError) -> SqlError {
        tracing::error!(%cause, "applying a commit failed; this compute node stops writing");
        self.shipper.fail(SqlError::new(SqlState::ADMIN_SHUTDOWN, CANNOT_WRITE));
        cause.clone()
    }

    /// Releases the sequencer's lock, and sends the applied commits to the log if a flush is due. Waking the log
    /// shipper may take a system call.
    fn leave(&self, inner: Held<'_, Inner>) {
        self.leave_as(inner, CommitMode::Synchronous, drop);
    }

    /// Like [`Sequencer::leave`], but hands the lock to a waiting thread. A caller that enters again at once would
    /// otherwise keep commits out for as long as it has work.
    fn leave_to_waiter(&self, inner: Held<'_, Inner>) {
        self.leave_as(inner, CommitMode::Synchronous, Held::unlock_fair);
    }

    /// Releases the sequencer after a commit, and ships the applied batches if due. Depending on `mode`, the commit's
    /// thread may write the group itself.
    fn leave_as<'a>(&self, mut inner: Held<'a, Inner>, mode: CommitMode, unlock: impl FnOnce(Held<'a, Inner>)) {
        let _stop_on_panic = StopOnPanic::new(&self.shipper);
        let mut replaced = std::mem::take(&mut inner.replaced);
        match self.close_group(&mut inner) {
            // Nothing was applied, or the log is busy. The shipper calls `ship_more` when it can take another group.
            None => unlock(inner),
            // Only one session is writing. Its own thread writes the group, which saves two switches of threads.
            Some(group) if mode == CommitMode::Lone && self.shipper.is_alone(&group) => {
                // A group that overtakes this one meets a gap, and is sent again.
                unlock(inner);
                if self.shipper.write_now(&group, &self.cache) {
                    self.ship_more();
                } else {
                    // The log cannot be written from this thread, for example because it runs in another process.
                    self.shipper.send(group);
                }
            }
            Some(group) => {
                let _sending = self.sending.lock();
                unlock(inner);
                self.shipper.send(group);
            }
        }
        self.cache.collect_later(&mut replaced);
    }

    /// Collects the applied commits into a group to send to the log. Returns `None` if there are none, or if the log
    /// cannot accept a group now.
    fn close_group(&self, inner: &mut Inner) -> Option<Group> {
        if inner.applying {
            // The buffer ends with the records of a failed batch, which must never reach the log.
            return None;
        }
        let bytes = inner.encoder.buffered_bytes();
        if bytes == 0 || !self.shipper.begin_group(bytes, inner.gathered) {
            return None;
        }
        let (start_lsn, buffer, cuts) = inner.encoder.take(std::mem::take(&mut inner.spare));
        let end_lsn = inner.encoder.end_lsn();
        assert_eq!(start_lsn, self.positions.shipped(), "a group begins where the previous group ends");
        assert_eq!(end_lsn, self.positions.applied(), "a group ends with the last applied batch");
        inner.gathered = 0;
        self.positions.set_shipped(end_lsn);
        self.unshipped_bytes.store(0, Ordering::Relaxed);
        // No commit waits for a smaller group.
        if bytes as u64 >= commit::UNSHIPPED_LIMITS_BYTES.0 {
            drop(self.waiting.lock());
            self.shipped.notify_all();
        }
        let bytes = alluvium_base::supervision::unsupervised(|| group_bytes(buffer, &mut inner.spare));
        let (versions_made, _) = self.cache.versions_made();
        Some(Group { start_lsn, end_lsn, bytes, cuts, versions_made })
    }

    /// Records that `trees` become visible at `lsn`. The caller must hold the sequencer lock.
    fn attach(&self, trees: &[TreeId], lsn: Lsn) {
        if trees.is_empty() {
            return;
        }
        let mut attached = self.attached.lock();
        if attached.len() >= ATTACHED_LIMIT {
            let oldest = self.cache.oldest_snapshot();
            attached.retain(|_, at| *at > oldest);
        }
        attached.extend(trees.iter().map(|tree| (*tree, lsn)));
        self.last_attached.store(lsn.0, Ordering::Release);
    }

    /// Notes the keys that later commits write to a tree.
    pub(crate) fn watch_keys(&self, tree: TreeId, watcher: Watcher) -> Result<()> {
        let _inner = self.enter()?;
        self.changed_keys.watch(tree, watcher, self.positions.applied());
        Ok(())
    }

    /// True when the tree became visible after `at` only.
    #[inline]
    pub(crate) fn attached_after(&self, tree: TreeId, at: Lsn) -> bool {
        at.0 < self.last_attached.load(Ordering::Acquire)
            && self.attached.lock().get(&tree).is_some_and(|attached| *attached > at)
    }
}

impl GroupSource for Sequencer {
    fn ship_more(&self) {
        self.leave(self.inner.lock());
    }
}

impl From<CacheError> for SequencerError {
    fn from(error: CacheError) -> Self {
        Self::Refused(error.into())
    }
}
