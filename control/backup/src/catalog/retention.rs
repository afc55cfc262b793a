//! The retention of backups, which is state of the database.
//!
//! It is one value with a revision. The catalog has it for the processes that reach only the stores. The metadata map has it for the
//! next store of backups, and a restore carries it there. Wherever two copies meet, the later revision counts.

use std::time::Duration;

use alluvium_cluster::health::events::{self, Event};
use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::{MetadataClient, MetadataValue, SwapOutcome};
use alluvium_logstore_api::time::{TwoClocks, WallTime};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BackupStore, Catalog, SWAPS};
use crate::error::BackupError;
use crate::record::BackupRecord;

/// The key in the metadata map.
const RETENTION_KEY: &str = "backups/retention";
/// The retention that a database gets with its first backup, unless it has been given another one.
pub const FIRST_RETENTION: Duration = Duration::from_secs(7 * 86_400);

/// The retention period of backups, with a revision. The catalog and the metadata map each hold a copy, and the later
/// revision wins. With equal revisions, the longer period wins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Retention {
    /// Counts the changes by [`BackupStore::change_retention`].
    revision: u64,
    /// The age at which backups expire.
    pub(crate) period: Duration,
}

impl Retention {
    /// Returns the initial retention of a database.
    pub(crate) fn initial(period: Duration) -> Retention {
        Retention { revision: 0, period }
    }

    fn decode(value: &MetadataValue) -> Result<Retention, BackupError> {
        serde_json::from_slice(&value.bytes)
            .map_err(|error| BackupError::Damaged(format!("the stored retention of backups is invalid: {error}")))
    }

    fn encode(self) -> Bytes {
        serde_json::to_vec(&self).expect("numbers are JSON").into()
    }

    /// Reads the backup retention from the metadata map of a recovery point.
    pub(crate) fn of(state: &LogState) -> Result<Option<Retention>, BackupError> {
        state.metadata.get(RETENTION_KEY).map(Retention::decode).transpose()
    }

    /// Puts this value into the metadata map of a recovery point, unless that has a later one.
    pub(crate) fn put_into(self, state: &mut LogState) -> Result<(), BackupError> {
        if Retention::of(state)? < Some(self) {
            let value = MetadataValue { version: state.index, bytes: self.encode() };
            state.metadata.insert(RETENTION_KEY.to_owned(), value);
        }
        Ok(())
    }

    /// Reads the backup retention from the metadata map of a running cluster.
    pub(crate) async fn read(metadata: &dyn MetadataClient) -> Result<Option<Retention>, BackupError> {
        metadata.get(RETENTION_KEY).await?.as_ref().map(Retention::decode).transpose()
    }

    /// Writes this value to the metadata map of a running cluster, unless that has a later one.
    pub(crate) async fn store(self, metadata: &dyn MetadataClient) -> Result<(), BackupError> {
        for _ in 0..SWAPS {
            let found = metadata.get(RETENTION_KEY).await?;
            if found.as_ref().map(Retention::decode).transpose()? >= Some(self) {
                return Ok(());
            }
            let version = found.map(|found| found.version);
            let outcome = metadata.compare_and_swap(RETENTION_KEY, version, Some(self.encode())).await?;
            if matches!(outcome, SwapOutcome::Swapped { .. }) {
                return Ok(());
            }
        }
        Err(BackupError::Unavailable("the retention of backups keeps changing".to_owned()))
    }
}

/// The effect of a new retention.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RetentionChange {
    /// The retention before. `None` if the database has none yet.
    pub before: Option<Duration>,
    /// The new retention.
    pub after: Duration,
    /// The backups that are older than the new retention, and neither held nor the newest. They expire with the next backup.
    pub expiring: Vec<BackupRecord>,
}

impl BackupStore {
    /// Returns the effect of a new retention, and stores it if `is_confirmed`. `log` is the database's metadata map, if the caller reaches it.
    pub async fn change_retention(
        &self,
        log: Option<&dyn MetadataClient>,
        period: Duration,
        now: WallTime,
        is_confirmed: bool,
    ) -> Result<RetentionChange, BackupError> {
        let mut of_log = None;
        let mut log_time = now;
        if let Some(log) = log {
            self.refuse_foreign(Lineage::read(log).await?).await?;
            of_log = Retention::read(log).await?;
            log_time = log.remote_time_us().await?.map_or(now, WallTime::from_unix_us);
        }
        let catalog = match log {
            // Before the first backup the metadata map alone has the value.
            Some(_) => self.read().await?.map(|(catalog, _)| catalog),
            None => Some(self.require().await?.0),
        };
        catalog.as_ref().map(Catalog::refuse_closed).transpose()?;
        let before = catalog.as_ref().and_then(|catalog| catalog.retention).max(of_log);
        // By the later clock, so that one that is behind hides no backup from the answer.
        let latest = TwoClocks::new(now, log_time).stamp();
        let expiring = catalog.iter().flat_map(|catalog| catalog.older_than(period, TwoClocks::new(latest, latest)));
        let change = RetentionChange {
            before: before.map(|before| before.period),
            after: period,
            expiring: expiring.cloned().collect(),
        };
        if !is_confirmed {
            return Ok(change);
        }
        let retention = Retention { revision: before.map_or(0, |before| before.revision) + 1, period };
        if catalog.is_some() {
            let set = |catalog: &mut Catalog| {
                if catalog.retention > Some(retention) {
                    return Err(BackupError::Refused("another command has changed the retention meanwhile".to_owned()));
                }
                catalog.retention = Some(retention);
                Ok(())
            };
            self.change(set).await?;
        }
        if let Some(log) = log {
            retention.store(log).await?;
            let message = format!("backups are now kept for {}", describe_period(period));
            events::record(log, now.to_unix_us(), Event::info("backup.retention_changed", "backups", message)).await;
        }
        Ok(change)
    }
}

/// Formats a period in the syntax of an option, using the largest unit that divides it evenly.
pub fn describe_period(period: Duration) -> String {
    let milliseconds = period.as_millis();
    let units = [(86_400_000, "d"), (3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let (size, unit) = units.into_iter().find(|(size, _)| milliseconds.is_multiple_of(*size)).unwrap_or((1, "ms"));
    format!("{}{unit}", milliseconds / size)
}

/// The report of a `--backup-retention` that differs from the database's retention. `None` if they are equal.
pub fn ignored_retention(option: Duration, stored: Duration) -> Option<String> {
    (option != stored).then(|| {
        format!(
            "--backup-retention {} has no effect: the database keeps backups for {}, and `alluvium ctl backup retention` changes that",
            describe_period(option),
            describe_period(stored)
        )
    })
}
