//! [`Memory`]: the account through which the buffers of a request count against a limit.
//!
//! On a compute, that is the memory limit of the process, which requests share with statements. A gateway runs no statements, and has
//! far more connections. Its requests count against a [`MemoryLimit`] of their own.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::memory::{self, LARGE_BYTES};
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::supervise;

use crate::limits::UNCOUNTED_BYTES;

/// A limit on the memory of all requests together. Several ports can share it.
pub struct MemoryLimit {
    limit_bytes: usize,
    used_bytes: AtomicUsize,
    /// The metric that follows `used_bytes`.
    gauge: metrics::Gauge,
}

impl MemoryLimit {
    /// Creates a limit of which nothing is used.
    pub fn new(limit_bytes: usize) -> Arc<MemoryLimit> {
        let gauge = metrics::gauge!("alluvium_http_memory_bytes");
        Arc::new(MemoryLimit { limit_bytes, used_bytes: AtomicUsize::new(0), gauge })
    }

    fn take(&self, bytes: usize) -> Result<()> {
        let add = |used_bytes: usize| Some(used_bytes + bytes).filter(|sum_bytes| *sum_bytes <= self.limit_bytes);
        if self.used_bytes.try_update(Relaxed, Relaxed, add).is_err() {
            let detail = format!("The requests would exceed the gateway's limit of {} MiB.", self.limit_bytes >> 20);
            return Err(SqlError::new(SqlState::OUT_OF_MEMORY, "out of memory").with_detail(detail));
        }
        self.gauge.increment(bytes as f64);
        Ok(())
    }

    fn give_back(&self, bytes: usize) {
        let used_bytes = self.used_bytes.fetch_sub(bytes, Relaxed);
        assert!(bytes <= used_bytes, "{bytes} bytes are given back, but only {used_bytes} have been taken");
        self.gauge.decrement(bytes as f64);
    }
}

/// The memory account of one request. It is not the session's account, because the answer outlives the session, and because the session
/// may be on another machine.
#[derive(Clone)]
pub struct Memory(Arc<Account>);

struct Account {
    interrupt: Arc<Interrupt>,
    limit: Option<Arc<MemoryLimit>>,
    /// The size of the request's buffers. The part beyond [`UNCOUNTED_BYTES`] has been taken from `limit`.
    held_bytes: AtomicUsize,
}

impl Account {
    /// Changes `held_bytes`, which only the task of the request does. It fails only if the size grows.
    fn resize(&self, bytes: usize) -> Result<()> {
        let Some(limit) = &self.limit else { return Ok(()) };
        let taken_bytes = self.held_bytes.load(Relaxed).saturating_sub(UNCOUNTED_BYTES);
        let wanted_bytes = bytes.saturating_sub(UNCOUNTED_BYTES);
        if wanted_bytes > taken_bytes {
            limit.take(wanted_bytes - taken_bytes)?;
        } else if wanted_bytes < taken_bytes {
            limit.give_back(taken_bytes - wanted_bytes);
        }
        self.held_bytes.store(bytes, Relaxed);
        Ok(())
    }
}

impl Drop for Account {
    fn drop(&mut self) {
        self.resize(0).expect("an account can always shrink");
    }
}

impl Memory {
    /// Opens an empty account.
    pub fn new(limit: Option<Arc<MemoryLimit>>) -> Memory {
        Memory(Arc::new(Account { interrupt: Arc::default(), limit, held_bytes: AtomicUsize::new(0) }))
    }

    /// Runs work that allocates about `bytes`, and after which the request's buffers are larger by `kept_bytes`. Fails with 53200 if
    /// the memory is refused.
    pub fn allocate<T>(&self, bytes: usize, kept_bytes: usize, work: impl FnOnce() -> T) -> Result<T> {
        assert!(kept_bytes <= bytes, "{kept_bytes} of {bytes} bytes are kept");
        let held_bytes = self.0.held_bytes.load(Relaxed);
        self.0.resize(held_bytes + bytes)?;
        let outcome = supervise(&self.0.interrupt, || {
            let _reserved = memory::reserve(bytes)?;
            Ok(work())
        });
        self.0.resize(held_bytes + kept_bytes)?;
        outcome
    }

    /// Appends to a buffer. Fails with 53200 if the buffer must grow and the memory is refused.
    pub fn append(&self, buffer: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
        if buffer.capacity() - buffer.len() < bytes.len() {
            let more_bytes = bytes.len().max(buffer.len() / 2).max(512);
            let capacity_bytes = buffer.len() + more_bytes;
            // The allocator may copy the buffer.
            self.allocate(capacity_bytes, capacity_bytes - buffer.capacity(), || buffer.reserve_exact(more_bytes))?;
        }
        buffer.extend_from_slice(bytes);
        Ok(())
    }
}

/// Runs work on an input of `bytes`. If the input is large, the other tasks of this worker move to another thread first.
pub fn process<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LARGE_BYTES { work() } else { tokio::task::block_in_place(work) }
}
