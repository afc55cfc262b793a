//! Temporary trees: the rows of one session, in the memory and on the local disk of its compute.
//!
//! They have no pages, and nothing about them is logged. A transaction writes to them through its overlay, so statements, cursors and
//! savepoints work as for any tree. Its commit passes these writes to the session's [`SessionTrees`] instead of the sequencer:
//!
//! ```text
//!   prepare (may fail, changes nothing) → commit of the permanent writes (may fail) → install (cannot fail)
//! ```
//!
//! A session uses them in one transaction at a time, so committed rows need neither versions nor locks.

mod cursor;
mod trees;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::Result;
use alluvium_base::store::Interrupt;
use alluvium_storage::TreeId;
use alluvium_storage::page::PAGE_SIZE_BYTES;
use bytes::Bytes;
use parking_lot::Mutex;

pub(crate) use self::cursor::StackCursor;
use self::trees::{Batch, SessionTrees};
use super::overlay::Overlay;
use super::runs::Sequence;
use super::spilling::Spilling;
use crate::config::ComputeConfig;
use crate::writes::Writes;

/// The temporary trees of all sessions of a compute.
pub(crate) struct TemporaryStore {
    /// The temporary trees of each session, by process number.
    sessions: Mutex<BTreeMap<u32, Arc<Mutex<SessionTrees>>>>,
    existing: Arc<Mutex<BTreeSet<TreeId>>>,
    next_tree: AtomicU64,
    /// A budget apart from that of transactions, so that idle sessions do not make them spill.
    spilling: Arc<Spilling>,
}

impl TemporaryStore {
    pub(crate) fn new(config: &ComputeConfig) -> Self {
        let spilling = Spilling::new(&ComputeConfig {
            transaction_limit_bytes: config.transaction_limit_bytes / 2,
            transactions_limit_bytes: config.transactions_limit_bytes / 2,
            ..config.clone()
        });
        Self { sessions: Mutex::default(), existing: Arc::default(), next_tree: AtomicU64::new(1), spilling }
    }

    /// Whether a session has a tree, committed or not. No id is used twice.
    pub(crate) fn exists(&self, tree: TreeId) -> bool {
        self.existing.lock().contains(&tree)
    }

    /// Drops the trees of a session.
    pub(crate) fn end_session(&self, process: u32) {
        let trees = self.sessions.lock().remove(&process);
        // Outside the mutex: there may be much to free.
        drop(trees);
    }

    pub(crate) fn begin(&self, process: u32) -> TemporaryChanges {
        let empty = || Arc::new(Mutex::new(SessionTrees::new(&self.spilling)));
        let committed = self.sessions.lock().entry(process).or_insert_with(empty).clone();
        TemporaryChanges { committed, created: Vec::new(), dropped: Vec::new(), written: BTreeMap::new() }
    }
}

/// The entry of a tree for [`TemporaryStore::exists`], which is removed on drop.
struct Registration {
    tree: TreeId,
    existing: Arc<Mutex<BTreeSet<TreeId>>>,
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.existing.lock().remove(&self.tree);
    }
}

/// A number of entries, deletions included, with the bytes of their keys and values.
#[derive(Clone, Copy, Default)]
pub(crate) struct Size {
    pub(crate) entries: u64,
    bytes: u64,
}

impl Size {
    pub(crate) fn of(key: &[u8], value: Option<&Bytes>) -> Self {
        Self { entries: 1, bytes: (key.len() + value.map_or(0, Bytes::len)) as u64 }
    }

    pub(crate) fn pages(self) -> u64 {
        self.bytes.div_ceil(PAGE_SIZE_BYTES as u64).max(1)
    }

    /// Returns this size, limited to `entries` entries.
    fn at_most(self, entries: u64) -> Self {
        if entries < self.entries { Self { entries, bytes: self.bytes / self.entries * entries } } else { self }
    }
}

impl std::ops::Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self { entries: self.entries + other.entries, bytes: self.bytes + other.bytes }
    }
}

/// One transaction's changes to the temporary trees of its session, apart from the rows in its overlay.
pub(crate) struct TemporaryChanges {
    committed: Arc<Mutex<SessionTrees>>,
    /// The created trees, each with its position in the transaction, in ascending order.
    created: Vec<(Sequence, Registration)>,
    dropped: Vec<(Sequence, TreeId)>,
    /// The sum of all writes to each tree, including those that were replaced or undone.
    written: BTreeMap<TreeId, Size>,
}

impl TemporaryChanges {
    pub(crate) fn create(&mut self, store: &TemporaryStore, position: Sequence) -> TreeId {
        let tree = TreeId::temporary(store.next_tree.fetch_add(1, Ordering::Relaxed));
        store.existing.lock().insert(tree);
        self.created.push((position, Registration { tree, existing: store.existing.clone() }));
        tree
    }

    pub(crate) fn drop_tree(&mut self, tree: TreeId, position: Sequence) {
        self.dropped.push((position, tree));
    }

    pub(crate) fn note_written(&mut self, tree: TreeId, size: Size) {
        let sum = self.written.entry(tree).or_default();
        *sum = *sum + size;
    }

    /// Begins a bulk load into a tree. Returns false unless the tree is new, and has had neither a write nor a load.
    pub(crate) fn begin_load(&mut self, tree: TreeId) -> bool {
        let is_unused = !self.written.contains_key(&tree) && self.created.iter().rev().any(|(_, new)| new.tree == tree);
        self.note_written(tree, Size::default());
        is_unused
    }

    /// Undoes the creations and drops from a position on.
    pub(crate) fn rollback_to(&mut self, position: Sequence) {
        while let Some((_, gone)) = self.created.pop_if(|(at, _)| *at >= position) {
            self.written.remove(&gone.tree);
        }
        self.dropped.truncate(self.dropped.partition_point(|(at, _)| *at < position));
    }

    pub(crate) fn committed_value(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.committed.lock().get(tree, key)
    }

    pub(crate) fn committed_rows(&self, tree: TreeId) -> Option<Writes> {
        self.committed.lock().rows(tree, 0)
    }

    /// The estimated size of a tree with the transaction's writes.
    pub(crate) fn size(&self, tree: TreeId, overlay: &Overlay) -> Size {
        self.committed.lock().size(tree) + self.written_to(tree).at_most(overlay.max_entries(tree))
    }

    fn written_to(&self, tree: TreeId) -> Size {
        self.written.get(&tree).copied().unwrap_or_default()
    }

    /// Commits the changes and `writes` if and only if `commit_permanent` succeeds.
    pub(crate) fn commit<T>(
        self,
        mut writes: Vec<Writes>,
        interrupt: &Arc<Interrupt>,
        commit_permanent: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if writes.is_empty() && self.created.is_empty() && self.dropped.is_empty() {
            return commit_permanent();
        }
        let dropped: BTreeSet<TreeId> = self.dropped.iter().map(|(_, tree)| *tree).collect();
        writes.retain(|writes| !dropped.contains(&writes.tree()));
        let entries =
            writes.iter().map(|writes| self.written_to(writes.tree()).entries.min(writes.max_entries())).sum();
        let writes = writes.into_iter().map(|writes| (writes.tree(), writes)).collect();
        let batch = Batch { writes, entries, dropped };
        let mut trees = self.committed.lock();
        let outcome = trees.prepare(&batch, interrupt).and_then(|flush| Ok((flush, commit_permanent()?)));
        let outcome = outcome.map(|(flush, committed)| {
            trees.install(self.created.into_iter().map(|(_, created)| created), &batch, flush);
            committed
        });
        trees.release_unused_memory();
        outcome
    }
}
