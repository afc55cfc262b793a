//! Page reads by tier, counted for each thread, for its session and for the whole cache.
//!
//! A statement's reads are the difference of its thread's counters. A hit costs one increment there, and only every
//! [`HITS_PER_UPDATE`]th touches shared memory.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_base::page_reads::{PageReads, ThreadReads, Tier};
use alluvium_base::supervision::PAGE_READS;
use alluvium_base::usage;

const HITS_PER_UPDATE: u64 = 256;

#[inline]
fn add(counter: &Cell<u64>, count: u64) -> u64 {
    counter.set(counter.get() + count);
    counter.get()
}

/// Returns the page read counters of the calling thread. Only differences between two calls are meaningful.
#[inline]
pub(crate) fn thread_reads() -> PageReads {
    PAGE_READS.with(ThreadReads::get)
}

/// Charges pages that were fetched to the calling thread.
pub(super) fn charge(tier: Tier, pages: u64) {
    usage::count_reads(pages);
    PAGE_READS.with(|reads| add(&reads.pages[tier as usize], pages));
}

/// The reads of all threads.
#[derive(Default)]
pub(crate) struct ReadTotals {
    pages: [AtomicU64; Tier::ALL.len()],
    round_trips: AtomicU64,
    wait_us: AtomicU64,
}

impl ReadTotals {
    /// Counts a page that was in memory.
    #[inline]
    pub(super) fn hit(&self) {
        usage::count_hit();
        if PAGE_READS.with(|reads| add(&reads.pages[Tier::Memory as usize], 1)).is_multiple_of(HITS_PER_UPDATE) {
            self.fetched(Tier::Memory, HITS_PER_UPDATE);
        }
    }

    /// Counts pages from a tier, for the totals only: see [`charge`].
    #[cold]
    pub(super) fn fetched(&self, tier: Tier, pages: u64) {
        self.pages[tier as usize].fetch_add(pages, Ordering::Relaxed);
    }

    /// Counts a wait of the calling thread. A wait without round trips is for the local disk.
    pub(super) fn waited(&self, round_trips: u64, time: Duration) {
        let wait_us = time.as_micros() as u64;
        usage::count_read_wait(wait_us);
        PAGE_READS.with(|reads| (add(&reads.round_trips, round_trips), add(&reads.wait_us, wait_us)));
        self.round_trips.fetch_add(round_trips, Ordering::Relaxed);
        self.wait_us.fetch_add(wait_us, Ordering::Relaxed);
    }

    /// The totals. Up to [`HITS_PER_UPDATE`] hits of each thread are missing.
    pub(crate) fn get(&self) -> PageReads {
        PageReads {
            pages: std::array::from_fn(|tier| self.pages[tier].load(Ordering::Relaxed)),
            round_trips: self.round_trips.load(Ordering::Relaxed),
            wait_us: self.wait_us.load(Ordering::Relaxed),
        }
    }
}
