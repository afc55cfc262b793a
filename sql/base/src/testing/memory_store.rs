//! [`MemoryStore`]: committed versions of every key, in ordered maps.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::{Lsn, PageNo, TreeId};
use bytes::Bytes;
use parking_lot::{RwLock, RwLockReadGuard};

use super::cursor::{as_slice, is_empty};
use super::locks::{LockMode, LockName, LockTable, Owner};
use super::transaction::MemoryTransaction;
use crate::catalog_history::{CatalogDelta, CatalogHistory};
use crate::error::{Result, SqlError, SqlState};
use crate::interrupt::Interrupt;
use crate::page_reads::PageReads;
use crate::store::{AdvisoryKey, KeyRange, LockStatus, Store, Transaction, TransactionOptions, WaitPolicy};

/// Versions of one key, oldest first; `None` is a deletion.
pub(super) type Versions = Vec<(Lsn, Option<Bytes>)>;
/// One tree.
pub(super) type Tree = BTreeMap<Bytes, Versions>;

/// A commit's writes: for each tree, the keys and their new values.
pub(super) type Writes = HashMap<TreeId, BTreeMap<Bytes, Option<Bytes>>>;

/// Bytes of log that a commit claims: any positive number keeps the order.
const COMMIT_BYTES: u64 = 16;
/// Where the catalog lives.
pub(super) const CATALOG_TREE: TreeId = TreeId(PageNo(1));

/// Everything committed.
pub(super) struct Committed {
    pub(super) trees: HashMap<TreeId, Tree>,
    pub(super) lsn: Lsn,
    catalog_history: CatalogHistory,
    written_rows: HashMap<TreeId, u64>,
}

impl Committed {
    /// The newest version of a key at or below `at`.
    pub(super) fn get(&self, tree: TreeId, key: &[u8], at: Lsn) -> Option<&Bytes> {
        Self::visible(self.trees.get(&tree)?.get(key)?, at)
    }

    /// Whether a commit after `at` has written to a range.
    pub(super) fn has_changed(&self, tree: TreeId, range: &KeyRange, at: Lsn) -> bool {
        let Some(rows) = self.trees.get(&tree).filter(|_| !is_empty(range)) else { return false };
        let mut rows = rows.range::<[u8], _>((as_slice(&range.lower), as_slice(&range.upper)));
        rows.any(|(_, versions)| versions.last().is_some_and(|(lsn, _)| *lsn > at))
    }

    /// The newest of `versions` at or below `at`.
    pub(super) fn visible(versions: &Versions, at: Lsn) -> Option<&Bytes> {
        versions.iter().rev().find(|(lsn, _)| *lsn <= at)?.1.as_ref()
    }
}

/// State that a store and its transactions share.
pub(super) struct Shared {
    committed: RwLock<Committed>,
    pub(super) locks: LockTable,
    next_tree: AtomicU64,
    next_transaction: AtomicU64,
    catalog_version: AtomicU64,
    rows_written: AtomicU64,
    page_read_queries: AtomicU64,
}

impl Shared {
    pub(super) fn committed(&self) -> RwLockReadGuard<'_, Committed> {
        self.committed.read()
    }

    pub(super) fn allocate_tree(&self) -> TreeId {
        TreeId(PageNo(self.next_tree.fetch_add(1, Ordering::Relaxed)))
    }

    /// Makes `writes` visible as one step. 40001 if any commit after `snapshot` has written to `reads`.
    pub(super) fn apply(
        &self,
        writes: Writes,
        created: Vec<TreeId>,
        dropped: &[TreeId],
        (reads, snapshot): (&[(TreeId, KeyRange)], Lsn),
        commit_lsn: &std::sync::OnceLock<Lsn>,
    ) -> Result<Lsn> {
        let mut committed = self.committed.write();
        if reads.iter().any(|(tree, range)| committed.has_changed(*tree, range, snapshot)) {
            let message = "could not serialize access due to read/write dependencies among transactions";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, message));
        }
        let lsn = *commit_lsn.get_or_init(|| committed.lsn.advance(COMMIT_BYTES));
        for tree in created {
            committed.trees.entry(tree).or_default();
        }
        for (tree, rows) in writes {
            if tree == CATALOG_TREE {
                self.catalog_version.store(lsn.0, Ordering::Release);
                committed.catalog_history.record(lsn, Some(rows.keys().cloned().collect()));
            }
            self.rows_written.fetch_add(rows.len() as u64, Ordering::Relaxed);
            *committed.written_rows.entry(tree).or_default() += rows.len() as u64;
            let target = committed.trees.entry(tree).or_default();
            for (key, value) in rows {
                target.entry(key).or_default().push((lsn, value));
            }
        }
        for tree in dropped {
            committed.trees.remove(tree);
        }
        committed.lsn = lsn;
        Ok(lsn)
    }
}

/// A [`Store`] over ordered maps. Every version is kept for the life of the store.
#[derive(Clone)]
pub struct MemoryStore {
    shared: Arc<Shared>,
}

impl Default for MemoryStore {
    fn default() -> Self {
        Self::new()
    }
}

