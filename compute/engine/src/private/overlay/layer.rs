//! [`Layer`]: a segment of the overlay in memory, with an undo log for the savepoints within it.

use std::collections::BTreeMap;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::TreeId;
use alluvium_storage::spill::SpillSpace;
use hashbrown::HashMap;

use crate::private::runs::{Sequence, SpilledRun};
use crate::writes::{TreeWrites, Write};

/// The cost of an entry besides its key and value: its place in the map, the allocation of its value, the hash of its row lock.
const ENTRY_OVERHEAD_BYTES: usize = 120;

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
        Self { start, trees, undo: Vec::new(), bytes: 0 }
    }

    #[inline]
    pub(super) fn start(&self) -> Sequence {
        self.start
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    #[inline]
    pub(super) fn tree(&self, tree: TreeId) -> Option<&Arc<TreeWrites>> {
        self.trees.get(&tree)
    }

    pub(super) fn trees(&self) -> impl Iterator<Item = TreeId> {
        self.trees.keys().copied()
    }

    /// Forgets the writes to temporary trees. Their memory stays counted.
    pub(super) fn forget_temporary(&mut self) {
        self.trees.retain(|tree, _| !tree.is_temporary());
    }

    /// Inserts a write, and returns the memory size of the entry that it replaces.
    #[inline]
    pub(super) fn insert(&mut self, tree: TreeId, key: &[u8], write: Write) -> usize {
        self.bytes += entry_bytes(key, Some(&write));
        let before = Arc::make_mut(self.trees.entry(tree).or_default()).insert(key, write);
        let replaced = before.map_or(0, |before| entry_bytes(key, Some(&before)));
        self.bytes -= replaced;
        replaced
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
