//! The planner: turns a bound statement into a [`Plan`].
//!
//! 1. CTEs that are read once are merged into their reader (`rewrite::ctes`).
//! 2. Constants are folded, unread columns and joins are removed, subqueries become joins, predicates move down, and
//!    projections move up (`rewrite`).
//! 3. Each subtree gives a few paths, each with an order, the outer columns that it requires, and its start-up and total
//!    cost (`paths`).
//! 4. The cheapest path becomes the plan (`physical`): each subtree gets its engine, and column ids become positions.
//! 5. If the caller wants only the first rows and the plan starts slowly, steps 3 and 4 are repeated for those rows ([`WantedRows`]).
//!
//! # Invariants
//!
//! - The binder resolves every name and makes every coercion explicit. A plan is immutable and shared.
//! - No rewrite copies an expression of more than 1,000 nodes (`Scalar::MAX_COPIED_SIZE`). A larger operand is
//!   evaluated once, as a volatile one is.
//! - The planner runs no user-defined code. A call holds the function's OID and its resolved types, and the session
//!   finds the body when the call runs. A body in SQL is inlined only in a statement's plan, and only if the current role
//!   may execute it (`sql/planner/src/binder/calls/routine_inline.rs`).
//! - A write to a view is bound over the base table. The views contribute column names, conditions on existing rows
//!   and, with WITH CHECK OPTION, conditions on new rows (`sql/planner/src/binder/writes/write_target.rs`).
//! - FOR UPDATE on a view or subquery locks the rows of the base tables, or is refused
//!   (`sql/planner/src/binder/queries/derived_locks.rs`).
//! - The rows that a statement locks are a part of its answer. The conditions that pass a locking clause in PostgreSQL pass it
//!   here, and no others (`sql/planner/src/rewrite/locking.rs`).
//! - Under READ COMMITTED, the input of a lock or a write runs again for a row that has changed. The steps for that are
//!   derived from the input's tree (`sql/planner/src/recheck/`); the binder leaves them empty.
//! - The cheap conditions of a filter come first (`sql/planner/src/rewrite/condition_order.rs`). Only a `security_barrier`
//!   view guarantees an order: predicates that are not leakproof stay above its plan, for reads and writes and
//!   in both engines (`sql/planner/src/rewrite/leakproof.rs`).
//! - A condition that reads no row is tested once, before its input starts. The input is planned as if the condition were
//!   absent (`sql/planner/src/rewrite/one_time.rs`).
//! - The scan of a parent becomes an Append over the members that pruning leaves (`sql/planner/src/paths/hierarchy/`). Its
//!   rows have the parent's columns and a locator that names the member. Only partitions that are scanned are locked;
//!   parameters choose among them before the statement starts.
//! - Policies are a barrier directly above the table's scan, and checks on the rows that are written
//!   (`sql/planner/src/binder/row_security.rs`). Referential actions are planned without them. A view with an INSTEAD
//!   OF trigger is written as a table without storage (`sql/planner/src/binder/writes/trigger.rs`).
//! - One pass over the bound statement derives collations and replaces the operands of comparisons, sorts and groupings
//!   by sort keys (`sql/planner/src/binder/collation/`). No operator knows of collations. The pass is skipped where
//!   neither the statement nor the catalog has one.
//! - An index holds sort keys and records their version. Rows are stored by bytes, so a primary key of collated text
//!   gives its order through an index that it owns (`sql/catalog/src/descriptor/key_order.rs`).
//! - Index bounds, proofs for partial indexes, pruning and estimates read a condition as a set of values of one expression
//!   (`sql/planner/src/conditions/`). A scan intersects all bounds of its keys, so their written order does not matter.
//! - An index can be searched by any value of the column's type family that is known when the search starts. A
//!   condition that the search does not decide exactly is rechecked on the rows (`sql/planner/src/paths/access/`).
//!   `tests/sql/plan_oracle.rs` fails where PostgreSQL uses an index and this planner scans the table.
//! - If an indexed column is bounded by a user's function, a setting or a subquery, the query has plans for a narrow and for a
//!   wide value. The executor evaluates the bound and chooses one (`sql/planner/src/physical/choice.rs`).
//! - The join order with the fewest loops without an index wins, whatever its estimated cost
//!   (`sql/planner/src/paths/join/search.rs`). A loop is free only beside an input that is certain to have one row
//!   (`sql/planner/src/proofs/uniqueness.rs`).
//! - Only `sql/planner/src/proofs/` concludes from constraints, operators and casts that values are unique or equal.
//! - In a query that reads many rows, the engine is chosen by cost for each subtree (`sql/planner/src/physical/columnar.rs`). A
//!   columnar part keeps the row engine's plan as its fallback and shows that plan's estimates, so the rest of the
//!   query keeps its indexes and its join order.
//! - **Absent:** the executor and the columnar engine.

use alluvium_base::plan_options::ScanMethods;

