//! [`CpuMeter`]: the CPU time that other threads spend for a session.

use std::sync::atomic::{AtomicI64, AtomicU32, Ordering};

/// A sum of CPU time over threads.
#[derive(Debug)]
pub struct CpuMeter {
    thread_cpu_us: fn() -> i64,
    total_us: AtomicI64,
    running: AtomicU32,
}

impl CpuMeter {
    /// Creates a meter. `thread_cpu_us` must return the CPU time of the calling thread, in microseconds.
    pub fn new(thread_cpu_us: fn() -> i64) -> Self {
        Self { thread_cpu_us, total_us: AtomicI64::new(0), running: AtomicU32::new(0) }
    }

    /// Runs `work`, and adds its CPU time. Calls must not nest.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        self.running.fetch_add(1, Ordering::SeqCst);
        let before_us = (self.thread_cpu_us)();
        let outcome = work();
        self.total_us.fetch_add((self.thread_cpu_us)() - before_us, Ordering::Relaxed);
        self.running.fetch_sub(1, Ordering::SeqCst);
        outcome
    }

    /// Whether no call of [`CpuMeter::measure`] is running. A worker may hand over its result before its call returns.
    pub fn is_idle(&self) -> bool {
        self.running.load(Ordering::SeqCst) == 0
    }

    /// The microseconds of all calls of [`CpuMeter::measure`] that have returned.
    pub fn total_us(&self) -> i64 {
        self.total_us.load(Ordering::Relaxed)
    }
}
