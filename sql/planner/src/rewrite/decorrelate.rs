//! Decorrelation: turns subqueries in WHERE and ON into joins.
//!
//! - `[NOT] EXISTS (q)` becomes a semi or anti join on the predicates of `q` that read outer columns.
//! - `x IN (q)` becomes a semi join; `x NOT IN (q)` an anti join, but only where neither side can be NULL
//!   (else a NULL in `q` must make the answer unknown, which a join cannot say).
//! - A scalar aggregate over rows that match the outer row (`x < (SELECT avg(y) … WHERE k = outer.k)`)
//!   becomes a left join with the aggregate grouped by `k`; where there are no rows, what the aggregates
//!   give over nothing (0 for count) is put in. The join computes groups that no outer row asks for, so it
//!   is made only if nothing in them may fail or lock rows.
//!
//! PostgreSQL joins only some correlated subqueries, and runs the others for each outer row. A join for one of those must not fail on
//! rows that no outer row asks for ([`super::guards`]), and is not made if it would lock such rows.
//!
//! Any other form stays a subquery and is run as one. So does a condition that reads no row of its filter ([`super::one_time`]).

use alluvium_types::functions::{FunctionRef, Intrinsic};
use alluvium_types::{DataType, Datum};

use super::ctes::locks_at_any_level;
use super::fallible::{aggregate_may_fail, node_may_fail, tree_may_fail};
use super::guards::{TestedColumns, guarded_conditions};
use super::lateral::pull_up_lateral;
use super::one_time::{is_guard, is_one_time};
use super::projection_pull_up::run_once;
use super::simplify::{conjuncts, substitute};
use crate::Planner;
use crate::binder::expressions::constant;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;
use crate::proofs::equality::{of_one_type, strict_equi_sides};

/// The kind, the right side and the conditions of a join that replaces a subquery.
type SemiJoin = (JoinKind, Rel, Vec<Scalar>);

