//! [`OpenStatements`]: the snapshots of a transaction's open statements.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{StatementId, StatementOutcome};
use alluvium_storage::Lsn;
use smallvec::SmallVec;

use super::own_trees::TreesMark;
use crate::snapshot::Snapshot;

/// One open statement.
pub(super) struct Open {
    pub(super) id: StatementId,
    pub(super) snapshot: Lsn,
    /// The statement's snapshot registration. `None` if it uses the transaction's registration.
    pub(super) registration: Option<Snapshot>,
    pub(super) writes: bool,
    /// Whether the statement's reads are tracked under SERIALIZABLE. Most statements at the newest LSN rely on locks
    /// instead.
    pub(super) records_reads: bool,
    /// An older statement that may write is open.
    pub(super) is_nested: bool,
    /// The state to return to if the statement is discarded.
    pub(super) mark: TreesMark,
    /// The statement's reference count: its owner plus the holds on it.
    pub(super) users: u32,
}

/// A transaction's open statements with their snapshots, oldest first.
#[derive(Default)]
pub(super) struct OpenStatements(SmallVec<Open, 1>);

fn ended() -> SqlError {
    SqlError::internal("the statement has ended")
}

impl OpenStatements {
    pub(super) fn push(&mut self, open: Open) {
        self.0.push(open);
    }

    #[inline]
    pub(super) fn get(&self, id: StatementId) -> Result<&Open> {
        self.0.iter().rfind(|open| open.id == id).ok_or_else(ended)
    }

    pub(super) fn newest(&mut self) -> Option<&mut Open> {
        self.0.last_mut()
    }

    /// The only statement that may write now.
    #[inline]
    pub(super) fn writer(&self) -> Option<&Open> {
        self.0.iter().rfind(|open| open.writes)
    }

    /// Returns whether any open statement uses the transaction's snapshot registration.
    pub(super) fn uses_shared_registration(&self) -> bool {
        self.0.iter().any(|open| open.registration.is_none())
    }

    pub(super) fn hold(&mut self, id: StatementId) -> Result<()> {
        self.0.iter_mut().rfind(|open| open.id == id).ok_or_else(ended)?.users += 1;
        Ok(())
    }

    /// Ends one use of a statement, and returns the statement if that ends it.
    pub(super) fn close(&mut self, id: StatementId, outcome: StatementOutcome) -> Option<Open> {
        let position = self.0.iter().rposition(|open| open.id == id)?;
        let open = &mut self.0[position];
        if open.users == 1 || outcome == StatementOutcome::Discard {
            return Some(self.0.remove(position));
        }
        open.users -= 1;
        open.writes &= outcome == StatementOutcome::Release;
        None
    }

    /// Ends the statements that began at a position or later.
    pub(super) fn end_from(&mut self, position: u64) {
        self.0.retain(|open| open.id.0 < position);
    }
}
