//! The changes that an [`EngineTransaction`] captures for the [feed](crate::feed).

use std::sync::{Arc, OnceLock};

use alluvium_base::error::Result;
use alluvium_base::store::{MAX_ORIGIN_BYTES, NewChange, Origin, Transaction};
use alluvium_storage::Lsn;

use super::{EngineTransaction, State, over};
use crate::feed::Captured;
use crate::transaction::change_queue::ChangeQueue;
use crate::transaction::own_trees::OwnTree;
use crate::transaction::sink::PageSink;

impl EngineTransaction {
    pub(super) fn queue_change(&self, change: NewChange<'_>) -> Result<()> {
        self.engine.require_primary()?;
        let mut state = self.shared.state.lock();
        if state.finished {
            return Err(over());
        }
        self.pass_write_gate(&mut state)?;
        state.changes.get_or_insert_default().push(change, &self.engine.spilling)
    }

    pub(super) fn note_origin(&self, mut origin: Origin) {
        origin.name.truncate(origin.name.floor_char_boundary(MAX_ORIGIN_BYTES));
        self.shared.state.lock().changes.get_or_insert_default().captured.origin = Some(origin);
    }

    /// Commits a change that belongs to no transaction of SQL, and returns its position.
    pub(crate) fn commit_standalone(self, change: NewChange<'_>) -> Result<Lsn> {
        let position = Arc::new(OnceLock::new());
        self.queue_change(change)?;
        self.shared.state.lock().changes.get_or_insert_default().captured.standalone = Some(Arc::clone(&position));
        self.allow_asynchronous_commit();
        self.commit()?;
        Ok(*position.get().expect("the commit has appended the change"))
    }

    /// The changes for the commit, if there are any. An error rolls the transaction back.
    #[inline]
    pub(super) fn take_changes(&self, state: &mut State) -> Result<Option<Box<Captured>>> {
        let Some(mut queue) = state.changes.take().filter(|queue| queue.captured.changes > 0) else { return Ok(None) };
        if queue.needs_body(self.engine.cache.capacity_pages()) {
            self.write_body(state, &mut queue).inspect_err(|_| self.abort(state))?;
        }
        Ok(Some(Box::new(queue.captured)))
    }

    /// Loads the changes into a new tree, which the commit attaches like any other that the transaction has created.
    #[cold]
    fn write_body(&self, state: &mut State, queue: &mut ChangeQueue) -> Result<()> {
        let sequencer = &self.engine.sequencer;
        let mut own = OwnTree::new(sequencer.create_tree()?);
        let mut sink = PageSink::new(Arc::clone(&self.engine), self.shared.interrupt.clone());
        let loaded = queue.load_body(own.tree, &mut sink);
        let outcome = loaded.and_then(|loaded| sequencer.attach_loaded(own.tree, &loaded.attach_op(), sink.last_run()));
        for page in sink.numbers(0, sink.allocated()).into_iter().chain([own.tree.0]) {
            self.engine.cache.note_feed_page(own.tree, page);
        }
        own.runs.extend(sink.runs());
        if let Some((run, used)) = sink.last_run().filter(|_| outcome.is_ok()) {
            own.shorten_run(run, used);
        }
        state.trees.created.push(own);
        outcome.map(drop)
    }
}
