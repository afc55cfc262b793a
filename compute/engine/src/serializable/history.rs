//! [`History`]: the reads and writes of committed transactions that running ones may conflict with.
//!
//! They are recorded by key, by tree and for the whole branch. When memory is short, the oldest records of the finer levels are
//! dropped, and questions about that time are answered by the next level.

use std::collections::BTreeMap;

use alluvium_storage::Lsn;

use super::footprint::{Footprint, Target};
use super::key_map::{ENTRY_BYTES, KeyMap, Span};

/// The memory beyond which records are dropped although they may be needed.
pub(super) const LIMIT_BYTES: usize = 32 << 20;
/// The memory usage below which old records are not garbage collected.
const SWEEP_FROM_BYTES: usize = 256 << 10;
/// The memory of a tree besides its entries.
const TREE_BYTES: usize = 1024;
/// The length of a list of commits at which its older half is merged.
pub(super) const LIST_LIMIT: usize = 1024;
/// The written keys that are examined for one range. A range with more counts as the whole tree.
pub(super) const RANGE_LIMIT_KEYS: usize = 16_384;

/// A summary of one or more commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Commits {
    pub(super) first: Lsn,
    last: Lsn,
    /// The last of the summarized commits that had a conflict out, or zero.
    last_pivot: Lsn,
    /// The earliest commit to which any of the summarized commits had a conflict out.
    pub(super) conflict_out: Option<Lsn>,
}

impl Commits {
    pub(super) fn one(lsn: Lsn, conflict_out: Option<Lsn>) -> Self {
        Self { first: lsn, last: lsn, last_pivot: conflict_out.map_or(Lsn::ZERO, |_| lsn), conflict_out }
    }

    fn merge(self, other: Self) -> Self {
        Self {
            first: self.first.min(other.first),
            last: self.last.max(other.last),
            last_pivot: self.last_pivot.max(other.last_pivot),
            conflict_out: self.conflict_out.into_iter().chain(other.conflict_out).min(),
        }
    }
}

/// Commits in log order.
#[derive(Default)]
struct CommitList(Vec<Commits>);

impl CommitList {
    /// Adds the newest commit once, and returns the growth in bytes.
    fn push(&mut self, commit: Commits) -> usize {
        let before = self.bytes();
        if self.0.len() == LIST_LIMIT {
            self.0[0] = self.0[..LIST_LIMIT / 2].iter().copied().fold(self.0[0], Commits::merge);
            self.0.drain(1..LIST_LIMIT / 2);
        }
        if self.0.capacity() == 0 {
            self.0.reserve_exact(1);
        }
        if self.0.last() != Some(&commit) {
            self.0.push(commit);
        }
        self.bytes() - before
    }

    fn after(&self, lsn: Lsn) -> Option<Commits> {
        let later = self.0.iter().rev().take_while(|commits| commits.last > lsn);
        let clipped = later.map(|commits| Commits {
            first: commits.first.max(lsn.advance(1)),
            conflict_out: commits.conflict_out.filter(|_| commits.last_pivot > lsn),
            ..*commits
        });
        clipped.reduce(Commits::merge)
    }

    /// Drops the commits up to `floor`, and returns whether any are left.
    fn forget(&mut self, floor: Lsn) -> bool {
        self.0.retain(|commits| commits.last > floor);
        self.0.shrink_to_fit();
        !self.0.is_empty()
    }

    fn bytes(&self) -> usize {
        self.0.capacity() * size_of::<Commits>()
    }
}

/// The accesses to any key of a tree, or of the branch.
#[derive(Default)]
struct Summary {
    writes: CommitList,
    /// The highest position of a reader.
    read: Lsn,
}

#[derive(Default)]
struct TreeHistory {
    summary: Summary,
    /// The highest position of a reader of each key.
    reads: KeyMap<Lsn>,
    writes: BTreeMap<Box<[u8]>, CommitList>,
    /// Commits that count as writes of every key.
    whole_writes: CommitList,
}

/// The reads and writes of committed transactions with which running transactions may conflict.
#[derive(Default)]
pub(super) struct History {
    summary: Summary,
    trees: BTreeMap<Target, TreeHistory>,
    /// The LSN above which the per-key records are complete.
    keys_floor: Lsn,
    /// The LSN above which the per-tree records are complete.
    trees_floor: Lsn,
    /// The highest position of a reader that counts as having read everything.
    read_all: Lsn,
    bytes: usize,
    /// The value of `bytes` after the last sweep.
    swept_bytes: usize,
}

impl History {
    fn tree(&mut self, target: Target) -> &mut TreeHistory {
        self.trees.entry(target).or_insert_with(|| {
            self.bytes += TREE_BYTES;
            TreeHistory::default()
        })
    }

    /// Adds the writes of the newest commit.
    pub(super) fn add_writes(&mut self, writes: &Footprint, commit: Commits) {
        self.summary.writes.push(commit);
        for (target, span) in writes.spans() {
            let tree = self.tree(target);
            let mut added = tree.summary.writes.push(commit);
            added += match span {
                Span::Key(key) => ENTRY_BYTES + key.len() + tree.writes.entry(key.into()).or_default().push(commit),
                Span::Range(..) => tree.whole_writes.push(commit),
            };
            self.bytes += added;
        }
    }

