//! [`Staged`]: a commit's writes, applied to private copies of their leaves before it enters the sequencer.
//!
//! Inside, a staged leaf is only validated, logged and linked. It is valid if no other commit has changed it, and the tree still leads
//! its keys there. All other writes are applied inside as usual: deletes, splits, long values, and those of invalid leaves.

use std::ops::{Range, RangeInclusive};

use alluvium_storage::btree::{self, LocatedPages, Prepared};
use alluvium_storage::record::RedoOp;
use alluvium_storage::record::redo::redo;
use alluvium_storage::{Lsn, PageNo, TreeId};
use smallvec::SmallVec;

use super::commit::{Copies, refused};
use super::writer::{BatchWriter, NewestReader};
use super::{Commit, Sequencer, SequencerError};
use crate::cache::{CopiedPage, GuardedReader, PageCache, reclamation};

/// The range of write counts for which a commit is staged on private leaf copies. Fewer writes do not justify the
/// bookkeeping, and more would need too much memory for it.
const STAGED_WRITES: RangeInclusive<usize> = 8..=16_384;

/// A commit's writes, applied to private copies of their leaves before the commit enters the sequencer.
pub(super) struct Staged<'c> {
    /// The LSN at which the paths were read.
    at: Lsn,
    /// Each tree with its part of the next three lists, which have an element for each write.
    trees: Vec<(TreeId, Range<usize>)>,
    keys: Vec<&'c [u8]>,
    values: Vec<Option<&'c [u8]>>,
    is_staged: Vec<bool>,
    ops: Vec<RedoOp<'c>>,
    /// The staged leaves, sorted by page number.
    leaves: Vec<StagedLeaf>,
}

struct StagedLeaf {
    tree: TreeId,
    /// The inner pages above the leaf.
    path: LocatedPages,
    copy: CopiedPage,
    writes: Range<usize>,
    ops: Range<usize>,
}

impl<'c> Staged<'c> {
    /// Applies a commit's writes to the private leaf `copies` that can hold all their writes, and removes those from
    /// `copies`. Returns `None` if no write could be staged this way.
    #[inline]
    pub(super) fn new(sequencer: &Sequencer, commit: &'c Commit, copies: &mut Copies) -> Option<Self> {
        let count: usize = commit.trees.iter().filter_map(|tree| tree.writes.in_memory()).map(|all| all.len()).sum();
        if !STAGED_WRITES.contains(&count) || copies.is_empty() {
            return None;
        }
        let mut staged = Self {
            at: sequencer.positions.sealed(),
            trees: Vec::with_capacity(commit.trees.len()),
            keys: Vec::with_capacity(count),
            values: Vec::with_capacity(count),
            is_staged: vec![false; count],
            ops: Vec::with_capacity(count),
            leaves: Vec::with_capacity(copies.len()),
        };
        for tree in &commit.trees {
            let first = staged.keys.len();
            for (key, value) in tree.pairs() {
                staged.keys.push(key);
                staged.values.push(value);
            }
            staged.trees.push((tree.tree, first..staged.keys.len()));
            staged.stage_tree(&sequencer.cache, tree.tree, first, copies);
        }
        staged.leaves.sort_unstable_by_key(|leaf| leaf.copy.page);
        (!staged.leaves.is_empty()).then_some(staged)
    }

