//! [`Memory`]: the part of a session's memory that counts for its budget. That is what its present transaction has added, and what
//! the session reports as kept between transactions.
//!
//! A session's account also has what it has left in shared caches, such as plans and columnar copies. The role cannot free that
//! memory, so counting it would make all statements of a long session fail in the end.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::sync::{OnceLock, Weak};

use alluvium_base::interrupt::Interrupt;
use alluvium_monitoring::activity::SessionActivity;

/// The memory of a session that does not count.
#[derive(Default)]
pub(crate) struct Memory {
    /// Whether the session has a memory limit.
    pub is_limited: AtomicBool,
    /// The source of the session's transaction state. A model has none.
    pub activity: OnceLock<Weak<SessionActivity>>,
    earlier_bytes: AtomicUsize,
}

impl Memory {
    /// Notes the start of a top-level statement.
    pub fn begin_statement(&self) {
        if self.is_limited.load(Relaxed) {
            self.forget_if_idle();
        }
    }

    /// Returns the bytes that count for the budget.
    pub fn counted_bytes(&self, interrupt: &Interrupt) -> usize {
        if !interrupt.is_working() {
            self.forget_if_idle();
        }
        let held_bytes = interrupt.total_bytes();
        held_bytes.saturating_sub(self.earlier_bytes.fetch_min(held_bytes, Relaxed))
    }

    fn forget_if_idle(&self) {
        // The caller may hold the mutex of the branch, so it must not wait.
        if let Some(activity) = self.activity.get().and_then(Weak::upgrade)
            && activity.now.try_lock().is_some_and(|now| now.transaction_started_us.is_none())
        {
            let interrupt = &activity.interrupt;
            self.earlier_bytes.store(interrupt.total_bytes().saturating_sub(interrupt.budget.kept_bytes()), Relaxed);
        }
    }
}
