//! The order of the conditions of one operator: cheap ones first.
//!
//! SQL promises no order, but applications rely on that of PostgreSQL: `v::int = 1 AND kind = 'n'` casts only rows of that kind.
//! Conditions that a barrier separates are in different operators, or in different steps of a recheck.
//! Leakproof ones may have passed the barrier, and then follow its own conditions in the list.

use std::cmp::{Ordering, max_by};

use super::fallible::node_may_fail;
use super::leakproof::{has_fallible_part, is_leakproof};
use super::simplify::equality;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;

/// The cost at which a leakproof condition is no longer evaluated ahead of others. It equals the default cost of a
/// user-defined function.
const EXPENSIVE: f64 = 100.0;

/// The precedence among conditions of equal cost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    First,
    Normal,
    /// Equalities and volatile conditions are tested last. PostgreSQL appends equalities to the other conditions. A
    /// volatile condition must not precede the equalities, because it would have effects on rows that PostgreSQL's
    /// index search skips.
    Last,
}

type Rank = (f64, Precedence);

/// The conditions in the order of their evaluation. The sort is stable. `has_barriers`: some of them may hide rows.
pub(crate) fn cheapest_first(conditions: &[Scalar], has_barriers: bool) -> Vec<&Scalar> {
    let mut ranked: Vec<_> = conditions.iter().map(|condition| (rank(condition), condition)).collect();
    if has_barriers {
        let mut highest = (0.0, Precedence::First);
        for (own, condition) in &mut ranked {
            highest = max_by(highest, *own, compare);
            if may_reveal_rows(condition) {
                *own = highest;
            }
        }
    }
    ranked.sort_by(|(a, _), (b, _)| compare(a, b));
    ranked.into_iter().map(|(_, condition)| condition).collect()
}

/// Reorders the conditions of a parameterized scan so that join conditions that may fail follow the table's own
/// conditions, as in a hash join. `left` holds the columns of the join's other side.
pub(crate) fn postpone_join_conditions(conditions: &mut [&Scalar], left: &ColumnSet) {
    if !left.is_empty() {
        conditions
            .sort_by_cached_key(|condition| ColumnSet::of(condition).intersects(left) && condition.any(&node_may_fail));
    }
}

/// Splits conditions at AND and orders them. They must all come from one side of a barrier.
pub(crate) fn order(conditions: &mut Vec<Scalar>) {
    if conditions.len() < 2 && !matches!(conditions.first(), Some(Scalar::And(_))) {
        return;
    }
    let mut terms = Vec::new();
    for condition in conditions.drain(..) {
        match condition {
            Scalar::And(inner) => terms.extend(inner),
            other => terms.push(other),
        }
    }
    conditions.extend(cheapest_first(&terms, false).into_iter().cloned());
}

fn compare(a: &Rank, b: &Rank) -> Ordering {
    a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1))
}

/// Returns whether a condition can be pushed below security barriers although a subexpression may fail. That
/// subexpression reads no row, but its error reveals that a row has reached it, as in `secret <> 7 OR fails()`.
fn may_reveal_rows(condition: &Scalar) -> bool {
    is_leakproof(condition, &ColumnSet::default()) && has_fallible_part(condition)
}

fn rank(condition: &Scalar) -> Rank {
    let cost = condition.cost();
    if condition.is_volatile() {
        (cost, Precedence::Last)
    } else if condition.is_stable_constant() || cost < EXPENSIVE && is_leakproof(condition, &ColumnSet::default()) {
        // These need no guard. They may be guards whatever they cost: PostgreSQL tests them before a scan, or in an index.
        (cost.min(1.0), Precedence::First)
    } else if equality(condition).is_some() {
        (cost, Precedence::Last)
    } else {
        (cost, Precedence::Normal)
    }
}
