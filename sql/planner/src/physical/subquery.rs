//! Subplans: subqueries that remain in expressions after decorrelation.
//!
//! An uncorrelated subquery is planned and run once, even if its predicate was copied: an UPDATE tests its WHERE again on a
//! row that has changed, and must not take another job from a queue then. EXISTS gets a second plan, a hash set of all keys
//! that exist, which pays when it is tested for many rows.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_types::DataType;

use crate::Planner;
use crate::binder::same_type_operator;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::paths::join::keys::equi_sides;
use crate::plan::{self, Expr, HashedExists};
use crate::rewrite::decorrelate::{pull_up, strip_for_exists};

/// The identity of a subquery and its copies: its lowest column ID (unique in a statement), its output and its kind. Its
/// size tells it from a subquery within it, which may agree in all three.
pub(crate) type Identity = (ColumnId, Vec<ColumnId>, std::mem::Discriminant<SubqueryKind>, usize);

/// The levels of subqueries that a hashed EXISTS may contain. Each level with two plans doubles the plans below it.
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

    /// ANY or ALL with the conversions of its operators made explicit, if they make any: the executor answers IN by hashing.
    fn with_same_type_operands(&mut self, subquery: &Subquery) -> Option<Subquery> {
        let SubqueryKind::Quantified { left, operators, all } = &subquery.kind else { return None };
        if operators.iter().all(|operator| same_type_operator(operator).is_none()) {
            return None;
        }
        let (mut left, mut operators, mut output) = (left.clone(), operators.clone(), subquery.output.clone());
        let mut converted = Vec::new();
        for ((value, operator), column) in left.iter_mut().zip(&mut operators).zip(&mut output) {
            let Some(wider) = same_type_operator(operator) else { continue };
            let read = self.columns.scalar(*column).widened(&wider);
            *column = self.columns.add(read.data_type(), "key");
            converted.push((*column, read));
            *value = value.clone().widened(&wider);
            *operator = wider;
        }
        let kind = SubqueryKind::Quantified { left, operators, all: *all };
        Some(Subquery { kind, query: subquery.query.clone().mapped(converted), output, ..*subquery })
    }

    /// The set that answers EXISTS, if all that ties the subquery to the rows around it are equalities.
    fn hashed_exists(&mut self, query: &Rel, layout: &[ColumnId], each: f64) -> Result<Option<HashedExists>> {
        let defined = ColumnSet::defined(query);
        let mut ties = Vec::new();
        let rel = pull_up(strip_for_exists(query.clone()), &defined, &mut ties);
        if query.is_volatile() || ties.is_empty() || !ColumnSet::free(&rel).is_empty() {
            return Ok(None);
        }
        let output = ColumnSet::output(&rel);
        let (mut outside, mut computed, mut columns) = (Vec::new(), Vec::new(), Vec::new());
        for tie in &ties {
            let Some((left, right)) = equi_sides(tie).filter(|_| !matches!(tie, Scalar::Distinct { .. })) else {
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
        let keys = self.lower_all(&outside, layout)?;
        self.outer.push(layout.to_vec());
        let planned = self.by_rows(|planner| planner.arranged(&rel.mapped(computed), &columns));
        self.outer.pop();
        let plan = Arc::new(planned?);
        let after = (plan.total_cost / each.max(1e-6)).ceil();
        Ok(Some(HashedExists { keys, plan, after }))
    }
}

/// Whether a query has more than so many levels of subqueries.
pub(crate) fn nests_deeper(query: &Rel, levels: usize) -> bool {
    let is_deep = |part: &Scalar| matches!(part, Scalar::Subquery(inner) if levels == 0 || nests_deeper(&inner.query, levels - 1));
    let mut found = false;
    query.for_each_scalar_deep(&mut |scalar| found = found || scalar.any(&is_deep));
    found
}

/// `x IN (SELECT … FOR UPDATE)` as `x = ANY (ARRAY (SELECT … FOR UPDATE))`: what locks rows is run once, and gives the same
/// rows to the search and to the test of rows that have changed.
pub(crate) fn run_locking_once(rel: &mut Rel) {
    rel.for_each_rel_mut(&mut |rel| {
        rel.for_each_scalar_mut(&mut |scalar| scalar.rewrite(&mut in_locking));
    });
}

fn in_locking(scalar: &mut Scalar) {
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
