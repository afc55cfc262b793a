//! [`Overlay`]: a transaction's own writes until it commits.
//!
//! One sequence numbers the beginnings of statements and the savepoints. The writes form a stack of segments, each labelled with the
//! sequence number at its start. A newer segment hides an older one. The newest segments are maps in memory ([`Layer`]); those that
//! no longer fitted are runs on local disk.
//!
//! ```text
//!   run 1 │ run 4 │ layer 7 ┃ layer 12 ┃ layer 15       writes go to the last one
//!                       cursor 9    UPDATE 15
//! ```
//!
//! No segment spans the beginning of an open statement. A statement therefore reads whole segments, those that start before it, and
//! their contents do not change while it is open: its scans share the maps (`Arc`) without a lock or a copy. Discarding it drops the
//! other segments. When it ends, the layers on either side of it merge.
//!
//! A layer may span savepoints, since a transaction can have thousands and each layer costs a lookup. It then has an undo log. A run
//! spans none: a layer is cut at its savepoints when it is written out.
//!
//! A load in key order bypasses the layers: its batches are appended to a run. They hide no other write, so their place among the
//! segments of their statement does not matter.
//!
//! The newest layer puts off sorting the writes of a large statement until the next boundary, because no scan reads them before.
//!
//! An open scan keeps the maps that it reads in memory even after they have been written out.

mod layer;
pub(crate) mod reservations;
#[cfg(test)]
mod tests;
mod unsorted;

use std::ops::Range;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{LockedRow, SavepointId, StatementId};
use alluvium_storage::spill::SpillSpace;
use alluvium_storage::{PageNo, TreeId};
use bytes::Bytes;
use hashbrown::HashMap;
use smallvec::SmallVec;

use self::layer::Layer;
pub(crate) use self::layer::entry_bytes;
use super::runs::{Runs, Sequence, SpilledRun};
use super::spilling::{Charge, Spilling};
use crate::sync::striped::LocalArc;
use crate::writes::{TreeWrites, Write, Writes, spilled_key};

/// A range that includes the start of every segment.
const ALL: Range<Sequence> = 0..Sequence::MAX;

/// A tree that exists only here. For each key written by a statement nested in another writer, it holds the greatest id of such
/// statements. As ordinary writes, its entries are spilled and rolled back with the rows.
const NESTED_WRITERS: TreeId = TreeId(PageNo(u64::MAX - 1));

/// The size of the in-memory layers from which a bulk load bypasses them.
const LOAD_BYTES: usize = 16 << 20;
/// The keys and values of the smallest batch that counts as part of a load.
const LOAD_BATCH_BYTES: usize = 256 << 10;

/// A transaction's uncommitted writes.
pub(crate) struct Overlay {
    /// The number of the newest statement or savepoint.
    sequence: Sequence,
    /// Open statements, ascending.
    statements: SmallVec<Sequence, 2>,
    /// The positions of the open savepoints, in ascending order.
    savepoints: Vec<Sequence>,
    /// The segments on disk. They are older than all in-memory layers.
    runs: Runs,
    /// The spill space of the runs. It is set when the first run is written.
    space: Option<Arc<SpillSpace>>,
    /// The segments in memory, oldest first.
    layers: SmallVec<Layer, 2>,
    /// The emptied map of a merged layer, which saves the next statement an allocation.
    spare: HashMap<TreeId, Arc<TreeWrites>>,
    /// Memory of all layers.
    bytes: usize,
    charge: Charge,
}

/// Statements and savepoints.
impl Overlay {
    pub(crate) fn new(spilling: LocalArc<Spilling>) -> Self {
        Self {
            sequence: 0,
            statements: SmallVec::new(),
            savepoints: Vec::new(),
            runs: Runs::default(),
            space: None,
            layers: SmallVec::new(),
            spare: HashMap::new(),
            bytes: 0,
            charge: Charge::new(spilling),
        }
    }

    /// The present position: statements that begin from now on have greater ids.
    pub(crate) fn sequence(&self) -> Sequence {
        self.sequence
    }

    pub(crate) fn begin_statement(&mut self) -> StatementId {
        self.sort_newest_layer();
        self.sequence += 1;
        self.statements.push(self.sequence);
        StatementId(self.sequence)
    }

    /// Ends a statement and keeps its writes.
    pub(crate) fn end_statement(&mut self, id: StatementId) {
        if let Some(position) = self.statements.iter().rposition(|open| *open == id.0) {
            self.statements.remove(position);
        }
        self.sort_newest_layer();
        if self.layers.len() > 1 {
            self.merge_layers();
        }
    }

