//! The check of a store of backups: its catalog, markers and descriptors. The copied layers and pieces are read by a verification.

use std::collections::HashSet;

use alluvium_logstore::archive::{RECOVERY_OBJECT, RecoveryError, RecoveryObject, Stage};
use alluvium_objects::duplicated::has_both_copies;
use alluvium_pageserver::cluster::store_identity::IDENTITY_OBJECT;
use alluvium_storage::object::Finding;
use alluvium_storage::object::finding::{ALTERED, MISSING, Outcome};
use bytes::Bytes;

use super::Pass;
use crate::catalog::{BACKUPS_IDENTITY, BackupStore, marker, of_backups};
use crate::chunks;
use crate::descriptor::{descriptor_key, sound_copy};
use crate::error::BackupError;
use crate::record::BackupRecord;

impl Pass<'_> {
    pub(super) async fn check_backups(&mut self) -> Result<(), BackupError> {
        let Some(backups) = &self.scrubber.backups else { return Ok(()) };
        backups.refuse_foreign(self.lineage().await?).await?;
        if let Some(finding) = backups.repair_catalog().await? {
            self.found(finding).await;
        }
        let mut sound_chunks = HashSet::new();
        for record in self.check_markers(backups).await? {
            let key = descriptor_key(record.id);
            let is_sound = |object: &Bytes| sound_copy(&key, object).ok();
            let Some(frame) = self.check_duplicated(backups, record.id, &key, is_sound).await? else { continue };
            for chunk in chunks::keys(&key, frame)? {
                if sound_chunks.contains(&chunk) {
                    continue;
                }
                let is_sound = |object: &Bytes| chunks::sound_chunk(&chunk, object);
                match self.check_duplicated(backups, record.id, &chunk, is_sound).await? {
                    Some(_) => drop(sound_chunks.insert(chunk)),
                    // Otherwise the next backup would share it.
                    None if backups.keeps(record.id).await? => backups.add_suspects(&[chunk]).await?,
                    None => break,
                }
            }
        }
        Ok(())
    }

    /// Repairs the two objects that mark the store as one of backups, and returns its backups.
    async fn check_markers(&mut self, backups: &BackupStore) -> Result<Vec<BackupRecord>, BackupError> {
        // Before the catalog: a restore closes that before it changes these, so the swaps fail if one has begun since.
        let store = backups.objects();
        let point = RecoveryObject::read(store).await;
        let identity = store.read_versioned(IDENTITY_OBJECT).await?;
        let Some((catalog, _)) = backups.read().await?.filter(|(catalog, _)| !catalog.is_closed) else {
            return Ok(Vec::new());
        };
        // The first backup may have written both since they were read.
        if catalog.kept().next().is_none() {
            return Ok(Vec::new());
        }
        let damaged_point = match point {
            // The store has become a database's, with an identity of its own.
            Ok(Some((found, _))) if found.stage != Stage::Backup => return Ok(Vec::new()),
            Ok(Some((_, stored))) => (!RecoveryObject::is_intact(&stored)).then_some(Some(stored)),
            Ok(None) => Some(None),
            Err(RecoveryError::Damaged(stored)) => Some(Some(stored)),
            Err(error) => return Err(error.into()),
        };
        let repaired = |key, is_there| {
            Finding::repaired(&of_backups(key), if is_there { ALTERED } else { MISSING }, "it was rewritten")
        };
        if let Some(stored) = damaged_point {
            marker(self.lineage().await?).swap(store, stored.as_ref()).await?;
            self.found(repaired(RECOVERY_OBJECT, stored.is_some())).await;
        }
        if identity.as_ref().is_none_or(|found| found.bytes != BACKUPS_IDENTITY) {
            store.swap(IDENTITY_OBJECT, identity.as_ref(), Bytes::from_static(BACKUPS_IDENTITY)).await?;
            self.found(repaired(IDENTITY_OBJECT, identity.is_some())).await;
        }
        Ok(catalog.kept().cloned().collect())
    }

    /// Checks an object of the backup `id` that holds its contents twice, and returns these unless both copies are lost.
    async fn check_duplicated(
        &mut self,
        backups: &BackupStore,
        id: u64,
        key: &str,
        sound_copy: impl Fn(&Bytes) -> Option<Bytes>,
    ) -> Result<Option<Bytes>, BackupError> {
        let found = backups.objects().read_versioned(key).await?;
        let Some((found, copy)) = found.as_ref().and_then(|found| Some((found, sound_copy(&found.bytes)?))) else {
            // A backup is taken off the list before its objects are deleted.
            if backups.keeps(id).await? {
                let remedy = format!(
                    "backup {id} cannot be restored, and old backups are not deleted. Run `alluvium ctl backup create`, then \
                     `alluvium ctl backup delete {id} --purge`"
                );
                let fault = if found.is_some() { ALTERED } else { MISSING };
                self.found(Finding::new(Outcome::Lasting, &of_backups(key), fault, &remedy)).await;
            }
            return Ok(None);
        };
        if !has_both_copies(&found.bytes, &copy) {
            backups.objects().swap(key, Some(found), copy.repeat(2).into()).await?;
            self.found(Finding::repaired(&of_backups(key), ALTERED, "it was rewritten from its intact copy")).await;
        }
        self.pace(found.bytes.len() as u64).await;
        Ok(Some(copy))
    }
}