pub mod binder;
mod conditions;
mod context;
pub mod dependencies;
mod explain;
pub mod literals;
pub mod logical;
mod paths;
mod physical;
pub mod plan;
mod plan_eval;
mod proofs;
mod recheck;
mod rewrite;
mod statistics;
pub mod stored;
pub mod table_sizes;
pub mod testing;
mod wanted_rows;
pub mod what_if;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_syntax::ast::Dml;
use alluvium_types::{DataType, Datum};
pub use binder::tid_order::write_in_ctid_order;
pub use context::{PlanContext, PlannedStatement, RowEstimate, StatementKind};
pub use explain::format::ExplainFormat;
pub use explain::outline::{fingerprint, outline};
pub use explain::summary::{Measurements, Serialization};
pub use explain::{ExplainOptions, explain};
use logical::column_set::ColumnSet;
pub use paths::cost::UNKNOWN_ROWS;
pub use paths::hierarchy::{constraints_imply_bounds, partition_key, partition_levels, plan_member};
pub use physical::columnar::OtherEngine;
pub use physical::older_snapshot::plan_adapted;
pub use physical::triggers::plan_triggers;
pub use plan_eval::PlanEval;
pub use proofs::keys::{is_unique_column, is_valid_in_partitions};
pub use statistics::late_bounds::Distribution;
pub use statistics::value_classes::{CLASS_RATIO, ValueClass, ValueClassifier};
pub use wanted_rows::WantedRows;

use crate::binder::{Binder, Bound, Columns};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{Expr, Plan};

/// Plans one statement.
pub(crate) struct Planner<'c> {
    context: &'c PlanContext<'c>,
    /// The access methods of the subtree that is being planned.
    scans: ScanMethods,
    choice: physical::columnar::EngineChoice<'c>,
    /// The reasons why the columnar engine declined parts of the query, for EXPLAIN.
    columnar_refusals: Vec<String>,
    columns: Columns,
    parameters: Vec<DataType>,
    /// Rows of the operators and queries around the one being planned, innermost last.
    outer: Vec<Vec<ColumnId>>,
    /// Estimated rows of CTEs by id.
    cte_rows: Vec<f64>,
    /// The conditions pushed down into each CTE from the queries that read it, by CTE id.
    cte_filters: std::collections::BTreeMap<usize, Vec<logical::scalar::Scalar>>,
    derived: statistics::derived::DerivedColumns,
    /// Columns that have one value during each scan of the subtree that is being planned. They are estimated like parameters.
    outer_columns: ColumnSet,
    /// The parameter values that estimates assume, or an empty list. The plan must also be correct for any other
    /// values.
    typical_values: Vec<Datum>,
    /// The shares of rows that estimates assume for arguments which are known only at execution.
    assumptions: Vec<statistics::late_bounds::Assumption>,
    /// Stable expressions that are evaluated once, each with the subquery that stands for it in the plan.
    shared_values: Vec<(Scalar, Expr)>,
    /// The number of queries around the present one that are planned more than once for their late bounds.
    choice_depth: usize,
    /// The context in which estimates evaluate expressions.
    estimate_eval: alluvium_types::functions::EvalContext,
    /// Selectivities that were expensive to compute.
    sampled_shares: std::cell::RefCell<Vec<(Scalar, f64)>>,
    /// Columns that an outer join or a grouping set may fill with NULL.
    null_extended: ColumnSet,
    /// The columns of changed or locked rows whose long values are never read.
    unread: ColumnSet,
    /// The plans of subqueries that run only once. Copies of a predicate share the same plan.
    run_once: Vec<(physical::subquery::Identity, Arc<Plan>)>,
    /// Whether the descendants of a table are scanned.
    reads_members: bool,
    /// The child tables that are not scanned because of their constraints. The plan still depends on them, and locks them.
    excluded_children: std::collections::BTreeSet<alluvium_catalog::Oid>,
    /// Whether the statement reads through a policy or a `security_barrier` view.
    has_barriers: bool,
    /// Whether the statement reads the `ctid` of any table.
    reads_ctid: bool,
    /// The left side's columns, while the right side of a parameterized join is lowered.
    lookup_columns: ColumnSet,
    /// Whether the subtree is below a top-N sort by vector distance, and so may use an approximate search (see
    /// [`paths::nearest`]).
    is_approximate: bool,
    /// The state of what-if planning. It is present if the plan is only shown or costed.
    what_if: Option<&'c what_if::WhatIf<'c>>,
}

impl<'c> Planner<'c> {
    fn new(context: &'c PlanContext<'c>, columns: Columns, parameters: Vec<DataType>) -> Self {
        Self {
            context,
            scans: context.scans,
            choice: Default::default(),
            columnar_refusals: Vec::new(),
            columns,
            parameters,
            outer: Vec::new(),
            cte_rows: Vec::new(),
            cte_filters: std::collections::BTreeMap::new(),
            derived: Default::default(),
            outer_columns: ColumnSet::default(),
            typical_values: Vec::new(),
            assumptions: Vec::new(),
            shared_values: Vec::new(),
            choice_depth: 0,
            estimate_eval: context.eval.without_effects(),
            sampled_shares: Default::default(),
            null_extended: ColumnSet::default(),
            unread: ColumnSet::default(),
            run_once: Vec::new(),
            reads_members: false,
            excluded_children: Default::default(),
            has_barriers: false,
            reads_ctid: false,
            lookup_columns: ColumnSet::default(),
            is_approximate: false,
            what_if: None,
        }
    }
}

