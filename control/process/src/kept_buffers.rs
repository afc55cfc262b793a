//! [`Keeping`]: an allocator that keeps a bounded amount of large buffers for their next use.
//!
//! jemalloc returns freed memory to the system after 200 ms, which keeps a process near its memory limit. But a load or a scan
//! allocates buffers of the same few sizes again and again, and fresh memory costs more than the bytes that are copied into it.

use std::alloc::{GlobalAlloc, Layout};
use std::time::Duration;

use parking_lot::Mutex;

/// The sizes of the buffers that are kept. The memory of sessions is counted by sampling addresses, which is less exact for
/// smaller buffers if their sizes are rounded.
const MIN_BYTES: usize = 256 << 10;
const MAX_BYTES: usize = 16 << 20;
/// The alignment of every kept buffer.
const ALIGNMENT_BYTES: usize = 16;
/// The maximum number of kept buffers, which bounds the time of a search.
const MAX_BUFFERS: usize = 256;
/// A buffer is freed when it has been unused for one to two such periods.
const PERIOD: Duration = Duration::from_secs(2);

/// A free buffer.
#[derive(Clone, Copy)]
struct Buffer {
    address: *mut u8,
    layout: Layout,
    /// Whether a period has ended since it was freed.
    is_old: bool,
}

// SAFETY: the pool owns the memory, and any thread may free it.
unsafe impl Send for Buffer {}

struct Pool {
    /// The first `count` are the kept buffers, oldest first.
    buffers: [Buffer; MAX_BUFFERS],
    count: usize,
    kept_bytes: usize,
    limit_bytes: usize,
}

impl Pool {
    fn remove(&mut self, position: usize) -> Buffer {
        let buffer = self.buffers[position];
        self.buffers.copy_within(position + 1..self.count, position);
        self.count -= 1;
        self.kept_bytes -= buffer.layout.size();
        buffer
    }
}

/// Wraps an allocator. It keeps nothing until it gets a limit. A thread that finds the pool locked uses the inner allocator, so no
/// allocation waits for another thread.
pub struct Keeping<A> {
    inner: A,
    pool: Mutex<Pool>,
}

/// Returns the layout with which a request is allocated if its buffer may be kept. There are four sizes for each doubling, so
/// that buffers of similar sizes can replace each other.
#[inline(always)]
fn kept_layout(layout: Layout) -> Option<Layout> {
    // The program's crate is optimised for size, and `contains` would be three calls in every allocation.
    if !matches!(layout.size(), MIN_BYTES..=MAX_BYTES) || layout.align() > ALIGNMENT_BYTES {
        return None;
    }
    let step_bytes = layout.size().next_power_of_two() / 8;
    Layout::from_size_align(layout.size().next_multiple_of(step_bytes), ALIGNMENT_BYTES).ok()
}

impl<A: GlobalAlloc> Keeping<A> {
    pub const fn new(inner: A) -> Self {
        let none = Buffer { address: std::ptr::null_mut(), layout: Layout::new::<()>(), is_old: false };
        Self { inner, pool: Mutex::new(Pool { buffers: [none; MAX_BUFFERS], count: 0, kept_bytes: 0, limit_bytes: 0 }) }
    }

