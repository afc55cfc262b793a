//! [`SizeLimit`]: the limit on the pages that a branch has in use. `transaction/size_limit.rs` checks commits against it.

use std::sync::atomic::{AtomicU64, Ordering};

/// The size limit of a compute's branch.
#[derive(Default)]
pub(crate) struct SizeLimit {
    /// The limit, or zero if there is none.
    limit_bytes: AtomicU64,
    /// The bytes of the commits that have passed the check and have not been applied yet.
    reserved_bytes: AtomicU64,
}

/// The room that a commit holds until it has been applied.
pub(crate) struct Room<'a> {
    limit: &'a SizeLimit,
    bytes: u64,
}

impl Drop for Room<'_> {
    fn drop(&mut self) {
        self.limit.reserved_bytes.fetch_sub(self.bytes, Ordering::AcqRel);
    }
}

impl SizeLimit {
    pub(crate) fn set(&self, limit_bytes: Option<u64>) {
        self.limit_bytes.store(limit_bytes.map_or(0, |bytes| bytes.max(1)), Ordering::Relaxed);
    }

    #[inline]
    pub(crate) fn get(&self) -> Option<u64> {
        Some(self.limit_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes > 0)
    }

    /// Reserves room for a commit. Also returns the bytes that other commits have reserved.
    pub(crate) fn reserve(&self, bytes: u64) -> (Room<'_>, u64) {
        (Room { limit: self, bytes }, self.reserved_bytes.fetch_add(bytes, Ordering::AcqRel))
    }
}
