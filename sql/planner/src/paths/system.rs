//! Estimates for scans and searches of system views.

use alluvium_catalog::SystemView;
use alluvium_types::{DataType, Datum};

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::cost;
use crate::plan::SystemKey;

/// The cost of testing whether a built-in object matches a search.
const BUILT_IN_TEST: f64 = cost::OPERATOR / 8.0;

/// The share of the cost of a row that is spent before a condition on its schema rejects it.
const REJECTED_SHARE: f64 = 0.25;

/// The estimate for one run of a scan of a system view.
pub(crate) struct SystemEstimate {
    pub rows: f64,
    /// The cost of the scan. Nearly all of it is start-up cost.
    pub cost: f64,
    /// Only the rows of the objects that the predicates name are computed.
    pub is_search: bool,
    /// The columns of other relations that the search reads.
    pub searched_by: ColumnSet,
}

impl Planner<'_> {
    /// The estimate for a view under predicates, which may read columns of other relations. `columns` are all those of the view.
    pub(crate) fn system_scan_estimate(
        &self,
        view: &'static SystemView,
        columns: &[ColumnId],
        predicates: &[Scalar],
    ) -> SystemEstimate {
        let catalog = &*self.context.catalog;
        let size = view.size(catalog);
        let (owners, rows_per_owner) =
            size.map_or((cost::UNKNOWN_ROWS, 1.0), |size| (size.owners, size.rows_per_owner));
        let all_rows = owners * rows_per_owner;
        let rows = (all_rows * self.selectivity_of_all(predicates)).max(1.0);
        // Every column of a row is computed.
        let owner_cost = cost::ROW + rows_per_owner * (columns.len() + predicates.len()) as f64 * cost::OPERATOR;
        let mut searched_by = ColumnSet::default();
        let keys = SystemKey::of_predicates(view, columns, predicates);
        let counts = keys.iter().flatten().map(|key| self.searched_values(key)).collect::<Option<Vec<_>>>();
        let (Some(size), Some(keys), Some(counts)) = (size, keys, counts) else {
            let built = self.share_in_schemas(view, columns, predicates);
            let cost = owners * owner_cost * (built + (1.0 - built) * REJECTED_SHARE);
            return SystemEstimate { rows, cost, is_search: false, searched_by };
        };
        let mut found = 0.0;
        let mut total = size.built_in * BUILT_IN_TEST;
        for (SystemKey { column, kind, test, value }, values) in keys.into_iter().zip(counts) {
            let mean = view.namesakes(column, None, catalog);
            let namesakes = match &self.known_value(value) {
                Some(Datum::Text(name)) if !test.is_pattern() => view.namesakes(column, Some(&**name), catalog),
                _ => mean,
            };
            found += values * (namesakes / mean) * all_rows / view.distinct(column, catalog).unwrap_or(owners);
            total += values * (cost::LOOKUP + namesakes * kind.owners() * owner_cost);
            add_outside_columns(value, &mut searched_by);
        }
        SystemEstimate { rows: rows.min(found).max(1.0), cost: total, is_search: true, searched_by }
    }

    /// Returns the number of values that a key searches for. Returns `None` for a pattern that may match any number of names.
    fn searched_values(&self, key: &SystemKey<'_, Scalar>) -> Option<f64> {
        if key.test.is_pattern() {
            let names = key.test.values(&self.known_value(key.value)?, DataType::TEXT, &self.context.eval).points()?;
            return Some(names.len() as f64);
        }
        Some(if key.value.data_type().element().is_some() { self.array_length(key.value) } else { 1.0 })
    }

    /// Returns the share of a view's rows that meet the predicates which read only their schema. The other rows are never completed.
    fn share_in_schemas(&self, view: &SystemView, columns: &[ColumnId], predicates: &[Scalar]) -> f64 {
        let reads_schema = |predicate: &&Scalar| {
            let read = ColumnSet::of(predicate);
            let mut own = (0..columns.len()).filter(|at| read.contains(columns[*at]));
            own.next().is_some_and(|at| view.is_schema_column(at)) && own.next().is_none()
        };
        predicates.iter().filter(reads_schema).map(|predicate| self.selectivity(predicate)).product()
    }
}

/// Adds the columns that the value of a search key reads to `columns`. Subqueries in the value read only their own
/// columns.
fn add_outside_columns(value: &Scalar, columns: &mut ColumnSet) {
    match value {
        Scalar::Column { id, .. } => columns.insert(*id),
        _ => value.for_each_child(&mut |child| add_outside_columns(child, columns)),
    }
}
