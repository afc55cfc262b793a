//! Paths of set operations, and Append and Merge Append for UNION ALL and for the tables of a hierarchy.

use std::rc::Rc;

use alluvium_base::error::{Result, SqlError};

use super::cost::{self, Estimate};
use super::hierarchy::RuntimePruning;
use super::path::{Path, PathRef, Step, cheapest, prune};
use super::{Demand, unique};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Order};
use crate::plan::SetOperation;
use crate::rewrite::simplify::substitute;

/// An input of an Append. The Append's columns and sort order are translated to the input's column ids.
pub(super) struct AppendInput<'r> {
    pub paths: Vec<PathRef<'r>>,
    pub columns: Vec<ColumnId>,
    pub order: Vec<Order>,
    /// The input's columns that have a single value.
    pub constants: ColumnSet,
}

/// The inputs of an Append.
pub(super) struct Append<'r> {
    pub inputs: Vec<AppendInput<'r>>,
    /// In the demanded order, all rows of an input come before those of the next.
    pub are_consecutive: bool,
    pub pruning: Option<Rc<RuntimePruning>>,
}

impl Planner<'_> {
    pub(super) fn set_operation_paths<'r>(&mut self, rel: &'r Rel, demand: &Demand<'_>) -> Result<Vec<PathRef<'r>>> {
        let Rel::SetOp { operation, all, left, left_columns, right, right_columns, columns } = rel else {
            return Err(SqlError::internal("not a set operation"));
        };
        if *operation == SetOperation::Union && *all {
            return self.union_all_paths(rel, columns, demand);
        }
        let left = self.cheapest_path(left, &Demand::all(left_columns))?;
        let right = self.cheapest_path(right, &Demand::all(right_columns))?;
        let l = left.estimate;
        let r = right.estimate;
        let (rows, startup) = match operation {
            SetOperation::Union => (l.rows + r.rows, l.startup),
            SetOperation::Intersect => (l.rows.min(r.rows), l.startup + r.total),
            SetOperation::Except => (l.rows, l.startup + r.total),
        };
        let estimate = Estimate::new(rows, startup, l.total + r.total + (l.rows + r.rows) * cost::HASH_BUILD);
        let step = Step::SetOperation { rel, left: left.clone(), right: right.clone() };
        Ok(vec![Rc::new(Path::new(step, estimate, [&left, &right]))])
    }

    fn union_all_paths<'r>(
        &mut self,
        rel: &'r Rel,
        columns: &'r [ColumnId],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let wanted = unique(demand.columns.iter().copied());
        let positions: Vec<usize> = wanted.iter().filter_map(|id| columns.iter().position(|own| own == id)).collect();
        let select = |all: &[ColumnId]| -> Vec<ColumnId> { positions.iter().map(|at| all[*at]).collect() };
        let output = select(columns);
        let demand = Demand { columns: &output, top: None, ..*demand };
        let demand = Demand { order: if self.is_approximate { demand.order } else { demand.plain_order() }, ..demand };
        let mut inputs = Vec::new();
        for (branch, own) in branches(rel, columns) {
            let own = select(own);
            let mut order = demand.order.to_vec();
            let renamed: Vec<_> = output.iter().zip(&own).map(|(id, own)| (*id, self.columns.scalar(*own))).collect();
            order.iter_mut().for_each(|key| substitute(&mut key.expr, &renamed));
            let paths = self.paths(branch, &Demand { columns: &own, order: &order, ..demand })?;
            let constants = if order.is_empty() { ColumnSet::default() } else { self.constant_columns(branch) };
            inputs.push(AppendInput { paths, columns: own, order, constants });
        }
        Ok(self.append_paths(&Append { inputs, are_consecutive: false, pruning: None }, &demand))
    }

    /// Paths that put out exactly the demanded columns. Every key of the demanded order must be safe to evaluate on all inputs.
    pub(super) fn append_paths<'r>(&self, append: &Append<'r>, demand: &Demand<'_>) -> Vec<PathRef<'r>> {
        if self.is_approximate && !demand.order.is_empty() {
            return vec![Rc::new(append.nearest_path(demand))];
        }
        let presorted =
            append.inputs.iter().map(|input| input.paths.iter().map(|path| path.sorted_keys).max().unwrap_or(0));
        let shared = presorted.clone().min().unwrap_or(0);
        let all = demand.order.len();
        let has_order = all > 0 && (append.are_consecutive || presorted.max() > Some(0));
        // The whole order, and the part of it that no input has to sort for.
        let orders = [has_order.then_some(all), (0 < shared && shared < all).then_some(shared)];
        let mut paths = Vec::new();
        for limit in [None].into_iter().chain(demand.limit.map(Some)) {
            let unsorted = append.inputs.iter().map(|input| cheapest(&input.paths, limit));
            paths.push(append.path(unsorted.collect(), demand.columns, &[]));
            for keys in orders.into_iter().flatten() {
                let sorted = append.inputs.iter().map(|input| {
                    let sorting = Demand { columns: &input.columns, order: &input.order[..keys], limit, top: None };
                    let sorted = input.paths.iter().map(|path| self.sort_path(path, &input.constants, &sorting));
                    cheapest(&prune(sorted, limit), limit)
                });
                paths.push(append.path(sorted.collect(), demand.columns, &demand.order[..keys]));
            }
        }
        prune(paths, demand.limit)
    }
}

