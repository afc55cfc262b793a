//! Bulk loading: pages written bottom-up, logged in bounded batches, attached at the end.
//!
//! The load's pages are in the log before anything leads to them; the tree of pending frees names them until the
//! transaction commits. Memory at hand: one page a level, and one batch.
//!
//! A loaded tree is read at the LSN of its attachment, which must be durable by then. The first possible reader waits for that, so
//! a statement that loads many trees does not wait for the log after each.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::{BulkLoader, BulkPush};
use alluvium_storage::TreeId;
use alluvium_storage::bulk::{BulkBuilder, Pushed};

use super::sink::PageSink;
use super::state::Shared;
use crate::engine::Engine;

pub(super) const FILL_PERCENT: u8 = 90;

/// A bulk load. It writes pages bottom-up, logs them in bounded batches, and attaches them at the end.
pub(super) struct Loader {
    transaction: Arc<Shared>,
    tree: TreeId,
    builder: Option<BulkBuilder>,
    sink: PageSink,
}

impl Loader {
    pub(super) fn new(engine: Arc<Engine>, transaction: Arc<Shared>, tree: TreeId) -> Self {
        let sink = PageSink::of_tree(engine, transaction.clone(), tree);
        Self { transaction, tree, builder: Some(BulkBuilder::new(tree, FILL_PERCENT)), sink }
    }
}

impl BulkLoader for Loader {
    fn push(&mut self, key: &[u8], value: &[u8]) -> Result<BulkPush> {
        let builder = self.builder.as_mut().expect("taken by `finish` only, which consumes the loader");
        match builder.push(&mut self.sink, key, value)? {
            Pushed::Added => Ok(BulkPush::Added),
            Pushed::OutOfOrder => Ok(BulkPush::OutOfOrder),
        }
    }

    fn finish(mut self: Box<Self>) -> Result<()> {
        let builder = self.builder.take().expect("a loader is finished once");
        let rows = builder.rows();
        if rows == 0 {
            return Ok(());
        }
        let loaded = builder.finish(&mut self.sink)?;
        let lsn = self.sink.attach(&loaded.attach_op())?;
        self.transaction.set_loaded(self.tree, lsn, rows);
        Ok(())
    }
}
