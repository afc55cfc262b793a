//! The metadata map of a [`LogState`], so that the directory's own code reads and changes it.

use std::sync::Arc;

use alluvium_directory::Directory;
use alluvium_logstore::archive::LogState;
use alluvium_logstore_api::client::{LogError, MetadataClient, MetadataSnapshot, MetadataValue, SwapOutcome};
use async_trait::async_trait;
use bytes::Bytes;
use futures::stream::BoxStream;
use parking_lot::Mutex;

/// The metadata map of a log state in memory, with a single writer. A compare-and-swap keeps the version of a value, so
/// that the unchanged records of two backups are equal and share their chunks. Other written values get the state's
/// index as their version.
pub(crate) struct MemoryMetadata(Mutex<LogState>);

impl MemoryMetadata {
    /// Returns an in-memory metadata map for `state`, and a cluster directory backed by that map.
    pub(crate) fn of(state: LogState) -> (Arc<MemoryMetadata>, Directory) {
        let metadata = Arc::new(MemoryMetadata(Mutex::new(state)));
        (metadata.clone(), Directory::new(metadata))
    }

    /// The state with all changes.
    pub(crate) fn state(&self) -> LogState {
        self.0.lock().clone()
    }

    /// Sets a key, whatever it holds.
    pub(crate) fn set(&self, key: &str, bytes: Bytes) {
        let mut state = self.0.lock();
        let version = state.index;
        state.metadata.insert(key.to_owned(), MetadataValue { version, bytes });
    }
}

#[async_trait]
impl MetadataClient for MemoryMetadata {
    async fn get(&self, key: &str) -> Result<Option<MetadataValue>, LogError> {
        Ok(self.0.lock().metadata.get(key).cloned())
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, MetadataValue)>, LogError> {
        let state = self.0.lock();
        let found = state.metadata.iter().filter(|(key, _)| key.starts_with(prefix));
        Ok(found.map(|(key, value)| (key.clone(), value.clone())).collect())
    }

    async fn watch(&self, _: &str) -> Result<BoxStream<'static, Result<MetadataSnapshot, LogError>>, LogError> {
        Err(LogError::Invalid {
            reason: "changes of the cluster metadata cannot be watched during a restore".to_owned(),
        })
    }

    async fn compare_and_swap(
        &self,
        key: &str,
        expected: Option<u64>,
        value: Option<Bytes>,
    ) -> Result<SwapOutcome, LogError> {
        let mut state = self.0.lock();
        let current = state.metadata.get(key).cloned();
        if current.as_ref().map(|current| current.version) != expected {
            return Ok(SwapOutcome::Conflict { current });
        }
        let version = expected.unwrap_or(state.index);
        let Some(bytes) = value else {
            state.metadata.remove(key);
            return Ok(SwapOutcome::Swapped { version: None });
        };
        state.metadata.insert(key.to_owned(), MetadataValue { version, bytes });
        Ok(SwapOutcome::Swapped { version: Some(version) })
    }
}
