//! The life of a backup in the catalog.
//!
//! ```text
//!   listed ──► replaced by the next continuous backup of its hour ───────────────► gone
//!     │ ▲                                                                           ▲
//!     │ └── undelete, which also holds it ──┐                                       │
//!     └──► expired, or deleted by a command ┴──► after seven days, or when purged ──┘
//! ```
//!
//! The newest backup, a held one and a leased one are neither replaced nor expired. Periods begin and end by [`TwoClocks`], which only a
//! writer of backups has. So a command leaves the end of a period open, and the next backup fills it in.

use std::collections::BTreeSet;
use std::time::Duration;

use alluvium_logstore_api::time::{TwoClocks, WallTime};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{BackupStore, Catalog, References, no_such_backup};
use crate::error::BackupError;
use crate::record::{BackupKind, BackupRecord};

/// The time for which an expired or deleted backup can be brought back.
pub const RECOVERABLE_FOR: Duration = Duration::from_secs(7 * 86_400);
/// The maximum number of listed backups. Beyond it, the oldest continuous backups are thinned to one a day, and
/// on-demand backups are refused.
pub(crate) const MAX_BACKUPS: usize = 10_000;
/// The prefix of one object for each held backup. Only the rebuilding of a lost catalog reads them.
pub(super) const HOLDS: &str = "backup/holds";
const HOUR_US: u64 = 3_600_000_000;
const DAY_US: u64 = 24 * HOUR_US;

/// The reason why a backup is no longer listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum Removal {
    /// The backup was older than the retention period.
    Expired,
    /// A command has deleted the backup.
    Deleted,
    /// A command has deleted the backup permanently. Its objects stay only until its leases end.
    Purged,
}

/// A backup that is no longer listed, and whose objects are still kept.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedBackup {
    /// The backup.
    pub record: BackupRecord,
    /// The reason why the backup is no longer listed.
    pub removal: Removal,
    /// The time until which the backup can be undeleted. It is `None` until the next backup is complete.
    pub kept_until: Option<WallTime>,
    /// Whether the backup has expired and no event has recorded that yet. A backup that is made without access to the
    /// log records no events.
    pub(crate) awaits_event: bool,
}

impl Catalog {
    /// Adds a backup to the catalog, and removes the continuous backups that it supersedes.
    pub(crate) fn add(&mut self, record: BackupRecord) {
        let added = record.id;
        self.insert(record);
        self.thin(HOUR_US, usize::MAX, added);
        self.thin(DAY_US, self.backups.len().saturating_sub(MAX_BACKUPS), added);
    }

    fn insert(&mut self, record: BackupRecord) {
        self.backups.retain(|other| other.id != record.id);
        self.backups.push(record);
        self.backups.sort_by_key(BackupRecord::order);
    }

    /// Removes up to `most` continuous backups, oldest first, that were made in the same period as the one before them.
    fn thin(&mut self, period_us: u64, most: usize, added: u64) {
        let mut last_period = None;
        let mut replaced = BTreeSet::new();
        for record in self.backups.iter().filter(|record| record.kind == BackupKind::Continuous) {
            // Only neighbours in the log's order are compared, and only for equality. So a clock that jumps keeps more backups.
            let period = record.created.to_unix_us() / period_us;
            let is_repeated = last_period.replace(period) == Some(period);
            if is_repeated && replaced.len() < most && record.id != added && !self.is_protected(record.id) {
                replaced.insert(record.id);
            }
        }
        self.backups.retain(|record| !replaced.contains(&record.id));
    }

    fn is_protected(&self, id: u64) -> bool {
        let is_newest = self.backups.last().is_some_and(|newest| newest.id == id);
        is_newest || self.last_intact().contains(&id) || self.held.contains(&id) || self.is_leased(id)
    }

    /// Returns the backups that may have the only intact copy of a branch, and therefore do not expire. These are the newest backup
    /// without any damage, and for each branch that is damaged now, the newest backup in which it was not.
    fn last_intact(&self) -> Vec<u64> {
        let newest_first = || self.backups.iter().rev();
        let complete = newest_first().find(|record| record.damaged_branches.is_empty());
        let damaged_now = self.backups.last().into_iter().flat_map(|newest| &newest.damaged_branches);
        let with_branch =
            damaged_now.filter_map(|name| newest_first().find(|record| !record.damaged_branches.contains(name)));
        with_branch.chain(complete).map(|record| record.id).collect()
    }

    /// The backups beyond a retention of `period`, other than the newest one, the last intact ones and the held ones.
    pub(super) fn older_than(&self, period: Duration, clocks: TwoClocks) -> impl Iterator<Item = &BackupRecord> {
        let earlier = &self.backups[..self.backups.len().saturating_sub(1)];
        let intact = self.last_intact();
        earlier
            .iter()
            .filter(move |record| !intact.contains(&record.id))
            .filter(move |record| clocks.have_reached(record.created.after(period)) && !self.held.contains(&record.id))
    }

    /// Ends the leases, the backups and the deleted backups whose time is over.
    pub(crate) fn expire(&mut self, clocks: TwoClocks) {
        self.expire_leases(clocks);
        let retention = self.retention.expect("a backup stores the retention before it applies it");
        let old = self.older_than(retention.period, clocks).map(|record| record.id);
        for id in old.filter(|id| !self.is_leased(*id)).collect::<Vec<_>>() {
            self.unlist(id, Removal::Expired);
        }
        for deleted in &mut self.deleted {
            if clocks.have_reached(*deleted.kept_until.get_or_insert(clocks.stamp().after(RECOVERABLE_FOR))) {
                deleted.removal = Removal::Purged;
            }
        }
        self.forget_purged();
    }

