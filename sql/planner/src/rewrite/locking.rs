//! The conditions that pass a locking clause. They decide which rows are locked, so they are those of PostgreSQL.
//!
//! - A condition on a subquery or a view with FOR UPDATE is tested before a row is locked, even if it is volatile. It also joins the
//!   recheck, because the row may change while its lock is awaited.
//! - A condition with IN, ANY or ALL over a subquery does not pass, nor does one with a subquery that reads the row.
//! - Of a join's conditions only constants pass: `s.id + 1 = t.id AND t.id = 7` gives `s.id + 1 = 7`. So do the consequences of an OR
//!   for one side. No join searches a locking subquery once for each row of its other side.
//! - A condition that reads no row reaches every locking clause below it, so that none runs if it is false.
//! - No other condition passes LIMIT or OFFSET, and none enters a CTE that locks rows.

use alluvium_types::DataType;

use super::pushdown::Placement;
use super::simplify::{conjuncts, implied_by_terms, may_substitute, null_with};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;
use crate::proofs::expression_values::equated_expressions;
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

    /// Adds to each side of a join that locks rows the conditions that PostgreSQL derives for it. Another side would only be read
    /// faster with them, and might fail on further rows.
    pub(super) fn narrow_locks(&self, kind: JoinKind, sides: [&Rel; 2], placed: &mut Placement) {
        for at in (0..2).filter(|at| sides[*at].locks_rows()) {
            let derived = self.derived_conditions(kind, sides, at, placed);
            let present = if at == 0 { &mut placed.left } else { &mut placed.right };
            for condition in derived {
                if !present.iter().any(|own| own.same(&condition)) {
                    present.push(condition);
                }
            }
        }
    }

    /// Conditions on side `at` of a join. A row that fails one cannot contribute to the rows above the join.
    fn derived_conditions(&self, kind: JoinKind, sides: [&Rel; 2], at: usize, placed: &Placement) -> Vec<Scalar> {
        let outputs = sides.map(ColumnSet::output);
        let mut own = ColumnSet::defined(sides[0]);
        own.union_with(&ColumnSet::defined(sides[1]));
        let mut joined = outputs[0].clone();
        joined.union_with(&outputs[1]);
        // Conditions that read no row have been placed on the left side, except for a full join.
        let elsewhere: &[Scalar] = match kind {
            JoinKind::Full => &placed.above,
            _ if at == 1 => &placed.left,
            _ => &[],
        };
        let mut derived: Vec<Scalar> =
            elsewhere.iter().filter(|condition| is_one_time(condition, &joined)).cloned().collect();

        if kind == JoinKind::Full {
            // USING merges both keys by COALESCE. Each row of the join has there the key of either of its rows.
            let values = self.expression_values(&[], own, &placed.above);
            for (left, right) in placed.on.iter().flat_map(equated_expressions) {
                let keys = [left, right];
                if is_key_of(&keys[0], &outputs[0], &outputs[1]) && is_key_of(&keys[1], &outputs[1], &outputs[0]) {
                    let merged = Scalar::Coalesce { args: keys.to_vec(), data_type: keys[0].data_type() };
                    derived.extend(values.equalities(&keys[at], &merged));
                }
            }
            return derived;
        }

        // A left or anti join keeps the left rows that have no match, so only the conditions above it restrict them.
        let needs_match = at == 1 || matches!(kind, JoinKind::Inner | JoinKind::Semi);
        let restrictions = if needs_match { &placed.on } else { &placed.above };
        for condition in restrictions.iter().filter(|condition| !condition.is_volatile()) {
            if let Some(implied) = implied_by_terms(condition, &outputs[at], |_| true) {
                conjuncts(implied, &mut derived);
            }
        }
        if needs_match {
            let values = self.expression_values(&sides, own, placed.on.iter().chain(&placed.left).chain(&placed.right));
            for (key, other) in placed.on.iter().flat_map(equated_expressions) {
                let read = ColumnSet::of(&key);
                if read.intersects(&outputs[at]) && !read.intersects(&outputs[1 - at]) {
                    derived.extend(values.equalities(&key, &other));
                }
            }
        }
        derived
    }
}

/// Whether a condition has one result for all rows of an operator with these output columns.
pub(super) fn is_one_time(condition: &Scalar, columns: &ColumnSet) -> bool {
    !ColumnSet::of(condition).intersects(columns) && !condition.is_volatile()
}

/// Whether an expression reads only one side of a full join, and is NULL where the join fills that side with NULL.
fn is_key_of(key: &Scalar, side: &ColumnSet, other_side: &ColumnSet) -> bool {
    null_with(key, side) && !ColumnSet::of(key).intersects(other_side)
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
