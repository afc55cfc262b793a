//! Commits of large transactions: the changes of their leaves are prepared outside the sequencer, and attached inside.
//!
//! ```text
//!   outside   for each leaf that was written to: its rows as of an LSN and the writes become either
//!             redo records, which stay in memory, or
//!             new leaves, on pages of their own, logged in bounded batches and evictable like those of a bulk load
//!   inside    each old leaf unchanged since? its records are logged, or its place in its parent goes to the new leaves
//!   else      the writes to the leaves that changed meanwhile are applied inside, as in a small commit, if they are few,
//!             or these leaves are rebuilt in another round
//! ```
//!
//! Each leaf takes the way that costs less log. So only the leaves that split, become empty or are mostly rewritten get new pages.
//! In neither way does the leaf have to stay in memory. The records of all leaves go into one batch, and therefore have a budget. The less
//! of it remains, the more log the records of a leaf must save. This keeps the end of the budget for the leaves with the fewest changes.
//!
//! Row locks keep the written rows themselves as they are meanwhile; what may change is the rest of a leaf.
//! Busy writers change some leaf during every round. So their commits to these trees are paused for the last rounds, once the
//! changed leaves are few or no longer get fewer. The pages that the commit needs are fetched before that pause. A load puts very many rows into one leaf's range: the new leaves among which
//! no other row has appeared are used again.
//!
//! A load beyond the size of the cache into an empty tree is built whole, with its inner pages, and only the root is written inside.
//! Its size is then bound neither by the cache nor by the longest batch. If the tree gets rows meanwhile, the commit starts again.
//!
//! Any other commit whose inner pages exceed the cache or the longest batch builds these outside as well (`relinking.rs`).
//!
//! Values out of line are written outside too. Until the commit the tree of pending frees names all new pages: whatever
//! ends the transaction before that, they are given back.

mod relinking;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, ControlFlow};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::Interrupt;
use alluvium_storage::btree::{self, Depth, LeafFinder, LeafRecords, PageReader};
use alluvium_storage::bulk::{BulkBuilder, BulkTree, LeafRebuilder, Pushed, SpareLeaf};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::page::{FLAG_OVERFLOW, MAX_INLINE_VALUE_BYTES, PAGE_SIZE_BYTES};
use alluvium_storage::{PageNo, TreeId};

use super::load::FILL_PERCENT;
use super::sink::{LoadError, PageSink};
use crate::cache::{PinnedPage, SnapshotReader, thread_reads};
use crate::engine::{CommitPause, Engine};
use crate::sequencer::{Attached, Commit, CommitTree, LargeBatch, PageRun, RebuiltLeaf, RebuiltLeaves, RelinkedTrees};
use crate::writes::{TreeWrites, Write, Writes};

/// The maximum total size of out-of-line values that a commit writes inside the sequencer.
const OUT_OF_LINE_LIMIT_BYTES: usize = 1 << 20;
/// The maximum size of the writes that are applied one by one inside the sequencer, regardless of the available memory.
const INSIDE_LIMIT_BYTES: usize = 32 << 20;
/// The part of that size which new and changed entries may take. Deletions may take all of it, because a large commit does not merge
/// the leaves that it leaves nearly empty, and packing them afterwards costs further log.
const INSIDE_PUT_LIMIT_BYTES: usize = 4 << 20;
/// The bounds of the budget for the records of a large commit. Within them, the budget is a quarter of the page cache.
const RECORD_BUDGET_BYTES: (usize, usize) = (256 << 10, 32 << 20);
/// The maximum number of writes to a tree that even a large commit applies inside the sequencer. `DIRECT_BYTES` limits
/// their size.
const DIRECT_WRITES: usize = 256;
const DIRECT_BYTES: usize = 256 << 10;
/// The number of changed leaves that can be rebuilt quickly enough for other commits to wait meanwhile.
const FEW_LEAVES: usize = 64;
/// The part (1/n) of the cache that the changed leaves may be whose writes are applied inside the sequencer. The split of each needs
/// several frames.
const LATE_LEAVES_SHARE: usize = 32;
/// The maximum size of the writes to changed leaves that are applied inside the sequencer, with an overhead for each write.
const LATE_BYTES: usize = 1 << 20;
const LATE_WRITE_BYTES: usize = 64;
/// The maximum number of attempts of one large commit. Once other commits are paused, only those already in progress
/// can force a retry.
const MAX_ATTEMPTS: u32 = 200;
/// The number of consecutive reusable leaves from which skipping their writes costs less than rebuilding them.
const MIN_REUSED_LEAVES: usize = 4;
/// The number of leaves that are read at one LSN. A longer-lived snapshot would retain page versions for this commit
/// alone.
const LEAVES_PER_SNAPSHOT: usize = 64;
/// Keys that are looked at for each leaf that a load may fetch. Writes with so many keys in a leaf are read ahead like a scan.
const KEYS_PER_LEAF: usize = 4;
/// The most pages that a commit links or frees inside the sequencer (2 GiB). More would hold up all other commits for long.
const MAX_LINKED_PAGES: usize = 1 << 18;
/// The part (1/n) of the cache that the inner pages may be which all large commits together pin for the sequencer.
const INNER_PAGES_SHARE: usize = 2;
/// The number of inner pages that a commit may change inside the sequencer in a cache of any size. The reserve for commits holds them.
const MIN_INNER_PAGES: usize = 16;

