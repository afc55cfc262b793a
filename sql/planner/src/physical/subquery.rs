//! Subplans: subqueries that remain in expressions after decorrelation.
//!
//! An uncorrelated subquery is planned and run once, even if its predicate was copied: an UPDATE tests its WHERE again on a
//! row that has changed, and must not take another job from a queue then. EXISTS gets a second plan, a hash set of all keys
//! that exist, which pays when it is tested for many rows. That plan reads rows that no outer row asks for, so the executor gives
//! it up if one of their values raises an error.

use std::sync::Arc;

use alluvium_base::error::Result;

use crate::Planner;
use crate::binder::same_type_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::plan::{self, Expr, HashedExists};
use crate::proofs::equality::strict_equi_sides;
use crate::rewrite::ctes::{count_readers, locks_at_any_level};
use crate::rewrite::decorrelate::{pull_up, strip_for_exists};
use crate::rewrite::fallible::tree_may_fail;

/// Identifies a subquery and its copies by lowest column id, output, kind and size. Column ids are unique within a
/// statement. The size distinguishes a subquery from a nested one that agrees in the other three values.
pub(crate) type Identity = (ColumnId, Vec<ColumnId>, std::mem::Discriminant<SubqueryKind>, usize);

/// The maximum depth of subqueries inside a hashed EXISTS. Such an EXISTS has two plans, so each level doubles the
/// number of plans below it.
const MAX_HASHED_NESTING: usize = 4;

impl Planner<'_> {
    pub(crate) fn lower_subquery(&mut self, subquery: &Subquery, layout: &[ColumnId]) -> Result<Expr> {
        let output = &subquery.output;
        let widened = self.with_same_type_operands(subquery);
        let subquery = widened.as_ref().unwrap_or(subquery);
        let kind = match &subquery.kind {
            SubqueryKind::Scalar => plan::SubqueryKind::Scalar,
            SubqueryKind::Exists { negated } => plan::SubqueryKind::Exists { negated: *negated },
            SubqueryKind::Array => plan::SubqueryKind::Array,
            SubqueryKind::Quantified { left, operators, all } => plan::SubqueryKind::Quantified {
                left: self.lower_all(left, layout)?,
                operators: operators.clone(),
                all: *all,
            },
        };
        let correlated = !ColumnSet::free(&subquery.query).is_empty();
        let mut size = 0;
        subquery.query.for_each_scalar_deep(&mut |scalar| size += scalar.size());
        let identity = ColumnSet::defined(&subquery.query)
            .first()
            .filter(|_| !correlated)
            .map(|first| (first, output.clone(), std::mem::discriminant(&subquery.kind), size));
        let known = self.run_once.iter().find(|(known, _)| Some(known) == identity.as_ref());
        let planned = match known.map(|(_, plan)| plan.clone()) {
            Some(plan) => plan,
            None => {
                self.outer.push(layout.to_vec());
                let plan = |planner: &mut Self| match &subquery.kind {
                    SubqueryKind::Exists { .. } => planner.any_output(&subquery.query),
                    _ => planner.arranged(&subquery.query, &subquery.output),
                };
                let planned = if identity.is_some() { self.independently(plan) } else { self.by_rows(plan) };
                self.outer.pop();
                let planned = Arc::new(planned?);
                self.run_once.extend(identity.map(|identity| (identity, planned.clone())));
                planned
            }
        };
        let hashed = match &subquery.kind {
            SubqueryKind::Exists { .. } if correlated && !nests_deeper(&subquery.query, MAX_HASHED_NESTING) => {
                self.hashed_exists(&subquery.query, layout, planned.total_cost)?
            }
            _ => None,
        };
        Ok(Expr::Subquery(Box::new(plan::Subquery {
            kind,
            plan: planned,
            correlated,
            hashed,
            data_type: subquery.data_type,
        })))
    }

    /// Rewrites an ANY or ALL subquery with explicit casts, if its operators convert their operands. This is needed
    /// because the executor evaluates IN by hashing.
    fn with_same_type_operands(&mut self, subquery: &Subquery) -> Option<Subquery> {
        let SubqueryKind::Quantified { left, operators, all } = &subquery.kind else { return None };
        if operators.iter().all(|operator| same_type_operator(operator).is_none()) {
            return None;
        }
        let mut left = left.clone();
        let mut operators = operators.clone();
        let mut output = subquery.output.clone();
        let mut converted = Vec::new();
        for ((value, operator), column) in left.iter_mut().zip(&mut operators).zip(&mut output) {
            let Some(wider) = same_type_operator(operator) else { continue };
            let read = self.columns.scalar(*column).widened(wider.args()[0]);
            *column = self.columns.add(read.data_type(), "key");
            converted.push((*column, read));
            *value = value.clone().widened(wider.args()[0]);
            *operator = wider;
        }
        let kind = SubqueryKind::Quantified { left, operators, all: *all };
        Some(Subquery { kind, query: subquery.query.clone().mapped(converted), output, ..*subquery })
    }

    /// Plans a hash set that evaluates EXISTS, if the subquery is correlated only through equalities.
    fn hashed_exists(&mut self, query: &Rel, layout: &[ColumnId], each: f64) -> Result<Option<HashedExists>> {
        let defined = ColumnSet::defined(query);
        let mut ties = Vec::new();
        let rel = pull_up(strip_for_exists(query.clone()), &defined, &mut ties);
        if query.is_volatile() || ties.is_empty() || !ColumnSet::free(&rel).is_empty() {
            return Ok(None);
        }
        let output = ColumnSet::output(&rel);
        let mut outside = Vec::new();
        let mut computed = Vec::new();
        let mut columns = Vec::new();
        for tie in &ties {
            let Some((left, right)) = strict_equi_sides(tie) else {
                return Ok(None);
            };
            let own = |scalar: &Scalar| {
                let read = ColumnSet::of(scalar);
                !read.is_empty() && read.is_subset(&output)
            };
            let around = |scalar: &Scalar| !ColumnSet::of(scalar).intersects(&defined);
            let (inner, outer) = match (own(left) && around(right), own(right) && around(left)) {
                (true, _) => (left, right),
                (_, true) => (right, left),
                _ => return Ok(None),
            };
            outside.push(outer.clone());
            columns.push(match inner {
                Scalar::Column { id, .. } => *id,
                inner => {
                    let id = self.columns.add(inner.data_type(), "key");
                    computed.push((id, inner.clone()));
                    id
                }
            });
        }
        let mut rel = rel.mapped(computed);
        if locks_at_any_level(&rel) || tree_may_fail(&rel) && !can_be_abandoned(&mut rel) {
            return Ok(None);
        }
        let keys = self.lower_all(&outside, layout)?;
        self.outer.push(layout.to_vec());
        let planned = self.by_rows(|planner| planner.arranged(&rel, &columns));
        self.outer.pop();
        let plan = Arc::new(planned?);
        let after = (plan.total_cost / each.max(1e-6)).ceil();
        Ok(Some(HashedExists { keys, plan, after }))
    }
}

