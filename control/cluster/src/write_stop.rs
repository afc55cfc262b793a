//! The stop of all writes for a switchover to another region: one key of the metadata map.
//!
//! A switchover writes the key, and then takes the epoch of every branch. A primary takes its epoch, and then looks for the key. One of
//! them always sees the other, so no commit is acknowledged once the epochs are taken.

use std::time::Duration;

use alluvium_logstore_api::client::{LogError, MetadataClient, SwapOutcome};
use bytes::Bytes;
use futures::StreamExt;
use tokio::time::sleep;

/// The metadata key of the write stop. It is volatile, so a database that is restored from a backup does not have it.
const KEY: &str = "volatile/write-stop";
const REVOCABLE: &[u8] = b"revocable";
/// The prefix of the value of a final write stop. The URL of the store to which the database moves follows it.
const FINAL: &[u8] = b"final ";
/// The pause before the log is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(250);

/// The metadata record that stops all writes for a switchover to another region.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteStop {
    version: u64,
    /// Another region may accept writes, so the stop cannot be revoked.
    pub is_final: bool,
}

impl WriteStop {
    /// The stop that is in force.
    pub async fn read(metadata: &dyn MetadataClient) -> Result<Option<WriteStop>, LogError> {
        let found = metadata.get(KEY).await?;
        Ok(found.map(|found| WriteStop { version: found.version, is_final: found.bytes != REVOCABLE }))
    }

    /// Stops writes, or returns the stop that is in force. Primaries that run must still be fenced.
    pub async fn begin(metadata: &dyn MetadataClient) -> Result<WriteStop, LogError> {
        metadata.compare_and_swap(KEY, None, Some(Bytes::from_static(REVOCABLE))).await?;
        let revoked = || LogError::Unavailable { reason: "the stop of writes was revoked concurrently".to_owned() };
        WriteStop::read(metadata).await?.ok_or_else(revoked)
    }

    /// Makes the write stop final for the move to the store at the URL `target`. Returns false if the stop has changed
    /// since it was read, because writes may have been accepted meanwhile. Also returns false if it is final for
    /// another store, because a database has only one successor.
    pub async fn finalize(self, metadata: &dyn MetadataClient, target: &str) -> Result<bool, LogError> {
        let value = Bytes::from([FINAL, target.trim_end_matches('/').as_bytes()].concat());
        if self.is_final {
            return Ok(metadata.get(KEY).await?.is_some_and(|found| found.bytes == value));
        }
        self.swap(metadata, Some(value)).await
    }

    /// Lets primaries start again. Returns false if the write stop is final, or has changed since it was read.
    pub async fn revoke(self, metadata: &dyn MetadataClient) -> Result<bool, LogError> {
        Ok(!self.is_final && self.swap(metadata, None).await?)
    }

    async fn swap(self, metadata: &dyn MetadataClient, value: Option<Bytes>) -> Result<bool, LogError> {
        Ok(matches!(metadata.compare_and_swap(KEY, Some(self.version), value).await?, SwapOutcome::Swapped { .. }))
    }

    /// Resolves when writes are stopped. Waits through outages of the log service.
    pub async fn begun(metadata: &dyn MetadataClient) {
        loop {
            if let Ok(mut states) = metadata.watch(KEY).await {
                while let Some(Ok(state)) = states.next().await {
                    if state.values.is_empty() {
                        continue;
                    }
                    // A watch may show an old state.
                    match WriteStop::read(metadata).await {
                        Ok(Some(_)) => return,
                        Ok(None) => {}
                        Err(_) => break,
                    }
                }
            }
            sleep(ASK_AGAIN).await;
        }
    }

    /// Resolves when writes are not stopped. Waits through outages of the log service.
    pub async fn absent(metadata: &dyn MetadataClient) {
        let mut is_logged = false;
        loop {
            match WriteStop::read(metadata).await {
                Ok(None) => return,
                Ok(Some(_)) if !std::mem::replace(&mut is_logged, true) => {
                    tracing::warn!("a switchover to another region has stopped writes: no primary can start");
                }
                _ => {}
            }
            sleep(ASK_AGAIN).await;
        }
    }
}
