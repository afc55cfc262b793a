//! Changes of the metadata whose outcome a restore cannot know.
//!
//! The last entries of a surviving log node may have been acknowledged, or another leader may have replaced them. A restore applies
//! them, so that nothing acknowledged is lost. Those that would destroy data take effect only in a form that can be undone:
//!
//! | change | result |
//! |---|---|
//! | the purge of a branch | the branch is deleted, and can be brought back |
//! | a shorter retention of history or of deleted branches | the longer one stays |
//! | the release of a lease, which also begins the purge of a restore point | the lease stays |
//!
//! Each later step of a purge is proposed only after the first one has been committed. Such a step is therefore not in doubt, and
//! it is not taken back: the objects may be gone.

use alluvium_directory::policy::HistoryPolicy;
use alluvium_directory::record::{BranchRecord, LeaseRecord, MAIN_NAME, Trashed};
use alluvium_directory::{Directory, Snapshot};
use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::BranchId;

use crate::branches::deleted::{DELETED_POINTS, DeletedPoint};
use crate::branches::restore_points::{POINTS, RestorePoint};
use crate::instances::operation::Refusal;
use crate::metadata::decode;

/// Adjusts the metadata recovered from a surviving log, so that possibly uncommitted entries destroy no data that
/// `committed` keeps. `committed` is the directory as of the entries known to be committed.
pub async fn keep_data_in_doubt(
    metadata: &dyn MetadataClient,
    directory: &Directory,
    committed: &Snapshot,
) -> Result<(), Refusal> {
    keep_purged_branches(directory, committed).await?;
    keep_retention(directory, committed).await?;
    keep_leases(metadata, directory, committed).await
}

fn is_purged(record: &BranchRecord) -> bool {
    record.deleting || record.hidden
}

async fn keep_purged_branches(directory: &Directory, committed: &Snapshot) -> Result<(), Refusal> {
    let branches = directory.load().await?.branches;
    for record in branches.values().filter(|record| is_purged(record)) {
        let branch = record.branch;
        let is_certain = record.swept || record.retired || committed.branches.get(&branch).is_some_and(is_purged);
        // A creation that fails gives up its name in the same step. The history of such a branch may not exist.
        let is_withdrawn = record.is_unnamed() && record.trashed.is_none();
        if is_certain || is_withdrawn {
            continue;
        }
        let mut kept = BranchRecord { deleting: false, hidden: false, ..record.clone() };
        // The purge of a branch that a restore in place has just named main would have been taken back.
        if kept.name != MAIN_NAME {
            let name = std::mem::replace(&mut kept.name, branch.to_string());
            kept.trashed.get_or_insert(Trashed { since: WallTime::NEVER, name });
        }
        directory.change_branch(branch, &|_| Ok(Some(kept.clone()))).await?;
    }
    Ok(())
}

/// The shortest retention that covers both.
fn covering(one: Retention, other: Retention) -> Retention {
    Retention { bytes: one.bytes.max(other.bytes), time_us: one.time_us.max(other.time_us) }
}

async fn keep_retention(directory: &Directory, committed: &Snapshot) -> Result<(), Refusal> {
    if let Some(before) = committed.policy {
        let longer = |found: HistoryPolicy| HistoryPolicy {
            retention: covering(found.retention, before.retention),
            keep_deleted: found.keep_deleted.max(before.keep_deleted),
            ..found
        };
        directory.change_policy(|found| found.map_or(before, longer)).await?;
    }
    let found = directory.load().await?;
    for &branch in committed.branches.keys() {
        if let Some(before) = committed.retention_of(branch)
            && let Some(after) = found.retention_of(branch)
            && !after.covers(before)
        {
            let longer = |record| BranchRecord { retention: Some(covering(before, after)), ..record };
            directory.change_branch(branch, &|record| Ok(record.map(longer))).await?;
        }
    }
    Ok(())
}

async fn keep_leases(
    metadata: &dyn MetadataClient,
    directory: &Directory,
    committed: &Snapshot,
) -> Result<(), Refusal> {
    let mut points = Vec::new();
    for (key, value) in metadata.list(POINTS).await? {
        points.push(decode::<RestorePoint>(&key, &value)?);
    }
    for (key, value) in metadata.list(DELETED_POINTS).await? {
        points.push(decode::<DeletedPoint>(&key, &value)?.point);
    }
    // A lease without an end comes back only for a restore point that still has its record. Nothing would release any other.
    let mut leases = (*committed.leases).clone();
    leases.retain(|_, lease| lease.until != WallTime::NEVER);
    for point in points {
        let lease = LeaseRecord { lsn: point.position(), until: WallTime::NEVER };
        leases.insert((BranchId(point.branch), point.lease_name()), lease);
    }
    let branches = directory.load().await?.branches;
    for ((branch, name), lease) in leases {
        if branches.get(&branch).is_some_and(|record| !is_purged(record)) {
            directory.change_lease(branch, &name, &|found| Ok(found.or(Some(lease)))).await?;
        }
    }
    Ok(())
}
