//! Columns of a copy: those of its table, and the paths into its `jsonb` columns that queries ask for.

use alluvium_catalog::Table;
use alluvium_types::DataType;
use alluvium_types::codec::Shape;
use alluvium_types::functions::DocumentPath;
use serde::{Deserialize, Serialize};

use crate::columns::values::arrow_type;

/// A column of a columnar copy: a column of the table, or a path into one of its `jsonb` columns. A column sorts right
/// before its paths.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ColumnId {
    /// Position in the table.
    pub(crate) position: usize,
    pub(crate) path: Option<DocumentPath>,
}

/// The type information needed to interpret a column's values. ALTER TABLE and ALTER TYPE can change it without
/// changing any row.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ColumnType {
    pub(crate) data_type: DataType,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    shape: Option<Shape>,
}

impl From<usize> for ColumnId {
    fn from(position: usize) -> ColumnId {
        ColumnId { position, path: None }
    }
}

impl From<DataType> for ColumnType {
    fn from(data_type: DataType) -> ColumnType {
        ColumnType { data_type, shape: None }
    }
}

impl ColumnId {
    /// Returns the column's type in a table, or `None` if the table has no such column or the type is a pseudo-type.
    pub(crate) fn type_in(&self, table: &Table) -> Option<ColumnType> {
        let column = table.columns.get(self.position).filter(|column| !column.dropped)?;
        let data_type = column.data_type.beneath();
        match &self.path {
            None => arrow_type(data_type).map(|_| ColumnType { data_type, shape: column.shape.as_deref().cloned() }),
            Some(path) => (data_type == DataType::JSONB).then(|| path.data_type().into()),
        }
    }
}
