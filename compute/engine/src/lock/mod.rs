//! The lock table: row locks and table locks of running transactions, in memory only.
//!
//! One structure serves both. A lock has a [`LockName`]; a row's name is its tree and a 64-bit hash of its
//! key, so that a lock owns no key bytes. Two keys with one hash share a lock: the cost is a wait that need
//! not have been, never a wrong result. Row modes are mapped on the table modes with the same conflicts. The claim of
//! a unique key is a further mode of the same lock, so the write of a row takes one request (`sql/base/src/store/row_locks.rs`).
//!
//! - **Fairness** is first come, first served: a request waits behind every earlier waiter it conflicts with.
//!   An owner that already holds the lock in another mode goes first, or it would wait for transactions
//!   that wait for it. Row locks are granted beside compatible holders even while others wait, as in Postgres.
//! - **Sessions** own advisory locks beside their transactions; the two never wait for each other.
//! - **Deadlocks** are looked for by the waiter, once, shortly after it began to wait. A cycle is confirmed with every
//!   shard locked, so there are no false deadlocks. After that, waiting costs nothing.
//! - **A waiter may give up** when the lock passes to another: a REPEATABLE READ writer has failed once the holder has committed,
//!   and no transaction waits for the holders of a row that has replaced the one it wanted.
//! - **Memory.** A large transaction moves its row locks to disk, where they stay exact (`spill.rs`).
//! - **Weak table locks** stay outside the shards until a strong one is requested (`fast_path.rs`).
//! - **A wait blocks its thread**, after the runtime has moved its other tasks to another one. A caller that can continue later
//!   leaves its request in the queue instead (`queued.rs`).
//! - **A grant carries the commit of the lock's last holder**, which may not be durable yet (`handover.rs`).
//! - A lock lives here only while someone holds or awaits it.

mod batch;
mod commit_lsns;
mod deadlock;
mod fast_path;
mod handover;
mod key_updates;
mod modes;
mod owner;
mod queued;
mod run;
mod spill;
mod status;
mod table;
#[cfg(test)]
mod tests;
mod writer_pauses;

use std::hash::{BuildHasher, Hasher};

use alluvium_base::store::{AdvisoryKey, LockTarget};
use alluvium_storage::{PageNo, TreeId};
pub(crate) use key_updates::KeyUpdates;
pub(crate) use modes::LockModes;
pub(crate) use owner::OwnerId;
pub(crate) use spill::SpilledLocks;
pub(crate) use table::{Acquired, LockTable, Recheck, RecheckAfter, WaitOptions};
pub(crate) use writer_pauses::WriterPauses;

/// A request that gave its owner a lock, or a further mode of one.
#[derive(Clone, Copy)]
pub(crate) struct Grant {
    pub(crate) name: LockName,
    pub(crate) modes: LockModes,
    /// The modes that the owner held in the lock table before this grant.
    pub(crate) before: LockModes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LockName {
    /// The row's tree, or [`LockName::TABLES`].
    space: u64,
    /// Hash of the row's key, or the table's name.
    key: u64,
}

impl LockName {
    const TABLES: u64 = u64::MAX;
    /// The base of the lock spaces of advisory locks, above all tree numbers. The lower 33 bits hold the database, and
    /// whether the key is a pair.
    const ADVISORY: u64 = 0xFFFF << 48;

    /// A row, by tree and key.
    pub(crate) fn row(tree: TreeId, key: &[u8]) -> Self {
        // Fixed seeds: the name must be the same for all threads of this process, and does not leave it.
        let mut hasher = foldhash::quality::FixedState::with_seed(0x616C_6C75_7669_756D).build_hasher();
        hasher.write(key);
        Self { space: tree.0.0, key: hasher.finish() }
    }

    /// A table, by its oid.
    pub(crate) fn table(table: u64) -> Self {
        Self { space: Self::TABLES, key: table }
    }

    /// An advisory lock.
    pub(crate) fn advisory(key: AdvisoryKey) -> Self {
        Self { space: Self::ADVISORY | u64::from(key.database) << 1 | u64::from(key.pair), key: key.key }
    }

    pub(crate) fn is_row(self) -> bool {
        self.space < Self::ADVISORY
    }

    /// The lock's target as reported to users.
    fn target(self) -> LockTarget {
        match self.space {
            Self::TABLES => LockTarget::Table(self.key),
            Self::ADVISORY.. => {
                let database = (self.space >> 1) as u32;
                let pair = self.space & 1 == 1;
                LockTarget::Advisory(AdvisoryKey { database, key: self.key, pair })
            }
            _ => LockTarget::Row(TreeId(PageNo(self.space))),
        }
    }

    pub(crate) fn is_table(self) -> bool {
        self.space == Self::TABLES
    }

    /// Describes the lock as PostgreSQL does in the detail of a deadlock error.
    fn describe(self) -> String {
        if self.is_table() {
            format!("relation {}", self.key)
        } else if let LockTarget::Advisory(AdvisoryKey { database, key, pair }) = self.target() {
            format!("advisory lock [{database},{},{},{}]", key >> 32, key as u32, if pair { 2 } else { 1 })
        } else {
            // The name is a hash of the row's key, which the role may not be allowed to read.
            format!("tuple of tree {}", self.space)
        }
    }
}
