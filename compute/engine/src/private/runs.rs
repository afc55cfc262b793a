//! [`Runs`]: the segments of the overlay that are on local disk, oldest first.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_storage::TreeId;
use alluvium_storage::spill::{Merge, Run, RunWriter, SpillError, SpillSpace};
use bytes::Bytes;

use crate::writes::{Write, spill_failed, spilled_key};

/// A sequence number that orders the statements and savepoints of a transaction.
pub(crate) type Sequence = u64;

/// The number of runs of one size that are merged into one. A lookup then searches few runs, and a write is rewritten
/// only once each time the size grows by this factor.
const MERGE_RUNS: usize = 8;

/// One segment of a transaction's uncommitted writes on disk.
pub(crate) struct SpilledRun {
    start: Sequence,
    run: Arc<Run>,
    /// The trees that have writes in this run, each with its greatest key.
    trees: BTreeMap<TreeId, Vec<u8>>,
    /// The number of times that the run's writes have been merged.
    level: u32,
}

impl SpilledRun {
    /// Writes at most `count` entries, which ascend by tree and key; `None` if there are none.
    pub(crate) fn write<'w>(
        start: Sequence,
        count: usize,
        entries: impl Iterator<Item = (TreeId, &'w [u8], &'w Write)>,
        space: &Arc<SpillSpace>,
    ) -> Result<Option<Self>> {
        let mut entries = entries.peekable();
        if entries.peek().is_none() {
            return Ok(None);
        }
        let mut run = RunWriter::new(space, Some(count as u64)).map_err(spill_failed)?;
        let mut trees = BTreeMap::new();
        while let Some((tree, key, write)) = entries.next() {
            if entries.peek().is_none_or(|(next, ..)| *next != tree) {
                trees.insert(tree, key.to_vec());
            }
            run.push(&spilled_key(tree, key), write.value().map(|value| &**value)).map_err(spill_failed)?;
        }
        Ok(Some(Self { start, run: Arc::new(run.finish().map_err(spill_failed)?), trees, level: 0 }))
    }

    fn has(&self, starts: &Range<Sequence>, tree: TreeId) -> bool {
        starts.contains(&self.start) && self.trees.contains_key(&tree)
    }
}

/// The segments of a transaction's uncommitted writes that are on local disk, oldest first.
#[derive(Default)]
pub(crate) struct Runs(Vec<SpilledRun>);

impl Runs {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds runs that are all newer.
    pub(crate) fn extend(&mut self, newer: Vec<SpilledRun>) {
        self.0.extend(newer);
    }

    /// Whether all writes to a tree are below a key.
    pub(crate) fn end_before(&self, tree: TreeId, key: &[u8]) -> bool {
        self.0.iter().filter_map(|run| run.trees.get(&tree)).all(|last| last.as_slice() < key)
    }

    /// Appends ascending rows, which are above all writes to their tree, to a run that starts at `since` or later. False if no such
    /// run ends with that tree and is without readers.
    pub(crate) fn append(&mut self, since: Sequence, tree: TreeId, rows: &[(&[u8], Bytes)]) -> Result<bool> {
        let Some((last_key, _)) = rows.last() else { return Ok(true) };
        for spilled in self.0.iter_mut().rev().take_while(|spilled| spilled.start >= since) {
            if spilled.trees.last_key_value().is_some_and(|(last, _)| *last == tree)
                && let Some(run) = Arc::get_mut(&mut spilled.run)
            {
                let mut name = spilled_key(tree, &[]);
                let prefix_bytes = name.len();
                let write = |writer: &mut RunWriter| {
                    rows.iter().try_for_each(|(key, value)| {
                        name.truncate(prefix_bytes);
                        name.extend_from_slice(key);
                        writer.push(&name, Some(&value[..]))
                    })
                };
                run.append(write).map_err(spill_failed)?;
                spilled.trees.insert(tree, last_key.to_vec());
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Drops the runs that start at a position or later.
    pub(crate) fn drop_from(&mut self, position: Sequence) {
        self.0.truncate(self.0.partition_point(|run| run.start < position));
    }

    /// Forgets the writes to temporary trees.
    pub(crate) fn forget_temporary(&mut self) {
        self.0.retain_mut(|run| {
            run.trees.retain(|tree, _| !tree.is_temporary());
            !run.trees.is_empty()
        });
    }

    /// The trees that have writes here, some of them several times.
    pub(crate) fn trees(&self) -> impl Iterator<Item = TreeId> {
        self.0.iter().flat_map(|run| run.trees.keys()).copied()
    }

    /// Returns the newest write to a key among the runs that start within `starts`.
    pub(crate) fn get(&self, starts: Range<Sequence>, tree: TreeId, key: &[u8]) -> Result<Option<Write>> {
        let mut spilled = None;
        for SpilledRun { run, .. } in self.0.iter().rev().filter(|run| run.has(&starts, tree)) {
            let spilled = spilled.get_or_insert_with(|| spilled_key(tree, key));
            if let Some(value) = run.get(spilled).map_err(spill_failed)? {
                return Ok(Some(value.map_or(Write::Delete, |value| Write::Put(value.into()))));
            }
        }
        Ok(None)
    }

    /// Returns the runs that start within `starts` and have writes to a tree, oldest first.
    pub(crate) fn of_tree(&self, starts: Range<Sequence>, tree: TreeId) -> Vec<Arc<Run>> {
        self.0.iter().filter(|run| run.has(&starts, tree)).map(|run| run.run.clone()).collect()
    }

    /// Merges runs where there are many. `separated` is given the starts of two runs, and returns whether they must
    /// stay apart.
    pub(crate) fn compact(
        &mut self,
        separated: impl Fn(Sequence, Sequence) -> bool,
        space: &Arc<SpillSpace>,
    ) -> Result<()> {
        let mut end = self.0.len();
        while let Some(first) = end.checked_sub(MERGE_RUNS) {
            let runs = &self.0[first..end];
            // Levels fall from old to new, except where a statement or savepoint once kept runs apart.
            let level = runs.iter().map(|run| run.level).max().unwrap_or(0);
            let ripe = runs.iter().all(|run| run.level == level) || runs[0].level < level;
            if !ripe || separated(runs[0].start, runs[MERGE_RUNS - 1].start) {
                end -= 1;
                continue;
            }
            let run = Arc::new(merged(runs, space).map_err(spill_failed)?);
            let mut trees = BTreeMap::<TreeId, Vec<u8>>::new();
            for (tree, last) in runs.iter().flat_map(|run| &run.trees) {
                if trees.get(tree).is_none_or(|known| known < last) {
                    trees.insert(*tree, last.clone());
                }
            }
            self.0[first] = SpilledRun { start: runs[0].start, run, trees, level: level + 1 };
            self.0.drain(first + 1..end);
            end = first + 1;
        }
        Ok(())
    }
}

/// Merges `runs`, given oldest first, into one run with the newest write to each key.
fn merged(runs: &[SpilledRun], space: &Arc<SpillSpace>) -> Result<Run, SpillError> {
    let mut merge = Merge::of_runs(runs.iter().rev().map(|run| &run.run))?;
    let mut writer = RunWriter::new(space, Some(runs.iter().map(|run| run.run.entries()).sum()))?;
    while let Some((key, value)) = merge.entry() {
        writer.push(key, value)?;
        merge.advance_key()?;
    }
    writer.finish()
}