impl Planner<'_> {
    /// Turns the subqueries of a tree into joins, the outermost first.
    pub(super) fn decorrelate(&mut self, rel: &mut Rel, tested: &TestedColumns) {
        prepare_join(rel);
        if let Rel::Filter { input, predicates } = rel
            && predicates.iter().any(Scalar::has_subquery)
        {
            let mut all = Vec::new();
            std::mem::take(predicates).into_iter().for_each(|predicate| conjuncts(predicate, &mut all));
            (**input, *predicates) = self.unnest(input.take(), all, tested);
        }
        rel.for_each_input_mut(&mut |input| self.decorrelate(input, tested));
        rel.for_each_scalar_mut(&mut |scalar| {
            scalar.for_each_subquery_mut(&mut |query| self.decorrelate(query, tested))
        });
    }

    /// Takes subqueries out of the predicates over `input`.
    fn unnest(&mut self, mut input: Rel, predicates: Vec<Scalar>, tested: &TestedColumns) -> (Rel, Vec<Scalar>) {
        let mut kept = Vec::with_capacity(predicates.len());
        let mut joins: Vec<SemiJoin> = Vec::new();
        let mut has_correlated_filter = false;
        let own = ColumnSet::output(&input);
        for predicate in predicates {
            match predicate {
                predicate if is_one_time(&predicate, &own) => kept.push(self.one_time_test(predicate)),
                Scalar::Subquery(subquery) if self.may_be_guard(&subquery, tested) => {
                    kept.push(Scalar::Subquery(subquery))
                }
                Scalar::Subquery(subquery) => match self.semi_join(subquery) {
                    Ok(join) => joins.push(join),
                    Err(subquery) => kept.push(Scalar::Subquery(subquery)),
                },
                mut predicate => {
                    if predicate.has_subquery() {
                        has_correlated_filter |= predicate.has_correlated_subquery();
                        input = self.join_scalar_subqueries(input, &mut predicate);
                    }
                    kept.push(predicate);
                }
            }
        }
        // PostgreSQL tests a scalar subquery in the scan, where it guards the keys of these joins. As a join it could follow them.
        if has_correlated_filter && joins.iter().flat_map(|(_, _, on)| on).any(|key| key.any(&node_may_fail)) {
            input = input.filtered(kept.extract_if(.., |predicate| !predicate.is_volatile()).collect()).fenced();
        }
        // Predicates on the input alone go below the joins when they are pushed on from here.
        for (kind, right, on) in joins {
            input = Rel::Join { kind, left: Box::new(input), right: Box::new(right), on };
        }
        (input, kept)
    }

    /// Rewrites an IN that reads no row of its filter as EXISTS, which can search an index for the value. Any other condition is
    /// returned as it is.
    fn one_time_test(&mut self, condition: Scalar) -> Scalar {
        let Scalar::Subquery(mut subquery) = condition else { return condition };
        let SubqueryKind::Quantified { left, .. } = &mut subquery.kind else { return Scalar::Subquery(subquery) };
        for value in left.iter_mut().filter(|value| value.is_stable_constant() && value.calls_routine()) {
            *value = run_once(value.clone(), &mut self.columns);
        }
        Scalar::Subquery(match self.semi_join(subquery) {
            Ok((kind, right, on)) => Box::new(Subquery {
                kind: SubqueryKind::Exists { negated: kind == JoinKind::Anti },
                query: right.filtered(on),
                output: Vec::new(),
                data_type: DataType::BOOL,
                is_subplan: true,
            }),
            Err(subquery) => subquery,
        })
    }

    /// Whether a subquery is an uncorrelated NOT IN on a table whose rows can make a condition fail.
    fn may_be_guard(&self, subquery: &Subquery, tested: &TestedColumns) -> bool {
        let SubqueryKind::Quantified { left, all: true, .. } = &subquery.kind else { return false };
        let [Scalar::Column { id, .. }] = left.as_slice() else { return false };
        let Some((table, position)) = self.columns.table_column(*id) else { return false };
        let first = id - position;
        (first..first + table.columns.len()).any(|column| tested.fallibly.contains(column))
            && ColumnSet::free(&subquery.query).is_empty()
    }

    /// Converts an EXISTS, IN or NOT IN subquery to the kind, the right side and the conditions of a join.
    fn semi_join(&mut self, subquery: Box<Subquery>) -> Result<SemiJoin, Box<Subquery>> {
        let kind = match &subquery.kind {
            SubqueryKind::Exists { negated } => {
                if *negated {
                    JoinKind::Anti
                } else {
                    JoinKind::Semi
                }
            }
            SubqueryKind::Quantified { operators, all: false, .. }
                if operators.iter().all(FunctionRef::is_equality) =>
            {
                JoinKind::Semi
            }
            SubqueryKind::Quantified { left, operators, all: true }
                if operators.len() == 1
                    && operators[0].intrinsic() == Some(Intrinsic::NOT_EQUAL)
                    && !self.nullable(&left[0])
                    && !self.nullable_output(&subquery.query, subquery.output[0]) =>
            {
                JoinKind::Anti
            }
            _ => return Err(subquery),
        };
        let exists = matches!(subquery.kind, SubqueryKind::Exists { .. });
        let free = ColumnSet::free(&subquery.query);
        if exists && free.is_empty() {
            // Asked once per statement as it is.
            return Err(subquery);
        }
        // A join would evaluate the left operand for each pair of rows, and a correlated query only once.
        if matches!(&subquery.kind, SubqueryKind::Quantified { left, .. } if left.iter().any(Scalar::is_volatile))
            || !free.is_empty() && subquery.query.is_volatile()
        {
            return Err(subquery);
        }
        let original = subquery.clone();
        let Subquery { kind: asked, query, output, .. } = *subquery;
        let mut query = query;
        if exists {
            query = strip_for_exists(query);
        }
        // PostgreSQL joins an EXISTS that reads the outer row only in its WHERE clause, and then reads any rows of its tables.
        let is_plain_exists = exists
            && !original.is_subplan
            && matches!(&query, Rel::Filter { input, .. } if ColumnSet::free(input).is_empty());
        let needs_guards = !free.is_empty() && !is_plain_exists;
        if needs_guards && locks_at_any_level(&query) {
            return Err(original);
        }
        let defined = ColumnSet::defined(&query);
        let mut on = Vec::new();
        // In PostgreSQL the whole WHERE clause becomes the condition of an anti join, which has no one-time filter.
        if is_plain_exists
            && kind == JoinKind::Anti
            && let Rel::Filter { predicates, .. } = &mut query
        {
            on.extend(
                predicates.extract_if(.., |predicate| !predicate.has_subquery() && is_guard(predicate, &defined)),
            );
        }
        let mut query = if free.is_empty() { query } else { pull_up(query, &defined, &mut on) };
        if !ColumnSet::free(&query).is_empty() || on.iter().any(Scalar::is_volatile) {
            return Err(original);
        }
        let mut outputs = ColumnSet::output(&query);
        let mut comparisons = Vec::new();
        if let SubqueryKind::Quantified { left, operators, .. } = asked {
            for ((left, operator), output) in left.into_iter().zip(operators).zip(&output) {
                outputs.insert(*output);
                let equal = match operator.is_equality() {
                    true => operator,
                    false => match crate::binder::equal_operator(&operator) {
                        Some(equal) => equal,
                        None => return Err(original),
                    },
                };
                comparisons.push(Scalar::Call {
                    function: equal,
                    args: vec![left, self.columns.scalar(*output)],
                    data_type: DataType::BOOL,
                });
            }
        }
        // An EXISTS that reads the outer row only in its select list has no ties, and reads the same rows for each.
        if needs_guards && !on.is_empty() {
            let Some(guarded) = guarded_conditions(&mut query, on, comparisons) else { return Err(original) };
            on = guarded;
        } else {
            on.append(&mut comparisons);
        }
        // Pulled predicates may read only what the right side still puts out.
        let mut read = ColumnSet::default();
        on.iter().for_each(|condition| read.add(condition));
        let lost = read.minus(&outputs);
        let lost_inner: ColumnSet =
            (0..self.columns.infos.len()).filter(|id| lost.contains(*id) && defined.contains(*id)).collect();
        if !lost_inner.is_empty() {
            return Err(original);
        }
        Ok((kind, query, on))
    }

    /// Replaces correlated scalar aggregates inside a predicate by columns of a left join.
    fn join_scalar_subqueries(&mut self, input: Rel, predicate: &mut Scalar) -> Rel {
        let mut input = Some(input);
        self.replace_scalar(&mut input, predicate);
        input.expect("put back after every step")
    }

    fn replace_scalar(&mut self, input: &mut Option<Rel>, scalar: &mut Scalar) {
        if let Scalar::Subquery(subquery) = scalar
            && matches!(subquery.kind, SubqueryKind::Scalar)
        {
            // Copies of a subquery share their column ids, so only one of them can be joined.
            if input.as_ref().is_some_and(|input| !ColumnSet::output(input).contains(subquery.output[0]))
                && let Some((right, on, value)) = self.grouped_subquery(subquery)
            {
                let left = input.take().expect("put back after every step");
                *input = Some(Rel::Join { kind: JoinKind::Left, left: Box::new(left), right: Box::new(right), on });
                *scalar = value;
            }
            return;
        }
        // Only where it is evaluated whatever the others give: an error in a branch not taken must not show.
        match scalar {
            // The predicate may be pushed down to the groups.
            _ if node_may_fail(scalar) => {}
            Scalar::Call { .. } | Scalar::Cast { .. } | Scalar::Not(_) | Scalar::InList { .. } => {
                scalar.for_each_child_mut(&mut |child| self.replace_scalar(input, child));
            }
            _ => {}
        }
    }

    /// Rewrites a correlated aggregate subquery to group by its correlation keys. Returns the right side of the join,
    /// the join conditions and the value to read.
    fn grouped_subquery(&mut self, subquery: &Subquery) -> Option<(Rel, Vec<Scalar>, Scalar)> {
        // The copies of a subquery that gives a row share their column ids, and so cannot be joined side by side.
        if ColumnSet::free(&subquery.query).is_empty() || subquery.query.is_volatile() || subquery.data_type.is_record()
        {
            return None;
        }
        let (exprs, aggregate) = match &subquery.query {
            Rel::Map { input, exprs } => (exprs.clone(), input.as_ref()),
            other => (Vec::new(), other),
        };
        let Rel::Aggregate { input, keys, aggregates, sets: None } = aggregate else { return None };
        if !keys.is_empty() || exprs.iter().any(|(_, expr)| expr.has_subquery() || expr.is_volatile()) {
            return None;
        }
        let defined = ColumnSet::defined(&subquery.query);
        let mut pulled = Vec::new();
        let inner = pull_up(input.as_ref().clone(), &defined, &mut pulled);
        let mut remaining = ColumnSet::free(&inner);
        aggregates.iter().for_each(|(_, aggregate)| {
            aggregate.for_each_scalar(&mut |scalar| {
                remaining.union_with(&ColumnSet::of(scalar).minus(&defined));
            })
        });
        exprs.iter().for_each(|(_, expr)| remaining.union_with(&ColumnSet::of(expr).minus(&defined)));
        // The value over no rows is known of built-in aggregates only.
        let builtin = aggregates.iter().all(|(_, aggregate)| aggregate.function.is_builtin());
        if !remaining.is_empty() || pulled.is_empty() || !builtin {
            return None;
        }
        if tree_may_fail(&inner)
            || locks_at_any_level(&inner)
            || aggregates.iter().any(|(_, aggregate)| aggregate_may_fail(aggregate))
            || exprs.iter().any(|(_, expr)| expr.any(&node_may_fail))
        {
            return None;
        }
        let mut keys: Vec<(ColumnId, Scalar)> = Vec::new();
        let mut on = Vec::new();
        let is_guarded = pulled.len() > 1;
        for mut condition in pulled {
            // Both sides are computed for all rows, also for those that another condition would have kept from them.
            if is_guarded && condition.any(&node_may_fail) {
                return None;
            }
            // The groups must be those of the converted values, or an outer row could match two of them.
            of_one_type(&mut condition);
            let (left, right) = strict_equi_sides(&condition)?;
            let inside =
                |scalar: &Scalar| ColumnSet::of(scalar).is_subset(&defined) && !ColumnSet::of(scalar).is_empty();
            let outside = |scalar: &Scalar| !ColumnSet::of(scalar).intersects(&defined);
            let (own, flipped) = match (inside(left) && outside(right), inside(right) && outside(left)) {
                (true, _) => (left.clone(), false),
                (_, true) => (right.clone(), true),
                _ => return None,
            };
            let id = match keys.iter().find(|(_, key)| key.same(&own)) {
                Some((id, _)) => *id,
                None => {
                    let id = match &own {
                        Scalar::Column { id, .. } => *id,
                        own => self.columns.add(own.data_type(), "key"),
                    };
                    keys.push((id, own));
                    id
                }
            };
            let mut joined = condition.clone();
            if let Scalar::Call { args, .. } = &mut joined {
                args[usize::from(flipped)] = self.columns.scalar(id);
            }
            on.push(joined);
        }
        let marker = self.columns.scalar(keys[0].0);
        let output = subquery.output[0];
        let over_nothing: Vec<(ColumnId, Scalar)> = aggregates
            .iter()
            .map(|(id, aggregate)| {
                let value = match aggregate.function.intrinsic() {
                    Some(Intrinsic::Count | Intrinsic::CountPairs) => {
                        Scalar::Literal { value: Datum::Int8(0), data_type: DataType::INT8 }
                    }
                    _ => Scalar::null(aggregate.data_type),
                };
                (*id, value)
            })
            .collect();
        let mut empty = exprs
            .iter()
            .find(|(id, _)| *id == output)
            .map_or_else(|| self.columns.scalar(output), |(_, expr)| expr.clone());
        substitute(&mut empty, &over_nothing);
        let eval = &self.context.eval;
        empty.rewrite(&mut |part| {
            let taken = std::mem::replace(part, Scalar::bool(true));
            *part = constant::fold(taken, eval);
        });
        let value = self.columns.scalar(output);
        let value = match &empty {
            Scalar::Literal { value: Datum::Null, .. } => value,
            _ => {
                let data_type = value.data_type();
                let missing = Scalar::IsNull { expr: Box::new(marker), negated: false };
                Scalar::Case { branches: vec![(missing, empty)], otherwise: Some(Box::new(value)), data_type }
            }
        };
        let right = Rel::Aggregate { input: Box::new(inner), keys, aggregates: aggregates.clone(), sets: None };
        Some((right.mapped(exprs), on, value))
    }
}

