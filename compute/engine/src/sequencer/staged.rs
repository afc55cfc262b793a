//! [`Staged`]: a commit's writes with their leaves, as they were found before the commit enters the sequencer.
//!
//! Each tree is descended once, for all its keys. The writes of a leaf are then applied to a private copy of it, if they change no other
//! page. Inside the sequencer, such a *staged* leaf is only validated, logged and linked. The other writes are applied inside: those that
//! split or merge their leaf, long values, and those whose leaf another commit has changed, except for
//! [single updates](super::staged_leaf). They too need no descent, unless a page above their leaf has changed.

use std::ops::Range;

use alluvium_storage::btree::{self, Depth, LeafRun, Located, Location, PageReader, Prepared};
use alluvium_storage::page::MAX_INLINE_VALUE_BYTES;
use alluvium_storage::{Lsn, PageNo, TreeId};
use smallvec::SmallVec;

use super::commit::{Copies, refused};
use super::staged_leaf::{LeafWrites, StagedLeaf};
use super::writer::{BatchWriter, NewestReader};
use super::{Commit, CommitTree, Sequencer, SequencerError};
use crate::cache::{PageCache, reclamation};

/// The most writes of a commit whose lists need no allocation.
const FEW_WRITES: usize = 8;
/// The part of the page cache (1/n) that the copies of one commit may take, if that is more than [`MIN_COPIES`]. Further leaves are
/// copied inside the sequencer.
const COPIES_SHARE: usize = 16;
const MIN_COPIES: usize = 256;

/// A commit's writes, divided among their leaves.
pub(super) struct Staged<'c> {
    /// The keys of all trees. `values` has an element for each.
    keys: SmallVec<&'c [u8], FEW_WRITES>,
    values: SmallVec<Option<&'c [u8]>, FEW_WRITES>,
    /// The parts of the trees that have been added, in the order of the writes.
    parts: SmallVec<Part, 4>,
}

/// The writes that belonged to one leaf at an LSN, or all writes of a tree that could not be read then.
struct Part {
    tree: TreeId,
    writes: Range<usize>,
    at: Lsn,
    /// The leaf, unless it is unknown or its path has changed.
    located: Option<Located>,
    staged: Option<StagedLeaf>,
}

impl<'c> Staged<'c> {
    /// Lists the writes of a commit. Each of its trees must then be [added](Staged::add_tree), in order.
    pub(super) fn new(commit: &'c Commit) -> Self {
        let count = commit.trees.iter().map(|tree| tree.in_memory().len()).sum();
        let mut staged = Self {
            keys: SmallVec::with_capacity(count),
            values: SmallVec::with_capacity(count),
            parts: SmallVec::new(),
        };
        for (key, value) in commit.trees.iter().flat_map(CommitTree::pairs) {
            staged.keys.push(key);
            staged.values.push(value);
        }
        staged
    }

    /// Returns the keys of the next tree, which has `count` writes.
    pub(super) fn next_keys(&self, count: usize) -> &[&'c [u8]] {
        &self.keys[self.added_writes()..][..count]
    }

    fn added_writes(&self) -> usize {
        self.parts.last().map_or(0, |part| part.writes.end)
    }

    /// Adds the next tree, which has `count` writes, with their location as of `at`. An empty location leaves the descent to the sequencer.
    pub(super) fn add_tree(&mut self, tree: TreeId, count: usize, location: Location, at: Lsn) {
        let first = self.added_writes();
        let part = |keys: Range<usize>, located| Part {
            tree,
            writes: first + keys.start..first + keys.end,
            at,
            located,
            staged: None,
        };
        if location.runs.is_empty() {
            self.parts.push(part(0..count, None));
        }
        self.parts.extend(location.runs.into_iter().map(|LeafRun { located, keys }| part(keys, Some(located))));
        assert_eq!(self.added_writes(), first + count, "every write of tree {tree} is in a part");
    }

