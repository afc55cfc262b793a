//! The operations on files that differ between operating systems.

use std::fs::File;
use std::io;
#[cfg(target_os = "linux")]
use std::os::{fd::AsRawFd, unix::fs::OpenOptionsExt};

/// Opens a second handle of a file, for writes with direct I/O. Fails if the file system does not support that.
#[cfg(target_os = "linux")]
pub(crate) fn open_direct(file: &File) -> io::Result<File> {
    // The file's name may be another's by now.
    let same = format!("/proc/self/fd/{}", file.as_raw_fd());
    File::options().read(true).write(true).custom_flags(libc::O_DIRECT).open(same)
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn open_direct(_: &File) -> io::Result<File> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Passes a file's dirty pages to the device and waits for them, without making them durable. A commit's sync then queues behind
/// one block of a new segment, not behind all of it.
#[cfg(target_os = "linux")]
pub(crate) fn write_back(file: &File) -> io::Result<()> {
    let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE | libc::SYNC_FILE_RANGE_WRITE | libc::SYNC_FILE_RANGE_WAIT_AFTER;
    // SAFETY: the descriptor is open, and the call changes no content.
    if unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, flags) } == 0 {
        return Ok(());
    }
    // The kernel reports a failed writeback only once, so the sync that follows would miss it.
    let error = io::Error::last_os_error();
    if error.kind() == io::ErrorKind::Unsupported { Ok(()) } else { Err(error) }
}

#[cfg(not(target_os = "linux"))]
pub(crate) fn write_back(_: &File) -> io::Result<()> {
    Ok(())
}
