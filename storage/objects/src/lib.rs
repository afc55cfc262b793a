//! The object store as the rest of the system sees it: whole puts, ranged gets, deletes, streamed uploads and one
//! compare-and-swap, over a local directory, memory, S3, Google Cloud Storage or Azure Blob Storage.
//!
//! The local store is our own, because that of `object_store` has neither conditional updates nor fsync.
//!
//! # Invariants
//!
//! 1. An object other than a manifest is written once, under a key with a single writer, so a put may be repeated.
//! 2. Objects that change, change by [`ObjectStore::swap`] only. Their bytes name their writer and differ with every
//!    change, so that reading them back tells whether a doubtful write took effect.
//! 3. A put counts when it returns: locally the file and its directory have been synced by then, except in
//!    [`ObjectStore::unsynced`].
//! 4. Correctness never depends on [`ObjectStore::list`].
//! 5. Offsets, lengths and comparisons are those of the content, also where the store is encrypted.
//! 6. Bulk data moves through [`Transfers`], which bound the bytes in flight.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

pub mod duplicated;
pub mod faults;
pub mod rotation;
pub mod stored_columns;

mod bucket;
mod compare_and_swap;
mod counted;
mod durable_local;
mod encrypted;
mod error;
mod file_range;
mod foreign;
mod handle;
mod isolation;
mod private_directory;
mod probe;
mod retry;
mod s3;
mod scratch;
mod signature;
mod transfers;
mod upload;

#[cfg(test)]
mod tests;
#[cfg(test)]
mod transfers_tests;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use alluvium_storage::object::{Finding, FindingSink, ObjectError};
use bytes::Bytes;
use futures::StreamExt;
use object_store::path::{Path, PathPart};
use object_store::{GetOptions, GetRange, ObjectStoreExt, PutMode, PutOptions, PutPayload};
use parking_lot::Mutex;

pub use bucket::{Bucket, BucketError, is_bucket_url};
pub use compare_and_swap::{SwapError, Versioned};
pub use durable_local::DurableLocal;
pub use encrypted::{KeyRing, RING_OBJECTS, RingStatus, reload_master_keys};
pub use isolation::forbid_buckets;
pub use private_directory::make_private;
pub use probe::ProbeError;
pub use retry::RetryPolicy;
pub use s3::{CreateBucketError, S3Credentials, S3CredentialsError, S3Options, create_bucket};
pub use scratch::Scratch;
pub use transfers::Transfers;
pub use upload::Upload;

use crate::error::{list_error, read_error, write_error};

/// An object store below a prefix, with bounded retries. Cheap to share behind an `Arc`.
#[derive(Clone, Debug)]
pub struct ObjectStore {
    inner: Arc<dyn object_store::ObjectStore>,
    prefix: Path,
    retry: RetryPolicy,
    part_bytes: usize,
    /// The store compares ETags without their quotes: [`ObjectStore::probe`] finds out. Shared by all clones.
    bare_e_tags: Arc<AtomicBool>,
    /// A read-only store that serves range reads of objects that this store lacks.
    fallback: Option<Arc<ObjectStore>>,
    /// The store whose foreign objects show through this one: see [`ObjectStore::over`].
    lower: Option<Arc<ObjectStore>>,
    /// The signature of uploads: see [`ObjectStore::signed_by`].
    signature: Option<Arc<str>>,
    /// The receiver of reports about damaged objects.
    sink: Option<FindingSink>,
    /// The encryption mode of the store's objects.
    protection: encrypted::Protection,
    /// The store behind `inner`, if that is a local directory.
    local: Option<Arc<DurableLocal>>,
    /// The budget of the [`Transfers`] that read. Shared by all clones.
    download_budget: Arc<Mutex<transfers::Budget>>,
    /// The budget of the [`Transfers`] that write. Shared by all clones.
    upload_budget: Arc<Mutex<transfers::Budget>>,
}

impl ObjectStore {
    /// Wraps an `object_store` implementation, whose acknowledged writes must be durable.
    pub fn new(inner: Arc<dyn object_store::ObjectStore>, prefix: Path, retry: RetryPolicy) -> ObjectStore {
        let inner = Arc::new(counted::Counted(inner));
        ObjectStore {
            inner,
            prefix,
            retry,
            part_bytes: upload::PART_BYTES,
            bare_e_tags: Arc::default(),
            fallback: None,
            lower: None,
            signature: None,
            sink: None,
            protection: encrypted::Protection::None,
            local: None,
            download_budget: Arc::default(),
            upload_budget: Arc::default(),
        }
    }

    /// A store in a local directory.
    fn local(local: DurableLocal, retry: RetryPolicy) -> ObjectStore {
        let local = Arc::new(local);
        ObjectStore { local: Some(local.clone()), ..ObjectStore::new(local, Path::default(), retry) }
    }

