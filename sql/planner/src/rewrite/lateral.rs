//! Pull-up of LATERAL subqueries. One that only filters and joins becomes an ordinary join, which can be hashed:
//! `a, LATERAL (SELECT f(b.v) FROM b WHERE b.k = a.k)` is `SELECT f(b.v) FROM a JOIN b ON b.k = a.k`.
//!
//! The subquery's other conditions then meet all rows of `b`, as in PostgreSQL. The forms that PostgreSQL does not pull up keep an
//! operator that prevents it here: a limit, a sort, or [`Rel::fenced`].

use super::decorrelate::pull_up;
use super::simplify::{equality, may_substitute, rejects_null, substitute};
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

/// The components of a lateral join after its subquery has been pulled up, so that the right side no longer references
/// the left.
pub(crate) struct PulledUp {
    pub right: Rel,
    pub on: Vec<Scalar>,
    /// The subquery's select list. It is computed above the join, so that rows without a match raise no errors.
    pub exprs: Vec<(ColumnId, Scalar)>,
}

/// Converts a LATERAL subquery to an ordinary join. Returns `None` unless `right` only filters and joins, and has an
/// equality that joins it to `left`.
pub(crate) fn pull_up_lateral(kind: JoinKind, left: &Rel, right: &Rel, on: &[Scalar]) -> Option<PulledUp> {
    let (exprs, body) = match right {
        Rel::Map { input, exprs } => (&exprs[..], input.as_ref()),
        other => (&[][..], other),
    };
    if !matches!(kind, JoinKind::Inner | JoinKind::Left) || !matches!(body, Rel::Filter { .. } | Rel::Join { .. }) {
        return None;
    }
    let free = ColumnSet::free(body);
    if free.is_empty() || !free.intersects(&ColumnSet::output(left)) || !has_independent_inputs(body) {
        return None;
    }
    if right.is_volatile() || exprs.iter().any(|(_, expr)| expr.has_subquery() || expr.is_group_value()) {
        return None;
    }
    if !on.iter().all(|condition| may_substitute(condition, exprs)) {
        return None;
    }
    let mut pulled = Vec::new();
    let right = pull_up(body.clone(), &ColumnSet::defined(body), &mut pulled);
    let columns = ColumnSet::output(&right);
    // Above a left join, this condition is true of exactly the rows that have a match.
    let has_match = pulled.iter().find(|term| equality(term).is_some() && rejects_null(term, &columns))?.clone();
    if !ColumnSet::free(&right).is_empty() {
        return None;
    }
    for mut condition in on.iter().cloned() {
        substitute(&mut condition, exprs);
        pulled.push(condition);
    }
    let above = |(id, expr): &(ColumnId, Scalar)| match expr {
        _ if kind == JoinKind::Inner => (*id, expr.clone()),
        Scalar::Column { id: read, .. } if columns.contains(*read) => (*id, expr.clone()),
        _ => {
            let branches = vec![(has_match.clone(), expr.clone())];
            (*id, Scalar::Case { branches, otherwise: None, data_type: expr.data_type() })
        }
    };
    let exprs = exprs.iter().map(above).collect();
    Some(PulledUp { right, on: pulled, exprs })
}

/// Whether only filters and inner joins at the top of a tree read columns from outside it.
fn has_independent_inputs(rel: &Rel) -> bool {
    match rel {
        Rel::Filter { input, .. } => has_independent_inputs(input),
        Rel::Join { kind: JoinKind::Inner, left, right, .. } => {
            has_independent_inputs(left) && has_independent_inputs(right)
        }
        other => ColumnSet::free(other).is_empty(),
    }
}
