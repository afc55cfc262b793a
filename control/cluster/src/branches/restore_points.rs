//! Restore points: named LSNs of a branch. A lease keeps the branch's history from each of them on, whatever the retention is.
//!
//! The record is written before the lease and removed after it, so no lease exists that operators cannot see.

use alluvium_logstore::client::{MetadataClient, SwapOutcome};
use alluvium_pageserver::cluster::branches::BranchPoint;
use alluvium_pageserver::cluster::directory::Directory;
use alluvium_pageserver::cluster::record::LeaseRecord;
use alluvium_storage::{BranchId, Lsn};
use serde::{Deserialize, Serialize};

use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode, encode};
use crate::storage::{Storage, live};

const POINTS: &str = "branches/points/";
/// Beginning of the name of a restore point's lease.
pub(crate) const LEASE_PREFIX: &str = "point:";
/// As in PostgreSQL.
const MAX_NAME_BYTES: usize = 63;
/// Restore points of a cluster.
const MAX_POINTS: usize = 1000;

/// A restore point. Times are in microseconds since 1970 UTC.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    /// Its name, unique in the cluster.
    pub name: String,
    /// The number of its branch. After a restore in place, that is the branch which holds the former state.
    pub branch: u64,
    lsn: u64,
    /// The time that it stands for; none if it was given as an LSN.
    pub time_us: Option<u64>,
    /// The time of its creation.
    pub created_us: u64,
    /// The time at which it is deleted; none: never.
    pub expires_us: Option<u64>,
}

impl RestorePoint {
    /// Its position in the branch.
    pub fn position(&self) -> Lsn {
        Lsn(self.lsn)
    }
}

fn lease_name(point: &str) -> String {
    format!("{LEASE_PREFIX}{point}")
}

/// Makes the restore points permanent that would expire up to `until_us`, and their leases.
pub(crate) async fn cancel_point_expiries(
    metadata: &dyn MetadataClient,
    directory: &Directory,
    until_us: u64,
) -> Result<(), Refusal> {
    for (key, value) in metadata.list(POINTS).await? {
        let point: RestorePoint = decode(&key, &value)?;
        if point.expires_us.is_some_and(|expires_us| expires_us <= until_us) {
            let endless = |lease: LeaseRecord| LeaseRecord { until_us: u64::MAX, ..lease };
            directory
                .change_lease(BranchId(point.branch), &lease_name(&point.name), &|found| Ok(found.map(endless)))
                .await?;
            let permanent = |found: RestorePoint| RestorePoint { expires_us: None, ..found };
            change(metadata, &key, |found: Option<RestorePoint>| found.map(permanent)).await?;
        }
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
        (branch, point): (&str, BranchPoint),
        expires_us: Option<u64>,
    ) -> Result<RestorePoint, Refusal> {
        if name.is_empty() || name.len() > MAX_NAME_BYTES || name.contains(|one: char| one == '/' || one.is_control()) {
            let message =
                format!("invalid restore point name {name:?}: use 1 to {MAX_NAME_BYTES} bytes without slashes");
            return Err(Refusal::new(RefusalKind::InvalidArgument, message));
        }
        self.check_expiry(expires_us)?;
        if self.restore_points().await?.len() >= MAX_POINTS {
            let message = format!("the limit of {MAX_POINTS} restore points is reached: delete some first");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        let (found, now_us) = (self.directory.load().await?, self.now_us());
        let record = live(&found, branch)?;
        let lsn = self.branches.locate(&found, record, point, now_us).await?.lsn;
        let time_us = match point {
            BranchPoint::Now => Some(now_us),
            BranchPoint::Time(time_us) => Some(time_us),
            BranchPoint::At(_) => None,
        };
        let made = RestorePoint {
            name: name.to_owned(),
            branch: record.branch.0,
            lsn: lsn.0,
            time_us,
            created_us: now_us,
            expires_us,
        };
        let key = format!("{POINTS}{name}");
        if let SwapOutcome::Conflict { .. } = self.metadata.compare_and_swap(&key, None, Some(encode(&made))).await? {
            let message = format!("restore point {name:?} already exists");
            return Err(Refusal::new(RefusalKind::AlreadyExists, message));
        }
        let until_us = expires_us.unwrap_or(u64::MAX);
        let held = async {
            self.refuse_expired(record.branch).await?;
            let lease = lease_name(name);
            self.branches.hold(&lease, &made.branch.to_string(), lsn, until_us, now_us).await.map_err(Refusal::from)
        };
        if let Err(error) = held.await {
            self.forget_restore_point(&made).await?;
            return Err(error);
        }
        let message = format!("restore point {name} was created in branch {} at {lsn}", record.name);
        self.record(Event::info("restore_point.created", name, message)).await;
        Ok(made)
    }

    /// Deletes a restore point. The history that it has held is subject to the retention again.
    pub async fn delete_restore_point(&self, name: &str) -> Result<(), Refusal> {
        self.forget_restore_point(&self.restore_point(name).await?).await?;
        self.record(Event::info("restore_point.deleted", name, format!("restore point {name} was deleted"))).await;
        Ok(())
    }

    pub(crate) async fn forget_restore_points(&self, branch: BranchId) -> Result<(), Refusal> {
        for point in self.restore_points().await?.iter().filter(|point| point.branch == branch.0) {
            self.forget_restore_point(point).await?;
        }
        Ok(())
    }

    pub(crate) async fn expire_restore_points(&self, now_us: u64) -> Result<(), Refusal> {
        for point in self.restore_points().await? {
            if point.expires_us.is_some_and(|expires_us| expires_us <= now_us) {
                self.forget_restore_point(&point).await?;
                let message = format!("restore point {} has expired", point.name);
                self.record(Event::info("restore_point.expired", &point.name, message)).await;
            }
        }
        Ok(())
    }

    async fn forget_restore_point(&self, point: &RestorePoint) -> Result<(), Refusal> {
        self.directory.change_lease(BranchId(point.branch), &lease_name(&point.name), &|_| Ok(None)).await?;
        let key = format!("{POINTS}{}", point.name);
        change(&*self.metadata, &key, |found: Option<RestorePoint>| found.filter(|found| found != point)).await
    }
}
