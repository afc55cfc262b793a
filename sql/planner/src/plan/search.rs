//! Searches of indexes in plans. `V` is the form of their values: bound, lowered or compiled expressions.
//!
//! The values read no input row: literals, parameters, outer columns, subqueries that are run once, and calls of them. In a
//! [`Node::IndexJoin`] they read the left row. A NULL finds nothing.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::access_method::IndexCondition;
use alluvium_catalog::{Index, Table};

use super::{Expr, Node, Restriction, ScanOutput};

/// Ranges of the entries of an index or the primary key, over its [`Table::entry_columns`]. They are read in key order. Each value is
/// of a type that [`alluvium_types::search_fit`] allows for its column.
#[derive(Clone, Debug)]
pub struct IndexRange<V = Expr> {
    /// The values of the leading columns. There is one range for each combination.
    pub leading: Vec<KeyMatch<V>>,
    /// The bounds, in the order of their columns. An entry is read only if it is within all of them.
    pub bounds: Vec<KeyBound<V>>,
}

/// A bound on the entries of an ordered index.
#[derive(Clone, Debug)]
pub struct KeyBound<V = Expr> {
    /// The position of a leading column, or of the column after them. A search for a single unique key has no bounds.
    pub column: usize,
    pub limit: KeyLimit<V>,
}

/// The values that a bound allows.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum KeyLimit<V = Expr> {
    Lower(RangeEnd<V>),
    Upper(RangeEnd<V>),
    /// A set of values, which may have several intervals and NULL.
    Within(Restriction<V>),
}

/// The values that a search takes for one column.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum KeyMatch<V = Expr> {
    Equal(V),
    /// `IS NULL`
    Null,
    /// `IN (…)`
    List(Vec<V>),
    /// The values for a later column of `(a, b) IN (…)`. Each value is paired with the value at the same position in
    /// the previous column's list.
    Paired(Vec<V>),
    /// `= ANY (array)`
    Array(V),
    /// A skip scan, which visits each value that the index contains within the bounds of the column.
    Skip,
}

/// One bound of a range. Several values are compared with the same number of columns as a row, as in `(a, b) > (1, 2)`.
/// A bound without values excludes only NULL.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct RangeEnd<V = Expr> {
    pub values: Vec<V>,
    pub included: bool,
}

/// A search that returns row keys. It may return false positives, unless it searches only by `ctid` values.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum RowSearch<V = Expr> {
    /// Ranges of an index, or of the primary key if `index` is `None`.
    Range { index: Option<Arc<Index>>, range: IndexRange<V> },
    /// Conditions that the index's access method answers. All must hold.
    Conditions { index: Arc<Index>, conditions: Vec<IndexCondition<V>> },
    /// One condition for the index's access method. It must hold for at least one value of a list or an array.
    Listed { index: Arc<Index>, condition: IndexCondition<KeyMatch<V>> },
    /// Values of `ctid`.
    Tids(KeyMatch<V>),
    /// A range of `ctid` values, without leading values. It is never part of another search.
    TidRange(IndexRange<V>),
    /// The blocks that TABLESAMPLE SYSTEM chooses. It is never part of another search.
    Sample(super::Sample<V>),
    /// The intersection of several searches. A search after the first is abandoned if it must sort more than
    /// `most_keys` keys.
    All { parts: Vec<RowSearch<V>>, most_keys: usize },
    /// The union of the rows that the searches find.
    Any(Vec<RowSearch<V>>),
}

/// A search of a vector index.
#[derive(Clone, Debug)]
pub struct VectorSearch<V = Expr> {
    /// The distance, whose value is the query vector.
    pub ordering: IndexCondition<V>,
    /// The values of all index columns before the vector. The range skips no column and has no bounds.
    pub prefix: IndexRange<V>,
    /// The maximum distance that the filter allows, as a `float8`.
    pub radius: Option<V>,
    /// A search of other indexes that gives at least the rows which pass the filter.
    pub keys: Option<RowSearch<V>>,
}

