//! Engine selection: the row engine or the columnar engine, for each subtree of a query that reads many rows.
//!
//! From the top of the chosen path down, a subtree is planned a second time, without indexes and key orders. It becomes a columnar part if
//! the engine accepts that plan and is estimated to finish it before the row engine has the rows that are wanted. Otherwise its top operator
//! stays with the row engine, and the choice is made for its inputs.
//!
//! A part keeps the first plan as its fallback, and shows that plan's estimates and order to the operators above it. So the rest of the query has
//! the indexes and the join order that it would have without the columnar engine.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::plan_options::{EngineUse, ScanMethods};
use alluvium_types::functions::Volatility;

use super::Physical;
use super::create::Consumer;
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Order};
use crate::paths::path::{Path, Step};
use crate::paths::{Demand, cost};
use crate::plan::{BULK_COST, Expr, JoinKind, Node, PartOptions, PartPlanner, Plan, SortKey, SubqueryKind};
use crate::rewrite::one_time::{has_one_time, take_one_time};

/// The maximum depth at which subtrees are considered for the columnar engine. It is limited because each level plans
/// everything below it two more times.
const MAX_DEPTH: usize = 48;
/// The number of levels that a subquery counts toward `MAX_DEPTH`. A columnar subplan that falls back to the row engine
/// reruns its subqueries, so the work doubles with each nesting level.
const SUBQUERY_DEPTH: usize = 10;

/// The columnar engine, which may run subplans of a statement in place of the row engine.
#[derive(Clone, Copy)]
pub struct OtherEngine<'a> {
    pub engine: &'a dyn PartPlanner,
    /// The policy for when the engine is used.
    pub used: EngineUse,
}

/// The state of the choice between the row engine and the columnar engine for the subtree being planned.
#[derive(Clone, Copy, Default)]
pub(crate) struct EngineChoice<'a> {
    /// The second engine, or `None` if the whole statement is planned for the row engine.
    other: Option<OtherEngine<'a>>,
    /// Whether the columnar engine may run subplans within this subtree.
    is_open: bool,
    /// The subtree is planned for the columnar engine.
    is_offered: bool,
    /// The lowest row-engine cost of any enclosing subtree. Below a LIMIT, it can be less than the cost of the current
    /// subtree.
    budget: f64,
    depth: usize,
}

impl<'a> EngineChoice<'a> {
    /// Creates the initial state of engine selection for a query or subquery.
    fn new(other: Option<OtherEngine<'a>>, depth: usize) -> Self {
        Self { other, is_open: other.is_some(), is_offered: false, budget: f64::INFINITY, depth }
    }

    fn is_forced(&self) -> bool {
        self.other.is_some_and(|other| other.used == EngineUse::Force)
    }
}

impl<'c> Planner<'c> {
    /// Plans a query that only reads, or an INSERT, with columnar parts where they are cheaper. The caller is expected to read
    /// `share` of the rows.
    pub(crate) fn plan_for_both_engines(&mut self, rel: &Rel, output: &[ColumnId], share: f64) -> Result<Plan> {
        let choice = EngineChoice::new(self.context.other_engine, 0);
        let mut limit = None;
        if !choice.is_forced() {
            let (rows, wanted) = self.by_rows_with(self.scans, |planner| planner.plan_for_share(rel, output, share))?;
            limit = wanted;
            if !choice.is_open || !self.scans.sequential {
                return Ok(rows);
            }
            // A columnar part computes all of its rows at once. The share is only a guess, and the caller may stop after one row.
            if limit.is_some() && starts_quickly(&rows) {
                return Ok(rows);
            }
            let is_large = reads_much(&rows)
                || has_expr(&rows, is_costly_test)
                    && rows.total_cost + self.statement_subquery_cost(rel, output)? >= BULK_COST;
            if !is_large {
                return Ok(rows);
            }
            self.run_once.clear();
        }
        self.within(choice, self.scans, |planner| planner.arranged_for(rel, output, limit))
    }

    /// Whether the subtree that is being planned may have columnar parts.
    pub(crate) fn may_use_columnar(&self) -> bool {
        self.choice.is_open
    }

    /// Whether only the columnar engine will run the subtree that is being planned.
    pub(crate) fn is_for_columnar(&self) -> bool {
        self.choice.is_offered
    }

