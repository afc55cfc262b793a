//! Engine selection: the row engine or the columnar engine, for each subtree of a query that reads many rows.
//!
//! From the top down, a subtree is planned twice: for rows, and without indexes and key orders. It becomes a columnar part if the engine
//! accepts the second plan and is estimated to run it faster. Otherwise its top operator stays with the row engine, and the choice is made
//! for its inputs.
//!
//! A part keeps the first plan as its fallback, and shows that plan's estimates and order to the operators above it. So the rest of the query has
//! the indexes and the join order that it would have without the columnar engine.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::plan_options::{EngineUse, ScanMethods};
use alluvium_types::functions::Volatility;

use super::{Demand, Physical};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::ColumnId;
use crate::paths::cost;
use crate::plan::{BULK_COST, Expr, Node, PartOptions, PartPlanner, Plan, SortKey};

/// Deeper subtrees stay with the row engine, because each level plans everything below it twice more.
const MAX_DEPTH: usize = 48;
/// The levels that a subquery counts for. A part that falls back runs its subqueries again, which doubles with each nesting.
const SUBQUERY_DEPTH: usize = 10;

/// The engine that may take part in a statement.
#[derive(Clone, Copy)]
pub struct OtherEngine<'a> {
    pub engine: &'a dyn PartPlanner,
    /// When.
    pub used: EngineUse,
}

/// The state of the choice at the subtree that is being planned.
#[derive(Clone, Copy, Default)]
pub(crate) struct EngineChoice<'a> {
    /// None: the whole statement is planned for rows.
    other: Option<OtherEngine<'a>>,
    /// The subtree may have columnar parts.
    is_open: bool,
    /// The least cost by rows of any subtree around this one. Below a LIMIT it can be less than this one's own.
    budget: f64,
    /// A LIMIT above may leave most of the rows unread.
    is_limited: bool,
    depth: usize,
}

impl<'a> EngineChoice<'a> {
    /// The state at the top of a query or subquery.
    fn new(other: Option<OtherEngine<'a>>, depth: usize) -> Self {
        Self { other, is_open: other.is_some(), budget: f64::INFINITY, is_limited: false, depth }
    }

    fn is_forced(&self) -> bool {
        self.other.is_some_and(|other| other.used == EngineUse::Force)
    }
}

impl<'c> Planner<'c> {
    /// Plans a query that only reads, or an INSERT, with columnar parts where they are cheaper.
    pub(crate) fn plan_for_both_engines(&mut self, rel: &Rel, output: &[ColumnId]) -> Result<Plan> {
        let choice = EngineChoice::new(self.context.other_engine, 0);
        if !choice.is_forced() {
            let rows = self.trial(self.scans, |planner| planner.arranged(rel, output))?;
            if !choice.is_open || !self.scans.sequential || !reads_much(&rows) {
                return Ok(rows);
            }
            self.run_once.clear();
        }
        self.within(choice, self.scans, |planner| planner.arranged(rel, output))
    }

    /// Plans a subtree for the engine that suits it.
    pub(crate) fn plan_rel(&mut self, rel: &Rel, demand: &Demand<'_>) -> Result<Physical> {
        if self.choice.is_open { self.choose_engine(rel, demand) } else { self.plan_operator(rel, demand) }
    }

    /// Plans a subquery that runs once. It has a choice of its own, whichever engine runs the expression around it.
    pub(crate) fn independently<T>(&mut self, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.within(EngineChoice::new(self.choice.other, self.choice.depth + SUBQUERY_DEPTH), self.context.scans, plan)
    }

    /// Plans a subtree without columnar parts.
    pub(crate) fn by_rows<T>(&mut self, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.within(EngineChoice { is_open: false, ..self.choice }, self.context.scans, plan)
    }

    /// Makes a plan that may be discarded.
    fn trial<T>(&mut self, scans: ScanMethods, plan: impl FnOnce(&mut Self) -> T) -> T {
        let lookups_left = self.lookups_left;
        let planned = self.within(EngineChoice { is_open: false, ..self.choice }, scans, plan);
        self.lookups_left = lookups_left;
        planned
    }

