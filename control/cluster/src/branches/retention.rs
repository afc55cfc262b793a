//! Retention and leases: the settings that decide how much of a branch's history is kept.

use alluvium_pageserver::compaction::Retention;
use alluvium_storage::Lsn;

use crate::branches::restore_points::LEASE_PREFIX;
use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::{BranchStatus, Storage, live};

/// Beginning of the names of the leases that computes hold for long queries.
const COMPUTE_LEASE_PREFIX: &str = "node-";

/// A lease: the history of a branch stays readable from an LSN on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// Its name, unique in its branch.
    pub name: String,
    /// The oldest LSN that stays readable.
    pub lsn: Lsn,
    /// Its end, in microseconds since 1970 UTC; none: never.
    pub expires_us: Option<u64>,
}

/// Refuses the names of leases that restore points and computes rely on.
fn check_name(name: &str) -> Result<(), Refusal> {
    match [LEASE_PREFIX, COMPUTE_LEASE_PREFIX].into_iter().find(|prefix| name.starts_with(prefix)) {
        Some(prefix) => {
            let message = format!("names of leases that begin with {prefix:?} are reserved");
            Err(Refusal::new(RefusalKind::InvalidArgument, message))
        }
        None => Ok(()),
    }
}

impl Storage {
    /// Gives a branch a retention of its own; none: that of the page servers' options.
    pub async fn set_retention(&self, branch: &str, retention: Option<Retention>) -> Result<BranchStatus, Refusal> {
        let found = self.directory.load().await?;
        let record = live(&found, branch)?;
        let (number, name) = (record.branch.to_string(), &record.name);
        self.branches.retain(&number, retention).await?;
        let message = match retention {
            Some(Retention { bytes, time_us }) => {
                format!("branch {name} keeps {bytes} bytes of WAL and {} s of history", time_us / 1_000_000)
            }
            None => format!("branch {name} has the default retention"),
        };
        self.record(Event::info("branch.retention_changed", name, message)).await;
        self.branch(&number).await
    }

    /// The leases of a branch that have not ended, those of restore points and computes included.
    pub async fn leases(&self, branch: &str) -> Result<Vec<Lease>, Refusal> {
        let (found, now_us) = (self.directory.load().await?, self.now_us());
        let branch = live(&found, branch)?.branch;
        let held = found.leases.iter().filter(|((of, _), lease)| *of == branch && lease.until_us > now_us);
        let shown = held.map(|((_, name), lease)| Lease {
            name: name.clone(),
            lsn: lease.lsn,
            expires_us: Some(lease.until_us).filter(|until_us| *until_us != u64::MAX),
        });
        Ok(shown.collect())
    }

    /// Takes or changes a lease. It ends at `until_us`, in microseconds since 1970 UTC, and within a day.
    pub async fn lease(&self, branch: &str, name: &str, lsn: Lsn, until_us: u64) -> Result<Lease, Refusal> {
        check_name(name)?;
        self.check_expiry(Some(until_us))?;
        let number = live(&self.directory.load().await?, branch)?.branch.to_string();
        self.branches.lease(name, &number, lsn, until_us, self.now_us()).await?;
        Ok(Lease { name: name.to_owned(), lsn, expires_us: Some(until_us) })
    }

    /// Ends a lease.
    pub async fn release(&self, branch: &str, name: &str) -> Result<(), Refusal> {
        check_name(name)?;
        let found = self.directory.load().await?;
        let number = live(&found, branch)?.branch;
        if !found.leases.contains_key(&(number, name.to_owned())) {
            return Err(Refusal::new(
                RefusalKind::NotFound,
                format!("branch {branch} has no lease {name:?} (hold on history)"),
            ));
        }
        Ok(self.branches.release(name, &number.to_string()).await?)
    }
}