impl<V> VectorSearch<V> {
    /// Returns a copy of the search with each value converted by `map`.
    pub(crate) fn try_map<W>(&self, map: &mut Map<'_, V, W>) -> Result<VectorSearch<W>> {
        let column = self.ordering.column;
        Ok(VectorSearch {
            ordering: self.ordering.try_map(|value| map(column, value))?,
            prefix: self.prefix.try_map(map)?,
            radius: self.radius.as_ref().map(|radius| map(column, radius)).transpose()?,
            keys: self.keys.as_ref().map(|keys| keys.try_map(map)).transpose()?,
        })
    }

    /// Visits the values of the search.
    pub fn for_each_value<'a>(&'a self, visit: &mut dyn FnMut(&'a V)) {
        visit(&self.ordering.value);
        self.prefix.for_each_value(visit);
        self.radius.iter().for_each(&mut *visit);
        self.keys.iter().for_each(|keys| keys.for_each_value(visit));
    }
}

impl Node {
    /// The table, the output and the filter of a node that reads a table itself.
    pub fn table_scan(&self) -> Option<(&Arc<Table>, &ScanOutput, Option<&Expr>)> {
        match self {
            Node::SeqScan { table, output, filter }
            | Node::IndexScan { table, output, filter, .. }
            | Node::KeyScan { table, output, filter, .. }
            | Node::NearestScan { table, output, filter, .. }
            | Node::VectorScan { table, output, filter, .. }
            | Node::IndexJoin { table, output, filter, .. } => Some((table, output, filter.as_ref())),
            _ => None,
        }
    }
}

/// Converts a value, given the position of its column.
type Map<'a, V, W> = dyn FnMut(usize, &V) -> Result<W> + 'a;

impl<V> KeyBound<V> {
    fn try_map<W>(&self, map: &mut Map<'_, V, W>) -> Result<KeyBound<W>> {
        let column = self.column;
        let mut map_end = |end: &RangeEnd<V>| -> Result<RangeEnd<W>> {
            let values = end.values.iter().enumerate().map(|(at, value)| map(column + at, value));
            Ok(RangeEnd { values: values.collect::<Result<_>>()?, included: end.included })
        };
        let limit = match &self.limit {
            KeyLimit::Lower(end) => KeyLimit::Lower(map_end(end)?),
            KeyLimit::Upper(end) => KeyLimit::Upper(map_end(end)?),
            KeyLimit::Within(set) => KeyLimit::Within(set.try_map(&mut |test| map(column, &test.argument))?),
        };
        Ok(KeyBound { column, limit })
    }
}

impl<V> IndexRange<V> {
    /// Returns a copy of the range with each value converted by `map`, which also receives the position of the value's
    /// column.
    pub fn try_map<W>(&self, map: &mut Map<'_, V, W>) -> Result<IndexRange<W>> {
        let leading = self.leading.iter().enumerate().map(|(at, values)| values.try_map(at, map));
        let leading = leading.collect::<Result<_>>()?;
        Ok(IndexRange { leading, bounds: self.bounds.iter().map(|bound| bound.try_map(map)).collect::<Result<_>>()? })
    }

    /// Visits the values of the range.
    pub fn for_each_value<'a>(&'a self, visit: &mut dyn FnMut(&'a V)) {
        self.leading.iter().for_each(|values| values.for_each_value(visit));
        for bound in &self.bounds {
            match &bound.limit {
                KeyLimit::Lower(end) | KeyLimit::Upper(end) => end.values.iter().for_each(&mut *visit),
                KeyLimit::Within(set) => set.for_each_test(&mut |test| visit(&test.argument)),
            }
        }
    }

    /// Returns whether the range has any bound.
    pub fn has_ends(&self) -> bool {
        !self.bounds.is_empty()
    }

