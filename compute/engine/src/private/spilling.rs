//! [`Spilling`]: how much memory uncommitted writes may take, for each transaction and together, and where the
//! rest goes.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use alluvium_storage::spill::{FreeBytes, SpillSpace};
use crossbeam_utils::CachePadded;

use crate::cache::tiers::MemoryScale;
use crate::config::{ComputeConfig, SpillBound};
use crate::sync::striped::LocalArc;

/// The maximum granularity of memory reservations, so that not every write updates the shared total.
const PIECE_BYTES: usize = 64 << 10;
/// The size below which a transaction does not spill when all transactions together exceed their limit, because its
/// runs would be tiny.
const SMALL_BYTES: usize = 256 << 10;

/// The disk space to which transactions spill their uncommitted writes.
enum Spaces {
    Common(Arc<SpillSpace>),
    Separate(PathBuf, FreeBytes),
}

/// A compute's memory limits for uncommitted writes, per transaction and in total, and the disk space to which they
/// spill.
pub(crate) struct Spilling {
    spaces: Option<Spaces>,
    limit_bytes: usize,
    all_limit_bytes: usize,
    scale: MemoryScale,
    piece_bytes: usize,
    used_bytes: CachePadded<AtomicUsize>,
}

impl Spilling {
    pub(crate) fn new(config: &ComputeConfig) -> Arc<Self> {
        let spaces = config.spill_directory.clone().map(|directory| match config.spill_bound {
            SpillBound::Total(limit_bytes) => Spaces::Common(SpillSpace::new(directory, limit_bytes)),
            SpillBound::Share(free_bytes) => Spaces::Separate(directory, free_bytes),
        });
        Arc::new(Self {
            spaces,
            scale: config.tiers.memory.clone(),
            limit_bytes: config.transaction_limit_bytes,
            piece_bytes: (config.transaction_limit_bytes / 4).clamp(1, PIECE_BYTES),
            all_limit_bytes: config.transactions_limit_bytes.max(config.transaction_limit_bytes),
            used_bytes: CachePadded::default(),
        })
    }

    /// A space for the writes of one transaction that exceed its memory. Without one they are refused.
    pub(crate) fn new_space(&self) -> Option<Arc<SpillSpace>> {
        self.spaces.as_ref().map(|spaces| match spaces {
            Spaces::Common(space) => Arc::clone(space),
            Spaces::Separate(directory, free_bytes) => SpillSpace::sharing(directory, *free_bytes),
        })
    }

    /// Returns the memory limit of one transaction.
    pub(crate) fn limit_bytes(&self) -> usize {
        self.scale.of(self.limit_bytes)
    }
}

/// One transaction's memory reservation, which is released on drop.
pub(crate) struct Charge {
    spilling: LocalArc<Spilling>,
    bytes: usize,
}

impl Charge {
    pub(crate) fn new(spilling: LocalArc<Spilling>) -> Self {
        Self { spilling, bytes: 0 }
    }

    /// Returns the limits against which the reservation is made.
    pub(crate) fn spilling(&self) -> &Spilling {
        &self.spilling
    }

    /// Returns whether at least `bytes` are already reserved.
    #[inline]
    pub(crate) fn covers(&self, bytes: usize) -> bool {
        bytes <= self.bytes
    }

    /// Grows the reservation to `bytes` in total. Returns false if that exceeds the limit for one transaction or for
    /// all together.
    pub(crate) fn grow(&mut self, bytes: usize) -> bool {
        if bytes > self.spilling.limit_bytes() {
            return false;
        }
        let used = self.spilling.used_bytes.load(Ordering::Relaxed);
        if self.spilling.spaces.is_some()
            && bytes > SMALL_BYTES
            && used > self.spilling.scale.of(self.spilling.all_limit_bytes)
        {
            return false;
        }
        self.force(bytes);
        true
    }

    /// Grows the reservation to `bytes` in total, ignoring the limits.
    pub(crate) fn force(&mut self, bytes: usize) {
        let wanted = bytes.next_multiple_of(self.spilling.piece_bytes);
        if wanted > self.bytes {
            self.spilling.used_bytes.fetch_add(wanted - self.bytes, Ordering::Relaxed);
            self.bytes = wanted;
        }
    }

    /// Releases the part of the reservation above `bytes`.
    pub(crate) fn shrink(&mut self, bytes: usize) {
        let wanted = bytes.next_multiple_of(self.spilling.piece_bytes);
        if wanted < self.bytes {
            self.spilling.used_bytes.fetch_sub(self.bytes - wanted, Ordering::Relaxed);
            self.bytes = wanted;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.shrink(0);
    }
}
