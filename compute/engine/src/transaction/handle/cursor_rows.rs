//! The present key of a cursor's row, for WHERE CURRENT OF.
//!
//! The moves of other transactions are followed first, then the transaction's own. They cannot alternate, since a transaction
//! keeps the locks of both keys of a move.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{CursorMark, RowLockMode, Transaction, WaitPolicy};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::EngineTransaction;
use super::row_locks::{origin_of, too_many_moves};
use crate::sequencer::Since;
use crate::transaction::moved_rows::Location;
use crate::transaction::read;

impl EngineTransaction {
    /// [`Transaction::find_cursor_row`].
    pub(super) fn cursor_row(
        &self,
        tree: TreeId,
        key: &[u8],
        mark: CursorMark,
        mode: RowLockMode,
    ) -> Result<Option<Bytes>> {
        let committed = match mark.snapshot.filter(|_| !self.is_own_tree(tree)) {
            Some(snapshot) => self.lock_committed_key(tree, key, snapshot, mode)?,
            None => Some(Bytes::copy_from_slice(key)),
        };
        let Some(key) = committed else { return Ok(None) };
        let state = self.shared.state.lock();
        // A move writes both of its keys.
        if state.overlay.latest(tree, &key)?.is_none() {
            return Ok(Some(key));
        }
        match state.moves.locate(tree, &key, mark) {
            Location::Same => Ok(Some(key)),
            Location::Moved(to) => Ok(Some(to)),
            Location::Replaced | Location::OtherTree => Ok(None),
            Location::Unknown => Err(SqlError::new(
                SqlState::PROGRAM_LIMIT_EXCEEDED,
                "the transaction has changed too many primary keys to find the current row of the cursor",
            )),
        }
    }

    /// Locks the row that `snapshot` shows at `key` where commits have left it. Each further round needs another such commit.
    fn lock_committed_key(&self, tree: TreeId, key: &[u8], snapshot: Lsn, mode: RowLockMode) -> Result<Option<Bytes>> {
        let locate = || self.dependencies.accept(self.engine.moved_rows.locate(tree, key, snapshot));
        let before = self.row_locks_mark(&self.shared.state.lock());
        loop {
            self.shared.interrupt.check()?;
            let location = locate();
            let present = match &location {
                Location::Same | Location::Unknown => Bytes::copy_from_slice(key),
                Location::Moved(to) => to.clone(),
                Location::OtherTree => return Err(super::row_locks::moved_to_other_partition()),
                Location::Replaced => return Ok(None),
            };
            if self.acquire_row_if(tree, &present, mode, WaitPolicy::Block.into(), || locate() == location)?.is_none() {
                continue;
            }
            let is_lost = location == Location::Unknown
                && self.dependencies.accept(self.engine.sequencer.changed_since(tree, key, snapshot)?)
                    != Since::Unchanged;
            if is_lost {
                return Err(too_many_moves());
            }
            if self.is_replaced(tree, key, snapshot, &present)? {
                self.release_deleted_row(before, WaitPolicy::Block);
                return Ok(None);
            }
            return Ok(Some(present));
        }
    }

    /// Whether the committed row at `present` is another than the one that `snapshot` shows at `key`.
    fn is_replaced(&self, tree: TreeId, key: &[u8], snapshot: Lsn, present: &[u8]) -> Result<bool> {
        let origin = |row: Option<Bytes>| row.and_then(|row| origin_of(&row));
        let then = origin(read::get_at(&self.engine.cache, tree, key, snapshot)?);
        Ok(then.is_some() && then != origin(self.dependencies.accept(self.engine.sequencer.get_newest(tree, present)?)))
    }
}
