//! [`WriteContext`]: what every write to a table needs.

use alluvium_base::error::Result;
use alluvium_base::store::{Statement, Store};
use alluvium_storage::TreeId;
use alluvium_types::functions::EvalContext;

use super::row_id::RowIds;

#[derive(Clone, Copy)]
pub struct WriteContext<'a> {
    /// The running statement.
    pub statement: &'a Statement,
    pub store: &'a dyn Store,
    /// The allocator of row ids for tables without a primary key.
    pub row_ids: &'a RowIds,
    /// The context for formatting values in error messages.
    pub eval: &'a EvalContext,
}

impl WriteContext<'_> {
    /// Prepares a deletion from a tree whose keys come from [`RowIds`]. A counter initialized after the deletion could
    /// reuse the deleted key, which older snapshots still see.
    #[inline]
    pub(super) fn prepare_deletion(&self, tree: Option<TreeId>) -> Result<()> {
        match tree {
            Some(tree) if !self.statement.is_own_tree(tree) => self.row_ids.counter(self.store, tree).map(drop),
            _ => Ok(()),
        }
    }
}
