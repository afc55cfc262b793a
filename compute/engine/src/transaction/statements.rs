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
pub(super) struct OpenStatements {
    /// The statements in ascending order of their ids. Each open cursor has one, so there may be thousands.
    all: SmallVec<Open, 1>,
    /// The number of those that may write.
    writers: usize,
}

fn ended() -> SqlError {
    SqlError::internal("the statement has ended")
}

impl OpenStatements {
    pub(super) fn push(&mut self, open: Open) {
        self.writers += usize::from(open.writes);
        self.all.push(open);
    }

    #[inline]
    fn position(&self, id: StatementId) -> Option<usize> {
        match self.all.last()? {
            newest if newest.id == id => Some(self.all.len() - 1),
            _ => self.all.binary_search_by_key(&id.0, |open| open.id.0).ok(),
        }
    }

    #[inline]
    pub(super) fn get(&self, id: StatementId) -> Result<&Open> {
        Ok(&self.all[self.position(id).ok_or_else(ended)?])
    }

    pub(super) fn newest(&mut self) -> Option<&mut Open> {
        self.all.last_mut()
    }

    /// The only statement that may write now.
    #[inline]
    pub(super) fn writer(&self) -> Option<&Open> {
        if self.writers == 0 { None } else { self.all.iter().rfind(|open| open.writes) }
    }

    /// Returns whether any open statement uses the transaction's snapshot registration.
    pub(super) fn uses_shared_registration(&self) -> bool {
        self.all.iter().any(|open| open.registration.is_none())
    }

    pub(super) fn hold(&mut self, id: StatementId) -> Result<()> {
        let position = self.position(id).ok_or_else(ended)?;
        self.all[position].users += 1;
        Ok(())
    }

    /// Ends one use of a statement, and returns the statement if that ends it.
    pub(super) fn close(&mut self, id: StatementId, outcome: StatementOutcome) -> Option<Open> {
        let position = self.position(id)?;
        let open = &mut self.all[position];
        self.writers -= usize::from(open.writes);
        if open.users == 1 || outcome == StatementOutcome::Discard {
            return Some(self.all.remove(position));
        }
        open.users -= 1;
        open.writes &= outcome == StatementOutcome::Release;
        self.writers += usize::from(open.writes);
        None
    }

    /// Ends the statements that began at a position or later.
    pub(super) fn end_from(&mut self, position: u64) {
        let kept = self.all.partition_point(|open| open.id.0 < position);
        self.writers -= self.all.drain(kept..).filter(|open| open.writes).count();
    }
}
