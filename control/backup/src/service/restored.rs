//! The verification of the backup that a cluster was restored from in place, which ends the other backups of its store.

use std::time::Duration;

use alluvium_cluster::health::events::Event;
use alluvium_pageserver::deletion::KEPT_BACKUPS;
use tokio::time::sleep;

use super::Service;
use crate::catalog::BackupStore;
use crate::error::BackupError;

/// The wait after the start of the process. A cluster with cold caches needs the object store for its clients first.
const FIRST_AFTER: Duration = Duration::from_secs(10);
/// The wait after a verification that could not read the store.
const RETRY_AFTER: Duration = Duration::from_secs(60);
/// The wait after a verification that has found damage. Page servers or an operator may repair it meanwhile.
const RECHECK_AFTER: Duration = Duration::from_secs(24 * 3600);

impl Service {
    /// Verifies the restored backup if the store keeps backups for it, until it passes.
    pub(super) async fn verify_restored(&self) {
        let Some(stores) = &self.stores else { return };
        let backups = BackupStore::new(stores.objects.clone(), self.inspector.renewal().archive);
        let mut pause = FIRST_AFTER;
        loop {
            sleep(pause).await;
            pause = match backups.verify_restored().await {
                // Only a restore sets the object, and this process does not outlive one.
                Ok(None) => return,
                Ok(Some(id)) => {
                    let message = format!("the restored backup {id} is intact, so this store's backups are given up");
                    return self.record(Event::info("backup.restore_verified", "backups", message)).await;
                }
                Err(BackupError::Damaged(reason)) => {
                    let message = format!(
                        "the restored data is damaged: {reason}. The backups in this store are kept: restore one into an empty \
                         store with `alluvium ctl disaster-recovery --from`, or delete the object {KEPT_BACKUPS:?} to give them up"
                    );
                    tracing::error!("{message}");
                    self.record(Event::error("backup.restore_damaged", "backups", message)).await;
                    RECHECK_AFTER
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot verify the restored backup yet");
                    RETRY_AFTER
                }
            };
        }
    }
}
