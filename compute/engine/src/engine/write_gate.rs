//! [`WriteGate`]: counts the work that needs this compute to be the primary, so that a switchover need not wait for readers.
//!
//! A transaction holds a pass from its first write, or its first lock other than ACCESS SHARE, until it ends. So does each advisory
//! lock of a session, because the next primary would grant that lock a second time. The gate closes only while no pass is held, and
//! never opens again.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::AdvisoryKey;
use crossbeam_utils::CachePadded;
use hashbrown::HashSet;
use parking_lot::Mutex;

/// The lowest bit of the gate's state says that it is closed.
const CLOSED: u64 = 1;
/// The unit of the bits that count the passes that are held.
const HELD: u64 = 2;
/// The unit of the upper half, which counts all passes that were ever issued. It may wrap around.
const ISSUED: u64 = 1 << 32;

/// An advisory lock of a session: the process number, the key, and whether the lock is exclusive.
pub(crate) type SessionLock = (u32, AdvisoryKey, bool);

/// The gate that writers and holders of locks pass.
#[derive(Default)]
pub(crate) struct WriteGate {
    state: CachePadded<AtomicU64>,
    /// A copy of [`CLOSED`] for readers, in a cache line that writers leave shared.
    is_closed: AtomicBool,
    session_locks: Mutex<HashSet<SessionLock>>,
}

/// The state of a gate at a moment when no pass was held.
pub(crate) struct Unused(u64);

impl WriteGate {
    /// Takes a pass. Fails with 57P01 if the gate is closed.
    pub(crate) fn enter(&self) -> Result<()> {
        if self.state.fetch_add(ISSUED + HELD, Ordering::AcqRel) & CLOSED == 0 {
            return Ok(());
        }
        // The caller's connection asks for the reason of the error, possibly before `close` has returned.
        self.is_closed.store(true, Ordering::Release);
        self.leave();
        Err(handed_over())
    }

    /// Returns a pass.
    pub(crate) fn leave(&self) {
        let before = self.state.fetch_sub(HELD, Ordering::AcqRel);
        assert!(before % ISSUED >= HELD, "a pass is returned to a gate in the state {before:#x}");
    }

    /// Takes a pass for a session's lock. Returns false if that lock has one already.
    pub(crate) fn enter_for(&self, lock: SessionLock) -> Result<bool> {
        let mut locks = self.session_locks.lock();
        if !locks.contains(&lock) {
            self.enter()?;
        }
        Ok(locks.insert(lock))
    }

    /// Returns the pass of a session's lock, if it has one.
    pub(crate) fn leave_for(&self, lock: SessionLock) {
        if self.session_locks.lock().remove(&lock) {
            self.leave();
        }
    }

    /// Returns the present state if no pass is held.
    pub(crate) fn unused(&self) -> Option<Unused> {
        let state = self.state.load(Ordering::Acquire);
        (state % ISSUED < HELD).then_some(Unused(state))
    }

    /// Closes the gate unless a pass has been issued since it was found unused. Returns whether it has done so.
    pub(crate) fn close(&self, Unused(state): Unused) -> bool {
        let closes = self.state.compare_exchange(state, state | CLOSED, Ordering::AcqRel, Ordering::Acquire).is_ok();
        self.is_closed.fetch_or(closes, Ordering::AcqRel);
        closes
    }

    #[inline]
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }
}

/// The error for writes, locks and new snapshots after the gate has closed.
#[cold]
pub(crate) fn handed_over() -> SqlError {
    SqlError::new(SqlState::ADMIN_SHUTDOWN, "this compute is no longer the primary: it has handed over to a standby")
        .with_hint("Connect again, and repeat the transaction.")
}
