//! Branches and restore points that expire.
//!
//! Expiry replaces a branch's time with [`EXPIRED`], then looks for restore points. The creator of a restore point writes it, then
//! reads the time. One of them always sees the other. The mark is set by compare-and-swap and never taken back, so a change of the
//! time either prevents the deletion or is refused.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore::client::{MetadataClient, SwapOutcome};
use alluvium_pageserver::cluster::directory::Directory;
use alluvium_pageserver::cluster::record::MAIN_NAME;
use alluvium_storage::BranchId;

use crate::branches::restore_points::cancel_point_expiries;
use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::metadata::{change, decode, encode};
use crate::storage::{BranchStatus, Storage, live};

const EXPIRY: &str = "branches/expiry/";
/// The time of a branch whose deletion has been decided.
const EXPIRED: u64 = 0;
/// Interval at which expired branches and restore points are deleted.
const EXPIRE_EVERY: Duration = Duration::from_secs(1);

fn key(branch: BranchId) -> String {
    format!("{EXPIRY}{branch}")
}

/// Makes the branches and restore points permanent that would expire up to `until_us`. For the state that a restore begins with.
pub async fn cancel_expiries(
    metadata: &dyn MetadataClient,
    directory: &Directory,
    until_us: u64,
) -> Result<(), Refusal> {
    for (key, _) in metadata.list(EXPIRY).await? {
        change(metadata, &key, |found: Option<u64>| found.filter(|expires_us| *expires_us > until_us)).await?;
    }
    cancel_point_expiries(metadata, directory, until_us).await
}

impl Storage {
    /// The times at which branches are deleted, in microseconds since 1970 UTC.
    pub(crate) async fn expiries(&self) -> Result<BTreeMap<BranchId, u64>, Refusal> {
        let mut expiries = BTreeMap::new();
        for (key, value) in self.metadata.list(EXPIRY).await? {
            if let Ok(number) = key.trim_start_matches(EXPIRY).parse() {
                expiries.insert(BranchId(number), decode(&key, &value)?);
            }
        }
        Ok(expiries)
    }

    pub(crate) fn check_expiry(&self, expires_us: Option<u64>) -> Result<(), Refusal> {
        match expires_us.is_some_and(|expires_us| expires_us <= self.now_us()) {
            true => Err(Refusal::new(RefusalKind::InvalidArgument, "the expiry time has already passed")),
            false => Ok(()),
        }
    }

    /// Refuses a branch whose deletion expiry has decided.
    pub(crate) async fn refuse_expired(&self, branch: BranchId) -> Result<(), Refusal> {
        let key = key(branch);
        let is_marked = match self.metadata.get(&key).await? {
            Some(found) => decode::<u64>(&key, &found)? == EXPIRED,
            None => false,
        };
        // In this order: the mark is removed only after the branch.
        if is_marked || live(&self.directory.load().await?, &branch.to_string()).is_err() {
            return Err(Refusal::new(RefusalKind::FailedPrecondition, "the branch has expired, or is being deleted"));
        }
        Ok(())
    }

    /// Changes the time of a branch, unless it is too late for that.
    pub(crate) async fn store_expiry(&self, branch: BranchId, expires_us: Option<u64>) -> Result<(), Refusal> {
        let unless_marked = |found: Option<u64>| if found == Some(EXPIRED) { found } else { expires_us };
        change(&*self.metadata, &key(branch), unless_marked).await?;
        self.refuse_expired(branch).await
    }

    /// Removes the time of a branch that has been deleted.
    pub(crate) async fn forget_expiry(&self, branch: BranchId) -> Result<(), Refusal> {
        change::<u64>(&*self.metadata, &key(branch), |_| None).await
    }

    /// Sets the time at which a branch is deleted, in microseconds since 1970 UTC; none: never.
    pub async fn set_expiry(&self, name: &str, expires_us: Option<u64>) -> Result<BranchStatus, Refusal> {
        self.check_expiry(expires_us)?;
        let found = self.directory.load().await?;
        let record = live(&found, name)?;
        if expires_us.is_some() && (record.name == MAIN_NAME || record.parent.is_none()) {
            let message = format!("branch {:?} cannot be deleted, so it cannot expire", record.name);
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        self.store_expiry(record.branch, expires_us).await?;
        self.branch(name).await
    }

    /// Deletes branches and restore points when they expire, without end.
    pub async fn keep_expiring(self: Arc<Self>) {
        loop {
            tokio::time::sleep(EXPIRE_EVERY).await;
            if let Err(error) = self.expire().await {
                tracing::warn!(%error, "cannot delete expired branches and restore points; retrying");
            }
        }
    }

    /// Deletes the branches and restore points whose time has passed. A branch stays while it has descendants, an instance or a
    /// restore point.
    pub async fn expire(&self) -> Result<(), Refusal> {
        let now_us = self.now_us();
        self.expire_restore_points(now_us).await?;
        // Descendants have higher numbers, and go first.
        for (branch, _) in self.expiries().await?.into_iter().rev().filter(|(_, expires_us)| *expires_us <= now_us) {
            if self.is_needed(branch).await? || !self.mark_expired(branch, now_us).await? {
                continue;
            }
            // A restore point that was made before the mark counts.
            if self.is_needed(branch).await? {
                continue;
            }
            match self.remove(&branch.to_string()).await {
                Ok(name) => {
                    self.record(Event::info("branch.expired", &name, format!("branch {name} has expired"))).await
                }
                Err(error) if error.kind == RefusalKind::NotFound => self.forget_expiry(branch).await?,
                Err(error) if error.kind == RefusalKind::FailedPrecondition => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Whether a branch has a descendant, a restore point or an instance. False if it is gone: an interrupted deletion can leave points.
    async fn is_needed(&self, branch: BranchId) -> Result<bool, Refusal> {
        let found = self.directory.load().await?;
        let Ok(record) = live(&found, &branch.to_string()) else { return Ok(false) };
        Ok(!found.descendants(branch).is_empty()
            || self.restore_points().await?.iter().any(|point| point.branch == branch.0)
            || !self.instances_of(record).await?.is_empty())
    }

    /// Decides the deletion of a branch. False if its time has been changed meanwhile.
    async fn mark_expired(&self, branch: BranchId, now_us: u64) -> Result<bool, Refusal> {
        let key = key(branch);
        let Some(found) = self.metadata.get(&key).await? else { return Ok(false) };
        match decode::<u64>(&key, &found)? {
            EXPIRED => Ok(true),
            expires_us if expires_us > now_us => Ok(false),
            _ => {
                let marked = self.metadata.compare_and_swap(&key, Some(found.version), Some(encode(&EXPIRED))).await?;
                Ok(matches!(marked, SwapOutcome::Swapped { .. }))
            }
        }
    }
}