    /// Plans a subquery that runs once. Its engine is chosen independently of the engine that runs the enclosing
    /// expression.
    pub(crate) fn independently<T>(&mut self, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.within(EngineChoice::new(self.choice.other, self.choice.depth + SUBQUERY_DEPTH), self.context.scans, plan)
    }

    /// Plans a subtree for the row engine only.
    pub(crate) fn by_rows<T>(&mut self, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.by_rows_with(self.context.scans, plan)
    }

    /// Plans a subtree for the row engine only, with the given scan methods.
    pub(super) fn by_rows_with<T>(&mut self, scans: ScanMethods, plan: impl FnOnce(&mut Self) -> T) -> T {
        self.within(EngineChoice { is_open: false, is_offered: false, ..self.choice }, scans, plan)
    }

    fn within<T>(&mut self, choice: EngineChoice<'c>, scans: ScanMethods, plan: impl FnOnce(&mut Self) -> T) -> T {
        let around = (self.choice, self.scans);
        self.choice = choice;
        self.scans = scans;
        let planned = plan(self);
        (self.choice, self.scans) = around;
        planned
    }

    /// Creates the plan of `path`, which computes `rel` for `demand`, or a columnar part in its place.
    pub(super) fn choose_engine(
        &mut self,
        rel: &Rel,
        demand: &Demand<'_>,
        path: &Path<'_>,
        consumer: Consumer,
    ) -> Result<Physical> {
        if !self.choice.is_open || changes_rows(rel) {
            return self.create_plan(path, consumer);
        }
        // A one-time filter stays above the part, which then need not start.
        if let (Rel::Filter { input: source, predicates }, Step::OneTimeFilter { input, conditions }) =
            (rel, &path.step)
        {
            let mut rest = predicates.clone();
            take_one_time(&mut rest, &ColumnSet::output(source));
            let input = match rest.is_empty() {
                true => self.create_plan(input, consumer)?,
                false => self.choose_engine(&Rel::clone(source).filtered(rest), demand, input, consumer)?,
            };
            let (node, layout) = self.create_one_time_filter(input, conditions)?;
            return Ok(self.estimated(node, layout, path.estimate));
        }
        let order = &demand.order[..if consumer.needs_order { path.sorted_keys } else { 0 }];
        let sort = if order.is_empty() { 0.0 } else { cost::sort(path.estimate.rows, None) };
        let budget = self.choice.budget.min(path.estimate.cost_of(consumer.share.unwrap_or(1.0)));
        let subquery_cost = if self.choice.is_forced() { 0.0 } else { self.subquery_cost(path, budget)? };
        let is_cheap = !self.choice.is_forced() && budget + subquery_cost <= cost::COLUMNAR_STARTUP;
        // A correlated subtree runs once for each outer row.
        if is_cheap || self.choice.depth >= MAX_DEPTH || !ColumnSet::free(rel).is_empty() {
            return self.by_rows(|planner| planner.create_plan(path, consumer));
        }
        let choice = EngineChoice { budget, depth: self.choice.depth + 1, ..self.choice };
        // Its rows must not depend on whether a columnar copy is ready.
        if path.has_vector_scan {
            return self.within(choice, self.scans, |planner| planner.create_plan(path, consumer));
        }
        let whole = EngineChoice { budget: budget - sort, ..choice };
        let as_part = |planner: &mut Self| planner.whole_part(rel, demand, path, order, consumer, subquery_cost);
        match self.within(whole, self.scans, as_part)? {
            Some(part) => Ok(part),
            None => self.within(choice, self.scans, |planner| planner.create_plan(path, consumer)),
        }
    }

