//! [`Dependencies`]: the commits on which one transaction depends, and [`Handover`]: what it passes on with its locks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_base::store::Interrupt;
use alluvium_storage::Lsn;

use super::observed::{Observed, Source};
use crate::positions::Positions;

/// The commits that a transaction has learnt of beyond its snapshots. Its session learns of them at the same time.
///
/// Invariant: `under_locks` ≤ `newest`, and the session requires every commit of the transaction that is after `under_locks`.
pub(crate) struct Dependencies {
    session: Arc<Interrupt>,
    /// The end LSN of the newest commit on which the transaction depends.
    newest: AtomicU64,
    /// The end of the newest commit that the transaction has learnt of as the next holder of a lock. Its rows and command tags need
    /// not wait for the commits up to here.
    under_locks: AtomicU64,
}

/// The commit on which the next holders of released locks depend, unless it is durable.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Handover(Option<Lsn>);

impl Handover {
    fn new(lsn: Lsn, positions: &Positions) -> Self {
        // Most queries end here, and so write to no memory that other sessions read.
        Self((lsn > positions.durable()).then_some(lsn))
    }

    /// Returns the commit dependency to pass to the next holder of a session-level lock. It includes the session's own
    /// commits, because a session can be terminated while it waits for a commit.
    pub(crate) fn of_session(session: &Interrupt, positions: &Positions) -> Self {
        Self::new(session.dependencies.snapshot_floor(), positions)
    }

    /// The end of the commit, or `None` if the next holders have nothing to wait for.
    pub(crate) fn lsn(self) -> Option<Lsn> {
        self.0
    }
}

impl Dependencies {
    /// Creates the dependencies of a session's new transaction.
    pub(crate) fn new(session: Arc<Interrupt>) -> Self {
        Self { session, newest: AtomicU64::new(0), under_locks: AtomicU64::new(0) }
    }

    /// Makes the transaction and its session depend on the commit behind a value, and returns the value.
    #[inline]
    pub(crate) fn accept<T>(&self, observed: Observed<T>) -> T {
        if observed.lsn > self.under_locks() {
            self.depend_on(observed.lsn, observed.source);
        }
        observed.value
    }

    fn depend_on(&self, lsn: Lsn, source: Source) {
        self.newest.fetch_max(lsn.0, Ordering::AcqRel);
        match source {
            Source::Read => self.session.dependencies.require(lsn),
            Source::Lock => {
                self.under_locks.fetch_max(lsn.0, Ordering::AcqRel);
                self.session.dependencies.note_seen(lsn);
            }
        }
    }

    /// The end of the newest commit on which the transaction depends, or zero.
    #[inline]
    pub(crate) fn newest(&self) -> Lsn {
        Lsn(self.newest.load(Ordering::Acquire))
    }

    /// Returns the end LSN of the newest commit that the transaction depends on as the next holder of a lock, or zero.
    /// Rows and command tags need not wait for such commits.
    #[inline]
    pub(crate) fn under_locks(&self) -> Lsn {
        Lsn(self.under_locks.load(Ordering::Acquire))
    }

    /// The LSN that the transaction's next snapshot must include. It covers the session's earlier transactions too.
    #[inline]
    pub(crate) fn snapshot_floor(&self) -> Lsn {
        self.session.dependencies.snapshot_floor()
    }

    /// Returns the commit dependency to pass to the next holders of locks that the transaction releases now.
    #[inline]
    pub(crate) fn handover(&self, positions: &Positions) -> Handover {
        Handover::new(self.newest(), positions)
    }

    /// Ends the right to return rows early that came with the locks that the transaction releases. The session's next
    /// response then waits for all commits that the transaction has seen. `under_kept_locks` is the value of
    /// [`Dependencies::under_locks`] before these locks were taken.
    #[inline]
    pub(crate) fn end_exception(&self, under_kept_locks: Lsn) {
        self.session.dependencies.require(self.newest());
        if under_kept_locks < self.under_locks() {
            self.under_locks.store(under_kept_locks.0, Ordering::Release);
        }
    }

    /// Returns whether the transaction, or an unsent response of its session, depends on a commit that is not visible
    /// yet.
    pub(crate) fn rests_on_invisible_commit(&self, positions: &Positions) -> bool {
        self.newest().max(self.session.dependencies.required()) > positions.visible()
    }

    /// Ends the transaction, and returns the commit dependency to pass to the next holders of its locks. `committed` is
    /// the end LSN of its commit, if it wrote one.
    #[inline]
    pub(crate) fn finish(&self, committed: Option<Lsn>, positions: &Positions) -> Handover {
        if let Some(committed) = committed {
            let before = self.newest.fetch_max(committed.0, Ordering::AcqRel);
            assert!(before <= committed.0, "the commit at {committed} depends on a later one at {}", Lsn(before));
        }
        self.end_exception(Lsn::ZERO);
        self.handover(positions)
    }
}
