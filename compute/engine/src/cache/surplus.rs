//! [`Surplus`]: the free frames that a pool has set aside after its limit was lowered.
//!
//! The system takes memory back in whole pages, and one of its pages may hold several frames. Those frames are a *run*. A run
//! can be released only when all of its frames are free, so each free frame waits here for the others of its run.

use std::collections::BTreeMap;
use std::ops::Range;

use alluvium_storage::page::PAGE_SIZE_BYTES;

/// Free frames that are set aside, by run. A run is named by its first frame.
pub(super) struct Surplus {
    /// The number of frames in a run.
    run_frames: u32,
    /// The frames that wait for the others of their run. They still have memory.
    waiting: BTreeMap<u32, Vec<u32>>,
    /// The runs whose memory was returned to the system.
    released: Vec<u32>,
}

impl Surplus {
    /// An empty surplus, for a system with pages of `system_page_bytes`.
    pub(super) fn new(system_page_bytes: usize) -> Self {
        let run_frames = system_page_bytes.div_ceil(PAGE_SIZE_BYTES) as u32;
        Self { run_frames, waiting: BTreeMap::new(), released: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty() && self.released.is_empty()
    }

    /// Returns the number of frames whose memory was returned to the system.
    pub(super) fn released_frames(&self) -> u32 {
        self.released.len() as u32 * self.run_frames
    }

    /// Sets a free frame aside. If that completes its run, `release` is called with the run's frames, and reports whether
    /// the system has taken their memory.
    pub(super) fn add(&mut self, frame: u32, release: impl FnOnce(Range<u32>) -> bool) {
        let first = frame - frame % self.run_frames;
        let waiting = self.waiting.entry(first).or_default();
        waiting.push(frame);
        if waiting.len() == self.run_frames as usize && release(first..first + self.run_frames) {
            self.waiting.remove(&first);
            self.released.push(first);
        }
    }

    /// Moves the frames of one run to `free`, if there are any. Frames that still have memory go first. Among those, the
    /// lowest go first, so that the cached pages gather in the low runs and the high runs become free.
    pub(super) fn take_run(&mut self, free: &mut Vec<u32>) {
        if let Some((_, frames)) = self.waiting.pop_first() {
            free.extend(frames);
        } else if let Some(first) = self.released.pop() {
            // A write to one frame makes the whole run resident.
            free.extend(first..first + self.run_frames);
        }
    }
}
