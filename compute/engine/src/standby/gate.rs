//! [`CatalogGate`]: keeps the catalog that a statement was planned with in force until it has its snapshot.
//!
//! On a primary table locks do this. A replica cannot hold up the primary's DDL, so it holds up its own reading of the log
//! instead, for the microseconds between a statement's last look at the catalog and its snapshot. DDL never waits for a
//! statement that runs: its snapshot keeps the old state readable. New statistics make no plan wrong, and bypass the gate.

use std::time::Duration;

use parking_lot::{Condvar, Mutex};
use tokio::time::Instant;

/// How long statements that are about to begin may hold up a change of the catalog. Those that take longer are refused.
const PATIENCE: Duration = Duration::from_millis(100);

/// See the module.
#[derive(Default)]
pub(crate) struct CatalogGate {
    state: Mutex<State>,
    left: Condvar,
}

#[derive(Default)]
struct State {
    /// Statements between planning and snapshot.
    inside: usize,
    /// Rises when those inside are not waited for any longer.
    generation: u64,
}

/// A statement's place inside the gate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct GatePass(u64);

impl CatalogGate {
    /// Before a statement takes its last look at the catalog.
    pub(crate) fn enter(&self) -> GatePass {
        let mut state = self.state.lock();
        state.inside += 1;
        GatePass(state.generation)
    }

    /// When it has its snapshot, or ends without one. False: the catalog has changed in between.
    pub(crate) fn leave(&self, pass: GatePass) -> bool {
        let mut state = self.state.lock();
        if pass.0 != state.generation {
            return false;
        }
        state.inside -= 1;
        if state.inside == 0 {
            self.left.notify_all();
        }
        true
    }

    /// Publishes a change of the catalog while no statement is inside.
    pub(crate) fn change(&self, publish: impl FnOnce()) {
        let mut state = self.state.lock();
        let began = Instant::now();
        while state.inside > 0 {
            let left = PATIENCE.saturating_sub(began.elapsed());
            if left.is_zero() {
                state.generation += 1;
                state.inside = 0;
                break;
            }
            self.left.wait_for(&mut state, left);
        }
        publish();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::*;

    #[test]
    fn changes_wait_for_statements_that_begin_but_not_for_ever() {
        let (gate, changed) = (CatalogGate::default(), AtomicBool::new(false));
        let pass = gate.enter();
        std::thread::scope(|scope| {
            scope.spawn(|| gate.change(|| changed.store(true, Ordering::Release)));
            std::thread::sleep(PATIENCE / 4);
            assert!(!changed.load(Ordering::Acquire));
            assert!(gate.leave(pass));
        });
        assert!(changed.load(Ordering::Acquire));
        let slow = gate.enter();
        gate.change(|| {});
        assert!(!gate.leave(slow), "the catalog it was planned with is not in force any more");
        assert!(gate.leave(gate.enter()));
    }
}
