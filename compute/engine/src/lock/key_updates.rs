//! [`KeyUpdates`]: the rows that recent commits have updated under the strongest row lock.
//!
//! PostgreSQL counts such an update as a change of the row's keys, whatever its values are. FOR KEY SHARE and the check of a foreign key
//! must therefore know of it, and the row itself does not show it. A commit publishes these rows before it releases its locks. Only
//! running transactions ask for them, so the record is not durable.
//!
//! The record is bounded, and forgets the oldest commits first. It keeps only the newest forgotten commit of each table. To an older
//! snapshot, every update in that table then counts as a change of keys. That may cost a needless 40001, but never gives an outdated row.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::{Lsn, TreeId};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::LockName;
use crate::dependency::Observed;

const SHARDS: usize = 64;
/// The number of rows below which a shard is not trimmed.
const MIN_SHARD_ROWS: usize = 128;
/// The number of rows that a shard keeps at most when it is trimmed. It grows to twice as many in between.
const MAX_KEPT_ROWS: usize = 1024;
/// The number of slots that record, per table, the newest commit whose updated rows are no longer tracked. Tables are
/// hashed to slots.
const TABLE_SLOTS: usize = 4096;

/// The rows that recent commits have updated under the strongest row lock.
pub(crate) struct KeyUpdates {
    shards: Box<[Mutex<Shard>]>,
    /// For each table, the LSN of the newest commit whose updated rows are not all tracked.
    forgotten: Box<[AtomicU64]>,
}

#[derive(Default)]
struct Shard {
    /// The last commit that updated each row under the strongest lock.
    commits: HashMap<LockName, Lsn>,
    /// The number of rows that the last trim has kept.
    kept_rows: usize,
}

impl KeyUpdates {
    pub(crate) fn new() -> Self {
        Self {
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
            forgotten: (0..TABLE_SLOTS).map(|_| AtomicU64::new(0)).collect(),
        }
    }

    fn forgotten_of(&self, row: LockName) -> &AtomicU64 {
        &self.forgotten[FixedState::default().hash_one(row.space) as usize % TABLE_SLOTS]
    }

    /// Records that the update of `row` by `commit` is not tracked individually.
    fn forget(&self, row: LockName, commit: Lsn) {
        self.forgotten_of(row).fetch_max(commit.0, Ordering::AcqRel);
    }

    fn shard(&self, row: LockName) -> &Mutex<Shard> {
        &self.shards[FixedState::default().hash_one(row) as usize % SHARDS]
    }

    /// Adds the rows of a commit that still holds their locks.
    pub(crate) fn publish(&self, rows: &[LockName], commit: Lsn, oldest_snapshot: impl Fn() -> Lsn) {
        for row in rows {
            let mut shard = self.shard(*row).lock();
            shard.commits.insert(*row, commit);
            if shard.commits.len() >= MIN_SHARD_ROWS.max(2 * shard.kept_rows) {
                shard.trim(oldest_snapshot(), |row, commit| self.forget(row, commit));
            }
        }
    }

    /// Adds the tables in which a commit has updated more rows than it could list. The commit still holds their locks.
    pub(crate) fn publish_unlisted(&self, trees: &[TreeId], commit: Lsn) {
        trees.iter().for_each(|tree| self.forget(LockName::row(*tree, &[]), commit));
    }

    /// Whether a commit after `snapshot` may have updated a row under the strongest lock. A negative answer is stable only under the
    /// row's lock.
    pub(crate) fn has_since(&self, row: LockName, snapshot: Lsn) -> Observed<bool> {
        let listed = self.shard(row).lock().commits.get(&row).copied();
        // This is read second, because a trim notes a commit here before it unlocks the shard.
        let forgotten = Lsn(self.forgotten_of(row).load(Ordering::Acquire));
        let commit = listed.into_iter().chain([forgotten]).find(|commit| *commit > snapshot);
        Observed::under_lock(commit.is_some(), commit.unwrap_or(Lsn::ZERO))
    }
}

impl Shard {
    /// Forgets the commits that every snapshot shows, and the oldest of the others if there are too many. Those are given to `forget`.
    #[cold]
    fn trim(&mut self, oldest_snapshot: Lsn, forget: impl Fn(LockName, Lsn)) {
        let mut horizon = oldest_snapshot;
        if let Some(last_forgotten) = self.commits.len().checked_sub(MAX_KEPT_ROWS + 1) {
            let mut commits: Vec<Lsn> = self.commits.values().copied().collect();
            horizon = horizon.max(*commits.select_nth_unstable(last_forgotten).1);
        }
        let removed = self.commits.extract_if(|_, commit| *commit <= horizon);
        removed.filter(|(_, commit)| *commit > oldest_snapshot).for_each(|(row, commit)| forget(row, commit));
        self.kept_rows = self.commits.len();
        assert!(self.kept_rows <= MAX_KEPT_ROWS, "a trim has kept {} rows", self.kept_rows);
    }
}
