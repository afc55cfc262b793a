//! [`Timeout`]: the interrupt of a statement that has used up its time.
//!
//! The interrupt lasts only for the piece of work in which it is raised. It can therefore reach neither the next statement nor the
//! wait for a commit's durability. If the statement has not met it and continues, the next round raises it again.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Weak};

use alluvium_base::interrupt::{Interrupt, InterruptReason};
use parking_lot::Mutex;

/// The part of a time limit that a session shares with the scheduler.
#[derive(Default)]
pub(crate) struct Timeout {
    /// Whether the session has a time limit.
    pub is_armed: AtomicBool,
    /// Whether a statement has begun or ended since the last round.
    pub has_new_statement: AtomicBool,
    /// Whether the session has reported the end of its work, and no work since.
    pub is_resting: AtomicBool,
    /// The interrupt, while it is raised. The mutex orders a raise with the end of the work.
    raised: Mutex<Weak<Interrupt>>,
}

impl Timeout {
    /// Interrupts the statement that the last round has found overdue, if it is still working.
    pub fn raise(&self, interrupt: &Arc<Interrupt>) {
        let mut raised = self.raised.lock();
        if !self.has_new_statement.load(Relaxed) && !self.is_resting.load(Relaxed) {
            *raised = Arc::downgrade(interrupt);
            interrupt.raise(InterruptReason::BudgetTime);
        }
    }

    pub fn end_statement(&self) {
        self.has_new_statement.store(true, Relaxed);
        self.withdraw();
    }

    pub fn end_work(&self) {
        self.is_resting.store(true, Relaxed);
        self.withdraw();
    }

    fn withdraw(&self) {
        if self.is_armed.load(Relaxed)
            && let Some(interrupt) = std::mem::take(&mut *self.raised.lock()).upgrade()
            && interrupt.reason() == Some(InterruptReason::BudgetTime)
        {
            interrupt.clear();
        }
    }
}
