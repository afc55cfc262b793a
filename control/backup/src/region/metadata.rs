//! The metadata map of a regional standby: that of the newest backup, and the volatile keys of this process.

use alluvium_logstore::archive::RecoveryPoint;
use alluvium_logstore_api::archive::LINEAGE_KEY;
use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::{BoxStream, StreamExt, unfold};
use tokio::sync::watch;

use crate::VOLATILE_PREFIXES;

/// Returns the error for any attempt to change a regional standby's metadata.
pub(super) fn read_only() -> LogError {
    LogError::Invalid { reason: "a regional standby is read-only".to_owned() }
}

fn is_volatile(key: &str) -> bool {
    VOLATILE_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
}

#[derive(Default)]
struct Map {
    /// Counts changes. It is also the version of the last volatile key that was written.
    changes: u64,
    values: std::collections::BTreeMap<String, MetadataValue>,
}

impl Map {
    fn list(&self, prefix: &str) -> Vec<(String, MetadataValue)> {
        let found = self.values.range(prefix.to_owned()..).take_while(|(key, _)| key.starts_with(prefix));
        found.map(|(key, value)| (key.clone(), value.clone())).collect()
    }
}

/// The metadata map of a regional standby. It consists of the newest backup's map and the volatile keys of this
/// process.
#[derive(Default)]
pub(super) struct BackupMetadata(watch::Sender<Map>);

impl BackupMetadata {
    /// Replaces the metadata with that of `point`, but keeps the volatile keys of this process.
    pub(super) fn show(&self, point: &RecoveryPoint) {
        self.0.send_modify(|map| {
            map.changes += 1;
            map.values.retain(|key, _| is_volatile(key));
            map.values.extend(point.state.metadata.clone());
            map.values.insert(LINEAGE_KEY.to_owned(), MetadataValue { version: 0, bytes: point.lineage.encode() });
        });
    }
}

#[async_trait]
impl MetadataClient for BackupMetadata {
    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        Ok(self.0.borrow().values.get(key).cloned())
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        Ok(self.0.borrow().list(prefix))
    }

    async fn watch(&self, prefix: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        let mut map = self.0.subscribe();
        map.mark_changed();
        let states = unfold((map, prefix.to_owned()), |(mut map, prefix)| async move {
            map.changed().await.ok()?;
            let state = {
                let map = map.borrow_and_update();
                MetadataSnapshot { index: map.changes, values: map.list(&prefix) }
            };
            Some((Ok(state), (map, prefix)))
        });
        Ok(states.boxed())
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        if !is_volatile(key) {
            return Err(read_only());
        }
        let mut outcome = SwapOutcome::Swapped { version: None };
        self.0.send_if_modified(|map| {
            let current = map.values.get(key);
            if current.map(|current| current.version) != expected {
                outcome = SwapOutcome::Conflict { current: current.cloned() };
                return false;
            }
            map.changes += 1;
            let version = map.changes;
            outcome = SwapOutcome::Swapped { version: value.is_some().then_some(version) };
            match value {
                Some(bytes) => map.values.insert(key.to_owned(), MetadataValue { version, bytes }),
                None => map.values.remove(key),
            };
            true
        });
        Ok(outcome)
    }
}
