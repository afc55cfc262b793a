//! Tests of the memory that a pool returns to the system, with system pages of each size.

use std::collections::BTreeSet;

use alluvium_base::system;
use alluvium_storage::page::PAGE_SIZE_BYTES;

use super::pool::{Frame, FramePool, MIN_STOCKED_LIMIT, STOCK_FRAMES};
use super::surplus::Surplus;

const FRAMES: u32 = 256;

/// Returns the first byte of a frame. It is zero after the system has taken the frame's memory.
fn first_byte(pool: &FramePool, index: u32) -> *mut u8 {
    // SAFETY: the test has only one thread, and keeps no reference to the page.
    std::ptr::from_mut(unsafe { pool.page_mut(Frame(index)) }).cast()
}

/// Takes frames until the pool is at its limit, and writes to each.
fn fill(pool: &FramePool) -> Vec<u32> {
    let taken: Vec<u32> = std::iter::from_fn(|| pool.take()).map(|frame| frame.0).collect();
    for index in &taken {
        // SAFETY: the frame has been taken.
        unsafe { first_byte(pool, *index).write(1) };
    }
    taken
}

fn released(pool: &FramePool) -> BTreeSet<u32> {
    pool.release_surplus();
    // SAFETY: these frames lie within the pool.
    (1..=FRAMES).filter(|index| unsafe { first_byte(pool, *index).read() } == 0).collect()
}

#[test]
fn a_lowered_limit_releases_only_whole_system_pages() {
    let sizes = [(4 << 10, 1), (16 << 10, 2), (64 << 10, 8)];
    for (page_bytes, run_frames) in sizes.into_iter().filter(|size| size.0 >= system::memory::page_bytes()) {
        let pool = FramePool::with_system_pages(FRAMES as usize * PAGE_SIZE_BYTES, 0, page_bytes);
        // The first run lacks frame 0, which is never taken. The frames in use keep the other frames of their runs.
        let (kept, freed): (Vec<u32>, Vec<u32>) = fill(&pool).into_iter().partition(|index| index % 16 == 0);
        freed.iter().for_each(|index| pool.give_back(Frame(*index)));
        pool.set_limit(16);
        let expected: BTreeSet<u32> = (1..=FRAMES).filter(|index| index % 16 >= run_frames).collect();
        assert_eq!(released(&pool), expected, "pages of {page_bytes} bytes");

        // A frame that is freed later completes its run. With runs of one frame, the limit is met already.
        pool.give_back(Frame(32));
        let later: Vec<u32> = released(&pool).difference(&expected).copied().collect();
        assert_eq!(later, if run_frames == 1 { Vec::new() } else { (32..32 + run_frames).collect() });

        // No frame is lost, and none is given out twice.
        pool.set_limit(FRAMES);
        let mut in_use = fill(&pool);
        in_use.extend(kept.into_iter().filter(|index| *index != 32));
        in_use.sort_unstable();
        assert_eq!(in_use, (1..=FRAMES).collect::<Vec<_>>());
    }
}

#[test]
fn a_run_counts_as_released_only_if_the_system_has_taken_it() {
    let mut surplus = Surplus::new(2 * PAGE_SIZE_BYTES);
    for frame in [2, 3, 4, 5, 7] {
        surplus.add(frame, |run| run == (2..4));
    }
    assert_eq!(surplus.released_frames(), 2);
    let mut free = Vec::new();
    while !surplus.is_empty() {
        surplus.take_run(&mut free);
    }
    assert_eq!((free, surplus.released_frames()), (vec![4, 5, 7, 2, 3], 0));
}

#[test]
fn a_stock_is_bounded_and_returns_to_a_pool_that_shrinks() {
    let pool = FramePool::new(MIN_STOCKED_LIMIT as usize * PAGE_SIZE_BYTES, 0);
    let in_use = || (pool.limit() - pool.available()) as usize;
    let reserve = pool.available_reserved();
    let taken: BTreeSet<u32> = (0..=STOCK_FRAMES).map(|_| pool.take_stocked().expect("room").0).collect();
    assert_eq!((taken.len(), in_use()), (STOCK_FRAMES + 1, 2 * STOCK_FRAMES));
    assert_eq!((reserve - pool.available_reserved()) as usize, in_use());
    taken.into_iter().for_each(|index| pool.restock(Frame(index)));
    assert_eq!(in_use(), STOCK_FRAMES);
    pool.set_limit(FRAMES);
    assert_eq!(in_use(), 0);
    let frame = pool.take_stocked().expect("room");
    assert_eq!(in_use(), 1, "a small pool has no stocks");
    pool.restock(frame);
    assert_eq!(in_use(), 0);
}
