//! [`CatalogLatch`]: keeps the catalog that a statement was planned with in force until it has its snapshot.
//!
//! On a primary table locks do this. A replica cannot hold up the primary's DDL, so it holds up its own reading of the log
//! instead, for the microseconds between a statement's last look at the catalog and its snapshot. DDL never waits for a
//! statement that runs: its snapshot keeps the old state readable. New statistics make no plan wrong, and bypass the latch.

use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use crate::sync::{AtomicU64, Condvar, Mutex};

/// How long statements that are about to begin may hold up a change of the catalog. Those that take longer are refused.
const PATIENCE: Duration = Duration::from_millis(100);

/// The bits of the state that count the statements between planning and snapshot.
const INSIDE: u64 = CHANGING - 1;
/// Set while a change waits or is published. Only then do statements take the mutex.
const CHANGING: u64 = 1 << 31;
/// The increment of the generation in the state word. The generation rises when a change stops waiting for the
/// statements inside the latch.
const GENERATION: u64 = 1 << 32;

/// A latch that delays a replica's replay of DDL between a statement's last catalog check and its snapshot, so that the
/// plan matches the snapshot. On a primary, table locks serve this purpose.
#[derive(Default)]
pub(crate) struct CatalogLatch {
    state: AtomicU64,
    /// Held while the catalog is changed, except while the change waits for statements.
    changing: Mutex<()>,
    left: Condvar,
}

/// A statement's shared hold of the latch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LatchHold(u64);

impl CatalogLatch {
    /// Enters the latch. Called before a statement's last check of the catalog.
    pub(crate) fn enter(&self) -> LatchHold {
        let enter = |state: u64| (state & CHANGING == 0).then_some(state + 1);
        let before = self.state.try_update(Ordering::AcqRel, Ordering::Acquire, enter).unwrap_or_else(|_| {
            let _not_publishing = self.changing.lock();
            self.state.fetch_add(1, Ordering::AcqRel)
        });
        LatchHold(before / GENERATION)
    }

    /// Leaves the latch when the statement has its snapshot, or ends without one. Returns false if the catalog has
    /// changed meanwhile.
    pub(crate) fn leave(&self, hold: LatchHold) -> bool {
        let leave = |state: u64| (state / GENERATION == hold.0).then(|| state - 1);
        let Ok(before) = self.state.try_update(Ordering::AcqRel, Ordering::Acquire, leave) else { return false };
        if before & CHANGING != 0 && before & INSIDE == 1 {
            let _waiting = self.changing.lock();
            self.left.notify_all();
        }
        true
    }

    /// Publishes a change of the catalog while no statement is inside. Changes come one at a time, from the replay of the log.
    pub(crate) fn change(&self, publish: impl FnOnce()) {
        self.change_within(PATIENCE, publish);
    }

    fn change_within(&self, patience: Duration, publish: impl FnOnce()) {
        let mut changing = self.changing.lock();
        let before = self.state.fetch_or(CHANGING, Ordering::AcqRel);
        let began = Instant::now();
        while self.state.load(Ordering::Acquire) & INSIDE != 0 {
            let left = patience.saturating_sub(began.elapsed());
            if left.is_zero() {
                self.state.swap((before & !INSIDE).wrapping_add(GENERATION) | CHANGING, Ordering::AcqRel);
                break;
            }
            self.left.wait_for(&mut changing, left);
        }
        publish();
        self.state.fetch_and(!CHANGING, Ordering::AcqRel);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::sync::Arc;
    use std::sync::atomic::AtomicBool;

    use super::*;
    use crate::sync::model::{check, race};

    /// The latch and the version of the catalog.
    type Replica = (CatalogLatch, AtomicU64);

    /// The versions of a statement's plan and of its snapshot, unless it is refused.
    fn statement(replica: &Replica) -> Option<[u64; 2]> {
        let (latch, version) = replica;
        let hold = latch.enter();
        let seen = [version.load(Ordering::Relaxed), version.load(Ordering::Relaxed)];
        latch.leave(hold).then_some(seen)
    }

    /// The outcomes of a statement beside a change.
    fn outcomes(patience: Duration) -> BTreeSet<Option<[u64; 2]>> {
        let change = move |(latch, version): &Replica| {
            latch.change_within(patience, || version.store(1, Ordering::Relaxed));
        };
        let run = move |changes_first: bool| {
            let replica = Arc::new(Replica::default());
            let seen =
                if changes_first { race(&replica, change, statement).1 } else { race(&replica, statement, change).0 };
            assert_eq!(replica.0.state.load(Ordering::Relaxed) & (CHANGING | INSIDE), 0);
            seen
        };
        [true, false].into_iter().flat_map(|changes_first| check(3, move || run(changes_first))).collect()
    }

    #[test]
    fn loom_finds_no_change_between_a_plan_and_its_snapshot() {
        assert_eq!(outcomes(Duration::MAX), BTreeSet::from([Some([0, 0]), Some([1, 1])]));
        assert_eq!(outcomes(Duration::ZERO), BTreeSet::from([None, Some([0, 0]), Some([1, 1])]));
    }

    #[test]
    fn changes_wait_for_statements_that_begin_but_not_for_ever() {
        let latch = CatalogLatch::default();
        let changed = AtomicBool::new(false);
        let hold = latch.enter();
        std::thread::scope(|scope| {
            scope.spawn(|| latch.change(|| changed.store(true, Ordering::Release)));
            std::thread::sleep(PATIENCE / 4);
            assert!(!changed.load(Ordering::Acquire));
            assert!(latch.leave(hold));
        });
        assert!(changed.load(Ordering::Acquire));
        let slow = latch.enter();
        latch.change(|| {});
        assert!(!latch.leave(slow), "the catalog it was planned with is not in force any more");
        assert!(latch.leave(latch.enter()));
    }
}
