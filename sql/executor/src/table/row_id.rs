//! Row ids of tables that are not stored by a primary key.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::pruning::Pruning;
use alluvium_base::store::TreeStatus;
use alluvium_base::tree_counters::TreeCounters;
use alluvium_catalog::Table;
use alluvium_storage::TreeId;

/// Bytes of a row id in a key.
pub(crate) const ROW_ID_BYTES: usize = 8;

/// The first byte of every primary key, which marks a value that is not NULL. All row ids are less.
pub(super) const KEY_MARKER: &[u8] = &[1];

/// Returns whether a row may have this key in a table that is not stored by a primary key.
pub(super) fn is_row_id(table: &Table, key: &[u8]) -> bool {
    if key < KEY_MARKER { key.len() == ROW_ID_BYTES } else { table.has_opaque_keys && key.starts_with(KEY_MARKER) }
}

/// The allocator of row ids, which are unique within a tree. All sessions of a store must share one allocator, or ids
/// would be duplicated. Ids of rolled-back transactions are not reused.
#[derive(Default)]
pub struct RowIds {
    next: TreeCounters,
    pruning: Pruning,
}

impl RowIds {
    /// The next free row id of a tree. The first call for a tree reads its greatest row id.
    pub fn allocate(&self, store: &dyn TreeStatus, tree: TreeId) -> Result<u64> {
        self.allocate_many(store, tree, 1)
    }

    /// The number of the next pending entry of a vector index. Those entries have the greatest keys of their tree.
    pub(super) fn allocate_pending(&self, store: &dyn TreeStatus, tree: TreeId) -> Result<u64> {
        Ok(self.counter_below(store, tree, None)?.fetch_add(1, Ordering::Relaxed))
    }

    /// The first of `count` consecutive free ids.
    pub(super) fn allocate_many(&self, store: &dyn TreeStatus, tree: TreeId, count: u64) -> Result<u64> {
        Ok(self.counter(store, tree)?.fetch_add(count, Ordering::Relaxed))
    }

    /// Advances a tree's counter to at least `next`. This is needed after a load has chosen its own ids, which no
    /// committed row shows yet.
    pub fn raise(&self, store: &dyn TreeStatus, tree: TreeId, next: u64) {
        self.prune(store);
        self.next.get_or_insert(tree, next).fetch_max(next, Ordering::Relaxed);
    }

    /// Forgets the counters of dropped trees, now and then.
    fn prune(&self, store: &dyn TreeStatus) {
        if !self.pruning.is_due(self.next.count()) {
            return;
        }
        for tree in self.next.trees().into_iter().filter(|tree| store.is_freed(*tree).unwrap_or(false)) {
            self.next.remove(tree);
        }
        self.pruning.done(self.next.count());
    }

    /// The counter of a tree: `fetch_add` allocates.
    pub(crate) fn counter(&self, store: &dyn TreeStatus, tree: TreeId) -> Result<Arc<AtomicU64>> {
        self.counter_below(store, tree, Some(KEY_MARKER))
    }

    /// The counter of a tree. A new one begins after the greatest key that is less than `end`.
    fn counter_below(&self, store: &dyn TreeStatus, tree: TreeId, end: Option<&[u8]>) -> Result<Arc<AtomicU64>> {
        if let Some(counter) = self.next.with(tree, Arc::clone) {
            return Ok(counter);
        }
        self.prune(store);
        // All rows of a temporary tree get their ids from this counter.
        let last = if tree.is_temporary() { None } else { store.last_key_below(tree, end)? };
        let first = match last {
            None => 1,
            Some(key) => {
                let bytes: [u8; ROW_ID_BYTES] = key.as_ref().try_into().map_err(|_| {
                    SqlError::new(
                        SqlState::DATA_CORRUPTED,
                        format!("invalid row ID of {} bytes in a table without a primary key", key.len()),
                    )
                })?;
                u64::from_be_bytes(bytes) + 1
            }
        };
        // Another session may have made the counter meanwhile.
        Ok(self.next.get_or_insert(tree, first))
    }
}