/// Pulls up the lateral subquery of a join, or else moves EXISTS and IN from its conditions to a filter, where they can become joins.
fn prepare_join(rel: &mut Rel) {
    let Rel::Join { kind, left, right, on } = rel else { return };
    if let Some(pulled) = pull_up_lateral(*kind, left, right, on) {
        **right = pulled.right;
        *on = pulled.on;
        *rel = rel.take().mapped(pulled.exprs);
        return;
    }
    let is_inner = *kind == JoinKind::Inner;
    let may_move = |condition: &mut Scalar| {
        matches!(condition, Scalar::Subquery(_))
            && !condition.is_volatile()
            && (is_inner || *kind == JoinKind::Left && !ColumnSet::of(condition).intersects(&ColumnSet::output(left)))
    };
    let moved: Vec<Scalar> = on.extract_if(.., may_move).collect();
    if is_inner {
        *rel = rel.take().filtered(moved);
    } else {
        **right = right.take().filtered(moved);
    }
}

/// Removes the operators that do not affect whether a query has a row, which is all that EXISTS tests.
pub(crate) fn strip_for_exists(rel: Rel) -> Rel {
    match rel {
        Rel::Map { input, .. } | Rel::Sort { input, .. } | Rel::Distinct { input, on: None, .. } => {
            strip_for_exists(*input)
        }
        Rel::Limit {
            input, limit: Some(Scalar::Literal { value: Datum::Int8(1..), .. }) | None, offset: None, ..
        } => strip_for_exists(*input),
        other => other,
    }
}

