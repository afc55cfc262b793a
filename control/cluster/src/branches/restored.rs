//! The history and the deleted branches of a restored cluster.
//!
//! Counted back from today, the history in an old backup has left its window, and its deleted branches are due to be purged. So a restore
//! holds both without an end, which needs no clock. The first round of [`Storage::purge_due`] in the new cluster then begins their
//! periods anew, however late that cluster is started.

use std::time::Duration;

use alluvium_directory::record::{BranchRecord, LeaseRecord};
use alluvium_directory::{Directory, Snapshot};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::time::{TwoClocks, WallTime};

use crate::branches::deleted::restamp_points;
use crate::instances::operation::Refusal;
use crate::storage::Storage;

/// The name of the lease that holds the restored history of a branch.
const LEASE: &str = "restored";
/// The lease lasts for the branch's retention time, and at least this long.
const MIN_HOLD: Duration = Duration::from_secs(24 * 60 * 60);

/// Holds all history and all deleted branches and restore points of the state that a restore begins with. The directory must have
/// the horizons of the restored shards.
pub async fn hold_restored_history(metadata: &dyn MetadataClient, directory: &Directory) -> Result<(), Refusal> {
    let found = directory.load().await?;
    for record in found.branches.values().filter(|record| record.is_live() || record.is_in_trash()) {
        // A retention without a time does not depend on the date.
        if found.retention_of(record.branch).is_none_or(|retention| retention.time_us > 0) {
            let lease = LeaseRecord { lsn: found.horizon(record.branch), until: WallTime::NEVER };
            directory.change_lease(record.branch, LEASE, &|_| Ok(Some(lease))).await?;
        }
    }
    restamp_deleted(metadata, directory, &found, |_| WallTime::NEVER).await
}

/// Changes the time from which each deleted branch and restore point is kept.
async fn restamp_deleted(
    metadata: &dyn MetadataClient,
    directory: &Directory,
    found: &Snapshot,
    restamp: impl Fn(WallTime) -> WallTime + Send + Sync,
) -> Result<(), Refusal> {
    let changed = |mut record: BranchRecord| {
        if let Some(trashed) = &mut record.trashed {
            trashed.since = restamp(trashed.since);
        }
        record
    };
    for record in found.branches.values().filter(|record| record.is_in_trash()) {
        if changed(record.clone()) != *record {
            directory.change_branch(record.branch, &|found| Ok(found.map(changed))).await?;
        }
    }
    restamp_points(metadata, &restamp).await
}

impl Storage {
    /// Sets end times for the holds that [`hold_restored_history`] has left unlimited.
    pub(crate) async fn begin_restored_periods(&self, found: &Snapshot, clocks: TwoClocks) -> Result<(), Refusal> {
        for ((branch, name), lease) in found.leases.iter() {
            if name == LEASE
                && lease.until == WallTime::NEVER
                && let Some(retention) = found.retention_of(*branch)
            {
                let until = clocks.stamp().after(Duration::from_micros(retention.time_us).max(MIN_HOLD));
                let limited = |lease: LeaseRecord| LeaseRecord { until, ..lease };
                self.directory.change_lease(*branch, LEASE, &|found| Ok(found.map(limited))).await?;
            }
        }
        let begin = |since| if since == WallTime::NEVER { clocks.stamp() } else { since };
        restamp_deleted(&*self.metadata, &self.directory, found, begin).await
    }
}