impl MemoryStore {
    /// An empty store: only the catalog tree exists.
    pub fn new() -> Self {
        let trees = HashMap::from([(CATALOG_TREE, Tree::new())]);
        let shared = Shared {
            committed: RwLock::new(Committed {
                trees,
                lsn: Lsn(COMMIT_BYTES),
                catalog_history: CatalogHistory::new(Lsn(1)),
                written_rows: HashMap::new(),
            }),
            locks: LockTable::default(),
            next_tree: AtomicU64::new(CATALOG_TREE.0.0 + 1),
            next_transaction: AtomicU64::new(1),
            catalog_version: AtomicU64::new(1),
            rows_written: AtomicU64::new(0),
            page_read_queries: AtomicU64::new(0),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Rows (of tables, indexes and catalog; deletions too) that commits have written so far.
    pub fn rows_written(&self) -> u64 {
        self.shared.rows_written.load(Ordering::Relaxed)
    }

    /// Resets [`Store::written_rows`], as a restart does.
    pub fn forget_written_rows(&self) {
        self.shared.committed.write().written_rows.clear();
    }

    /// Every visible row of a tree, newest state.
    pub fn rows(&self, tree: TreeId) -> Vec<(Bytes, Bytes)> {
        let committed = self.shared.committed();
        let rows = committed.trees.get(&tree).into_iter().flatten();
        rows.filter_map(|(key, versions)| Some((key.clone(), Committed::visible(versions, Lsn::MAX)?.clone())))
            .collect()
    }
}

/// A session itself, as the owner of locks.
fn session_owner(session: &Interrupt) -> Owner {
    Owner { process: session.process(), transaction: 0 }
}

impl Store for MemoryStore {
    /// Reports a round trip at every third call, so that the tests of SQL run operators both with and without read-ahead.
    fn page_reads(&self) -> PageReads {
        let round_trips = self.shared.page_read_queries.fetch_add(1, Ordering::Relaxed) / 3;
        PageReads { round_trips, ..PageReads::default() }
    }

    fn batch_pages(&self) -> usize {
        5
    }

    fn begin(&self, options: TransactionOptions, interrupt: Arc<Interrupt>) -> Result<Arc<dyn Transaction>> {
        let id = self.shared.next_transaction.fetch_add(1, Ordering::Relaxed);
        Ok(Arc::new(MemoryTransaction::new(id, Arc::clone(&self.shared), options, interrupt)))
    }

    fn durable_lsn(&self) -> Lsn {
        self.shared.committed().lsn
    }

    fn wait_visible(&self, lsn: Lsn) -> std::pin::Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        self.wait_durable(lsn)
    }

    fn wait_durable(&self, lsn: Lsn) -> std::pin::Pin<Box<dyn Future<Output = Result<()>> + Send>> {
        let durable = self.durable_lsn();
        Box::pin(std::future::ready(if lsn <= durable {
            Ok(())
        } else {
            let message = format!("LSN {lsn} was never written, the log ends at {durable}");
            Err(SqlError::new(SqlState::TRANSACTION_RESOLUTION_UNKNOWN, message))
        }))
    }

    fn put_immediate(&self, tree: TreeId, key: &[u8], value: Bytes) -> Result<Lsn> {
        let row = BTreeMap::from([(Bytes::copy_from_slice(key), Some(value))]);
        self.shared.apply(HashMap::from([(tree, row)]), Vec::new(), &[], (&[], Lsn::MAX), &Default::default())
    }

    fn get_newest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        Ok(self.shared.committed().get(tree, key, Lsn::MAX).cloned())
    }

    fn last_key(&self, tree: TreeId) -> Result<Option<Bytes>> {
        let committed = self.shared.committed();
        let rows = committed.trees.get(&tree).into_iter().flat_map(|tree| tree.iter().rev());
        let mut live = rows.filter(|(_, versions)| Committed::visible(versions, Lsn::MAX).is_some());
        Ok(live.next().map(|(key, _)| key.clone()))
    }

    /// Dropped trees are kept.
    fn is_freed(&self, _: TreeId) -> Result<bool> {
        Ok(false)
    }

    /// Temporary trees are ordinary ones in this store.
    fn drop_temporary_trees(&self, _: &Interrupt) {}

    fn written_rows(&self, tree: TreeId) -> u64 {
        self.shared.committed().written_rows.get(&tree).copied().unwrap_or(0)
    }

    fn catalog_tree(&self) -> TreeId {
        CATALOG_TREE
    }

    fn catalog_version(&self) -> u64 {
        self.shared.catalog_version.load(Ordering::Acquire)
    }

    fn catalog_changes(&self, after: Lsn, until: Lsn) -> Option<CatalogDelta> {
        self.shared.committed().catalog_history.between(after, until)
    }

    fn lock_for_session(
        &self,
        session: &Interrupt,
        key: AdvisoryKey,
        exclusive: bool,
        wait: WaitPolicy,
    ) -> Result<bool> {
        let (owner, mode) = (session_owner(session), LockMode::Advisory { exclusive });
        self.shared.locks.acquire(owner, LockName::Advisory(key), mode, wait, session)
    }

    fn unlock_for_session(&self, session: &Interrupt, key: AdvisoryKey, exclusive: bool) {
        self.shared.locks.release(session_owner(session), &LockName::Advisory(key), LockMode::Advisory { exclusive });
    }

    fn locks(&self, _reader: Option<&Interrupt>) -> Vec<LockStatus> {
        self.shared.locks.status()
    }
}
