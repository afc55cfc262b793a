//! [`CommitGate`]: pauses the commits to some trees, so that a large commit finds their leaves as it has read them.
//!
//! The gate serves progress, not safety: a commit that has already passed costs the large one another round. A commit that has
//! closed the gate waits for no lock and no gate, so these waits are in no deadlock.

use std::sync::atomic::{AtomicBool, Ordering};

use alluvium_base::error::Result;
use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::TreeId;
use parking_lot::{Condvar, Mutex};

use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::sequencer::Commit;
use crate::threads;

/// See the module.
#[derive(Default)]
pub(crate) struct CommitGate {
    /// Almost always false, which a commit finds out without the mutex.
    has_closed: AtomicBool,
    closed: Mutex<Vec<TreeId>>,
    opened: Condvar,
}

/// Keeps the gate closed for some trees until it is dropped.
pub(crate) struct ClosedGate<'a> {
    gate: &'a CommitGate,
    trees: Vec<TreeId>,
}

impl CommitGate {
    /// Waits until the gate is open for all trees of a commit.
    #[inline]
    pub(crate) fn pass(&self, commit: &Commit) -> Result<()> {
        if self.has_closed.load(Ordering::Relaxed) { self.wait(commit, |_| ()) } else { Ok(()) }
    }

    /// [`CommitGate::pass`], which then closes the gate for some of the commit's trees.
    pub(crate) fn close(&self, commit: &Commit, trees: Vec<TreeId>) -> Result<ClosedGate<'_>> {
        self.wait(commit, |closed| {
            closed.extend(&trees);
            self.has_closed.store(true, Ordering::Relaxed);
        })?;
        Ok(ClosedGate { gate: self, trees })
    }

    #[cold]
    fn wait(&self, commit: &Commit, then: impl FnOnce(&mut Vec<TreeId>)) -> Result<()> {
        let _wait = waiting(Wait::Log);
        blocking(|| {
            let mut closed = self.closed.lock();
            while commit.trees.iter().any(|written| closed.contains(&written.tree)) {
                check_interrupt()?;
                threads::wait_for(&self.opened, &mut closed, INTERRUPT_POLL);
            }
            then(&mut closed);
            Ok(())
        })
    }
}

impl Drop for ClosedGate<'_> {
    fn drop(&mut self) {
        let mut closed = self.gate.closed.lock();
        closed.retain(|tree| !self.trees.contains(tree));
        self.gate.has_closed.store(!closed.is_empty(), Ordering::Relaxed);
        self.gate.opened.notify_all();
    }
}
