//! A backup as the catalog and its own descriptor record it.

use std::time::Duration;

use alluvium_logstore::archive::RecoveryPosition;
use alluvium_logstore::time::WallTime;
use serde::{Deserialize, Serialize};

/// Branches that a record names. The catalog has all records, and each backup and each standby reads it.
pub(crate) const MAX_NAMED_BRANCHES: usize = 100;

/// The way in which a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackupKind {
    /// By a command. It is kept for the whole retention.
    OnDemand,
    /// As one of a series that follows the archive.
    Continuous,
}

/// A backup as the catalog lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// Its number, never used again in this store.
    pub id: u64,
    /// How it was made.
    pub kind: BackupKind,
    /// The place of its recovery point in the log.
    pub position: RecoveryPosition,
    /// The time from which its retention counts: the later of its writer's clock and the log's.
    pub created: WallTime,
    /// It has the commits that were acknowledged before the log's clock showed this time.
    pub recovery_time: WallTime,
    /// It has the commits that were acknowledged up to this long before it took its number. `None` if its writer has not measured that.
    pub lag: Option<Duration>,
    /// Bytes of all its objects.
    pub size_bytes: u64,
    /// Bytes that were copied for it. It shares the rest with earlier backups.
    pub copied_bytes: u64,
    /// Number of its objects.
    pub objects: u64,
    /// Names of its first hundred branches.
    pub branches: Vec<String>,
    /// Number of all its branches.
    pub branch_count: u64,
}

impl BackupRecord {
    /// The key that sorts backups from the oldest to the newest.
    pub(crate) fn order(&self) -> (RecoveryPosition, u64) {
        (self.position, self.id)
    }
}

/// The time from `then` to `now` if the clocks were right. `None` if `then` is the later one, so that they were not.
/// It serves reports and schedules, which a wrong clock makes early or late. It must choose no backup and delete none.
pub(crate) fn apparent_age(then: WallTime, now: WallTime) -> Option<Duration> {
    now.to_unix_us().checked_sub(then.to_unix_us()).map(Duration::from_micros)
}
