//! [`WriteHistory`]: the writes of recent serializable commits, in log order.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use alluvium_storage::{Lsn, TreeId};
use parking_lot::Mutex;

use super::ReadSet;
use crate::sequencer::Commit;
use crate::transaction::TreeWrites;

/// Memory of the writes that are known by key.
const LIMIT_BYTES: usize = 64 << 20;
/// The cost of an entry besides its writes: mostly the first node of their map.
const ENTRY_BYTES: usize = 640;
/// Entries added between two searches for the oldest snapshot.
const TRIM_EVERY: usize = 256;
/// Trees whose last forgotten write is remembered.
const SUMMARY_TREES: usize = 8192;

/// The writes of one commit to one tree.
#[derive(Clone)]
struct Entry {
    lsn: Lsn,
    tree: TreeId,
    /// `None`: any key. The writes were on disk, or the tree was created or dropped.
    writes: Option<Arc<TreeWrites>>,
    bytes: usize,
}

/// See the module. Nothing is dropped without a trace: an entry becomes part of the summary, and the summary part of the floor.
pub(crate) struct WriteHistory(Mutex<State>);

struct State {
    entries: VecDeque<Entry>,
    bytes: usize,
    added: usize,
    /// The last write to each tree that has left `entries`.
    summary: BTreeMap<TreeId, Lsn>,
    /// Any tree may have been written up to here.
    floor: Lsn,
}

impl WriteHistory {
    /// A history that knows nothing about commits up to `start`.
    pub(crate) fn new(start: Lsn) -> Self {
        Self(Mutex::new(State { entries: VecDeque::new(), bytes: 0, added: 0, summary: BTreeMap::new(), floor: start }))
    }

    /// Adds a commit. Called by the sequencer's holder.
    pub(crate) fn record(&self, commit: &Commit, lsn: Lsn) {
        let written = commit.trees.iter().map(|tree| (tree.tree, tree.writes.shared(), tree.bytes));
        let replaced = commit.dropped.iter().chain(&commit.attached).map(|tree| (*tree, None, 0));
        let mut state = self.0.lock();
        for (tree, writes, bytes) in written.chain(replaced) {
            let bytes = ENTRY_BYTES + bytes;
            state.entries.push_back(Entry { lsn, tree, writes, bytes });
            state.bytes += bytes;
            state.added += 1;
        }
    }

    /// Summarizes the entries that every snapshot shows, and the oldest ones beyond the limit. Called after each serializable commit.
    pub(crate) fn trim(&self, oldest_snapshot: impl FnOnce() -> Lsn) {
        {
            let mut state = self.0.lock();
            if state.added < TRIM_EVERY && state.bytes <= LIMIT_BYTES {
                return;
            }
            state.added = 0;
        }
        let oldest = oldest_snapshot();
        // Freed after the lock, which the sequencer's holder may be waiting for.
        let mut removed = Vec::new();
        let state = &mut *self.0.lock();
        while (state.bytes > LIMIT_BYTES || state.entries.front().is_some_and(|entry| entry.lsn <= oldest))
            && let Some(entry) = state.entries.pop_front()
        {
            state.bytes -= entry.bytes;
            state.summary.insert(entry.tree, entry.lsn);
            removed.push(entry);
        }
        if state.summary.len() > SUMMARY_TREES {
            let mut lsns: Vec<Lsn> = state.summary.values().copied().collect();
            let median = *lsns.select_nth_unstable(state.summary.len() / 2).1;
            state.summary.retain(|_, lsn| *lsn > median);
            state.floor = state.floor.max(median);
        }
    }

    /// The LSN up to which no commit after `after` has written to `reads`; `None` if one has, or may have.
    pub(super) fn validate(&self, reads: &ReadSet, after: Lsn) -> Option<Lsn> {
        let entries: Vec<Entry> = {
            let state = self.0.lock();
            let is_summarized = |tree| state.floor > after || state.summary.get(&tree).is_some_and(|lsn| *lsn > after);
            if reads.trees().any(is_summarized) {
                return None;
            }
            state.after(after).cloned().collect()
        };
        let conflicts = entries.iter().any(|entry| reads.conflicts(entry.tree, entry.writes.as_deref()));
        (!conflicts).then(|| entries.last().map_or(after, |entry| entry.lsn))
    }

    /// Whether a commit after `after` is known to have written a key.
    pub(crate) fn has_written(&self, tree: TreeId, key: &[u8], after: Lsn) -> bool {
        let wrote =
            |entry: &Entry| entry.tree == tree && entry.writes.as_ref().is_some_and(|all| all.contains_key(key));
        self.0.lock().after(after).any(wrote)
    }
}

impl State {
    fn after(&self, lsn: Lsn) -> impl Iterator<Item = &Entry> {
        self.entries.range(self.entries.partition_point(|entry| entry.lsn <= lsn)..)
    }
}

#[cfg(test)]
mod tests {
    use alluvium_storage::PageNo;

    use super::*;

    #[test]
    fn forgotten_commits_still_refuse_older_snapshots() {
        let tree = |number: usize| TreeId(PageNo(number as u64));
        let history = WriteHistory::new(Lsn(0));
        let validates = |number: usize, snapshot: usize| {
            let mut reads = ReadSet::default();
            reads.add_key(tree(number), b"a");
            history.validate(&reads, Lsn(snapshot as u64)).is_some()
        };
        let drop_trees = |numbers: std::ops::Range<usize>| {
            for number in numbers {
                history.record(&Commit { dropped: vec![tree(number)], ..Commit::default() }, Lsn(number as u64));
            }
            history.trim(|| Lsn::MAX);
            assert!(history.0.lock().entries.is_empty());
        };
        drop_trees(1..TRIM_EVERY + 1);
        assert!(!validates(5, 4) && validates(5, 5) && validates(0, 0));
        drop_trees(TRIM_EVERY + 1..SUMMARY_TREES + 2);
        assert!(history.0.lock().summary.len() <= SUMMARY_TREES / 2);
        assert!(!validates(5, 4) && !validates(0, 0) && validates(0, SUMMARY_TREES));
    }
}
