//! Access paths: the ways to read one table under some predicates, each with its order and its costs.
//!
//! | module | finds |
//! |---|---|
//! | [`indexes`] | the keys of every index, the primary key included, as expressions |
//! | [`matcher`] | the conditions that predicates put on one such key |
//! | [`bounds`] | the ranges and sets of values that they allow for it |
//! | [`ranges`] | ranges of one index: equalities, lists, skipped columns and bounds |
//! | [`row_searches`] | sets of row keys: by operators, by `ctid`, and from several indexes |
//! | [`order`] | the order that an index gives, by its keys or by a distance |
//! | [`group_order`] | the collation in which an index brings equal texts together |
//! | [`sample`] | the blocks of TABLESAMPLE SYSTEM |
//! | [`vector`] | searches of vector indexes |
//! | [`candidates`] | the indexes that a scan lacks, for the index advisor |
//! | [`create`] | the plan of the path that was chosen |

mod bounds;
mod candidates;
mod create;
mod group_order;
mod indexes;
mod matcher;
mod order;
mod radius;
mod ranges;
mod row_searches;
mod sample;
mod vector;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::Index;
use alluvium_catalog::access_method::{IndexCondition, SearchWork};
use alluvium_types::BaseType;
use alluvium_types::functions::Volatility;

use self::indexes::IndexInfo;
use self::matcher::Matcher;
pub(crate) use self::matcher::is_search_value;
use self::order::WantedOrder;
use self::ranges::RangeSearch;
use self::row_searches::KeySet;
use super::cost;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::Demand;
use crate::plan::{IndexRange, RowSearch, VectorSearch};

/// Bytes that a column takes in an index, as a guess.
const ENTRY_BYTES: f64 = 16.0;

/// The cost of taking a row's key from an index entry.
const ENTRY: f64 = cost::ROW / 2.0;

/// The fraction of non-matching rows that a sequential scan is assumed to read before its first match.
const SKIPPED_SHARE: f64 = 0.002;

/// A way to read a table.
#[derive(Clone, Debug)]
pub(crate) struct AccessPath {
    /// The estimated number of rows after all predicates. It is the same for all paths that one call generates.
    pub rows: f64,
    pub startup_cost: f64,
    /// The cost of all rows, without a sort.
    pub total_cost: f64,
    /// The number of leading keys of the requested order that the path delivers. Keys that an equality fixes are
    /// included.
    pub sorted_keys: usize,
    /// The columns of other relations that the path's index conditions read.
    pub searched_by: ColumnSet,
    /// Whether index conditions or a partial index restrict the path, so that it does not scan a whole table or index.
    pub is_search: bool,
    method: Method,
    /// Positions of the predicates that need no test on the rows.
    decided: Vec<usize>,
    /// The position of the predicate that the path searches for, if that is one text search.
    text_search: Option<usize>,
}

#[derive(Clone, Debug)]
enum Method {
    Sequential,
    Range {
        index: Option<Arc<Index>>,
        range: IndexRange<Scalar>,
        backward: bool,
        /// The columns that can be read from the index alone, or `None` if an index-only scan is not possible.
        held: Option<ColumnSet>,
    },
    Keys(RowSearch<Scalar>),
    Nearest {
        index: Arc<Index>,
        ordering: IndexCondition<Scalar>,
        distance: Scalar,
    },
    Vector {
        index: Arc<Index>,
        search: Box<VectorSearch<Scalar>>,
    },
}

impl AccessPath {
    pub fn is_vector_scan(&self) -> bool {
        matches!(self.method, Method::Vector { .. })
    }

    /// Returns whether [`Planner::create_index_join`] accepts this path.
    pub fn supports_index_join(&self) -> bool {
        self.is_search && matches!(self.method, Method::Range { backward: false, .. })
    }
}

/// The inputs shared by all access paths generated for one table scan.
struct Request<'a> {
    matcher: Matcher<'a>,
    columns: &'a [ColumnId],
    order: WantedOrder<'a>,
    rows: f64,
}

impl Request<'_> {
    /// A path that passes over all rows, in no order, and tests all predicates.
    fn path(&self, method: Method, startup_cost: f64, total_cost: f64) -> AccessPath {
        let mut searched_by = ColumnSet::default();
        let mut add = |value: &Scalar| add_free_columns(value, &mut searched_by);
        match &method {
            Method::Sequential => {}
            Method::Range { range, .. } => range.for_each_value(&mut add),
            Method::Keys(search) => search.for_each_value(&mut add),
            Method::Nearest { ordering, .. } => add(&ordering.value),
            Method::Vector { search, .. } => search.for_each_value(&mut add),
        }
        let rows = self.rows;
        let sorted_keys = self.order.constant_keys();
        let decided = Vec::new();
        AccessPath {
            rows,
            startup_cost,
            total_cost,
            sorted_keys,
            searched_by,
            is_search: false,
            method,
            decided,
            text_search: None,
        }
    }

    /// Returns the cost of processing one row, including the predicates that the index search does not enforce.
    /// `decided` lists the enforced ones.
    fn row_cost(&self, decided: &[usize]) -> f64 {
        cost::ROW + cost::OPERATOR * undecided(self.matcher.predicates, decided).count() as f64
    }
}

