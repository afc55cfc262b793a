//! The sizes and limits of a process on macOS.

use std::ffi::CStr;
use std::process::Command;

/// The physical footprint: the private memory of this process, including the part that the system has compressed. It is
/// `None` if it cannot be read.
pub fn resident_bytes() -> Option<u64> {
    // SAFETY: the structure consists of numbers.
    let mut usage: libc::rusage_info_v0 = unsafe { std::mem::zeroed() };
    // SAFETY: the call fills the structure of the named version. Despite its declared type, the argument is that structure's address.
    let status = unsafe { libc::proc_pid_rusage(libc::getpid(), libc::RUSAGE_INFO_V0, (&raw mut usage).cast()) };
    (status == 0).then_some(usage.ri_phys_footprint)
}

/// The memory that the machine can still give to processes. It is `None` if it cannot be read.
pub fn available_bytes() -> Option<u64> {
    let available_percent = kernel_number(c"kern.memorystatus_level")?;
    Some(kernel_number(c"hw.memsize")? / 100 * available_percent)
}

/// The list of this process's control groups. It is empty, because macOS has none.
pub fn control_groups() -> String {
    String::new()
}

/// The table of the resource limits that apply to threads. It is empty, because `RLIMIT_NPROC` counts only processes on macOS.
pub fn resource_limits() -> String {
    String::new()
}

/// The highest limit of open files that a process with this hard limit can set. The hard limit is usually infinite, and some
/// versions refuse a limit above that of the kernel.
pub fn highest_file_limit(hard_limit: libc::rlim_t) -> libc::rlim_t {
    kernel_number(c"kern.maxfilesperproc").map_or(hard_limit, |files| files.min(hard_limit))
}

/// Does nothing, because macOS cannot signal a process when its parent dies. The command goes on if this process is killed.
pub fn end_with_this_thread(_: &mut Command) {}

/// Reads a variable of the kernel that is a number of 32 or 64 bits, and is not negative.
fn kernel_number(name: &CStr) -> Option<u64> {
    let mut value = [0u8; 8];
    let mut bytes = value.len();
    // SAFETY: the name ends with a zero, and the call writes at most `bytes` bytes to `value`.
    let status = unsafe {
        libc::sysctlbyname(name.as_ptr(), value.as_mut_ptr().cast(), &raw mut bytes, std::ptr::null_mut(), 0)
    };
    // Every Mac is little-endian, so a number of 32 bits fills the lower half.
    (status == 0 && matches!(bytes, 4 | 8)).then_some(u64::from_le_bytes(value))
}
