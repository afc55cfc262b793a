//! Paths of relations without inputs, and of filters.

use std::rc::Rc;

use alluvium_base::error::{Result, SqlError};

use super::access::AccessPath;
use super::cost::{self, Estimate};
use super::one_time::is_never_true;
use super::path::{Path, PathRef, ScanTarget, Step, prune};
use super::{Demand, input_columns};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};

impl Planner<'_> {
    pub(super) fn source_paths<'r>(
        &self,
        rel: &'r Rel,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let mut read = ColumnSet::default();
        if matches!(rel, Rel::System { .. }) {
            read = demand.columns.iter().copied().collect();
            predicates.iter().for_each(|predicate| read.add(predicate));
        }
        let path = |rows: f64, cost: f64| {
            Path::new(
                Step::Source { rel, predicates: predicates.to_vec(), read: read.clone() },
                Estimate::new(rows, 0.0, cost),
                [],
            )
        };
        let whole =
            |rows: f64| Path { has_full_scan: rows * cost::ROW > cost::SMALL_SCAN, ..path(rows, rows * cost::ROW) };
        Ok(vec![Rc::new(match rel {
            Rel::Values { rows, .. } => whole(rows.len() as f64),
            // A routine runs to its end before its first row. A hash join thus does not start it just to see whether it has any.
            Rel::Function { function, args, .. } if !function.is_builtin() => {
                let scan = whole(self.function_rows(function, args));
                Path { estimate: Estimate { startup: scan.estimate.total, ..scan.estimate }, ..scan }
            }
            Rel::Function { function, args, .. } => whole(self.function_rows(function, args)),
            // The estimate of a CTE is too uncertain to call it small.
            Rel::Cte { id, .. } => {
                Path { has_full_scan: true, ..whole(self.cte_rows.get(*id).copied().unwrap_or(cost::FUNCTION_ROWS)) }
            }
            Rel::System { view, columns, .. } => {
                let scan = self.system_scan_estimate(view, columns, predicates);
                let has_full_scan = !scan.is_search && scan.cost > cost::SMALL_SCAN;
                Path { required_outer: scan.searched_by, has_full_scan, ..path(scan.rows, scan.cost) }
            }
            _ => return Err(SqlError::internal("not a relation without inputs")),
        })])
    }

    /// The paths of a table with its predicates.
    pub(super) fn scan_paths(
        &mut self,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'static>>> {
        if scan.inherit {
            return self.hierarchy_paths(scan, predicates, demand);
        }
        Ok(prune(self.table_paths(scan, predicates.to_vec(), demand)?, demand.limit))
    }

    /// All paths of a table without descendants, dominated ones included.
    pub(super) fn table_paths(
        &mut self,
        scan: &Scan,
        predicates: Vec<Scalar>,
        demand: &Demand<'_>,
    ) -> Result<Vec<Path<'static>>> {
        let found = self.access_paths(scan, &predicates, demand)?;
        let target = Rc::new(ScanTarget { scan: scan.clone(), predicates, columns: demand.columns.to_vec() });
        let path = |access: AccessPath| Path {
            estimate: Estimate::new(access.rows, access.startup_cost, access.total_cost),
            sorted_keys: access.sorted_keys,
            required_outer: access.searched_by.clone(),
            has_full_scan: !access.is_search && access.total_cost > cost::SMALL_SCAN,
            has_vector_scan: access.is_vector_scan(),
            penalty: 0.0,
            step: Step::Scan { target: target.clone(), access },
        };
        Ok(found.into_iter().map(path).collect())
    }

    /// Returns the paths of a filter that tests all of its predicates for each row.
    pub(super) fn row_filter_paths<'r>(
        &mut self,
        input: &'r Rel,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        match input {
            _ if predicates.iter().any(is_never_true) => Ok(vec![empty_path(demand.columns, demand.order.len())]),
            Rel::Scan(scan) => self.scan_paths(scan, predicates, demand),
            Rel::Join { .. } => self.join_paths(input, predicates, demand),
            Rel::System { .. } => self.source_paths(input, predicates, demand),
            // The CTE's rows are already reduced by a part of these predicates.
            Rel::Cte { id, .. } if self.cte_filters.contains_key(id) => {
                let applied = self.selectivity_of_all(&self.cte_filters[id]).max(f64::MIN_POSITIVE);
                let share = (self.selectivity_of_all(predicates) / applied).min(1.0);
                let filter = |scan: PathRef<'r>| {
                    let rows = (scan.estimate.rows * share).max(1.0);
                    filter_path(scan, predicates.into(), rows)
                };
                Ok(self.source_paths(input, &[], demand)?.into_iter().map(filter).collect())
            }
            _ => {
                let columns = input_columns(input, demand.columns, predicates);
                let limit = demand.limit.map(|limit| limit / self.selectivity_of_all(predicates).max(f64::EPSILON));
                let demand = Demand { columns: &columns, order: demand.order, limit, top: None };
                let inputs = match self.bounded_window_paths(input, predicates, &demand)? {
                    Some(paths) => paths,
                    None => self.paths(input, &demand)?,
                };
                Ok(self.filter_each(inputs, predicates))
            }
        }
    }

    /// Puts a filter above each path.
    pub(super) fn filter_each<'r>(&self, inputs: Vec<PathRef<'r>>, predicates: &[Scalar]) -> Vec<PathRef<'r>> {
        if predicates.is_empty() {
            return inputs;
        }
        let selectivity = self.selectivity_of_all(predicates);
        let predicates = Rc::<[Scalar]>::from(predicates);
        let filter = |input: PathRef<'r>| {
            let rows = (input.estimate.rows * selectivity).max(1.0);
            filter_path(input, predicates.clone(), rows)
        };
        inputs.into_iter().map(filter).collect()
    }
}

/// Adds a filter above a path. `rows` is the estimated number of rows that pass.
pub(super) fn filter_path(input: PathRef<'_>, predicates: Rc<[Scalar]>, rows: f64) -> PathRef<'_> {
    if predicates.is_empty() {
        return input;
    }
    let estimate = input.estimate.streamed(rows, input.estimate.rows * cost::OPERATOR * predicates.len() as f64);
    Rc::new(Path::over(&input, Step::Filter { input: input.clone(), predicates }, estimate))
}

/// Returns a path that produces no rows, and so satisfies any sort order.
pub(super) fn empty_path(columns: &[ColumnId], sorted_keys: usize) -> PathRef<'static> {
    Rc::new(
        Path::new(Step::Empty { columns: columns.to_vec() }, Estimate::new(0.0, 0.0, 0.0), []).sorted_by(sorted_keys),
    )
}
