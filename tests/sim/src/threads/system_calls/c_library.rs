//! The definitions that take the place of the C library's. Each has the name, the signature and the contract of its original.

use std::ffi::{c_int, c_long, c_void};
use std::sync::atomic::{AtomicPtr, AtomicU32, Ordering};
use std::time::Duration;

use libc::{clockid_t, pthread_attr_t, pthread_t, timespec};
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::unconstrained;

use super::{BEGINNING_S, NOW_MS, TAKES_PART};
use crate::threads::{Baton, block_on};

/// Calls the C library's own function. Its address is cached without a lock, because a lock may wait through this very function.
macro_rules! original {
    ($name:literal as $signature:ty, $($argument:expr),*) => {{
        static ADDRESS: AtomicPtr<c_void> = AtomicPtr::new(std::ptr::null_mut());
        let mut address = ADDRESS.load(Ordering::Relaxed);
        if address.is_null() {
            address = libc::dlsym(libc::RTLD_NEXT, $name.as_ptr());
            assert!(!address.is_null(), "the C library has no function {:?}", $name);
            ADDRESS.store(address, Ordering::Relaxed);
        }
        std::mem::transmute::<*mut c_void, $signature>(address)($($argument),*)
    }};
}

/// Returns the reading of both the monotonic clock and the wall clock.
fn now() -> Duration {
    Duration::from_secs(BEGINNING_S) + Duration::from_millis(NOW_MS.load(Ordering::Relaxed))
}

/// Returns the time until a timeout, which is a reading of the clock if it `is_absolute`.
fn time_left(timeout: &timespec, is_absolute: bool) -> Duration {
    let time = Duration::new(timeout.tv_sec as u64, timeout.tv_nsec as u32);
    if is_absolute { time.saturating_sub(now()) } else { time }
}

