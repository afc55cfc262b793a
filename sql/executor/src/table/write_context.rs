//! [`WriteContext`]: what every write to a table needs.

use alluvium_base::error::Result;
use alluvium_base::store::{Statement, Store};
use alluvium_storage::TreeId;
use alluvium_types::functions::EvalContext;

use super::row_id::RowIds;

#[derive(Clone, Copy)]
pub struct WriteContext<'a> {
    /// The running transaction.
    pub statement: &'a Statement,
    pub store: &'a dyn Store,
    /// Row ids of the store.
    pub row_ids: &'a RowIds,
    /// For the text of values in errors.
    pub eval: &'a EvalContext,
}

impl WriteContext<'_> {
    /// Precedes a deletion from a tree whose keys come from [`RowIds`]. A counter that began afterwards could give out the deleted
    /// key, which older snapshots still show.
    #[inline]
    pub(super) fn prepare_deletion(&self, tree: Option<TreeId>) -> Result<()> {
        match tree {
            Some(tree) if !self.statement.is_own_tree(tree) => self.row_ids.counter(self.store, tree).map(drop),
            _ => Ok(()),
        }
    }
}
