//! Copies of whole trees.
//!
//! Most trees of a schema have only their root. One batch creates the roots of many copies, and gives such small trees their rows
//! at once. A larger tree is then filled like a bulk load. Until the commit, the tree of pending frees names every new page, so an
//! error, a cancel or a crash loses none.
//!
//! The uncommitted writes of a transaction are in no page. A tree that has such writes is therefore copied row by row.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{BulkPush, Direction, KeyRange, StatementId, StatementReads, Statements, TreeLifecycle};
use alluvium_storage::btree::{self, PageReader};
use alluvium_storage::record::RedoOp;
use alluvium_storage::{Lsn, PageNo, TreeId};

use super::{EngineTransaction, over};
use crate::cache::SnapshotReader;
use crate::serializable::Span;
use crate::transaction::own_trees::OwnTree;
use crate::transaction::sink::{self, PageSink};

impl EngineTransaction {
    /// Implements [`Statement::copy_trees`](alluvium_base::store::Statement::copy_trees).
    pub(super) fn copy_all(&self, id: StatementId, originals: &[TreeId]) -> Result<Vec<TreeId>> {
        self.check_writable()?;
        let at = self.snapshot_lsn(id)?;
        let reader = SnapshotReader::new(self.engine.cache.clone(), at);
        let is_in_pages = |tree: &TreeId| {
            !self.is_own_tree(*tree) && !self.has_written_to(*tree) && !self.engine.sequencer.attached_after(*tree, at)
        };
        let mut copies = Vec::with_capacity(originals.len());
        while copies.len() < originals.len() {
            self.shared.interrupt.check()?;
            let rest = &originals[copies.len()..];
            let group: Vec<_> =
                rest.iter().copied().take(sink::batch_pages(&self.engine)).take_while(is_in_pages).collect();
            if group.is_empty() {
                copies.push(self.copy_rows(id, rest[0])?);
            } else {
                group.iter().try_for_each(|tree| self.note_read(&self.shared.state.lock(), id, *tree, Span::ALL))?;
                copies.extend(self.copy_group(&reader, &group)?);
            }
        }
        Ok(copies)
    }

    /// Loads the rows that a statement sees in a tree into a new tree.
    fn copy_rows(&self, id: StatementId, original: TreeId) -> Result<TreeId> {
        let copy = self.create_tree()?;
        let mut cursor = self.scan(id, original, KeyRange::ALL, Direction::Forward)?;
        let mut loader = self.bulk_load(copy)?;
        while cursor.advance()? {
            self.shared.interrupt.check()?;
            if loader.push(cursor.key(), cursor.value())? == BulkPush::OutOfOrder {
                return Err(SqlError::internal("the keys of a B-tree that is being copied are out of order"));
            }
        }
        loader.finish()?;
        Ok(copy)
    }

    /// Copies trees whose roots fit into one batch.
    fn copy_group(&self, reader: &SnapshotReader, originals: &[TreeId]) -> Result<Vec<TreeId>> {
        reader.load(&originals.iter().map(|tree| tree.0).collect::<Vec<PageNo>>())?;
        let mut contents = Vec::with_capacity(originals.len());
        for &tree in originals {
            let root = reader.page(tree.0)?;
            // A pin would keep the frame while this statement waits for free frames.
            contents.push(btree::is_single_page(&root, tree).then(|| root.copy_for(tree)));
        }
        self.engine.cache.make_room_for(contents.len())?;
        let (copies, created_at) = self.engine.sequencer.create_trees(&contents)?;
        self.own_copies(&copies)?;
        sink::keep_pace(&self.engine, created_at)?;
        for ((&original, &copy), content) in originals.iter().zip(&copies).zip(&contents) {
            let filled_at = if content.is_some() { created_at } else { self.fill(reader, original, copy)? };
            // The statistics of the original describe these rows, so they must not make the copy due for ANALYZE.
            self.shared.set_loaded(copy, filled_at, 0);
        }
        Ok(copies)
    }

    /// Records new trees as being loaded by this transaction, which frees them unless it commits.
    fn own_copies(&self, copies: &[TreeId]) -> Result<()> {
        let mut state = self.shared.state.lock();
        let load = Some(state.loads);
        let trees = copies.iter().map(|copy| OwnTree { load, ..OwnTree::new(*copy) });
        if state.finished {
            // Another thread has rolled the transaction back.
            self.engine.reclaim_later(trees.flat_map(|own| own.pending_free()));
            return Err(over());
        }
        state.loads += 1;
        state.trees.created.extend(trees);
        Ok(())
    }

    /// Copies a tree of several pages into an empty tree. Returns the LSN from which the copy can be read.
    fn fill(&self, reader: &SnapshotReader, original: TreeId, copy: TreeId) -> Result<Lsn> {
        let mut sink = PageSink::of_tree(Arc::clone(&self.engine), self.shared.clone(), copy);
        let root = btree::copy_tree(reader, original, &mut sink, copy)?;
        sink.attach(&RedoOp::image_of(&root))
    }
}