/// Returns whether a commit should rebuild its leaves outside the sequencer. It should if it is partly on disk, touches
/// too many leaves for the cache, or would hold the sequencer for long.
pub(super) fn is_large(engine: &Engine, commit: &Commit) -> Result<bool> {
    let mut writes: usize = 0;
    for tree in &commit.trees {
        let Some(memory) = tree.writes.in_memory() else { return Ok(true) };
        writes += memory.len();
    }
    let pages = engine.cache.capacity_pages() as usize;
    let mut bytes = 0;
    let mut put_bytes = 0;
    let mut out_of_line = 0;
    for (key, write) in commit.trees.iter().filter_map(|tree| tree.writes.in_memory()).flat_map(TreeWrites::iter) {
        bytes += key.len() + write.bytes();
        put_bytes += write.value().map_or(0, |value| key.len() + value.len());
        if write.bytes() > MAX_INLINE_VALUE_BYTES {
            out_of_line += write.bytes();
        }
    }
    if out_of_line > OUT_OF_LINE_LIMIT_BYTES
        || put_bytes > INSIDE_PUT_LIMIT_BYTES
        || bytes > INSIDE_LIMIT_BYTES.min(pages * PAGE_SIZE_BYTES / 4)
    {
        return Ok(true);
    }
    if writes <= pages / 4 {
        return Ok(false);
    }
    engine.sequencer.load_written(&commit.trees, Depth::InnerPages)?;
    let most = pages / 4;
    let mut leaves = 0;
    for tree in &commit.trees {
        let keys = tree.writes.in_memory().into_iter().flat_map(TreeWrites::keys);
        leaves += count_leaves(engine, tree.tree, keys, most + 1 - leaves.min(most));
    }
    Ok(leaves > most)
}

/// Leaves that keys belong to, as far as is known outside the sequencer, counted no further than `most`.
fn count_leaves<'k>(engine: &Engine, tree: TreeId, keys: impl Iterator<Item = &'k [u8]>, most: usize) -> usize {
    let at = engine.positions.sealed();
    let _protected = engine.cache.protect(at);
    let reader = SnapshotReader::new(engine.cache.clone(), at);
    // A tree that is younger than the LSN has next to no leaves.
    btree::count_leaves(&reader, tree, keys, most).unwrap_or(1)
}

pub(super) fn commit(
    engine: &Arc<Engine>,
    interrupt: &Arc<Interrupt>,
    commit: &Commit,
) -> Result<alluvium_storage::Lsn> {
    // The second start still builds the trees that have stayed empty.
    for builds_whole in [true, true, false] {
        if let Some(lsn) = try_commit(engine, interrupt, commit, builds_whole)? {
            return Ok(lsn);
        }
    }
    unreachable!("the last start needs no tree to be empty")
}

/// Attempts a large commit. Returns `None` and commits nothing if a tree that was built from scratch has received rows
/// meanwhile.
fn try_commit(
    engine: &Arc<Engine>,
    interrupt: &Arc<Interrupt>,
    commit: &Commit,
    builds_whole: bool,
) -> Result<Option<alluvium_storage::Lsn>> {
    // Trees that this transaction has made are read like all others.
    engine.block_durable(engine.positions.applied())?;
    let mut work = Work {
        engine,
        interrupt,
        sink: PageSink::new(engine.clone(), interrupt.clone()),
        rebuilt: Vec::new(),
        sources: Vec::new(),
        built: Vec::new(),
        direct: Vec::new(),
        late: Some(LateWrites::default()),
        unused: BTreeSet::new(),
        record_bytes: 0,
        attempts: 0,
        waits: thread_reads().waits(),
    };
    let outcome = work.run(commit, builds_whole);
    if !matches!(outcome, Ok(Some(_))) {
        engine.reclaim_later(work.sink.runs().iter().map(|run| run.pending_free()));
    }
    outcome
}