impl<'r> Append<'r> {
    /// Builds the Append path below a top-N sort by vector distance. Each input runs until it is exhausted or the
    /// sort's distance bound stops it.
    fn nearest_path(&self, demand: &Demand<'_>) -> Path<'r> {
        let limit_of = |path: &Path<'_>| demand.limit.filter(|_| path.sorted_keys > 0);
        let best = |input: &AppendInput<'r>| {
            let best = input.paths.iter().min_by(|a, b| a.rank(limit_of(a)).total_cmp(&b.rank(limit_of(b))));
            best.expect("every subtree has a path").clone()
        };
        let chosen: Vec<_> = self.inputs.iter().map(best).collect();
        let needed: f64 = chosen.iter().map(|path| path.estimate.cost_to(limit_of(path))).sum();
        let all: f64 = chosen.iter().map(|path| path.estimate.total).sum();
        let mut path = self.path(chosen, demand.columns, &[]);
        path.estimate.startup = path.estimate.total * needed / all.max(f64::MIN_POSITIVE);
        let sorted_keys = usize::from(path.has_vector_scan);
        path.sorted_by(sorted_keys)
    }

    /// The Append of one path for each input, all of which have `order`.
    fn path(&self, chosen: Vec<PathRef<'r>>, columns: &[ColumnId], order: &[Order]) -> Path<'r> {
        let count = self.pruning.as_ref().map_or(chosen.len() as f64, |pruning| pruning.root.expected_inputs());
        let sum = |of: fn(Estimate) -> f64| {
            chosen.iter().map(|path| of(path.estimate)).sum::<f64>() * count / chosen.len() as f64
        };
        let rows = sum(|input| input.rows).max(1.0);
        let total = sum(|input| input.total);
        let merged_by = if self.are_consecutive { Vec::new() } else { order.to_vec() };
        let estimate = if merged_by.is_empty() {
            Estimate::new(rows, chosen[0].estimate.startup, total)
        } else {
            let merging = rows * cost::OPERATOR * count.max(2.0).log2();
            Estimate::new(rows, sum(|input| input.cost_to(Some(1.0))), total + merging)
        };
        let inputs =
            chosen.iter().zip(&self.inputs).map(|(path, input)| (path.clone(), input.columns.clone())).collect();
        let step = Step::Append { inputs, columns: columns.to_vec(), merged_by, pruning: self.pruning.clone() };
        Path::new(step, estimate, &chosen).sorted_by(order.len())
    }
}

/// The branches of a chain of UNION ALL, which leans to the left, each with its columns.
fn branches<'r>(mut rel: &'r Rel, mut output: &'r [ColumnId]) -> Vec<(&'r Rel, &'r [ColumnId])> {
    let mut branches: Vec<(&Rel, &[ColumnId])> = Vec::new();
    while let Rel::SetOp {
        operation: SetOperation::Union,
        all: true,
        left,
        left_columns,
        right,
        right_columns,
        columns,
    } = rel
        && columns.as_slice() == output
    {
        branches.push((right, right_columns));
        rel = left;
        output = left_columns;
    }
    branches.push((rel, output));
    branches.reverse();
    branches
}
