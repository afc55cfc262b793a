//! The measurement of a thread's CPU time and log, for the session that it works for.
//!
//! Reading the CPU clock costs as much as a twentieth of a point query. So it is read only once in a while, and whenever the thread
//! turns to another group. The short gaps between a group's pieces of work are charged too, because they serve its messages.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use alluvium_base::log_writes::LogWrites;

use crate::clocks;
use crate::seat::Seat;

/// The least time between two readings of the CPU clock for the same group.
const READING_INTERVAL_US: u64 = 200;
/// The CPU time from which a piece of work is no point work.
const LONG_WORK_US: u64 = 500;

thread_local! {
    static METER: RefCell<Meter> = RefCell::default();
}

#[derive(Default)]
struct Meter {
    /// A session of the group for which the thread has worked since the last reading, and that group's [`Seat::payer`].
    last: Option<(Arc<Seat>, u64)>,
    read_at_us: u64,
    /// The last time at which the thread is known to have worked for that group.
    worked_at_us: u64,
    cpu_us: u64,
    log_bytes: u64,
    /// The CPU time of the present piece of work, if one is being measured.
    work_us: Option<u64>,
}

impl Meter {
    /// Returns the CPU time since the last reading.
    fn read(&mut self, now_us: u64) -> u64 {
        let before_us = std::mem::replace(&mut self.cpu_us, clocks::thread_cpu_us());
        self.read_at_us = now_us;
        self.cpu_us.saturating_sub(before_us)
    }

    fn begin(&mut self, seat: &Arc<Seat>) {
        let now_us = clocks::now_us();
        let payer = seat.payer.load(Relaxed);
        if now_us >= self.read_at_us + READING_INTERVAL_US || self.last.as_ref().is_none_or(|(_, last)| *last != payer)
        {
            // Since its last piece of work, the thread may have run tasks that belong to no session.
            let longest_us = self.worked_at_us.saturating_sub(self.read_at_us);
            let cpu_us = self.read(now_us).min(longest_us);
            if let Some((last, _)) = self.last.replace((seat.clone(), payer)) {
                last.cpu_us.fetch_add(cpu_us, Relaxed);
            }
        }
        self.log_bytes = LogWrites::of_thread().bytes;
        self.work_us = Some(0);
    }

    fn update(&mut self, seat: &Arc<Seat>) {
        // The measurement may have been enabled in the middle of the work.
        let Some(work_us) = self.work_us else { return self.begin(seat) };
        self.worked_at_us = clocks::now_us();
        if self.worked_at_us >= self.read_at_us + READING_INTERVAL_US {
            let cpu_us = self.read(self.worked_at_us);
            seat.cpu_us.fetch_add(cpu_us, Relaxed);
            self.work_us = Some(work_us + cpu_us);
        }
        let before_bytes = std::mem::replace(&mut self.log_bytes, LogWrites::of_thread().bytes);
        if self.log_bytes > before_bytes {
            seat.log_bytes.fetch_add(self.log_bytes - before_bytes, Relaxed);
        }
    }
}

/// Begins a piece of work on this thread.
pub(crate) fn begin(seat: &Arc<Seat>) {
    METER.with_borrow_mut(|meter| meter.begin(seat));
}

/// Counts the present piece of work so far.
pub(crate) fn update(seat: &Arc<Seat>) {
    METER.with_borrow_mut(|meter| meter.update(seat));
}

/// Counts the present piece of work so far, if the thread is working for the session's group.
pub(crate) fn update_if_working(seat: &Arc<Seat>) {
    METER.with_borrow_mut(|meter| {
        if meter.work_us.is_some() && meter.last.as_ref().is_some_and(|(_, payer)| *payer == seat.payer.load(Relaxed)) {
            meter.update(seat);
        }
    });
}

/// Counts and ends the present piece of work.
pub(crate) fn end(seat: &Arc<Seat>) {
    METER.with_borrow_mut(|meter| {
        meter.update(seat);
        meter.work_us = None;
    });
}

/// Returns whether the present piece of work has taken too long for point work.
pub(crate) fn is_long_work() -> bool {
    METER.with_borrow(|meter| meter.work_us >= Some(LONG_WORK_US))
}
