//! One-time conditions: those that read no row of their input, such as `is_admin()` or an uncorrelated EXISTS.
//!
//! They are tested before their input starts (`sql/planner/src/paths/one_time.rs`), so an error in one does not depend on the rows
//! that exist. Unlike other predicates they are therefore not pushed down. They rise to the top of the joins that would have no rows
//! without them, as in PostgreSQL. They remain ordinary predicates of a [`Rel::Filter`], which hides nothing from other passes.

use alluvium_types::functions::Volatility;

use super::fallible::tree_may_fail;
use super::leakproof::is_leakproof_node;
use super::projection_pull_up::run_once;
use crate::binder::Columns;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Scalar, SubqueryKind};

/// Whether a condition has one result for all rows of an operator with these output columns.
pub(crate) fn is_one_time(condition: &Scalar, columns: &ColumnSet) -> bool {
    let varies = |part: &Scalar| match part {
        Scalar::Column { id, .. } => columns.contains(*id),
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => {
            function.volatility() == Volatility::Volatile
        }
        Scalar::Subquery(subquery) => {
            let free = ColumnSet::free(&subquery.query);
            let has_one_value = free.is_empty() && !matches!(subquery.kind, SubqueryKind::Quantified { .. });
            !has_one_value && (free.intersects(columns) || part.is_volatile())
        }
        _ => false,
    };
    !condition.any(&varies)
}

/// Whether a condition is one-time, and a user can observe its evaluation by an error or by the call of a routine.
pub(crate) fn is_guard(condition: &Scalar, columns: &ColumnSet) -> bool {
    let may_fail = |part: &Scalar| match part {
        Scalar::Literal { .. } | Scalar::Parameter { .. } => false,
        Scalar::Subquery(subquery) => tree_may_fail(&subquery.query),
        other => !is_leakproof_node(other, &ColumnSet::default()),
    };
    is_one_time(condition, columns) && (condition.any(&may_fail) || condition.calls_routine())
}

/// Removes the conditions that are one-time for an operator with these output columns from a list, and returns them.
pub(crate) fn take_one_time(conditions: &mut Vec<Scalar>, columns: &ColumnSet) -> Vec<Scalar> {
    conditions.extract_if(.., |condition| is_one_time(condition, columns)).collect()
}

/// Whether one-time conditions move below an operator. These operators start their input in any case, and a filter above them would
/// part a LIMIT from its sort.
pub(super) fn lets_one_time_pass(rel: &Rel) -> bool {
    match rel {
        Rel::Map { input, .. } => !matches!(**input, Rel::Lock { .. }),
        other => matches!(other, Rel::Filter { .. } | Rel::Sort { .. }),
    }
}

/// Moves the one-time conditions at the top of a join's side to `lifted`. `joined` holds the columns of both sides.
pub(super) fn lift_one_time(side: &mut Rel, joined: &ColumnSet, lifted: &mut Vec<Scalar>) {
    match side {
        Rel::Filter { input, predicates } => {
            lift_one_time(input, joined, lifted);
            for condition in take_one_time(predicates, joined) {
                if !lifted.iter().any(|present| present.same(&condition)) {
                    lifted.push(condition);
                }
            }
            if predicates.is_empty() {
                *side = input.take();
            }
        }
        // A condition on an outer row makes a volatile select list run again for each such row.
        Rel::Map { exprs, .. } if exprs.iter().any(|(_, expr)| expr.is_volatile()) => {}
        Rel::Map { input, .. } => lift_one_time(input, joined, lifted),
        // PostgreSQL plans any other subquery on its own, and tests its conditions only if the join starts it.
        _ => {}
    }
}

/// Moves the guards of a single table on the nullable side of a left join to the conditions of the join, as PostgreSQL does.
pub(super) fn lift_guards(side: &mut Rel, joined: &ColumnSet, on: &mut Vec<Scalar>) {
    match side {
        Rel::Filter { input, predicates } if matches!(**input, Rel::Scan(_) | Rel::Barrier { is_policy: true, .. }) => {
            on.extend(predicates.extract_if(.., |predicate| is_guard(predicate, joined)));
            if predicates.is_empty() {
                *side = input.take();
            }
        }
        Rel::Map { input, exprs } if !exprs.iter().any(|(_, expr)| expr.is_volatile()) => {
            lift_guards(input, joined, on);
        }
        _ => {}
    }
}

/// Whether a filter in a tree has a one-time condition.
pub(crate) fn has_one_time(rel: &Rel) -> bool {
    let mut found = false;
    if let Rel::Filter { input, predicates } = rel {
        let own = ColumnSet::output(input);
        found = predicates.iter().any(|predicate| is_one_time(predicate, &own));
    }
    rel.for_each_input(&mut |input| found = found || has_one_time(input));
    found
}

/// Makes all runs of a tree share one evaluation of each condition that calls a routine and reads no column at all. A join may
/// search a subquery for each left row where PostgreSQL runs it once.
pub(crate) fn share_one_time(rel: &mut Rel, columns: &mut Columns) {
    match rel {
        Rel::Barrier { is_policy: true, .. } => return,
        Rel::Filter { predicates, .. } => {
            for predicate in predicates.iter_mut().filter(|own| own.is_stable_constant() && own.calls_routine()) {
                *predicate = run_once(predicate.clone(), columns);
            }
        }
        _ => {}
    }
    rel.for_each_input_mut(&mut |input| share_one_time(input, columns));
}
