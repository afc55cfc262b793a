//! [`SessionTrees`]: the committed rows of a session's temporary trees, as a log-structured merge tree.
//!
//! The newest writes are in memory, in a map for each tree. A commit that does not fit there *flushes*: it merges its writes, all maps
//! and the newest segments into one new segment on disk. A segment stays out of a flush only if it has more than twice the entries of
//! the new one, so the number of files is logarithmic in the number of rows, however many trees there are.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, Interrupt, KeyRange};
use alluvium_storage::TreeId;
use alluvium_storage::spill::{Run, RunWriter, SpillError, SpillSpace};
use bytes::Bytes;

use super::{Registration, Size, StackCursor};
use crate::blocking::blocking;
use crate::private::overlay::entry_bytes;
use crate::private::spilling::{Charge, Spilling};
use crate::sync::striped::LocalArc;
use crate::writes::{TreeWrites, Write, Writes, spilled_key};

/// The committed rows of a session's temporary trees, stored as a log-structured merge tree.
pub(super) struct SessionTrees {
    trees: BTreeMap<TreeId, Tree>,
    /// The segments on disk, oldest first.
    segments: Vec<Segment>,
    /// The memory of all maps.
    memory_bytes: usize,
    charge: Charge,
    space: Option<Arc<SpillSpace>>,
}

struct Tree {
    _registration: Registration,
    /// The entries in memory, which are newer than all segments. They include deletions only if a segment has entries
    /// of the tree.
    memory: Arc<TreeWrites>,
    memory_bytes: usize,
}

struct Segment {
    run: Arc<Run>,
    /// The size of each tree's entries in the segment, excluding dropped trees.
    sizes: BTreeMap<TreeId, Size>,
    /// The size of all entries in the segment.
    bytes: u64,
}

impl Segment {
    /// The size that remains in use without some trees.
    fn without(&self, dropped: &BTreeSet<TreeId>) -> Size {
        let kept = self.sizes.iter().filter(|(tree, _)| !dropped.contains(*tree));
        kept.fold(Size::default(), |sum, (_, size)| sum + *size)
    }

    /// Returns whether the segment consists mostly of dropped trees, whose space a few live entries keep occupied.
    fn is_mostly_garbage(&self, dropped: &BTreeSet<TreeId>) -> bool {
        (1..self.bytes / 2).contains(&self.without(dropped).bytes)
    }
}

/// The changes of one commit.
pub(super) struct Batch {
    /// The writes to each tree, excluding dropped trees.
    pub(super) writes: BTreeMap<TreeId, Writes>,
    /// An upper bound on the number of writes.
    pub(super) entries: u64,
    pub(super) dropped: BTreeSet<TreeId>,
}

/// A new segment that replaces one commit's changes, all in-memory rows, and the segments from `first` onward.
pub(super) struct Flush {
    first: usize,
    segment: Segment,
}

impl SessionTrees {
    pub(super) fn new(spilling: &Arc<Spilling>) -> Self {
        let charge = Charge::new(LocalArc::new(spilling.clone()));
        let space = spilling.new_space();
        Self { trees: BTreeMap::new(), segments: Vec::new(), memory_bytes: 0, charge, space }
    }

    pub(super) fn get(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        if let Some(write) = self.trees.get(&tree).and_then(|found| found.memory.get(key)) {
            return Ok(write.value().cloned());
        }
        for run in runs_of(&self.segments, tree).rev() {
            if let Some(value) = run.get(&spilled_key(tree, key)).map_err(failed)? {
                return Ok(value.map(Bytes::from));
            }
        }
        Ok(None)
    }

    /// The entries of a tree in memory, and in the segments from `first` on.
    pub(super) fn rows(&self, tree: TreeId, first: usize) -> Option<Writes> {
        let memory = self.trees.get(&tree).map(|found| found.memory.clone());
        Writes::new(tree, memory.into_iter(), runs_of(&self.segments[first..], tree).cloned().collect())
    }

    /// The estimated size of a tree. A row counts once for each place that has a version of it.
    pub(super) fn size(&self, tree: TreeId) -> Size {
        let Some(Tree { memory, memory_bytes, .. }) = self.trees.get(&tree) else { return Size::default() };
        let overhead_bytes = memory.len() * entry_bytes(&[], None);
        let in_memory = Size { entries: memory.len() as u64, bytes: (memory_bytes - overhead_bytes) as u64 };
        self.segments.iter().filter_map(|segment| segment.sizes.get(&tree)).fold(in_memory, |sum, size| sum + *size)
    }

    /// Does all that can fail in a commit, and changes no row. `None`: the batch has room in memory.
    pub(super) fn prepare(&mut self, batch: &Batch, interrupt: &Arc<Interrupt>) -> Result<Option<Flush>> {
        if !self.reserve_memory(batch) {
            return blocking(|| self.flush(batch, interrupt)).map(Some);
        }
        let gains = |segment: &Segment| {
            batch.dropped.iter().any(|tree| segment.sizes.contains_key(tree))
                && segment.is_mostly_garbage(&batch.dropped)
        };
        if !self.segments.iter().any(gains) {
            return Ok(None);
        }
        match blocking(|| self.flush(batch, interrupt)) {
            // A full disk must not keep tables from being dropped. The next flush collects the garbage.
            Err(error) if error.state() == SqlState::DISK_FULL => Ok(None),
            flush => flush.map(Some),
        }
    }

