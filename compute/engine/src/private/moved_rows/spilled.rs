//! [`SpilledMoves`]: moves in a sorted run on local disk.
//!
//! ```text
//!   key     tree u64 · length u64 · row key · commit u64 · number u64
//!   value   the new key of a departure; none for an arrival
//! ```

use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::sync::Arc;

use alluvium_storage::spill::{Merge, Run, RunCursor, RunWriter, SpillError, SpillSpace};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use parking_lot::Mutex;

use super::{Event, Move, Position};

/// A sorted file of primary key changes, made by several commits or by one transaction. A single transaction's changes
/// are stored with commit LSN 0.
pub(super) struct SpilledMoves {
    run: Arc<Run>,
    /// Keeps the last block for the next lookup.
    cursor: Mutex<RunCursor>,
    pub(super) trees: BTreeSet<TreeId>,
    /// The numbers of the valid moves. Moves with higher numbers were rolled back.
    pub(super) numbers: Range<usize>,
    /// The newest commit; 0 until the transaction commits.
    pub(super) commit: Lsn,
    is_of_transaction: bool,
}

fn encode(tree: TreeId, key: &[u8], position: Position) -> Vec<u8> {
    let (commit, number) = position;
    let [head, tail] = [[tree.0.0, key.len() as u64], [commit.0, number as u64]].map(|pair| pair.map(u64::to_be_bytes));
    [head.as_flattened(), key, tail.as_flattened()].concat()
}

/// The part of a stored key that names the row, and the position.
fn decode(stored: &[u8]) -> Result<(&[u8], Position), SpillError> {
    let (rest, number) = stored.split_last_chunk::<8>().ok_or(SpillError::Damaged)?;
    let (row, commit) = rest.split_last_chunk::<8>().ok_or(SpillError::Damaged)?;
    Ok((row, (Lsn(u64::from_be_bytes(*commit)), u64::from_be_bytes(*number) as usize)))
}

impl SpilledMoves {
    fn new(run: Run, trees: BTreeSet<TreeId>, numbers: Range<usize>, commit: Lsn) -> Self {
        let run = Arc::new(run);
        Self { cursor: Mutex::new(run.cursor()), run, trees, numbers, commit, is_of_transaction: commit == Lsn::ZERO }
    }

    pub(super) fn write<'m>(
        moves: impl Iterator<Item = (Position, &'m Move)>,
        numbers: Range<usize>,
        space: &Arc<SpillSpace>,
    ) -> Result<Self, SpillError> {
        let mut writer = RunWriter::new(space, None)?;
        let mut events = Vec::new();
        let mut trees = BTreeSet::new();
        let mut commit = Lsn::ZERO;
        for (position, moved) in moves {
            events.push((encode(moved.tree, &moved.from, position), Some(&moved.to[..])));
            events.push((encode(moved.tree, &moved.to, position), None));
            trees.insert(moved.tree);
            commit = commit.max(position.0);
        }
        events.sort_unstable();
        events.iter().try_for_each(|(key, to)| writer.push(key, *to))?;
        Ok(Self::new(writer.finish()?, trees, numbers, commit))
    }

    /// Joins two consecutive runs of a transaction. No move of `newer` may have been rolled back.
    pub(super) fn merge(&self, newer: &Self, space: &Arc<SpillSpace>) -> Result<Self, SpillError> {
        let mut writer = RunWriter::new(space, None)?;
        let mut old = Merge::of_runs([&self.run])?;
        let mut new = Merge::of_runs([&newer.run])?;
        loop {
            let is_old = old.entry().is_some_and(|(key, _)| new.entry().is_none_or(|(other, _)| key < other));
            let source = if is_old { &mut old } else { &mut new };
            let Some((key, to)) = source.entry() else { break };
            let (_, (_, number)) = decode(key)?;
            if !is_old || number < self.numbers.end {
                writer.push(key, to)?;
            }
            source.advance()?;
        }
        Ok(Self::new(writer.finish()?, &self.trees | &newer.trees, self.numbers.start..newer.numbers.end, Lsn::ZERO))
    }

    /// Returns the first move of a row from or to `key`, at position `from` or later.
    pub(super) fn next_event(&self, tree: TreeId, key: &[u8], from: Position) -> Result<Option<Event>, SpillError> {
        if from >= (self.commit, self.numbers.end) || !self.trees.contains(&tree) {
            return Ok(None);
        }
        let first_number = if from.0 == self.commit { from.1 } else { 0 };
        let sought = encode(tree, key, if self.is_of_transaction { (Lsn::ZERO, first_number) } else { from });
        let mut cursor = self.cursor.lock();
        cursor.seek_from(Bound::Included(&sought[..]))?;
        let Some((stored, to)) = cursor.entry() else { return Ok(None) };
        let (row, (commit, number)) = decode(stored)?;
        let position = (if self.is_of_transaction { self.commit } else { commit }, number);
        Ok((sought.starts_with(row) && number < self.numbers.end).then(|| (position, to.map(Bytes::copy_from_slice))))
    }
}