    /// Returns the inner pages and leaves of the trees that have been added.
    pub(super) fn pages(&self) -> Vec<PageNo> {
        let located = self.parts.iter().flat_map(|part| &part.located);
        let mut pages: Vec<PageNo> = located.flat_map(|located| located.inner_pages().chain([located.leaf])).collect();
        pages.sort_unstable();
        pages.dedup();
        pages
    }

    /// Copies the leaves, and stages the writes of each while the copy is in the processor's cache. Returns the unchanged copies of
    /// the leaves that are not staged.
    pub(super) fn stage(&mut self, cache: &PageCache) -> Copies {
        let mut copies = Copies::new();
        let most = (cache.capacity_pages() as usize / COPIES_SHARE).max(MIN_COPIES);
        let count = self.parts.len().min(most);
        cache.collect_before_copies(count);
        // The guards of the leaves nest in this one, which saves a memory barrier for each. No frame is freed while it lasts.
        let _guard = (count <= FEW_WRITES).then(reclamation::pin);
        for number in 0..count {
            if let Some(Part { located: Some(next), .. }) = self.parts.get(number + 1) {
                cache.prefetch_header(next.leaf);
            }
            let part = &mut self.parts[number];
            let Some(leaf) = part.located.as_ref().map(|located| located.leaf) else { continue };
            let values = &self.values[part.writes.clone()];
            let writes = LeafWrites { tree: part.tree, keys: &self.keys[part.writes.clone()], values };
            let has_long_value = values.iter().flatten().any(|value| value.len() > MAX_INLINE_VALUE_BYTES);
            let Some(mut copy) = cache.copy_ahead(leaf) else {
                // Without spare frames, the leaf is probably not hot, and would be copied twice.
                if !has_long_value && cache.spare_frames() > 0 {
                    part.staged = StagedLeaf::for_replay(cache, leaf, part.at, writes);
                }
                continue;
            };
            let may_become_empty = values.len() == copy.content().slot_count() && values.iter().all(Option::is_none);
            if has_long_value || may_become_empty {
                copies.push(copy);
                continue;
            }
            part.staged = StagedLeaf::on_copy(copy, writes);
            if part.staged.is_none() {
                copies.extend(cache.copy_ahead(leaf));
            }
        }
        copies.sort_unstable_by_key(|copy| copy.page);
        copies
    }

    /// Gives up all staged leaves, which frees their frames.
    pub(super) fn unstage(&mut self) {
        self.parts.iter_mut().for_each(|part| part.staged = None);
    }

    /// Applies the whole commit. Nothing has changed after an error of the preparation.
    pub(super) fn apply(&mut self, sequencer: &Sequencer, writer: &mut BatchWriter<'_>) -> Result<(), SequencerError> {
        assert_eq!(self.added_writes(), self.keys.len(), "every tree of the commit has been added");
        self.validate(&sequencer.cache);
        let mut prepared = self.prepare_rest(writer)?;
        if self.reaches_staged_leaf(&prepared) {
            // A leaf that has taken over a neighbour's range was prepared without its staged rows, and may need more pages.
            self.unstage();
            prepared = self.prepare_rest(writer)?;
        }
        let replays = self.staged_leaves().filter(|staged| staged.needs_replay()).count();
        sequencer.check_room_with(&prepared, self.values.contains(&None), writer.feed_pages + replays)?;
        for staged in self.parts.iter_mut().flat_map(|part| &mut part.staged) {
            staged.apply(writer)?;
        }
        for (parts, prepared) in self.unfinished_trees().zip(&prepared) {
            btree::apply_sorted(writer, prepared, self.rest(parts).map(|(key, value, _)| (key, value)))?;
        }
        Ok(())
    }

    fn staged_leaves(&self) -> impl Iterator<Item = &StagedLeaf> {
        self.parts.iter().flat_map(|part| &part.staged)
    }

