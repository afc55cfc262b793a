//! The columns of a copy, and the refusal of what has no columnar form.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Table;

use crate::columns::id::{ColumnId, ColumnType};
use crate::copies::cache::ColumnCache;

/// The columns of a table's columnar copy, and where they are kept. All copies derived from one scan of the table share
/// it.
pub(crate) struct Layout {
    /// The columns in ascending order.
    pub(crate) columns: Vec<ColumnId>,
    pub(crate) types: Vec<ColumnType>,
    pub(crate) cache: Arc<ColumnCache>,
}

impl Layout {
    /// Creates the layout for some columns of a table. Fails if a column has been dropped, or its type has no columnar
    /// form.
    pub(crate) fn new(table: &Table, columns: Vec<ColumnId>, cache: &Arc<ColumnCache>) -> Result<Layout> {
        let types: Option<Vec<ColumnType>> = columns.iter().map(|column| column.type_in(table)).collect();
        let types = types.ok_or_else(|| refused("a column's type has no columnar representation"))?;
        Ok(Layout { columns, types, cache: cache.clone() })
    }

    /// Returns the position of a column in the layout. Panics if the layout has no such column.
    pub(crate) fn place(&self, column: &ColumnId) -> usize {
        self.columns.binary_search(column).expect("the copy was chosen for this column")
    }

    /// Returns whether the layout has these columns, and all of its columns have the same types as in the table.
    pub(crate) fn has(&self, table: &Table, columns: &[ColumnId]) -> bool {
        columns.iter().all(|column| self.columns.contains(column))
            && self.columns.iter().zip(&self.types).all(|(column, of)| column.type_in(table).as_ref() == Some(of))
    }
}

/// Returns an error that makes a statement fall back to the row engine.
pub(crate) fn refused(reason: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, reason)
}