    fn within<T>(&mut self, choice: EngineChoice<'c>, scans: ScanMethods, plan: impl FnOnce(&mut Self) -> T) -> T {
        let around = (self.choice, self.scans);
        (self.choice, self.scans) = (choice, scans);
        let planned = plan(self);
        (self.choice, self.scans) = around;
        planned
    }

    fn choose_engine(&mut self, rel: &Rel, demand: &Demand<'_>) -> Result<Physical> {
        // A part only reads. UPDATE, DELETE and MERGE lock and recheck the rows of their input, which therefore stays with the row engine.
        match rel {
            Rel::Insert(_) | Rel::With { .. } if changes_rows(rel) => return self.plan_operator(rel, demand),
            _ if changes_rows(rel) => return self.by_rows(|planner| planner.plan_operator(rel, demand)),
            _ => {}
        }
        // A correlated subtree runs once for each outer row.
        if self.choice.depth >= MAX_DEPTH || !ColumnSet::free(rel).is_empty() {
            return self.by_rows(|planner| planner.plan_operator(rel, demand));
        }
        let rows = self.trial(self.scans, |planner| planner.plan_operator(rel, demand))?;
        let (Plan { rows: count, startup_cost, total_cost, .. }, is_sorted) = (&rows.plan, !rows.order.is_empty());
        let is_limited = demand.limit.is_some() && (demand.order.is_empty() || is_sorted);
        let share = if is_limited { demand.fetched(*count) / count.max(1.0) } else { 1.0 };
        let sort = if is_sorted { cost::sort(*count, demand.limit) } else { 0.0 };
        let reads_all = matches!(rel, Rel::Aggregate { .. } | Rel::Sort { .. } | Rel::Window { .. });
        let choice = EngineChoice {
            budget: self.choice.budget.min(startup_cost + (total_cost - startup_cost) * share - sort),
            is_limited: (self.choice.is_limited || is_limited) && !reads_all,
            depth: self.choice.depth + 1,
            ..self.choice
        };
        if !choice.is_forced() && choice.budget <= cost::COLUMNAR_STARTUP {
            return Ok(rows);
        }
        self.within(choice, self.scans, |planner| match planner.whole_part(rel, demand, rows)? {
            Some(part) => Ok(part),
            None => planner.plan_operator(rel, demand),
        })
    }

    /// The whole subtree as one part, if that is possible and cheaper than `rows`.
    fn whole_part(&mut self, rel: &Rel, demand: &Demand<'_>, rows: Physical) -> Result<Option<Physical>> {
        let columns = self.trial(ScanMethods::SEQUENTIAL, |planner| planner.plan_operator(rel, demand))?;
        let mut layout = Vec::new();
        for id in demand.columns {
            if rows.layout.contains(id) && !layout.contains(id) {
                layout.push(*id);
            }
        }
        let (order, available) = (rows.order.clone(), layout.iter().copied().collect());
        if !order.iter().all(|key| ColumnSet::of(&key.expr).is_subset(&available)) {
            return Ok(None);
        }
        let keys = self.lower_order(&order, &layout)?;
        let Plan { rows: count, startup_cost, total_cost, .. } = rows.plan;
        let (columns, rows) = (self.arrange(columns, &layout)?, self.arrange(rows, &layout)?);
        let part = self.part(columns, rows, keys);
        Ok(part.map(|node| Physical { order, ..self.physical(node, layout, count, startup_cost, total_cost) }))
    }

    /// Makes one part of a join and its inputs, if possible. This serves join trees that cannot be a part as a whole.
    pub(crate) fn join_as_part(&mut self, mut joined: Physical) -> Physical {
        if self.choice.is_open {
            let (mut columns, mut rows) = (joined.plan.clone(), joined.plan.clone());
            dissolve_parts(&mut columns, true);
            dissolve_parts(&mut rows, false);
            if let Some(node) = self.part(columns, rows, Vec::new()) {
                joined.plan.node = node;
            }
        }
        joined
    }

