//! [`Forwardability`]: the facts about a plan that decide whether a read replica runs it, and which one.

use alluvium_catalog::Oid;
use alluvium_planner::plan::{BULK_COST, Expr, Node, Plan, ProjectSetItem};
use alluvium_types::functions::{Builtin, FunctionRef, Reach};

use super::prepared::CachedPlan;

/// The obstacle of a constant such as `'now'`, whose value depends on when its statement was planned.
pub(crate) const READS_CLOCK: &str = "a constant depends on the time of planning";

/// The facts about a plan that forwarding needs.
pub(crate) struct Forwardability {
    /// The reason why the plan must run on the primary. The absence of one proves nothing about the routines that the plan calls.
    pub obstacle: Option<String>,
    /// The cost, with one run of each subquery.
    pub cost: f64,
    /// The table whose scan costs most, or 0 if there is none.
    pub largest_table: Oid,
    /// Whether the plan calls a function that may write.
    pub may_call_writer: bool,
}

impl CachedPlan {
    /// Returns the facts that forwarding needs, which are computed at the first call.
    pub(crate) fn forwardability(&self) -> &Forwardability {
        self.forwardability.get_or_init(|| Forwardability::of(self))
    }
}

impl Forwardability {
    fn of(plan: &CachedPlan) -> Self {
        let may_call_writer = plan.compiled.calls_routines();
        let mut found = Self { obstacle: None, cost: plan.cost(), largest_table: 0, may_call_writer };
        if plan.planned.writes || plan.locks_rows {
            found.obstacle = Some("the statement writes or locks rows".to_owned());
        } else if !plan.dependencies.may_be_shared() {
            found.obstacle = Some(READS_CLOCK.to_owned());
        }
        let mut largest_cost = 0.0;
        plan.planned.plan.for_each_node(&mut |part| {
            found.add_node(part);
            if let Node::SeqScan { table, .. } | Node::IndexScan { table, .. } | Node::KeyScan { table, .. } =
                &part.node
                && part.total_cost > largest_cost
            {
                largest_cost = part.total_cost;
                found.largest_table = table.oid;
            }
        });
        found
    }

    fn add_node(&mut self, part: &Plan) {
        part.for_each_subplan(&mut |subplan| self.cost += subplan.total_cost);
        part.for_each_expr(&mut |expr| self.add_expression(expr));
        match &part.node {
            Node::SystemScan { view, .. } => {
                self.obstacle.get_or_insert_with(|| format!("the query reads {}", view.name));
            }
            Node::FunctionScan { function, .. } => self.add_call(function),
            Node::ProjectSet { exprs, .. } => {
                for item in exprs {
                    if let ProjectSetItem::Set { function, .. } = item {
                        self.add_call(function);
                    }
                }
            }
            // By default, no query that could be forwarded makes the primary build a columnar copy.
            Node::Columnar { .. } => self.cost = self.cost.max(BULK_COST),
            _ => {}
        }
    }

    fn add_expression(&mut self, expr: &Expr) {
        if let Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } = expr {
            self.add_call(function);
        }
        expr.for_each_child(&mut |child| self.add_expression(child));
    }

    fn add_call<B: Builtin>(&mut self, function: &FunctionRef<B>) {
        if !function.may_be_forwarded() {
            // The functions that only wait are those for which a client is most likely to leave.
            let only_waits = function.is_builtin()
                && ["pg_sleep", "pg_advisory_"].iter().any(|name| function.name().starts_with(name));
            self.may_call_writer |= function.reach() == Reach::Session && !only_waits;
            self.obstacle.get_or_insert_with(|| format!("the query calls {}()", function.name()));
        }
    }
}
