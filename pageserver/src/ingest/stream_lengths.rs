//! The lengths of the log's streams, fetched once for all idle shards of a process.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, LogError, StreamLengths};
use alluvium_storage::BranchId;
use tokio::sync::Mutex;
use tokio::time::Instant;

/// An answer of the log, also a failure, is used for this long.
const FRESH_FOR: Duration = Duration::from_secs(16);

type Answer = (Instant, Result<StreamLengths, LogError>);

/// The lengths of the log's streams, fetched once for all idle shards of a process. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct SharedLengths(Arc<Mutex<Option<Answer>>>);

impl SharedLengths {
    /// The length that a stream had at most [`FRESH_FOR`] ago; `None` if the log did not answer.
    pub async fn of(&self, log: &dyn LogClient, stream: BranchId) -> Option<u64> {
        let mut last = self.0.lock().await;
        if last.as_ref().is_none_or(|(answered, _)| answered.elapsed() >= FRESH_FOR) {
            let lengths = log.stream_lengths().await;
            *last = Some((Instant::now(), lengths));
        }
        Some(last.as_ref()?.1.as_ref().ok()?.get(&stream).copied().unwrap_or(0))
    }
}