    /// Offers `columns` to the engine, if it is cheaper there than `rows`, which gives the same rows sorted by `order`.
    fn part(&mut self, columns: Plan, rows: Plan, order: Vec<SortKey>) -> Option<Node> {
        let (engine, is_forced) = (self.choice.other?.engine, self.choice.is_forced());
        let saving = self.choice.budget.min(rows.total_cost) - cost::columnar(columns.total_cost, columns.rows);
        if !reduces(&columns) || !is_forced && saving <= 0.0 {
            return None;
        }
        let accepted = match has_side_effects(&columns) {
            true => Err("the query calls a volatile function".to_owned()),
            false => engine.accept(&Arc::new(columns)),
        };
        match accepted {
            Ok(part) if !is_forced && saving <= part.cost_by_rows() => {}
            Ok(part) => {
                let is_limited = self.choice.is_limited && rows.startup_cost < rows.total_cost / 2.0;
                let options = PartOptions { waits: is_forced, is_limited };
                return Some(Node::Columnar { part, fallback: Box::new(rows), order, options });
            }
            Err(reason) if !self.columnar_refusals.contains(&reason) => self.columnar_refusals.push(reason),
            Err(_) => {}
        }
        None
    }
}

/// Whether a plan reads much, or a subquery that runs once does, which its cost leaves out.
fn reads_much(plan: &Plan) -> bool {
    plan.total_cost >= BULK_COST
        || has_expr(
            plan,
            |expr| matches!(expr, Expr::Subquery(query) if !query.correlated && query.plan.total_cost >= BULK_COST),
        )
}

/// Whether a statement is INSERT … VALUES. A long list is not planned twice.
pub(crate) fn inserts_values(rel: &Rel) -> bool {
    matches!(rel, Rel::Insert(insert) if matches!(insert.input, Rel::Values { .. }))
}

/// Whether a subtree is a data change, or a WITH around one. Data changes occur nowhere else.
fn changes_rows(rel: &Rel) -> bool {
    match rel {
        Rel::Insert(_) | Rel::Update(_) | Rel::Delete(_) | Rel::Merge(_) => true,
        Rel::With { ctes, input } => changes_rows(input) || ctes.iter().any(|cte| changes_rows(&cte.query)),
        _ => false,
    }
}

/// Replaces the parts among the inputs of a join by their columnar plans, or by their fallbacks.
fn dissolve_parts(plan: &mut Plan, by_columns: bool) {
    match &mut plan.node {
        Node::Columnar { part, order, .. } if by_columns && order.is_empty() => *plan = Plan::clone(part.plan()),
        Node::Columnar { fallback, .. } => *plan = Plan::clone(fallback),
        Node::Filter { input, .. } | Node::Project { input, .. } | Node::Distinct { input, .. } => {
            dissolve_parts(input, by_columns);
        }
        Node::HashJoin { left, right, .. } | Node::NestedLoopJoin { left, right, .. } => {
            dissolve_parts(left, by_columns);
            dissolve_parts(right, by_columns);
        }
        _ => {}
    }
}

/// Whether running it twice would be noticed, as happens when a part falls back.
fn has_side_effects(plan: &Plan) -> bool {
    has_expr(plan, |expr| matches!(expr, Expr::Call { function, .. } if function.volatility() == Volatility::Volatile))
}

fn has_expr(plan: &Plan, test: fn(&Expr) -> bool) -> bool {
    fn contains(expr: &Expr, test: fn(&Expr) -> bool) -> bool {
        let mut found = test(expr);
        expr.for_each_child(&mut |child| found = found || contains(child, test));
        found
    }
    let mut found = false;
    plan.for_each_node(&mut |node| node.for_each_expr(&mut |expr| found = found || contains(expr, test)));
    found
}

/// Whether rows get fewer in it, or are sorted: just turning all rows of a table from columns into rows would gain nothing.
fn reduces(plan: &Plan) -> bool {
    match &plan.node {
        Node::Aggregate { .. }
        | Node::Distinct { .. }
        | Node::HashJoin { .. }
        | Node::Filter { .. }
        | Node::Sort { .. }
        | Node::Window { .. }
        | Node::SetOp { .. }
        | Node::SeqScan { filter: Some(_), .. } => true,
        Node::Project { input, .. } | Node::With { input, .. } => reduces(input),
        // Without a sort below it, the row engine can stop early.
        Node::Limit { input, .. } => input.is_sorted(),
        _ => false,
    }
}
