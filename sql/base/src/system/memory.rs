//! The system's pages of memory. They have 4 KiB on x86-64, 16 KiB on Apple silicon, and 4, 16 or 64 KiB on Linux on ARM.

/// Returns the size of the system's pages.
pub fn page_bytes() -> usize {
    // SAFETY: the call only reads a constant of the system.
    usize::try_from(unsafe { libc::sysconf(libc::_SC_PAGESIZE) }).expect("every system has a page size")
}

/// Returns the memory of a range to the system, and reports whether that has succeeded. The range stays usable, but its
/// content is lost.
///
/// # Safety
/// The range consists of whole system pages of a private, anonymous and writable mapping. Nothing refers to it.
#[cfg(target_os = "linux")]
pub unsafe fn discard(start: *mut u8, bytes: usize) -> bool {
    // SAFETY: the caller's promise.
    unsafe { libc::madvise(start.cast(), bytes, libc::MADV_DONTNEED) == 0 }
}

/// Returns the memory of a range to the system by mapping the range anew, because `MADV_DONTNEED` is only a hint on macOS.
///
/// # Safety
/// The range consists of whole system pages of a private, anonymous and writable mapping. Nothing refers to it.
#[cfg(not(target_os = "linux"))]
pub unsafe fn discard(start: *mut u8, bytes: usize) -> bool {
    let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
    // SAFETY: the caller's promise.
    let mapped = unsafe { libc::mmap(start.cast(), bytes, libc::PROT_READ | libc::PROT_WRITE, flags, -1, 0) };
    // A failed call may have removed the old mapping, so the caller must not go on to use the range.
    assert_ne!(mapped, libc::MAP_FAILED, "cannot map {bytes} bytes anew: {}", std::io::Error::last_os_error());
    true
}

/// Requests huge pages for a range. Only Linux with pages of 4 KiB gets the request. With larger pages, a huge page has
/// 32 or 512 MiB, all of which the first write would make resident.
///
/// # Safety
/// The range lies within a mapping that the caller owns.
pub unsafe fn advise_huge_pages(_start: *mut u8, _bytes: usize) {
    #[cfg(target_os = "linux")]
    if page_bytes() == 4096 {
        // SAFETY: the advice changes no content. Failing costs only speed.
        unsafe { libc::madvise(_start.cast(), _bytes, libc::MADV_HUGEPAGE) };
    }
}

/// Disables huge pages for a range. Only Linux uses them without a request.
///
/// # Safety
/// The range lies within a mapping that the caller owns.
pub unsafe fn forbid_huge_pages(_start: *mut u8, _bytes: usize) {
    #[cfg(target_os = "linux")]
    // SAFETY: the advice changes no content. Failing costs only memory.
    let _ = unsafe { libc::madvise(_start.cast(), _bytes, libc::MADV_NOHUGEPAGE) };
}
