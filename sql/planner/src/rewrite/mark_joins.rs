//! Mark joins: the subqueries that decorrelation leaves in expressions, as left joins for the columnar engine.
//!
//! - EXISTS and IN become a join with the distinct keys of the subquery. An added column, the mark, is true where a row has a match.
//! - A scalar subquery that reads a CTE of the query around it becomes a join with its only row.
//!
//! The joins compute rows that the statement may not ask for. They are therefore only for columnar parts, whose errors make the
//! row engine run the original tree.

use alluvium_types::functions::{Intrinsic, Overloads};
use alluvium_types::{BaseType, DataType};

use super::decorrelate::{pull_up, strip_for_exists};
use crate::Planner;
use crate::binder::equal_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{Aggregate, ColumnId, Scalar, Subquery, SubqueryKind};
use crate::paths::join::keys::{equi_sides, of_one_type};
use crate::plan::JoinKind;

/// The most subqueries that are joined. Each makes the tree deeper.
const MAX_SUBQUERIES: usize = 32;

impl Planner<'_> {
    /// The tree with mark joins. None if it needs none, or if a subquery cannot be joined.
    pub(crate) fn with_mark_joins(&mut self, rel: &Rel) -> Option<Rel> {
        let mut has_subquery = false;
        rel.for_each_scalar_deep(&mut |scalar| has_subquery = has_subquery || scalar.has_subquery());
        if !has_subquery || rel.is_volatile() {
            return None;
        }
        let (mut rel, mut joiner) = (rel.clone(), Joiner { planner: self, joined: Vec::new(), pending: Vec::new() });
        joiner.tree(&mut rel)?;
        (!joiner.joined.is_empty()).then_some(rel)
    }
}

/// The state of the rewrite. A method that returns none leaves the tree unusable.
struct Joiner<'p, 'c> {
    planner: &'p mut Planner<'c>,
    /// The columns of each subquery so far. Copies of a subquery share them, and so cannot be joined side by side.
    joined: Vec<ColumnSet>,
    /// The right sides and the conditions of the joins below the current operator.
    pending: Vec<(Rel, Vec<Scalar>)>,
}

impl Joiner<'_, '_> {
    fn tree(&mut self, rel: &mut Rel) -> Option<()> {
        if let Rel::Join { kind: JoinKind::Inner, on, .. } = rel {
            let above: Vec<Scalar> = on.extract_if(.., |condition| condition.has_subquery()).collect();
            *rel = rel.take().filtered(above);
        }
        let mut outcome = Some(());
        match rel {
            Rel::Filter { input, predicates } => {
                let (mut above, mut below) = (Vec::new(), Vec::new());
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

    /// Adds the pending joins to the input of an operator, and rewrites that.
    fn input(&mut self, input: &mut Rel) -> Option<()> {
        if !self.pending.is_empty() && is_sorted(input) {
            return None;
        }
        let joins = std::mem::take(&mut self.pending);
        self.tree(input)?;
        for (mut right, on) in joins {
            self.tree(&mut right)?;
            *input = Rel::Join { kind: JoinKind::Left, left: Box::new(input.take()), right: Box::new(right), on };
        }
        Some(())
    }

    /// Replaces the subqueries of a scalar. `is_condition`: NULL has the same effect as false.
    fn scalar(&mut self, scalar: &mut Scalar, is_condition: bool) -> Option<()> {
        let (mut outcome, has_conditions) =
            (Some(()), is_condition && matches!(scalar, Scalar::And(_) | Scalar::Or(_)));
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
                self.pending.push((subquery.query.take(), Vec::new()));
                Some(self.planner.columns.scalar(id)).filter(|value| value.data_type().same_type(subquery.data_type))?
            }
            SubqueryKind::Scalar | SubqueryKind::Array => return None,
        };
        Some(())
    }

    /// The value of IN or NOT IN.
    fn membership(&mut self, subquery: &Subquery, is_condition: bool) -> Option<Scalar> {
        let Subquery { kind: SubqueryKind::Quantified { left, operators, all }, query, output, .. } = subquery else {
            return None;
        };
        let (mut equalities, mut has_nulls) = (Vec::new(), false);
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
            // It is NULL for a subquery without rows, which not even NULL is in.
            let is_null_key = is_null(self.planner.columns.scalar(*id), false);
            let has_null = self.join_groups(query.clone(), Vec::new(), Vec::new(), is_null_key)?;
            let lacks_value = Scalar::And(vec![is_null(value.clone(), false), is_null(has_null.clone(), true)]);
            let is_unknown = Scalar::Or(vec![is_true(has_null, false), lacks_value]);
            found = Scalar::Or(vec![found, Scalar::And(vec![is_unknown, Scalar::null(DataType::BOOL)])]);
        }
        Some(if *all { Scalar::Not(Box::new(found)) } else { found })
    }

    /// Joins a query by the equalities `on` and by those that tie it to the rows around it. Returns the mark: true or NULL.
    fn mark(&mut self, query: Rel, mut on: Vec<Scalar>) -> Option<Scalar> {
        let defined = ColumnSet::defined(&query);
        let query = pull_up(query, &defined, &mut on);
        let output = ColumnSet::output(&query);
        let mut keys: Vec<(ColumnId, Scalar)> = Vec::new();
        for condition in &mut on {
            of_one_type(condition);
            let (left, right) = equi_sides(condition)?;
            let read = [left, right].map(ColumnSet::of);
            let inner = (0..2_usize).find(|at| read[*at].is_subset(&output) && !read[1 - *at].intersects(&defined))?;
            let Scalar::Call { args, .. } = condition else { return None };
            let id = match &args[inner] {
                Scalar::Column { id, .. } => *id,
                key => self.planner.columns.add(key.data_type(), "key"),
            };
            let key = args[inner].clone();
            args[inner] = Scalar::Column { id, data_type: key.data_type() };
            if keys.iter().all(|(known, _)| *known != id) {
                keys.push((id, key));
            }
        }
        self.join_groups(query, keys, on, Scalar::bool(true))
    }

    /// Joins the groups of an uncorrelated query. Returns the column of `bool_or(test)`.
    fn join_groups(
        &mut self,
        query: Rel,
        keys: Vec<(ColumnId, Scalar)>,
        on: Vec<Scalar>,
        test: Scalar,
    ) -> Option<Scalar> {
        if !ColumnSet::free(&query).is_empty() {
            return None;
        }
        let data_type = DataType::BOOL;
        let function = Overloads::builtin("bool_or").aggregate(&[data_type]).ok()?.function;
        let call =
            Aggregate { function, args: vec![test], distinct: false, filter: None, order_by: Vec::new(), data_type };
        let id = self.planner.columns.add(data_type, "mark");
        self.pending
            .push((Rel::Aggregate { input: Box::new(query), keys, aggregates: vec![(id, call)], sets: None }, on));
        Some(Scalar::Column { id, data_type })
    }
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
