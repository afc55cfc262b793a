//! Forwarding addresses of rows whose primary key has changed.
//!
//! A row is stored under its key, so a new key looks like a delete and an insert. A READ COMMITTED writer that has found the
//! row in its snapshot must still reach it. Commits therefore publish their moves before they release their locks. Only running
//! statements and cursors ask for them, so they are not durable. Those that exceed the memory go to local disk. If that fails, the
//! answer is [`Location::Unknown`]. Row versions cannot replace this record: all rows that a transaction inserts have one origin.

mod spilled;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::store::CursorMark;
use alluvium_storage::spill::{SpillError, SpillSpace};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;

use self::spilled::SpilledMoves;
use crate::dependency::Observed;

/// The memory limit for the row moves (primary key changes) of one transaction.
const TRANSACTION_LIMIT_BYTES: usize = 4 << 20;
/// The memory limit for committed row moves (primary key changes).
const LIMIT_BYTES: usize = 4 * TRANSACTION_LIMIT_BYTES;
/// The maximum number of sorted runs of committed primary key changes. Each run is an open file.
const RUN_LIMIT: usize = 128;
/// The memory counted for one primary key change, in addition to its keys.
const MOVE_OVERHEAD_BYTES: usize = 256;
/// A key that no row has. The first byte of a row's key is 0 or marks a value that is not NULL.
const NO_ROW: &[u8] = &[0xFF];

struct Move {
    tree: TreeId,
    from: Bytes,
    to: Bytes,
}

impl Move {
    fn bytes(&self) -> usize {
        self.from.len() + self.to.len() + MOVE_OVERHEAD_BYTES
    }
}

/// The row moves (primary key changes) of one transaction, in order.
#[derive(Default)]
pub(crate) struct Moves {
    /// The primary key changes that were spilled to disk. They precede the changes in `list`.
    spilled: Vec<SpilledMoves>,
    list: Vec<Move>,
    bytes: usize,
    /// The trees whose primary key changes are not all recorded, because they exceeded the limit.
    incomplete: Vec<TreeId>,
    /// The number of moves that exceeded the limit and were not recorded.
    unrecorded: u64,
    has_cursor: bool,
}

impl Moves {
    pub(crate) fn push(
        &mut self,
        tree: TreeId,
        from: &[u8],
        to: &[u8],
        space: impl FnOnce() -> Option<Arc<SpillSpace>>,
    ) {
        if self.bytes >= TRANSACTION_LIMIT_BYTES
            && self.incomplete.is_empty()
            && let Some(space) = space()
            && let Err(error) = self.spill(&space)
        {
            tracing::warn!(%error, "cannot spill a transaction's changes of primary keys");
        }
        if self.bytes < TRANSACTION_LIMIT_BYTES {
            let moved = Move { tree, from: Bytes::copy_from_slice(from), to: Bytes::copy_from_slice(to) };
            self.bytes += moved.bytes();
            self.list.push(moved);
            return;
        }
        self.unrecorded += 1;
        if !self.incomplete.contains(&tree) {
            self.incomplete.push(tree);
        }
    }

    /// Records that the row at `key` is deleted, as the arrival of another row. The key then leads to [`Location::Replaced`].
    pub(crate) fn push_deletion(&mut self, tree: TreeId, key: &[u8], space: impl FnOnce() -> Option<Arc<SpillSpace>>) {
        self.push(tree, NO_ROW, key, space);
    }

    /// Writes the list to a run, and merges runs of similar size.
    #[cold]
    fn spill(&mut self, space: &Arc<SpillSpace>) -> Result<(), SpillError> {
        let numbers = self.spilled_count()..self.mark();
        let positions = numbers.clone().map(|number| (Lsn::ZERO, number));
        self.spilled.push(SpilledMoves::write(positions.zip(&self.list), numbers, space)?);
        self.list.clear();
        self.bytes = 0;
        while let [.., older, newer] = &self.spilled[..]
            && older.numbers.len() < 2 * newer.numbers.len()
        {
            let merged = older.merge(newer, space)?;
            self.spilled.truncate(self.spilled.len() - 2);
            self.spilled.push(merged);
        }
        Ok(())
    }

    fn spilled_count(&self) -> usize {
        self.spilled.last().map_or(0, |run| run.numbers.end)
    }

    /// Returns the current position in the list of moves, from which [`Moves::locate`] follows a cursor's row.
    pub(crate) fn mark_cursor(&mut self, snapshot: Option<Lsn>) -> CursorMark {
        self.has_cursor = true;
        CursorMark { snapshot, recorded_moves: self.mark(), unrecorded_moves: self.unrecorded }
    }

    /// Returns whether primary key changes must be recorded for a cursor, even in trees that no other transaction can
    /// see.
    pub(crate) fn has_cursor(&self) -> bool {
        self.has_cursor
    }

