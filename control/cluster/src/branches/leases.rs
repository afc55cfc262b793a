//! Leases, which keep a branch's history beyond its retention.

use alluvium_logstore_api::time::WallTime;
use alluvium_storage::Lsn;

use crate::branches::restore_points::LEASE_PREFIX;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::{Storage, live};

/// Beginning of the names of the leases that computes hold for long queries.
const COMPUTE_LEASE_PREFIX: &str = "node-";

/// A lease: the history of a branch stays readable from an LSN on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The name of the lease, which is unique in its branch.
    pub name: String,
    /// The oldest LSN that stays readable.
    pub lsn: Lsn,
    /// The time at which the lease ends, or `None` for never.
    pub expires: Option<WallTime>,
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
    /// The leases of a branch that have not ended, those of restore points and computes included.
    pub async fn leases(&self, branch: &str) -> Result<Vec<Lease>, Refusal> {
        let found = self.directory.load().await?;
        let clocks = self.clocks().await?;
        let branch = live(&found, branch)?.branch;
        let held = found.leases.iter().filter(|((of, _), lease)| *of == branch && !clocks.have_reached(lease.until));
        let shown = held.map(|((_, name), lease)| Lease {
            name: name.clone(),
            lsn: lease.lsn,
            expires: Some(lease.until).filter(|until| *until != WallTime::NEVER),
        });
        Ok(shown.collect())
    }

    /// Takes or changes a lease. It must end within a day.
    pub async fn lease(&self, branch: &str, name: &str, lsn: Lsn, until: WallTime) -> Result<Lease, Refusal> {
        check_name(name)?;
        self.check_expiry(Some(until)).await?;
        let number = live(&self.directory.load().await?, branch)?.branch.to_string();
        self.branches.lease(name, &number, lsn, until, self.clocks().await?).await?;
        Ok(Lease { name: name.to_owned(), lsn, expires: Some(until) })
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
