//! The deletion of a branch's objects, which spares the layers of kept backups.
//!
//! A restore in place or a promotion starts a cluster in a store of backups. The other backups share their layers with that cluster,
//! or have layers that look like orphans to it. They are the only remedy if the restored data turns out to be damaged. So no layer from
//! before the restore is deleted while the object [`KEPT_BACKUPS`] exists. It is removed once the restored backup has been verified.

use alluvium_objects::ObjectStore;
use alluvium_storage::object::ObjectError;
use alluvium_storage::{Generation, LayerName};

/// The object that keeps the backups of a store in which a cluster runs. It holds the number of the restored backup, in decimal.
pub const KEPT_BACKUPS: &str = "backup/kept";

/// One round of deletions. It reads [`KEPT_BACKUPS`] at most once, and not at all in a cluster that was never restored.
pub(crate) struct Deletion<'a> {
    store: &'a ObjectStore,
    timeline: u32,
    keeps_backups: Option<bool>,
}

impl<'a> Deletion<'a> {
    /// Begins a round. `generation` is any generation of the present timeline.
    pub(crate) fn new(store: &'a ObjectStore, generation: Generation) -> Self {
        Deletion { store, timeline: generation.timeline(), keeps_backups: None }
    }

    /// Deletes an object. Returns false if it is spared, in which case a later round must try again.
    pub(crate) async fn delete(&mut self, key: &str) -> Result<bool, ObjectError> {
        let is_older = layer_name(key).is_some_and(|name| name.generation.timeline() < self.timeline);
        if is_older && self.keeps_backups.is_none() {
            self.keeps_backups = Some(self.store.read_versioned(KEPT_BACKUPS).await?.is_some());
        }
        if is_older && self.keeps_backups == Some(true) {
            return Ok(false);
        }
        self.store.delete(key).await.map(|()| true)
    }

    /// Deletes objects. Returns false if some are spared.
    pub(crate) async fn delete_all(mut self, keys: &[String]) -> Result<bool, ObjectError> {
        let mut is_complete = true;
        for key in keys {
            is_complete &= self.delete(key).await?;
        }
        Ok(is_complete)
    }
}

/// Returns the name of the layer that a key stands for.
pub(crate) fn layer_name(key: &str) -> Option<LayerName> {
    key.rsplit('/').next().and_then(LayerName::parse)
}
