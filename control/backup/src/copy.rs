//! Copying and checking whole objects with bounded memory.

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_objects::{ObjectStore, Transfers};
use alluvium_storage::object::ObjectError;
use futures::{StreamExt, TryStreamExt, stream};

use crate::error::BackupError;

/// The maximum number of concurrent small requests.
pub(crate) const SMALL_REQUESTS: usize = 32;
/// The number of objects that are copied concurrently. They share the stores' budgets of bytes in flight.
pub(crate) const COPIES: usize = 3;
/// Bytes of one read.
const READ_BYTES: u64 = 4 << 20;

/// The progress of an operation, for another task to display.
#[derive(Debug, Default)]
pub struct Progress {
    done_bytes: AtomicU64,
    total_bytes: AtomicU64,
}

impl Progress {
    /// Bytes that are done, and all that are known to be needed. The second can grow while a cluster writes.
    pub fn bytes(&self) -> (u64, u64) {
        (self.done_bytes.load(Ordering::Relaxed), self.total_bytes.load(Ordering::Relaxed))
    }

    /// Notes that so many bytes remain.
    pub(crate) fn expect(&self, remaining_bytes: u64) {
        self.total_bytes.store(self.bytes().0 + remaining_bytes, Ordering::Relaxed);
    }

    fn advance(&self, bytes: u64) {
        self.done_bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

/// Runs up to `limit` futures at a time, and returns their results in order. Stops at the first error.
pub(crate) async fn concurrently<T, F: Future<Output = Result<T, BackupError>>>(
    limit: usize,
    futures: Vec<F>,
) -> Result<Vec<T>, BackupError> {
    stream::iter(futures).buffered(limit).try_collect().await
}

/// The expected properties of an object.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Expected<'a> {
    pub(crate) key: &'a str,
    pub(crate) size_bytes: u64,
    /// The object's CRC-32, if it is known.
    pub(crate) crc: Option<u32>,
}

impl Expected<'_> {
    async fn read(&self, store: &ObjectStore, from: u64, until: u64) -> Result<bytes::Bytes, BackupError> {
        store.get_range(self.key, from..until).await.map_err(|error| self.failure(error))
    }

    fn failure(&self, error: ObjectError) -> BackupError {
        match error {
            ObjectError::Permanent { reason, is_denied: false, .. } => BackupError::damaged(self.key, reason),
            error => error.into(),
        }
    }

    /// Checks that the object is there and not cut short.
    pub(crate) async fn find(self, store: &ObjectStore) -> Result<(), BackupError> {
        // Two bytes from the start: some stores answer a range that begins beyond the end as they answer an outage.
        self.read(store, 0, self.size_bytes.min(2)).await?;
        match self.read(store, self.size_bytes.saturating_sub(1), self.size_bytes).await {
            Err(BackupError::Unavailable(reason)) if store.get(self.key).await?.len() as u64 != self.size_bytes => {
                Err(BackupError::damaged(self.key, format!("it is truncated: {reason}")))
            }
            outcome => outcome.map(drop),
        }
    }

    /// Reads the object and returns its checksum. With `to` it is written there, unless it is damaged.
    pub(crate) async fn copy(
        self,
        from: &ObjectStore,
        to: Option<&ObjectStore>,
        progress: &Progress,
    ) -> Result<u32, BackupError> {
        let mut upload = to.map(|to| to.upload(self.key));
        let mut hasher = crc32fast::Hasher::new();
        let read: Result<u32, BackupError> = async {
            let mut reads: Transfers<bytes::Bytes> = from.downloads();
            let mut requested_bytes = 0;
            loop {
                while requested_bytes < self.size_bytes && reads.has_room(READ_BYTES) {
                    let range = requested_bytes..self.size_bytes.min(requested_bytes + READ_BYTES);
                    requested_bytes = range.end;
                    let from = from.clone();
                    let key = self.key.to_owned();
                    reads.start(range.end - range.start, async move { from.get_range(&key, range).await });
                }
                let Some(read) = reads.next().await else { break };
                let bytes = read.map_err(|error| self.failure(error))?;
                hasher.update(&bytes);
                if let Some(upload) = &mut upload {
                    upload.write(&bytes).await?;
                }
                progress.advance(bytes.len() as u64);
            }
            match hasher.clone().finalize() {
                crc if self.crc.is_none_or(|expected| expected == crc) => Ok(crc),
                _ => Err(BackupError::damaged(self.key, "it fails its checksum")),
            }
        }
        .await;
        match upload {
            Some(upload) if read.is_ok() => upload.finish().await?,
            Some(upload) => upload.abort().await,
            None => {}
        }
        read
    }
}
