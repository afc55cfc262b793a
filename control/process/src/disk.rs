//! The space on a local disk.

use std::ffi::CString;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Free space of a directory's file system, in bytes.
pub fn free_bytes(directory: &Path) -> Option<u64> {
    let found = file_system(directory)?;
    Some(u64::try_from(u128::from(found.f_bavail) * u128::from(found.f_frsize)).unwrap_or(u64::MAX))
}

/// The statistics of a directory's file system.
pub fn file_system(directory: &Path) -> Option<libc::statvfs> {
    let path = CString::new(directory.as_os_str().as_bytes()).ok()?;
    // SAFETY: all zeros is a valid value of this structure of numbers.
    let mut found: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the path ends with a zero, and the structure lives on.
    let is_known = unsafe { libc::statvfs(path.as_ptr(), &mut found) } == 0;
    is_known.then_some(found)
}
