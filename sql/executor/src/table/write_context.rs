//! [`WriteContext`]: what every write to a table needs.

use alluvium_base::store::{Statement, Store};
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