    /// Forgets the paths that have changed. Gives up a staged leaf if its records do not fit its newest version, or if the tree no
    /// longer leads all its keys there.
    fn validate(&mut self, cache: &PageCache) {
        let guard = reclamation::pin();
        let reader = NewestReader::new(cache, &guard);
        for part in &mut self.parts {
            part.located.take_if(|located| !located.inner_pages().all(|page| cache.unchanged_since(page, part.at)));
            let Some(staged) = &mut part.staged else { continue };
            staged.drop_stale_copy(cache, &guard);
            let keys = &self.keys[part.writes.clone()];
            let is_valid = if staged.needs_replay() {
                let writes = LeafWrites { tree: part.tree, keys, values: &self.values[part.writes.clone()] };
                part.located.is_some()
                    && reader.page(staged.leaf).is_ok_and(|newest| staged.can_replay_on(newest, cache, writes))
            } else if part.located.is_none() {
                // A leaf has been split, merged or freed below one of the inner pages. Usually it was another leaf.
                let now = btree::locate(&reader, part.tree, keys, Depth::InnerPages);
                now.is_ok_and(|now| matches!(&now.runs[..], [run] if run.located.leaf == staged.leaf))
            } else {
                true
            };
            if !is_valid {
                part.staged = None;
            }
        }
    }

    /// Returns whether a write that has lost its leaf now belongs to a staged one.
    fn reaches_staged_leaf(&self, prepared: &[Prepared]) -> bool {
        if self.parts.iter().all(|part| part.located.is_some() || part.staged.is_some()) {
            return false;
        }
        let mut staged: Vec<PageNo> = self.staged_leaves().map(|staged| staged.leaf).collect();
        staged.sort_unstable();
        prepared.iter().flat_map(Prepared::leaf_pages).any(|leaf| staged.binary_search(&leaf).is_ok())
    }

    fn prepare_rest(&self, writer: &BatchWriter<'_>) -> Result<SmallVec<Prepared, 8>, SequencerError> {
        let mut prepared = SmallVec::new();
        for parts in self.unfinished_trees() {
            prepared.push(btree::prepare_located(writer, parts[0].tree, self.rest(parts)).map_err(refused)?);
        }
        Ok(prepared)
    }

    /// Returns the parts of each tree that has writes which are not staged.
    fn unfinished_trees(&self) -> impl Iterator<Item = &[Part]> {
        self.parts.chunk_by(|a, b| a.tree == b.tree).filter(|parts| parts.iter().any(|part| part.staged.is_none()))
    }

