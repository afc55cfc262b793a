//! The sizes and limits of a process on Linux.

use std::fs::read_to_string;
use std::io::ErrorKind;
use std::os::unix::process::{CommandExt, parent_id};
use std::process::Command;

use alluvium_base::system::memory::page_bytes;

/// The resident memory without pages of files, which the system can take back. It is `None` if it cannot be read.
pub fn resident_bytes() -> Option<u64> {
    let text = read_to_string("/proc/self/statm").ok()?;
    let mut pages = text.split(' ').skip(1).map_while(|number| number.parse::<u64>().ok());
    Some(pages.next()?.saturating_sub(pages.next()?) * page_bytes() as u64)
}

/// The memory that the machine can still give to processes. It is `None` if it cannot be read.
pub fn available_bytes() -> Option<u64> {
    let text = read_to_string("/proc/meminfo").ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix("MemAvailable:"))?;
    Some(line.split_whitespace().next()?.parse::<u64>().ok()? << 10)
}

/// The list of this process's control groups. It is empty if the kernel has none.
pub fn control_groups() -> String {
    read_to_string("/proc/self/cgroup").unwrap_or_default()
}

/// The table of this process's resource limits, which includes the limit on threads.
pub fn resource_limits() -> String {
    read_to_string("/proc/self/limits").unwrap_or_default()
}

/// The highest limit of open files that a process with this hard limit can set.
pub fn highest_file_limit(hard_limit: libc::rlim_t) -> libc::rlim_t {
    hard_limit
}

/// Has the kernel send SIGTERM to the command if this process is killed. Unlike SIGKILL, that lets it end its own children.
pub fn end_with_this_thread(command: &mut Command) {
    let parent = std::process::id();
    let request = move || {
        // SAFETY: this request takes only the number of a signal.
        if unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGTERM as libc::c_ulong) } != 0 {
            return Err(std::io::Error::last_os_error());
        }
        // The parent may have been killed before the request.
        if parent_id() == parent { Ok(()) } else { Err(ErrorKind::Interrupted.into()) }
    };
    // SAFETY: the closure makes two system calls, and neither allocates nor locks.
    unsafe { command.pre_exec(request) };
}
