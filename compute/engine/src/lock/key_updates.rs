//! [`KeyUpdates`]: the rows that recent commits have updated under the strongest row lock.
//!
//! PostgreSQL counts such an update as a change of the row's keys, whatever its values are. FOR KEY SHARE and the check of a foreign key
//! must therefore know of it, and the row itself does not show it. A commit publishes these rows before it releases its locks. Only
//! running transactions ask for them, so the record is not durable.
//!
//! The record is bounded, and forgets the oldest commits first. A forgotten update counts as a change of the keys only if a key has
//! another value. That is enough for the integrity of foreign keys.

use std::hash::BuildHasher;

use alluvium_storage::Lsn;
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

/// See the module.
pub(crate) struct KeyUpdates {
    shards: Box<[Mutex<Shard>]>,
}

#[derive(Default)]
struct Shard {
    /// The last such commit of each row.
    commits: HashMap<LockName, Lsn>,
    /// The number of rows that the last trim has kept.
    kept_rows: usize,
}

impl KeyUpdates {
    pub(crate) fn new() -> Self {
        Self { shards: (0..SHARDS).map(|_| Mutex::default()).collect() }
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
                shard.trim(oldest_snapshot());
            }
        }
    }

    /// Whether a commit after `snapshot` has updated a row under the strongest lock. A negative answer is stable only under the row's lock.
    pub(crate) fn has_since(&self, row: LockName, snapshot: Lsn) -> Observed<bool> {
        let commit = self.shard(row).lock().commits.get(&row).copied().filter(|commit| *commit > snapshot);
        Observed::under_lock(commit.is_some(), commit.unwrap_or(Lsn::ZERO))
    }
}

impl Shard {
    /// Forgets the commits that every snapshot shows, and the oldest of the others if there are too many.
    #[cold]
    fn trim(&mut self, oldest_snapshot: Lsn) {
        let mut horizon = oldest_snapshot;
        if let Some(last_forgotten) = self.commits.len().checked_sub(MAX_KEPT_ROWS + 1) {
            let mut commits: Vec<Lsn> = self.commits.values().copied().collect();
            horizon = horizon.max(*commits.select_nth_unstable(last_forgotten).1);
        }
        self.commits.retain(|_, commit| *commit > horizon);
        self.kept_rows = self.commits.len();
        assert!(self.kept_rows <= MAX_KEPT_ROWS, "a trim has kept {} rows", self.kept_rows);
    }
}
