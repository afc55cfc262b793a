//! Paths of full joins, which are not reordered. They have no order, because the NULLs of either side come between its rows.

use alluvium_base::error::Result;

use super::keys::{hash_keys, merge_keys, merge_orders};
use super::methods::{JoinCost, hash_join_cost, merge_cost};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::paths::cost::{self, Estimate};
use crate::paths::path::{JoinKey, JoinMethod, Path, PathRef, Step, cheapest, prune};
use crate::paths::{Demand, input_columns};
use crate::plan::JoinKind;

impl Planner<'_> {
    /// The paths of a full join, which also put out the columns of the `predicates` above it.
    pub(super) fn full_join_paths<'r>(
        &mut self,
        sides: [&'r Rel; 2],
        on: &[Scalar],
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let outputs = sides.map(ColumnSet::output);
        let (keys, filter) = merge_keys(on.to_vec(), &outputs[0], &outputs[1]);
        // As in PostgreSQL, the keys must be the whole condition.
        let keys = if filter.is_empty() { keys } else { Vec::new() };
        let orders = merge_orders(&keys);
        let limit = demand.limit.filter(|_| !keys.is_empty() && demand.order.is_empty());
        let columns = sides.map(|rel| input_columns(rel, demand.columns, on.iter().chain(predicates)));
        let demands = [0, 1].map(|at: usize| Demand { columns: &columns[at], order: &orders[at], limit, top: None });
        let inputs = [self.paths(sides[0], &demands[0])?, self.paths(sides[1], &demands[1])?];

        let whole = inputs.each_ref().map(|paths| cheapest(paths, None));
        // The smaller side is the one that is kept.
        let (probe, build) = if whole[0].estimate.rows < whole[1].estimate.rows { (1, 0) } else { (0, 1) };
        let (hashed, filter) = hash_keys(on.to_vec(), &outputs[probe], &outputs[build]);
        let method = if hashed.is_empty() { JoinMethod::Materialized } else { JoinMethod::Hash(hashed) };
        let costs = hash_join_cost(whole[probe].estimate, whole[build].estimate);
        let unsorted = full_join([&whole[probe], &whole[build]], method, filter, costs);
        let mut paths = vec![unsorted.penalized_unless(self.context.operators.hash_join)];
        if !keys.is_empty() && (self.must_merge() || self.may_merge(whole[probe].estimate.rows)) {
            let [left, right] = [0, 1].map(|at: usize| self.sorted_paths(sides[at], &inputs[at], &demands[at]));
            for limit in [None, limit] {
                paths.push(merged(&cheapest(&left, limit), &cheapest(&right, limit), &keys));
            }
        }
        Ok(prune(paths, limit))
    }
}

fn merged<'r>(left: &PathRef<'r>, right: &PathRef<'r>, keys: &[JoinKey]) -> Path<'r> {
    let cost_to = |limit| left.estimate.cost_to(limit) + right.estimate.cost_to(limit);
    let total = cost_to(None) + merge_cost(left.estimate.rows + right.estimate.rows);
    let costs = JoinCost { startup: cost_to(Some(1.0)), total };
    full_join([left, right], JoinMethod::Merge(keys.to_vec()), Vec::new(), costs)
}

/// Builds the path of a full join for one join method. The given costs exclude the cost of emitting rows.
fn full_join<'r>(
    [left, right]: [&PathRef<'r>; 2],
    method: JoinMethod,
    filter: Vec<Scalar>,
    costs: JoinCost,
) -> Path<'r> {
    let rows = left.estimate.rows + right.estimate.rows;
    let step = Step::Join { kind: JoinKind::Full, left: left.clone(), right: right.clone(), method, filter };
    Path::new(step, Estimate::new(rows, costs.startup, costs.total + rows * cost::ROW), [left, right])
}
