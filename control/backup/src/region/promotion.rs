//! [`Promotion`]: fences the first region, and makes the store of backups that of a cluster.
//!
//! The fence is that of a restore: the first region's log stops when it next writes a recovery point, and never starts again. Its
//! store is otherwise unchanged, so the last point can still be backed up.

use alluvium_logstore::archive::{LogState, RECOVERY_OBJECT, RecoveryObject, Stage, mark_fence};
use alluvium_logstore_api::time::WallTime;
use alluvium_objects::{SwapError, Versioned};

use crate::Stores;
use crate::ancestry::refuse_put_back;
use crate::catalog::BackupStore;
use crate::copy::Progress;
use crate::error::BackupError;
use crate::install::Renewal;
use crate::record::BackupKind;
use crate::restore::{Restore, Source, Summary};
use crate::salvage::Selection;
use crate::writer::BackupWriter;

/// The maximum number of attempts to fence a log that is still writing recovery points.
const ATTEMPTS: usize = 8;

/// The steps of a promotion that act on the old primary region: fencing its store and backing it up.
pub struct Fencing {
    old: Stores,
    backups: BackupStore,
    writer: BackupWriter,
}

impl Fencing {
    /// Creates the fencing state without accessing the stores.
    pub fn new(old: Stores, backups: BackupStore) -> Fencing {
        Fencing { writer: BackupWriter::new(old.clone(), backups.clone()).for_promotion(), old, backups }
    }

    /// Reads the old store's recovery object. Fails unless the backups belong to the old store's database.
    pub(super) async fn read(&self) -> Result<(RecoveryObject, Versioned), BackupError> {
        let missing = || BackupError::NotFound(format!("the old store has no object {RECOVERY_OBJECT:?}"));
        let catalog = self.backups.read().await?.map(|(catalog, _)| catalog);
        let (found, version) = RecoveryObject::read(&self.old.archive).await?.ok_or_else(missing)?;
        let log = catalog.as_ref().map(|catalog| catalog.log);
        if log != Some(found.point.lineage.log) || matches!(found.stage, Stage::Backup | Stage::Importing(_)) {
            return Err(BackupError::Refused("the old store does not hold the database of these backups".to_owned()));
        }
        if found.stage != Stage::Live {
            return Err(BackupError::Refused("a disaster recovery of the old store is under way".to_owned()));
        }
        // After a promotion, the old store only remains to be fenced.
        if let Some(catalog) = catalog.filter(|catalog| !catalog.is_closed) {
            refuse_put_back(&catalog, &found.point)?;
        }
        Ok((found, version))
    }

    /// Whether the old store is fenced. Changes nothing. [`BackupError::Refused`] if it is not the source of the backups.
    pub async fn is_fenced(&self) -> Result<bool, BackupError> {
        self.read().await.map(|(found, _)| found.fence > found.point.lineage.timeline)
    }

    /// The state of the old store's recovery point.
    pub async fn state(&self) -> Result<LogState, BackupError> {
        Ok(self.read().await?.0.point.state)
    }