    /// Marks a point to return to.
    pub(crate) fn savepoint(&mut self) -> SavepointId {
        self.sort_newest_layer();
        self.sequence += 1;
        self.savepoints.push(self.sequence);
        SavepointId(self.sequence)
    }

    /// Undoes all writes since `position`, which is a savepoint or the start of an open statement. A savepoint remains
    /// valid, whereas a statement is ended.
    pub(crate) fn rollback_to(&mut self, position: Sequence) {
        self.statements.truncate(self.statements.partition_point(|open| *open < position));
        self.savepoints.truncate(self.savepoints.partition_point(|savepoint| *savepoint <= position));
        self.runs.drop_from(position);
        self.layers.retain(|layer| layer.start() < position);
        if let Some(layer) = self.layers.last_mut() {
            layer.sort();
            layer.undo_from(position);
        }
        self.count_bytes();
    }

    /// Forgets a savepoint and those after it.
    pub(crate) fn release(&mut self, id: SavepointId) {
        self.savepoints.truncate(self.savepoints.partition_point(|savepoint| *savepoint < id.0));
        let newest = self.savepoints.last().copied().unwrap_or(0);
        self.layers.iter_mut().filter(|layer| layer.start() >= newest).for_each(Layer::forget_undo);
        self.count_bytes();
    }

    #[inline]
    fn sort_newest_layer(&mut self) {
        if self.layers.last_mut().is_some_and(Layer::sort) {
            self.count_bytes();
        }
    }

    /// Merges the neighbouring layers that no open statement separates.
    fn merge_layers(&mut self) {
        self.sort_newest_layer();
        for upper in (1..self.layers.len()).rev() {
            let older = self.layers[upper - 1].start();
            let newer = self.layers[upper].start();
            if !separates(&self.statements, older, newer) {
                let layer = self.layers.remove(upper);
                self.spare = self.layers[upper - 1].absorb(layer, separates(&self.savepoints, older, newer));
            }
        }
        self.count_bytes();
    }

    fn count_bytes(&mut self) {
        self.bytes = self.layers.iter().map(Layer::bytes).sum();
        self.charge.shrink(self.bytes);
    }

    /// True when there is nothing to commit.
    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty() && self.layers.iter().all(|layer| layer.trees().next().is_none())
    }

    /// Removes and returns all writes for the commit, ordered by tree id. No tree's writes are empty.
    pub(crate) fn take(&mut self) -> Vec<Writes> {
        let taken = self.final_writes();
        self.clear();
        taken
    }

    /// Removes and returns the writes to temporary trees. Only the commit or rollback of the remaining writes may
    /// follow.
    pub(crate) fn take_temporary(&mut self) -> Vec<Writes> {
        let mut taken = self.final_writes();
        taken.retain(|writes| writes.tree().is_temporary());
        self.layers.iter_mut().for_each(Layer::forget_temporary);
        self.runs.forget_temporary();
        taken
    }

    /// Ends all statements and savepoints, and returns the writes of each tree.
    #[inline]
    fn final_writes(&mut self) -> Vec<Writes> {
        self.statements.clear();
        self.release(SavepointId(0));
        self.merge_layers();
        let all = self.layers.iter().flat_map(Layer::trees).chain(self.runs.trees());
        let mut trees: SmallVec<TreeId, 16> = all.filter(|tree| *tree != NESTED_WRITERS).collect();
        trees.sort_unstable();
        trees.dedup();
        trees.iter().filter_map(|tree| self.tree_within(ALL, *tree)).collect()
    }

    /// Drops everything.
    pub(crate) fn clear(&mut self) {
        self.statements.clear();
        self.savepoints.clear();
        self.layers.clear();
        self.runs = Runs::default();
        self.count_bytes();
    }
}

/// Whether one of the ascending `positions` lies between two segments with these starts.
fn separates(positions: &[Sequence], older: Sequence, newer: Sequence) -> bool {
    positions.get(positions.partition_point(|position| *position <= older)).is_some_and(|position| *position <= newer)
}