    /// Returns whether each leading column has a single value, so that none has a list or is skipped.
    pub fn is_single(&self) -> bool {
        self.leading.iter().all(|values| matches!(values, KeyMatch::Equal(_) | KeyMatch::Null))
    }

    /// Returns whether each range is a complete key of a unique index, or of the primary key if `index` is `None`.
    pub fn names_unique_keys(&self, table: &Table, index: Option<&Index>) -> bool {
        crate::proofs::keys::unique_width(table, index) == Some(self.leading.len())
            && !self.leading.iter().any(|values| matches!(values, KeyMatch::Null | KeyMatch::Skip))
    }
}

impl<V> KeyMatch<V> {
    /// Returns a copy with each value converted by `map`. `column` is passed on to `map`.
    pub fn try_map<W>(&self, column: usize, map: &mut Map<'_, V, W>) -> Result<KeyMatch<W>> {
        Ok(match self {
            Self::Equal(value) => KeyMatch::Equal(map(column, value)?),
            Self::Null => KeyMatch::Null,
            Self::List(list) => KeyMatch::List(list.iter().map(|value| map(column, value)).collect::<Result<_>>()?),
            Self::Paired(list) => KeyMatch::Paired(list.iter().map(|value| map(column, value)).collect::<Result<_>>()?),
            Self::Array(array) => KeyMatch::Array(map(column, array)?),
            Self::Skip => KeyMatch::Skip,
        })
    }

    fn for_each_value<'a>(&'a self, visit: &mut dyn FnMut(&'a V)) {
        match self {
            Self::Null | Self::Skip => {}
            Self::Equal(value) | Self::Array(value) => visit(value),
            Self::List(list) | Self::Paired(list) => list.iter().for_each(visit),
        }
    }
}

impl<V> RowSearch<V> {
    /// Returns a copy of the search with each value converted by `map`.
    pub(crate) fn try_map<W>(&self, map: &mut Map<'_, V, W>) -> Result<RowSearch<W>> {
        Ok(match self {
            Self::Range { index, range } => RowSearch::Range { index: index.clone(), range: range.try_map(map)? },
            Self::Conditions { index, conditions } => {
                let conditions = conditions.iter().map(|own| own.try_map(|value| map(own.column, value)));
                RowSearch::Conditions { index: index.clone(), conditions: conditions.collect::<Result<_>>()? }
            }
            Self::Listed { index, condition } => {
                let condition = condition.try_map(|values| values.try_map(condition.column, map))?;
                RowSearch::Listed { index: index.clone(), condition }
            }
            Self::Tids(tids) => RowSearch::Tids(tids.try_map(0, map)?),
            Self::Sample(sample) => RowSearch::Sample(sample.try_map(|value| map(0, value))?),
            Self::TidRange(range) => RowSearch::TidRange(range.try_map(map)?),
            Self::All { parts, most_keys } => {
                let parts = parts.iter().map(|part| part.try_map(map)).collect::<Result<_>>()?;
                RowSearch::All { parts, most_keys: *most_keys }
            }
            Self::Any(parts) => RowSearch::Any(parts.iter().map(|part| part.try_map(map)).collect::<Result<_>>()?),
        })
    }

    /// Visits the values of the search.
    pub fn for_each_value<'a>(&'a self, visit: &mut dyn FnMut(&'a V)) {
        match self {
            Self::Range { range, .. } | Self::TidRange(range) => range.for_each_value(visit),
            Self::Conditions { conditions, .. } => conditions.iter().for_each(|condition| visit(&condition.value)),
            Self::Listed { condition, .. } => condition.value.for_each_value(visit),
            Self::Sample(sample) => [&sample.percent, &sample.seed].into_iter().for_each(visit),
            Self::Tids(tids) => tids.for_each_value(visit),
            Self::All { parts, .. } | Self::Any(parts) => parts.iter().for_each(|part| part.for_each_value(visit)),
        }
    }
}
