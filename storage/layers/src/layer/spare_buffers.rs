//! [`SpareBuffers`]: the memory of evicted blocks, which is kept for the next blocks that are decoded.
//!
//! New memory would have to be filled with zeros. A block is also too large for the allocator's per-thread caches, so that
//! its memory would often return to the kernel and be faulted in again.

use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;

use super::format::BLOCK_TARGET_BYTES;

/// The capacity of a spare buffer. It is the allocator's size class for a full block.
pub(super) const BUFFER_BYTES: usize = BLOCK_TARGET_BYTES * 5 / 4;
/// The maximum number of spare buffers. The cache evicts blocks in batches.
const MAX_BUFFERS: u64 = 128;
/// The greatest fraction (1/n) of the cache's size that spare buffers may take in addition.
pub(super) const CACHE_SHARE: u64 = 8;

/// A bounded stack of buffers of one capacity.
#[derive(Debug)]
pub(super) struct SpareBuffers {
    buffers: Mutex<Vec<BytesMut>>,
    limit: usize,
}

impl SpareBuffers {
    /// Creates an empty stack for a cache of blocks with this size.
    pub fn new(cache_bytes: u64) -> SpareBuffers {
        let limit = (cache_bytes / CACHE_SHARE / BUFFER_BYTES as u64).min(MAX_BUFFERS) as usize;
        SpareBuffers { buffers: Mutex::default(), limit }
    }

    /// Returns a buffer with unspecified contents, which the caller resizes to `needed_bytes`.
    pub fn take(&self, needed_bytes: usize) -> BytesMut {
        if !(BLOCK_TARGET_BYTES..=BUFFER_BYTES).contains(&needed_bytes) {
            // The last block of a layer would waste most of a buffer, and a block with a long entry does not fit one.
            return BytesMut::new();
        }
        let spare = self.buffers.lock().pop();
        spare.unwrap_or_else(|| BytesMut::with_capacity(BUFFER_BYTES))
    }

    /// Keeps the memory of a block, if there is room and no entry of the block is still in use.
    pub fn give_back(&self, raw: Bytes) {
        if let Ok(buffer) = raw.try_into_mut()
            && buffer.capacity() == BUFFER_BYTES
        {
            let mut buffers = self.buffers.lock();
            if buffers.len() < self.limit {
                buffers.push(buffer);
            }
        }
    }
}
