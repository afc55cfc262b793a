//! [`SessionDependencies`]: the commits that a session has seen or made, and that may not be durable yet.
//!
//! A commit releases its locks before it is durable, so another session can learn of it while a crash could still undo it. The store
//! records here every commit that a session learns of in this way. Two places read the record. The store reads it when it takes a
//! snapshot for the session, and the connection reads it before it writes to the client's socket.
//!
//! Commits become visible in the order of the log, so one LSN stands for a commit and for all commits before it.

use std::sync::atomic::{AtomicU64, Ordering};

use alluvium_storage::Lsn;

/// The commits on which a session's snapshots and answers depend. Each field is the end LSN of the newest such commit, or zero.
///
/// The LSNs belong to one store. A failover reuses the LSNs of lost commits, so a session must not outlive its store.
/// Invariant: `required` ≤ `seen` ≤ `snapshot_floor`.
#[derive(Debug, Default)]
pub struct SessionDependencies {
    /// The LSN of a commit that every later snapshot of the session includes.
    snapshot_floor: AtomicU64,
    /// The LSN of a commit that the session has seen, and on which an error or a notice may depend.
    seen: AtomicU64,
    /// The LSN of a commit that must be visible before any response is sent to the client.
    required: AtomicU64,
}

/// Advances `position` to at least `lsn`. Most calls change nothing, and a load is cheaper than an atomic update.
#[inline]
fn raise(position: &AtomicU64, lsn: Lsn) {
    if lsn.0 > position.load(Ordering::Relaxed) {
        position.fetch_max(lsn.0, Ordering::AcqRel);
    }
}

impl SessionDependencies {
    /// Makes the session's later snapshots include the commit that ends at `lsn`. Its answers do not wait for that commit.
    #[inline]
    pub fn include_in_snapshots(&self, lsn: Lsn) {
        raise(&self.snapshot_floor, lsn);
    }

    /// Records that the session has read the commit that ends at `lsn`. Later snapshots include the commit, and errors and notices
    /// wait for it.
    #[inline]
    pub fn note_seen(&self, lsn: Lsn) {
        self.include_in_snapshots(lsn);
        raise(&self.seen, lsn);
    }

    /// Records the commit as [`SessionDependencies::note_seen`] does, and also makes every kind of response wait for
    /// it.
    #[inline]
    pub fn require(&self, lsn: Lsn) {
        self.note_seen(lsn);
        raise(&self.required, lsn);
    }

    /// Makes the next response to the client wait for all commits that the session has seen. This precedes an error or
    /// a notice.
    #[inline]
    pub fn require_all(&self) {
        raise(&self.required, self.seen());
    }

    /// Lets answers leave again after a wait has been given up.
    ///
    /// The caller must have discarded the answer that was waiting, and must fail its statement. Later snapshots still include
    /// the commits. A transaction that survives the failure requires its commits again when it returns to a savepoint.
    pub fn withdraw(&self) {
        self.required.store(0, Ordering::Release);
        self.seen.store(0, Ordering::Release);
    }

    /// The LSN that the session's next snapshot must include.
    #[inline]
    pub fn snapshot_floor(&self) -> Lsn {
        Lsn(self.snapshot_floor.load(Ordering::Acquire))
    }

    /// Returns the LSN up to which the session has seen commits. [`SessionDependencies::require_all`] would make the
    /// next response wait for this LSN.
    #[inline]
    pub fn seen(&self) -> Lsn {
        Lsn(self.seen.load(Ordering::Acquire))
    }

    /// Returns the LSN that must be [visible](super::Durability::wait_visible) before the session's next response is
    /// sent to the client.
    #[inline]
    pub fn required(&self) -> Lsn {
        Lsn(self.required.load(Ordering::Acquire))
    }
}