    /// Keeps up to `limit_bytes` from now on, and starts the thread that frees unused buffers.
    #[expect(clippy::disallowed_methods, reason = "the thread serves the whole process, and ends with it")]
    pub fn start(&'static self, limit_bytes: u64) -> std::io::Result<()>
    where
        A: Sync,
    {
        self.pool.lock().limit_bytes = usize::try_from(limit_bytes).unwrap_or(usize::MAX);
        let expire = || loop {
            std::thread::sleep(PERIOD);
            self.end_period();
        };
        std::thread::Builder::new()
            .name("kept-buffers".to_owned())
            .spawn(expire)
            .map(drop::<std::thread::JoinHandle<()>>)
    }

    fn end_period(&self) {
        // With a waiter, the unlock in an allocation would enter the parking lot, which itself allocates.
        let Some(mut pool) = self.pool.try_lock() else { return };
        self.free_oldest_while(&mut pool, |pool| pool.buffers[0].is_old);
        pool.buffers.iter_mut().for_each(|buffer| buffer.is_old = true);
    }

    fn free_oldest_while(&self, pool: &mut Pool, holds: impl Fn(&Pool) -> bool) {
        while pool.count > 0 && holds(pool) {
            let Buffer { address, layout, .. } = pool.remove(0);
            // SAFETY: the inner allocator has made the buffer with this layout, and only the pool has had it since it was freed.
            unsafe { self.inner.dealloc(address, layout) }
        }
    }

    /// Allocates a buffer with a [`kept_layout`].
    #[inline(never)]
    fn take(&self, layout: Layout) -> *mut u8 {
        if let Some(mut pool) = self.pool.try_lock()
            && let Some(position) = pool.buffers[..pool.count].iter().rposition(|buffer| buffer.layout == layout)
        {
            return pool.remove(position).address;
        }
        // SAFETY: the size is not zero.
        unsafe { self.inner.alloc(layout) }
    }

    /// Keeps or frees a buffer.
    ///
    /// # Safety
    /// The inner allocator must have made it with this layout, and the caller must give up its use.
    #[inline(never)]
    unsafe fn keep(&self, address: *mut u8, layout: Layout) {
        let Some(mut pool) = self.pool.try_lock().filter(|pool| layout.size() <= pool.limit_bytes) else {
            // SAFETY: the caller's contract.
            return unsafe { self.inner.dealloc(address, layout) };
        };
        let lacks_room = |pool: &Pool| pool.count == MAX_BUFFERS || pool.kept_bytes + layout.size() > pool.limit_bytes;
        self.free_oldest_while(&mut pool, lacks_room);
        let position = pool.count;
        pool.buffers[position] = Buffer { address, layout, is_old: false };
        pool.count += 1;
        pool.kept_bytes += layout.size();
    }
}

// SAFETY: the inner allocator sees each buffer with one layout from its allocation to its release, and that layout is at least as
// large and as aligned as the caller's. A kept buffer is handed out once. Nothing here allocates or panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for &Keeping<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        match kept_layout(layout) {
            Some(layout) => self.take(layout),
            // SAFETY: the same contract.
            None => unsafe { self.inner.alloc(layout) },
        }
    }

    /// Takes no kept buffer, because a large table of zeros may never be touched.
    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the same contract.
        unsafe { self.inner.alloc_zeroed(kept_layout(layout).unwrap_or(layout)) }
    }

    #[inline]
    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        match kept_layout(layout) {
            // SAFETY: the buffer was allocated with that layout.
            Some(layout) => unsafe { self.keep(address, layout) },
            // SAFETY: the same contract.
            None => unsafe { self.inner.dealloc(address, layout) },
        }
    }

    #[inline]
    unsafe fn realloc(&self, address: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: the caller promises that the new size is valid for the alignment.
        let wanted = unsafe { Layout::from_size_align_unchecked(bytes, layout.align()) };
        match (kept_layout(layout), kept_layout(wanted)) {
            // SAFETY: the same contract.
            (None, None) => unsafe { self.inner.realloc(address, layout, bytes) },
            (old, new) if old == new => address,
            // SAFETY: the new allocation is distinct from the old one, which stays valid after a failure.
            _ => unsafe {
                let moved = self.alloc(wanted);
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(address, layout.size().min(bytes));
                    self.dealloc(address, layout);
                }
                moved
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use std::alloc::System;

    use super::*;

    fn layout(bytes: usize) -> Layout {
        Layout::from_size_align(bytes, 1).unwrap()
    }

    fn limited(limit_bytes: usize) -> Keeping<System> {
        let keeping = Keeping::new(System);
        keeping.pool.lock().limit_bytes = limit_bytes;
        keeping
    }

    /// Allocates buffers of these sizes, frees them, and returns their addresses.
    fn cycle(keeping: &Keeping<System>, sizes: &[usize]) -> Vec<*mut u8> {
        // SAFETY: each buffer is freed once, with its layout.
        unsafe {
            let addresses: Vec<_> = sizes.iter().map(|bytes| keeping.alloc(layout(*bytes))).collect();
            addresses.iter().zip(sizes).for_each(|(address, bytes)| keeping.dealloc(*address, layout(*bytes)));
            addresses
        }
    }

    #[test]
    fn a_buffer_serves_its_size_class_until_it_has_been_unused_for_a_period() {
        let keeping = limited(1 << 20);
        let first = cycle(&keeping, &[400_000]);
        keeping.end_period();
        assert_eq!(cycle(&keeping, &[440_000]), first);
        assert_ne!(cycle(&keeping, &[480_000]), first);
        for expected in [2, 0] {
            keeping.end_period();
            assert_eq!(keeping.pool.lock().count, expected);
        }
    }

    #[test]
    fn the_pool_keeps_its_bounds() {
        let cases = [
            (0, vec![MIN_BYTES], 0),
            (1 << 30, vec![MIN_BYTES - 1, MAX_BYTES + 1], 0),
            (1 << 30, vec![MIN_BYTES, MAX_BYTES], MIN_BYTES + MAX_BYTES),
            (1 << 30, vec![MIN_BYTES; MAX_BUFFERS + 1], MAX_BUFFERS * MIN_BYTES),
            (3 << 20, vec![1 << 20, 2 << 20, 1 << 20, 4 << 20], 3 << 20),
        ];
        for (limit_bytes, sizes, kept_bytes) in cases {
            let keeping = limited(limit_bytes);
            cycle(&keeping, &sizes);
            assert_eq!(keeping.pool.lock().kept_bytes, kept_bytes, "{sizes:?}");
        }
    }

    #[test]
    fn a_resized_buffer_keeps_its_bytes() {
        let keeping = &limited(1 << 20);
        let sizes = [100, 200, MIN_BYTES + 1, MIN_BYTES + 2, 1 << 20, MAX_BYTES + 1, MIN_BYTES, 100];
        // SAFETY: the buffer is used within its size, and is passed back with its layout.
        unsafe {
            let mut address = keeping.alloc(layout(sizes[0]));
            for (mark, [before, after]) in (1..).zip(sizes.array_windows()) {
                address.write_bytes(mark, *before);
                address = keeping.realloc(address, layout(*before), *after);
                assert!(std::slice::from_raw_parts(address, *before.min(after)) == vec![mark; *before.min(after)]);
            }
            keeping.dealloc(address, layout(100));
        }
    }
}
