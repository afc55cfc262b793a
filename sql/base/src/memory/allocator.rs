//! [`Metered`]: an allocator that attributes memory to sessions by sampling addresses.
//!
//! The address space is divided into granules of 64 KiB. The allocation that holds the first byte of a granule is charged with the
//! whole granule. That is exact to a granule for a large allocation, and right on average for small ones. Address and size alone
//! tell whether an allocation is a sample, so all others cost one comparison when they are made and one when they are freed.
//!
//! It must be the first byte. An allocator rounds a size up to its class, and the last byte of a granule can lie in that padding
//! every time. In a small class the padding is shorter than the slots' alignment, so no granule begins in it. In a large one
//! whole pages of padding are never touched.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::account::{GRANULE_BITS, Key};
use crate::supervision;

const GRANULE_BYTES: usize = 1 << GRANULE_BITS;

/// The largest size that jemalloc allocates and frees on its fast path. It has no such path for `realloc`.
const FAST_PATH_BYTES: usize = 4096;

/// The key of the account that each 64 KiB granule of the address space is charged to, or 0. Granules a terabyte apart
/// share an entry; the earlier one is then credited too soon. Only the parts that are written become resident: 4 bytes
/// for a granule.
static OWNERS: [AtomicU32; 1 << 24] = [const { AtomicU32::new(0) }; 1 << 24];

/// Wraps the global allocator of a program that runs statements.
pub struct Metered<A>(pub A);

#[inline(always)]
fn is_sample(address: *mut u8, bytes: usize) -> bool {
    address.addr().wrapping_neg() % GRANULE_BYTES < bytes
}

/// Assigns the 64 KiB address granules that begin within an allocation to a memory account, or to no account. Returns
/// the number of these granules.
fn assign(address: *mut u8, bytes: usize, owner: u32) -> usize {
    let granules = address.addr().div_ceil(GRANULE_BYTES)..(address.addr() + bytes).div_ceil(GRANULE_BYTES);
    for granule in granules.clone() {
        let entry = &OWNERS[granule % OWNERS.len()];
        if owner != 0 || entry.load(Relaxed) != 0 {
            match entry.swap(owner, Relaxed) {
                0 => {}
                earlier => Key(earlier).credit(1),
            }
        }
    }
    granules.len()
}

#[cold]
#[inline(never)]
fn charge(address: *mut u8, bytes: usize) -> *mut u8 {
    if !address.is_null() {
        supervision::with_current(|interrupt| {
            interrupt.charge(assign(address, bytes, interrupt.account.key().0) << GRANULE_BITS);
        });
    }
    address
}

#[inline(always)]
fn allocated(address: *mut u8, bytes: usize) -> *mut u8 {
    if is_sample(address, bytes) { charge(address, bytes) } else { address }
}

impl<A: GlobalAlloc> Metered<A> {
    /// Frees a sampled allocation and removes its granules from their account. This is separate from `dealloc`, so that
    /// the common path of `dealloc` need not save registers.
    #[cold]
    #[inline(never)]
    unsafe fn free_sample(&self, address: *mut u8, layout: Layout) {
        // Before the memory is free: another thread may get it at once.
        assign(address, layout.size(), 0);
        // SAFETY: the caller's contract is that of `dealloc`.
        unsafe { self.0.dealloc(address, layout) }
    }
}

// SAFETY: every call is passed on unchanged, or as the equivalent `alloc` and `dealloc`. The accounting neither allocates, locks nor panics.
unsafe impl<A: GlobalAlloc> GlobalAlloc for Metered<A> {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the same contract.
        allocated(unsafe { self.0.alloc(layout) }, layout.size())
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the same contract.
        allocated(unsafe { self.0.alloc_zeroed(layout) }, layout.size())
    }

    #[inline]
    unsafe fn dealloc(&self, address: *mut u8, layout: Layout) {
        if is_sample(address, layout.size()) {
            // SAFETY: the same contract.
            return unsafe { self.free_sample(address, layout) };
        }
        // SAFETY: the same contract.
        unsafe { self.0.dealloc(address, layout) }
    }

    #[inline]
    unsafe fn realloc(&self, address: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        if bytes <= FAST_PATH_BYTES && bytes > layout.size() + layout.size() / 4 {
            // A small buffer that grows this much usually leaves its size class, so it would be moved in any case.
            // SAFETY: the caller promises that the new size is valid for the alignment. The new allocation is distinct from the old
            // one and longer, and the old one stays valid after a failure.
            unsafe {
                let moved = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
                if !moved.is_null() {
                    moved.copy_from_nonoverlapping(address, layout.size());
                    self.dealloc(address, layout);
                }
                return moved;
            }
        }
        if is_sample(address, layout.size()) {
            assign(address, layout.size(), 0);
        }
        // SAFETY: the same contract.
        allocated(unsafe { self.0.realloc(address, layout, bytes) }, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resized_allocation_keeps_its_bytes_and_its_alignment() {
        let allocator = Metered(std::alloc::System);
        let layout = |bytes| Layout::from_size_align(bytes, 256).unwrap();
        let contents: Vec<u8> = (1..=100).collect();
        for bytes in [1, 125, 126, FAST_PATH_BYTES, FAST_PATH_BYTES + 1] {
            let kept = &contents[..bytes.min(contents.len())];
            // SAFETY: each allocation is used within its size, and is passed back with its layout.
            unsafe {
                let old = allocator.alloc(layout(contents.len()));
                old.copy_from(contents.as_ptr(), contents.len());
                let new = allocator.realloc(old, layout(contents.len()), bytes);
                assert_eq!((std::slice::from_raw_parts(new, kept.len()), new.addr() % 256), (kept, 0));
                allocator.dealloc(new, layout(bytes));
            }
        }
    }

    /// Checks that sampling misses no granule when the allocator pads sizes. jemalloc has four size classes for each
    /// doubling of the size.
    #[test]
    fn every_granule_is_sampled_whatever_the_padding() {
        for (step, steps) in (4..=12).flat_map(|bits| (5..=8).map(move |steps| (1usize << bits, steps))) {
            let slot = step * steps;
            let least_request = step * (steps - 1) + 1;
            let addresses = (GRANULE_BYTES..(1 + 2 * steps) * GRANULE_BYTES).step_by(slot);
            let samples = addresses.filter(|at| is_sample(std::ptr::without_provenance_mut(*at), least_request));
            assert_eq!(samples.count(), 2 * steps, "{least_request} bytes in slots of {slot}");
        }
    }
}