/// Reading.
impl Overlay {
    /// The write to a key that a statement sees.
    #[inline]
    pub(crate) fn visible(&self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<Option<Write>> {
        self.find(0..id.0, tree, key)
    }

    /// The newest write to a key.
    #[inline]
    pub(crate) fn latest(&self, tree: TreeId, key: &[u8]) -> Result<Option<Write>> {
        self.find(ALL, tree, key)
    }

    /// Returns the origin of any writes to a key since statement `id` began. `writes` says whether that statement may
    /// write.
    #[inline]
    pub(crate) fn written_since(
        &self,
        id: StatementId,
        writes: bool,
        tree: TreeId,
        key: &[u8],
    ) -> Result<Option<LockedRow>> {
        if self.find(id.0..ALL.end, tree, key)?.is_none() {
            return Ok(None);
        }
        let is_own = writes && self.nested_writer(&spilled_key(tree, key))? <= id.0;
        Ok(Some(if is_own { LockedRow::WrittenByThisStatement } else { LockedRow::WrittenByLaterStatement }))
    }

    /// Returns the highest ID of a nested statement that wrote a key, as recorded in [`NESTED_WRITERS`], or 0 if there
    /// is none.
    fn nested_writer(&self, name: &[u8]) -> Result<Sequence> {
        let Some(Write::Put(id)) = self.latest(NESTED_WRITERS, name)? else { return Ok(0) };
        Ok(Sequence::from_be_bytes(id[..].try_into().expect("an id was stored")))
    }

    /// Returns the newest write to a key among the segments that start within `starts`.
    #[inline]
    fn find(&self, starts: Range<Sequence>, tree: TreeId, key: &[u8]) -> Result<Option<Write>> {
        let mut layers = self.layers.iter().rev().filter(|layer| starts.contains(&layer.start()));
        if let Some(write) = layers.find_map(|layer| layer.get(tree, key)) {
            return Ok(Some(write.clone()));
        }
        if self.runs.is_empty() { Ok(None) } else { self.runs.get(starts, tree, key) }
    }

    /// The writes to a tree that a statement sees.
    pub(crate) fn tree(&self, id: StatementId, tree: TreeId) -> Option<Writes> {
        self.tree_within(0..id.0, tree)
    }

    /// An upper bound of the keys that were written to a tree.
    pub(crate) fn max_entries(&self, tree: TreeId) -> u64 {
        let in_memory = self.layers.iter().map(|layer| layer.max_entries(tree) as u64);
        in_memory.chain(self.runs.of_tree(ALL, tree).iter().map(|run| run.entries())).sum()
    }

    fn tree_within(&self, starts: Range<Sequence>, tree: TreeId) -> Option<Writes> {
        let layers = self.layers.iter().rev().filter(|layer| starts.contains(&layer.start()));
        Writes::new(tree, layers.filter_map(|layer| layer.tree(tree).cloned()), self.runs.of_tree(starts.clone(), tree))
    }

    /// True when anything was written to a tree.
    pub(crate) fn has_written_to(&self, tree: TreeId) -> bool {
        self.layers.iter().any(|layer| layer.last_key(tree).is_some())
            || self.runs.trees().any(|spilled| spilled == tree)
    }

    /// True when nothing was written to a tree from this key on.
    pub(crate) fn ends_before(&self, tree: TreeId, key: &[u8]) -> bool {
        let mut last_keys = self.layers.iter().filter_map(|layer| layer.last_key(tree));
        last_keys.all(|last| last < key) && self.runs.end_before(tree, key)
    }
}

/// Writing.
impl Overlay {
    /// Writes a key. Moves writes to disk when they exceed their memory; 54000 where that is not possible.
    pub(crate) fn write(&mut self, tree: TreeId, key: &[u8], write: Write) -> Result<()> {
        self.write_all(tree, std::iter::once((key, write)))
    }

    /// Writes many rows of one tree. The rows of a watched tree stay in memory while they fit, because its watchers can
    /// read them only there.
    pub(crate) fn put_all(
        &mut self,
        tree: TreeId,
        mut rows: Vec<(&[u8], Bytes)>,
        is_watched: impl FnOnce() -> bool,
    ) -> Result<()> {
        let space = if self.continues_load(tree, &rows) && !is_watched() { self.space() } else { None };
        let Some(space) = space else {
            if !self.runs.is_empty() {
                copy_values(&mut rows);
            }
            return self.write_all(tree, rows.into_iter().map(|(key, value)| (key, Write::Put(value))));
        };
        if !self.runs.append(self.newest_boundary(), tree, &rows)? {
            self.spill(&space)?;
            let writes: Vec<_> = rows.into_iter().map(|(key, value)| (key, Write::Put(value))).collect();
            let entries = writes.iter().map(|(key, write)| (tree, *key, write));
            let run = SpilledRun::write(self.sequence, writes.len(), entries, &space)?;
            self.runs.extend(run.into_iter().collect());
        }
        Ok(())
    }

