//! The catalog as others see it: [`Listing`] for people, and [`LastSeen`] for health checks that send no request.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_logstore_api::time::WallTime;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::{BackupStore, Catalog, DeletedBackup, Removal, Retention};
use crate::error::BackupError;
use crate::record::{BackupRecord, apparent_age};

/// Longest reason in a stored [`Verification`], in characters. Every read of the catalog carries it.
const MAX_FAILURE_CHARACTERS: usize = 1000;

/// The outcome of a verification.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verification {
    /// The number of the backup.
    pub backup: u64,
    /// The verifier's wall clock at the end of the verification.
    pub time: WallTime,
    /// The reason why the verification failed, or `None` if the backup passed.
    pub failure: Option<String>,
}

/// The contents of a store of backups.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    /// The backups, oldest first.
    pub backups: Vec<BackupRecord>,
    /// The numbers of the backups that are kept until they are released.
    pub held: BTreeSet<u64>,
    /// The numbers of the backups that are being read.
    pub leased: BTreeSet<u64>,
    /// The backups that can be brought back.
    pub deleted: Vec<DeletedBackup>,
    /// The age at which backups expire. `None` if the database has no retention yet.
    pub retention: Option<Duration>,
    /// The last verification.
    pub verification: Option<Verification>,
}

/// A value of the catalog, and the moment at which this process first saw it.
#[derive(Clone, Debug)]
pub(crate) struct Seen<T> {
    pub(crate) value: T,
    since: Instant,
}

impl<T: PartialEq + Clone> Seen<T> {
    fn renewed(before: Option<Seen<T>>, value: Option<&T>) -> Option<Seen<T>> {
        let value = value?;
        before
            .filter(|before| before.value == *value)
            .or_else(|| Some(Seen { value: value.clone(), since: Instant::now() }))
    }

    /// Returns the age of the value, whose timestamp is `stamp`. The age is at least the time for which this process
    /// has known the value, in case the stamp came from a clock that was ahead.
    pub(crate) fn age(&self, stamp: WallTime, now: WallTime) -> Duration {
        let known_for = self.since.elapsed();
        apparent_age(stamp, now).map_or(known_for, |age| age.max(known_for))
    }
}

/// The parts of the catalog that health checks need, as this process last read or wrote them.
#[derive(Clone, Debug, Default)]
pub(crate) struct LastSeen {
    /// The identity of the database's log, from [`Catalog::log`].
    pub(crate) log: u64,
    pub(crate) is_closed: bool,
    pub(crate) retention: Option<Retention>,
    /// The time of creation of the oldest backup.
    pub(crate) first_created: Option<Seen<WallTime>>,
    pub(crate) newest: Option<Seen<BackupRecord>>,
    pub(crate) verification: Option<Seen<Verification>>,
}

impl BackupStore {
    /// The contents of the store. They are empty if it was never used.
    pub async fn listing(&self) -> Result<Listing, BackupError> {
        let mut catalog = self.read().await?.map(|(catalog, _)| catalog).unwrap_or_default();
        self.refuse_given_up(&catalog).await?;
        catalog.deleted.retain(|deleted| deleted.removal != Removal::Purged);
        Ok(Listing {
            leased: catalog.leases.iter().map(|lease| lease.backup).collect(),
            retention: catalog.retention.map(|retention| retention.period),
            backups: catalog.backups,
            held: catalog.held,
            deleted: catalog.deleted,
            verification: catalog.verification,
        })
    }

    /// Stores the outcome of a verification in the catalog. If that fails, the health checks of this process still see it.
    pub async fn record_verification(&self, mut verification: Verification) -> Result<(), BackupError> {
        verification.failure = verification.failure.map(|reason| reason.chars().take(MAX_FAILURE_CHARACTERS).collect());
        let record = |catalog: &mut Catalog| {
            catalog.verification = Some(verification.clone());
            Ok(())
        };
        let outcome = self.change(record).await.map(drop);
        let mut seen = self.shared.last_seen.lock();
        seen.verification = Seen::renewed(seen.verification.take(), Some(&verification));
        outcome
    }

    pub(crate) fn last_seen(&self) -> LastSeen {
        self.shared.last_seen.lock().clone()
    }

    pub(super) fn note_seen(&self, catalog: &Catalog) {
        let mut seen = self.shared.last_seen.lock();
        let before = std::mem::take(&mut *seen);
        *seen = LastSeen {
            log: catalog.log,
            is_closed: catalog.is_closed,
            retention: catalog.retention,
            first_created: Seen::renewed(before.first_created, catalog.backups.first().map(|first| &first.created)),
            newest: Seen::renewed(before.newest, catalog.backups.last()),
            verification: Seen::renewed(before.verification, catalog.verification.as_ref()),
        };
    }
}
