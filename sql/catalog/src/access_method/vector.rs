//! The vector method, which `hnsw` and `ivfflat` both are. Its last column is the vector, and those before it are the *prefix*.
//!
//! No entry follows from a single row. The crate `alluvium-vector` keeps the tree, and `sql/executor/src/table/vector.rs` gives it the rows.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::extensions::indexes::bloom;
use alluvium_types::functions::extensions::vector::{self, Metric};
use alluvium_types::{BaseType, DataType, Datum};

use super::{AccessMethod, KeyColumn, Ranges};
use crate::{Index, IndexColumn, IndexMethod, OperatorClass, Table};

/// The default of the option `lists`.
const DEFAULT_LISTS: u32 = 100;

#[derive(Debug)]
pub(super) struct Vector;

impl AccessMethod for Vector {
    fn put_entries(
        &self,
        _: &[KeyColumn],
        _: &mut dyn Iterator<Item = &Datum>,
        _: &mut Vec<u8>,
        _: &mut dyn FnMut(&mut Vec<u8>) -> Result<()>,
    ) -> Result<()> {
        Err(no_entries())
    }

    fn row_key<'e>(&self, _: &[KeyColumn], _: &'e [u8]) -> Result<&'e [u8]> {
        Err(no_entries())
    }

    fn ranges(&self) -> Ranges {
        Ranges::Unsupported
    }

    fn approximates(&self, key: &KeyColumn, operator: Intrinsic, value: DataType) -> bool {
        let metric = key.class.and_then(|class| cell_metric(class, key.data_type));
        metric.is_some_and(|metric| operator == Intrinsic::VectorDistance(metric))
            && (value.base, value.array) == (key.data_type.base, false)
    }
}

fn no_entries() -> SqlError {
    SqlError::internal("a vector index has no entries of single rows")
}

/// Returns the distance metric of an operator class, if the cells of a vector index can estimate it. An index of any
/// other class stores nothing.
fn cell_metric(class: &OperatorClass, data_type: DataType) -> Option<Metric> {
    let is_estimated = |metric: &Metric| !matches!(metric, Metric::L1 | Metric::Jaccard);
    class.metric.filter(|metric| is_estimated(metric) && data_type.base != BaseType::Sparsevec)
}

impl IndexMethod {
    /// Returns whether the method is `hnsw` or `ivfflat`.
    pub fn is_vector(self) -> bool {
        matches!(self, Self::Hnsw | Self::Ivfflat)
    }

    /// Returns the extension that provides the access method.
    pub fn extension(self) -> Option<&'static str> {
        match self {
            Self::Bloom => Some(bloom::EXTENSION.name),
            _ => self.is_vector().then_some(vector::EXTENSION.name),
        }
    }
}

impl Index {
    /// Whether the column at a position precedes the vector of a vector index.
    pub fn is_prefix(&self, at: usize) -> bool {
        self.method.is_vector() && at + 1 < self.columns.len()
    }

    /// Returns the columns before the vector in a vector index, and all columns of any other index.
    pub fn columns_besides_vector(&self) -> &[IndexColumn] {
        &self.columns[..self.columns.len().saturating_sub(usize::from(self.method.is_vector()))]
    }

    /// Returns the distance metric and the number of dimensions of a vector index that stores clusters of vectors.
    pub fn cell_shape(&self, table: &Table) -> Option<(Metric, usize)> {
        let data_type = self.data_type(table, self.columns.last().filter(|_| self.method.is_vector())?);
        let metric = cell_metric(OperatorClass::of_column(self, table, self.columns.len() - 1)?, data_type)?;
        Some((metric, usize::try_from(data_type.modifier).ok()?))
    }

    /// The value of an option that has been checked to be a positive number.
    pub fn integer_option(&self, name: &str) -> Option<u32> {
        let value = self.options.iter().find_map(|option| option.strip_prefix(name)?.strip_prefix('='))?;
        value.trim().parse::<f64>().ok().map(|number| number.round() as u32)
    }

    /// The option `lists` of an `ivfflat` index.
    pub fn lists(&self) -> Option<u32> {
        (self.method == IndexMethod::Ivfflat).then(|| self.integer_option("lists").unwrap_or(DEFAULT_LISTS))
    }
}

impl Table {
    /// Returns the vector indexes whose pending rows are moved into cells by maintenance steps. An unfinished index is
    /// excluded, because its build owns it.
    pub fn stepped_indexes(&self) -> impl Iterator<Item = &Arc<Index>> {
        let has_cells = |index: &&Arc<Index>| index.valid && index.is_complete() && index.cell_shape(self).is_some();
        self.indexes.iter().filter(has_cells).filter(|_| !self.is_partitioned())
    }
}
