//! Detection of the end of a burst of writes.
//!
//! A new branch, like a page server that takes a shard over, replays the log that is not in layers yet. After a load, a large open
//! buffer would make each of them slow until it reaches its age. Flushing it early costs nothing, since it has stopped growing.

use std::time::Duration;

use tokio::time::Instant;

/// The least time over which growth is measured.
const WINDOW: Duration = Duration::from_secs(1);
/// The growth, as a fraction (1/n) of a buffer's size, below which a burst of writes counts as ended. Under a steady
/// load, a buffer reaches its default maximum age first.
const STOPPED_BELOW: u64 = 64;

/// The growth of a shard's open buffer.
pub(super) struct Bursts {
    /// The minimum buffer size for a flush at the end of a burst. A smaller buffer can be replayed quickly.
    least_bytes: u64,
    measured: Instant,
    bytes: u64,
}

impl Bursts {
    pub(super) fn new(least_bytes: u64, now: Instant) -> Bursts {
        Bursts { least_bytes, measured: now, bytes: 0 }
    }

    /// Whether a buffer that covers `bytes` of log is large, and has stopped growing.
    pub(super) fn has_ended(&mut self, bytes: u64, now: Instant) -> bool {
        if now < self.measured + WINDOW {
            return false;
        }
        self.measured = now;
        let before = std::mem::replace(&mut self.bytes, bytes);
        bytes >= self.least_bytes && bytes.abs_diff(before) < bytes / STOPPED_BELOW
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first half second within a minute at which a flush is due, given the buffer's size at each.
    fn first_due(bytes: impl Fn(u64) -> u64) -> Option<u64> {
        let begun = Instant::now();
        let mut bursts = Bursts::new(4 << 20, begun);
        (1..=120).find(|tick| bursts.has_ended(bytes(*tick), begun + Duration::from_millis(500 * tick)))
    }

    #[test]
    fn only_a_large_buffer_that_has_stopped_growing_is_due() {
        assert_eq!(first_due(|tick| (tick.min(4) << 22) + tick * 100), Some(6));
        assert_eq!(first_due(|tick| tick << 19), None);
        assert_eq!(first_due(|_| 3 << 20), None);
    }
}
