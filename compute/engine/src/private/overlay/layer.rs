//! [`Layer`]: a segment of the overlay in memory, with an undo log for the savepoints within it.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::TreeId;
use alluvium_storage::spill::SpillSpace;
use hashbrown::HashMap;

use super::unsorted::UnsortedWrites;
use crate::private::runs::{Sequence, SpilledRun};
use crate::writes::{TreeWrites, Write};

/// The cost of an entry besides its key and value: its place in the map, the allocation of its value, the hash of its row lock.
const ENTRY_OVERHEAD_BYTES: usize = 120;

/// The number of writes that are sorted at once, before later ones wait for a common sort. Most statements make fewer.
const SINGLY_SORTED_WRITES: usize = 256;
/// A tree's unsorted writes are sorted when they reach this number, and also a quarter of its sorted ones. That bounds the extra
/// memory of the sort, and the number of times that a write is moved.
const SORTED_TOGETHER: usize = 1 << 16;

/// The memory of an entry of a map or of the undo log.
#[inline]
pub(crate) fn entry_bytes(key: &[u8], write: Option<&Write>) -> usize {
    key.len() + write.map_or(0, Write::bytes) + ENTRY_OVERHEAD_BYTES
}

/// An in-memory segment of a transaction's uncommitted writes, with an undo log for the savepoints within it.
pub(super) struct Layer {
    start: Sequence,
    /// The writes to each tree. No tree's map is empty.
    trees: HashMap<TreeId, Arc<TreeWrites>>,
    /// The writes that are newer than those in `trees`, until [`Layer::sort`]. No key is above the last one of its tree's map.
    unsorted: HashMap<TreeId, UnsortedWrites>,
    /// The number of writes since the last [`Layer::sort`].
    recent_writes: usize,
    /// The undo log, oldest entry first. It is complete from the first savepoint after `start` on.
    undo: Vec<Undo>,
    bytes: usize,
}

/// An undo record, which holds the write that was overwritten when a newer layer of writes was merged in.
struct Undo {
    /// The start of the merged layer that replaced the entry.
    sequence: Sequence,
    tree: TreeId,
    key: Box<[u8]>,
    before: Option<Write>,
}

impl Layer {
    /// Creates a layer that begins at `start`. `trees` must be empty.
    pub(super) fn new(start: Sequence, trees: HashMap<TreeId, Arc<TreeWrites>>) -> Self {
        Self { start, trees, unsorted: HashMap::new(), recent_writes: 0, undo: Vec::new(), bytes: 0 }
    }

