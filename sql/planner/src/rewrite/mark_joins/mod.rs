//! Mark joins: the subqueries that decorrelation leaves in expressions, as left joins for the columnar engine.
//!
//! - EXISTS and IN become a join with the distinct keys of the subquery. An added column, the mark, is true where a row has a match.
//!   One inequality is tested on the least or greatest value of each key (`correlation`). Other conditions need a semi join (`matches`).
//! - A semi or anti join by one inequality alone becomes such a join too, instead of a loop.
//! - A scalar subquery that reads a CTE of the query around it becomes a join with its only row.
//!
//! The joins compute rows that the statement may not ask for. They are therefore only for columnar parts, whose errors make the
//! row engine run the original tree.

mod correlation;
mod matches;

use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, DataType};
use correlation::{Correlation, aggregate};

use super::decorrelate::{pull_up, strip_for_exists};
use crate::Planner;
use crate::binder::equal_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Aggregate, ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::JoinKind;

/// The maximum number of subqueries that become joins. Each join makes the tree deeper.
const MAX_SUBQUERIES: usize = 32;

impl Planner<'_> {
    /// Returns a copy of the tree with subqueries replaced by mark joins, which are left joins that flag the matching
    /// rows. Returns `None` if there is nothing to replace, or if a subquery cannot be joined.
    pub(crate) fn with_mark_joins(&mut self, rel: &Rel) -> Option<Rel> {
        if !has_candidate(rel) || rel.is_volatile() {
            return None;
        }
        let mut rel = rel.clone();
        let mut joiner = Joiner { planner: self, joined: Vec::new(), keys: ColumnSet::default(), pending: Vec::new() };
        joiner.tree(&mut rel)?;
        (!joiner.joined.is_empty()).then_some(rel)
    }
}

/// The state of the rewrite that turns subqueries into left joins for the columnar engine. If a method returns `None`,
/// the partly rewritten tree must be discarded.
struct Joiner<'p, 'c> {
    planner: &'p mut Planner<'c>,
    /// The columns of each subquery converted to a join so far. Copies of a subquery share column ids, so two copies
    /// cannot both be joined.
    joined: Vec<ColumnSet>,
    /// The column ids already used as GROUP BY outputs of converted subqueries. Grouping the same subquery again
    /// requires new ids.
    keys: ColumnSet,
    /// The left joins that replace the current operator's subqueries and must still be inserted below that operator.
    pending: Vec<Pending>,
}

/// A left join that replaces a subquery and has not been attached to its left input yet.
enum Pending {
    /// A plain left join, given by its right side and its conditions.
    Join(Rel, Vec<Scalar>),
    /// A join with the outer values that have a match. The fields are the arguments of [`Planner::matched_values`].
    Matches { query: Rel, on: Vec<Scalar>, mark: ColumnId },
}

impl Joiner<'_, '_> {
    fn tree(&mut self, rel: &mut Rel) -> Option<()> {
        if self.joined.len() < MAX_SUBQUERIES
            && let Some(correlation) = sole_inequality(rel)
            && let Rel::Join { kind, left, right, .. } = rel
        {
            self.joined.push(ColumnSet::output(right));
            let test = is_true(self.mark_by_groups(right.take(), correlation)?, *kind == JoinKind::Anti);
            self.input(left)?;
            *rel = left.take().filtered(vec![test]);
            return Some(());
        }
        if let Rel::Join { kind: JoinKind::Inner, on, .. } = rel {
            let above: Vec<Scalar> = on.extract_if(.., |condition| condition.has_subquery()).collect();
            *rel = rel.take().filtered(above);
        }
        let mut outcome = Some(());
        match rel {
            Rel::Filter { input, predicates } => {
                let mut above = Vec::new();
                let mut below = Vec::new();
                for mut predicate in std::mem::take(predicates) {
                    let joins = self.pending.len();
                    self.scalar(&mut predicate, true)?;
                    if self.pending.len() > joins { above.push(predicate) } else { below.push(predicate) }
                }
                if above.is_empty() {
                    *predicates = below;
                } else {
                    **input = input.take().filtered(below);
                    *predicates = above;
                }
            }
            Rel::Map { .. } | Rel::Aggregate { .. } => {
                rel.for_each_scalar_mut(&mut |scalar| outcome = outcome.and_then(|()| self.scalar(scalar, false)));
            }
            _ => {}
        }
        rel.for_each_input_mut(&mut |input| outcome = outcome.and_then(|()| self.input(input)));
        outcome
    }

