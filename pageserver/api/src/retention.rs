//! [`Retention`]: the history that stays readable, and the steps in which older history expires.

use alluvium_storage::Lsn;

/// The number of expiry passes per retention window. History outlasts the window by at most one step, unless a pass is
/// postponed. A page range that is written constantly is rewritten once per pass.
pub const STEPS: u64 = 8;
/// The minimum step by which the history expiry cutoff advances, and the cutoff's minimum age, in microseconds. Older
/// snapshots are protected by leases.
const MIN_STEP_US: u64 = 5_000_000;

/// The extent of the history that stays readable. An LSN is kept as long as either limit requires it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// The retention by log size, in bytes.
    pub bytes: u64,
    /// The time for which a state is kept after a newer commit, in microseconds.
    pub time_us: u64,
}

impl Retention {
    /// The retention that removes no history.
    pub const EVERYTHING: Retention = Retention { bytes: u64::MAX, time_us: u64::MAX };

    /// Whether this keeps all history that `other` keeps.
    pub fn covers(&self, other: Retention) -> bool {
        self.bytes >= other.bytes && self.time_us >= other.time_us
    }

    /// Returns the time between two expiry passes, in microseconds.
    pub fn step_us(&self) -> u64 {
        (self.time_us / STEPS).max(MIN_STEP_US)
    }

    /// Returns the age beyond which history is removed, in microseconds. This cutoff advances in steps, which `phase`
    /// offsets so that shards do not all start expiry at once.
    pub fn cutoff_age_us(&self, now_us: u64, phase: u64) -> u64 {
        let window_us = self.time_us.max(MIN_STEP_US);
        let step_us = self.step_us();
        window_us.saturating_add(now_us.saturating_sub(window_us).wrapping_add(phase % step_us) % step_us)
    }

    /// Returns the highest expiry cutoff that the retention by log size allows.
    pub fn cutoff_by_bytes(&self, durable_lsn: Lsn) -> Lsn {
        let kept_from = durable_lsn.0.saturating_sub(self.bytes);
        Lsn(kept_from - kept_from % (self.bytes / STEPS).max(1))
    }
}
