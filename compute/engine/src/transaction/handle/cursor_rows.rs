//! The present key of a cursor's row, for WHERE CURRENT OF.
//!
//! The moves of other transactions are followed first, then the transaction's own. They cannot alternate, since a transaction
//! keeps the locks of both keys of a move.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{CursorMark, RowLockMode, TreeLifecycle, WaitPolicy};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::EngineTransaction;
use super::row_locks::{FollowedRow, RowWait, origin_of, too_many_moves};
use crate::private::moved_rows::Location;
use crate::sequencer::Since;
use crate::transaction::read;

impl EngineTransaction {
    /// Returns the current key of the row that a cursor read at `key`. Implements
    /// [`RowLocks::find_cursor_row`](alluvium_base::store::RowLocks::find_cursor_row).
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

    /// Locks the row that `snapshot` shows at `key`, at the key to which later commits have moved it. It retries only
    /// if another commit moves the row.
    fn lock_committed_key(&self, tree: TreeId, key: &[u8], snapshot: Lsn, mode: RowLockMode) -> Result<Option<Bytes>> {
        let locate = || self.dependencies.accept(self.engine.moved_rows.locate(tree, key, snapshot));
        let before = self.row_locks_mark(&self.shared.state.lock());
        // A row that the transaction has inserted is not in the snapshot.
        let origin = read::get_at(&self.engine.cache, tree, key, snapshot)?.and_then(|row| origin_of(&row));
        loop {
            self.shared.interrupt.check()?;
            let location = locate();
            let present = match &location {
                Location::Same | Location::Unknown => Bytes::copy_from_slice(key),
                Location::Moved(to) => to.clone(),
                Location::OtherTree => return Err(super::row_locks::moved_to_other_partition()),
                Location::Replaced => return Ok(None),
            };
            let is_still_there = || locate() == location;
            let request = |wait: RowWait<'_>| self.acquire_row_if(tree, &present, mode, wait, is_still_there);
            let is_granted = match (request(WaitPolicy::Skip.into())?, origin) {
                (Some(false), Some(origin)) => {
                    let row = FollowedRow {
                        tree,
                        key: &present,
                        location: &location,
                        origin,
                        snapshot,
                        is_still_there: &is_still_there,
                    };
                    let Some(is_granted) = self.wait_unless_deleted(&row, WaitPolicy::Block, request)? else { break };
                    is_granted
                }
                (Some(false), None) => request(WaitPolicy::Block.into())?,
                (is_granted, _) => is_granted,
            };
            if is_granted != Some(true) {
                continue;
            }
            let is_lost = location == Location::Unknown
                && self.dependencies.accept(self.engine.sequencer.changed_since(tree, key, snapshot)?)
                    != Since::Unchanged;
            if is_lost {
                return Err(too_many_moves());
            }
            if self.is_replaced(tree, &present, origin)? {
                break;
            }
            return Ok(Some(present));
        }
        self.release_deleted_row(before, WaitPolicy::Block);
        Ok(None)
    }

    /// Returns whether the committed row at `key` is a different row from the snapshot's row, which the transaction
    /// `origin` inserted.
    fn is_replaced(&self, tree: TreeId, key: &[u8], origin: Option<u32>) -> Result<bool> {
        if origin.is_none() {
            return Ok(false);
        }
        let committed = self.dependencies.accept(self.engine.sequencer.get_newest(tree, key)?);
        Ok(origin != committed.and_then(|row| origin_of(&row)))
    }
}
