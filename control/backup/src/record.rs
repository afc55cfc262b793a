//! A backup as the catalog and its own descriptor record it.

use std::time::Duration;

use alluvium_logstore::archive::RecoveryPosition;
use alluvium_logstore_api::time::WallTime;
use serde::{Deserialize, Serialize};

/// The maximum number of branches that a record names. The catalog holds all records, and every backup and every
/// standby reads it.
pub(crate) const MAX_NAMED_BRANCHES: usize = 100;

/// The way in which a backup was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum BackupKind {
    /// The backup was made by a command. It is kept for the whole retention period.
    OnDemand,
    /// The backup is one of a series that follows the archive.
    Continuous,
}

/// A backup as the catalog lists it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRecord {
    /// The backup's number, which is never reused in this store.
    pub id: u64,
    /// The way in which the backup was made.
    pub kind: BackupKind,
    /// The position of the backup's recovery point in the log.
    pub position: RecoveryPosition,
    /// The id of the term, and the Raft index, of the last command of that point. Version 0.4.0 does not record them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_command: Option<(u64, u64)>,
    /// The start of the backup's retention period: the later of the writer's clock and the log's clock.
    pub created: WallTime,
    /// The backup contains the commits that were acknowledged before this time on the log's clock.
    pub recovery_time: WallTime,
    /// The backup contains all commits that were acknowledged at least this long before it was assigned its number.
    /// `None` if the writer has not measured the lag.
    pub lag: Option<Duration>,
    /// The total size of the backup's objects.
    pub size_bytes: u64,
    /// The bytes that were copied for this backup. It shares the rest with earlier backups.
    pub copied_bytes: u64,
    /// The number of objects in the backup.
    pub objects: u64,
    /// The names of the first hundred branches in the backup.
    pub branches: Vec<String>,
    /// The total number of branches in the backup.
    pub branch_count: u64,
    /// The names of the first hundred branches with lost or damaged objects. The backup lacks parts of them, or lacks them altogether.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damaged_branches: Vec<String>,
    /// The numbers and names of the first hundred branches that the backup lacks altogether.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missing_branches: Vec<(u64, String)>,
}

impl BackupRecord {
    /// The key that sorts backups from the oldest to the newest.
    pub(crate) fn order(&self) -> (RecoveryPosition, u64) {
        (self.position, self.id)
    }
}

/// Returns the time from `then` to `now`, assuming correct clocks, or `None` if `then` is later. Use it only for
/// reports and schedules, which a wrong clock merely makes early or late. It must not be used to choose or delete a
/// backup.
pub(crate) fn apparent_age(then: WallTime, now: WallTime) -> Option<Duration> {
    now.to_unix_us().checked_sub(then.to_unix_us()).map(Duration::from_micros)
}
