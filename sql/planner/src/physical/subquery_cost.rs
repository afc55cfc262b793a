//! The cost of EXISTS and IN in expressions, for engine selection.
//!
//! Paths leave subqueries out of their estimates, while a columnar plan has them as joins and counts them. This is the missing cost on
//! the side of the row engine. It errs low: a subquery is free if an index answers it, or if a LIMIT ends its operator early.

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use super::want;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar, Subquery, SubqueryKind};
use crate::paths::path::{Path, PathRef, Step, cheapest};
use crate::paths::{Demand, cost};
use crate::proofs::equality::equi_sides;
use crate::rewrite::decorrelate::{pull_up, strip_for_exists};

/// The share of its rows that a correlated subquery is assumed to read before its first match.
const SHARE_READ: f64 = 0.5;

impl Planner<'_> {
    /// The cost of the subqueries of a path. An operator that costs more than `budget` does not run to its end.
    pub(super) fn subquery_cost(&mut self, path: &Path<'_>, budget: f64) -> Result<f64> {
        self.by_rows(|planner| {
            let mut sum = Sum { planner, run_once: Vec::new(), total: 0.0 };
            sum.add_path(path, budget)?;
            Ok(sum.total)
        })
    }

    /// Returns the cost of the subqueries in the cheapest path of a query, or of the source query of an INSERT.
    pub(super) fn statement_subquery_cost(&mut self, rel: &Rel, output: &[ColumnId]) -> Result<f64> {
        if let Rel::Insert(insert) = rel {
            let mut wanted = Vec::new();
            insert.values.iter().for_each(|scalar| want(scalar, &mut wanted));
            self.keep_available(&insert.input, &mut wanted);
            return self.statement_subquery_cost(&insert.input, &wanted);
        }
        let path = self.by_rows(|planner| planner.cheapest_path(rel, &Demand::all(output)))?;
        self.subquery_cost(&path, f64::INFINITY)
    }
}

/// The cost of the subqueries so far.
struct Sum<'p, 'c> {
    planner: &'p mut Planner<'c>,
    /// The output columns of the uncorrelated subqueries. Copies of such a subquery, as in the scans of partitions,
    /// share one execution.
    run_once: Vec<Vec<ColumnId>>,
    total: f64,
}

impl Sum<'_, '_> {
    fn add_path(&mut self, path: &Path<'_>, budget: f64) -> Result<()> {
        descend()?;
        if path.estimate.total <= budget {
            self.add_operator(&path.step, path.estimate.rows)?;
        } else if matches!(path.step, Step::Append { .. }) {
            // Each input may be within the budget, although few are read.
            return Ok(());
        }
        inputs(&path.step).into_iter().try_for_each(|input| self.add_path(input, budget.min(path.estimate.total)))
    }

    /// Adds the cost of the subqueries in an operator that outputs `rows` rows. Only subqueries that the columnar
    /// engine can replace by mark joins count.
    fn add_operator(&mut self, step: &Step<'_>, rows: f64) -> Result<()> {
        match step {
            Step::Scan { target, .. } => self.add_conditions(&target.predicates, rows),
            Step::Filter { predicates, .. } => self.add_conditions(predicates, rows),
            Step::Join { filter, .. } => self.add_conditions(filter, rows),
            Step::Project { exprs, columns, .. } => {
                let mut computed = exprs.iter().filter(|(id, expr)| expr.has_subquery() && columns.contains(id));
                computed.try_for_each(|(_, expr)| self.add_scalar(expr, rows))
            }
            Step::Aggregate { input, grouping, .. } => {
                let mut read: Vec<&Scalar> = grouping.keys.iter().map(|(_, key)| key).collect();
                grouping.aggregates.iter().for_each(|(_, call)| call.for_each_scalar(&mut |scalar| read.push(scalar)));
                read.into_iter().try_for_each(|scalar| self.add_scalar(scalar, input.estimate.rows))
            }
            _ => Ok(()),
        }
    }

    /// Adds the subquery cost of conditions that let `rows` rows pass. Conditions with subqueries are tested last.
    fn add_conditions(&mut self, conditions: &[Scalar], rows: f64) -> Result<()> {
        for condition in conditions.iter().filter(|condition| condition.has_subquery()) {
            // An estimate of one row may have been rounded up.
            let tested = if rows > 1.0 { rows / self.planner.selectivity(condition).max(f64::EPSILON) } else { rows };
            self.add_scalar(condition, tested)?;
        }
        Ok(())
    }

