//! Searches of vector indexes. They are offered only below a top-N sort: see [`crate::paths::nearest`].

use alluvium_types::DataType;

use super::indexes::IndexInfo;
use super::matcher::Matcher;
use super::radius::implied_radius;
use super::ranges::RangeSearch;
use super::row_searches::KeySet;
use super::{AccessPath, Method, Request};
use crate::Planner;
use crate::conditions::Operand;
use crate::logical::scalar::Scalar;
use crate::paths::cost;
use crate::plan::{IndexRange, RowSearch, VectorSearch};

/// The cost of probing the cells (vector clusters) of a large vector index for one value of its leading columns.
const PROBE: f64 = 50.0;
/// The cost per row of a vector search that reads all cells (vector clusters) for one value of the index's leading
/// columns.
const POSTING: f64 = 1.5 * cost::ROW;
/// The largest filter selectivity at which a vector search reads the keys of the matching rows from another index.
const MAX_KEYS_SHARE: f64 = 0.25;
/// The maximum number of filter keys that are read from another index. Up to this number, the keys are expected to cost
/// less than the rows that fail the filter.
const MAX_KEYS: f64 = 200_000.0;

/// The search values for the columns that precede the vector column in a vector index.
struct Prefix {
    range: IndexRange<Scalar>,
    /// The positions of the predicates that supply the prefix values.
    used: Vec<usize>,
    /// The number of combinations of prefix values.
    count: f64,
}

impl Planner<'_> {
    /// A path for each vector index that has the demanded distance. `ranges` and `sets` are the searches of the other indexes.
    pub(super) fn vector_paths(
        &self,
        request: &Request<'_>,
        indexes: &[IndexInfo],
        ranges: &[Vec<RangeSearch>],
        sets: &[KeySet],
    ) -> Vec<AccessPath> {
        if !self.is_approximate {
            return Vec::new();
        }
        let mut filters: Vec<_> =
            sets.iter().filter(|set| !matches!(set.search, RowSearch::Tids(_))).cloned().collect();
        for (index, searches) in indexes.iter().zip(ranges) {
            filters.extend(searches.iter().filter(|own| own.is_narrowed).map(|own| KeySet::of_range(index, own)));
        }
        indexes.iter().filter_map(|index| self.vector_path(request, index, &filters)).collect()
    }

    fn vector_path(&self, request: &Request<'_>, index: &IndexInfo, filters: &[KeySet]) -> Option<AccessPath> {
        let Matcher { scan, predicates, table_rows, .. } = request.matcher;
        let (distance, ordering) =
            request.order.distance(index, |key, operator, value| index.method.approximates(key, operator, value))?;
        let prefix = self.prefix(request.matcher, index).filter(|_| index.has_rows_of(predicates))?;
        let condition = index.condition.iter().map(|condition| self.selectivity(condition));
        let share: f64 = prefix.used.iter().map(|at| self.selectivity(&predicates[*at])).chain(condition).product();
        let indexed = (table_rows * share).max(request.rows);
        let probes = (indexed * POSTING).min(prefix.count * PROBE) + prefix.count * cost::LOOKUP;

        let narrowing = filters.iter().filter(|set| {
            set.found <= MAX_KEYS.min(indexed * MAX_KEYS_SHARE) && !set.used.iter().all(|at| prefix.used.contains(at))
        });
        let keys = narrowing.min_by(|a, b| a.found.total_cmp(&b.found));
        let row = self.lookup_cost(&scan.table) + request.row_cost(&[]);
        let (startup, fetched) = match keys {
            // The scan reads few keys like any other plan would, but only the scan can change its mind when they are many.
            Some(set) => ((set.total_cost + probes).min(set.found * cost::ROW), set.found),
            None => (probes, indexed),
        };
        let end = request.matcher.end(Operand::of(distance), false).and_then(|mut end| end.values.pop());
        let radius = end.filter(|radius| radius.data_type().same_type(DataType::FLOAT8));
        let radius = radius.or_else(|| implied_radius(request.matcher, distance, &self.context.eval));
        let search = VectorSearch { ordering, prefix: prefix.range, radius, keys: keys.map(|set| set.search.clone()) };
        let method = Method::Vector { index: index.index.clone()?, search: Box::new(search) };
        let path = request.path(method, startup, startup + fetched * row);
        Some(AccessPath { sorted_keys: 1, ..path })
    }

    /// Returns the values for the index columns before the vector. Returns `None` unless the predicates give each such
    /// column a value or a list.
    fn prefix(&self, matcher: Matcher<'_>, index: &IndexInfo) -> Option<Prefix> {
        let mut leading = Vec::new();
        let mut used = Vec::new();
        let mut count = 1.0;
        let keys: Vec<_> = index.keys[..index.width - 1].iter().map(|key| key.operand()).collect();
        while let Some(key) = keys.get(leading.len()) {
            if let Some((predicate, value)) = matcher.single(*key) {
                leading.push(value);
                used.push(predicate);
            } else {
                let list = self.key_list(matcher, &keys[leading.len()..])?;
                leading.extend(list.values);
                used.push(list.predicate);
                count *= list.count;
            }
        }
        Some(Prefix { range: IndexRange { leading, bounds: Vec::new() }, used, count })
    }
}
