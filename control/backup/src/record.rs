//! A backup as the catalog and its own descriptor record it.

use serde::{Deserialize, Serialize};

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
    /// Wall clock at its start, in microseconds since 1970 UTC.
    pub created_us: u64,
    /// It has the commits that were acknowledged before this time.
    pub recovery_us: u64,
    /// Bytes of all its objects.
    pub size_bytes: u64,
    /// Bytes that were copied for it. It shares the rest with earlier backups.
    pub copied_bytes: u64,
    /// Number of its objects.
    pub objects: u64,
    /// Names of its branches.
    pub branches: Vec<String>,
}