struct Work<'a> {
    engine: &'a Arc<Engine>,
    interrupt: &'a Arc<Interrupt>,
    sink: PageSink,
    rebuilt: Vec<RebuiltLeaves>,
    /// The writes that each of `rebuilt` was made from.
    sources: Vec<&'a Writes>,
    built: Vec<(TreeId, BulkTree)>,
    direct: Vec<(TreeId, TreeWrites)>,
    /// The writes that take the place of stale replacements. `None` once the cache has had no room to apply them.
    late: Option<LateWrites>,
    /// The pages of rebuilt leaves that were discarded.
    unused: BTreeSet<PageNo>,
    /// The cost of the records in `rebuilt`.
    record_bytes: usize,
    /// How often leaves were found changed.
    attempts: u32,
    /// The thread's waits for pages before the last load. Leaves are loaded ahead when there have been more since.
    waits: u64,
}

/// The writes to leaves that other commits have changed since they were rebuilt. They are applied to the present leaves, so further
/// changes of those leaves do not matter.
#[derive(Default)]
struct LateWrites {
    /// The replacements (tree, position) that are left out, in ascending order.
    superseded: Vec<(usize, usize)>,
    writes: BTreeMap<TreeId, TreeWrites>,
    /// The pages that were written for those replacements.
    unused: BTreeSet<PageNo>,
    bytes: usize,
}

/// A commit's part of the inner pages that large commits may pin. Dropping it gives that part back.
struct Allowance<'a> {
    taken: &'a AtomicUsize,
    pages: usize,
}

impl Drop for Allowance<'_> {
    fn drop(&mut self) {
        self.taken.fetch_sub(self.pages, Ordering::Relaxed);
    }
}

/// The reason why an attempt to commit has applied nothing.
enum Obstacle {
    /// The originals of these replacements (tree, position) have changed.
    Stale(Vec<(usize, usize)>),
    /// The changes do not fit into memory or into one batch.
    TooLarge(SqlError),
}

/// The writes whose leaves have been loaded.
#[derive(Default)]
struct Loaded {
    last_key: Box<[u8]>,
    /// Whether the writes are densely clustered, so that more probably follow.
    is_dense: bool,
}

impl<'a> Work<'a> {
    fn run(&mut self, commit: &'a Commit, builds_whole: bool) -> Result<Option<alluvium_storage::Lsn>> {
        let mut spilled = Vec::new();
        for tree in &commit.trees {
            // The tree of pending frees changes with every run of pages that is taken here.
            let is_direct =
                |memory: &&TreeWrites| tree.tree == self.engine.sequencer.pending_frees_tree || is_small(memory);
            if let Some(memory) = tree.writes.in_memory().filter(is_direct) {
                self.direct.push((tree.tree, memory.clone()));
            } else if builds_whole && self.fills_empty_tree(&tree.writes)? {
                let built = self.build_whole(&tree.writes)?;
                spilled.push((tree.tree, built.rows));
                self.built.push((tree.tree, built));
            } else {
                self.rebuilt.push(RebuiltLeaves::new(tree.tree));
                self.sources.push(&tree.writes);
                let number = self.rebuilt.len() - 1;
                let rows = self.rebuild(number, Bound::Unbounded, Bound::Unbounded, &[])?;
                spilled.extend(tree.writes.in_memory().is_none().then_some((tree.tree, rows)));
            }
        }
        self.sink.flush()?;
        let lsn = self.attach(commit)?;
        if let Some(lsn) = lsn {
            // Other writers of the leaves that are no longer in memory wait until the commit is durable.
            self.engine.hurry(lsn);
            self.engine.write_counts.add(&spilled);
            for tree in &self.rebuilt {
                for (_, leaf) in tree.iter().filter(|(_, leaf)| leaf.replacement.is_sparse) {
                    self.engine.sequencer.sparse_leaves.note(tree.tree, leaf.replacement.first_key.into());
                }
            }
        }
        Ok(lsn)
    }

    /// Returns the part (0 to 1) of the budget for records that is not used yet.
    fn remaining_budget(&self) -> f64 {
        let cache_bytes = self.engine.cache.capacity_pages() as usize * PAGE_SIZE_BYTES;
        let budget_bytes = (cache_bytes / 4).clamp(RECORD_BUDGET_BYTES.0, RECORD_BUDGET_BYTES.1);
        budget_bytes.saturating_sub(self.record_bytes) as f64 / budget_bytes as f64
    }

