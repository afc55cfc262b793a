//! The whole cost of a plan. [`Plan::total_cost`] leaves out the subqueries of expressions, and is that of the row engine even
//! for a columnar part. An index may change both, so plans with different indexes are compared by this one.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::supervision::descend;

use crate::paths::cost::{self, Estimate};
use crate::plan::{Expr, Node, Plan, Subquery, SubqueryKind};

/// The cost of one execution.
pub(super) fn of(plan: &Plan) -> Result<f64> {
    Walk::default().cost(plan, 1.0)
}

#[derive(Default)]
struct Walk {
    /// The uncorrelated subqueries so far. Their copies share one run.
    run_once: Vec<Arc<Plan>>,
}

impl Walk {
    /// The cost of a share of a plan's rows.
    fn cost(&mut self, plan: &Plan, share: f64) -> Result<f64> {
        Ok((Estimate::of(plan).cost_of(share) + self.correction(plan, share)?).max(0.0))
    }

    /// Returns the difference between the full cost of a fraction of a plan's rows and the plan's own estimate.
    fn correction(&mut self, plan: &Plan, share: f64) -> Result<f64> {
        descend()?;
        let share = if reads_all_first(&plan.node) { 1.0 } else { share };
        let mut subqueries = Vec::new();
        let mut inputs = Vec::new();
        let mut sum = 0.0;
        plan.for_each_expr(&mut |expr| add_subqueries(expr, &mut subqueries));
        for subquery in subqueries {
            sum += self.subquery_cost(subquery, (plan.rows * share).max(1.0))?;
        }
        match &plan.node {
            Node::Columnar { part, .. } => {
                let own = cost::columnar_plan(part.plan()) + part.cost_by_rows();
                return Ok(own + self.correction(part.plan(), 1.0)? - Estimate::of(plan).cost_of(share));
            }
            Node::Limit { input, .. } => {
                let streamed = input.total_cost - input.startup_cost;
                let read = if streamed > 0.0 { (plan.total_cost - input.startup_cost) / streamed } else { 1.0 };
                inputs.push((&**input, share * read.clamp(0.0, 1.0), 1.0));
            }
            Node::NestedLoopJoin { left, right, lateral, .. } => {
                let runs = if *lateral { (left.rows * share).max(1.0) } else { 1.0 };
                inputs.extend([(&**left, share, 1.0), (&**right, 1.0, runs)]);
            }
            Node::HashJoin { left, right, .. } => inputs.extend([(&**left, share, 1.0), (&**right, 1.0, 1.0)]),
            _ => plan.for_each_input(&mut |input| inputs.push((input, share, 1.0))),
        }
        for (input, share, runs) in inputs {
            sum += runs * self.correction(input, share)?;
        }
        Ok(sum)
    }

    /// The cost of a subquery in an expression that is evaluated for so many rows.
    fn subquery_cost(&mut self, subquery: &Subquery, rows: f64) -> Result<f64> {
        if !subquery.correlated {
            if self.run_once.iter().any(|known| Arc::ptr_eq(known, &subquery.plan)) {
                return Ok(0.0);
            }
            self.run_once.push(subquery.plan.clone());
        }
        let limit = matches!(subquery.kind, SubqueryKind::Exists { .. }).then_some(1.0);
        let once = self.cost(&subquery.plan, Estimate::of(&subquery.plan).share(limit))?;
        let repeated = if subquery.correlated { rows * once } else { once };
        match &subquery.hashed {
            Some(hashed) => Ok(repeated.min(once + self.cost(&hashed.plan, 1.0)?)),
            None => Ok(repeated),
        }
    }
}

fn reads_all_first(node: &Node) -> bool {
    matches!(node, Node::Sort { .. } | Node::Aggregate { .. } | Node::Window { .. })
}

fn add_subqueries<'p>(expr: &'p Expr, found: &mut Vec<&'p Subquery>) {
    expr.for_each_child(&mut |child| add_subqueries(child, found));
    if let Expr::Subquery(subquery) = expr {
        found.push(subquery);
    }
}