/// Whether a statement can go on after a query has failed. A CTE would be left half computed for its other readers, and a routine may
/// raise any error or have sent notices.
fn can_be_abandoned(query: &mut Rel) -> bool {
    let mut readers = Vec::new();
    count_readers(query, &mut readers);
    let is_routine = |part: &Scalar| match part {
        Scalar::Call { function, .. } | Scalar::Quantified { operator: function, .. } => !function.is_builtin(),
        Scalar::Cast { to, .. } => to.has_domain(),
        _ => false,
    };
    let mut calls_routine = false;
    query.for_each_rel_mut(&mut |rel| {
        calls_routine |= match &*rel {
            Rel::Function { function, .. } => !function.is_builtin(),
            Rel::ProjectSet { sets, .. } => sets.iter().any(|set| !set.function.is_builtin()),
            Rel::Aggregate { aggregates, .. } => aggregates.iter().any(|(_, call)| !call.function.is_builtin()),
            _ => false,
        };
        rel.for_each_scalar(&mut |scalar| calls_routine |= scalar.any(&is_routine));
    });
    readers.is_empty() && !calls_routine
}

/// Whether a query has more than so many levels of subqueries.
pub(crate) fn nests_deeper(query: &Rel, levels: usize) -> bool {
    let is_deep = |part: &Scalar| matches!(part, Scalar::Subquery(inner) if levels == 0 || nests_deeper(&inner.query, levels - 1));
    let mut found = false;
    query.for_each_scalar_deep(&mut |scalar| found = found || scalar.any(&is_deep));
    found
}
