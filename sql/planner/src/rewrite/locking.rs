//! The conditions that pass a locking clause. They decide which rows are locked, so they are those of PostgreSQL.
//!
//! - A condition on a subquery or a view with FOR UPDATE is tested before a row is locked, even if it is volatile. It also joins the
//!   recheck, because the row may change while its lock is awaited.
//! - A condition with IN, ANY or ALL over a subquery does not pass, nor does one with a subquery that reads the row. But IN over constant
//!   VALUES or over a SELECT without FROM passes as a comparison with those values.
//! - A volatile condition that reads only one side of a join is tested on that side, if it locks rows.
//! - Of a join's conditions only constants pass: `s.id + 1 = t.id AND t.id = 7` gives `s.id + 1 = 7`. So do the consequences of an OR
//!   for one side. No join searches a locking subquery once for each row of its other side.
//! - A condition that reads no row is tested before any locking clause below it runs ([`super::one_time`]).
//! - No condition passes LIMIT or OFFSET, and none enters a CTE that locks rows.
//! - A left join that nothing reads is left out with its locking clauses only if its right side is grouped by the keys of the join.

use alluvium_types::DataType;

use super::constant_folding::fold;
use super::pushdown::Placement;
use super::simplify::{conjuncts, implied_by_terms, may_substitute, null_with, substitute};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;
use crate::proofs::equality::equated;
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

    /// Adds the conditions that PostgreSQL would derive to each join side that locks rows. A side without locks does
    /// not get them: they would only speed it up, and might raise errors on additional rows.
    pub(super) fn narrow_locks(&self, kind: JoinKind, sides: [&Rel; 2], placed: &mut Placement) {
        for at in (0..2).filter(|at| sides[*at].locks_rows()) {
            let derived = self.derived_conditions(kind, sides, at, placed);
            move_volatile_conditions(kind, sides, at, placed);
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
        let mut derived = Vec::new();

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
        if kind == JoinKind::Semi && at == 0 {
            derived.extend(placed.on.iter().filter_map(|condition| self.with_listed_values(condition, sides[1])));
        }
        derived
    }

    /// For the condition `x = y` of a semi join whose `right` side lists the values of `y`: the comparison of `x` with those values.
    fn with_listed_values(&self, condition: &Scalar, right: &Rel) -> Option<Scalar> {
        let Scalar::Call { function: operator, args, data_type } = condition else { return None };
        let [key, listed] = args.as_slice() else { return None };
        if !operator.is_equality()
            || condition.is_volatile()
            || ColumnSet::of(key).intersects(&ColumnSet::output(right))
        {
            return None;
        }
        let values = self.listed_values(listed.clone(), right)?;
        if let [value] = values.as_slice() {
            let args = vec![key.clone(), value.clone()];
            return value.is_stable_constant().then(|| Scalar::Call {
                function: operator.clone(),
                args,
                data_type: *data_type,
            });
        }
        let element = *operator.args().get(1)?;
        let is_constant = |value: &Scalar| matches!(value, Scalar::Literal { .. } | Scalar::Parameter { .. });
        if element.base.is_polymorphic() || !values.iter().all(is_constant) {
            return None;
        }
        let mut array = Scalar::ArrayLiteral { elements: values, data_type: element.bare().to_array() };
        fold(&mut array, &self.context.eval);
        Some(Scalar::Quantified {
            expr: Box::new(key.clone()),
            operator: operator.clone(),
            array: Box::new(array),
            all: false,
        })
    }

    /// The values of an expression in the rows of VALUES or of a SELECT without FROM. `None` for any other tree.
    fn listed_values(&self, mut expr: Scalar, rel: &Rel) -> Option<Vec<Scalar>> {
        match rel {
            Rel::Map { input, exprs } if may_substitute(&expr, exprs) => {
                substitute(&mut expr, exprs);
                self.listed_values(expr, input)
            }
            Rel::Values { rows, columns } => {
                let value_in = |row: &Vec<Scalar>| {
                    let definitions: Vec<_> = columns.iter().copied().zip(row.iter().cloned()).collect();
                    let mut value = may_substitute(&expr, &definitions).then(|| expr.clone())?;
                    substitute(&mut value, &definitions);
                    fold(&mut value, &self.context.eval);
                    Some(value)
                };
                rows.iter().map(value_in).collect()
            }
            _ => None,
        }
    }
}

/// Moves the volatile conditions that restrict only side `at` of a join to that side.
fn move_volatile_conditions(kind: JoinKind, sides: [&Rel; 2], at: usize, placed: &mut Placement) {
    let restrictions = match (kind, at) {
        (JoinKind::Full | JoinKind::Right, _) => return,
        (JoinKind::Inner, _) | (_, 1) => &mut placed.on,
        _ => &mut placed.above,
    };
    let outputs = sides.map(ColumnSet::output);
    let moved = restrictions.extract_if(.., |condition| {
        let read = ColumnSet::of(condition);
        condition.is_volatile() && read.intersects(&outputs[at]) && !read.intersects(&outputs[1 - at])
    });
    let side = if at == 0 { &mut placed.left } else { &mut placed.right };
    side.extend(moved);
}

/// Returns whether the right side of a left join is unique on the join keys because it groups by them. This is
/// PostgreSQL's only uniqueness proof for a subquery, so PostgreSQL takes the row locks of every other subquery.
pub(super) fn is_grouped_by_join_keys(right: &Rel, on: &[Scalar]) -> bool {
    let is_join_key =
        |id: ColumnId| on.iter().flat_map(equated).any(|(own, other)| own == id && !ColumnSet::of(other).is_empty());
    match right {
        Rel::Map { input, .. } | Rel::Filter { input, .. } => is_grouped_by_join_keys(input, on),
        Rel::Aggregate { keys, sets: None, .. } => keys.iter().all(|(id, _)| is_join_key(*id)),
        Rel::Distinct { columns, on: None, .. } | Rel::SetOp { columns, all: false, .. } => {
            columns.iter().copied().all(is_join_key)
        }
        Rel::Distinct { on: Some(keys), .. } => {
            keys.iter().all(|key| matches!(key, Scalar::Column { id, .. } if is_join_key(*id)))
        }
        _ => false,
    }
}

/// Whether an expression reads only one side of a full join, and is NULL where the join fills that side with NULL.
fn is_key_of(key: &Scalar, side: &ColumnSet, other_side: &ColumnSet) -> bool {
    null_with(key, side) && !ColumnSet::of(key).intersects(other_side)
}

/// Whether a predicate has a subquery that PostgreSQL cannot reduce to one value before it reads the rows with the columns `own`.
pub(crate) fn has_subplan(predicate: &Scalar, own: &ColumnSet) -> bool {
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

/// Returns whether PostgreSQL would turn an IN subquery into a join, and could then propagate a constant from its left
/// operand to a locking clause.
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

/// Rewrites `IN (SELECT … FOR UPDATE)` within an expression to `= ANY (ARRAY (…))`. It does not descend into
/// subqueries, whose own conditions may become joins.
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
