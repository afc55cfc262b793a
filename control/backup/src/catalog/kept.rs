//! The backups of a store that has become a cluster's store.
//!
//! A restore in place reads no layer, so that it takes seconds at any size. The store's backups therefore stay restorable until the
//! restored one has been verified. The object [`KEPT_BACKUPS`] exists meanwhile, and makes page servers spare their layers.

use alluvium_pageserver::deletion::KEPT_BACKUPS;

use super::{BackupStore, Catalog};
use crate::copy::Progress;
use crate::error::BackupError;
use crate::verify::verify_objects;

impl BackupStore {
    /// Keeps all backups until the backup `restored` has been verified. It must precede the start of a cluster in this store.
    pub(crate) async fn keep_until_verified(&self, restored: u64) -> Result<(), BackupError> {
        Ok(self.objects.put(KEPT_BACKUPS, restored.to_string().into()).await?)
    }

    /// Refuses a closed store, unless its backups are still kept.
    pub(super) async fn refuse_given_up(&self, catalog: &Catalog) -> Result<(), BackupError> {
        if catalog.is_closed && self.objects.read_versioned(KEPT_BACKUPS).await?.is_some() {
            return Ok(());
        }
        catalog.refuse_closed()
    }

    /// Verifies the restored backup, gives up the store's backups if it is intact, and returns its number. Returns `None` if no backups
    /// are kept. Only the cluster that runs in this store may call this.
    pub(crate) async fn verify_restored(&self) -> Result<Option<u64>, BackupError> {
        let Some(found) = self.objects.read_versioned(KEPT_BACKUPS).await? else { return Ok(None) };
        let restored = str::from_utf8(&found.bytes).ok().and_then(|text| text.parse().ok());
        let restored = restored.ok_or_else(|| BackupError::damaged(KEPT_BACKUPS, "it names no backup"))?;
        verify_objects(self, Some(restored), &Progress::default()).await?;
        self.objects.delete(KEPT_BACKUPS).await?;
        Ok(Some(restored))
    }
}