    /// Adds the reads of a committed transaction with its position.
    pub(super) fn add_reads(&mut self, reads: &Footprint, position: Lsn) {
        self.summary.read = self.summary.read.max(position);
        for (target, span) in reads.spans() {
            let tree = self.tree(target);
            let before = tree.reads.bytes();
            tree.summary.read = tree.summary.read.max(position);
            tree.reads.raise(span, position);
            let after = tree.reads.bytes();
            self.bytes = self.bytes + after - before;
        }
    }

    /// Lets the accesses to `old` count for all keys of `new`. If `new` has writes on record, it has held the rows all along, and
    /// so knows their writers already.
    pub(super) fn transfer(&mut self, old: Target, new: Target) {
        let Some(known) = self.trees.get(&old) else { return };
        let position = known.summary.read;
        let writes = known.summary.writes.0.clone();
        let tree = self.tree(new);
        let before = tree.reads.bytes();
        if position > Lsn::ZERO {
            tree.summary.read = tree.summary.read.max(position);
            tree.reads.raise(Span::ALL, position);
        }
        let mut after = tree.reads.bytes();
        if tree.summary.writes.0.is_empty() {
            for commit in writes {
                after += tree.summary.writes.push(commit) + tree.whole_writes.push(commit);
            }
        }
        self.bytes = self.bytes + after - before;
    }

    /// Treats the readers of a dropped tree as having read everything. Another table, such as a new partition, may get the rows
    /// that they have looked for.
    pub(super) fn widen_reads(&mut self, target: Target) {
        if let Some(tree) = self.trees.get(&target) {
            self.read_all = self.read_all.max(tree.summary.read);
        }
    }

    /// The commits after `lsn` that have, or may have, written to a span.
    pub(super) fn writes_after(&self, target: Target, span: Span<'_>, lsn: Lsn) -> Option<Commits> {
        if lsn < self.trees_floor {
            return self.summary.writes.after(lsn);
        }
        let tree = self.trees.get(&target)?;
        if lsn >= self.keys_floor && span != Span::ALL {
            let mut lists = tree.writes.range::<[u8], _>(span.bounds()).map(|(_, list)| list);
            let examined = lists.by_ref().take(RANGE_LIMIT_KEYS).chain([&tree.whole_writes]);
            let found = examined.filter_map(|list| list.after(lsn)).reduce(Commits::merge);
            if lists.next().is_none() {
                return found;
            }
        }
        tree.summary.writes.after(lsn)
    }

    /// Whether a transaction with at least this position has, or may have, read from a span.
    pub(super) fn has_reader(&self, target: Target, span: Span<'_>, position: Lsn) -> bool {
        if position <= self.trees_floor.max(self.read_all) {
            return self.summary.read >= position;
        }
        self.trees.get(&target).is_some_and(|tree| {
            tree.summary.read >= position && (position <= self.keys_floor || tree.reads.reaches(span, position))
        })
    }

    /// Whether the memory has doubled since the last sweep.
    pub(super) fn needs_sweep(&self) -> bool {
        self.bytes > SWEEP_FROM_BYTES.max(2 * self.swept_bytes)
    }

    /// Drops the records up to the oldest snapshot, and then the oldest ones beyond half of the limit.
    pub(super) fn sweep(&mut self, oldest_snapshot: Lsn) {
        let newest = self.summary.writes.0.last().map_or(Lsn::ZERO, |commits| commits.last).max(self.summary.read);
        let halfway = |floor: Lsn| floor.advance(newest.0.saturating_sub(floor.0).div_ceil(2));
        self.trees_floor = self.trees_floor.max(oldest_snapshot);
        loop {
            self.keys_floor = self.keys_floor.max(self.trees_floor);
            let (trees_bytes, keys_bytes) = self.forget();
            self.bytes = trees_bytes + keys_bytes;
            if self.bytes <= LIMIT_BYTES / 2 {
                self.swept_bytes = self.bytes;
                return;
            }
            let floor = if keys_bytes > trees_bytes { &mut self.keys_floor } else { &mut self.trees_floor };
            *floor = halfway(*floor);
        }
    }

    /// Discards the records up to `trees_floor` and `keys_floor`. Returns the bytes used by the remaining per-tree
    /// records and per-key records.
    fn forget(&mut self) -> (usize, usize) {
        let trees_floor = self.trees_floor;
        let keys_floor = self.keys_floor;
        self.trees.retain(|_, tree| tree.summary.writes.forget(trees_floor) || tree.summary.read > trees_floor);
        let mut trees_bytes = 0;
        let mut keys_bytes = 0;
        for tree in self.trees.values_mut() {
            tree.reads.forget(keys_floor);
            tree.whole_writes.forget(keys_floor);
            tree.writes.retain(|_, list| list.forget(keys_floor));
            trees_bytes += TREE_BYTES + tree.summary.writes.bytes();
            keys_bytes += tree.reads.bytes() + tree.whole_writes.bytes();
            keys_bytes += tree.writes.iter().map(|(key, list)| ENTRY_BYTES + key.len() + list.bytes()).sum::<usize>();
        }
        (trees_bytes, keys_bytes)
    }
}
