//! The operations on files that differ between operating systems. Only Linux has them, and their absence costs only speed or disk space.

use std::fs::File;
use std::ops::Range;
#[cfg(target_os = "linux")]
use std::os::fd::AsRawFd;

/// Reads without waiting for the device, and returns whether that has filled `bytes`. Returns `None` where the system cannot tell
/// whether a read would wait.
#[cfg(target_os = "linux")]
pub fn read_cached(file: &File, bytes: &mut [u8], offset: u64) -> Option<bool> {
    let part = libc::iovec { iov_base: bytes.as_mut_ptr().cast(), iov_len: bytes.len() };
    // SAFETY: the descriptor is open, and the one buffer is `bytes`, which is borrowed for the call.
    let read = unsafe { libc::preadv2(file.as_raw_fd(), &part, 1, offset.try_into().ok()?, libc::RWF_NOWAIT) };
    match usize::try_from(read) {
        Ok(length) => Some(length == bytes.len()),
        Err(_) => (std::io::Error::last_os_error().kind() == std::io::ErrorKind::WouldBlock).then_some(false),
    }
}

/// Always `None`, because other systems cannot tell whether a read would wait.
#[cfg(not(target_os = "linux"))]
pub fn read_cached(_: &File, _: &mut [u8], _: u64) -> Option<bool> {
    None
}

/// Starts to read a range of a file into the kernel's cache.
pub(crate) fn read_ahead(_file: &File, _range: Range<u64>) {
    #[cfg(target_os = "linux")]
    {
        let length = (_range.end - _range.start).cast_signed();
        // SAFETY: the descriptor is open. The advice changes no content, and failing costs only speed.
        unsafe {
            libc::posix_fadvise(_file.as_raw_fd(), _range.start.cast_signed(), length, libc::POSIX_FADV_WILLNEED)
        };
    }
}

/// Starts to pass the written bytes of a file on to the device.
pub fn start_writeback(_file: &File) {
    #[cfg(target_os = "linux")]
    // SAFETY: the descriptor is open. The call changes no content, and failing leaves the writeback to the kernel.
    let _ = unsafe { libc::sync_file_range(_file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
}

/// Returns a range of a file to the file system. Where that is not supported, the space stays with the file until its next use.
pub fn punch_hole(_file: &File, _range: Range<u64>) {
    #[cfg(target_os = "linux")]
    {
        let mode = libc::FALLOC_FL_PUNCH_HOLE | libc::FALLOC_FL_KEEP_SIZE;
        let length = (_range.end - _range.start).cast_signed();
        // SAFETY: the descriptor is open, and the call touches no memory. Failing costs only disk space.
        unsafe { libc::fallocate(_file.as_raw_fd(), mode, _range.start.cast_signed(), length) };
    }
}
