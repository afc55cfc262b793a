//! The delay of the writers of a table whose changes a schema change cannot follow fast enough.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use alluvium_base::interrupt::Wait;
use alluvium_base::supervision::check_interrupt;
use alluvium_storage::TreeId;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::{Backpressure, SHORTEST_PAUSE};
use crate::blocking::{INTERRUPT_POLL, blocking, waiting};
use crate::threads;

/// The delay for each written row at level 1, in microseconds.
const FIRST_ROW_DELAY_US: u64 = 32;
/// The level from which the delay no longer grows. A row then costs about a second.
const MAX_LEVEL: u32 = 16;

/// The trees whose writers are delayed.
#[derive(Default)]
pub(super) struct SlowedTrees {
    has_any: AtomicBool,
    row_delays_us: Mutex<HashMap<TreeId, u64>>,
}

impl SlowedTrees {
    /// Returns the present delay for so many rows of a tree.
    fn delay(&self, tree: TreeId, rows: usize) -> Duration {
        Duration::from_micros(self.row_delays_us.lock().get(&tree).map_or(0, |each| each.saturating_mul(rows as u64)))
    }
}

impl Backpressure {
    /// Sets the level of a tree's delay. Level 0 ends it.
    pub(crate) fn slow_writers(&self, tree: TreeId, level: u32) {
        let mut delays = self.slowed.row_delays_us.lock();
        match level.min(MAX_LEVEL) {
            0 => delays.remove(&tree),
            level => delays.insert(tree, FIRST_ROW_DELAY_US << (level - 1)),
        };
        self.slowed.has_any.store(!delays.is_empty(), Ordering::Relaxed);
    }

    /// Waits out the delay of a commit that has written so many rows of each tree. An interrupt ends the wait.
    #[inline]
    pub(crate) fn pay_for_trees(&self, written: impl Iterator<Item = (TreeId, usize)>) {
        if self.slowed.has_any.load(Ordering::Relaxed) {
            written.for_each(|(tree, rows)| self.pay_for_rows(tree, rows));
        }
    }

    /// Waits out the delay for rows of one tree, following changes of its level during the wait.
    #[cold]
    fn pay_for_rows(&self, tree: TreeId, rows: usize) {
        let mut waited = Duration::ZERO;
        while check_interrupt().is_ok() {
            let owed = self.slowed.delay(tree, rows).saturating_sub(waited);
            if owed < SHORTEST_PAUSE && !self.completes_a_pause(owed) {
                return;
            }
            let pause = owed.clamp(SHORTEST_PAUSE, INTERRUPT_POLL);
            let _wait = waiting(Wait::Backpressure);
            blocking(|| threads::sleep(pause));
            waited += pause;
            self.delayed_us.fetch_add(pause.as_micros() as u64, Ordering::Relaxed);
        }
    }
}