    /// Returns the writes that are applied inside the sequencer, each with its leaf if that is known.
    fn rest<'s>(
        &'s self,
        parts: &'s [Part],
    ) -> impl Iterator<Item = (&'s [u8], Option<&'s [u8]>, Option<&'s Located>)> {
        let keys: &[&[u8]] = &self.keys;
        let values: &[Option<&[u8]>] = &self.values;
        let parts = parts.iter().filter(|part| part.staged.is_none());
        parts.flat_map(move |part| {
            part.writes.clone().map(move |write| (keys[write], values[write], part.located.as_ref()))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use alluvium_storage::BranchId;

    use super::*;
    use crate::testing::{MemoryLog, ReplayPages};
    use crate::writes::{Write, Writes};
    use crate::{Compute, ComputeConfig};

    /// Keys, each with the length of its value or `None` for a delete.
    type Rows = Vec<(u32, Option<usize>)>;

    fn commit_of(tree: TreeId, rows: &Rows) -> Commit {
        let write = |bytes: Option<usize>| bytes.map_or(Write::Delete, |bytes| Write::Put(vec![7; bytes].into()));
        let writes = rows.iter().map(|(key, bytes)| (key.to_be_bytes(), write(*bytes))).collect();
        Commit { trees: vec![CommitTree::new(Writes::of_memory(tree, writes))], ..Commit::default() }
    }

    /// Stages `own` over full leaves, lets `other` commit first, and returns the number of writes that stayed outside.
    fn check(own: &Rows, other: &Rows) -> usize {
        check_after(&Rows::new(), own, other)
    }

    /// Does the same as [`check`], after `open` has been applied and left for a later group.
    fn check_after(open: &Rows, own: &Rows, other: &Rows) -> usize {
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
        let _protected = engine.cache.protect(at);
        if !open.is_empty() {
            let commit = commit_of(tree, open);
            let mut staged = Staged::new(&commit);
            sequencer.gather(&commit, &mut staged).unwrap();
            sequencer.commit_inside(&mut sequencer.enter().unwrap(), &commit, &mut [], &mut staged).unwrap();
        }

        let commit = commit_of(tree, own);
        let mut staged = Staged::new(&commit);
        sequencer.gather(&commit, &mut staged).unwrap();
        let located = staged.pages();
        let mut copies = staged.stage(&engine.cache);
        sequencer.commit(&commit_of(tree, other)).unwrap();
        let outcome = sequencer.commit_inside(&mut sequencer.enter().unwrap(), &commit, &mut copies, &mut staged);
        let lsn = outcome.unwrap();
        engine.block_durable(lsn).unwrap();

        let expected: BTreeMap<_, _> = first.iter().chain(open).chain(other).chain(own).copied().collect();
        for (key, bytes) in expected {
            let row = sequencer.get_newest(tree, &key.to_be_bytes()).unwrap().wait_until_visible(&**engine).unwrap();
            assert_eq!(row.map(|row| row.len()), bytes, "{key}");
        }
        for page in located {
            let replayed = pages.page_at(page, lsn).unwrap();
            assert_ne!(engine.cache.resident_bytes_are(page, lsn, &replayed), Some(false), "page {page}");
        }
        staged.parts.iter().filter(|part| part.staged.is_some()).map(|part| part.writes.len()).sum()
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
    fn deletions_are_staged_unless_their_leaf_may_merge() {
        let every = |step| (0..64).step_by(step).map(|row| (row * 100, None)).collect();
        assert_eq!(check(&every(2), &vec![(9000, None)]), 32);
        assert_eq!(check(&every(1), &vec![(9000, None)]), 0);
        let all_but_one = (0..64).filter(|row| row % 8 != 0).map(|row| (row * 100, None)).collect();
        assert_eq!(check(&all_but_one, &vec![(9000, None)]), 0);
    }

    #[test]
    fn a_located_leaf_may_be_merged_freed_and_used_again() {
        for step in [1, 13] {
            let own: Rows = (0..64).step_by(step).map(|row| (row * 100 + 2, Some(1))).collect();
            for kept in [7, 64] {
                let deleted = (1..48).filter(|row| row % kept != 0).map(|row| (row * 100, None));
                check(&own, &deleted.chain((7000..7064).map(|key| (key, Some(950)))).collect());
            }
        }
    }

    #[test]
    fn a_single_update_is_replayed_while_its_row_is_unchanged() {
        let own = vec![(100, Some(10))];
        assert_eq!(check(&own, &vec![(9000, None)]), 1, "the copy is valid");
        assert_eq!(check(&own, &vec![(0, Some(10)), (200, None)]), 1, "other rows have changed");
        assert_eq!(check(&own, &vec![(100, Some(20))]), 0, "the row has changed");
        assert_eq!(check(&own, &vec![(100, None)]), 0, "another row has the slot and the same value");
        assert_eq!(check(&own, &vec![(0, None)]), 0, "the row has another slot");
        assert_eq!(check(&vec![(101, Some(10))], &vec![(0, Some(10))]), 0, "an insertion is not replayed");
        // For some of these lengths, the leaf has room for either update, but not for both.
        for bytes in (1000..1600).step_by(100) {
            check(&vec![(100, Some(bytes))], &vec![(0, Some(bytes))]);
        }
    }

    #[test]
    fn a_single_update_is_staged_for_a_leaf_of_the_open_group() {
        let own = vec![(100, Some(10))];
        assert_eq!(check_after(&vec![(0, Some(10))], &own, &vec![(9000, None)]), 1);
        for open in [(100, Some(20)), (100, None), (0, None), (1, Some(950))] {
            check_after(&vec![open], &own, &vec![(9000, None)]);
        }
    }
}
