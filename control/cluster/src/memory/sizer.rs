//! [`Sizer`]: the policy by which a compute's memory follows its working set. It has no clock and does no I/O.
//!
//! ```text
//!   cache / working set    below 1.25: grow at once  │  keep  │  above 2 for 10 s: shrink      both aim at 1.5
//! ```
//!
//! Sizes are values of `--memory`, of which the page cache has a fixed share. The part of the wanted size that lies beyond the greatest
//! one is borrowed from cache nodes. A scan counts as any other use of pages, so its effect ends with the window.

use std::time::Duration;

use crate::health::events::{Event, MEMORY_KINDS};

/// The working set is the distinct pages that were used within this time.
pub const WINDOW: Duration = Duration::from_secs(30);
/// The interval at which the working set is measured.
pub const READ_EVERY: Duration = Duration::from_secs(5);
/// Time for which the memory must have been too large before it shrinks.
const SHRINK_AFTER: Duration = Duration::from_secs(10);
/// The minimum ratio of cache size to working set. The margin covers old page versions, free frames and the error of
/// the estimate.
const LEAST_RATIO: f64 = 1.25;
const AIMED_RATIO: f64 = 1.5;
const MOST_RATIO: f64 = 2.0;
/// Sizes are rounded up to this.
const STEP_BYTES: u64 = 8 << 20;

/// The memory of a compute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allotment {
    /// The size of the compute's own memory.
    pub memory_bytes: u64,
    /// The space for pages that the compute requests from cache nodes.
    pub borrowed_bytes: u64,
}

/// The demand for memory at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Demand {
    /// The bytes of the pages that were used within [`WINDOW`].
    WorkingSet(u64),
    /// A standby, which must be warm for a load that it does not see.
    Standby,
    /// The node has no compute, and so no pages. The next one begins at the greatest size.
    NoCompute,
}

/// The reason of a decision.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A measurement of the demand for memory.
    Demand(Demand),
    /// An operator has changed the greatest size.
    Limit,
}

/// A change of a compute's memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Decision {
    pub before: Allotment,
    pub after: Allotment,
    pub reason: Reason,
}

impl Decision {
    /// Returns `grown` or `shrunk`, according to the compute's own memory or, if that is unchanged, its borrowed
    /// memory.
    pub fn direction(&self) -> &'static str {
        let order = |allotment: Allotment| (allotment.memory_bytes, allotment.borrowed_bytes);
        if order(self.after) > order(self.before) { "grown" } else { "shrunk" }
    }

    /// Returns the cluster event that reports this resizing of the compute `name`.
    pub fn event(&self, name: &str) -> Event {
        let describe = |Allotment { memory_bytes, borrowed_bytes }| match borrowed_bytes {
            0 => format!("{} MiB", memory_bytes >> 20),
            _ => {
                format!("{} MiB and {} MiB asked of cache nodes", memory_bytes >> 20, borrowed_bytes.div_ceil(1 << 20))
            }
        };
        let reason = match self.reason {
            Reason::Demand(Demand::WorkingSet(bytes)) => {
                format!("it has used {} MiB of pages in {} s", bytes >> 20, WINDOW.as_secs())
            }
            Reason::Demand(Demand::Standby) => "a standby keeps the greatest size".to_owned(),
            Reason::Demand(Demand::NoCompute) => "its next role begins at the greatest size".to_owned(),
            Reason::Limit => "its greatest size was changed".to_owned(),
        };
        let direction = self.direction();
        let before = describe(self.before);
        let after = describe(self.after);
        let message = format!("the memory of {name} has {direction} from {before} to {after}, because {reason}");
        Event::info(&format!("{MEMORY_KINDS}{direction}"), name, message)
    }
}

/// The policy by which a compute's memory follows its working set. It has no clock and does no I/O.
#[derive(Debug)]
pub struct Sizer {
    least_bytes: u64,
    greatest_bytes: u64,
    /// The fraction of the compute's memory that the page cache gets.
    cache_share: f64,
    /// The size that the load needs, which may exceed the maximum size.
    wanted_bytes: u64,
    /// The time since which the memory has been too large, and the last size of the working set.
    surplus: Option<(Duration, u64)>,
    /// The last reading has shrunk the memory, but not yet to the aimed size.
    is_shrinking: bool,
}

impl Sizer {
    /// Creates a sizer that starts at the maximum size. Memory is resident only once it is used, and a warm-up needs
    /// the room.
    pub fn new(least_bytes: u64, greatest_bytes: u64, cache_share: f64) -> Sizer {
        let wanted_bytes = greatest_bytes;
        Sizer { least_bytes, greatest_bytes, cache_share, wanted_bytes, surplus: None, is_shrinking: false }
    }

    /// Returns the memory that the compute should have now.
    pub fn allotment(&self) -> Allotment {
        let memory_bytes = self.wanted_bytes.max(self.least_bytes).min(self.greatest_bytes);
        let excess_bytes = self.wanted_bytes.saturating_sub(self.greatest_bytes);
        Allotment { memory_bytes, borrowed_bytes: (excess_bytes as f64 * self.cache_share) as u64 }
    }

    /// Changes the maximum size, which takes precedence over the minimum size.
    pub fn set_greatest(&mut self, greatest_bytes: u64) -> Option<Decision> {
        let before = self.allotment();
        if before.borrowed_bytes == 0 {
            // Only a working set may cause a loan.
            self.wanted_bytes = self.wanted_bytes.min(greatest_bytes);
        }
        self.greatest_bytes = greatest_bytes;
        self.decision(before, Reason::Limit)
    }

    /// Takes a reading at `now`, the time since any fixed moment.
    pub fn observe(&mut self, now: Duration, demand: Demand) -> Option<Decision> {
        let before = self.allotment();
        let surplus = self.surplus.take();
        let is_shrinking = std::mem::take(&mut self.is_shrinking);
        let mut used_bytes = match demand {
            Demand::WorkingSet(bytes) => bytes,
            Demand::Standby | Demand::NoCompute => {
                self.wanted_bytes = self.greatest_bytes;
                return self.decision(before, Reason::Demand(demand));
            }
        };
        let cache_bytes = self.wanted_bytes.max(before.memory_bytes) as f64 * self.cache_share;
        if cache_bytes < used_bytes as f64 * LEAST_RATIO {
            self.wanted_bytes = self.size_for(used_bytes);
        } else if is_shrinking || cache_bytes > used_bytes as f64 * MOST_RATIO {
            let (since, last_bytes) = surplus.unwrap_or((now, used_bytes));
            self.surplus = Some((since, used_bytes));
            used_bytes = used_bytes.max(last_bytes);
            if now.saturating_sub(since) >= SHRINK_AFTER {
                // A commit that is under way may count on a quarter of the cache, so one step takes at most half.
                let aimed_bytes = self.size_for(used_bytes);
                let half_bytes = before.memory_bytes / 2;
                self.is_shrinking = aimed_bytes < half_bytes;
                self.wanted_bytes = self.wanted_bytes.min(aimed_bytes.max(half_bytes));
            }
        }
        self.decision(before, Reason::Demand(Demand::WorkingSet(used_bytes)))
    }

    fn size_for(&self, used_bytes: u64) -> u64 {
        let bytes = (used_bytes as f64 * AIMED_RATIO / self.cache_share) as u64;
        bytes.div_ceil(STEP_BYTES).saturating_mul(STEP_BYTES)
    }

    fn decision(&self, before: Allotment, reason: Reason) -> Option<Decision> {
        let after = self.allotment();
        (after != before).then_some(Decision { before, after, reason })
    }
}