    #[inline]
    pub(super) fn start(&self) -> Sequence {
        self.start
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the writes to a tree. The layer must be [sorted](Layer::sort).
    #[inline]
    pub(super) fn tree(&self, tree: TreeId) -> Option<&Arc<TreeWrites>> {
        assert!(self.unsorted.is_empty(), "the writes since {} are read before they are sorted", self.start);
        self.trees.get(&tree)
    }

    #[inline]
    pub(super) fn get(&self, tree: TreeId, key: &[u8]) -> Option<&Write> {
        let sorted = self.trees.get(&tree)?;
        self.unsorted.get(&tree).and_then(|unsorted| unsorted.get(key)).or_else(|| sorted.get(key))
    }

    /// Returns the greatest key that was written to a tree.
    pub(super) fn last_key(&self, tree: TreeId) -> Option<&[u8]> {
        self.trees.get(&tree)?.last_key()
    }

    /// Returns an upper bound on the number of keys that were written to a tree.
    pub(super) fn max_entries(&self, tree: TreeId) -> usize {
        self.trees.get(&tree).map_or(0, |sorted| sorted.len()) + self.unsorted.get(&tree).map_or(0, UnsortedWrites::len)
    }

    pub(super) fn trees(&self) -> impl Iterator<Item = TreeId> {
        self.trees.keys().copied()
    }

    /// Forgets the writes to temporary trees. Their memory stays counted.
    pub(super) fn forget_temporary(&mut self) {
        self.trees.retain(|tree, _| !tree.is_temporary());
    }

    /// Inserts a write, and returns the memory size of the entries that are found to have been replaced.
    #[inline]
    pub(super) fn insert(&mut self, tree: TreeId, key: &[u8], write: Write) -> usize {
        self.bytes += entry_bytes(key, Some(&write));
        self.recent_writes += 1;
        let sorted = self.trees.entry(tree).or_default();
        let replaced = if self.recent_writes > SINGLY_SORTED_WRITES && sorted.last_key().is_some_and(|last| key <= last)
        {
            self.insert_unsorted(tree, key, write)
        } else {
            Arc::make_mut(sorted).insert(key, write).map_or(0, |before| entry_bytes(key, Some(&before)))
        };
        self.bytes -= replaced;
        replaced
    }

    fn insert_unsorted(&mut self, tree: TreeId, key: &[u8], write: Write) -> usize {
        let unsorted = self.unsorted.entry(tree).or_default();
        if let Some(before) = unsorted.insert(key, write) {
            return entry_bytes(key, Some(&before));
        }
        let is_full = unsorted.len() >= SORTED_TOGETHER && unsorted.len() >= self.trees[&tree].len() / 4;
        if !is_full {
            return 0;
        }
        let unsorted = std::mem::take(unsorted);
        self.merge(tree, unsorted)
    }

    /// Sorts writes into their tree's map, and returns the memory size of the entries that they replace.
    fn merge(&mut self, tree: TreeId, unsorted: UnsortedWrites) -> usize {
        let sorted = self.trees.get_mut(&tree).expect("a tree with unsorted writes has sorted ones");
        let mut replaced = 0;
        unsorted.merge_into(Arc::make_mut(sorted), |key, before| replaced += entry_bytes(key, Some(&before)));
        replaced
    }

    /// Sorts all writes into their maps. Returns whether any were unsorted, in which case the layer may have shrunk.
    #[inline]
    pub(super) fn sort(&mut self) -> bool {
        self.recent_writes = 0;
        if self.unsorted.is_empty() {
            return false;
        }
        for (tree, unsorted) in std::mem::take(&mut self.unsorted) {
            self.bytes -= self.merge(tree, unsorted);
        }
        true
    }

    /// Merges the writes of `newer` into this layer, and returns the emptied map of `newer`. `undoable` means that a
    /// savepoint lies between the starts of the two layers.
    pub(super) fn absorb(&mut self, mut newer: Layer, undoable: bool) -> HashMap<TreeId, Arc<TreeWrites>> {
        // Where the newer layer had no entry, this one's counted.
        for undo in newer.undo.iter_mut().filter(|undo| undo.before.is_none()) {
            undo.before = self.tree(undo.tree).and_then(|writes| writes.get(&undo.key)).cloned();
            self.bytes += undo.before.as_ref().map_or(0, Write::bytes);
        }
        self.bytes += newer.bytes;
        for (tree, writes) in newer.trees.drain() {
            if !undoable && !self.trees.contains_key(&tree) {
                self.trees.insert(tree, writes);
                continue;
            }
            let target = Arc::make_mut(self.trees.entry(tree).or_default());
            Arc::unwrap_or_clone(writes).consume(|key, write| {
                let key_bytes = entry_bytes(key, None);
                let undo_key = undoable.then(|| Box::from(key));
                match (target.insert(key, write), undo_key) {
                    (before, Some(key)) => {
                        // A replaced entry's memory passes to the undo log.
                        self.bytes += if before.is_none() { key_bytes } else { 0 };
                        self.undo.push(Undo { sequence: newer.start, tree, key, before });
                    }
                    (Some(before), None) => self.bytes -= key_bytes + before.bytes(),
                    (None, None) => {}
                }
            });
        }
        self.undo.append(&mut newer.undo);
        newer.trees
    }

    /// Undoes the writes since a savepoint.
    pub(super) fn undo_from(&mut self, savepoint: Sequence) {
        while let Some(Undo { tree, key, before, .. }) = self.undo.pop_if(|undo| undo.sequence >= savepoint) {
            let writes = Arc::make_mut(self.trees.entry(tree).or_default());
            let key_bytes = entry_bytes(&key, None);
            let after = match before {
                Some(before) => writes.insert(&key, before),
                None => {
                    self.bytes -= key_bytes;
                    writes.remove(&key)
                }
            };
            self.bytes -= after.map_or(0, |after| key_bytes + after.bytes());
            if writes.is_empty() {
                self.trees.remove(&tree);
            }
        }
    }

    /// Drops the undo log, once no savepoint lies within the layer.
    pub(super) fn forget_undo(&mut self) {
        self.bytes -= self.undo.drain(..).map(|undo| entry_bytes(&undo.key, undo.before.as_ref())).sum::<usize>();
    }

    /// Writes the layer to disk, cut at the ascending `savepoints`. The oldest run comes first.
    pub(super) fn write_runs(&self, savepoints: &[Sequence], space: &Arc<SpillSpace>) -> Result<Vec<SpilledRun>> {
        // Entries as of the savepoint reached, where they differ from the present ones.
        let mut earlier: HashMap<(TreeId, &[u8]), Option<&Write>> = HashMap::new();
        let mut undo = &self.undo[..];
        let mut runs = Vec::new();
        for &savepoint in savepoints.iter().rev().take_while(|savepoint| **savepoint > self.start) {
            let (older, since) = undo.split_at(undo.partition_point(|undo| undo.sequence < savepoint));
            undo = older;
            let mut written = BTreeMap::new();
            for Undo { tree, key, before, .. } in since.iter().rev() {
                let after = earlier.insert((*tree, key), before.as_ref()).unwrap_or_else(|| self.tree(*tree)?.get(key));
                if let Some(after) = after {
                    written.entry((*tree, &**key)).or_insert(after);
                }
            }
            let entries = written.iter().map(|((tree, key), write)| (*tree, *key, *write));
            runs.extend(SpilledRun::write(savepoint, written.len(), entries, space)?);
        }
        let mut trees: Vec<_> = self.trees.iter().collect();
        trees.sort_unstable_by_key(|(tree, _)| **tree);
        let count = trees.iter().map(|(_, writes)| writes.len()).sum();
        let entries = trees.into_iter().flat_map(|(tree, writes)| writes.iter().map(move |entry| (*tree, entry)));
        let entries = entries.filter_map(|(tree, (key, write))| {
            Some((tree, key, earlier.get(&(tree, key)).copied().unwrap_or(Some(write))?))
        });
        runs.extend(SpilledRun::write(self.start, count, entries, space)?);
        runs.reverse();
        Ok(runs)
    }
}