    /// Returns the current location of the row that was at `key`, following the primary key changes made after `mark`.
    pub(crate) fn locate(&self, tree: TreeId, key: &Bytes, mark: CursorMark) -> Location {
        if self.unrecorded > mark.unrecorded_moves && self.incomplete.contains(&tree) {
            return Location::Unknown;
        }
        let mut reached = key.clone();
        let mut from = mark.recorded_moves;
        for run in &self.spilled {
            loop {
                match run.next_event(tree, &reached, (Lsn::ZERO, from)) {
                    Ok(Some(((_, number), Some(to)))) => (reached, from) = (to, number + 1),
                    Ok(Some((_, None))) => return Location::Replaced,
                    Ok(None) => break,
                    Err(error) => return unreadable(&error),
                }
            }
        }
        let mut present = &reached;
        let skipped = from.saturating_sub(self.spilled_count());
        for moved in self.list.iter().skip(skipped).filter(|moved| moved.tree == tree) {
            if moved.from == *present {
                present = &moved.to;
            } else if moved.to == *present {
                return Location::Replaced;
            }
        }
        if present == key { Location::Same } else { Location::Moved(present.clone()) }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_empty() && self.spilled.is_empty() && self.incomplete.is_empty()
    }

    /// Returns the current position in the list of moves, for [`Moves::rollback_to`].
    pub(crate) fn mark(&self) -> usize {
        self.spilled_count() + self.list.len()
    }

    pub(crate) fn rollback_to(&mut self, mark: usize) {
        // Moves beyond the limit come after all those in the list.
        if mark < self.mark() {
            self.incomplete.clear();
        }
        self.spilled.retain(|run| run.numbers.start < mark);
        if let Some(run) = self.spilled.last_mut() {
            run.numbers.end = run.numbers.end.min(mark);
        }
        let kept = (mark - self.spilled_count()).min(self.list.len());
        self.bytes -= self.list.drain(kept..).map(|moved| moved.bytes()).sum::<usize>();
    }
}

/// The current location of a row that was read at a snapshot, and whose primary key may have changed since.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Location {
    /// The row is at the same key, unless it was deleted.
    Same,
    /// The row has moved to this key, unless it was deleted.
    Moved(Bytes),
    /// The row was deleted, and another row may have its key.
    Replaced,
    /// The location is unknown, because some moves in the row's tree since the snapshot are not remembered.
    Unknown,
    /// The row has moved to another partition.
    OtherTree,
}

/// The position of a primary key change: the LSN of its commit, and its number within that commit.
type Position = (Lsn, usize);

/// A primary key change as recorded for one key. It holds the new key if a row left the key, or `None` if a row moved
/// to it.
type Event = (Position, Option<Bytes>);

#[cold]
fn unreadable(error: &SpillError) -> Location {
    tracing::warn!(%error, "cannot read spilled changes of primary keys");
    Location::Unknown
}

/// The committed row moves (primary key changes) of a compute.
#[derive(Default)]
pub(crate) struct MovedRows {
    /// The LSN of the newest commit that changed primary keys. Readers with later snapshots can skip the mutex.
    last_lsn: AtomicU64,
    /// The number of [`MovingCommit`]s that have begun.
    begun_commits: AtomicU64,
    /// The number of commits with row moves that have ended.
    ended_commits: AtomicU64,
    history: Mutex<History>,
}

/// A guard for a commit that changes primary keys. It is held from before the commit is applied until the key changes
/// are published.
pub(crate) struct MovingCommit<'a>(&'a MovedRows);

impl Drop for MovingCommit<'_> {
    fn drop(&mut self) {
        self.0.ended_commits.fetch_add(1, Ordering::SeqCst);
    }
}

#[derive(Default)]
struct History {
    /// The primary key changes by key. The value is the new key if a row left the key, or `None` if a row moved to it.
    events: BTreeMap<(TreeId, Bytes, Position), Option<Bytes>>,
    /// The committed moves in memory, oldest first.
    moves: VecDeque<(Position, Move)>,
    bytes: usize,
    /// The primary key changes that are on disk, in order of publication.
    spilled: VecDeque<SpilledMoves>,
    /// For each tree, the LSN of the newest commit whose primary key changes are not all recorded.
    incomplete: HashMap<TreeId, Lsn>,
}

