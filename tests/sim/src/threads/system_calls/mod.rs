//! Simulated threads, waits and clocks for code that knows nothing of the simulator.
//!
//! SQL and its services start threads, sleep, and hold mutexes while they wait for the log. A thread that really waited for such a
//! mutex would keep the baton, and its holder would never run again. An interface for each of these waits would be a rule for all
//! future code. So this module defines the few functions of the C library in which they all end, and the linker finds them here
//! first, as it does for [`crate::entropy`].
//!
//! | function | callers | in a simulation |
//! |---|---|---|
//! | `syscall`, for a futex | mutexes, condition variables, channels and `park` | passes the baton until a wake-up or the timeout |
//! | `nanosleep`, `clock_nanosleep` | `sleep` | passes the baton for that long |
//! | `pthread_create`, `pthread_join`, `pthread_detach` | threads and their scopes | the thread belongs to the process of its parent |
//! | `clock_gettime` | `Instant`, `SystemTime` and meters of CPU time | gives the simulation's time, in which work takes none |
//!
//! Before [`begin`], each function calls that of the C library. The definitions need 64-bit Linux.

#[cfg(target_os = "linux")]
mod c_library;

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// The true time at the beginning of a seed, in seconds since 1970. It lies early in 2027.
pub const BEGINNING_S: u64 = 1_800_000_000;

static ARE_SIMULATED: AtomicBool = AtomicBool::new(false);
static NOW_MS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Whether the thread is taking part in the simulation. It is not while it starts, ends, or passes the baton.
    static TAKES_PART: Cell<bool> = const { Cell::new(false) };
}

/// Simulates the system calls of this process from now on. The thread of the simulation calls this before it builds its runtime.
pub fn begin() {
    assert_eq!(std::env::consts::OS, "linux", "system calls can be simulated only on Linux");
    ARE_SIMULATED.store(true, Ordering::Relaxed);
    TAKES_PART.set(true);
}

pub(super) fn are_simulated() -> bool {
    ARE_SIMULATED.load(Ordering::Relaxed)
}

pub(super) fn set_time(now_ms: u64) {
    NOW_MS.store(now_ms, Ordering::Relaxed);
}

/// Runs `work` with simulated system calls, if the seed has them.
pub(super) fn simulated<T>(work: impl FnOnce() -> T) -> T {
    taking_part(are_simulated(), work)
}

/// Runs `work` with the operating system's own calls.
pub(super) fn unsimulated<T>(work: impl FnOnce() -> T) -> T {
    taking_part(false, work)
}

fn taking_part<T>(takes_part: bool, work: impl FnOnce() -> T) -> T {
    let before = TAKES_PART.replace(takes_part);
    let output = work();
    TAKES_PART.set(before);
    output
}
