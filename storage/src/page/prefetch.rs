//! CPU prefetch hints, so that cache misses overlap.

const LINE_BYTES: usize = 64;

/// Prefetches a value, or the bytes of a slice, into the CPU cache. Does nothing on platforms without a prefetch
/// instruction.
#[inline]
pub fn prefetch<T: ?Sized>(value: &T) {
    prefetch_at(std::ptr::from_ref(value).cast(), size_of_val(value));
}

/// Prefetches memory by its address. The caller needs no right to read that memory.
#[inline]
pub fn prefetch_at(start: *const u8, bytes: usize) {
    #[cfg(target_arch = "x86_64")]
    for offset in (0..bytes).step_by(LINE_BYTES) {
        use std::arch::x86_64::{_MM_HINT_T0, _mm_prefetch};
        let line = start.cast::<i8>().wrapping_add(offset);
        // SAFETY: a prefetch reads nothing that the program sees and cannot fault, whatever the address.
        unsafe { _mm_prefetch::<_MM_HINT_T0>(line) };
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = (start, bytes, LINE_BYTES);
}
