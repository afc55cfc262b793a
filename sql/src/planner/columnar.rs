//! Plans for an engine that reads whole columns: without indexes and key orders, in one piece with what the row engine does above it.

use std::sync::Arc;

use super::{PlanContext, PlannedStatement, plan_once};
use crate::binder::Bound;
use crate::engine::{Engine, EngineUse};
use crate::error::Result;
use crate::functions::Volatility;
use crate::plan::{BULK_COST, Expr, Node, Plan};

/// The engine that may take part in a statement.
#[derive(Clone, Copy)]
pub struct OtherEngine<'a> {
    /// The engine.
    pub engine: &'a dyn Engine,
    /// When.
    pub used: EngineUse,
}

/// Plans a query for both engines if it reads much.
pub(super) fn plan_for_both(
    bound: Bound,
    context: &PlanContext<'_>,
    other: OtherEngine<'_>,
) -> Result<PlannedStatement> {
    let again = bound.clone();
    let mut planned = plan_once(bound, context)?;
    let least = if other.used == EngineUse::Force { 0.0 } else { BULK_COST };
    if planned.plan.total_cost < least {
        return Ok(planned);
    }
    if has_side_effects(&planned.plan) {
        planned.columnar_refusals.push("the query calls a volatile function".to_owned());
        return Ok(planned);
    }
    let context = PlanContext {
        catalog: context.catalog.clone(),
        eval: context.eval.clone(),
        scans: super::ScanMethods::SEQUENTIAL,
        other_engine: None,
        ..*context
    };
    let plan = Arc::unwrap_or_clone(plan_once(again, &context)?.plan);
    planned.plan =
        with_engine(plan, planned.plan, other.engine, other.used == EngineUse::Force, &mut planned.columnar_refusals);
    Ok(planned)
}

/// `rows`, with a second way to the same answer: `plan`, of which the engine runs the largest parts that it accepts. `waits`: for copies of
/// tables that are not there yet. The reasons for refused parts are added to `refusals`.
pub fn with_engine(
    mut plan: Plan,
    rows: Arc<Plan>,
    engine: &dyn Engine,
    waits: bool,
    refusals: &mut Vec<String>,
) -> Arc<Plan> {
    if !hand_over(&mut plan, engine, refusals) {
        return rows;
    }
    let rows = Arc::unwrap_or_clone(rows);
    let (columns, count, cost) = (rows.columns.clone(), rows.rows, rows.total_cost);
    let node = Node::Alternative { columnar: Box::new(plan), rows: Box::new(rows), waits };
    Arc::new(Plan { node, columns, rows: count, startup_cost: 0.0, total_cost: cost })
}

/// Whether running a part of it twice would be noticed: an engine that gives up leaves the statement to the other one.
fn has_side_effects(plan: &Plan) -> bool {
    fn is_volatile(expr: &Expr) -> bool {
        let mut found = matches!(expr, Expr::Call { function, .. } if function.volatility == Volatility::Volatile);
        expr.for_each_child(&mut |child| found = found || is_volatile(child));
        found
    }
    let mut found = false;
    plan.for_each_node(&mut |node| node.for_each_expr(&mut |expr| found = found || is_volatile(expr)));
    found
}

/// Gives the engine the largest parts that it accepts. False if there is none.
fn hand_over(plan: &mut Plan, engine: &dyn Engine, refusals: &mut Vec<String>) -> bool {
    if reduces(plan) {
        let part = Arc::new(plan.clone());
        match engine.accept(&part) {
            Ok(part) => {
                plan.node = Node::Columnar(part);
                return true;
            }
            Err(reason) if !refusals.contains(&reason) => refusals.push(reason),
            Err(_) => {}
        }
    }
    match &mut plan.node {
        Node::Filter { input, .. }
        | Node::Project { input, .. }
        | Node::Sort { input, .. }
        | Node::Limit { input, .. }
        | Node::Aggregate { input, .. }
        | Node::Window { input, .. }
        | Node::Distinct { input, .. } => hand_over(input, engine, refusals),
        // The right side of a lateral join runs anew for each row.
        Node::NestedLoopJoin { left, lateral: true, .. } => hand_over(left, engine, refusals),
        Node::NestedLoopJoin { left, right, .. }
        | Node::HashJoin { left, right, .. }
        | Node::SetOp { left, right, .. } => hand_over(left, engine, refusals) | hand_over(right, engine, refusals),
        Node::Append { inputs } => inputs.iter_mut().fold(false, |any, input| hand_over(input, engine, refusals) | any),
        Node::With { ctes, input } => {
            let plain = ctes.iter_mut().filter(|cte| cte.recursive.is_none());
            plain.fold(false, |any, cte| hand_over(&mut cte.plan, engine, refusals) | any)
                | hand_over(input, engine, refusals)
        }
        _ => false,
    }
}

/// Whether rows get fewer in it: turning all rows of a table from columns into rows would gain nothing.
fn reduces(plan: &Plan) -> bool {
    match &plan.node {
        Node::Aggregate { .. }
        | Node::Distinct { .. }
        | Node::HashJoin { .. }
        | Node::Filter { .. }
        | Node::SeqScan { filter: Some(_), .. } => true,
        Node::Project { input, .. } => reduces(input),
        _ => false,
    }
}
