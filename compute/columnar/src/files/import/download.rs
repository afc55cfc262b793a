//! Blocking reads of an object's ranges, one window at a time, with the next window in flight.

use std::ops::Range;
use std::sync::{Arc, OnceLock};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::handoff::Supervisor;
use alluvium_base::{memory, supervision};
use alluvium_objects::ObjectStore;
use alluvium_storage::object::{ForeignObject, ObjectError};
use bytes::Bytes;
use tokio::sync::Semaphore;
use tokio::task::JoinHandle;

use crate::execution::pool::Pool;
use crate::files::export::store_failed;

/// An object that is being imported.
pub(super) struct Object {
    store: ObjectStore,
    object: ForeignObject,
    pool: Pool,
    supervisor: Supervisor,
    /// Bounds the requests of the statement.
    requests: Arc<Semaphore>,
    /// The end of the object, once it has been read. It is all of a small Parquet file.
    tail: OnceLock<Bytes>,
}

pub(super) fn failed(error: ObjectError) -> SqlError {
    store_failed("could not read from the object store", &error)
}

/// Converts the error of a read. The result is 58P01 if the store works but does not return this object.
fn read_failed(error: ObjectError) -> SqlError {
    if error.is_transient() {
        return failed(error);
    }
    tracing::warn!(%error, "COPY could not read an object");
    SqlError::new(SqlState::UNDEFINED_FILE, "the object was deleted, or the store denies access to it")
}

impl Object {
    pub(super) fn new(
        store: ObjectStore,
        object: ForeignObject,
        pool: Pool,
        supervisor: Supervisor,
        requests: Arc<Semaphore>,
    ) -> Arc<Object> {
        Arc::new(Object { store, object, pool, supervisor, requests, tail: OnceLock::new() })
    }

    pub(super) fn name(&self) -> &str {
        self.object.key()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.object.bytes()
    }

    /// Returns the last `length` bytes, or all of a shorter object. The result of the first call is cached.
    pub(super) fn tail(self: &Arc<Self>, length: u64) -> Result<Bytes> {
        let tail = self.request(self.bytes().saturating_sub(length)..self.bytes()).wait(self)?;
        self.tail.get_or_init(|| tail.clone());
        Ok(tail)
    }

    /// Starts a read of `range`, which must lie within the object.
    fn request(self: &Arc<Self>, range: Range<u64>) -> Request {
        let this = self.clone();
        Request(self.pool.hand_off(&self.supervisor, async move {
            if range.is_empty() {
                return Ok(Bytes::new());
            }
            if let Some(tail) = this.tail.get()
                && let Some(start) = range.start.checked_sub(this.bytes() - tail.len() as u64)
            {
                return Ok(tail.slice(start as usize..(start + range.end - range.start) as usize));
            }
            let _permit = this.requests.acquire().await;
            supervision::poll()?;
            let replaced = || SqlError::new(SqlState::IO_ERROR, "the object was replaced while it was being read");
            this.store.read(&this.object, range).await.map_err(read_failed)?.ok_or_else(replaced)
        }))
    }
}

/// A read in flight. Dropping it cancels it.
struct Request(JoinHandle<Result<Bytes>>);

impl Request {
    fn wait(mut self, object: &Object) -> Result<Bytes> {
        let lost = |_| Err(SqlError::internal("a read from the object store was aborted"));
        object.pool.wait(object.supervisor.interrupt(), &mut self.0)?.unwrap_or_else(lost)
    }
}

impl Drop for Request {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// A reader of a byte range of an object in the object store. It is most efficient when read sequentially.
pub(super) struct Download {
    object: Arc<Object>,
    range: Range<u64>,
    window_bytes: u64,
    /// The position at which `window` begins.
    start: u64,
    window: Bytes,
    /// The request for the next window.
    next: Option<Request>,
}

impl Download {
    /// Starts a download by requesting the first `window_bytes` of `range`, which must lie within the object.
    pub(super) fn start(object: &Arc<Object>, range: Range<u64>, window_bytes: u64) -> Download {
        let object = object.clone();
        let start = range.start;
        let mut download = Download { object, range, window_bytes, start, window: Bytes::new(), next: None };
        download.next = Some(download.request(start));
        download
    }

    fn request(&self, start: u64) -> Request {
        self.object.request(start..self.range.end.min(start + self.window_bytes))
    }

    /// Returns at most `length` bytes from a position. The result is empty if the position is outside the range.
    pub(super) fn some(&mut self, at: u64, length: usize) -> Result<Bytes> {
        if !self.range.contains(&at) {
            return Ok(Bytes::new());
        }
        let end = self.start + self.window.len() as u64;
        if !(self.start..end).contains(&at) {
            let (start, request) = match self.next.take() {
                Some(next) if (end..end + self.window_bytes).contains(&at) => (end, next),
                _ => (at, self.request(at)),
            };
            (self.start, self.window) = (start, request.wait(&self.object)?);
            let end = start + self.window.len() as u64;
            self.next = (end < self.range.end).then(|| self.request(end));
        }
        let skip = (at - self.start) as usize;
        Ok(self.window.slice(skip..self.window.len().min(skip.saturating_add(length))))
    }

    /// Exactly `length` bytes from a position. `None` if they are not all within the range.
    pub(super) fn exactly(&mut self, at: u64, length: usize) -> Result<Option<Bytes>> {
        if at < self.range.start || at.saturating_add(length as u64) > self.range.end {
            return Ok(None);
        }
        let first = self.some(at, length)?;
        if first.len() == length {
            return Ok(Some(first));
        }
        let _reserved = memory::reserve(length)?;
        let mut all = Vec::with_capacity(length);
        all.extend_from_slice(&first);
        while all.len() < length {
            all.extend_from_slice(&self.some(at + all.len() as u64, length - all.len())?);
        }
        Ok(Some(all.into()))
    }
}