    /// Overrides the part size of multipart uploads. Smaller objects are uploaded whole. Intended for stores that
    /// accept smaller parts than S3.
    pub fn with_part_bytes(self, part_bytes: usize) -> ObjectStore {
        assert!(part_bytes > 0, "the part size must be positive");
        ObjectStore { part_bytes, ..self }
    }

    /// Sets a store that serves range reads of objects that this store lacks. `fallback` is never written. Layers are
    /// only read by range, so this lets a scratch store serve the layers of a backup.
    pub fn with_fallback(self, fallback: ObjectStore) -> ObjectStore {
        ObjectStore { fallback: Some(Arc::new(fallback)), ..self }
    }

    /// Sets the receiver of the damage reports that are passed to [`ObjectStore::report`].
    pub fn with_sink(self, sink: FindingSink) -> ObjectStore {
        ObjectStore { sink: Some(sink), ..self }
    }

    /// Passes damage that a reader has found to the sink, if there is one.
    pub fn report(&self, finding: Finding) {
        if let Some(FindingSink(sink)) = &self.sink {
            sink(finding);
        }
    }

    /// The part of this store in one directory, for files that other programs read and write. It is never encrypted.
    pub fn below(&self, directory: &str) -> ObjectStore {
        let prefix = self.prefix.parts().chain([PathPart::from(directory)]).collect();
        ObjectStore { prefix, fallback: None, ..self.unprotected() }
    }

    /// A store that lives as long as this value and its clones.
    pub fn memory(retry: RetryPolicy) -> ObjectStore {
        ObjectStore::new(Arc::new(object_store::memory::InMemory::new()), Path::default(), retry)
    }

    /// A store in a local directory that is never synced. It suits only data that does not outlive the process.
    pub fn unsynced(directory: &std::path::Path, retry: RetryPolicy) -> Result<ObjectStore, ObjectError> {
        let local = DurableLocal::open_with(directory, |_| Ok(()));
        let local = local.map_err(|error| write_error(&directory.to_string_lossy(), error))?;
        Ok(ObjectStore::local(local, retry))
    }

    /// A store whose reads and writes all fail at once, with a transient error that gives `reason`.
    pub fn unavailable(reason: &'static str) -> ObjectStore {
        // It is not counted in the metrics of requests, because it sends none.
        ObjectStore {
            inner: Arc::new(faults::FaultyStore::refusing(reason)),
            ..ObjectStore::memory(RetryPolicy::none())
        }
    }

    /// Opens the store at `url` like [`ObjectStore::open_with`], with the S3 options from the `AWS_*` environment
    /// variables.
    pub fn open(url: &str, retry: RetryPolicy) -> Result<ObjectStore, ObjectError> {
        ObjectStore::open_with(url, &S3Options::default(), retry)
    }

    /// Opens `file:///directory` (created if missing), `memory://` or the URL of a [`Bucket`]. A bucket should be
    /// [probed](ObjectStore::probe) before it is used.
    pub fn open_with(url: &str, options: &S3Options, retry: RetryPolicy) -> Result<ObjectStore, ObjectError> {
        let refuse = |reason: &str| ObjectError::Url { url: url.to_owned(), reason: reason.to_owned() };
        let (scheme, rest) = url.split_once("://").ok_or_else(|| refuse("expected scheme://…"))?;
        match scheme {
            "memory" if rest.is_empty() || rest == "/" => Ok(ObjectStore::memory(retry)),
            "memory" => Err(refuse("memory:// takes no path")),
            "file" if rest.starts_with('/') => {
                let local = DurableLocal::open(std::path::Path::new(rest)).map_err(|e| write_error(url, e))?;
                Ok(ObjectStore::local(local, retry))
            }
            "file" => Err(refuse("file:// needs an absolute path: file:///directory")),
            "s3" => {
                let (bucket, prefix) = bucket::split(rest).map_err(|error| refuse(&error.to_string()))?;
                let s3 = s3::open(object_store::aws::AmazonS3Builder::from_env(), url, bucket, options)?;
                Ok(ObjectStore::new(Arc::new(s3), prefix, retry))
            }
            "gs" | "az" => {
                Bucket { url: url.to_owned(), endpoint: options.endpoint.clone(), ..Bucket::default() }.open(retry)
            }
            _ => Err(refuse("known schemes are file://, memory://, s3://, gs:// and az://")),
        }
    }

    fn path(&self, key: &str) -> Result<Path, ObjectError> {
        let key = Path::parse(key).map_err(|e| ObjectError::Permanent {
            key: key.to_owned(),
            is_denied: false,
            reason: e.to_string(),
        })?;
        Ok(self.prefix.parts().chain(key.parts()).collect())
    }

