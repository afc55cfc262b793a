//! [`Metered`]: an allocator that attributes memory to sessions by sampling addresses.
//!
//! The address space is divided into granules of 64 KiB. The allocation that holds the last byte of a granule is charged with the
//! whole granule. That is exact to a granule for a large allocation, and right on average for small ones. Address and size alone
//! tell whether an allocation is a sample, so all others cost one comparison when they are made and one when they are freed.

use std::alloc::{GlobalAlloc, Layout};
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use super::account::{GRANULE_BITS, Key};
use crate::supervision;

/// The key of the account that each granule is charged to, or 0. Granules a terabyte apart share an entry; the earlier one is
/// then credited too soon. Only the parts that are written become resident: 4 bytes for a granule.
static OWNERS: [AtomicU32; 1 << 24] = [const { AtomicU32::new(0) }; 1 << 24];

/// Wraps the global allocator of a program that runs statements.
pub struct Metered<A>(pub A);

#[inline(always)]
fn is_sample(address: *mut u8, bytes: usize) -> bool {
    usize::from(address.addr() as u16) + bytes >= 1 << GRANULE_BITS
}

/// Gives the granules that end in an allocation to an account, or to none. Returns their number.
fn assign(address: *mut u8, bytes: usize, owner: u32) -> usize {
    let granules = address.addr() >> GRANULE_BITS..(address.addr() + bytes) >> GRANULE_BITS;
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
    /// Apart from `dealloc`, so that its common path saves no registers.
    #[cold]
    #[inline(never)]
    unsafe fn free_sample(&self, address: *mut u8, layout: Layout) {
        // Before the memory is free: another thread may get it at once.
        assign(address, layout.size(), 0);
        // SAFETY: the caller's contract is that of `dealloc`.
        unsafe { self.0.dealloc(address, layout) }
    }
}

// SAFETY: every call is passed on unchanged. The accounting neither allocates, locks nor panics.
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
        if is_sample(address, layout.size()) {
            assign(address, layout.size(), 0);
        }
        // SAFETY: the same contract.
        allocated(unsafe { self.0.realloc(address, layout, bytes) }, bytes)
    }
}
