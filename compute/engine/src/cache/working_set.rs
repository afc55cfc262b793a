//! The working set: an estimate of the distinct pages used lately, by a sliding HyperLogLog.
//!
//! Each register keeps, for each rank, the last second in which a page had it. A fetched page is added at once. A hit only marks
//! its frame, and a sweep over the frames adds the marked ones later.

use std::hash::BuildHasher;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::time::Duration;

use alluvium_storage::PageNo;
use foldhash::quality::FixedState;

use super::{Frame, PageCache};

/// 1,024 registers give a standard error of 3 %.
const REGISTER_BITS: u32 = 10;
const REGISTERS: usize = 1 << REGISTER_BITS;
const RANKS: usize = 32;
/// Frames swept each second: 1 GiB of pages, in about a millisecond.
const SWEPT_FRAMES: u32 = 1 << 17;
/// A larger cache is swept in so many seconds, so that a window of half a minute misses no frame.
const LONGEST_SWEEP_SECONDS: u32 = 20;

/// An estimate of the number of distinct pages used recently, based on a sliding HyperLogLog.
pub(super) struct WorkingSet {
    /// The time at which each register and rank was last seen, or 0 if never.
    last_seen: Box<[AtomicU32]>,
    /// By register, one more than the highest rank ever seen. An estimate skips the ranks above.
    used_ranks: Box<[AtomicU8]>,
    /// Seconds since the start, from 1.
    now: AtomicU32,
    /// The last frame swept.
    hand: AtomicU32,
}

impl WorkingSet {
    pub(super) fn new() -> Self {
        let last_seen = (0..REGISTERS * RANKS).map(|_| AtomicU32::new(0)).collect();
        let used_ranks = (0..REGISTERS).map(|_| AtomicU8::new(0)).collect();
        Self { last_seen, used_ranks, now: AtomicU32::new(1), hand: AtomicU32::new(0) }
    }

    pub(super) fn add(&self, page: PageNo) {
        let hash = FixedState::with_seed(0x9e37_79b9_7f4a_7c15).hash_one(page.0);
        let rank = ((hash << REGISTER_BITS).leading_zeros() as usize).min(RANKS - 1);
        let register = (hash >> (u64::BITS - REGISTER_BITS)) as usize;
        self.last_seen[register * RANKS + rank].store(self.now.load(Ordering::Relaxed), Ordering::Relaxed);
        let used = &self.used_ranks[register];
        if usize::from(used.load(Ordering::Relaxed)) <= rank {
            used.fetch_max(rank as u8 + 1, Ordering::Relaxed);
        }
    }

    /// Distinct pages added in the last `seconds`.
    fn pages(&self, seconds: u64) -> u64 {
        let since = u64::from(self.now.load(Ordering::Relaxed)).saturating_sub(seconds).max(1);
        let is_recent = |seen: &AtomicU32| u64::from(seen.load(Ordering::Relaxed)) >= since;
        let mut sum = 0.0;
        let mut empty = 0;
        for (ranks, used) in self.last_seen.chunks(RANKS).zip(self.used_ranks.iter()) {
            let ranks = &ranks[..usize::from(used.load(Ordering::Relaxed))];
            let highest = ranks.iter().rposition(is_recent).map_or(0, |rank| rank + 1);
            sum += 1.0 / (1u64 << highest) as f64;
            empty += u32::from(highest == 0);
        }
        let registers = REGISTERS as f64;
        let estimate = 0.7213 / (1.0 + 1.079 / registers) * registers * registers / sum;
        // Linear counting is more exact for small sets.
        let is_small = estimate <= 2.5 * registers && empty > 0;
        (if is_small { registers * (registers / f64::from(empty)).ln() } else { estimate }).round() as u64
    }
}

impl PageCache {
    /// Advances the estimate by one second.
    pub(crate) fn sweep_working_set(&self) {
        let set = &self.working_set;
        let frames = self.pool.touched_frames() - 1;
        let mut hand = set.hand.load(Ordering::Relaxed);
        for _ in 0..frames.min(SWEPT_FRAMES).max(frames / LONGEST_SWEEP_SECONDS) {
            hand = hand % frames + 1;
            let header = self.pool.header(Frame(hand));
            if header.used.load(Ordering::Relaxed) {
                header.used.store(false, Ordering::Relaxed);
                set.add(header.page());
            }
        }
        set.hand.store(hand, Ordering::Relaxed);
        set.now.fetch_add(1, Ordering::Relaxed);
    }

    /// The estimated size of the distinct pages that were used in the last `window`.
    pub(crate) fn working_set_bytes(&self, window: Duration) -> u64 {
        self.working_set.pages(window.as_secs()) * alluvium_storage::page::PAGE_SIZE_BYTES as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_estimate_follows_the_window() {
        let set = WorkingSet::new();
        assert_eq!(set.pages(60), 0);
        (0..200_000).for_each(|page| set.add(PageNo(page)));
        set.now.fetch_add(100, Ordering::Relaxed);
        (0..5_000).for_each(|page| set.add(PageNo(page % 500)));
        for (seconds, pages) in [(60, 500.0), (300, 200_000.0)] {
            let estimate = set.pages(seconds) as f64;
            assert!((estimate / pages - 1.0).abs() < 0.1, "{estimate} for {pages} pages");
        }
    }
}
