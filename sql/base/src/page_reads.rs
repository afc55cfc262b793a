//! Counters of page reads by storage tier, for EXPLAIN (BUFFERS), `pg_stat_statements` and metrics.

use std::cell::Cell;
use std::ops::{AddAssign, Sub};

/// The source of a page, from the nearest to the furthest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tier {
    /// The compute's page cache.
    Memory,
    /// The cache on the compute's local disk.
    Disk,
    /// The memory of a cache node.
    CacheNode,
    PageServer,
}

impl Tier {
    /// All tiers, in the order of [`PageReads::pages`].
    pub const ALL: [Tier; 4] = [Tier::Memory, Tier::Disk, Tier::CacheNode, Tier::PageServer];

    /// Returns the tier's label in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Tier::Memory => "memory",
            Tier::Disk => "disk",
            Tier::CacheNode => "cache_node",
            Tier::PageServer => "page_server",
        }
    }
}

/// Pages read, and the waits for them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PageReads {
    /// Pages by [`Tier`]. A page counts each time that it is used.
    pub pages: [u64; Tier::ALL.len()],
    /// The number of network round trips. Pages that are requested together share one round trip.
    pub round_trips: u64,
    /// Time spent waiting for pages that were not in memory, microseconds.
    pub wait_us: u64,
}

impl PageReads {
    /// Pages from one tier.
    pub fn of(&self, tier: Tier) -> u64 {
        self.pages[tier as usize]
    }

    /// Pages that were not in memory.
    pub fn misses(&self) -> u64 {
        self.pages[1..].iter().sum()
    }

    /// Returns the number of network round trips and reads of the disk cache. Read-ahead begins when this number grows.
    pub fn waits(&self) -> u64 {
        self.round_trips + self.of(Tier::Disk)
    }
}

/// The [`PageReads`] counters of one thread.
#[derive(Default)]
pub struct ThreadReads {
    pub pages: [Cell<u64>; Tier::ALL.len()],
    pub round_trips: Cell<u64>,
    pub wait_us: Cell<u64>,
}

impl ThreadReads {
    pub(crate) const fn new() -> Self {
        Self { pages: [const { Cell::new(0) }; Tier::ALL.len()], round_trips: Cell::new(0), wait_us: Cell::new(0) }
    }

    /// Returns the current values of the counters.
    #[inline]
    pub fn get(&self) -> PageReads {
        PageReads {
            pages: std::array::from_fn(|tier| self.pages[tier].get()),
            round_trips: self.round_trips.get(),
            wait_us: self.wait_us.get(),
        }
    }
}

impl AddAssign for PageReads {
    #[inline]
    fn add_assign(&mut self, other: Self) {
        self.pages = std::array::from_fn(|tier| self.pages[tier] + other.pages[tier]);
        self.round_trips += other.round_trips;
        self.wait_us += other.wait_us;
    }
}

impl Sub for PageReads {
    type Output = Self;

    /// The reads since an earlier state of the same counters.
    #[inline]
    fn sub(self, earlier: Self) -> Self {
        Self {
            pages: std::array::from_fn(|tier| self.pages[tier] - earlier.pages[tier]),
            round_trips: self.round_trips - earlier.round_trips,
            wait_us: self.wait_us - earlier.wait_us,
        }
    }
}
