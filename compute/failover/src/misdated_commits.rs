//! Protection of the history that a primary writes while its clock is behind.
//!
//! Page servers measure the age of history by the times of commits, which come from the primary's clock alone. Commits that are dated
//! too early would leave the retention window early, and take the state before them along. So a primary that commits compares its clock
//! with the log's, and holds that history with a lease for a whole window.

use std::sync::Weak;
use std::time::Duration;

use alluvium_compute::Compute;
use alluvium_directory::branches::Branches;
use alluvium_directory::{Directory, DirectoryError};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_storage::{BranchId, Lsn};
use tokio::time::{Instant, sleep};

use crate::Clients;

/// The interval between checks of the log's end. A compute without commits makes no request.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The amount by which this clock may be behind without action. A smaller error shortens the history by less than a
/// lease's grace period.
const TOLERANCE: Duration = Duration::from_secs(60);
/// Interval at which the lease is extended while the clock stays behind. Leases count for this long after their end.
const RENEW_AFTER: Duration = Duration::from_secs(60);

/// The state of the check that protects a primary's history from early expiry while its clock is behind.
pub(crate) struct Guard {
    clients: Clients,
    clock: WallClock,
    branch: BranchId,
    /// The LSN up to which commits either have correct times or are protected by a lease.
    checked: Lsn,
    renewed: Option<Instant>,
}

impl Guard {
    /// A guard for the commits of a branch after `checked`.
    pub(crate) fn new(clients: Clients, clock: WallClock, branch: BranchId, checked: Lsn) -> Guard {
        Guard { clients, clock, branch, checked, renewed: None }
    }

    /// Checks the commits of a compute while it is a primary, until the compute or the future is dropped.
    pub(crate) async fn run(mut self, compute: Weak<Compute>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let state = compute.upgrade().map(|compute| (compute.is_replica(), compute.positions().2));
            let Some((is_replica, durable)) = state else { return };
            if is_replica {
                self.checked = durable;
            } else if let Err(error) = self.check(durable).await {
                tracing::debug!(%error, "cannot compare the primary's clock with the log's; retrying");
            }
        }
    }

    /// Protects the commits up to `durable` with a lease if the clock is behind.
    async fn check(&mut self, durable: Lsn) -> Result<(), DirectoryError> {
        if durable == self.checked {
            return Ok(());
        }
        let Clients { log, metadata, pages } = self.clients.clone();
        let clocks = self.clock.with_log(&*metadata).await?;
        // If it is the log's clock that is wrong, the lease only keeps more history.
        let is_behind = self.clock.raw().after(TOLERANCE).trusting_clocks() < clocks.stamp().trusting_clocks();
        if is_behind && self.renewed.is_none_or(|renewed| renewed.elapsed() >= RENEW_AFTER) {
            Branches::new(Directory::new(metadata), log, pages)
                .hold_misdated(self.branch, self.checked, clocks)
                .await?;
            self.renewed = Some(Instant::now());
        }
        self.checked = durable;
        Ok(())
    }
}
