//! [`OwnerId`]: the holder or waiter of a lock.

/// A transaction, or a session itself for the advisory locks that outlive its transactions.
///
/// Transactions of one session come one after the other and have one id, that of its process, so that messages and
/// `pg_locks` name it. A transaction without a session has a number of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct OwnerId(pub(crate) u64);

impl OwnerId {
    /// The flag of a placeholder for a holder whose lock is on disk.
    const STAND_IN: u64 = 1 << 61;
    /// The bit that marks a lock owner as a session rather than one of its transactions.
    const SESSION: u64 = 1 << 62;
    /// The flag of an owner number that belongs to no session.
    const WITHOUT_SESSION: u64 = 1 << 63;

    /// Returns the lock owner ID that the transactions of a session use.
    pub(crate) fn of_process(process: u32) -> Self {
        Self(process.into())
    }

    /// Returns the lock owner ID of a transaction that has no session.
    pub(crate) fn without_session(number: u64) -> Self {
        Self(number | Self::WITHOUT_SESSION)
    }

    /// Returns the owner ID for the session-level locks of a process.
    pub(crate) fn of_session(process: u32) -> Self {
        Self(u64::from(process) | Self::SESSION)
    }

    /// Returns the placeholder that represents this owner's spilled locks in the lock table.
    pub(super) fn stand_in(self) -> Self {
        Self(self.0 | Self::STAND_IN)
    }

    pub(super) fn is_stand_in(self) -> bool {
        self.0 & Self::STAND_IN != 0
    }

    /// The session's identity as a waiter: all its owners wait on one thread.
    pub(super) fn session(self) -> Self {
        Self(self.0 & !(Self::SESSION | Self::STAND_IN))
    }

    /// Returns whether the owner is background work of the server. The process numbers of clients fit into an `integer`.
    pub(super) fn is_background(self) -> bool {
        u32::try_from(self.session().0).is_ok_and(|process| i32::try_from(process).is_err())
    }

    /// Whether both belong to one session, and so never wait for each other.
    pub(super) fn is_same_session(self, other: Self) -> bool {
        self.session() == other.session()
    }

    /// The process; none for a transaction without a session.
    pub(super) fn process(self) -> Option<u32> {
        u32::try_from(self.session().0).ok()
    }

    /// Returns the owner's number for use in messages.
    pub(super) fn number(self) -> u64 {
        self.session().0 & !Self::WITHOUT_SESSION
    }
}