    /// Whether the writes exceed the cache, and their tree is empty.
    fn fills_empty_tree(&self, writes: &Writes) -> Result<bool> {
        let cache = &self.engine.cache;
        if writes.disk_bytes() <= cache.capacity_pages() as usize * PAGE_SIZE_BYTES {
            return Ok(false);
        }
        let at = self.engine.positions.durable();
        let _protected = cache.protect(at);
        let reader = SnapshotReader::new(cache.clone(), at);
        Ok(reader.page(writes.tree().0)?.slot_count() == 0)
    }

    /// Builds the tree that results from applying the writes to an empty tree.
    fn build_whole(&mut self, writes: &Writes) -> Result<BulkTree> {
        let mut builder = BulkBuilder::new(writes.tree(), FILL_PERCENT);
        let mut cursor = writes.cursor(Bound::Unbounded, Bound::Unbounded, true)?;
        while let Some((key, write)) = cursor.pop()? {
            self.interrupt.check()?;
            if let Some(value) = write.value() {
                let pushed = builder.push(&mut self.sink, &key, value)?;
                assert_eq!(pushed, Pushed::Added, "writes ascend");
            }
        }
        Ok(builder.finish(&mut self.sink)?)
    }

    /// Rebuilds the leaves that the writes in a key range belong to. `spares` must have been built from the same
    /// writes, and ascend. Returns the number of writes that were read.
    fn rebuild(
        &mut self,
        number: usize,
        lower: Bound<&[u8]>,
        upper: Bound<&[u8]>,
        mut spares: &[SpareLeaf],
    ) -> Result<u64> {
        let tree = self.rebuilt[number].tree;
        let mut rows = 0;
        let mut writes = self.sources[number].cursor(lower, upper, true)?;
        let mut leaves = LeafFinder::default();
        let mut loaded = Loaded::default();
        while writes.peek().is_some() {
            let at = self.engine.positions.durable();
            let _protected = self.engine.cache.protect(at);
            let reader = SnapshotReader::new(self.engine.cache.clone(), at);
            for _ in 0..LEAVES_PER_SNAPSHOT {
                let Some((key, _)) = writes.peek() else { break };
                self.interrupt.check()?;
                if key > &*loaded.last_key && thread_reads().waits() > self.waits {
                    self.waits = thread_reads().waits();
                    loaded = self.load_ahead(&reader, number, key, upper)?;
                }
                if !loaded.is_dense {
                    // A new finder prefetches nothing. The leaves between scattered writes would evict those that are needed.
                    leaves = LeafFinder::default();
                }
                let leaf = leaves.find(&reader, tree, key)?;
                let end = leaf.upper.clone();
                let from = self.sink.allocated();
                let mut rebuilder = LeafRebuilder::new(tree, leaf, self.remaining_budget());
                while let Some((key, _)) = writes.peek()
                    && end.as_ref().is_none_or(|end| key < &end[..])
                {
                    let reached = spares.iter().take_while(|spare| *spare.leaf.separator <= *key).count();
                    let count = if reached == 1 { rebuilder.reusable(spares) } else { 0 };
                    if count >= MIN_REUSED_LEAVES {
                        let (reused, rest) = spares.split_at(count);
                        let source = self.sources[number];
                        let next = &*reused[count - 1].end;
                        let before = source.cursor(lower, Bound::Excluded(next), false)?;
                        let (last_key, _) = before.peek().expect("a spare leaf has rows");
                        rebuilder.reuse(&mut self.sink, reused, last_key)?;
                        for spare in reused {
                            self.unused.remove(&spare.leaf.page);
                        }
                        writes = source.cursor(Bound::Included(next), upper, true)?;
                        spares = rest;
                        continue;
                    }
                    spares = &spares[reached..];
                    let Some((key, write)) = writes.pop()? else { break };
                    let value = write.value().map(|value| &**value);
                    rebuilder.push::<_, _, LoadError>(&reader, &mut self.sink, &key, value)?;
                    rows += 1;
                }
                let replacement = rebuilder.finish(&mut self.sink)?;
                self.record_bytes += replacement.records.as_ref().map_or(0, LeafRecords::cost_bytes);
                let numbers = (from, self.sink.allocated());
                self.rebuilt[number].push(&RebuiltLeaf { replacement, at, numbers });
            }
        }
        Ok(rows)
    }