impl Planner<'_> {
    /// Returns the reasonable access paths for a table, excluding its descendants. There is always at least one path.
    /// If a unique key is fully specified, its lookup is the only path. No expression is lowered.
    pub(crate) fn access_paths(
        &mut self,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<AccessPath>> {
        let own = ColumnSet::output_of_scan(scan);
        let table_rows = self.table_rows(&scan.table);
        let matcher = Matcher { scan, predicates, own: &own, table_rows };
        let order = WantedOrder::new(matcher, if self.scans.index { demand.order } else { &[] });
        let mut request = Request { matcher, columns: demand.columns, order, rows: 1.0 };
        if let Some(sample) = &scan.sample {
            return Ok(vec![self.sample_path(&request, sample)]);
        }
        let mut indexes = Vec::new();
        let mut ranges = Vec::new();
        let may_seek_ctid = self.reads_ctid && predicates.iter().any(|predicate| has_outer_tid(predicate, &own));
        for index in self.indexes(scan) {
            alluvium_base::supervision::poll()?;
            // The comparison of a `ctid` with a stored unknown alias must fail. A search would pass over the alias instead.
            if may_seek_ctid && index.searchable_keys().iter().any(|key| is_tid(&key.expr)) {
                continue;
            }
            if index.is_idle_order_index(predicates.iter().chain(demand.order.iter().map(|key| &key.expr))) {
                continue;
            }
            let mut searches = self.range_searches(matcher, &index);
            if let Some(search) = searches.pop_if(|search| search.is_unique && search.range.is_single()) {
                let path = self.range_path(&request, &index, search);
                return Ok(vec![AccessPath { sorted_keys: demand.order.len(), ..path }]);
            }
            indexes.push(index);
            ranges.push(searches);
        }
        if let Some(found) = self.what_if.and_then(|what_if| what_if.candidates.as_ref()) {
            self.propose(matcher, demand.order, found)?;
        }
        let sets = self.key_sets(matcher, &indexes, &ranges)?;
        let by_key = ranges.iter().flatten().filter(|search| search.is_unique).map(|search| search.found);
        let by_tid = sets.iter().filter(|set| matches!(set.search, RowSearch::Tids(_))).map(|set| set.found);
        request.rows = by_key.chain(by_tid).fold(table_rows * self.selectivity_of_all(predicates), f64::min).max(1.0);

        let table_order = request.order.of_table(&indexes);
        let mut paths = self.vector_paths(&request, &indexes, &ranges, &sets);
        for (index, searches) in indexes.iter().zip(ranges) {
            let useful =
                searches.into_iter().filter(|search| search.is_narrowed || self.is_useful_pass(&request, index));
            paths.extend(useful.map(|search| self.range_path(&request, index, search)));
            paths.extend(self.nearest_scan_path(&request, index));
        }
        paths.extend(sets.into_iter().map(|set| self.key_set_path(&request, set, table_order)));
        if self.scans.sequential || paths.is_empty() {
            let total = self.pages_cost(&scan.table)
                + table_rows * (request.row_cost(&[]) + self.saved_calls_cost(predicates, &paths));
            // The rows that a search finds at once may lie together, far into the table.
            let skipped = total * (1.0 - request.rows / table_rows) * SKIPPED_SHARE;
            let startup = if paths.iter().any(|path| path.is_search) { cost::LOOKUP + skipped } else { 0.0 };
            let path = request.path(Method::Sequential, startup, total);
            // A range of `ctid` has the same cost, because a single block holds all rows.
            let (method, sorted_keys) = match self.tid_range(matcher) {
                Some(search) if scan.table.may_have_long_keys() => (Method::Keys(search), path.sorted_keys),
                Some(search) => (Method::Keys(search), table_order),
                None => (Method::Sequential, table_order),
            };
            paths.insert(0, AccessPath { method, sorted_keys, ..path });
        }
        Ok(paths)
    }

    /// Returns the cost, for each row of a sequential scan, of the users' functions that one of `searches` calls only once.
    fn saved_calls_cost(&self, predicates: &[Scalar], searches: &[AccessPath]) -> f64 {
        let is_shared = |part: &Scalar| self.shared_values.iter().any(|(value, _)| value.same(part));
        let is_call = |part: &Scalar| matches!(part, Scalar::Call { function, .. } if function.volatility() == Volatility::Stable && !function.is_builtin());
        let decided =
            predicates.iter().enumerate().filter(|(at, _)| searches.iter().any(|path| path.decided.contains(at)));
        let repeated = decided.filter(|(_, predicate)| predicate.any(&is_call) && !predicate.any(&is_shared));
        repeated.map(|(_, predicate)| predicate.cost() * cost::OPERATOR).sum()
    }

    /// Returns whether a full index scan has an advantage over a sequential scan, in order or in size.
    fn is_useful_pass(&self, request: &Request<'_>, index: &IndexInfo) -> bool {
        let (sorted_keys, backward) = request.order.of_index(index);
        if sorted_keys > request.order.constant_keys() {
            return index.index.is_some() || backward || !self.scans.sequential;
        }
        // Only if the index was declared for these columns: every index has the primary key, and the rows would lose its order.
        let declared = index.held(request.matcher.scan, index.width).filter(|_| self.scans.index_only);
        // A range of `ctid` has the cost of the whole table, but may read none of it.
        declared.is_some_and(|held| covers(&held, request, &[])) && self.tid_range(request.matcher).is_none()
    }

    fn range_path(&self, request: &Request<'_>, index: &IndexInfo, search: RangeSearch) -> AccessPath {
        let scan = request.matcher.scan;
        let held = index.held(scan, index.keys.len()).filter(|_| self.scans.index_only);
        let fetch = match &index.index {
            None => 0.0,
            Some(own) if held.as_ref().is_some_and(|held| covers(held, request, &search.decided)) => {
                ENTRY_BYTES * (index.width + own.include.len()) as f64 / cost::PAGE_BYTES
            }
            // The entries of one value are in the order of the table.
            Some(_) if search.range.leading.len() >= index.width => self.fetch_cost(&scan.table, search.found),
            Some(_) => self.fetch_cost(&scan.table, 1.0),
        };
        let total = search.cost + search.found * (fetch + request.row_cost(&search.decided));
        let (sorted_keys, backward) = request.order.of_index(index);
        let backward = backward && !(search.is_unique && search.range.is_single());
        let method = Method::Range { index: index.index.clone(), range: search.range, backward, held };
        let path = request.path(method, cost::LOOKUP, total);
        AccessPath { sorted_keys, is_search: search.is_narrowed, decided: search.decided, ..path }
    }

    /// Builds a path that fetches the rows of a key set. `table_order` is the number of requested sort keys that
    /// primary key order satisfies.
    fn key_set_path(&self, request: &Request<'_>, set: KeySet, table_order: usize) -> AccessPath {
        let table = &request.matcher.scan.table;
        let total = set.total_cost + set.found * (self.fetch_cost(table, set.found) + request.row_cost(&set.decided));
        let text_search = set.text_search();
        let path = request.path(Method::Keys(set.search), set.startup_cost, total);
        let sorted_keys = if table.may_have_long_keys() { path.sorted_keys } else { table_order };
        AccessPath { sorted_keys, is_search: true, decided: set.decided, text_search, ..path }
    }

    fn nearest_scan_path(&self, request: &Request<'_>, index: &IndexInfo) -> Option<AccessPath> {
        let Matcher { scan, predicates, table_rows, .. } = request.matcher;
        let (distance, ordering) =
            request.order.distance(index, |key, operator, value| index.method.orders_by(key, operator, value))?;
        // The scan tests some rows twice.
        if !index.has_rows_of(predicates) || predicates.iter().any(Scalar::is_volatile) {
            return None;
        }
        let startup = work_cost(index.method.nearest_work(&index.keys[ordering.column].column, table_rows));
        let total = startup + table_rows * (self.lookup_cost(&scan.table) + request.row_cost(&[]));
        let method = Method::Nearest { index: index.index.clone()?, ordering, distance: distance.clone() };
        Some(AccessPath { sorted_keys: request.order.constant_keys() + 1, ..request.path(method, startup, total) })
    }
}

