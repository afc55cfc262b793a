//! Column pruning: removes the computed columns, aggregates, window calls and columns of UNION ALL that nothing reads, and with
//! them the joins that only they needed ([`super::join_removal`]). Volatile expressions stay for their side effects.

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, WindowFunction};
use crate::logical::scalar::{ColumnId, Scalar, SubqueryKind};
use crate::plan::SetOperation;

impl Planner<'_> {
    /// Prunes a query that puts out these columns, and its subqueries.
    pub(super) fn prune_columns(&self, rel: &mut Rel, output: &[ColumnId]) {
        let is_volatile = rel.is_volatile();
        self.prune_tree(rel, &mut output.iter().copied().collect::<ColumnSet>(), is_volatile);
    }

    /// Removes the unread columns of a tree. Operators are visited before their inputs, so `read` only grows.
    fn prune_tree(&self, rel: &mut Rel, read: &mut ColumnSet, is_volatile: bool) {
        self.remove_joins(rel, read);
        remove_unread(rel, read, is_volatile);
        rel.for_each_scalar_mut(&mut |scalar| {
            self.prune_subqueries(scalar);
            read.add(scalar);
        });
        add_listed(rel, read);
        if let Rel::Join { left, right, .. } = rel {
            self.prune_tree(right, read, is_volatile);
            self.prune_tree(left, read, is_volatile);
        } else {
            rel.for_each_input_mut(&mut |input| self.prune_tree(input, read, is_volatile));
        }
        if let Rel::Window { input, calls } = rel
            && calls.is_empty()
            && !ColumnSet::free(input).is_empty()
        {
            *rel = input.take().fenced();
        }
        rel.skip_if_empty();
    }

    fn prune_subqueries(&self, scalar: &mut Scalar) {
        scalar.for_each_child_mut(&mut |child| self.prune_subqueries(child));
        if let Scalar::Subquery(subquery) = scalar {
            let width = if matches!(subquery.kind, SubqueryKind::Exists { .. }) { 0 } else { subquery.output.len() };
            self.prune_columns(&mut subquery.query, &subquery.output[..width]);
        }
    }
}

/// Removes the unread columns of one operator. `is_volatile` says whether the operator's query is volatile.
fn remove_unread(rel: &mut Rel, read: &ColumnSet, is_volatile: bool) {
    match rel {
        Rel::Map { input, exprs } => {
            // An outer column makes a volatile query run again for each row, as in `LATERAL (SELECT random(), t.id)`.
            let own = is_volatile.then(|| ColumnSet::output(input));
            let has_effect = |expr: &Scalar| {
                own.as_ref().is_some_and(|own| expr.is_volatile() || !ColumnSet::of(expr).is_subset(own))
            };
            exprs.retain(|(id, expr)| read.contains(*id) || has_effect(expr));
        }
        Rel::Aggregate { aggregates, .. } if !is_volatile => aggregates.retain(|(id, _)| read.contains(*id)),
        Rel::Window { calls, .. } if !is_volatile => calls.retain(|(id, call)| {
            read.contains(*id) || matches!(&call.function, WindowFunction::Aggregate(own) if !own.function.is_builtin())
        }),
        Rel::SetOp { operation: SetOperation::Union, all: true, left_columns, right_columns, columns, .. } => {
            let kept: Vec<usize> = (0..columns.len()).filter(|at| read.contains(columns[*at])).collect();
            for list in [left_columns, right_columns, columns] {
                *list = kept.iter().map(|at| list[*at]).collect();
            }
        }
        _ => {}
    }
}

/// Adds the columns that an operator lists by id, rather than in an expression, to `read`.
pub(super) fn add_listed(rel: &Rel, read: &mut ColumnSet) {
    match rel {
        Rel::Distinct { columns, on: None, .. } => columns.iter().for_each(|id| read.insert(*id)),
        Rel::SetOp { left_columns, right_columns, .. } => {
            left_columns.iter().chain(right_columns).for_each(|id| read.insert(*id));
        }
        Rel::With { ctes, .. } => {
            for cte in ctes {
                let recursive = cte.recursive.iter().flat_map(|(_, output, _)| output);
                cte.output.iter().chain(recursive).for_each(|id| read.insert(*id));
            }
        }
        Rel::Lock { targets, .. } => {
            targets.iter().for_each(|target| read.union_with(&ColumnSet::output_of_scan(&target.scan)));
        }
        other => read.add_written_rows(other),
    }
}
