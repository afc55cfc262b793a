//! Congestion control for bulk loads: how much of their log may be unconfirmed at a time.
//!
//! Commits and Raft's heartbeats share the log nodes' threads and connections with a load, and queue behind all that it has sent.
//! A window that keeps a fast log busy is more than a second of work for one that is short of CPU. So the window is halved when an
//! append is late, and grows while it is in use and appends are prompt.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The minimum window. It holds two batches of a bulk load, so that one is built while the other is in flight.
const LEAST_BYTES: u64 = 1 << 20;
const FIRST_BYTES: u64 = 4 << 20;
const MAX_BYTES: u64 = 16 << 20;

/// The congestion window of bulk loads: the amount of their log that may be unconfirmed at a time. A single task
/// adjusts it.
pub(crate) struct LoadWindow(AtomicU64);

impl LoadWindow {
    /// Creates a window. A window that will never be adjusted has the maximum size.
    pub(crate) fn new(is_adjusted: bool) -> Self {
        Self(AtomicU64::new(if is_adjusted { FIRST_BYTES } else { MAX_BYTES }))
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    /// Adjusts the window, given the `latency` of the slowest append, its `target`, and the amount of log that became
    /// durable since the previous call.
    pub(crate) fn adjust(&self, latency: Duration, target: Duration, written_bytes: u64) {
        let bytes = self.bytes();
        if latency > target {
            self.0.store((bytes / 2).max(LEAST_BYTES), Ordering::Relaxed);
        } else if written_bytes >= bytes / 2 {
            self.0.store((bytes + bytes / 4).min(MAX_BYTES), Ordering::Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_follows_the_speed_of_the_log() {
        let window = LoadWindow::new(true);
        let target = Duration::from_millis(125);
        window.adjust(Duration::ZERO, target, 0);
        assert_eq!(window.bytes(), FIRST_BYTES, "an idle log shows nothing of its speed");
        for (mib_per_second, expected) in
            [(500, MAX_BYTES..=MAX_BYTES), (32, 2 << 20..=5 << 20), (1, LEAST_BYTES..=LEAST_BYTES)]
        {
            let rate: u64 = mib_per_second << 20;
            for _ in 0..20 {
                window.adjust(Duration::from_millis(window.bytes() * 1000 / rate), target, rate / 8);
            }
            assert!(expected.contains(&window.bytes()), "{mib_per_second} MiB/s: {}", window.bytes());
        }
    }
}
