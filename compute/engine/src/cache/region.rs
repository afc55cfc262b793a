//! [`Region`]: address space for a pool, zeroed, resident only where it was touched.

use std::ptr::NonNull;

#[cfg(all(unix, not(miri)))]
use alluvium_base::system::memory;

/// A region of memory that never moves. All-zero bytes must be a valid value of the type stored in it.
pub(super) struct Region {
    base: NonNull<u8>,
    bytes: usize,
}

// SAFETY: a region is plain memory that it owns; the pool decides which thread may touch which part.
unsafe impl Send for Region {}
// SAFETY: as above.
unsafe impl Sync for Region {}

impl Region {
    /// Returns the region's start address, which is aligned to 4096 bytes.
    #[inline]
    pub(super) fn base(&self) -> NonNull<u8> {
        self.base
    }
}

#[cfg(all(unix, not(miri)))]
impl Region {
    /// Reserves address space without claiming memory for it. Panics when there is none.
    pub(super) fn new(bytes: usize) -> Self {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_NORESERVE;
        // SAFETY: a new anonymous mapping, at an address of the system's choice.
        let base = unsafe { libc::mmap(std::ptr::null_mut(), bytes, protection, flags, -1, 0) };
        assert_ne!(base, libc::MAP_FAILED, "no address space for {bytes} bytes: {}", std::io::Error::last_os_error());
        let base = NonNull::new(base.cast()).expect("a mapping is never at address zero");
        Self { base, bytes }
    }

    /// Requests huge pages for the first `bytes`. This reduces TLB misses, because lookups touch pages all over the
    /// pool.
    pub(super) fn advise_huge_pages(&self, bytes: usize) {
        // SAFETY: the range lies within the mapping.
        unsafe { memory::advise_huge_pages(self.base.as_ptr(), bytes.min(self.bytes)) };
    }

    /// Disables huge pages for the region. The kernel would otherwise repopulate released frames when it merges their
    /// neighbours into a huge page.
    pub(super) fn forbid_huge_pages(&self) {
        // SAFETY: the range is the mapping.
        unsafe { memory::forbid_huge_pages(self.base.as_ptr(), self.bytes) };
    }

    /// Returns a range's memory to the system, and reports whether that has succeeded. Its content is unspecified afterwards.
    ///
    /// # Safety
    /// The range consists of whole system pages within the region, and nothing refers to it.
    pub(super) unsafe fn release(&self, offset: usize, bytes: usize) -> bool {
        // SAFETY: the caller's promise.
        unsafe { memory::discard(self.base.as_ptr().add(offset), bytes) }
    }
}

#[cfg(all(unix, not(miri)))]
impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: mapped in `new` with this length, and unmapped only here.
        unsafe { libc::munmap(self.base.as_ptr().cast(), self.bytes) };
    }
}

#[cfg(not(all(unix, not(miri))))]
impl Region {
    fn layout(bytes: usize) -> std::alloc::Layout {
        std::alloc::Layout::from_size_align(bytes, 4096).expect("cache size fits the address space")
    }

    /// Allocates the whole region.
    pub(super) fn new(bytes: usize) -> Self {
        let layout = Self::layout(bytes);
        // SAFETY: the layout has a size above zero.
        let base = unsafe { std::alloc::alloc_zeroed(layout) };
        let base = NonNull::new(base).unwrap_or_else(|| std::alloc::handle_alloc_error(layout));
        Self { base, bytes }
    }

    /// Does nothing in this implementation.
    pub(super) fn advise_huge_pages(&self, _bytes: usize) {}

    /// Does nothing in this implementation.
    pub(super) fn forbid_huge_pages(&self) {}

    /// The memory stays allocated.
    ///
    /// # Safety
    /// None here; the signature is that of the mapped region.
    pub(super) unsafe fn release(&self, _offset: usize, _bytes: usize) -> bool {
        false
    }
}

#[cfg(not(all(unix, not(miri))))]
impl Drop for Region {
    fn drop(&mut self) {
        // SAFETY: allocated in `new` with this layout, and freed only here.
        unsafe { std::alloc::dealloc(self.base.as_ptr(), Self::layout(self.bytes)) }
    }
}