    /// Adds the pending joins to the input of an operator, and rewrites the input.
    fn input(&mut self, input: &mut Rel) -> Option<()> {
        if !self.pending.is_empty() && is_sorted(input) {
            return None;
        }
        let mut joins = Vec::new();
        for pending in std::mem::take(&mut self.pending) {
            joins.push(match pending {
                Pending::Join(right, on) => (right, on),
                Pending::Matches { query, on, mark } => self.planner.matched_values(input, query, on, mark)?,
            });
        }
        self.tree(input)?;
        for (mut right, on) in joins {
            self.tree(&mut right)?;
            *input = Rel::Join { kind: JoinKind::Left, left: Box::new(input.take()), right: Box::new(right), on };
        }
        Some(())
    }

    /// Replaces the subqueries of a scalar. `is_condition`: NULL has the same effect as false.
    fn scalar(&mut self, scalar: &mut Scalar, is_condition: bool) -> Option<()> {
        let mut outcome = Some(());
        let has_conditions = is_condition && matches!(scalar, Scalar::And(_) | Scalar::Or(_));
        scalar.for_each_child_mut(&mut |child| outcome = outcome.and_then(|()| self.scalar(child, has_conditions)));
        outcome?;
        let Scalar::Subquery(subquery) = scalar else { return Some(()) };
        let is_correlated = !ColumnSet::free(&subquery.query).is_empty();
        // The engine takes this one for a constant.
        if matches!(subquery.kind, SubqueryKind::Scalar) && !is_correlated && !reads_outer_cte(&mut subquery.query) {
            return Some(());
        }
        let columns = ColumnSet::output(&subquery.query);
        if self.joined.len() == MAX_SUBQUERIES || self.joined.iter().any(|other| other.intersects(&columns)) {
            return None;
        }
        self.joined.push(columns);
        *scalar = match subquery.kind {
            SubqueryKind::Exists { negated } => {
                is_true(self.mark(strip_for_exists(subquery.query.take()), Vec::new())?, negated)
            }
            SubqueryKind::Quantified { .. } => self.membership(subquery, is_condition)?,
            SubqueryKind::Scalar if !is_correlated && self.planner.is_single_row(&subquery.query) => {
                let [id] = subquery.output[..] else { return None };
                self.planner.null_extended.insert(id);
                self.pending.push(Pending::Join(subquery.query.take(), Vec::new()));
                Some(self.planner.columns.scalar(id)).filter(|value| value.data_type().same_type(subquery.data_type))?
            }
            SubqueryKind::Scalar | SubqueryKind::Array => return None,
        };
        Some(())
    }

    /// Converts an IN or NOT IN subquery to joins, and returns the expression that computes its result.
    fn membership(&mut self, subquery: &Subquery, is_condition: bool) -> Option<Scalar> {
        let Subquery { kind: SubqueryKind::Quantified { left, operators, all }, query, output, .. } = subquery else {
            return None;
        };
        let mut equalities = Vec::new();
        let mut has_nulls = false;
        for ((value, operator), id) in left.iter().zip(operators).zip(output) {
            let function = match *all {
                false if operator.is_equality() => operator.clone(),
                true if operator.intrinsic() == Some(Intrinsic::NOT_EQUAL) => equal_operator(operator)?,
                _ => return None,
            };
            let args = vec![value.clone(), self.planner.columns.scalar(*id)];
            equalities.push(Scalar::Call { function, args, data_type: DataType::BOOL });
            has_nulls |= self.planner.nullable(value) || self.planner.nullable_output(query, *id);
        }
        let mut found = is_true(self.mark(query.clone(), equalities)?, false);
        if has_nulls && (*all || !is_condition) {
            let ([value], [id]) = (&left[..], &output[..]) else { return None };
            // IS NULL is also true of a composite value whose fields are NULL, although that compares like any other.
            if value.data_type().base == BaseType::Record && !value.data_type().array {
                return None;
            }
            let is_null_key = is_null(self.planner.columns.scalar(*id), false);
            let (has_null, has_rows) = if ColumnSet::free(query).is_empty() {
                let calls = vec![aggregate("bool_or", is_null_key)?];
                let has_null = self.join_groups(query.clone(), Vec::new(), Vec::new(), calls)?.pop()?;
                (has_null.clone(), is_null(has_null, true))
            } else {
                let has_null = self.mark(query.clone().filtered(vec![is_null_key]), Vec::new())?;
                (has_null, is_true(self.mark(query.clone(), Vec::new())?, false))
            };
            // Not even NULL is in a subquery without rows.
            let lacks_value = Scalar::And(vec![is_null(value.clone(), false), has_rows]);
            let is_unknown = Scalar::Or(vec![is_true(has_null, false), lacks_value]);
            found = Scalar::Or(vec![found, Scalar::And(vec![is_unknown, Scalar::null(DataType::BOOL)])]);
        }
        Some(if *all { Scalar::Not(Box::new(found)) } else { found })
    }

