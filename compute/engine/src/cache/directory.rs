//! [`Directory`]: a hash table from page numbers to the versions in memory.
//!
//! A bucket heads one chain of frames. The chain may hold several pages, and has the versions of each from newer to older. The table
//! is sized by the cache, so its memory does not depend on the size of the database.

use std::sync::atomic::Ordering;

use alluvium_storage::PageNo;

use super::pool::{Frame, FramePool};
use crate::sync::{AtomicU32, Mutex};

/// The number of pages that a branch can have (512 TiB).
pub(crate) const MAX_PAGES: u64 = 1 << 36;
/// An odd number near 2^64 divided by the golden ratio, as in Knuth's multiplicative hashing.
const MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;

/// The head of a chain of frames.
#[derive(Default)]
pub(super) struct Bucket {
    /// The first frame, or zero.
    pub(super) first: AtomicU32,
    /// The lock that is held while the chain is changed. Readers of pages do not take it.
    pub(super) chain: Mutex<()>,
}

impl Bucket {
    /// Returns the frames of the chain. The caller must hold the chain's lock or an epoch guard.
    #[inline]
    pub(super) fn frames<'a>(&'a self, pool: &'a FramePool) -> impl Iterator<Item = Frame> + 'a {
        let mut link = &self.first;
        std::iter::from_fn(move || {
            let frame = Some(Frame(link.load(Ordering::Acquire))).filter(|frame| frame.0 != 0)?;
            link = &pool.header(frame).next;
            Some(frame)
        })
    }

    /// Returns the versions of a page, from newer to older. Without the chain's lock, a version that is linked meanwhile may be missed,
    /// together with the older one if that is dropped.
    #[inline]
    pub(super) fn versions<'a>(&'a self, pool: &'a FramePool, page: PageNo) -> impl Iterator<Item = Frame> + 'a {
        self.frames(pool).filter(move |frame| pool.header(*frame).page() == page)
    }

    /// Returns the link that follows the frame `before`, or the head of the chain.
    pub(super) fn link_after<'a>(&'a self, pool: &'a FramePool, before: Option<Frame>) -> &'a AtomicU32 {
        before.map_or(&self.first, |before| &pool.header(before).next)
    }
}

/// A hash table with at least one bucket for each frame.
pub(super) struct Directory {
    /// The buckets, whose number is a power of two.
    buckets: Box<[Bucket]>,
}

impl Directory {
    pub(super) fn new(frames: usize) -> Self {
        Self { buckets: (0..frames.next_power_of_two()).map(|_| Bucket::default()).collect() }
    }

    /// Returns the bucket of a page.
    #[inline]
    pub(super) fn bucket(&self, page: PageNo) -> &Bucket {
        // Consecutive pages get consecutive buckets. A scan then reads the table in order, and a database that fits has no collisions.
        let shift = (page.0 >> self.buckets.len().trailing_zeros()).wrapping_mul(MULTIPLIER) >> 32;
        &self.buckets[page.0.wrapping_add(shift) as usize & (self.buckets.len() - 1)]
    }

    pub(super) fn buckets(&self) -> &[Bucket] {
        &self.buckets
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use super::*;

    #[test]
    fn pages_at_any_stride_over_a_terabyte_have_short_chains() {
        const FRAMES: u64 = 1 << 12;
        let directory = Directory::new(FRAMES as usize);
        for stride in [1, 2, 255, 256, 1024, FRAMES, (1 << 27) / FRAMES] {
            let mut lengths = HashMap::new();
            for page in (0..FRAMES).map(|number| PageNo(number * stride)) {
                *lengths.entry(std::ptr::from_ref(directory.bucket(page))).or_insert(0) += 1;
            }
            assert!(lengths.values().all(|length| *length <= 8), "stride {stride}");
        }
    }
}
