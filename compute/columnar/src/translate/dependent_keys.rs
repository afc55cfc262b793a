//! Grouping keys that are functions of other keys, as in `GROUP BY x, x - 1`. They divide no group, so they are computed once for each.

use std::collections::{BTreeSet, HashMap};

use alluvium_base::error::Result;
use alluvium_planner::plan::Expr;
use alluvium_types::{BaseType, DataType};

use super::aggregate::{Grouping, MAX_NARROW_KEYS};
use super::{Piece, Translator, column, columns_of, projected};
use crate::columns::keys::is_own_key;
use crate::columns::values::{arrow_type, comes_back};
use crate::operators::streaming::in_small_batches;

/// A grouping without the keys that are functions of other keys.
pub(super) struct ReducedGrouping {
    pub(super) keys: Vec<Expr>,
    /// The index in the original grouping of each remaining key and aggregate.
    origins: Vec<usize>,
    /// The dependent keys as expressions over `keys`, each with its index in the original grouping.
    dependent: Vec<(usize, Expr)>,
}

impl ReducedGrouping {
    /// Removes the dependent keys from a grouping, or returns `None` if there are none. The result depends only on the
    /// plan, so computes that share a scan agree on it.
    pub(super) fn of(Grouping { keys, aggregates, sets }: Grouping<'_>) -> Option<Self> {
        let determining: BTreeSet<usize> = keys.iter().filter_map(exact_column).collect();
        if sets.is_some() || determining.is_empty() {
            return None;
        }
        let (dependent, mut origins): (Vec<usize>, Vec<usize>) = (0..keys.len()).partition(|at| {
            let mut read = BTreeSet::new();
            columns_of(&keys[*at], &mut read);
            !matches!(keys[*at], Expr::Column { .. }) && read.is_subset(&determining)
        });
        if dependent.is_empty() {
            return None;
        }
        let kept: Vec<Expr> = origins.iter().map(|at| keys[*at].clone()).collect();
        let places: HashMap<usize, usize> =
            kept.iter().enumerate().filter_map(|(at, key)| Some((exact_column(key)?, at))).collect();
        let mut dependent: Vec<(usize, Expr)> = dependent.into_iter().map(|at| (at, keys[at].clone())).collect();
        dependent.iter_mut().for_each(|(_, key)| renumber(key, &places));
        origins.extend(keys.len()..keys.len() + aggregates.len());
        Some(Self { keys: kept, origins, dependent })
    }

    /// Returns the columns of the reduced grouping that are needed for the `wanted` columns of the original grouping.
    pub(super) fn needed(&self, wanted: &BTreeSet<usize>) -> BTreeSet<usize> {
        let mut needed: BTreeSet<usize> =
            (0..self.origins.len()).filter(|at| wanted.contains(&self.origins[*at])).collect();
        self.dependent.iter().for_each(|(_, key)| columns_of(key, &mut needed));
        needed
    }
}

/// Returns the column index if `key` is a plain column whose equal values are always identical. That excludes
/// `numeric`, where 1.0 equals 1.00.
fn exact_column(key: &Expr) -> Option<usize> {
    let is_exact = |of: DataType| {
        of.base != BaseType::Numeric && comes_back(of) && arrow_type(of).is_some_and(|form| is_own_key(&form))
    };
    match key {
        Expr::Column { index, data_type } if is_exact(*data_type) => Some(*index),
        _ => None,
    }
}

fn renumber(expr: &mut Expr, places: &HashMap<usize, usize>) {
    if let Expr::Column { index, .. } = expr {
        *index = places[&*index];
    }
    expr.for_each_child_mut(&mut |child| renumber(child, places));
}

impl Translator<'_> {
    /// Produces the `wanted` columns of a GROUP BY by computing the keys that were omitted as functions of other keys.
    /// Unwanted keys of that kind are computed too, because they may raise errors.
    pub(super) fn with_dependent_keys(
        &self,
        groups: Piece,
        reduced: &ReducedGrouping,
        wanted: &BTreeSet<usize>,
    ) -> Result<Piece> {
        let schema = groups.operator.schema();
        let mut results = Vec::new();
        for (at, origin) in reduced.origins.iter().enumerate().filter(|(_, origin)| wanted.contains(*origin)) {
            results.push((*origin, column(&schema, groups.outputs[at].column()?)));
        }
        for (origin, key) in &reduced.dependent {
            results.push((*origin, self.expr(key, &groups.outputs, &schema)?));
        }
        let width = groups.outputs.len();
        if reduced.dependent.len() <= MAX_NARROW_KEYS {
            return projected(groups.operator, results, width)?.narrowed(wanted);
        }
        // All keys of a batch are computed in one step. DataFusion also notes an equivalence for each, which every operator above
        // would process in quadratic time; small batches do not pass those on.
        let Piece { operator, outputs } = projected(in_small_batches(groups.operator), results, width)?;
        Piece { operator: in_small_batches(operator), outputs }.narrowed(wanted)
    }
}