    fn reserve_memory(&mut self, batch: &Batch) -> bool {
        let dropped = batch.dropped.iter().filter_map(|tree| self.trees.get(tree));
        let mut bytes = self.memory_bytes - dropped.map(|tree| tree.memory_bytes).sum::<usize>();
        for writes in batch.writes.values() {
            let Some(map) = writes.in_memory() else { return false };
            bytes += map.iter().map(|(key, write)| entry_bytes(key, Some(write))).sum::<usize>();
        }
        self.charge.covers(bytes) || self.charge.grow(bytes)
    }

    /// The first segment that a flush merges, and an upper bound of the entries that it writes.
    fn plan_flush(&self, batch: &Batch) -> (usize, u64) {
        let mut entries = batch.entries + self.trees.values().map(|tree| tree.memory.len() as u64).sum::<u64>();
        let garbage = self.segments.iter().position(|segment| segment.is_mostly_garbage(&batch.dropped));
        for (at, segment) in self.segments.iter().enumerate().rev() {
            let kept = segment.without(&batch.dropped).entries;
            if kept > 2 * entries && garbage.is_none_or(|garbage| at < garbage) {
                return (at + 1, entries);
            }
            entries += kept;
        }
        (0, entries)
    }

    fn flush(&self, batch: &Batch, interrupt: &Arc<Interrupt>) -> Result<Flush> {
        let space = self.space.as_ref().ok_or_else(|| full("The compute has no directory for temporary files."))?;
        let (first, entries) = self.plan_flush(batch);
        let mut run = RunWriter::new(space, Some(entries.max(1))).map_err(failed)?;
        let trees: BTreeSet<TreeId> = self.trees.keys().chain(batch.writes.keys()).copied().collect();
        let mut sizes = BTreeMap::new();
        for &tree in trees.difference(&batch.dropped) {
            let keeps_deletions = runs_of(&self.segments[..first], tree).next().is_some();
            let committed = self.rows(tree, first);
            let stack = [batch.writes.get(&tree), committed.as_ref()];
            let mut cursor = StackCursor::new(stack, &KeyRange::ALL, Direction::Forward, interrupt.clone())?;
            let mut size = Size::default();
            while let Some((key, write)) = cursor.pop()? {
                if keeps_deletions || write != Write::Delete {
                    run.push(&spilled_key(tree, &key), write.value().map(|value| &value[..])).map_err(failed)?;
                    size = size + Size::of(&key, write.value());
                }
            }
            if size.entries > 0 {
                sizes.insert(tree, size);
            }
        }
        let bytes = sizes.values().map(|size| size.bytes).sum();
        Ok(Flush { first, segment: Segment { run: Arc::new(run.finish().map_err(failed)?), sizes, bytes } })
    }

    /// Applies a batch, with the result of [`SessionTrees::prepare`].
    pub(super) fn install(&mut self, created: impl Iterator<Item = Registration>, batch: &Batch, flush: Option<Flush>) {
        for new in created {
            self.trees.insert(new.tree, Tree { _registration: new, memory: Arc::default(), memory_bytes: 0 });
        }
        for tree in &batch.dropped {
            self.memory_bytes -= self.trees.remove(tree).map_or(0, |gone| gone.memory_bytes);
            self.segments.iter_mut().for_each(|segment| _ = segment.sizes.remove(tree));
        }
        if let Some(Flush { first, segment }) = flush {
            self.segments.truncate(first);
            self.segments.push(segment);
            self.trees.values_mut().for_each(|tree| (tree.memory, tree.memory_bytes) = (Arc::default(), 0));
            self.memory_bytes = 0;
        } else {
            batch.writes.values().for_each(|writes| self.write_to_memory(writes));
        }
        self.segments.retain(|segment| !segment.sizes.is_empty());
    }

    fn write_to_memory(&mut self, writes: &Writes) {
        let keeps_deletions = runs_of(&self.segments, writes.tree()).next().is_some();
        let tree = self.trees.get_mut(&writes.tree()).expect("a session writes only to its own temporary trees");
        self.memory_bytes -= tree.memory_bytes;
        let memory = Arc::make_mut(&mut tree.memory);
        for (key, write) in writes.in_memory().expect("other writes are flushed").iter() {
            let replaced = if keeps_deletions || *write != Write::Delete {
                tree.memory_bytes += entry_bytes(key, Some(write));
                // A copy, because the value may be a slice of a larger buffer.
                memory.insert(key, Write::of_spilled(write.value().map(|value| &value[..])))
            } else {
                memory.remove(key)
            };
            tree.memory_bytes -= replaced.map_or(0, |replaced| entry_bytes(key, Some(&replaced)));
        }
        self.memory_bytes += tree.memory_bytes;
    }

    /// Releases the reserved memory that is not in use. Called at the end of a commit, whatever its outcome.
    pub(super) fn release_unused_memory(&mut self) {
        self.charge.shrink(self.memory_bytes);
    }
}

fn runs_of(segments: &[Segment], tree: TreeId) -> impl DoubleEndedIterator<Item = &Arc<Run>> {
    segments.iter().filter(move |segment| segment.sizes.contains_key(&tree)).map(|segment| &segment.run)
}

fn full(detail: &str) -> SqlError {
    SqlError::new(SqlState::DISK_FULL, "no space left for temporary tables")
        .with_detail(detail)
        .with_hint("Drop or truncate temporary tables, or give the compute more local disk space.")
}

fn failed(error: SpillError) -> SqlError {
    if error.is_disk_full() || matches!(error, SpillError::Limit { .. }) {
        return full(&format!("The write failed: {error}."));
    }
    SqlError::of_spill(error)
}
