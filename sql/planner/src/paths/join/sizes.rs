//! Row estimates for sets of leaves. They do not depend on the join order.
//!
//! Of the equalities of an equivalence class only a spanning tree counts, made of the least selective ones: Swami and Schiefer, "On the
//! Estimation of Join Result Sizes" (EDBT 1994).

use super::graph::{Condition, EqualColumns, JoinGraph, Leaves, members};
use super::inputs::Input;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;
use crate::paths::cost;
use crate::plan::JoinKind;
use crate::proofs::equality::equi_sides;
use crate::proofs::keys::includes_key;

/// The least share of rows that is expected to lack a match.
const MIN_UNMATCHED: f64 = 0.1;

/// The factors from which the row count of a join is estimated. They are stored as logarithms, because the product of
/// many table sizes would overflow before the selectivities are applied.
#[derive(Default)]
pub(super) struct JoinSizes {
    leaves: Vec<f64>,
    /// The conditions of inner joins, in the order in which they are considered.
    conditions: Vec<(usize, f64)>,
}

impl JoinSizes {
    pub fn new(planner: &Planner<'_>, graph: &JoinGraph<'_>, inputs: &[Input<'_>]) -> Self {
        let count = graph.conditions.len();
        let mut selectivities = vec![1.0; count];
        let mut is_composite = vec![false; count];
        let is_equality = |condition: &Condition| condition.sides.is_some() && condition.leaves.count_ones() == 2;
        let kind = |condition: &Condition| (condition.leaves, condition.on, is_equality(condition));
        for (at, condition) in graph.conditions.iter().enumerate() {
            let group = graph.select(|other| kind(other) == kind(condition));
            if group[0] != at {
                continue;
            }
            if !is_equality(condition) {
                // Statistics know nothing of the NULLs that an outer join adds.
                let least = if condition.leaves.is_power_of_two() { MIN_UNMATCHED } else { 0.0 };
                selectivities[at] = planner.selectivity_of_all(&graph.scalars(&group)).max(least);
                continue;
            }
            group.iter().for_each(|at| selectivities[*at] = planner.selectivity(&graph.conditions[*at].scalar));
            if let Some(values) = composite_key_values(planner, graph, inputs, &group) {
                let together: f64 = group.iter().map(|at| selectivities[*at]).product();
                let narrowest = group.iter().copied().min_by(|a, b| selectivities[*a].total_cmp(&selectivities[*b]));
                selectivities[narrowest.unwrap_or(at)] /= (values * together).clamp(f64::MIN_POSITIVE, 1.0);
                group.iter().for_each(|at| is_composite[*at] = true);
            }
        }
        // An equality whose columns are both fixed has been counted in the rows of their leaves.
        let is_fixed = |id| graph.owner(id).is_some_and(|at| inputs[at].constants.contains(id));
        let is_settled = |condition: &Condition| condition.columns.is_some_and(|(a, b)| is_fixed(a) && is_fixed(b));
        graph.select(is_settled).iter().for_each(|at| selectivities[*at] = 1.0);

        let log = |factor: f64| factor.max(f64::MIN_POSITIVE).ln();
        let factor = |(at, input): (usize, &Input<'_>)| {
            let on = graph.select(|condition| condition.on == Some(at) && !is_settled(condition));
            let matches = input.rows * on.iter().map(|at| selectivities[*at]).product::<f64>();
            let matched = || {
                let share = |on: &usize| {
                    matched_share(planner, &graph.conditions[*on].scalar, &graph.leaves[at].columns, input.rows)
                };
                on.iter().map(share).product::<f64>()
            };
            log(match graph.leaves[at].kind {
                JoinKind::Left => matches.max(1.0),
                JoinKind::Semi => matched(),
                JoinKind::Anti => (1.0 - matched()).max(MIN_UNMATCHED),
                _ => input.rows,
            })
        };
        let mut inner = graph.select(|condition| condition.on.is_none() && condition.leaves != 0);
        inner.sort_by(|a, b| {
            is_composite[*b].cmp(&is_composite[*a]).then(selectivities[*b].total_cmp(&selectivities[*a]))
        });
        let conditions = inner.iter().map(|at| (*at, log(selectivities[*at]))).collect();
        Self { leaves: inputs.iter().enumerate().map(factor).collect(), conditions }
    }

    /// Estimates the number of rows in the join of a set of inputs.
    pub fn rows(&self, graph: &JoinGraph<'_>, set: Leaves) -> f64 {
        let mut sum = members(set).map(|at| self.leaves[at]).sum::<f64>();
        let mut equal = EqualColumns::default();
        for (at, factor) in &self.conditions {
            let condition = &graph.conditions[*at];
            if condition.leaves & !set == 0 && equal.add(condition) {
                sum += factor;
            }
        }
        sum.exp().clamp(1.0, cost::MAX_ROWS)
    }
}

/// Estimates the distinct values of a multi-column join key, whose equalities are not independent. If the columns cover
/// a unique key, the estimate is the row count of that table. It never exceeds the row count of the larger side.
fn composite_key_values(
    planner: &Planner<'_>,
    graph: &JoinGraph<'_>,
    inputs: &[Input<'_>],
    equalities: &[usize],
) -> Option<f64> {
    let [first, _, ..] = equalities else { return None };
    let equated: ColumnSet =
        equalities.iter().filter_map(|at| graph.conditions[*at].columns).flat_map(|(a, b)| [a, b]).collect();
    let covers_key = |at: &usize| {
        graph.leaves[*at].scan().is_some_and(|(scan, _)| includes_key(&planner.context.catalog, scan, &equated))
    };
    let pair = graph.conditions[*first].leaves;
    let rows = |at: usize| inputs[at].table_rows.unwrap_or(inputs[at].rows);
    members(pair).filter(covers_key).map(rows).reduce(f64::max).or_else(|| members(pair).map(rows).reduce(f64::max))
}

/// Estimates the fraction of left rows that have a match under `condition`. The right side has `rows` rows and the
/// columns `right`.
fn matched_share(planner: &Planner<'_>, condition: &Scalar, right: &ColumnSet, rows: f64) -> f64 {
    let Some((a, b)) = equi_sides(condition) else { return 0.5 };
    let (outer, inner) = if ColumnSet::of(b).intersects(right) { (a, b) } else { (b, a) };
    let values = match inner {
        Scalar::Column { id, .. } if planner.has_statistics(*id) => planner.distinct(*id).min(rows),
        _ => rows,
    };
    (values / planner.distinct_values(outer).max(1.0)).min(1.0)
}