    /// Plans the whole subtree as one columnar part whose rows come in `order`. This is done only if it is possible and
    /// cheaper than `path` with its subqueries.
    fn whole_part(
        &mut self,
        rel: &Rel,
        demand: &Demand<'_>,
        path: &Path<'_>,
        order: &[Order],
        consumer: Consumer,
        subquery_cost: f64,
    ) -> Result<Option<Physical>> {
        let choice = EngineChoice { is_open: false, is_offered: true, ..self.choice };
        // Inside a part, one-time conditions are pushed down to a scan.
        let pushed =
            has_one_time(rel).then(|| self.within(choice, self.scans, |planner| planner.optimize(rel.clone())));
        let offered = pushed.as_ref().unwrap_or(rel);
        let joined = self.with_mark_joins(offered);
        let offered = joined.as_ref().unwrap_or(offered);
        let columns = self.within(choice, ScanMethods::SEQUENTIAL, |planner| planner.plan_rel(offered, demand))?;
        // A plan that ends in its own ORDER BY has the order, and sorting it again by fewer keys would destroy the rest.
        let order = if columns.plan.is_sorted() { &[] } else { order };
        if order.len() > demand.plain_order().len() {
            return Ok(None);
        }
        let refusals = self.columnar_refusals.len();
        let rows = self.by_rows(|planner| planner.create_plan(path, consumer))?;
        let mut layout = Vec::new();
        for id in demand.columns {
            if rows.layout.contains(id) && !layout.contains(id) {
                layout.push(*id);
            }
        }
        let keys = self.lower_order(order, &layout)?;
        let columns = self.arrange(columns, &layout)?;
        let rows = self.arrange(rows, &layout)?;
        let reads_all = matches!(rel, Rel::Aggregate { .. } | Rel::Sort { .. } | Rel::Window { .. });
        let subquery_cost = if joined.is_some() { subquery_cost } else { 0.0 };
        let part = self.part(columns, rows, keys, if reads_all { Consumer::ALL } else { consumer }, subquery_cost);
        if part.is_some() {
            // Those of subqueries that only the fallback has.
            self.columnar_refusals.truncate(refusals);
        }
        Ok(part.map(|node| self.estimated(node, layout, path.estimate)))
    }

    /// Combines a join and its inputs into one columnar part, if possible. This helps join trees that cannot become a
    /// columnar part as a whole.
    pub(super) fn join_as_part(&mut self, mut joined: Physical, consumer: Consumer) -> Physical {
        if self.choice.is_open && !consumer.needs_order {
            let mut columns = joined.plan.clone();
            let mut rows = joined.plan.clone();
            dissolve_parts(&mut columns, true);
            dissolve_parts(&mut rows, false);
            if let Some(node) = self.part(columns, rows, Vec::new(), consumer, 0.0) {
                joined.plan.node = node;
            }
        }
        joined
    }

    /// Offers the plan `columns` to the columnar engine, if it is cheaper there than the row plan `rows`. The row plan
    /// gives the same rows, sorted by `order`. `subquery_cost` is the cost of the subqueries that `columns` runs as
    /// joins.
    fn part(
        &mut self,
        columns: Plan,
        rows: Plan,
        order: Vec<SortKey>,
        consumer: Consumer,
        subquery_cost: f64,
    ) -> Option<Node> {
        let engine = self.choice.other?.engine;
        let is_forced = self.choice.is_forced();
        let by_rows = self.choice.budget.min(rows.total_cost) + subquery_cost;
        let saving = by_rows - cost::columnar_plan(&columns);
        if !reduces(&columns) || !is_forced && (saving <= 0.0 || gives_up_index_join(&columns, &rows)) {
            return None;
        }
        let accepted = match has_side_effects(&columns) {
            true => Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "the query calls a volatile function")),
            false => engine.accept(&Arc::new(columns)),
        };
        match accepted {
            Ok(part) if !is_forced && saving <= part.cost_by_rows() => {}
            Ok(part) => {
                let is_limited = consumer.share.is_some() && rows.startup_cost < rows.total_cost / 2.0;
                let options = PartOptions { waits: is_forced, is_limited };
                return Some(Node::Columnar { part, fallback: Box::new(rows), order, options });
            }
            Err(refusal) => {
                let reason = refusal.message().to_owned();
                if !self.columnar_refusals.contains(&reason) {
                    self.columnar_refusals.push(reason);
                }
            }
        }
        None
    }
}

