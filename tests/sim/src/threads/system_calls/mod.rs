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
    disable_fair_unlocks();
    TAKES_PART.set(true);
}

/// Keeps `parking_lot` from handing a mutex directly to a waiter, as it does about once a millisecond for each bucket of its table.
///
/// The bucket depends on the address of the mutex, so a seed would not repeat. The waiter would also hold the mutex before it has the
/// baton, and a task cannot wait for that. A bucket's first such unlock is due after its creation, and the table is created anew
/// whenever more threads use it than before. So this lets more threads use it than a seed has, under a clock that no seed reaches.
fn disable_fair_unlocks() {
    /// The table then has room for nearly twice as many.
    const THREADS: usize = 180;
    let turn = std::sync::Mutex::new(());
    let all_have_waited = std::sync::Barrier::new(THREADS);
    let use_table = || {
        let turn = turn.lock();
        let mutex = parking_lot::Mutex::new(());
        simulated(|| parking_lot::Condvar::new().wait_for(&mut mutex.lock(), std::time::Duration::ZERO));
        drop(turn);
        all_have_waited.wait();
    };
    set_time(u32::MAX.into());
    std::thread::scope(|scope| {
        let threads = [(); THREADS].map(|()| scope.spawn(use_table));
        threads.into_iter().for_each(|thread| thread.join().expect("the thread only waits"));
    });
    set_time(0);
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