    fn unlist(&mut self, id: u64, removal: Removal) {
        let awaits_event = removal == Removal::Expired;
        let unlisted = self.backups.extract_if(.., |record| record.id == id);
        self.deleted.extend(unlisted.map(|record| DeletedBackup { record, removal, kept_until: None, awaits_event }));
    }

    /// Releases the purged backups that have no lease to garbage collection.
    pub(super) fn forget_purged(&mut self) {
        let mut deleted = std::mem::take(&mut self.deleted);
        deleted.retain(|deleted| deleted.removal != Removal::Purged || self.is_leased(deleted.record.id));
        self.deleted = deleted;
    }

    /// The backups whose objects are kept: the listed ones and the deleted ones.
    pub(crate) fn kept(&self) -> impl Iterator<Item = &BackupRecord> {
        self.backups.iter().chain(self.deleted.iter().map(|deleted| &deleted.record))
    }

    fn lists(&self, id: u64) -> bool {
        self.backups.iter().any(|record| record.id == id)
    }

    /// Places a hold on a listed backup. With `undeletes`, a deleted backup is accepted too, and is listed again.
    fn hold(&mut self, id: u64, undeletes: bool) -> Result<(), BackupError> {
        let is_wanted = |deleted: &DeletedBackup| deleted.record.id == id && deleted.removal != Removal::Purged;
        if let Some(index) = self.deleted.iter().position(is_wanted).filter(|_| undeletes) {
            let record = self.deleted.remove(index).record;
            self.insert(record);
        }
        if !self.lists(id) {
            return Err(self.not_listed(id));
        }
        self.held.insert(id);
        Ok(())
    }

    /// The error for a backup that is not listed.
    pub(super) fn not_listed(&self, id: u64) -> BackupError {
        if self.deleted.iter().any(|deleted| deleted.record.id == id && deleted.removal != Removal::Purged) {
            return BackupError::NotFound(format!(
                "backup {id} is deleted: `alluvium ctl backup undelete {id}` brings it back"
            ));
        }
        no_such_backup(Some(id))
    }
}

fn hold_key(id: u64) -> String {
    format!("{HOLDS}/{id}")
}

impl BackupStore {
    /// Deletes a backup. It can be brought back for [`RECOVERABLE_FOR`]. A held one is refused.
    pub async fn delete(&self, id: u64) -> Result<(), BackupError> {
        self.remove(id, Removal::Deleted).await
    }

    /// Permanently deletes a listed or deleted backup, and the objects that no other backup needs. A held backup is
    /// refused.
    pub async fn purge(&self, id: u64) -> Result<(), BackupError> {
        self.remove(id, Removal::Purged).await?;
        self.collect_garbage(None, &mut References::default()).await.map(drop)
    }

    async fn remove(&self, id: u64, removal: Removal) -> Result<(), BackupError> {
        // Not within the change, which may run again after it has taken effect.
        let catalog = self.read_open().await?;
        let is_purgeable = removal == Removal::Purged && catalog.kept().any(|record| record.id == id);
        if !catalog.lists(id) && !is_purgeable {
            return Err(catalog.not_listed(id));
        }
        let remove = |catalog: &mut Catalog| {
            if catalog.held.contains(&id) {
                return Err(BackupError::Refused(format!(
                    "backup {id} is held: run `alluvium ctl backup release {id}` first"
                )));
            }
            catalog.unlist(id, removal);
            if removal == Removal::Purged {
                let deleted = catalog.deleted.iter_mut().filter(|deleted| deleted.record.id == id);
                deleted.for_each(|deleted| deleted.removal = removal);
                catalog.forget_purged();
            }
            Ok(())
        };
        self.change(remove).await.map(drop)
    }

    /// Keeps a backup until it is released, whatever the retention.
    pub async fn hold(&self, id: u64) -> Result<(), BackupError> {
        self.store_hold(id, false).await
    }

    /// Lists a deleted or expired backup again, and places a hold on it. Without the hold, an expired backup would
    /// expire again with the next backup.
    pub async fn undelete(&self, id: u64) -> Result<(), BackupError> {
        self.store_hold(id, true).await
    }

    async fn store_hold(&self, id: u64, undeletes: bool) -> Result<(), BackupError> {
        // A trial on a copy, so that a wrong number or a wrong store gets no object.
        self.read_open().await?.hold(id, undeletes)?;
        self.objects.put(&hold_key(id), Bytes::from_static(b"held")).await?;
        self.change(|catalog| catalog.hold(id, undeletes)).await.map(drop)
    }

    /// Ends the hold of a backup. The retention then applies to it again.
    pub async fn release(&self, id: u64) -> Result<(), BackupError> {
        let catalog = self.read_open().await?;
        if !catalog.lists(id) {
            return Err(catalog.not_listed(id));
        }
        let release = |catalog: &mut Catalog| {
            catalog.held.remove(&id);
            Ok(())
        };
        self.change(release).await?;
        Ok(self.objects.delete(&hold_key(id)).await?)
    }
}