impl MovedRows {
    /// Registers a commit that is about to publish primary key changes.
    pub(crate) fn announce(&self) -> MovingCommit<'_> {
        self.begun_commits.fetch_add(1, Ordering::SeqCst);
        MovingCommit(self)
    }

    /// Runs `read` and returns its result. Returns `None` if a primary key changed meanwhile or an earlier change was
    /// unpublished. The rows and locations read could then disagree, and a moved row could appear deleted.
    pub(crate) fn while_settled<T>(&self, read: impl FnOnce() -> T) -> Option<T> {
        let ended = self.ended_commits.load(Ordering::SeqCst);
        let result = read();
        (self.begun_commits.load(Ordering::SeqCst) == ended).then_some(result)
    }

    /// Records the primary key changes of a commit that still holds its locks. Discards the changes that are visible to
    /// every snapshot.
    pub(crate) fn publish(
        &self,
        moves: Moves,
        commit: Lsn,
        oldest_snapshot: Lsn,
        space: impl FnOnce() -> Option<Arc<SpillSpace>>,
    ) {
        let first_number = moves.spilled_count();
        let history = &mut *self.history.lock();
        moves.incomplete.into_iter().for_each(|tree| history.set_incomplete(tree, commit));
        for mut run in moves.spilled {
            run.commit = commit;
            history.spilled.push_back(run);
        }
        history.bytes += moves.bytes;
        for (number, moved) in moves.list.into_iter().enumerate() {
            let position = (commit, first_number + number);
            history.events.insert((moved.tree, moved.from.clone(), position), Some(moved.to.clone()));
            history.events.insert((moved.tree, moved.to.clone(), position), None);
            history.moves.push_back((position, moved));
        }
        history.trim(oldest_snapshot, usize::MAX);
        if history.bytes > LIMIT_BYTES {
            if let Some(space) = space()
                && let Err(error) = history.spill(&space)
            {
                tracing::warn!(%error, "cannot spill committed changes of primary keys");
            }
            // After a failure, this leaves room for many commits before the next try.
            history.trim(oldest_snapshot, LIMIT_BYTES - TRANSACTION_LIMIT_BYTES);
        }
        self.last_lsn.fetch_max(commit.0, Ordering::AcqRel);
    }

    /// Follows the row that `snapshot` shows at `key`. The answer is stable only under the lock of the key that it names.
    #[inline]
    pub(crate) fn locate(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Observed<Location> {
        if self.last_lsn.load(Ordering::Acquire) <= snapshot.0 {
            return Observed::read(Location::Same, Lsn::ZERO);
        }
        let history = self.history.lock();
        let location = history.locate(tree, key, snapshot).unwrap_or_else(|error| unreadable(&error));
        // The LSN changes only under the history's mutex, so it covers every move that was followed.
        let last_move = Lsn(self.last_lsn.load(Ordering::Acquire));
        let rests_on = if location == Location::Same { Lsn::ZERO } else { last_move };
        Observed::read(location, rests_on)
    }
}

impl History {
    fn set_incomplete(&mut self, tree: TreeId, commit: Lsn) {
        let newest = self.incomplete.entry(tree).or_insert(commit);
        *newest = commit.max(*newest);
    }

    fn spill(&mut self, space: &Arc<SpillSpace>) -> Result<(), SpillError> {
        let moves = self.moves.iter().map(|(position, moved)| (*position, moved));
        self.spilled.push_back(SpilledMoves::write(moves, 0..usize::MAX, space)?);
        self.moves.clear();
        self.events.clear();
        self.bytes = 0;
        Ok(())
    }

    fn trim(&mut self, oldest_snapshot: Lsn, limit_bytes: usize) {
        self.spilled.retain(|run| run.commit > oldest_snapshot);
        while self.spilled.len() > RUN_LIMIT
            && let Some(run) = self.spilled.pop_front()
        {
            run.trees.iter().for_each(|tree| self.set_incomplete(*tree, run.commit));
        }
        while (self.bytes > limit_bytes || self.moves.front().is_some_and(|((lsn, _), _)| *lsn <= oldest_snapshot))
            && let Some((position, moved)) = self.moves.pop_front()
        {
            self.bytes -= moved.bytes();
            self.set_incomplete(moved.tree, position.0);
            self.events.remove(&(moved.tree, moved.from, position));
            self.events.remove(&(moved.tree, moved.to, position));
        }
        self.incomplete.retain(|_, commit| *commit > oldest_snapshot);
    }

    /// Returns the first move of a row from or to `key`, at position `from` or later.
    fn next_event(&self, tree: TreeId, key: &Bytes, from: Position) -> Result<Option<Event>, SpillError> {
        let next = self.events.range((tree, key.clone(), from)..).next();
        let mut first =
            next.filter(|(event, _)| event.0 == tree && event.1 == *key).map(|(event, to)| (event.2, to.clone()));
        for run in &self.spilled {
            first = first.into_iter().chain(run.next_event(tree, key, from)?).min();
        }
        Ok(first)
    }

    fn locate(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Result<Location, SpillError> {
        if self.incomplete.get(&tree).is_some_and(|commit| *commit > snapshot) {
            return Ok(Location::Unknown);
        }
        let mut present = Bytes::copy_from_slice(key);
        let mut from = (snapshot, usize::MAX);
        loop {
            match self.next_event(tree, &present, from)? {
                Some((_, Some(to))) if to.is_empty() => return Ok(Location::OtherTree),
                Some(((commit, number), Some(to))) => (present, from) = (to, (commit, number + 1)),
                Some((_, None)) => return Ok(Location::Replaced),
                None if present == key => return Ok(Location::Same),
                None => return Ok(Location::Moved(present)),
            }
        }
    }
}