    /// Adds the subquery cost of an expression that is evaluated for `rows` rows.
    fn add_scalar(&mut self, scalar: &Scalar, mut rows: f64) -> Result<()> {
        descend()?;
        match scalar {
            _ if !scalar.has_subquery() => Ok(()),
            Scalar::Subquery(subquery) => self.add_subquery(subquery, rows),
            Scalar::And(terms) | Scalar::Or(terms) => {
                for term in terms {
                    self.add_scalar(term, rows)?;
                    let share = self.planner.selectivity(term);
                    rows *= if matches!(scalar, Scalar::And(_)) { share } else { 1.0 - share };
                }
                Ok(())
            }
            Scalar::Case { branches, otherwise, .. } => {
                for (condition, result) in branches {
                    self.add_scalar(condition, rows)?;
                    let taken = rows * self.planner.selectivity(condition);
                    self.add_scalar(result, taken)?;
                    rows -= taken;
                }
                otherwise.as_deref().map_or(Ok(()), |otherwise| self.add_scalar(otherwise, rows))
            }
            Scalar::Coalesce { args, .. } => args.first().map_or(Ok(()), |first| self.add_scalar(first, rows)),
            _ => {
                let mut operands = Vec::new();
                scalar.for_each_child(&mut |operand| operands.push(operand));
                operands.into_iter().try_for_each(|operand| self.add_scalar(operand, rows))
            }
        }
    }

    fn add_subquery(&mut self, subquery: &Subquery, rows: f64) -> Result<()> {
        let outer = ColumnSet::free(&subquery.query);
        let (query, columns) = match subquery.kind {
            SubqueryKind::Exists { .. } if !outer.is_empty() => (strip_for_exists(subquery.query.clone()), Vec::new()),
            SubqueryKind::Quantified { .. } if !self.run_once.contains(&subquery.output) => {
                (subquery.query.clone(), subquery.output.clone())
            }
            _ => return Ok(()),
        };
        let demand = Demand { limit: Some(1.0), ..Demand::all(&columns) };
        let paths = self.planner.with_outer_columns(&outer, |planner| planner.paths(&query, &demand))?;
        if paths.iter().any(|path| !path.has_full_scan) {
            return Ok(());
        }
        let run = cheapest(&paths, None).estimate;
        if outer.is_empty() {
            self.run_once.push(subquery.output.clone());
            // Its rows may come from a columnar part of its own.
            let read = run.total.min(cost::columnar(run.total, run.rows));
            self.total += rows.min(1.0) * (read + run.rows * cost::HASH_BUILD);
            return Ok(());
        }
        // The executor remembers answers by the outer values. A single run is no dearer than the scan for a join.
        let values: Vec<Scalar> = outer.iter().map(|id| self.planner.columns.scalar(id)).collect();
        let scans = (self.planner.group_count(&values, rows) - 1.0) * SHARE_READ;
        // The hash set of an EXISTS takes one scan to read and about as long to build.
        let is_hashed = matches!(subquery.kind, SubqueryKind::Exists { .. }) && is_tied_by_equalities(&query);
        self.total += run.total * if is_hashed { scans.min(2.0) } else { scans };
        Ok(())
    }
}

/// Whether each condition on the outer row equates a value of that row with one of the query.
fn is_tied_by_equalities(query: &Rel) -> bool {
    let defined = ColumnSet::defined(query);
    let mut ties = Vec::new();
    pull_up(query.clone(), &defined, &mut ties);
    let is_key = |own: &Scalar, outer: &Scalar| {
        ColumnSet::of(own).is_subset(&defined) && !ColumnSet::of(outer).intersects(&defined)
    };
    ties.iter().all(|tie| equi_sides(tie).is_some_and(|(a, b)| is_key(a, b) || is_key(b, a)))
}

/// The inputs of an operator, without the recursive terms of CTEs.
fn inputs<'p, 'r>(step: &'p Step<'r>) -> Vec<&'p PathRef<'r>> {
    match step {
        Step::Source { .. } | Step::Empty { .. } | Step::Scan { .. } | Step::Write(_) | Step::Rewritten { .. } => {
            Vec::new()
        }
        Step::Member { input, .. }
        | Step::Filter { input, .. }
        | Step::OneTimeFilter { input, .. }
        | Step::Precheck { input, .. }
        | Step::Project { input, .. }
        | Step::ProjectSet { input, .. }
        | Step::Memoize { input, .. }
        | Step::Sort { input, .. }
        | Step::Limit { input, .. }
        | Step::Aggregate { input, .. }
        | Step::Window { input, .. }
        | Step::HashDistinct { input, .. }
        | Step::DistinctOn { input, .. }
        | Step::Lock { input, .. }
        | Step::Subtree { input, .. } => vec![input],
        Step::Join { left, right, .. } | Step::SetOperation { left, right, .. } => vec![left, right],
        Step::Append { inputs, .. } => inputs.iter().map(|(input, _)| input).collect(),
        Step::With { ctes, input } => ctes.iter().map(|(_, query, _)| query).chain([input]).collect(),
    }
}
