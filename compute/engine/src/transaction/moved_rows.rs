//! Forwarding addresses of rows whose primary key has changed.
//!
//! A row is stored under its key, so a new key looks like a delete and an insert. A READ COMMITTED writer that has found the
//! row in its snapshot must still reach it. Commits therefore publish their moves before they release their locks. Only running
//! statements and cursors ask for them, so they are kept in memory only. Beyond the limits the answer is [`Location::Unknown`].

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::store::CursorMark;
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;
use hashbrown::HashMap;
use parking_lot::Mutex;

/// Memory for the moves of one transaction.
const TRANSACTION_LIMIT_BYTES: usize = 4 << 20;
/// Memory for committed moves.
const LIMIT_BYTES: usize = 4 * TRANSACTION_LIMIT_BYTES;
/// The cost of a move besides its keys.
const MOVE_OVERHEAD_BYTES: usize = 256;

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

/// The moves of one transaction, in order.
#[derive(Default)]
pub(super) struct Moves {
    list: Vec<Move>,
    bytes: usize,
    /// Trees with moves that exceeded the limit.
    incomplete: Vec<TreeId>,
    /// The number of those moves.
    unrecorded: u64,
    has_cursor: bool,
}

impl Moves {
    pub(super) fn push(&mut self, tree: TreeId, from: &[u8], to: &[u8]) {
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

    /// A position for [`Moves::locate`].
    pub(super) fn mark_cursor(&mut self, snapshot: Option<Lsn>) -> CursorMark {
        self.has_cursor = true;
        CursorMark { snapshot, recorded_moves: self.list.len(), unrecorded_moves: self.unrecorded }
    }

    /// Whether moves matter even in trees that no other transaction sees.
    pub(super) fn has_cursor(&self) -> bool {
        self.has_cursor
    }

    /// Follows the row at `key` through the moves after `mark`.
    pub(super) fn locate(&self, tree: TreeId, key: &Bytes, mark: CursorMark) -> Location {
        if self.unrecorded > mark.unrecorded_moves && self.incomplete.contains(&tree) {
            return Location::Unknown;
        }
        let mut present = key;
        for moved in self.list.iter().skip(mark.recorded_moves).filter(|moved| moved.tree == tree) {
            if moved.from == *present {
                present = &moved.to;
            } else if moved.to == *present {
                return Location::Replaced;
            }
        }
        if present == key { Location::Same } else { Location::Moved(present.clone()) }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.list.is_empty() && self.incomplete.is_empty()
    }

    /// A position for [`Moves::rollback_to`].
    pub(super) fn mark(&self) -> usize {
        self.list.len()
    }

    pub(super) fn rollback_to(&mut self, mark: usize) {
        // Moves beyond the limit come after all those in the list.
        if mark < self.list.len() {
            self.incomplete.clear();
        }
        self.bytes -= self.list.drain(mark.min(self.list.len())..).map(|moved| moved.bytes()).sum::<usize>();
    }
}

/// The present place of a row that a snapshot shows.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Location {
    /// At the same key, unless it was deleted.
    Same,
    /// At this key, unless it was deleted.
    Moved(Bytes),
    /// Deleted: another row has moved to its key.
    Replaced,
    /// Some moves in its tree since the snapshot are not remembered.
    Unknown,
    /// In another partition.
    OtherTree,
}

/// The commit of a move, and its number within that commit.
type Position = (Lsn, usize);

/// The committed moves of a compute.
#[derive(Default)]
pub(crate) struct MovedRows {
    /// The newest commit with moves: later snapshots need not take the mutex.
    last_lsn: AtomicU64,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// Departures from a key, with the new key, and arrivals at it.
    events: BTreeMap<(TreeId, Bytes, Position), Option<Bytes>>,
    /// Oldest first.
    moves: VecDeque<(Position, Move)>,
    bytes: usize,
    /// For each tree, the newest commit of which moves are missing.
    incomplete: HashMap<TreeId, Lsn>,
}

impl MovedRows {
    /// Adds the moves of a commit that still holds its locks, and forgets those that every snapshot shows.
    pub(super) fn publish(&self, moves: Moves, commit: Lsn, oldest_snapshot: Lsn) {
        let history = &mut *self.history.lock();
        moves.incomplete.into_iter().for_each(|tree| history.set_incomplete(tree, commit));
        history.bytes += moves.bytes;
        for (number, moved) in moves.list.into_iter().enumerate() {
            let position = (commit, number);
            history.events.insert((moved.tree, moved.from.clone(), position), Some(moved.to.clone()));
            history.events.insert((moved.tree, moved.to.clone(), position), None);
            history.moves.push_back((position, moved));
        }
        history.trim(oldest_snapshot);
        self.last_lsn.fetch_max(commit.0, Ordering::AcqRel);
    }

    /// Follows the row that `snapshot` shows at `key`. The answer is stable only under the lock of the key that it names.
    #[inline]
    pub(super) fn locate(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Location {
        if self.last_lsn.load(Ordering::Acquire) <= snapshot.0 {
            return Location::Same;
        }
        self.history.lock().locate(tree, key, snapshot)
    }
}

impl History {
    fn set_incomplete(&mut self, tree: TreeId, commit: Lsn) {
        let newest = self.incomplete.entry(tree).or_insert(commit);
        *newest = commit.max(*newest);
    }

    fn trim(&mut self, oldest_snapshot: Lsn) {
        while (self.bytes > LIMIT_BYTES || self.moves.front().is_some_and(|((lsn, _), _)| *lsn <= oldest_snapshot))
            && let Some((position, moved)) = self.moves.pop_front()
        {
            self.bytes -= moved.bytes();
            self.set_incomplete(moved.tree, position.0);
            self.events.remove(&(moved.tree, moved.from, position));
            self.events.remove(&(moved.tree, moved.to, position));
        }
        self.incomplete.retain(|_, commit| *commit > oldest_snapshot);
    }

    fn locate(&self, tree: TreeId, key: &[u8], snapshot: Lsn) -> Location {
        if self.incomplete.get(&tree).is_some_and(|commit| *commit > snapshot) {
            return Location::Unknown;
        }
        let mut after = (tree, Bytes::copy_from_slice(key), (snapshot, usize::MAX));
        loop {
            let next = self.events.range((Bound::Excluded(after.clone()), Bound::Unbounded)).next();
            match next.filter(|(event, _)| event.0 == tree && event.1 == after.1) {
                Some((_, Some(to))) if to.is_empty() => return Location::OtherTree,
                Some((event, Some(to))) => after = (tree, to.clone(), event.2),
                Some((_, None)) => return Location::Replaced,
                None if after.1 == key => return Location::Same,
                None => return Location::Moved(after.1),
            }
        }
    }
}
