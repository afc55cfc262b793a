//! Branches and restore points that expire.

use std::collections::BTreeMap;

use logstore::client::MetadataClient;
use pageserver::cluster::agent::MAIN_NAME;
use pageserver::cluster::directory::Directory;
use storage::BranchId;

use crate::events::Event;
use crate::metadata::{change, decode};
use crate::operation::{Refusal, RefusalKind};
use crate::restore_points::cancel_point_expiries;
use crate::storage::{BranchStatus, Storage, live};

const EXPIRY: &str = "branches/expiry/";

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
            true => Err(Refusal::new(RefusalKind::InvalidArgument, "the time of expiry has already passed")),
            false => Ok(()),
        }
    }

    pub(crate) async fn store_expiry(&self, branch: BranchId, expires_us: Option<u64>) -> Result<(), Refusal> {
        change(&*self.metadata, &format!("{EXPIRY}{branch}"), |_| expires_us).await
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

    /// Deletes the branches and restore points whose time has passed. A branch stays while it has descendants, an instance or a
    /// restore point.
    pub async fn expire(&self) -> Result<(), Refusal> {
        let now_us = self.now_us();
        self.expire_restore_points(now_us).await?;
        // Descendants have higher numbers, and go first.
        for (branch, _) in self.expiries().await?.into_iter().rev().filter(|(_, expires_us)| *expires_us <= now_us) {
            let has_point = self.restore_points().await?.iter().any(|point| point.branch == branch.0);
            // An interrupted deletion can leave points of a branch that is gone.
            if has_point && live(&self.directory.load().await?, &branch.to_string()).is_ok() {
                continue;
            }
            match self.remove(&branch.to_string()).await {
                Ok(name) => {
                    self.record(Event::info("branch.expired", &name, format!("branch {name} has expired"))).await
                }
                Err(error) if error.kind == RefusalKind::NotFound => self.store_expiry(branch, None).await?,
                Err(error) if error.kind == RefusalKind::FailedPrecondition => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }
}