    /// Stages a tree's writes from index `next` on. Missing and damaged pages are detected again inside the sequencer.
    fn stage_tree(&mut self, cache: &PageCache, tree: TreeId, mut next: usize, copies: &mut Copies) {
        let reader = GuardedReader::new(cache, self.at);
        while next < self.keys.len()
            && let Ok((mut path, count)) = btree::leaf_run(&reader, tree, &self.keys[next..])
        {
            let page = path.pop().expect("a path ends with its leaf");
            let writes = next..next + count;
            next += count;
            let Ok(position) = copies.binary_search_by_key(&page, |copy| copy.page) else { continue };
            let content = copies[position].content();
            let first_op = self.ops.len();
            if content.tree() != tree || self.values[writes.clone()].contains(&None) {
                continue;
            }
            let is_applied = writes.clone().all(|write| {
                let op = self.values[write].and_then(|value| btree::put_within_leaf(content, self.keys[write], value));
                self.ops.extend(op);
                op.is_some_and(|op| redo(content, &op).is_ok())
            });
            if is_applied {
                self.is_staged[writes.clone()].fill(true);
                let ops = first_op..self.ops.len();
                self.leaves.push(StagedLeaf { tree, path, copy: copies.remove(position), writes, ops });
            } else if self.ops.len() > first_op {
                // The sequencer needs an unchanged copy.
                self.ops.truncate(first_op);
                copies.remove(position);
                if let Some(copy) = cache.copy_ahead(page) {
                    copies.insert(position, copy);
                }
            }
        }
    }

    /// Applies the whole commit. Nothing has changed after an error of the preparation.
    pub(super) fn apply(&mut self, sequencer: &Sequencer, writer: &mut BatchWriter<'_>) -> Result<(), SequencerError> {
        self.validate(&sequencer.cache);
        let mut prepared = self.prepare_rest(writer)?;
        // A leaf that has taken over a neighbour's range was prepared without its staged rows, and may need more pages.
        if prepared.iter().flat_map(Prepared::leaf_pages).any(|page| self.installs(page)) {
            self.is_staged.fill(false);
            prepared = self.prepare_rest(writer)?;
        }
        sequencer.check_room_with(&prepared, self.values.contains(&None), writer.feed_pages)?;
        for leaf in &mut self.leaves {
            if self.is_staged[leaf.writes.start] {
                writer.install(&mut leaf.copy, &self.ops[leaf.ops.clone()]);
            }
        }
        for ((_, writes), prepared) in self.trees.iter().zip(&prepared) {
            btree::apply_sorted(writer, prepared, self.rest(writes.clone()))?;
        }
        Ok(())
    }

    /// Gives up the invalid leaves. A split at a leaf's edge, or its removal, changes only the pages above it.
    fn validate(&mut self, cache: &PageCache) {
        let guard = reclamation::pin();
        let reader = NewestReader::new(cache, &guard);
        for leaf in &self.leaves {
            let keys = &self.keys[leaf.writes.clone()];
            let is_valid = leaf.copy.is_of_current(cache, &guard)
                && (leaf.path.iter().all(|page| cache.unchanged_since(*page, self.at))
                    || btree::leaf_run(&reader, leaf.tree, keys)
                        .is_ok_and(|(path, count)| path.last() == Some(&leaf.copy.page) && count == keys.len()));
            if !is_valid {
                self.is_staged[leaf.writes.clone()].fill(false);
            }
        }
    }

    fn installs(&self, page: PageNo) -> bool {
        let found = self.leaves.binary_search_by_key(&page, |leaf| leaf.copy.page);
        found.is_ok_and(|position| self.is_staged[self.leaves[position].writes.start])
    }

    fn prepare_rest(&self, writer: &BatchWriter<'_>) -> Result<SmallVec<[Prepared; 8]>, SequencerError> {
        let trees = self.trees.iter();
        trees.map(|(tree, writes)| btree::prepare(writer, *tree, self.rest(writes.clone())).map_err(refused)).collect()
    }

