//! The recording of a serializable transaction's reads, for [`crate::serializable`].

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::StatementId;
use alluvium_storage::{Lsn, TreeId};
use parking_lot::Mutex;

use super::{EngineTransaction, State};
use crate::serializable::{ReadSet, Validation, conflict};

impl EngineTransaction {
    /// The read set in which a statement's reads belong, if any. Statements at the newest LSN rely on locks instead.
    #[inline]
    pub(super) fn read_set(&self, state: &State, id: StatementId) -> Option<&Arc<Mutex<ReadSet>>> {
        self.reads.as_ref().filter(|_| state.statements.get(id).is_ok_and(|open| !open.is_at_newest))
    }

    /// Records a key that was found in the newest state. If the transaction had read it before a later commit wrote it, the failure is
    /// raised now: an application that looked before it inserted expects 40001, not a violation of uniqueness.
    #[cold]
    pub(super) fn note_existing(&self, reads: &Mutex<ReadSet>, tree: TreeId, key: &[u8]) -> Result<()> {
        let snapshot = self.shared.state.lock().transaction_snapshot;
        let history = &self.engine.sequencer.serializable_writes;
        // The history is searched under a lock that the sequencer needs, so the read set is asked first.
        let has_read = reads.lock().has_read(tree, key);
        if has_read && snapshot.is_some_and(|snapshot| history.has_written(tree, key, snapshot)) {
            return Err(conflict("during write"));
        }
        reads.lock().add_existing(tree, key);
        Ok(())
    }

    /// The validation of the commit; `None` below SERIALIZABLE.
    pub(super) fn validation(&self, state: &State) -> Option<Box<Validation>> {
        let reads = std::mem::take(&mut *self.reads.as_ref()?.lock());
        let snapshot = state.transaction_snapshot.unwrap_or_else(|| self.engine.positions.durable());
        Some(Box::new(Validation::new(reads, snapshot)))
    }

    /// Follows the commit of a serializable writer, once its locks are released.
    pub(super) fn end_serializable(&self, outcome: &Result<Lsn>) {
        let engine = &self.engine;
        match outcome {
            Ok(_) => engine.sequencer.serializable_writes.trim(|| engine.cache.oldest_snapshot()),
            // A retry would fail again until its snapshot shows the other commit. The refusal stands however the wait ends.
            Err(error) if error.state() == SqlState::SERIALIZATION_FAILURE => {
                _ = engine.block_durable(engine.positions.applied());
            }
            Err(_) => {}
        }
    }
}
