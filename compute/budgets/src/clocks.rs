//! The clocks of the operating system.

use std::sync::LazyLock;
use std::time::Instant;

/// Returns the microseconds since the first call.
#[expect(clippy::disallowed_methods, reason = "the shell reads the time for the decisions")]
pub(crate) fn now_us() -> u64 {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    START.elapsed().as_micros() as u64
}

/// Returns the CPU time of the calling thread. It takes a system call.
pub(crate) fn thread_cpu_us() -> u64 {
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for writes. The call cannot fail for this clock.
    unsafe { libc::clock_gettime(libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    time.tv_sec as u64 * 1_000_000 + time.tv_nsec as u64 / 1000
}
