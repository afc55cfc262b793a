//! [`CommitProspect`]: whether a write may commit if the running statement goes on. It decides whether that statement is cancelled
//! when its client has gone.

use std::sync::atomic::Ordering;

use super::SessionContext;

/// The earliest point at which a write may commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum CommitProspect {
    /// In the statement itself. This is assumed until more is known.
    AtAnyTime = 0,
    /// At the end of the implicit transaction, which is the next Sync or the end of the Query message.
    AtSync = 1,
    /// Only through a later statement: this one is in a transaction block, or its transaction cannot have written.
    Later = 2,
}

impl SessionContext {
    /// Returns the prospect of the running statement. Any thread may call this.
    pub fn commit_prospect(&self) -> CommitProspect {
        match self.commit_prospect.load(Ordering::Relaxed) {
            1 => CommitProspect::AtSync,
            2 => CommitProspect::Later,
            _ => CommitProspect::AtAnyTime,
        }
    }

    /// Sets the prospect. The connection resets it before each message, and before each statement of a script.
    #[inline]
    pub fn set_commit_prospect(&self, prospect: CommitProspect) {
        self.commit_prospect.store(prospect as u8, Ordering::Relaxed);
    }
}