    /// Loads the leaves of the next writes from `first` on, as many as fit into one batch.
    fn load_ahead(&self, reader: &SnapshotReader, number: usize, first: &[u8], upper: Bound<&[u8]>) -> Result<Loaded> {
        let tree = self.rebuilt[number].tree;
        let most_leaves = self.engine.cache.batch_pages();
        // A value out of line adds a page for its key.
        let has_overflow = reader.page(tree.0)?.flags() & FLAG_OVERFLOW != 0;
        let most_keys = if has_overflow { most_leaves } else { KEYS_PER_LEAF * most_leaves };
        let mut writes = self.sources[number].cursor(Bound::Included(first), upper, true)?;
        let mut keys = Vec::new();
        while keys.len() < most_keys
            && let Some((key, _)) = writes.pop()?
        {
            keys.push(key);
        }
        let load = |keys: &[Box<[u8]>], depth| {
            self.engine.sequencer.load_paths(&[(tree, keys.iter().map(|key| &**key).collect())], depth)
        };
        load(&keys, Depth::InnerPages)?;
        let mut taken = 0;
        // Counting takes one key beyond its limit.
        let leaves =
            count_leaves(self.engine, tree, keys.iter().map(|key| &**key).inspect(|_| taken += 1), most_leaves - 1);
        keys.truncate(taken);
        load(&keys, Depth::Leaves)?;
        let is_dense = taken == most_keys && KEYS_PER_LEAF * leaves <= taken;
        Ok(Loaded { last_key: keys.pop().unwrap_or_default(), is_dense })
    }

    /// Attaches the rebuilt leaves, and retries until no leaf has changed since it was read. Returns `None` if a tree
    /// that was built from scratch has received rows.
    fn attach(&mut self, commit: &Commit) -> Result<Option<alluvium_storage::Lsn>> {
        let engine = self.engine;
        let mut pause = None;
        let mut pins = None;
        let mut stale_before = usize::MAX;
        let mut found = Vec::new();
        let Some(allowance) = self.inner_page_allowance()? else { return self.attach_by_relinking(commit, None) };
        loop {
            self.interrupt.check()?;
            if pause.is_none() {
                engine.commit_pauses.pass(commit)?;
            }
            let stale = if found.is_empty() { self.stale_leaves() } else { std::mem::take(&mut found) };
            if !stale.is_empty() && !self.supersede(&stale)? {
                // The stale leaves or their writes are too many for the sequencer.
                if pause.is_none() && (stale.len() <= FEW_LEAVES || stale.len() > stale_before / 4 * 3) {
                    pins = Some(pins.map_or_else(|| self.pin_inner_pages(), Ok)?);
                    pause = Some(self.pause_trees(commit)?);
                }
                if pause.is_some() {
                    self.sink.note_commit_pause();
                }
                stale_before = stale.len();
                self.redo(&stale)?;
                continue;
            }
            let Some(pins) = &mut pins else {
                // Other commits go on while the pages are fetched, so the leaves are examined again afterwards.
                let mut loaded = self.pin_inner_pages()?;
                loaded.extend(engine.sequencer.pin_for(&self.direct_with_upkeep(None))?);
                self.spare_frames_for_records();
                pins = Some(loaded);
                continue;
            };
            if pause.is_none() && !stale.is_empty() {
                // The trees have busy writers. The leaves that these change until the pause begins are in memory.
                pins.extend(engine.sequencer.pin_for(&self.direct_with_upkeep(None))?);
                pause = Some(self.pause_trees(commit)?);
                continue;
            }
            match self.try_attach(commit, pins, None)? {
                ControlFlow::Break(lsn) => return Ok(lsn),
                ControlFlow::Continue(Obstacle::Stale(stale)) => found = stale,
                ControlFlow::Continue(Obstacle::TooLarge(_)) => {
                    pins.clear();
                    drop(allowance);
                    return self.attach_by_relinking(commit, pause);
                }
            }
        }
    }

