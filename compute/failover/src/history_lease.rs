//! History leases for long transactions: page servers keep the pages of a leased snapshot, however short the retention is.

use std::sync::Arc;
use std::time::Duration;

use alluvium_compute::{Compute, ComputeConfig};
use alluvium_directory::Directory;
use alluvium_directory::branches::Branches;
use alluvium_storage::Lsn;
use tokio::time::{Instant, sleep};

use crate::Clients;

/// Pause between two checks of the oldest snapshot.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Age at which a snapshot gets a lease. Most never do.
pub(crate) const LEASE_AFTER: Duration = Duration::from_secs(2);
/// Duration of a lease, which bounds the history that a failed compute holds.
const LEASE_DURATION: Duration = Duration::from_secs(300);
/// Age at which a lease is renewed.
pub(crate) const RENEW_AFTER: Duration = Duration::from_secs(60);

/// A change of the compute's lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Take, move or renew the lease at this LSN.
    Lease(Lsn),
    Release,
}

/// The lease policy, without I/O.
#[derive(Default)]
pub(crate) struct Policy {
    /// The oldest snapshot, and since when it is the oldest.
    oldest: Option<(Lsn, Instant)>,
    /// The leased LSN, and when the lease was requested.
    leased: Option<(Lsn, Instant)>,
}

impl Policy {
    /// Returns the lease change that the oldest snapshot in use requires. The change is assumed to succeed unless
    /// [`Policy::failed`] is called.
    pub(crate) fn observe(&mut self, oldest: Option<Lsn>, now: Instant) -> Option<Change> {
        self.oldest = oldest.map(|lsn| self.oldest.filter(|(known, _)| *known == lsn).unwrap_or((lsn, now)));
        let long = self.oldest.filter(|(_, since)| now - *since >= LEASE_AFTER).map(|(lsn, _)| lsn);
        match (long, self.leased) {
            (Some(lsn), Some((leased, since))) if leased == lsn && now - since < RENEW_AFTER => None,
            (Some(lsn), _) => {
                self.leased = Some((lsn, now));
                Some(Change::Lease(lsn))
            }
            (None, _) => self.leased.take().map(|_| Change::Release),
        }
    }

    /// Records that the last lease change failed. A failed request is retried, and a lease that could not be released
    /// is left to expire.
    pub(crate) fn failed(&mut self) {
        self.leased = None;
    }
}

/// Holds a lease for the oldest snapshot of a compute, until the future is dropped.
pub(crate) async fn hold(compute: Arc<Compute>, clients: Clients, config: ComputeConfig) {
    let branches = Branches::new(Directory::new(clients.metadata.clone()), clients.log, clients.pages);
    let name = format!("node-{}", config.name.replace('/', "-"));
    let branch = config.branch.to_string();
    let mut policy = Policy::default();
    loop {
        sleep(CHECK_INTERVAL).await;
        let outcome = match policy.observe(compute.oldest_snapshot(), Instant::now()) {
            None => continue,
            Some(Change::Lease(lsn)) => match config.clock.with_log(&*clients.metadata).await {
                Ok(clocks) => branches.lease(&name, &branch, lsn, clocks.stamp().after(LEASE_DURATION), clocks).await,
                Err(error) => Err(error.into()),
            },
            Some(Change::Release) => branches.release(&name, &branch).await,
        };
        if let Err(error) = outcome {
            tracing::warn!(
                %error, "cannot extend the retention of old page versions; long transactions may fail with \
                     \"snapshot too old\""
            );
            policy.failed();
        }
    }
}