    /// Writes a whole object under a key with a single writer. May be repeated.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), ObjectError> {
        let path = self.path(key)?;
        let bytes = self.seal(key, bytes).await?;
        self.retry
            .run(|| async {
                let options = PutOptions { mode: PutMode::Overwrite, ..Default::default() };
                let put = self.inner.put_opts(&path, PutPayload::from_bytes(bytes.clone()), options).await;
                put.map(|_| ()).map_err(|e| write_error(key, e))
            })
            .await
    }

    /// Reads an object whole.
    pub async fn get(&self, key: &str) -> Result<Bytes, ObjectError> {
        let path = self.path(key)?;
        let read = self.retry.run(|| async {
            let found = self.inner.get_opts(&path, GetOptions::default()).await;
            let found = found.map_err(|e| read_error(key, e))?;
            found.bytes().await.map_err(|e| read_error(key, e))
        });
        self.unseal(key, read.await?).await
    }

    /// Reads exactly `range` of an object; an object that ends earlier is an error.
    pub async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        match (self.get_own_range(key, range.clone()).await, &self.fallback) {
            (Err(ObjectError::NotFound { .. }), Some(fallback)) => fallback.get_own_range(key, range).await,
            (outcome, _) => outcome,
        }
    }

    async fn get_own_range(&self, key: &str, range: Range<u64>) -> Result<Bytes, ObjectError> {
        let path = self.path(key)?;
        let stored = self.stored_range(&range);
        let trials = std::sync::atomic::AtomicU32::new(0);
        let bytes = self
            .retry
            .run(|| async {
                // Stores answer a range beyond the end as they do an outage. Repeating that would only delay the repair.
                if trials.fetch_add(1, std::sync::atomic::Ordering::Relaxed) == 1
                    && self.is_shorter_than(key, range.end).await
                {
                    let reason = format!("it ends before byte {}", range.end);
                    return Err(ObjectError::Permanent { key: key.to_owned(), is_denied: false, reason });
                }
                let mut options = GetOptions { range: Some(GetRange::Bounded(stored.clone())), ..Default::default() };
                options.extensions.insert(durable_local::ContentOnly);
                let found = self.inner.get_opts(&path, options).await.map_err(|e| read_error(key, e))?;
                found.bytes().await.map_err(|e| read_error(key, e))
            })
            .await?;
        let wanted = stored.end.saturating_sub(stored.start);
        if bytes.len() as u64 != wanted {
            self.confirm_key().await?;
            let reason = format!("asked for {wanted} bytes at {}, got {}", stored.start, bytes.len());
            return Err(ObjectError::Permanent { key: key.to_owned(), is_denied: false, reason });
        }
        self.unseal_range(key, &range, bytes).await
    }

    /// Returns whether an object is known to be shorter than `bytes`. Sends one request, and waits for at most a
    /// second.
    pub async fn is_shorter_than(&self, key: &str, bytes: u64) -> bool {
        let Ok(path) = self.path(key) else { return false };
        let found = tokio::time::timeout(std::time::Duration::from_secs(1), self.inner.head(&path)).await;
        matches!(found, Ok(Ok(object)) if object.size < self.stored_range(&(0..bytes)).end)
            && self.confirm_key().await.is_ok()
    }

    /// Deletes an object; one that is not there counts as deleted.
    pub async fn delete(&self, key: &str) -> Result<(), ObjectError> {
        let path = self.path(key)?;
        self.keys_to_write().await?;
        self.retry
            .run(|| async {
                match self.inner.delete(&path).await {
                    Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                    Err(e) => Err(write_error(key, e)),
                }
            })
            .await
    }

    /// Removes the empty directories of a prefix that is never used again. A bucket has no directories, and gets no request.
    pub async fn remove_directories(&self, below: &str) -> Result<(), ObjectError> {
        let Some(local) = &self.local else { return Ok(()) };
        local.remove_directories(&self.path(below)?).await.map_err(|error| write_error(below, error))
    }

    /// Lists the keys below a prefix, for finding objects that a crash left behind. The listing may be stale, so the
    /// absence of a key proves nothing.
    pub async fn list(&self, below: &str) -> Result<Vec<String>, ObjectError> {
        let path = self.path(below)?;
        let skip = self.prefix.parts().count();
        let list = || async {
            let mut keys = Vec::new();
            let mut found = self.inner.list(Some(&path));
            while let Some(object) = found.next().await {
                let object = object.map_err(|e| list_error(below, e))?;
                keys.push(object.location.parts().skip(skip).collect::<Path>().to_string());
            }
            Ok(keys)
        };
        self.retry.run(list).await
    }
}
