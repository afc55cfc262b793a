//! [`ArchiveWindow`]: the delay of loads that keeps the recovery point within `--archive-within`.
//!
//! A commit is in a recovery point after up to two long rounds of the archiver. So the log that is not archived yet must stay well
//! below what the archiver uploads in half of the allowed lag. The amount that is tolerated is the *window*. A load is free within
//! the window, and beyond it the delay soon exceeds the time that the archiver needs for a byte.
//!
//! The archiver's rate comes from the lag in seconds, as TCP's BBR measures a path (Cardwell et al., ACM Queue 14(5), 2016). A backlog
//! that was archived after some time gives a rate. A short time may mean that the archiver had too little to do, so such a sample
//! only raises the estimate. A long time lowers it.
//!
//! An archive that has stood still for the whole allowed lag is late whatever the writers do. Loads are then not delayed, so an
//! outage of the object store stops them no earlier than the limits in bytes do.

use std::collections::VecDeque;
use std::time::Duration;

use alluvium_logstore_api::archive::CUT_BYTES;

use super::control::LIMIT_DELAY_PS;

/// The part of the allowed lag in which the archiver must be able to upload the window.
const WINDOW_PART: f64 = 0.3;
/// The smallest window. The archiver leaves up to [`CUT_BYTES`] for the next recovery point, so a smaller backlog says nothing
/// about its rate.
const MIN_WINDOW_BYTES: u64 = 2 * CUT_BYTES;
/// The rate that is assumed until one has been measured, in bytes per second.
const FIRST_RATE: f64 = (16 << 20) as f64;
/// The part of the window by which the backlog must grow to multiply the delay by [`STEP_FACTOR`].
const STEP_PART: f64 = 1.0 / 6.0;
const STEP_FACTOR: f64 = 4.0;
/// The most backlogs that are followed at a time. Further ones are not sampled.
pub(super) const MAX_SAMPLES: usize = 256;

/// A backlog whose upload is being timed.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Duration,
    /// The position that the archive had reached.
    from: u64,
    /// The position that it was to reach without waiting for a recovery point.
    until: u64,
}

/// The state of the window after an observation.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// The backlog from which loads are delayed.
    pub limit_bytes: u64,
    /// The estimate of the archiver's rate.
    pub bytes_per_second: u64,
    /// The delay of a load for each byte, in picoseconds.
    pub delay_ps_per_byte: u64,
    /// Whether the backlog is large enough to need frequent observations.
    pub is_busy: bool,
}

/// The estimator of the archiver's rate for one branch.
#[derive(Debug)]
pub(crate) struct ArchiveWindow {
    bytes_per_second: f64,
    /// The backlogs that are not archived yet, oldest first.
    samples: VecDeque<Sample>,
    /// The archive's position at the last observation.
    archived: u64,
    /// The last time at which the archive had moved, or had next to nothing to do.
    moved_at: Duration,
}

impl Default for ArchiveWindow {
    fn default() -> ArchiveWindow {
        ArchiveWindow { bytes_per_second: FIRST_RATE, samples: VecDeque::new(), archived: 0, moved_at: Duration::ZERO }
    }
}

impl ArchiveWindow {
    /// Records the positions of the archive and of the log's end. `at` is the time since an arbitrary start, and `within` is the
    /// allowed lag of the recovery point.
    pub(crate) fn observe(&mut self, at: Duration, archived: u64, head: u64, within: Duration) -> Window {
        let backlog_bytes = head.saturating_sub(archived);
        let is_busy = backlog_bytes >= MIN_WINDOW_BYTES;
        let allowed = within.mul_f64(WINDOW_PART);
        if std::mem::replace(&mut self.archived, archived) != archived || !is_busy {
            self.moved_at = at;
        }
        let stands_still = at.saturating_sub(self.moved_at) > within;
        if stands_still {
            // The duration of an outage is no measure of the archiver's rate.
            self.samples.clear();
        }
        self.measure(at, allowed);
        if is_busy && !stands_still && self.samples.len() < MAX_SAMPLES {
            self.samples.push_back(Sample { at, from: archived, until: head / CUT_BYTES * CUT_BYTES });
        }
        let limit_bytes = ((self.bytes_per_second * allowed.as_secs_f64()) as u64).max(MIN_WINDOW_BYTES);
        let steps = backlog_bytes.saturating_sub(limit_bytes) as f64 / (limit_bytes as f64 * STEP_PART);
        let delay_ps = (STEP_FACTOR.powf(steps) - 1.0) * 1e12 / self.bytes_per_second;
        Window {
            limit_bytes,
            bytes_per_second: self.bytes_per_second as u64,
            delay_ps_per_byte: if stands_still { 0 } else { delay_ps.min(LIMIT_DELAY_PS) as u64 },
            is_busy: is_busy && !stands_still,
        }
    }

    /// Updates the rate from the backlogs that have been archived, and from the oldest one that has not.
    fn measure(&mut self, at: Duration, allowed: Duration) {
        while let Some(&sample) = self.samples.front() {
            let took = at.saturating_sub(sample.at).max(Duration::from_millis(1));
            let rate = (sample.until - sample.from) as f64 / took.as_secs_f64();
            let is_archived = self.archived >= sample.until;
            if took > allowed {
                // For a backlog that still waits, this rate is an upper bound.
                self.bytes_per_second = self.bytes_per_second.min(rate);
            }
            if !is_archived {
                return;
            }
            self.bytes_per_second = self.bytes_per_second.max(rate);
            self.samples.pop_front();
        }
    }

    /// Returns the number of backlogs that are being timed.
    #[cfg(test)]
    pub(super) fn sample_count(&self) -> usize {
        self.samples.len()
    }
}
