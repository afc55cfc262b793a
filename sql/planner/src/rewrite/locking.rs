//! The conditions that pass a locking clause. They decide which rows are locked, so they are those of PostgreSQL.
//!
//! - A condition on a subquery or a view with FOR UPDATE is tested before a row is locked, even if it is volatile. It also joins the
//!   recheck, because the row may change while its lock is awaited.
//! - A condition with IN, ANY or ALL over a subquery does not pass, nor does one with a subquery that reads the row.
//! - Of a join's conditions only constants pass: `s.id = t.id AND t.id = 7` gives `s.id = 7`. No join searches a locking subquery once
//!   for each row of its other side.
//! - Nothing passes LIMIT or OFFSET, or enters a CTE that locks rows.

use alluvium_types::DataType;

use super::simplify::may_substitute;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;
use crate::recheck::add_condition;

impl Planner<'_> {
    /// Pushes predicates through a [`Rel::Lock`] and the select list `exprs` that is computed above it.
    pub(super) fn push_lock(&mut self, mut lock: Rel, exprs: Vec<(ColumnId, Scalar)>, predicates: Vec<Scalar>) -> Rel {
        let mut own = ColumnSet::output(&lock);
        exprs.iter().for_each(|(id, _)| own.insert(*id));
        let volatile: ColumnSet = exprs.iter().filter(|(_, expr)| expr.is_volatile()).map(|(id, _)| *id).collect();
        let (go, stay): (Vec<_>, Vec<_>) = predicates.into_iter().partition(|predicate| {
            !has_subplan(predicate, &own)
                && !ColumnSet::of(predicate).intersects(&volatile)
                && may_substitute(predicate, &exprs)
        });
        let go = self.substituted(go, &exprs);
        let Rel::Lock { input, recheck, .. } = &mut lock else { unreachable!("the caller has matched a lock") };
        go.iter().for_each(|predicate| add_condition(recheck, predicate));
        **input = self.push(input.take(), go);
        lock.mapped(exprs).filtered(stay)
    }
}

/// Whether a predicate has a subquery that PostgreSQL cannot reduce to one value before it reads the rows with the columns `own`.
fn has_subplan(predicate: &Scalar, own: &ColumnSet) -> bool {
    predicate.any(&|part| {
        let Scalar::Subquery(subquery) = part else { return false };
        matches!(subquery.kind, SubqueryKind::Quantified { .. }) || ColumnSet::free(&subquery.query).intersects(own)
    })
}

/// Rewrites `x IN (SELECT … FOR UPDATE)` as `x = ANY (ARRAY (SELECT … FOR UPDATE))`. The subquery then runs once, and gives the same
/// rows to the search and to the recheck. One that [`takes_constants`] is left to become a join.
pub(crate) fn run_locking_once(rel: &mut Rel) {
    rel.for_each_rel_mut(&mut |rel| {
        let has_conditions = matches!(rel, Rel::Filter { .. } | Rel::Join { kind: JoinKind::Inner, .. });
        rel.for_each_scalar_mut(&mut |scalar| match scalar {
            Scalar::Subquery(subquery) if has_conditions && takes_constants(subquery) => {}
            other => replace_by_arrays(other),
        });
    });
}

/// Whether a condition with IN is a join in PostgreSQL, through which a constant for its left operand can reach a locking clause.
fn takes_constants(subquery: &Subquery) -> bool {
    let SubqueryKind::Quantified { left, all: false, .. } = &subquery.kind else { return false };
    !subquery.is_subplan
        && left.iter().any(|value| !ColumnSet::of(value).is_empty())
        && !left.iter().any(|value| value.is_volatile() || value.has_subquery())
        && subquery.query.locks_rows()
        && !has_limit(&subquery.query)
}

fn has_limit(rel: &Rel) -> bool {
    let mut found = matches!(rel, Rel::Limit { .. });
    rel.for_each_input(&mut |input| found = found || has_limit(input));
    found
}

/// Rewrites a scalar, but not the queries in it, whose own conditions may be joins.
fn replace_by_arrays(scalar: &mut Scalar) {
    scalar.for_each_child_mut(&mut replace_by_arrays);
    let Scalar::Subquery(subquery) = scalar else { return };
    if !subquery.query.locks_rows() || !ColumnSet::free(&subquery.query).is_empty() {
        return;
    }
    let SubqueryKind::Quantified { left, operators, all: false } = &subquery.kind else { return };
    let ([left], [operator]) = (left.as_slice(), operators.as_slice()) else { return };
    let element = operator.args().get(1).copied().unwrap_or(DataType::TEXT);
    if !operator.is_equality() || element.base.is_polymorphic() {
        return;
    }
    let array = Subquery {
        kind: SubqueryKind::Array,
        query: subquery.query.clone(),
        output: subquery.output.clone(),
        data_type: element.bare().to_array(),
        is_subplan: false,
    };
    *scalar = Scalar::Quantified {
        expr: Box::new(left.clone()),
        operator: operator.clone(),
        array: Box::new(Scalar::Subquery(Box::new(array))),
        all: false,
    };
}
