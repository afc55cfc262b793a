//! The umask, through which every file and directory of a process is private to its user.

/// Makes all later files of this process, and of its children, inaccessible to its group and to others.
pub fn keep_files_private() {
    // SAFETY: the call takes no pointers, and cannot fail.
    unsafe { libc::umask(0o077) };
}