    /// Joins a subquery on the conditions `on` and on its correlation conditions. Returns a match flag, which is false
    /// or NULL for an outer row without a match.
    fn mark(&mut self, query: Rel, mut on: Vec<Scalar>) -> Option<Scalar> {
        let defined = ColumnSet::defined(&query);
        let query = pull_up(query, &defined, &mut on);
        if !ColumnSet::free(&query).is_empty() {
            return None;
        }
        let correlation = Correlation::of(&query, &on);
        if !correlation.needs_rows {
            return self.mark_by_groups(query, correlation);
        }
        if self.planner.has_large_key_groups(&query, &correlation.keys) {
            return None;
        }
        let mark = self.planner.columns.add(DataType::BOOL, "mark");
        self.pending.push(Pending::Matches { query, on, mark });
        Some(self.planner.columns.scalar(mark))
    }

    /// Groups and joins an uncorrelated query, for conditions that can be tested on whole groups. Returns the flag that
    /// is true for an outer row with a match.
    fn mark_by_groups(&mut self, query: Rel, correlation: Correlation) -> Option<Scalar> {
        let mut keys = Vec::new();
        let mut on = Vec::new();
        for tie in correlation.keys {
            let data_type = tie.inner.data_type();
            let id = match &tie.inner {
                Scalar::Column { id, .. } if !self.keys.contains(*id) => *id,
                _ => self.planner.columns.add(data_type, "key"),
            };
            self.keys.insert(id);
            on.push(tie.with_inner(&Scalar::Column { id, data_type }));
            keys.push((id, tie.inner));
        }
        let found = match correlation.inequality {
            None => self.join_groups(query, keys, on, vec![aggregate("bool_or", Scalar::bool(true))?])?.pop()?,
            Some((tie, extremes)) => {
                let extremes = self.join_groups(query, keys, on, extremes)?;
                extremes.iter().map(|extreme| tie.with_inner(extreme)).reduce(|a, b| Scalar::Or(vec![a, b]))?
            }
        };
        let mut terms = correlation.outer;
        terms.push(found);
        if terms.len() == 1 { terms.pop() } else { Some(Scalar::And(terms)) }
    }

    /// Groups an uncorrelated query by `keys` and joins the result. Returns the output columns of the aggregate calls.
    fn join_groups(
        &mut self,
        query: Rel,
        keys: Vec<(ColumnId, Scalar)>,
        on: Vec<Scalar>,
        calls: Vec<Aggregate>,
    ) -> Option<Vec<Scalar>> {
        let aggregates: Vec<(ColumnId, Aggregate)> =
            calls.into_iter().map(|call| (self.planner.columns.add(call.data_type, "mark"), call)).collect();
        let results = aggregates.iter().map(|(id, _)| self.planner.columns.scalar(*id)).collect();
        let groups = Rel::Aggregate { input: Box::new(query), keys, aggregates, sets: None };
        if !ColumnSet::free(&groups).is_empty() {
            return None;
        }
        self.pending.push(Pending::Join(groups, on));
        Some(results)
    }
}

/// Whether a tree has a subquery or a join that the rewrite may replace.
fn has_candidate(rel: &Rel) -> bool {
    let mut found = sole_inequality(rel).is_some();
    rel.for_each_scalar(&mut |scalar| found = found || scalar.has_subquery());
    rel.for_each_input(&mut |input| found = found || has_candidate(input));
    found
}

/// The conditions of a semi or anti join whose sides are tied by one inequality and nothing else.
fn sole_inequality(rel: &Rel) -> Option<Correlation> {
    let Rel::Join { kind: JoinKind::Semi | JoinKind::Anti, right, on, .. } = rel else { return None };
    let found = Correlation::of(right, on);
    (found.keys.is_empty() && found.inequality.is_some() && !found.needs_rows).then_some(found)
}

fn is_true(value: Scalar, negated: bool) -> Scalar {
    Scalar::BooleanTest { expr: Box::new(value), value: true, negated }
}

fn is_null(value: Scalar, negated: bool) -> Scalar {
    Scalar::IsNull { expr: Box::new(value), negated }
}

/// Whether the rows have the order of an ORDER BY, which a join would lose.
fn is_sorted(rel: &Rel) -> bool {
    let mut found = matches!(rel, Rel::Sort { .. });
    if !matches!(rel, Rel::Join { .. } | Rel::Aggregate { .. }) {
        rel.for_each_input(&mut |input| found = found || is_sorted(input));
    }
    found
}

/// Whether a query reads a CTE that it does not define.
fn reads_outer_cte(query: &mut Rel) -> bool {
    let mut read: Vec<usize> = Vec::new();
    query.for_each_rel_mut(&mut |rel| match &*rel {
        Rel::Cte { id, .. } => read.push(*id),
        Rel::With { ctes, .. } => read.retain(|id| ctes.iter().all(|cte| cte.id != *id)),
        _ => {}
    });
    !read.is_empty()
}