    /// Returns whether `rows` continue a bulk load. They must be a large batch of a large transaction, in ascending
    /// order, and above all keys written to the tree so far.
    fn continues_load(&self, tree: TreeId, rows: &[(&[u8], Bytes)]) -> bool {
        (self.bytes >= LOAD_BYTES || !self.runs.is_empty())
            && !tree.is_temporary()
            && rows.iter().map(|(key, value)| key.len() + value.len()).sum::<usize>() >= LOAD_BATCH_BYTES
            && self.ends_before(tree, rows[0].0)
            && rows.is_sorted_by(|before, row| before.0 < row.0)
    }

    fn write_all<'k>(&mut self, tree: TreeId, rows: impl Iterator<Item = (&'k [u8], Write)>) -> Result<()> {
        for (key, write) in rows {
            let added = entry_bytes(key, Some(&write));
            if !self.charge.covers(self.bytes + added) {
                self.make_room(added)?;
            }
            let replaced = self.writable_layer().insert(tree, key, write);
            self.bytes = self.bytes + added - replaced;
        }
        Ok(())
    }

    /// Notes for [`Overlay::written_since`] that a statement writes a key while an older one that may write is open.
    #[cold]
    pub(crate) fn note_nested_write(&mut self, id: StatementId, tree: TreeId, key: &[u8]) -> Result<()> {
        let name = spilled_key(tree, key);
        if self.nested_writer(&name)? >= id.0 {
            return Ok(());
        }
        self.write(NESTED_WRITERS, &name, Write::Put(Bytes::copy_from_slice(&id.0.to_be_bytes())))
    }

    /// The newest open statement or savepoint.
    #[inline]
    fn newest_boundary(&self) -> Sequence {
        self.statements.last().max(self.savepoints.last()).copied().unwrap_or(0)
    }

    /// The newest layer, which starts after all open statements and savepoints.
    #[inline]
    fn writable_layer(&mut self) -> &mut Layer {
        let newest = self.newest_boundary();
        if self.layers.last().is_none_or(|layer| layer.start() < newest) {
            self.layers.push(Layer::new(self.sequence, std::mem::take(&mut self.spare)));
        }
        self.layers.last_mut().expect("there is one now")
    }

    #[cold]
    fn make_room(&mut self, added: usize) -> Result<()> {
        if self.charge.grow(self.bytes + added) {
            return Ok(());
        }
        let Some(space) = self.space() else { return Err(self.charge.spilling().too_large()) };
        self.spill(&space)?;
        // One write may be longer than the memory of all.
        self.charge.force(added);
        Ok(())
    }

    /// Returns the transaction's spill space, or `None` on a compute without a spill directory.
    fn space(&mut self) -> Option<Arc<SpillSpace>> {
        self.space = self.space.take().or_else(|| self.charge.spilling().new_space());
        self.space.clone()
    }

    /// Moves all in-memory writes to sorted runs on disk.
    fn spill(&mut self, space: &Arc<SpillSpace>) -> Result<()> {
        self.sort_newest_layer();
        let statements = &self.statements;
        let savepoints = &self.savepoints;
        let separated = |older, newer| separates(statements, older, newer) || separates(savepoints, older, newer);
        self.runs.compact(separated, space)?;
        // After a failure the layers are still complete.
        let mut written = Vec::new();
        for layer in &self.layers {
            written.extend(layer.write_runs(savepoints, space)?);
        }
        self.runs.extend(written);
        self.layers.clear();
        self.count_bytes();
        Ok(())
    }
}

/// Gives values a buffer of their own. The caller's may also hold another tree's rows, which have gone to disk and are not counted.
fn copy_values(rows: &mut [(&[u8], Bytes)]) {
    let values: Vec<&[u8]> = rows.iter().map(|(_, value)| &value[..]).collect();
    let mut buffer = Bytes::from(values.concat());
    for (_, value) in rows {
        *value = buffer.split_to(value.len());
    }
}

impl Spilling {
    /// Returns the error for a transaction that exceeds its memory and cannot spill to disk.
    #[cold]
    fn too_large(&self) -> SqlError {
        SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, "transaction is too large")
            .with_detail(format!("Its uncommitted writes would exceed {} bytes.", self.limit_bytes()))
            .with_hint("Split it into several transactions, or create and load the table in one transaction.")
    }
}
