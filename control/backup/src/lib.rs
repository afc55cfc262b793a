//! Restore and backup. Both work on object stores alone: neither needs a running cluster.
//!
//! ```text
//!   recovery point + manifests ──► image: every shard as of the point ──► restore: a new timeline, for a blank log to begin with
//!   (or a surviving log node)        │                                      ▲
//!                                    └──► backup: its layers and log ───────┘
//! ```
//!
//! Rules:
//! 1. Everything that a restore needs is read and checked before anything is changed.
//! 2. A restore fences first: the recovery object, then each manifest. It reads its image after that.
//! 3. Each operation takes effect by one compare-and-swap at its end, and can be repeated after an interruption at any step.
//! 4. A backup has the keys of its source, so its store can become a cluster's store without a copy. Its backups are kept
//!    until the restored one has been verified (`catalog/kept.rs`).
//!
//! # Further invariants
//!
//! - A recovery point is one state of the log's state machine, so it is consistent across branches and shards.
//! - Layers may be ahead of the point: a restore hides their later records, as a branch does. Dropping history and
//!   sweeping a deleted branch wait for the point (`pageserver/directory/src/restored.rs`); commits and flushes never do.
//! - A new timeline has a new archive, identity, generations, epochs and branch numbers. LSNs *are* reused, so a cache
//!   that outlives a process must be keyed by the identity.
//! - An empty log starts beside a used store only from a completed restore, which it claims by compare-and-swap.
//! - Metadata that changes in an idle cluster must be under one of `VOLATILE_PREFIXES`, or it is archived repeatedly.
//! - Damage in one branch stops no backup and no restore of another (`salvage.rs`).
//! - All backups in a store are of one history (`ancestry.rs`), so an object's name stands for its contents.
//! - A backup exists once the catalog lists it. It pins nothing in the source: after losing a race with compaction, it
//!   continues with a newer image.
//! - Backups are ordered by their recovery points' timeline and index, and lag is measured by positions (`region/lag.rs`). A wall clock
//!   chooses no backup. It ends a period only together with a second clock (`catalog/lifetime.rs`).
//! - The retention is state of the database (`catalog/retention.rs`). An option gives only its first value.
//! - Beside continuous backups, a backup also has the log since the one before, so that a regional standby (`region`) meets no gap.
//! - Damage outside a shard is a `alluvium_storage::object::Finding`. Any process, such as the scrubber (`scrub`), reports it in
//!   the metadata map, and the cluster's monitor turns reports into events and problems.

mod ancestry;
mod catalog;
mod chunks;
mod copy;
mod descriptor;
mod error;
mod image;
mod install;
mod layers;
mod log_source;
mod memory_metadata;
mod misses;
mod record;
pub mod region;
mod restore;
mod salvage;
mod scrub;
mod service;
mod status;
mod verify;
mod writer;

#[cfg(test)]
mod loss_tests;
#[cfg(test)]
mod salvage_tests;
#[cfg(test)]
mod scrub_tests;
#[cfg(test)]
mod tests;

use alluvium_objects::ObjectStore;
pub use ancestry::refuse_other_history;
pub use catalog::{
    BackupStore, DeletedBackup, FIRST_RETENTION, Lease, Listing, RECOVERABLE_FOR, Removal, RetentionChange,
    Verification, describe_period, ignored_retention,
};
pub use copy::Progress;
pub use error::BackupError;
pub use install::Renewal;
pub use record::{BackupKind, BackupRecord};
pub use restore::{BranchSummary, Restore, Source, Summary};
pub use salvage::{DamagedBranch, Selection};
pub use service::{Backups, HistoryStore, Inspector, Job, JobKind, Readiness, Service, StandbyReport};
pub use status::{ArchiveStatus, archive_status, confirm_no_leader, refuse_running_log, wait_until_archived};
pub use verify::{repair_archive, verify_objects};
pub use writer::BackupWriter;

/// Prefixes of the metadata keys that describe running processes. They are neither archived nor restored.
pub const VOLATILE_PREFIXES: &[&str] = &[
    "log/",
    "volatile/",
    "pages/servers/",
    "pages/zones/",
    "pages/horizons/",
    "pages/damage/",
    "pages/dormant/",
    "pages/sharing/",
    "pages/refusal",
    "compute/nodes/",
    "compute/places/",
    "compute/next/",
];

/// The object stores of a database. By default both are the same.
#[derive(Clone, Debug)]
pub struct Stores {
    /// Layers and manifests.
    pub objects: ObjectStore,
    /// The log's archive.
    pub archive: ObjectStore,
}

impl Stores {
    /// Returns the stores of a database that keeps everything in one object store.
    pub fn single(store: ObjectStore) -> Stores {
        Stores { objects: store.clone(), archive: store }
    }
}
