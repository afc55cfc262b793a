//! The results of ANALYZE for a table, its columns and the expressions of its indexes.

use std::sync::Arc;

use alluvium_types::{BaseType, DataType, Datum};

use super::extended_statistics::ExtendedStatistics;
use crate::terms::{Term, TermClass};
use crate::{Catalog, Index, Oid, Table};

/// Table statistics from ANALYZE.
#[derive(Clone, Debug, Default)]
pub struct TableStatistics {
    /// The number of rows at the time of ANALYZE.
    pub rows: f64,
    /// Mean encoded row width, bytes.
    pub row_bytes: f64,
    /// The statistics of each column of the table.
    pub columns: Vec<ColumnStatistics>,
    /// The results for each statistics object that the table had at the time of ANALYZE.
    pub extended: Vec<ExtendedStatistics>,
    /// The OID of each of [`Catalog::analyzed_indexes`], with one entry for each of its expressions.
    pub indexes: Vec<(Oid, Vec<ColumnStatistics>)>,
    /// A fingerprint of the table contents that these statistics describe.
    pub fingerprint: Fingerprint,
    /// Whether the table has been truncated since. `pg_class` then shows no size, but the planner still uses the statistics.
    pub is_truncated: bool,
}

/// A fingerprint of a table's contents. A new primary, which has no counts of earlier writes, estimates from it how
/// much of the table has changed.
#[derive(Clone, Debug, Default)]
pub struct Fingerprint {
    /// The store's estimate of the rows. It is rough, but the same for an unchanged tree.
    pub estimated_rows: f64,
    /// The keys of a few random rows, each with a hash of its value.
    pub rows: Vec<(Vec<u8>, u32)>,
}

/// Column statistics from ANALYZE.
#[derive(Clone, Debug)]
pub struct ColumnStatistics {
    /// The column's type at the time of ANALYZE.
    pub data_type: DataType,
    /// Share of NULLs, 0 to 1.
    pub null_fraction: f64,
    /// Distinct values, estimated.
    pub distinct: f64,
    /// Mean width of the values that are not NULL, in bytes. `None` in the statistics that version 0.3.0 has stored.
    pub width_bytes: Option<u32>,
    /// Correlation between the order of the rows and that of their values, -1 to 1. `None` without two values that can be sorted.
    pub correlation: Option<f32>,
    /// Most common values with their share of all rows, most common first.
    pub common: Vec<(Datum, f64)>,
    /// Bounds of equally full buckets of the other values, ascending.
    pub histogram: Vec<Datum>,
    /// The statistics of the elements of arrays and documents.
    pub elements: Option<ElementStatistics>,
}

impl Default for ColumnStatistics {
    fn default() -> Self {
        Self {
            data_type: DataType::UNKNOWN,
            null_fraction: 0.0,
            distinct: 0.0,
            width_bytes: None,
            correlation: None,
            common: Vec::new(),
            histogram: Vec::new(),
            elements: None,
        }
    }
}

impl ColumnStatistics {
    /// Whether the entry describes its column. The default value only holds the place of a column whose statistics have been cleared, or
    /// have not been restored.
    pub fn is_known(&self) -> bool {
        !self.data_type.is_unknown()
    }

    /// The share of the rows that have neither NULL nor a common value. The histogram describes them.
    pub fn other_share(&self) -> f64 {
        (1.0 - self.null_fraction - self.common.iter().map(|(_, share)| share).sum::<f64>()).max(0.0)
    }

    /// The mean share of the rows that have one particular value that is not common.
    pub fn rare_share(&self) -> f64 {
        self.other_share() / (self.distinct - self.common.len() as f64).max(1.0)
    }

    /// Removes all sampled values, and keeps the counts.
    pub fn forget_values(&mut self) {
        self.common = Vec::new();
        self.histogram = Vec::new();
        self.elements = None;
    }
}

/// The frequencies of array elements, of lexemes, or of the values in `jsonb` documents with their paths. They are kept as the
/// terms of an inverted index. Shares are of the rows that are not NULL.
#[derive(Clone, Debug, Default)]
pub struct ElementStatistics {
    /// The most common terms with their shares, ascending by term.
    pub common: Vec<(Term, f64)>,
    /// The mean frequency of a term that is not among the most common ones.
    pub rare_share: f64,
    /// The share of the arrays that have a NULL element.
    pub null_share: f64,
}

impl ElementStatistics {
    /// Returns the term class that splits values of a type into elements, or `None` if the values have no elements.
    pub fn class_of(data_type: DataType) -> Option<TermClass> {
        match data_type.base {
            _ if data_type.array => Some(TermClass::Array),
            BaseType::Jsonb => Some(TermClass::JsonbPath),
            BaseType::Tsvector => Some(TermClass::Lexemes),
            _ => None,
        }
    }

    /// Returns the fraction of the column's values that contain `term`.
    pub fn share(&self, term: &[u8]) -> f64 {
        let found = self.common.binary_search_by(|(common, _)| common.as_slice().cmp(term));
        found.map_or(self.rare_share, |at| self.common[at].1)
    }
}

impl Catalog {
    /// The tables whose rows the statistics of a table describe: its partitions at all levels, or else itself.
    pub fn sampled_tables<'a>(&'a self, table: &'a Table) -> Vec<&'a Table> {
        if !table.is_partitioned() {
            return vec![table];
        }
        let descendants = self.descendants(table.oid).into_iter().map(|descendant| &**descendant);
        descendants.filter(|descendant| !descendant.is_partitioned()).collect()
    }

    /// Returns the indexes whose expressions ANALYZE evaluates. An index that omits rows is excluded, because its
    /// expressions could fail on those rows.
    pub fn analyzed_indexes<'a>(&'a self, table: &'a Table) -> impl Iterator<Item = &'a Arc<Index>> {
        table.indexes.iter().filter(move |index| {
            !index.expressions.is_empty() && index.predicate.is_none() && self.is_index_complete(table, index.oid)
        })
    }
}
