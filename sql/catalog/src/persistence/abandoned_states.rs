//! The stored positions of sequences whose creation or restart has been rolled back.
//!
//! A position is written outside its transaction, so a rollback leaves its row in the counters tree. A rollback must not wait for the
//! log, so it only queues the [state](crate::Sequence::state). A later transaction that takes a new state deletes the rows. No state is
//! given out twice, so a queued one can never belong to a sequence again. A restart forgets the queue, and its rows stay.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{Interrupt, Store, TransactionOptions};
use alluvium_storage::TreeId;
use parking_lot::Mutex;

use crate::relations::sequence::key_of;

/// The number of rows that one commit deletes. Deletion waits until a full batch has accumulated.
const BATCH: usize = 64;

/// The rolled-back sequence states of one store, whose rows are to be deleted. Their number is at most [`BATCH`] more
/// than transactions have held at one time.
#[derive(Clone, Default)]
pub(crate) struct AbandonedStates(Arc<Mutex<Vec<u64>>>);

/// The sequence states that a transaction has allocated. Dropping this value abandons none of them, because the commit
/// may have succeeded.
#[derive(Default)]
pub(crate) struct TakenStates {
    /// The sequence states, each with the transaction's rollback mark from before its allocation.
    states: Vec<(usize, u64)>,
    queue: Option<AbandonedStates>,
}

impl AbandonedStates {
    /// Deletes one batch of rows in a separate transaction, if a full batch has accumulated.
    pub fn delete_batch(&self, store: &dyn Store, counters: TreeId, interrupt: &Arc<Interrupt>) -> Result<()> {
        let batch = {
            let mut states = self.0.lock();
            let Some(rest) = states.len().checked_sub(BATCH) else { return Ok(()) };
            states.split_off(rest)
        };
        let delete = || {
            let transaction = store.begin(TransactionOptions::default(), interrupt.clone())?;
            let statement = transaction.begin_statement_at_newest()?;
            batch.iter().try_for_each(|state| statement.delete(counters, &key_of(*state)))?;
            statement.finish();
            transaction.commit().map(drop)
        };
        delete().inspect_err(|_| self.0.lock().extend(&batch))
    }
}

impl TakenStates {
    /// Returns the number of allocated states. This number is part of the transaction's mark, so a later savepoint has
    /// a higher mark than any of these states.
    pub fn count(&self) -> usize {
        self.states.len()
    }

    /// Records a sequence state that the transaction has allocated.
    pub fn add(&mut self, state: u64, mark: usize, queue: &AbandonedStates) {
        self.queue.get_or_insert_with(|| queue.clone());
        self.states.push((mark, state));
    }

    /// Abandons the sequence states that were allocated since a mark.
    pub fn rollback_to(&mut self, mark: usize) {
        let Some(queue) = &self.queue else { return };
        let earlier = self.states.partition_point(|(taken_at, _)| *taken_at < mark);
        queue.0.lock().extend(self.states.drain(earlier..).map(|(_, state)| state));
    }
}