    /// Fences the old store. May be repeated.
    pub async fn fence(&self) -> Result<(), BackupError> {
        for _ in 0..ATTEMPTS {
            let (found, version) = self.read().await?;
            let fence = found.point.lineage.timeline + 1;
            if found.fence >= fence {
                return Ok(());
            }
            mark_fence(&self.old.archive, fence).await?;
            match (RecoveryObject { fence, ..found }).swap(&self.old.archive, Some(&version)).await {
                Ok(_) => return Ok(()),
                Err(SwapError::Conflict { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(BackupError::Unavailable(format!("object {RECOVERY_OBJECT:?} of the old store keeps changing")))
    }

    /// Backs up the old store's recovery point, unless the newest backup has it or the store is closed.
    pub async fn back_up(&mut self, now: WallTime, progress: &Progress) -> Result<(), BackupError> {
        if self.backups.read().await?.is_some_and(|(catalog, _)| catalog.is_closed) {
            return Ok(());
        }
        let point = self.writer.source_point().await?;
        let newest = self.backups.open(None, true).await?.1.image.point;
        if newest.position() >= point.position() {
            return Ok(());
        }
        self.warm_up(now, progress).await
    }

    /// Makes a backup unconditionally, so that the next backup need not list the store or wait for layer files to be
    /// copied.
    pub async fn warm_up(&mut self, now: WallTime, progress: &Progress) -> Result<(), BackupError> {
        self.writer.run(BackupKind::Continuous, now, progress).await.map(drop)
    }
}

/// A promotion that has been checked and not begun.
pub struct Promotion {
    backups: BackupStore,
    restore: Restore,
    salvages: bool,
}

async fn plan_restore(backups: &BackupStore, source: Source, salvages: bool) -> Result<Restore, BackupError> {
    let selection = Selection { salvages, ..Selection::default() };
    Restore::plan_selected(Stores::single(backups.objects().clone()), source, selection, &Progress::default()).await
}

impl Promotion {
    /// Checks the newest backup as a restore does, and changes nothing. `None` if the store has been promoted already.
    pub async fn plan(backups: &BackupStore) -> Result<Option<Promotion>, BackupError> {
        Promotion::plan_with(backups, false).await
    }

    /// Plans like [`Promotion::plan`]. `salvages` has the meaning that it has in a [`Selection`].
    pub async fn plan_with(backups: &BackupStore, salvages: bool) -> Result<Option<Promotion>, BackupError> {
        let stage = RecoveryObject::read(backups.objects()).await?.map(|(found, _)| found.stage);
        let none = || BackupError::NotFound("the store holds no backups".to_owned());
        let (catalog, _) = backups.read().await?.ok_or_else(none)?;
        if catalog.is_closed
            && matches!(stage, Some(Stage::Prepared | Stage::Claimed(_) | Stage::Live | Stage::Restoring(_)))
        {
            return Ok(None);
        }
        // By its number: a restore of `Source::Own` would fence a cluster that has begun in this store meanwhile.
        let source = Source::OwnBackup(catalog.backups.last().ok_or_else(none)?.id);
        let mut attempt = plan_restore(backups, source, salvages).await;
        for _ in 1..ATTEMPTS {
            // The next continuous backup has replaced it.
            let Err(BackupError::NotFound(_)) = attempt else { break };
            let source = Source::OwnBackup(backups.open(None, true).await?.0.id);
            attempt = plan_restore(backups, source, salvages).await;
        }
        Ok(Some(Promotion { backups: backups.clone(), restore: attempt?, salvages }))
    }

    /// The state that the plan found.
    pub fn summary(&self) -> &Summary {
        &self.restore.summary
    }

    /// Closes the store for backups, and restores the newest backup in place. That backup may be later than the planned
    /// one. The call is refused if one of its streams ends earlier than in `least`. After an error other than
    /// [`BackupError::Refused`], plan and run the promotion again.
    pub async fn run(self, least: &LogState, renewal: Renewal, progress: &Progress) -> Result<Summary, BackupError> {
        let Promotion { backups, mut restore, salvages } = self;
        // From here on no backup is added, so none that a regional standby has shown is left out.
        backups.close().await?;
        let (newest, state) =
            backups.open(None, true).await.map(|(record, found)| (record.id, found.image.point.state))?;
        // An earlier promotion may have closed the store before the last commits were backed up.
        if least.streams.iter().any(|(stream, found)| state.end(*stream) < found.end_lsn) {
            return Err(BackupError::Refused(format!(
                "backup {newest}, the newest, lacks commits of the old store, and no region accepts writes: run `alluvium ctl \
                 disaster-recovery` on the old store to keep them, or `alluvium ctl promote` to give them up"
            )));
        }
        // A switchover records its handover after the plan, even if it had nothing more to back up.
        if restore.summary.backup != Some(newest) || !least.streams.is_empty() && !restore.summary.continues_flows {
            restore = plan_restore(&backups, Source::OwnBackup(newest), salvages).await?;
        }
        restore.run(renewal, progress).await
    }
}