/// Moves the predicates that read outer columns (columns not in `defined`) from a tree into `pulled`. They are taken
/// from filters and inner join conditions, but only below operators that leave rows unchanged.
pub(crate) fn pull_up(rel: Rel, defined: &ColumnSet, pulled: &mut Vec<Scalar>) -> Rel {
    match rel {
        Rel::Filter { input, predicates } => {
            let mut all = Vec::new();
            predicates.into_iter().for_each(|predicate| conjuncts(predicate, &mut all));
            let (outer, own): (Vec<_>, Vec<_>) =
                all.into_iter().partition(|predicate| !ColumnSet::of(predicate).is_subset(defined));
            // A subquery that itself reaches out further is left alone.
            let (stay, go): (Vec<_>, Vec<_>) = outer.into_iter().partition(Scalar::has_subquery);
            pulled.extend(go);
            let input = pull_up(*input, defined, pulled);
            input.filtered(own.into_iter().chain(stay).collect())
        }
        Rel::Join { kind: JoinKind::Inner, left, right, on } => {
            let (outer, own): (Vec<_>, Vec<_>) =
                on.into_iter().partition(|condition| !ColumnSet::of(condition).is_subset(defined));
            pulled.extend(outer);
            let left = Box::new(pull_up(*left, defined, pulled));
            let right = Box::new(pull_up(*right, defined, pulled));
            Rel::Join { kind: JoinKind::Inner, left, right, on: own }
        }
        Rel::Map { input, exprs } => {
            let input = pull_up(*input, defined, pulled);
            Rel::Map { input: Box::new(input), exprs }
        }
        Rel::Sort { input, keys } => {
            let input = pull_up(*input, defined, pulled);
            Rel::Sort { input: Box::new(input), keys }
        }
        other => other,
    }
}
