//! The order of the conditions of one operator: cheap ones first.
//!
//! SQL promises no order, but applications rely on that of PostgreSQL: `v::int = 1 AND kind = 'n'` casts only rows of that kind.
//! Conditions that a barrier separates are in different operators, or form a single AND, whose terms keep their order.

use super::leakproof::is_leakproof;
use super::simplify::equality;
use crate::logical::column_set::ColumnSet;
use crate::logical::scalar::Scalar;

/// The cost from which a leakproof condition loses its precedence: the default of a user-defined function.
const EXPENSIVE: f64 = 100.0;

/// The precedence among conditions of equal cost.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Precedence {
    First,
    Normal,
    /// PostgreSQL appends equalities to the other conditions. A volatile condition must not overtake them here, because it
    /// would have effects on rows that an index search skips there.
    Last,
}

/// The conditions in the order of their evaluation. The sort is stable.
pub(crate) fn cheapest_first(conditions: &[Scalar]) -> Vec<&Scalar> {
    let mut ranked: Vec<_> = conditions.iter().map(|condition| (rank(condition), condition)).collect();
    ranked.sort_by(|(a, _), (b, _)| a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1)));
    ranked.into_iter().map(|(_, condition)| condition).collect()
}

fn rank(condition: &Scalar) -> (f64, Precedence) {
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