/// Returns whether an expression is a tid or an array of them.
fn is_tid(scalar: &Scalar) -> bool {
    scalar.data_type().base == BaseType::Tid
}

/// Returns whether a predicate of a scan has a tid that may come from a row of another relation. `own` has the scan's columns.
fn has_outer_tid(predicate: &Scalar, own: &ColumnSet) -> bool {
    predicate.any(&|part| is_tid(part) && (part.has_subquery() || !ColumnSet::of(part).is_subset(own)))
}

/// The cost of work in a secondary index, which is much smaller than its table and is taken to be in memory.
fn work_cost(work: SearchWork) -> f64 {
    work.descents * cost::LOOKUP + work.entries * ENTRY
}

/// The predicates that are not at the positions in `decided`.
fn undecided<'a>(predicates: &'a [Scalar], decided: &'a [usize]) -> impl Iterator<Item = &'a Scalar> {
    predicates.iter().enumerate().filter(move |(at, _)| !decided.contains(at)).map(|(_, predicate)| predicate)
}

/// Whether all columns that a scan puts out or tests are among those that an index holds.
fn covers(held: &ColumnSet, request: &Request<'_>, decided: &[usize]) -> bool {
    let mut read: ColumnSet = request.columns.iter().copied().collect();
    undecided(request.matcher.predicates, decided).for_each(|predicate| read.add(predicate));
    !read.minus(held).intersects(request.matcher.own)
}

/// Adds the columns that a scalar reads, except those that its subqueries define.
fn add_free_columns(scalar: &Scalar, columns: &mut ColumnSet) {
    match scalar {
        Scalar::Column { id, .. } => columns.insert(*id),
        Scalar::Subquery(subquery) => columns.union_with(&ColumnSet::free(&subquery.query)),
        _ => {}
    }
    scalar.for_each_child(&mut |child| add_free_columns(child, columns));
}
