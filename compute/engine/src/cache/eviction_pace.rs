//! [`Pace`]: the pauses between the rounds of the eviction thread.
//!
//! A wake-up costs more than the collection of a few versions. So the thread runs often only while frames are scarce or are taken
//! quickly. A shortage of frames ends any pause.

use std::time::Duration;

use alluvium_storage::Lsn;

/// The pause while the cache is busy.
const BUSY_PAUSE: Duration = Duration::from_millis(10);
/// The pause while many frames are free and few are taken.
const CALM_PAUSE: Duration = Duration::from_millis(50);
/// The pause of the eviction thread and of the disk cache's writer after [`IDLE_ROUNDS`] rounds without work.
pub(super) const IDLE_PAUSE: Duration = Duration::from_millis(500);
pub(super) const IDLE_ROUNDS: u64 = 100;
/// The number of free frames that a calm cache has at least.
const CALM_FREE_FRAMES: u32 = 8192;
/// The number of frames that a calm cache takes at most in a millisecond.
const CALM_FRAMES_PER_MS: u64 = 8;

/// The state of the cache after a round.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Observation {
    pub(super) free_frames: u32,
    pub(super) limit_frames: u32,
    /// The running total of the versions that were made, fetched or evicted.
    pub(super) turnover: u64,
    pub(super) durable: Lsn,
    /// The number of replaced versions that could not be dropped yet.
    pub(super) old_versions: usize,
}

/// The recent history from which the next pause is chosen.
#[derive(Default)]
pub(super) struct Pace {
    last: Observation,
    pause: Duration,
    /// The sum of the pauses since the cache last changed.
    idle: Duration,
}

impl Pace {
    /// Returns the pause that follows a round.
    pub(super) fn pause_after(&mut self, now: Observation) -> Duration {
        let last = std::mem::replace(&mut self.last, now);
        self.idle = if now == last && now.old_versions == 0 { self.idle + self.pause } else { Duration::ZERO };
        let taken = now.turnover.saturating_sub(last.turnover);
        let is_calm = now.free_frames >= CALM_FREE_FRAMES
            && now.limit_frames == last.limit_frames
            && taken <= CALM_FRAMES_PER_MS * self.pause.min(CALM_PAUSE).as_millis() as u64;
        self.pause = if self.idle >= BUSY_PAUSE * IDLE_ROUNDS as u32 {
            IDLE_PAUSE
        } else if is_calm {
            CALM_PAUSE
        } else {
            BUSY_PAUSE
        };
        self.pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of rounds in the third second of a cache that undergoes `change` in each millisecond.
    fn rounds(free_frames: u32, change: fn(&mut Observation)) -> u32 {
        let mut cache = Observation { free_frames, limit_frames: 100_000, ..Observation::default() };
        let mut pace = Pace::default();
        let mut due_ms = 0;
        let mut rounds = 0;
        for ms in 0..3000 {
            change(&mut cache);
            if ms == due_ms {
                due_ms += pace.pause_after(cache).as_millis();
                rounds += u32::from(ms >= 2000);
            }
        }
        rounds
    }

    #[test]
    fn rounds_are_frequent_only_while_frames_are_needed() {
        assert_eq!(rounds(CALM_FREE_FRAMES, |cache| cache.turnover += CALM_FRAMES_PER_MS), 20);
        assert_eq!(rounds(CALM_FREE_FRAMES, |cache| cache.turnover += CALM_FRAMES_PER_MS + 1), 100);
        assert_eq!(rounds(CALM_FREE_FRAMES - 1, |cache| cache.turnover += 1), 100);
        assert_eq!(rounds(CALM_FREE_FRAMES, |cache| cache.limit_frames -= 1), 100);
        assert_eq!(rounds(CALM_FREE_FRAMES, |cache| cache.old_versions = 1), 20);
        assert_eq!(rounds(0, |_| {}), 2);
    }
}