/// Returns whether `columns` tests every pair of two inputs where `rows` searches an index for each row of one.
///
/// Statistics do not tell how many pairs pass a condition other than an equality, so the costs of the two plans cannot decide. If few
/// pass, the product is thousands of times slower than the searches. If many do, it is only a few times faster.
fn gives_up_index_join(columns: &Plan, rows: &Plan) -> bool {
    fn count(plan: &Plan, test: fn(&Node) -> bool) -> usize {
        let mut found = 0;
        plan.for_each_node(&mut |plan| found += usize::from(test(&plan.node)));
        found
    }
    fn is_product(node: &Node) -> bool {
        matches!(node, Node::NestedLoopJoin { left, right, on: Some(_), lateral: false, .. } if left.rows.min(right.rows) > 1.0)
    }
    fn has_search(plan: &Plan) -> bool {
        count(plan, |node| matches!(node, Node::IndexScan { .. } | Node::KeyScan { .. })) > 0
    }
    fn is_index_join(node: &Node) -> bool {
        match node {
            Node::NestedLoopJoin { right, lateral: true, .. } => has_search(right),
            other => matches!(other, Node::IndexJoin { .. }),
        }
    }
    let is_repeated_search =
        |expr: &Expr| matches!(expr, Expr::Subquery(query) if query.correlated && has_search(&query.plan));
    count(columns, is_product) > count(rows, is_product)
        && (count(rows, is_index_join) > 0 || has_expr(rows, is_repeated_search))
}

/// Returns whether a plan reads many rows. Subqueries that run once are checked too, because the plan's cost omits
/// them.
fn reads_much(plan: &Plan) -> bool {
    plan.total_cost >= BULK_COST || has_expr(plan, is_large_subquery)
}

/// Returns whether the row engine has the first row of a plan before the columnar engine would have started.
fn starts_quickly(plan: &Plan) -> bool {
    cost::Estimate::of(plan).cost_to(Some(1.0)) <= cost::COLUMNAR_STARTUP && !has_expr(plan, is_large_subquery)
}

/// Returns whether an expression is a subquery that runs once and reads many rows.
fn is_large_subquery(expr: &Expr) -> bool {
    let Expr::Subquery(query) = expr else { return false };
    let limit = matches!(query.kind, SubqueryKind::Exists { .. }).then_some(1.0);
    !query.correlated && cost::Estimate::of(&query.plan).cost_to(limit) >= BULK_COST
}

/// Whether an expression is an EXISTS or IN whose query may read more than a small table.
fn is_costly_test(expr: &Expr) -> bool {
    let Expr::Subquery(query) = expr else { return false };
    let mut found = false;
    if matches!(query.kind, SubqueryKind::Exists { .. } | SubqueryKind::Quantified { .. }) {
        query.plan.for_each_node(&mut |plan| found |= plan.total_cost > cost::SMALL_SCAN);
    }
    found
}

/// Whether a statement is INSERT … VALUES. A long list is not planned twice.
pub(crate) fn inserts_values(rel: &Rel) -> bool {
    matches!(rel, Rel::Insert(insert) if matches!(insert.input, Rel::Values { .. }))
}

/// Whether a subtree is a data change, or a WITH around one. Data changes occur nowhere else.
pub(super) fn changes_rows(rel: &Rel) -> bool {
    match rel {
        Rel::Insert(_) | Rel::Update(_) | Rel::Delete(_) | Rel::Merge(_) => true,
        Rel::With { ctes, input } => changes_rows(input) || ctes.iter().any(|cte| changes_rows(&cte.query)),
        _ => false,
    }
}

/// Unwraps the columnar subplans among a join's inputs. Each is replaced by its columnar plan if `by_columns` is set,
/// and otherwise by its row engine fallback.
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

/// Returns whether running the plan twice would be observable. A plan runs twice when a columnar part falls back to the
/// row engine.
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

/// Returns whether the plan reduces the number of rows or sorts them. Merely converting a whole table from columns to
/// rows would gain nothing.
fn reduces(plan: &Plan) -> bool {
    match &plan.node {
        Node::Aggregate { .. }
        | Node::Distinct { .. }
        | Node::HashJoin { .. }
        | Node::NestedLoopJoin { kind: JoinKind::Semi | JoinKind::Anti, lateral: false, .. }
        | Node::Filter { .. }
        | Node::Sort { .. }
        | Node::Window { .. }
        | Node::SetOp { .. }
        | Node::SeqScan { filter: Some(_), .. } => true,
        Node::Project { input, .. } | Node::With { input, .. } => reduces(input),
        Node::NestedLoopJoin { kind: JoinKind::Left, left, right, on: None, .. } => reduces(left) || reduces(right),
        // Without a sort below it, the row engine can stop early.
        Node::Limit { input, .. } => input.is_sorted(),
        _ => false,
    }
}
