//! The keys that commits have written to some trees, in log order: what keeps columns in memory exact at any snapshot.
//!
//! A commit leaves a pointer to its writes here while it has the sequencer, so that order and visibility agree. A reader of a copy of
//! the rows sorts them out.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_storage::{Lsn, TreeId};
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::commit::Commit;
use crate::writes::TreeWrites;

/// The maximum size of the keys and values that are kept for one tree. Beyond it, the columnar copy must be rebuilt.
const MAX_BYTES: usize = 64 << 20;

/// The keys that commits have written to watched trees, in log order. They keep columnar copies exact at any snapshot.
#[derive(Default)]
pub(crate) struct ChangedKeys {
    /// Whether any tree is watched. On most servers none is, and commits check only this flag.
    is_watching: AtomicBool,
    trees: Mutex<HashMap<TreeId, Changes>>,
}

/// The kind of consumer for which the keys written to a tree are tracked.
#[derive(Clone, Copy)]
pub(crate) enum Watcher {
    /// The columnar copy, of which there is one.
    Copy,
    /// A schema change. These are counted.
    Follower,
}

#[derive(Default)]
struct Changes {
    has_copy: bool,
    followers: usize,
    /// The LSN after which commits are recorded.
    since: Lsn,
    commits: VecDeque<(Lsn, Arc<TreeWrites>, usize)>,
    bytes: usize,
}

impl Changes {
    /// Removes the commits up to `until`, and returns their writes. Freeing many takes long, and is best done outside the mutex.
    fn forget(&mut self, until: Lsn) -> Vec<Arc<TreeWrites>> {
        let count = self.commits.partition_point(|(lsn, ..)| *lsn <= until);
        self.since = self.since.max(until);
        self.bytes -= self.commits.range(..count).map(|(.., bytes)| bytes).sum::<usize>();
        self.commits.drain(..count).map(|(_, writes, _)| writes).collect()
    }
}

impl ChangedKeys {
    /// Starts to record the commits to a tree after `since`, the last applied LSN. The caller must hold the sequencer
    /// lock.
    pub(crate) fn watch(&self, tree: TreeId, watcher: Watcher, since: Lsn) {
        let mut trees = self.trees.lock();
        let changes = trees.entry(tree).or_insert_with(|| Changes { since, ..Changes::default() });
        match watcher {
            Watcher::Copy => changes.has_copy = true,
            Watcher::Follower => changes.followers += 1,
        }
        self.is_watching.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_watched(&self, tree: TreeId) -> bool {
        self.trees.lock().contains_key(&tree)
    }

    pub(crate) fn unwatch(&self, tree: TreeId, watcher: Watcher) {
        let mut trees = self.trees.lock();
        let Some(changes) = trees.get_mut(&tree) else { return };
        match watcher {
            Watcher::Copy => changes.has_copy = false,
            Watcher::Follower => changes.followers = changes.followers.saturating_sub(1),
        }
        let _forgotten = (!changes.has_copy && changes.followers == 0).then(|| trees.remove(&tree));
        self.is_watching.store(!trees.is_empty(), Ordering::Relaxed);
        drop(trees);
    }

    /// Records a commit's writes to watched trees. The caller must hold the sequencer lock.
    pub(crate) fn note(&self, commit: &Commit, lsn: Lsn) {
        if !self.is_watching.load(Ordering::Relaxed) {
            return;
        }
        let mut trees = self.trees.lock();
        for written in &commit.trees {
            let Some(changes) = trees.get_mut(&written.tree) else { continue };
            match written.writes.shared() {
                Some(writes) => {
                    changes.bytes += written.bytes;
                    changes.commits.push_back((lsn, writes, written.bytes));
                }
                // Writes on disk go away with their transaction.
                None => drop(changes.forget(lsn)),
            }
            while changes.bytes > MAX_BYTES {
                changes.forget(changes.commits[0].0);
            }
        }
        for dropped in &commit.dropped {
            trees.remove(dropped);
        }
    }

    pub(crate) fn between(&self, tree: TreeId, after: Lsn, until: Lsn, found: &mut dyn FnMut(&[u8])) -> bool {
        let _forgotten;
        let writes: Vec<Arc<TreeWrites>> = {
            let mut trees = self.trees.lock();
            let Some(changes) = trees.get_mut(&tree).filter(|changes| changes.since <= after) else { return false };
            // A schema change never asks about earlier commits again, and would otherwise free them all under its locks.
            _forgotten = (!changes.has_copy && changes.followers == 1).then(|| changes.forget(after));
            let first = changes.commits.partition_point(|(lsn, ..)| *lsn <= after);
            let commits = changes.commits.range(first..).take_while(|(lsn, ..)| *lsn <= until);
            commits.map(|(_, writes, _)| writes.clone()).collect()
        };
        writes.iter().flat_map(|writes| writes.keys()).for_each(found);
        true
    }

    pub(crate) fn forget(&self, tree: TreeId, until: Lsn) {
        if let Some(changes) = self.trees.lock().get_mut(&tree) {
            changes.forget(until);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sequencer::CommitTree;
    use crate::writes::{Write, Writes};

    const TREE: TreeId = TreeId(alluvium_storage::PageNo(7));

    fn commit(keys: &[&[u8]], value_bytes: usize) -> Commit {
        let write = |key: &&[u8]| (key.to_vec(), Write::Put(vec![0; value_bytes].into()));
        let writes = Writes::of_memory(TREE, keys.iter().map(write).collect());
        Commit { trees: vec![CommitTree::new(writes)], ..Commit::default() }
    }

    #[test]
    fn what_is_not_known_is_said() {
        let changed = ChangedKeys::default();
        let between = |after: u64, until: u64| {
            let mut keys = Vec::new();
            changed.between(TREE, Lsn(after), Lsn(until), &mut |key| keys.push(key[0])).then_some(keys)
        };
        changed.note(&commit(&[b"x"], 1), Lsn(5));
        assert_eq!(between(0, 9), None, "nobody watches");
        changed.watch(TREE, Watcher::Copy, Lsn(10));
        changed.watch(TREE, Watcher::Follower, Lsn(10));
        changed.unwatch(TREE, Watcher::Follower);
        changed.note(&commit(&[b"a", b"b"], 1), Lsn(20));
        changed.note(&commit(&[b"c"], 1), Lsn(30));
        assert_eq!(between(9, 30), None, "before it was watched");
        assert_eq!(between(10, 30), Some(vec![b'a', b'b', b'c']));
        assert_eq!((between(20, 30), between(10, 29)), (Some(vec![b'c']), Some(vec![b'a', b'b'])));
        changed.forget(TREE, Lsn(20));
        assert_eq!((between(10, 30), between(20, 30)), (None, Some(vec![b'c'])));
        changed.note(&commit(&[b"d"], MAX_BYTES), Lsn(40));
        assert_eq!((between(30, 40), between(40, 50)), (None, Some(Vec::new())), "too much");
        let dropped = Commit { dropped: vec![TREE], ..Commit::default() };
        changed.note(&dropped, Lsn(50));
        assert_eq!(between(40, 50), None);
    }
}
