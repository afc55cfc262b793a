//! [`Seat`]: the state that the threads of one session share with the scheduler, without a lock.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use alluvium_base::budget::Need;

use crate::memory::Memory;
use crate::timeout::Timeout;

/// The number of a session within its branch. Unlike a process number, it is never used again.
pub(crate) type SessionId = u64;

/// The counters that a session writes, and the hints that spare it the mutex of its branch.
#[derive(Default)]
#[repr(align(64))]
pub(crate) struct Seat {
    /// The CPU time that has not been charged to a group yet.
    pub cpu_us: AtomicU64,
    /// The log that has not been charged to a group yet.
    pub log_bytes: AtomicU64,
    pub memory: Memory,
    pub timeout: Timeout,
    /// A number that is equal for the sessions whose CPU time is charged to the same group.
    pub payer: AtomicU64,
    pub is_slowed: AtomicBool,
    pub is_in_debt: AtomicBool,
    pub has_turn: AtomicBool,
    pub needs_slot: AtomicBool,
    pub has_slot: AtomicBool,
    pub has_log_limit: AtomicBool,
    pub is_queued: AtomicBool,
}

impl Seat {
    /// Returns whether the work may run without a look at the session's group.
    pub fn is_free_to(&self, need: Need) -> bool {
        let must_ask = match need {
            Need::Point => self.is_in_debt.load(Relaxed) || self.has_turn.load(Relaxed),
            Need::Statement => self.is_slowed.load(Relaxed) || self.needs_slot.load(Relaxed),
            Need::Task => self.is_slowed.load(Relaxed),
            Need::Log => self.has_log_limit.load(Relaxed),
        };
        !must_ask && !self.is_queued.load(Relaxed)
    }
}
