//! Leases, which keep a backup while a verification, a restore or a repair reads it.
//!
//! A holder writes no time, because its clock may be wrong. The next backup gives the lease an end by two clocks, and each renewal takes
//! that end away again. So the lease of a process that was killed ends with the first backup an hour after the next one.
//!
//! A regional standby cannot write. Its lease is implicit: garbage collection keeps the objects of a replaced backup for
//! [`crate::writer::COLLECT_EVERY`].

use std::sync::atomic::Ordering;
use std::time::Duration;

use alluvium_logstore_api::time::{TwoClocks, WallTime};
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::{BackupStore, Catalog};
use crate::error::BackupError;

/// The time after which a lease that is not renewed ends.
pub(super) const LEASE_LASTS: Duration = Duration::from_secs(3600);
const RENEW_EVERY: Duration = Duration::from_secs(300);
/// The longest wait for the release of a lease. One that is not released ends by itself.
const RELEASE_WITHIN: Duration = Duration::from_secs(30);
/// The maximum number of leases in one catalog. Further readers proceed without a lease.
pub(super) const MAX_LEASES: usize = 64;

/// A lease as the catalog has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LeaseRecord {
    holder: u64,
    pub(super) backup: u64,
    /// The time at which the lease ends, which the next backup sets. It is `None` if no backup has completed since the
    /// last renewal.
    until: Option<WallTime>,
}

impl Catalog {
    pub(super) fn is_leased(&self, id: u64) -> bool {
        self.leases.iter().any(|lease| lease.backup == id)
    }

    pub(super) fn expire_leases(&mut self, clocks: TwoClocks) {
        let end = clocks.stamp().after(LEASE_LASTS);
        self.leases.retain_mut(|lease| !clocks.have_reached(*lease.until.get_or_insert(end)));
    }

    /// Takes or renews the lease of `holder` on a backup, by default the newest.
    fn lease(&mut self, holder: u64, id: Option<u64>) -> Result<(), BackupError> {
        let backup = self.find(id)?.id;
        self.leases.retain(|lease| lease.holder != holder);
        if self.leases.len() >= MAX_LEASES {
            return Err(BackupError::Unavailable(format!("the backups already have {MAX_LEASES} leases")));
        }
        self.leases.push(LeaseRecord { holder, backup, until: None });
        Ok(())
    }
}

/// A lease that keeps one backup while a verification, a restore or a repair reads it.
#[must_use = "a lease is renewed and released by `during`"]
pub struct Lease {
    store: BackupStore,
    /// The ID of the holder, or `None` if the lease could not be written.
    holder: Option<u64>,
    backup: u64,
}

impl BackupStore {
    /// Takes a lease on a backup, by default the newest. If the store cannot be written, logs a warning and returns a
    /// lease that protects nothing. A restore must be possible with read permission alone.
    pub async fn lease(&self, id: Option<u64>) -> Result<Lease, BackupError> {
        let holder = self.writer.wrapping_add(self.shared.leases_taken.fetch_add(1, Ordering::Relaxed));
        match self.change(|catalog| catalog.lease(holder, id)).await {
            Ok(catalog) => {
                let own = catalog.leases.iter().find(|lease| lease.holder == holder).expect("the change has added it");
                Ok(Lease { store: self.clone(), holder: Some(holder), backup: own.backup })
            }
            Err(error) => {
                // This fails as well unless only the write has failed.
                let (catalog, _) = self.require().await?;
                self.refuse_given_up(&catalog).await?;
                let backup = catalog.find(id)?.id;
                tracing::warn!(%error, "cannot take a lease on backup {backup}; it may be deleted while it is read");
                Ok(Lease { store: self.clone(), holder: None, backup })
            }
        }
    }
}

impl Lease {
    /// The number of the backup.
    pub fn backup(&self) -> u64 {
        self.backup
    }

    /// Runs `work`, renews the lease meanwhile, and releases it afterwards.
    pub async fn during<T>(self, work: impl Future<Output = T>) -> T {
        let Lease { store, holder, backup } = self;
        let Some(holder) = holder else { return work.await };
        let renewing = async {
            loop {
                sleep(RENEW_EVERY).await;
                if let Err(error) = store.change(|catalog| catalog.lease(holder, Some(backup))).await {
                    tracing::warn!(%error, "cannot renew the lease on backup {backup}");
                }
            }
        };
        let outcome = tokio::select! {
            biased;
            outcome = work => outcome,
            () = renewing => unreachable!("the lease is renewed without end"),
        };
        let release = |catalog: &mut Catalog| {
            catalog.leases.retain(|lease| lease.holder != holder);
            catalog.forget_purged();
            Ok(())
        };
        if !matches!(timeout(RELEASE_WITHIN, store.change(release)).await, Ok(Ok(_))) {
            tracing::warn!("cannot release the lease on backup {backup}; it ends by itself");
        }
        outcome
    }
}
