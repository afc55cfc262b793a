//! Thread priority. Bulk work lowers its own, so that transactions run first.

/// Gives this thread a low priority: it runs while threads of transactions wait, and gives way when one of them wakes up.
///
/// The priority cannot be raised again, and every thread that this one starts inherits it.
#[cfg(target_os = "linux")]
pub fn lower_priority() {
    const NICE: i32 = 10;
    /// The longest scheduler time slice that Linux grants. Since Linux 6.12, a waking thread immediately preempts a
    /// thread with a longer slice. Older versions ignore the value.
    const SLICE_NS: u64 = 100_000_000;
    let attributes = libc::sched_attr {
        size: size_of::<libc::sched_attr>() as u32,
        sched_policy: libc::SCHED_BATCH as u32,
        sched_flags: 0,
        sched_nice: NICE,
        sched_priority: 0,
        sched_runtime: SLICE_NS,
        sched_deadline: 0,
        sched_period: 0,
    };
    // SAFETY: changes the calling thread's scheduling, which Linux has for each thread, and reads `attributes`, which are `size` bytes.
    unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &attributes, 0) };
}

/// Whether this thread has the priority that [`lower_priority`] gives.
#[cfg(target_os = "linux")]
pub fn has_low_priority() -> bool {
    // SAFETY: the call only reads the scheduling policy of the calling thread.
    unsafe { libc::sched_getscheduler(0) == libc::SCHED_BATCH }
}

/// Always false, because [`lower_priority`] does nothing on other systems.
#[cfg(not(target_os = "linux"))]
pub fn has_low_priority() -> bool {
    false
}

/// Does nothing: on other systems a nice value applies to the whole process.
#[cfg(not(target_os = "linux"))]
pub fn lower_priority() {}

/// Lets this thread preempt a statement as soon as it wakes. Linux before 6.12 ignores the request.
pub fn ask_for_short_slices() {
    #[cfg(target_os = "linux")]
    // SAFETY: the attributes are plain numbers, of `size` bytes. The calls concern only the scheduling of the calling thread.
    unsafe {
        let attributes = libc::sched_attr {
            size: size_of::<libc::sched_attr>() as u32,
            sched_nice: libc::getpriority(libc::PRIO_PROCESS, 0),
            sched_runtime: 100_000,
            ..std::mem::zeroed()
        };
        libc::syscall(libc::SYS_sched_setattr, 0, &attributes, 0);
    }
}
