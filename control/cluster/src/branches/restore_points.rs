//! Restore points: named LSNs of a branch. A lease keeps the branch's history from each of them on, whatever the retention is.
//!
//! The lease has no end, and stays while the point is [deleted](super::deleted) and can be brought back. A record is written before
//! the lease and removed after it, so no lease exists that operators cannot see.

use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::LeaseRecord;
use alluvium_logstore_api::client::{MetadataClient, SwapOutcome};
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::{BranchId, Lsn};
use serde::{Deserialize, Serialize};

use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode, encode};
use crate::storage::{Storage, live};

pub(super) const POINTS: &str = "branches/points/";
/// Beginning of the name of a restore point's lease.
pub(crate) const LEASE_PREFIX: &str = "point:";
/// The maximum length of a restore point's name, as in PostgreSQL.
const MAX_NAME_BYTES: usize = 63;
/// The maximum number of restore points in a cluster, including deleted points that have not been purged.
const MAX_POINTS: usize = 1000;

/// A restore point. Times are in microseconds since 1970 UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// The name of the restore point, which is unique in the cluster.
    pub name: String,
    /// The number of the restore point's branch. After a restore in place, this is the branch that holds the former
    /// state.
    pub branch: u64,
    lsn: u64,
    /// The time that the restore point stands for, or `None` if it was given as an LSN.
    pub time_us: Option<u64>,
    /// The creation time.
    pub created_us: u64,
    /// The time at which the restore point is deleted, or `None` for never.
    #[serde(rename = "expires_us")]
    pub expires: Option<WallTime>,
}

impl RestorePoint {
    /// Returns the LSN of the restore point in its branch.
    pub fn position(&self) -> Lsn {
        Lsn(self.lsn)
    }

    /// Returns the name of the restore point's lease. The name includes the LSN, because a deleted point keeps its
    /// lease but frees its own name.
    pub(super) fn lease_name(&self) -> String {
        format!("{LEASE_PREFIX}{}:{}", self.name, self.lsn)
    }

    /// The same point under another name, without an expiry time.
    pub(crate) fn renewed_as(&self, name: &str) -> RestorePoint {
        RestorePoint { name: name.to_owned(), expires: None, ..self.clone() }
    }

    /// Returns whether two restore points use the same lease.
    fn shares_lease_with(&self, other: &RestorePoint) -> bool {
        self.branch == other.branch && self.lease_name() == other.lease_name()
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(|one: char| one == '/' || one.is_control()) {
        let message = format!("invalid restore point name {name:?}: use 1 to {MAX_NAME_BYTES} bytes without slashes");
        return Err(Refusal::new(RefusalKind::InvalidArgument, message));
    }
    Ok(())
}

/// Removes the expiry time of each restore point for which `stays` returns false.
pub(crate) async fn cancel_point_expiries(
    metadata: &dyn MetadataClient,
    stays: impl Fn(&WallTime) -> bool,
) -> Result<(), Refusal> {
    for (key, _) in metadata.list(POINTS).await? {
        let cancel = |found: RestorePoint| RestorePoint { expires: found.expires.filter(&stays), ..found };
        change(metadata, &key, |found: Option<RestorePoint>| found.map(cancel)).await?;
    }
    Ok(())
}

impl Storage {
    /// All restore points, by name.
    pub async fn restore_points(&self) -> Result<Vec<RestorePoint>, Refusal> {
        self.metadata.list(POINTS).await?.iter().map(|(key, value)| decode(key, value)).collect()
    }

    /// One restore point.
    pub async fn restore_point(&self, name: &str) -> Result<RestorePoint, Refusal> {
        let found = self.restore_points().await?.into_iter().find(|point| point.name == name);
        found.ok_or_else(|| Refusal::new(RefusalKind::NotFound, format!("there is no restore point {name:?}")))
    }

