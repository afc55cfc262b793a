//! Readings of wall clocks, which may be wrong by any amount.
//!
//! Order comes from the log: a timeline and an index say which of two states is the newer one. A [`WallTime`] therefore has no order.
//! It is shown to people and compared with times that people name. A decision to delete needs [`TwoClocks`].

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A reading of a wall clock, or a time that a person has named. It is stored as microseconds since 1970 UTC.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WallTime(u64);

/// A [`WallTime`] that can be compared, on the assumption that all clocks are correct.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TrustingClocks(u64);

impl WallTime {
    /// A time that no clock reaches.
    pub const NEVER: WallTime = WallTime(u64::MAX);

    /// The time so many microseconds after 1970 UTC.
    pub const fn from_unix_us(unix_us: u64) -> WallTime {
        WallTime(unix_us)
    }

    /// Microseconds since 1970 UTC, for a stored format, a message or a metric. To compare times, use [`WallTime::trusting_clocks`].
    pub const fn to_unix_us(self) -> u64 {
        self.0
    }

    /// Returns this time in a form that can be compared. The caller must tolerate a wrong result, and explain why in a
    /// comment.
    pub const fn trusting_clocks(self) -> TrustingClocks {
        TrustingClocks(self.0)
    }

    /// The time a period after this one, or the last time that can be represented.
    #[must_use]
    pub fn after(self, period: Duration) -> WallTime {
        WallTime(self.0.saturating_add(microseconds(period)))
    }

    /// The time a period before this one, or the beginning of 1970.
    #[must_use]
    pub fn before(self, period: Duration) -> WallTime {
        WallTime(self.0.saturating_sub(microseconds(period)))
    }
}

fn microseconds(period: Duration) -> u64 {
    u64::try_from(period.as_micros()).unwrap_or(u64::MAX)
}

/// Readings of the clocks of two processes, taken at about the same moment. One wrong clock can delay a deletion, but cannot cause one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TwoClocks {
    earlier: WallTime,
    later: WallTime,
}

impl TwoClocks {
    /// Joins the reading of this process with that of another one, which is usually the log's leader.
    pub fn new(own: WallTime, other: WallTime) -> TwoClocks {
        TwoClocks { earlier: WallTime(own.0.min(other.0)), later: WallTime(own.0.max(other.0)) }
    }

    /// Adds the reading of a further clock. It can only delay a deletion.
    #[must_use]
    pub fn including(self, reading: WallTime) -> TwoClocks {
        TwoClocks { earlier: WallTime(self.earlier.0.min(reading.0)), later: WallTime(self.later.0.max(reading.0)) }
    }

    /// The latest time that both clocks have reached. The age of something that is to be deleted is measured up to it.
    pub fn reached(self) -> WallTime {
        self.earlier
    }

    /// Whether both clocks have reached a time.
    pub fn have_reached(self, time: WallTime) -> bool {
        self.earlier.0 >= time.0
    }

    /// The time from which a period of protection is counted. It is the later reading, so a clock that is behind does not shorten the period.
    pub fn stamp(self) -> WallTime {
        self.later
    }

    /// The amount by which the clocks disagree.
    pub fn difference(self) -> Duration {
        Duration::from_micros(self.later.0 - self.earlier.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_clock_does_not_end_a_period_early() {
        let day = Duration::from_secs(24 * 60 * 60);
        let now = WallTime::from_unix_us(1 << 50);
        let end = TwoClocks::new(now.before(day * 60), now).stamp().after(day);
        assert!(!TwoClocks::new(now, now).have_reached(end));
        assert!(!TwoClocks::new(now.after(day * 60), now).have_reached(end));
        assert!(!TwoClocks::new(now, now.after(day * 60)).have_reached(end));
        assert!(TwoClocks::new(now.after(day), now.after(day * 60)).have_reached(end));
        assert_eq!(TwoClocks::new(now.after(day), now).difference(), day);
    }
}
