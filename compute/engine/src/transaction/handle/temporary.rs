//! The reads, loads and commits of an [`EngineTransaction`] in [temporary trees](crate::private::temporary).

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{BulkLoader, BulkPush, Cursor, Direction, KeyRange, Transaction};
use alluvium_storage::{Lsn, TreeId};
use bytes::Bytes;

use super::{EngineTransaction, over};
use crate::cache::tree_error;
use crate::private::overlay::Overlay;
use crate::private::temporary::{Size, StackCursor, TemporaryChanges};
use crate::transaction::state::Shared;
use crate::writes::{Write, Writes};

impl EngineTransaction {
    /// Returns the transaction's changes to temporary trees, and creates that state on the first call.
    pub(super) fn temporary_changes<'s>(
        &self,
        slot: &'s mut Option<Box<TemporaryChanges>>,
    ) -> &'s mut TemporaryChanges {
        slot.get_or_insert_with(|| Box::new(self.engine.temporary.begin(self.shared.interrupt.process())))
    }

    pub(super) fn with_temporary<T>(&self, work: impl FnOnce(&mut TemporaryChanges, &Overlay) -> T) -> Result<T> {
        let state = &mut *self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        Ok(work(self.temporary_changes(&mut state.temporary), &state.overlay))
    }

    /// The committed value of a key.
    pub(super) fn get_temporary(&self, tree: TreeId, key: &[u8]) -> Result<Option<Bytes>> {
        self.with_temporary(|changes, _| changes.committed_value(tree, key))?
    }

    /// A cursor over the committed rows, merged with the `own` writes that its statement sees.
    pub(super) fn scan_temporary(
        &self,
        tree: TreeId,
        own: Option<Writes>,
        range: &KeyRange,
        direction: Direction,
    ) -> Result<Box<dyn Cursor>> {
        let committed = self.with_temporary(|changes, _| changes.committed_rows(tree))?;
        let interrupt = self.shared.interrupt.clone();
        Ok(Box::new(StackCursor::new([own.as_ref(), committed.as_ref()], range, direction, interrupt)?))
    }

    pub(super) fn load_temporary(&self, tree: TreeId) -> Result<Box<dyn BulkLoader>> {
        if !self.with_temporary(|changes, _| changes.begin_load(tree))? {
            return Err(SqlError::internal("bulk load into a temporary tree that is not new and empty"));
        }
        Ok(Box::new(OverlayLoader { transaction: self.shared.clone(), tree, last_key: None }))
    }

    /// Commits the temporary part, which has been taken out of the transaction, together with the rest.
    #[cold]
    pub(super) fn commit_with_temporary(&self, changes: TemporaryChanges, writes: Vec<Writes>) -> Result<Option<Lsn>> {
        changes.commit(writes, &self.shared.interrupt, || self.commit()).inspect_err(|_| self.rollback())
    }
}

/// A load whose rows become writes of the running statement.
struct OverlayLoader {
    transaction: Arc<Shared>,
    tree: TreeId,
    last_key: Option<Vec<u8>>,
}

impl BulkLoader for OverlayLoader {
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<BulkPush> {
        if self.last_key.as_deref().is_some_and(|last| key <= last) {
            return Ok(BulkPush::OutOfOrder);
        }
        alluvium_storage::btree::check_limits(key, Some(value)).map_err(tree_error)?;
        key.clone_into(self.last_key.get_or_insert_default());
        let value = Bytes::copy_from_slice(value);
        let mut state = self.transaction.state.lock();
        state.temporary.as_mut().ok_or_else(over)?.note_written(self.tree, Size::of(key, Some(&value)));
        state.overlay.write(self.tree, key, Write::Put(value))?;
        Ok(BulkPush::Added)
    }

    fn finish(self: Box<Self>) -> Result<()> {
        Ok(())
    }
}
