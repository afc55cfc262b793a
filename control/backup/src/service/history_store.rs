//! [`HistoryStore`]: the part of the cluster's object store in which the console keeps its history.
//!
//! Each hour is one object, `console/history/<hours since 1970>`. The admin API gets this type and not the whole store, so it cannot reach
//! the objects of any tier.

use alluvium_objects::{ObjectStore, SwapError, Versioned};
use alluvium_storage::object::ObjectError;

const PREFIX: &str = "console/history";

/// The part of the cluster's object store in which the console keeps its history, one object per hour. Hours are
/// counted since 1970 UTC.
#[derive(Clone, Debug)]
pub struct HistoryStore {
    objects: ObjectStore,
}

fn key(hour: u64) -> String {
    format!("{PREFIX}/{hour:08}")
}

impl HistoryStore {
    /// Creates a handle without accessing the store.
    pub fn new(objects: ObjectStore) -> HistoryStore {
        HistoryStore { objects }
    }

    /// Returns the hours for which console history is stored, oldest first.
    pub async fn hours(&self) -> Result<Vec<u64>, ObjectError> {
        let keys = self.objects.list(PREFIX).await?;
        let mut hours: Vec<u64> = keys.iter().filter_map(|key| key.rsplit('/').next()?.parse().ok()).collect();
        hours.sort_unstable();
        Ok(hours)
    }

    /// The content of an hour, or `None` if the hour is not stored.
    pub async fn read(&self, hour: u64) -> Result<Option<Versioned>, ObjectError> {
        self.objects.read_versioned(&key(hour)).await
    }

    /// Replaces the content that [`HistoryStore::read`] has `found`. It fails if another process has written the hour since.
    pub async fn replace(&self, hour: u64, found: Option<&Versioned>, content: Vec<u8>) -> Result<(), SwapError> {
        if found.is_none_or(|found| found.bytes != content) {
            self.objects.swap(&key(hour), found, content.into()).await?;
        }
        Ok(())
    }

    /// Deletes all hours except the newest `count`.
    pub async fn keep_newest(&self, count: usize) -> Result<(), ObjectError> {
        let hours = self.hours().await?;
        for oldest in &hours[..hours.len().saturating_sub(count)] {
            self.objects.delete(&key(*oldest)).await?;
        }
        Ok(())
    }
}
