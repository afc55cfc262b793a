//! [`TreeAges`]: what a transaction knows about trees that may be younger than its statements.

use std::collections::BTreeMap;

use alluvium_base::store::{StatementId, YoungerRows};
use alluvium_storage::{Lsn, TreeId};

use crate::snapshot::Snapshot;

/// The ages of trees, and the declarations for the younger ones. All maps stay empty unless the transaction meets DDL.
#[derive(Default)]
pub(super) struct TreeAges {
    /// The statement that has created each of the transaction's own trees.
    creators: BTreeMap<TreeId, StatementId>,
    /// The latest statement in `creators`.
    last_creator: Option<StatementId>,
    /// The declarations by snapshot and tree. One that names an LSN keeps that LSN registered.
    pub(super) declared: BTreeMap<(Lsn, TreeId), (YoungerRows, Option<Snapshot>)>,
    /// Whether a tree is younger than a snapshot, as a replica has found it in the pages.
    pub(super) examined: BTreeMap<(Lsn, TreeId), bool>,
}

impl TreeAges {
    pub(super) fn note_creator(&mut self, tree: TreeId, creator: StatementId) {
        self.creators.insert(tree, creator);
        self.last_creator = self.last_creator.max(Some(creator));
    }

    /// Returns whether a statement after `id` has created any tree.
    #[inline]
    pub(super) fn has_creator_after(&self, id: StatementId) -> bool {
        self.last_creator > Some(id)
    }

    /// Returns whether a statement after `id` has created this tree.
    #[inline]
    pub(super) fn is_created_after(&self, tree: TreeId, id: StatementId) -> bool {
        self.has_creator_after(id) && self.creators.get(&tree).is_some_and(|creator| *creator > id)
    }
}