    /// Returns the unstaged writes, which are applied inside the sequencer.
    fn rest(&self, writes: Range<usize>) -> impl Iterator<Item = (&'c [u8], Option<&'c [u8]>)> {
        writes.filter(move |write| !self.is_staged[*write]).map(move |write| (self.keys[write], self.values[write]))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use alluvium_storage::BranchId;

    use super::*;
    use crate::sequencer::CommitTree;
    use crate::testing::{MemoryLog, ReplayPages};
    use crate::writes::{Write, Writes};
    use crate::{Compute, ComputeConfig};

    /// Keys, each with the length of its value or `None` for a delete.
    type Rows = Vec<(u32, Option<usize>)>;

    fn commit_of(tree: TreeId, rows: &Rows) -> Commit {
        let write = |bytes: Option<usize>| bytes.map_or(Write::Delete, |bytes| Write::Put(vec![7; bytes].into()));
        let writes = rows.iter().map(|(key, bytes)| (Box::from(&key.to_be_bytes()[..]), write(*bytes))).collect();
        Commit { trees: vec![CommitTree::new(Writes::of_memory(tree, writes))], ..Commit::default() }
    }

    /// Stages `own` over full leaves, lets `other` commit first, and returns the number of writes that stayed outside.
    fn check(own: &Rows, other: &Rows) -> usize {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let log = Arc::new(MemoryLog::default());
        let pages = Arc::new(ReplayPages::new(log.clone()));
        let config = ComputeConfig::new(BranchId(1), 16 << 20);
        let compute = runtime.block_on(Compute::start(config, log, pages.clone())).unwrap();
        let engine = compute.engine();
        let sequencer = &*compute.engine().sequencer;
        let tree = sequencer.create_tree().unwrap();
        let first: Rows = (0..64).map(|row| (row * 100, Some(950))).collect();
        let at = sequencer.commit(&commit_of(tree, &first)).unwrap().unwrap();
        engine.block_durable(at).unwrap();

        let commit = commit_of(tree, own);
        let keys = commit.trees[0].pairs().map(|(key, _)| key);
        let mut located = btree::locate(&GuardedReader::new(&engine.cache, at), tree, keys).unwrap();
        located.sort_unstable();
        let mut copies: Copies = located.iter().filter_map(|page| engine.cache.copy_ahead(*page)).collect();
        let mut staged = Staged::new(sequencer, &commit, &mut copies);
        sequencer.commit(&commit_of(tree, other)).unwrap();
        let outcome = sequencer.commit_inside(&mut sequencer.enter().unwrap(), &commit, &mut copies, staged.as_mut());
        let lsn = outcome.unwrap();
        engine.block_durable(lsn).unwrap();

        let expected: BTreeMap<_, _> = first.iter().chain(other).chain(own).copied().collect();
        for (key, bytes) in expected {
            let row = sequencer.get_newest(tree, &key.to_be_bytes()).unwrap().wait_until_visible(&**engine).unwrap();
            assert_eq!(row.map(|row| row.len()), bytes, "{key}");
        }
        for page in located {
            let replayed = pages.page_at(page, lsn).unwrap();
            assert_ne!(engine.cache.resident_bytes_are(page, lsn, &replayed), Some(false), "page {page}");
        }
        staged.map_or(0, |staged| staged.is_staged.iter().filter(|is_staged| **is_staged).count())
    }

    #[test]
    fn staged_leaves_are_used_only_while_they_are_valid() {
        let updates: Rows = (0..64).map(|row| (row * 100, Some(10))).collect();
        assert_eq!(check(&updates, &vec![(9000, None)]), 64);
        assert!((48..64).contains(&check(&updates, &vec![(1, Some(10))])), "one leaf has changed");
        let inserts: Rows = (0..64).map(|row| (row * 100 + 2, Some(if row == 60 { 950 } else { 1 }))).collect();
        // Splits in the middle and at the edge of the first leaf, and the removal of leaves.
        for row in 0..10 {
            assert!(check(&inserts, &vec![(row * 100 + 1, Some(950))]) < 64);
        }
        for rows in [8..16, 56..64, 0..64] {
            check(&inserts, &rows.map(|row| (row * 100, None)).collect());
        }
    }

    #[test]
    fn very_small_and_very_large_commits_are_not_staged() {
        let least = *STAGED_WRITES.start();
        let most = *STAGED_WRITES.end();
        for (count, staged) in [(least - 1, 0), (least, 1), (most, 1), (most + 1, 0)] {
            let own = std::iter::once((0, Some(10))).chain((10_000..).map(|key| (key, None))).take(count).collect();
            assert_eq!(check(&own, &vec![(9000, None)]), staged, "{count}");
        }
    }
}
