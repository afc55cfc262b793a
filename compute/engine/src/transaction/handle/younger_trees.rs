//! The LSN at which a statement reads a tree, and the refusal of trees that are younger than the statement.

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::{JoinedSnapshot, StatementId, YoungerRows, YoungerTrees};
use alluvium_storage::btree::PageReader;
use alluvium_storage::page::meta::{CATALOG_TREE, META_PAGE, PENDING_FREES_TREE};
use alluvium_storage::page::pending_frees::PendingFree;
use alluvium_storage::{Lsn, TreeId};

use super::{EngineTransaction, State};
use crate::cache::SnapshotReader;
use crate::transaction::read;

impl EngineTransaction {
    /// Does what a read needs before [`Self::base_of`], and what may wait. The state must not be locked.
    #[inline]
    pub(super) fn prepare_read(&self, id: StatementId, tree: TreeId) -> Result<()> {
        self.settle()?;
        if self.engine.standby.is_some() && !tree.is_temporary() && tree != CATALOG_TREE {
            self.examine_age(id, tree)?;
        }
        Ok(())
    }

    /// Finds out whether a tree is younger than a statement on a replica, which is not told which trees a commit attaches.
    fn examine_age(&self, id: StatementId, tree: TreeId) -> Result<()> {
        let state = self.shared.state.lock();
        let at = state.statements.get(id)?.snapshot;
        if self.engine.sequencer.schema_version() <= at.0 || state.ages.examined.contains_key(&(at, tree)) {
            return Ok(());
        }
        drop(state);
        let cache = &self.engine.cache;
        let is_listed =
            |row: PendingFree| read::get_at(cache, PENDING_FREES_TREE, &row.key(), at).map(|row| row.is_some());
        // A root gets a page number that has never been used, and is listed among the pending frees until its tree is attached.
        let first_unused = SnapshotReader::new(cache.clone(), at).page(META_PAGE)?.next_page();
        let is_younger = tree.0 >= first_unused
            || is_listed(PendingFree::Run { first: tree.0, pages: 1 })?
            || is_listed(PendingFree::Dropped { tree })?;
        self.shared.state.lock().ages.examined.insert((at, tree), is_younger);
        Ok(())
    }

    /// Returns whether a tree is younger than the statement `id`, whose snapshot is `at`.
    #[inline]
    fn is_younger(&self, state: &State, id: StatementId, at: Lsn, tree: TreeId) -> bool {
        self.engine.sequencer.attached_after(tree, at)
            || state.ages.is_created_after(tree, id)
            || state.ages.examined.get(&(at, tree)) == Some(&true)
    }

    /// The LSN at which a statement reads the pages of a tree; `None` where it sees none. Fails with XX000 for a younger tree
    /// without a declaration.
    #[inline]
    pub(super) fn base_of(&self, state: &State, id: StatementId, tree: TreeId) -> Result<Option<Lsn>> {
        let at = state.statements.get(id)?.snapshot;
        let declared = state.ages.declared.get(&(at, tree));
        // This holds for an older tree too, because a rewritten table may have kept its tree of long values.
        if let Some((YoungerRows::AsOf(later), _)) = declared {
            return Ok(Some(*later));
        }
        if self.is_younger(state, id, at, tree) {
            return if declared.is_some() { Ok(None) } else { Err(undeclared(tree, at)) };
        }
        Ok(match state.trees.own(tree) {
            Some(own) => own.loaded.filter(|_| own.loaded_at < id.0),
            None => Some(at),
        })
    }

    /// The LSN at which pages of a tree are read ahead. A younger tree is skipped: writers read ahead in all indexes that they
    /// maintain, and no answer depends on it.
    pub(super) fn read_ahead_base_of(&self, id: StatementId, tree: TreeId) -> Result<Option<Lsn>> {
        let state = self.shared.state.lock();
        let at = state.statements.get(id)?.snapshot;
        if self.is_younger(&state, id, at, tree) { Ok(None) } else { self.base_of(&state, id, tree) }
    }
}

#[cold]
fn undeclared(tree: TreeId, at: Lsn) -> SqlError {
    SqlError::internal(format!("B-tree {tree} is younger than the statement that reads it at {at}"))
}

impl YoungerTrees for EngineTransaction {
    fn declare_younger(&self, snapshot: Lsn, tree: TreeId, rows: YoungerRows) -> YoungerRows {
        let declaration = || match rows {
            YoungerRows::None => (rows, None),
            YoungerRows::AsOf(later) => (rows, Some(self.engine.snapshots.register(later))),
        };
        self.shared.state.lock().ages.declared.entry((snapshot, tree)).or_insert_with(declaration).0
    }

    fn predates(&self, id: StatementId, tree: TreeId) -> Result<bool> {
        self.prepare_read(id, tree)?;
        let state = self.shared.state.lock();
        Ok(self.is_younger(&state, id, state.statements.get(id)?.snapshot, tree))
    }

    fn assume_empty_if_younger(&self, id: StatementId, tree: TreeId) -> Result<()> {
        if self.predates(id, tree)? {
            let snapshot = self.shared.state.lock().statements.get(id)?.snapshot;
            self.declare_younger(snapshot, tree, YoungerRows::None);
        }
        Ok(())
    }

    fn join_snapshot(&self, id: StatementId) -> Result<JoinedSnapshot> {
        self.settle()?;
        let state = &mut *self.shared.state.lock();
        // The plan is fitted to this snapshot, so a change of the catalog since its planning does no harm.
        self.leave_catalog_latch(state);
        let lsn = state.statements.get(id)?.snapshot;
        Ok(JoinedSnapshot { statement: id, lsn, has_later_trees: state.ages.has_creator_after(id) })
    }
}
