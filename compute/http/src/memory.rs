//! [`Memory`]: the account through which the buffers of a request count against the memory limit of the process.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::memory::{self, LARGE_BYTES};
use alluvium_base::store::Interrupt;
use alluvium_base::supervision::supervise;

/// The memory account of one request. It is not the session's account, because the answer outlives the session, and because the session
/// may be on another compute.
#[derive(Clone, Default)]
pub struct Memory(Arc<Interrupt>);

impl Memory {
    /// Runs work that allocates about `bytes`. Fails with 53200 if the memory is refused.
    pub fn allocate<T>(&self, bytes: usize, work: impl FnOnce() -> T) -> Result<T> {
        supervise(&self.0, || {
            let _reserved = memory::reserve(bytes)?;
            Ok(work())
        })
    }

    /// Appends to a buffer. Fails with 53200 if the buffer must grow and the memory is refused.
    pub fn append(&self, buffer: &mut Vec<u8>, bytes: &[u8]) -> Result<()> {
        if buffer.capacity() - buffer.len() < bytes.len() {
            let more_bytes = bytes.len().max(buffer.len() / 2).max(512);
            // The allocator may copy the buffer.
            self.allocate(buffer.len() + more_bytes, || buffer.reserve_exact(more_bytes))?;
        }
        buffer.extend_from_slice(bytes);
        Ok(())
    }
}

/// Runs work on an input of `bytes`. If the input is large, the other tasks of this worker move to another thread first.
pub fn process<T>(bytes: usize, work: impl FnOnce() -> T) -> T {
    if bytes < LARGE_BYTES { work() } else { tokio::task::block_in_place(work) }
}