    /// Names a point in the history of a branch.
    pub async fn create_restore_point(
        &self,
        name: &str,
        branch: &str,
        point: BranchPoint,
        expires: Option<WallTime>,
    ) -> Result<RestorePoint, Refusal> {
        check_name(name)?;
        self.check_expiry(expires).await?;
        if self.restore_points().await?.len() + self.deleted_points().await?.len() >= MAX_POINTS {
            let message = format!(
                "the limit of {MAX_POINTS} restore points is reached: delete some first; deleted ones count until they are purged"
            );
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        let found = self.directory.load().await?;
        let now_us = self.now().to_unix_us();
        let record = live(&found, branch)?;
        let lsn = self.branches.locate(&found, record, point, now_us).await?.lsn;
        let time_us = match point {
            BranchPoint::Now => Some(now_us),
            BranchPoint::Time(time_us) => Some(time_us),
            BranchPoint::At(_) => None,
        };
        let branch = record.branch.0;
        let made = RestorePoint { name: name.to_owned(), branch, lsn: lsn.0, time_us, created_us: now_us, expires };
        self.insert_restore_point(&made).await?;
        let message = format!("restore point {name} was created in branch {} at {lsn}", record.name);
        self.record(Event::info("restore_point.created", name, message)).await;
        Ok(made)
    }

    /// Writes the record and the lease of a restore point, or neither.
    pub(crate) async fn insert_restore_point(&self, point: &RestorePoint) -> Result<(), Refusal> {
        let key = format!("{POINTS}{}", point.name);
        if let SwapOutcome::Conflict { .. } = self.metadata.compare_and_swap(&key, None, Some(encode(point))).await? {
            let message = format!("restore point {:?} already exists", point.name);
            return Err(Refusal::new(RefusalKind::AlreadyExists, message));
        }
        let held = async {
            self.refuse_expired(BranchId(point.branch)).await?;
            let clocks = self.clocks().await?;
            let branch = point.branch.to_string();
            Ok(self.branches.hold(&point.lease_name(), &branch, point.position(), WallTime::NEVER, clocks).await?)
        };
        let outcome = held.await;
        if outcome.is_err() {
            self.forget_restore_point(point).await?;
        }
        outcome
    }

    /// Removes a live restore point for good.
    pub(crate) async fn forget_restore_point(&self, point: &RestorePoint) -> Result<(), Refusal> {
        let is_shared = || async {
            let deleted = self.deleted_points().await?;
            Ok(deleted.iter().any(|deleted| deleted.point.shares_lease_with(point)))
        };
        self.release_point_lease(point, is_shared).await?;
        self.remove_point_record(point).await
    }

    /// Removes the lease of a deleted restore point, unless a live one relies on it.
    pub(crate) async fn release_deleted_point(&self, point: &RestorePoint) -> Result<(), Refusal> {
        let is_shared = || async { Ok(self.restore_points().await?.iter().any(|live| live.shares_lease_with(point))) };
        self.release_point_lease(point, is_shared).await
    }

    /// Removes a point's lease, unless `is_shared` finds another record with that lease.
    async fn release_point_lease<Shared: Future<Output = Result<bool, Refusal>>>(
        &self,
        point: &RestorePoint,
        is_shared: impl Fn() -> Shared,
    ) -> Result<(), Refusal> {
        if is_shared().await? {
            return Ok(());
        }
        let branch = BranchId(point.branch);
        self.directory.change_lease(branch, &point.lease_name(), &|_| Ok(None)).await?;
        // The point may have been deleted or brought back since the first look.
        if is_shared().await? {
            let lease = LeaseRecord { lsn: point.position(), until: WallTime::NEVER };
            self.directory.change_lease(branch, &point.lease_name(), &|_| Ok(Some(lease))).await?;
        }
        Ok(())
    }

    /// Frees the name of a restore point, unless another point has it by now. The lease stays.
    pub(crate) async fn remove_point_record(&self, point: &RestorePoint) -> Result<(), Refusal> {
        let key = format!("{POINTS}{}", point.name);
        change(&*self.metadata, &key, |found: Option<RestorePoint>| found.filter(|found| found != point)).await
    }
}