    /// Pauses the other commits to the rebuilt trees.
    fn pause_trees(&self, commit: &Commit) -> Result<CommitPause<'a>> {
        self.engine.commit_pauses.begin(commit, self.rebuilt.iter().map(|tree| tree.tree).collect())
    }

    /// Reserves the inner pages that linking the rebuilt leaves inside the sequencer must pin. Returns `None` if the cache has no room
    /// for them beside those of other commits, or if the linking would take too long.
    fn inner_page_allowance(&self) -> Result<Option<Allowance<'a>>> {
        let linked_pages: usize = self.rebuilt.iter().map(RebuiltLeaves::linked_pages).sum();
        if linked_pages > MAX_LINKED_PAGES || self.engine.config.test_aids.provokes_relinking {
            return Ok(None);
        }
        let cache = &self.engine.cache;
        let limit = cache.capacity_pages() as usize / INNER_PAGES_SHARE;
        let at = self.engine.positions.durable();
        let _protected = cache.protect(at);
        let reader = SnapshotReader::new(cache.clone(), at);
        let mut pages = 0;
        for tree in &self.rebuilt {
            let keys = tree.iter().map(|(_, leaf)| leaf.replacement.first_key);
            pages += btree::count_inner_pages(&reader, tree.tree, keys, limit + MIN_INNER_PAGES + 1)?;
        }
        let taken = &self.engine.pinned_inner_pages;
        let before = taken.fetch_add(pages, Ordering::Relaxed);
        // A refused allowance gives its pages back when it is dropped.
        let allowance = Allowance { taken, pages };
        Ok((pages <= MIN_INNER_PAGES || before + pages <= limit).then_some(allowance))
    }

    /// Puts the writes of the `stale` replacements, which ascend, in their place. Returns false and changes nothing if those writes are
    /// too many. It reads no page.
    fn supersede(&mut self, stale: &[(usize, usize)]) -> Result<bool> {
        let cache_pages = self.engine.cache.capacity_pages() as usize;
        let fits = |late: &&mut LateWrites| late.superseded.len() + stale.len() <= cache_pages / LATE_LEAVES_SHARE;
        let Some(late) = self.late.as_mut().filter(fits) else { return Ok(false) };
        let limit_bytes = LATE_BYTES.min(cache_pages * PAGE_SIZE_BYTES / LATE_LEAVES_SHARE);
        let mut bytes = late.bytes;
        let mut writes = Vec::new();
        let mut unused = Vec::new();
        for stale in stale.chunk_by(|a, b| a.0 == b.0) {
            let number = stale[0].0;
            let tree = &self.rebuilt[number];
            for (_, leaf) in tree.iter().filter(|(position, _)| stale.binary_search(&(number, *position)).is_ok()) {
                let RebuiltLeaf { replacement, numbers, .. } = leaf;
                let first = Bound::Included(&*replacement.first_key);
                let mut cursor = self.sources[number].cursor(first, Bound::Included(&*replacement.last_key), true)?;
                while let Some((key, write)) = cursor.pop()? {
                    bytes += key.len() + write.bytes() + LATE_WRITE_BYTES;
                    if bytes > limit_bytes {
                        return Ok(false);
                    }
                    writes.push((tree.tree, key, write));
                }
                unused.extend(self.sink.numbers(numbers.0, numbers.1));
                unused.extend(replacement.leaves.iter().map(|leaf| leaf.page));
            }
        }
        for (tree, key, write) in writes {
            late.writes.entry(tree).or_default().insert(&key, write);
        }
        late.bytes = bytes;
        late.unused.extend(unused);
        late.superseded.extend_from_slice(stale);
        late.superseded.sort_unstable();
        Ok(true)
    }

    /// Returns the replacements (tree, position) whose writes are applied inside the sequencer, in ascending order.
    fn superseded(&self) -> &[(usize, usize)] {
        self.late.as_ref().map_or(&[], |late| &late.superseded)
    }

    /// Returns the replacements (tree, position) that are known to be stale without entering the sequencer, in
    /// ascending order. They include adjacent replacements of a single leaf that has meanwhile taken over another key
    /// range, because each lacks the other's writes.
    fn stale_leaves(&self) -> Vec<(usize, usize)> {
        let mut stale = Vec::new();
        for (number, tree) in self.rebuilt.iter().enumerate() {
            let mut before = None;
            for (position, RebuiltLeaf { replacement, at, .. }) in tree.iter() {
                if before.replace(replacement.leaf) == Some(replacement.leaf) {
                    stale.extend([(number, position - 1), (number, position)]);
                } else if self.engine.cache.last_change(replacement.leaf) > at {
                    stale.push((number, position));
                }
            }
        }
        stale.dedup();
        stale.retain(|replacement| self.superseded().binary_search(replacement).is_err());
        stale
    }

    /// Tries to commit by attaching the rebuilt leaves, or the `relinked` trees that hold them.
    fn try_attach(
        &mut self,
        commit: &Commit,
        pins: &mut Vec<PinnedPage>,
        relinked: Option<&RelinkedTrees>,
    ) -> Result<ControlFlow<Option<alluvium_storage::Lsn>, Obstacle>> {
        let sequencer = &self.engine.sequencer;
        let cache_pages = self.engine.cache.capacity_pages() as usize;
        let mut rooms = 0;
        loop {
            sequencer.wait_for_log()?;
            // Relinking has listed the unused pages among the discarded ones.
            let mut unused: Vec<PageNo> =
                if relinked.is_some() { Vec::new() } else { self.unused.iter().copied().collect() };
            unused.extend(self.late.iter().flat_map(|late| late.unused.difference(&self.unused)));
            if let Some((run, used)) = self.sink.last_run() {
                unused.extend((run.first.0 + used..run.first.0 + run.pages).map(PageNo));
            }
            let direct = self.direct_with_upkeep(relinked.map(|relinked| relinked.discarded));
            let gathered = sequencer.pin_for(&direct)?;
            self.spare_frames_for_records();
            let batch = LargeBatch {
                commit,
                rebuilt: &self.rebuilt,
                superseded: self.superseded(),
                built: &self.built,
                direct: &direct,
                unused: &unused,
                relinked,
            };
            match sequencer.attach_rebuilt(&batch)? {
                Attached::Done(lsn) => return Ok(ControlFlow::Break(Some(lsn))),
                Attached::NotEmpty => return Ok(ControlFlow::Break(None)),
                Attached::NotResident(page) => pins.push(self.engine.cache.load_current(page)?),
                // Rebuilt leaves need no frames, unlike the late writes.
                Attached::NoRoom(pages) if !self.superseded().is_empty() && (rooms > 0 || pages > cache_pages / 4) => {
                    let superseded = self.superseded().to_vec();
                    self.late = None;
                    return Ok(ControlFlow::Continue(Obstacle::Stale(superseded)));
                }
                Attached::NoRoom(pages) if rooms < 4 => {
                    rooms += 1;
                    drop(gathered);
                    self.engine.cache.make_room_for(pages)?;
                }
                Attached::NoRoom(_) => {
                    let error =
                        SqlError::new(SqlState::OUT_OF_MEMORY, "transaction changes more pages than fit into memory")
                            .with_hint("Split it into several transactions, or give the server more memory.");
                    return Ok(ControlFlow::Continue(Obstacle::TooLarge(error)));
                }
                Attached::TooLarge(error) => return Ok(ControlFlow::Continue(Obstacle::TooLarge(error))),
                Attached::Stale(stale) => return Ok(ControlFlow::Continue(Obstacle::Stale(stale))),
            }
        }
    }

    /// Frees frames for the leaves that are changed by records. A leaf that gets its records in memory need not be fetched again. This
    /// is worth evictions only while the leaves are so few that most of them are still in memory.
    fn spare_frames_for_records(&self) {
        let edited: usize = self.rebuilt.iter().map(RebuiltLeaves::edited_leaves).sum();
        let cache_pages = self.engine.cache.capacity_pages() as usize;
        if edited <= cache_pages / 2 {
            self.engine.cache.try_to_spare(edited.min(cache_pages / 4));
        }
    }

    /// Rebuilds the `stale` replacement leaves, and those that were superseded. Neighbours are rebuilt together, because their original
    /// leaves may have merged.
    fn redo(&mut self, stale: &[(usize, usize)]) -> Result<()> {
        let mut stale = [stale, &self.late.as_mut().map(std::mem::take).unwrap_or_default().superseded].concat();
        stale.sort_unstable();
        #[cfg(test)]
        self.engine.rebuilding_rounds.fetch_add(1, Ordering::Relaxed);
        self.count_attempt()?;
        // What the leaves were changed to can be read once it is durable.
        self.engine.block_durable(self.engine.positions.applied())?;
        for stale in stale.chunk_by(|a, b| a.0 == b.0) {
            let number = stale[0].0;
            let is_stale = |position: usize| stale.binary_search(&(number, position)).is_ok();
            let empty = RebuiltLeaves::new(self.rebuilt[number].tree);
            let earlier = std::mem::replace(&mut self.rebuilt[number], empty);
            let mut first_key = None;
            let mut spares = Vec::new();
            for (position, leaf) in earlier.into_leaves() {
                if !is_stale(position) {
                    self.rebuilt[number].push(&leaf);
                    continue;
                }
                let RebuiltLeaf { replacement, numbers, .. } = leaf;
                self.record_bytes -= replacement.records.as_ref().map_or(0, LeafRecords::cost_bytes);
                self.unused.extend(self.sink.numbers(numbers.0, numbers.1));
                // Those that it has reused are not among its numbers.
                self.unused.extend(replacement.leaves.iter().map(|leaf| leaf.page));
                let pairs = replacement.leaves.windows(2).filter(|pair| pair[0].is_reusable);
                spares.extend(pairs.map(|pair| SpareLeaf { leaf: pair[0].clone(), end: pair[1].separator.clone() }));
                let first: Box<[u8]> = first_key.take().unwrap_or(replacement.first_key);
                if is_stale(position + 1) {
                    first_key = Some(first);
                } else {
                    self.rebuild(number, Bound::Included(&*first), Bound::Included(&*replacement.last_key), &spares)?;
                    spares.clear();
                }
            }
        }
        self.sink.flush()
    }

    /// Counts an attempt that has found pages changed. Fails with 40001 if there have been too many.
    fn count_attempt(&mut self) -> Result<()> {
        self.attempts += 1;
        if self.attempts > MAX_ATTEMPTS {
            let text = "could not serialize access due to concurrent update";
            return Err(SqlError::new(SqlState::SERIALIZATION_FAILURE, text)
                .with_detail("The pages of a large transaction changed faster than its commit could be prepared."));
        }
        Ok(())
    }

    /// Returns the writes to apply inside the sequencer, including those that remove the new pages from the tree of
    /// pending frees, and add the tree of `discarded` pages to it.
    fn direct_with_upkeep(&self, discarded: Option<TreeId>) -> Vec<CommitTree> {
        let pending_frees = self.engine.sequencer.pending_frees_tree;
        let runs = self.sink.runs().iter().map(|run: &PageRun| run.pending_free());
        let dropped =
            discarded.map(|tree| PendingFree::Dropped { tree }).map(|row| (row.key(), Write::Put(row.value().into())));
        let rows = runs.map(|row: PendingFree| (row.key(), Write::Delete)).chain(dropped);
        let mut direct = self.direct.clone();
        direct.extend(self.late.iter().flat_map(|late| late.writes.clone()));
        match direct.iter_mut().find(|(tree, _)| *tree == pending_frees) {
            Some((_, writes)) => writes.extend(rows),
            None => direct.push((pending_frees, rows.collect())),
        }
        direct.retain(|(_, writes)| !writes.is_empty());
        direct.sort_unstable_by_key(|(tree, _)| *tree);
        direct.into_iter().map(|(tree, writes)| CommitTree::new(Writes::of_memory(tree, writes))).collect()
    }

    /// Loads the inner pages above all rebuilt leaves together. The new leaves may have evicted them.
    fn load_inner_pages(&self) -> Result<()> {
        let first_keys = |tree: &RebuiltLeaves| tree.iter().map(|(_, leaf)| leaf.replacement.first_key).collect();
        let keys: Vec<Vec<Box<[u8]>>> = self.rebuilt.iter().map(first_keys).collect();
        let mut trees = Vec::new();
        for (tree, keys) in self.rebuilt.iter().zip(&keys) {
            trees.push((tree.tree, keys.iter().map(|key| &**key).collect::<Vec<&[u8]>>()));
        }
        self.engine.sequencer.load_paths(&trees, Depth::InnerPages)
    }

    /// Brings the inner pages above all rebuilt leaves to memory, and keeps them there.
    fn pin_inner_pages(&self) -> Result<Vec<PinnedPage>> {
        self.load_inner_pages()?;
        let at = self.engine.positions.durable();
        let _protected = self.engine.cache.protect(at);
        let reader = SnapshotReader::new(self.engine.cache.clone(), at);
        let mut pins = Vec::new();
        for tree in &self.rebuilt {
            let mut path: Vec<PageNo> = Vec::new();
            for (_, leaf) in tree.iter() {
                let mut number = tree.tree.0;
                for depth in 0.. {
                    let page = reader.page(number)?;
                    if depth > 0 && page.is_leaf() {
                        break;
                    }
                    if path.get(depth) != Some(&number) {
                        path.truncate(depth);
                        path.push(number);
                        pins.push(self.engine.cache.load_current(number)?);
                    }
                    if page.level() <= 1 || page.slot_count() == 0 {
                        break;
                    }
                    number = page.child(page.child_slot(&leaf.replacement.first_key));
                }
            }
        }
        Ok(pins)
    }
}

fn is_small(writes: &TreeWrites) -> bool {
    writes.len() <= DIRECT_WRITES
        && writes.iter().map(|(key, write)| key.len() + write.bytes()).sum::<usize>() <= DIRECT_BYTES
}