/// Binds and plans a SELECT, INSERT, UPDATE, DELETE, VALUES or TABLE statement.
pub fn plan(ast: &Dml, context: &PlanContext<'_>) -> Result<PlannedStatement> {
    plan_bound(bind(ast, context)?, context)
}

/// Resolves names and types, which do not depend on the values of parameters.
pub fn bind(ast: &Dml, context: &PlanContext<'_>) -> Result<Bound> {
    Binder::statement(ast, &|| Binder::new(context))
}

/// Binds a statement like [`bind`], but without row-level security. This is for referential actions and for statements
/// that are not run.
pub fn bind_without_policies(ast: &Dml, context: &PlanContext<'_>) -> Result<Bound> {
    Binder::statement(ast, &|| Binder::new(context).without_policies())
}

/// Plans a bound statement for these values of its parameters, as if they had been written as literals.
pub fn plan_for_values(bound: &Bound, values: &[Datum], context: &PlanContext<'_>) -> Result<PlannedStatement> {
    let mut bound = bound.clone();
    rewrite::known_values::put(&mut bound, values, &context.eval)?;
    plan_assuming(bound, values, None, context)
}

/// Plans a bound statement for a class of parameter values that share one plan. Estimates use `values`, which belong to
/// that class.
pub fn plan_for_class(
    bound: &Bound,
    classifier: &ValueClassifier,
    class: &ValueClass,
    values: &[Datum],
    context: &PlanContext<'_>,
) -> Result<PlannedStatement> {
    let mut bound = bound.clone();
    classifier.decide_conditions(class, &mut bound.query.rel);
    plan_assuming(bound, values, None, context)
}

/// Plans a bound statement.
pub fn plan_bound(bound: Bound, context: &PlanContext<'_>) -> Result<PlannedStatement> {
    plan_assuming(bound, &[], None, context)
}

fn plan_assuming(
    bound: Bound,
    typical_values: &[Datum],
    what_if: Option<&what_if::WhatIf<'_>>,
    context: &PlanContext<'_>,
) -> Result<PlannedStatement> {
    let Bound { query, columns, parameters, tables, relations, access, kind, writes, ctes, collations, .. } = bound;
    let mut output: Vec<ColumnId> = query.output.iter().map(|output| output.id).collect();
    let mut rel = query.rel;
    let mut planner = Planner::new(context, columns, parameters);
    planner.what_if = what_if;
    if ctes > 0 {
        rewrite::ctes::merge(&mut rel, &mut output);
    }
    rewrite::locking::run_locking_once(&mut rel);
    planner.rewrite(&mut rel, &output)?;
    planner.derived = statistics::derived::DerivedColumns::of(&mut rel);
    planner.typical_values = typical_values.to_vec();
    let classifier = planner.value_classifier(&mut rel);
    let may_use_columnar = match kind {
        StatementKind::Select => !writes,
        StatementKind::Insert => !physical::columnar::inserts_values(&rel),
        _ => false,
    };
    let share = if kind == StatementKind::Select { bound.wanted_share } else { 1.0 };
    let mut plan = match may_use_columnar {
        true => planner.plan_for_both_engines(&rel, &output, share)?,
        false => planner.plan_for_share(&rel, &output, share)?.0,
    };
    for (column, output) in plan.columns.iter_mut().zip(query.output) {
        column.name = output.name;
    }
    for (column, collation) in plan.columns.iter_mut().zip(collations) {
        column.collation = if let crate::binder::OutputCollation::Derived(oid) = collation { Some(oid) } else { None };
    }
    let mut tables = tables;
    plan.for_each_node(&mut |node| {
        for reference in node.result_relation().into_iter().flat_map(|target| &target.references) {
            let parent = reference.parent.oid;
            if !tables.iter().any(|(table, _)| *table == parent) {
                tables.push((parent, TableLockMode::RowShare));
            }
        }
    });
    let parameters = planner.parameters;
    let mut planned = PlannedStatement {
        plan: Arc::new(plan),
        parameters,
        tables,
        partitions: Vec::new(),
        relations,
        access: access.into(),
        kind,
        writes,
        orders_by_ctid: bound.orders_by_ctid,
        scans: context.scans,
        operators: context.operators,
        columnar_refusals: planner.columnar_refusals,
        classifier,
    };
    if planner.reads_members {
        planned.lock_members(&context.catalog, planner.excluded_children);
    }
    Ok(planned)
}

/// Converts a bound expression without subqueries to a plan expression. `layout` lists the columns of the input row.
pub(crate) fn lower_over(scalar: &Scalar, layout: &[ColumnId], context: &PlanContext<'_>) -> Result<Expr> {
    Planner::new(context, Columns::default(), Vec::new()).lower(scalar, layout)
}
