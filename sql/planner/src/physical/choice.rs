//! Queries with several plans, of which one is chosen at the start of each execution.
//!
//! `WHERE id > last_sync()` may select ten rows or the whole table, and that decides the scan, the joins above it and the engine.
//! The planner runs no user-defined code, so it plans the query once with all [late bounds](crate::statistics::late_bounds) taken
//! as wide, and once more for each that is taken as narrow. A [`Node::Choice`] evaluates the bound and looks its values up in the
//! statistics. All plans give the same rows for any value.

use alluvium_base::error::Result;

use super::Physical;
use super::columnar::changes_rows;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::Scalar;
use crate::paths::Demand;
use crate::paths::cost::{self, Estimate};
use crate::plan::{ChoiceTest, Node, Plan};
use crate::rewrite::projection_pull_up::run_once;
use crate::statistics::late_bounds::{LateBound, LatePart, NARROW_SHARE};
use crate::{Planner, fingerprint};

/// The share up to which the narrow plan always runs. It exceeds the estimate for the rows that are newer than the statistics.
const ALWAYS_NARROW: f64 = 0.015;
/// The share above which the wide plan always runs.
const ALWAYS_WIDE: f64 = 0.1;
/// The most nested queries that have a choice. Each level multiplies the plans within it, so deeper ones keep the default estimates.
const MAX_CHOICE_DEPTH: usize = 2;

impl Planner<'_> {
    /// Plans a query, with a choice between plans if it has late bounds.
    pub(super) fn plan_query(&mut self, query: &Rel, demand: &Demand<'_>) -> Result<Physical> {
        // The index advisor compares the costs of single plans.
        if self.is_for_columnar() || self.what_if.is_some() || changes_rows(query) {
            return self.plan_cheapest(query, demand);
        }
        let bounds = self.late_bounds(query);
        // A correlated query follows the choice of the query around it.
        if bounds.is_empty() || !ColumnSet::free(query).is_empty() {
            return self.plan_cheapest(query, demand);
        }
        let assumptions = std::mem::take(&mut self.assumptions);
        let shared_values = std::mem::take(&mut self.shared_values);
        self.choice_depth += 1;
        let planned = if self.choice_depth <= MAX_CHOICE_DEPTH {
            self.plan_alternatives(query, demand, &bounds)
        } else {
            self.plan_cheapest(query, demand)
        };
        self.choice_depth -= 1;
        self.assumptions = assumptions;
        self.shared_values = shared_values;
        planned
    }

    fn plan_alternatives(&mut self, query: &Rel, demand: &Demand<'_>, bounds: &[LateBound<'_>]) -> Result<Physical> {
        // A volatile function may change a setting that a stable one reads.
        if !query.is_volatile() {
            self.share_arguments(bounds)?;
        }
        let mut chosen = self.plan_with_narrow(query, demand, bounds, None)?;
        if is_small(&chosen.plan) {
            return Ok(chosen);
        }
        let wide_cost = Estimate::of(&chosen.plan).cost_to(demand.limit);
        let wide_shape = fingerprint(&chosen.plan, 0);
        for (at, bound) in bounds.iter().enumerate().rev() {
            let narrow = self.plan_with_narrow(query, demand, bounds, Some(at))?;
            // The estimates decide how a statement is scheduled, so they are those of the likelier case.
            let is_narrow_likelier = bound.parts.iter().all(|part| part.default_share <= ALWAYS_NARROW);
            let estimate = Estimate::of(if is_narrow_likelier { &narrow.plan } else { &chosen.plan });
            if fingerprint(&narrow.plan, 0) == wide_shape {
                if is_narrow_likelier && !matches!(chosen.plan.node, Node::Choice { .. }) {
                    chosen = narrow;
                }
                continue;
            }
            // The narrow plan is taken to grow with the share, until it costs as much as the wide one.
            let narrow_cost = Estimate::of(&narrow.plan).cost_to(demand.limit).max(cost::ROW);
            let most_share = (NARROW_SHARE * wide_cost / narrow_cost).clamp(ALWAYS_NARROW, ALWAYS_WIDE);
            let tests = bound.parts.iter().map(|part| self.lower_late_part(part)).collect::<Result<_>>()?;
            let mut layout = demand.columns.to_vec();
            layout.retain(|id| chosen.layout.contains(id));
            let narrow = Box::new(self.arrange(narrow, &layout)?);
            let wide = Box::new(self.arrange(chosen, &layout)?);
            chosen = self.estimated(Node::Choice { tests, most_share, narrow, wide }, layout, estimate);
        }
        Ok(chosen)
    }

    /// Plans a query as if the bound at the position `narrow` selected few rows, and each other one many.
    fn plan_with_narrow(
        &mut self,
        query: &Rel,
        demand: &Demand<'_>,
        bounds: &[LateBound<'_>],
        narrow: Option<usize>,
    ) -> Result<Physical> {
        self.assumptions = (0..bounds.len()).flat_map(|at| bounds[at].assuming(narrow == Some(at))).collect();
        self.plan_cheapest(query, demand)
    }

    /// Makes the choice, the scans and the filters share one evaluation of each argument that calls a user's function.
    fn share_arguments(&mut self, bounds: &[LateBound<'_>]) -> Result<()> {
        for assumption in bounds.iter().flat_map(|bound| bound.assuming(false)) {
            let (value, _) = assumption.argument.ordered_by();
            if value.calls_routine() && !value.has_subquery() {
                let subquery = run_once(value.clone(), &mut self.columns);
                let lowered = self.lower(&subquery, &[])?;
                self.shared_values.push((value.clone(), lowered));
            }
        }
        Ok(())
    }

    /// Lowers a part of a select list. It shares no value with the bounds, because a setting that it reads may change between two fetches.
    pub(super) fn without_shared_values<T>(&mut self, lower: impl FnOnce(&mut Self) -> T) -> T {
        let shared_values = std::mem::take(&mut self.shared_values);
        let lowered = lower(self);
        self.shared_values = shared_values;
        lowered
    }

    fn lower_late_part(&mut self, part: &LatePart<'_>) -> Result<ChoiceTest> {
        let operand = match part.operand {
            Scalar::Column { id, .. } => self.columns.qualified_name(*id),
            _ => "index expression".to_owned(),
        };
        let restriction = part.restriction.try_map(&mut |test| self.lower(test.argument, &[]))?;
        Ok(ChoiceTest { operand, restriction, distribution: part.distribution.clone() })
    }
}

/// Whether no operator of a plan is costly, even if a LIMIT does not stop it.
fn is_small(plan: &Plan) -> bool {
    let mut is_cheap = true;
    plan.for_each_node(&mut |node| is_cheap &= node.total_cost <= cost::SMALL_SCAN);
    is_cheap
}