/// Passes the baton until a future is ready. The caller may be in the middle of a poll that has used up tokio's budget.
fn wait<F: Future>(future: F) -> F::Output {
    assert!(Baton::current().is_some(), "a task has blocked the runtime's thread, so nothing can run any more");
    block_on(unconstrained(future))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, reading: *mut timespec) -> c_int {
    if !TAKES_PART.get() {
        type Original = unsafe extern "C" fn(clockid_t, *mut timespec) -> c_int;
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { original!(c"clock_gettime" as Original, clock, reading) };
    }
    let is_cpu_time = matches!(clock, libc::CLOCK_THREAD_CPUTIME_ID | libc::CLOCK_PROCESS_CPUTIME_ID);
    let time = if is_cpu_time { Duration::ZERO } else { now() };
    // SAFETY: the caller provides room for a reading.
    unsafe { reading.write(timespec { tv_sec: time.as_secs().cast_signed(), tv_nsec: time.subsec_nanos().into() }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_nanosleep(
    clock: clockid_t,
    flags: c_int,
    time: *const timespec,
    left: *mut timespec,
) -> c_int {
    if !TAKES_PART.get() {
        type Original = unsafe extern "C" fn(clockid_t, c_int, *const timespec, *mut timespec) -> c_int;
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { original!(c"clock_nanosleep" as Original, clock, flags, time, left) };
    }
    // SAFETY: the caller provides a time.
    wait(tokio::time::sleep(time_left(unsafe { &*time }, flags & libc::TIMER_ABSTIME != 0)));
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int {
    // SAFETY: both functions take the same pointers.
    match unsafe { clock_nanosleep(libc::CLOCK_MONOTONIC, 0, time, left) } {
        0 => 0,
        error => fail(error),
    }
}

/// Sets `errno`, and returns the result of a call that has failed.
fn fail(error: c_int) -> c_int {
    // SAFETY: the location belongs to this thread.
    unsafe { libc::__errno_location().write(error) };
    -1
}

/// A thread that waits at a futex.
struct Waiter {
    address: usize,
    wake: oneshot::Sender<()>,
}

/// The waiters in the order of their arrival. Only the holder of the baton takes the mutex, so it is never contended.
static WAITERS: Mutex<Vec<Waiter>> = Mutex::new(Vec::new());

/// The original takes a variable number of integers. On Linux they are passed as fixed arguments are, and it also reads all six.
/// The arguments are named as those of a futex.
#[unsafe(no_mangle)]
unsafe extern "C" fn syscall(
    number: c_long,
    word: *const AtomicU32,
    operation: c_long,
    value: c_long,
    timeout: *const timespec,
    other_word: c_long,
    mask: c_long,
) -> c_long {
    // A thread of low priority would hold the baton while it gives way to other programs.
    if number == libc::SYS_sched_setattr && TAKES_PART.get() {
        return 0;
    }
    if number != libc::SYS_futex || !TAKES_PART.get() {
        type Original = unsafe extern "C" fn(c_long, ...) -> c_long;
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { original!(c"syscall" as Original, number, word, operation, value, timeout, other_word, mask) };
    }
    match operation as c_int & libc::FUTEX_CMD_MASK {
        libc::FUTEX_WAKE => wake_futex(word.addr(), value as u32),
        kind @ (libc::FUTEX_WAIT | libc::FUTEX_WAIT_BITSET) => {
            // SAFETY: a wait has a timeout or a null pointer.
            let longest = unsafe { timeout.as_ref() }.map(|time| time_left(time, kind == libc::FUTEX_WAIT_BITSET));
            // SAFETY: the word lives as long as a thread waits at it.
            wait_at_futex(unsafe { &*word }, value as u32, longest).into()
        }
        other => panic!("the operation {other} of a futex is not simulated"),
    }
}

fn wait_at_futex(word: &AtomicU32, expected: u32, longest: Option<Duration>) -> c_int {
    if word.load(Ordering::SeqCst) != expected {
        return fail(libc::EAGAIN);
    }
    let (wake, woken) = oneshot::channel();
    WAITERS.lock().push(Waiter { address: word.as_ptr().addr(), wake });
    let is_woken = match longest {
        Some(longest) => wait(tokio::time::timeout(longest, woken)).is_ok(),
        None => wait(woken).is_ok(),
    };
    if is_woken {
        return 0;
    }
    WAITERS.lock().retain(|waiter| !waiter.wake.is_closed());
    fail(libc::ETIMEDOUT)
}

/// Wakes up to `most` waiters, and returns their number.
fn wake_futex(address: usize, most: u32) -> c_long {
    let woken: Vec<_> = WAITERS.lock().extract_if(.., |waiter| waiter.address == address).take(most as usize).collect();
    let count = woken.len();
    for waiter in woken {
        waiter.wake.send(()).expect("a waiter leaves the list when its time is up");
    }
    count as c_long
}

type ThreadBody = extern "C" fn(*mut c_void) -> *mut c_void;

/// The simulation joins each thread itself. The thread's parent gets the address of a receiver as its handle, marked by this bit.
/// A handle of the C library is an aligned address too, so it never has the bit.
const SIMULATED_HANDLE: pthread_t = 1;

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_create(
    handle: *mut pthread_t,
    attributes: *const pthread_attr_t,
    body: ThreadBody,
    argument: *mut c_void,
) -> c_int {
    type Original = unsafe extern "C" fn(*mut pthread_t, *const pthread_attr_t, ThreadBody, *mut c_void) -> c_int;
    extern "C" fn run_boxed(boxed: *mut c_void) -> *mut c_void {
        // SAFETY: the pointer is the box that was made for this thread below.
        let run = unsafe { Box::from_raw(boxed.cast::<Box<dyn FnOnce()>>()) };
        run();
        std::ptr::null_mut()
    }
    if !TAKES_PART.get() {
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { original!(c"pthread_create" as Original, handle, attributes, body, argument) };
    }
    let (parent, _) = Baton::current().expect("only a thread starts a thread, because a task has no known process");
    let baton = Baton::new(&parent.process);
    let of_thread = baton.clone();
    let run: Box<dyn FnOnce()> = Box::new(move || of_thread.run(|| _ = body(argument)));
    let boxed = Box::into_raw(Box::new(run)).cast();
    let mut thread = 0;
    // SAFETY: the new thread owns the box, and the caller has meant `argument` for that thread.
    let error = unsafe { original!(c"pthread_create" as Original, &raw mut thread, attributes, run_boxed, boxed) };
    assert_eq!(error, 0, "a thread can be started");
    let (end, ended) = oneshot::channel::<()>();
    baton.drive(Box::new(move || {
        // SAFETY: only this closure has the real handle.
        assert_eq!(unsafe { pthread_join(thread, std::ptr::null_mut()) }, 0);
        drop(end);
    }));
    // SAFETY: the caller provides room for a handle.
    unsafe { handle.write(Box::into_raw(Box::new(ended)) as pthread_t | SIMULATED_HANDLE) };
    0
}

/// Returns the receiver that resolves at the end of a simulated thread, or `None` for a handle of the C library.
///
/// # Safety
/// The handle comes from `pthread_create`, and is not used again.
unsafe fn take_handle(handle: pthread_t) -> Option<oneshot::Receiver<()>> {
    let receiver = (handle & !SIMULATED_HANDLE) as *mut oneshot::Receiver<()>;
    // SAFETY: a marked handle is a box that the caller owns.
    (handle & SIMULATED_HANDLE != 0).then(|| *unsafe { Box::from_raw(receiver) })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int {
    // SAFETY: a join is the last use of a handle.
    let Some(ended) = (unsafe { take_handle(handle) }) else {
        type Original = unsafe extern "C" fn(pthread_t, *mut *mut c_void) -> c_int;
        // SAFETY: the arguments are passed on unchanged.
        return unsafe { original!(c"pthread_join" as Original, handle, result) };
    };
    assert!(result.is_null(), "the standard library passes the result of a thread in another way");
    _ = wait(ended);
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn pthread_detach(handle: pthread_t) -> c_int {
    // SAFETY: the standard library does not use a handle that it has detached.
    if unsafe { take_handle(handle) }.is_some() {
        return 0;
    }
    // SAFETY: the argument is passed on unchanged.
    unsafe { original!(c"pthread_detach" as unsafe extern "C" fn(pthread_t) -> c_int, handle) }
}
