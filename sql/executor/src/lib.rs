//! The row engine: runs any [`Plan`] a row at a time.
//!
//! ```text
//! Plan ──compile──▶ Prepared (immutable, shared, cached with the plan)
//!                      │ open: one operator for each node, nothing evaluated yet
//!                      ▼
//!                   Execution ──next──▶ row, row, row, end
//! ```
//!
//! - Compiling turns expressions into `expr::CompiledExpr` and tables into [`crate::table::TableAccess`] once; opening
//!   costs one allocation a node, so that a prepared point query pays for little but the lookup.
//! - An operator fills a row of its caller's: no allocation per row on its own account.
//! - A scan tests the first terms of its filter on batches of stored rows, and decodes only the rows that remain
//!   (`sql/executor/src/expr/scan_filter/mod.rs`, `sql/executor/src/operators/scans/leaf_scan.rs`).
//! - An aggregate reads all of its input, so it has the rows pushed to it (`Operator::drain`). A scan then loops over a leaf, and
//!   overwrites one row that it lends to the filters, projections and hash joins above it. EXPLAIN ANALYZE pulls single rows.
//! - Expressions read the operator's input row. Rows of enclosing queries lie on a stack in `Context`: a
//!   subquery or the right side of a lateral join runs with the row pushed. Its operators are then rewound for the next row
//!   (`Operator::rewind`), and those that cannot rewind are opened again.
//! - Hash tables keep their rows, keys and aggregate states in arenas (`sql/types/src/value/arena.rs`).
//! - Hash tables, sorts and buffers share one limit ([`OperatorMemory`]). Beyond it, and sorts and buffers also beyond `work_mem`, they
//!   spill to temporary files (`spill`).
//! - Every loop over rows polls the interrupt flag, through the cursor loops of the scans and in each loop
//!   that runs over rows in memory.
//!
//! # Invariants
//!
//! - Every row that INSERT, ON CONFLICT, UPDATE, DELETE, MERGE or COPY writes goes through `RowWriter`, which has the
//!   steps and their order (`sql/executor/src/row_writer/mod.rs`). The plan describes the table and its constraints once,
//!   as a `ResultRelation`.
//! - A statement that writes does all its work before it returns its first row.
//! - Uniqueness is decided by `get_latest` under the key's lock, not by the snapshot. The index of a deferrable key
//!   accepts duplicates until it is checked, so a deferrable primary key is an index, not the order of the rows
//!   (`sql/executor/src/row_writer/uniqueness.rs`). So is one with a nondeterministic collation.
//! - A writer of an EXCLUDE constraint locks the values that are compared by `=`. The index is searched at the newest
//!   snapshot when the statement or the transaction ends (`sql/executor/src/table/exclusion/mod.rs`).
//! - Checks of references and of deferrable keys, referential actions and AFTER triggers share one queue, in PostgreSQL's order
//!   (`sql/executor/src/events/mod.rs`). Referential actions are nested statements, which run through `StatementRunner`.
//! - Index expressions and generated columns are immutable and read only their row
//!   (`sql/executor/src/table/computed.rs`).
//! - Every assignment to a domain is a cast, and the cast checks the domain's constraints
//!   (`sql/executor/src/table/domain.rs`). Whatever builds a row or a range checks the domains of its parts.
//! - A key of an index or a table above 2500 bytes is stored as a prefix and a SHA-256 hash
//!   (`sql/executor/src/table/long_key.rs`). An ordered scan computes the full keys of entries with the same prefix and
//!   sorts them; a lookup in a unique index reads one entry. A hash index holds SHA-256 hashes and serves equality
//!   only.
//! - A large sort compares normalized keys, which must order values as `Datum::compare` does
//!   (`sql/executor/src/spill/sort_key.rs`).
//! - A write through a parent locks and plans a member when the first row reaches it, and checks that it is still
//!   attached (`sql/executor/src/hierarchy/mod.rs`). Policies, statement triggers and transition tables are those of the
//!   named table; constraints, indexes and row triggers are the member's (`sql/executor/src/row_writer/members.rs`).
//! - BEFORE and INSTEAD OF triggers run nested in the statement. AFTER triggers are queued with copies of their rows
//!   (`sql/executor/src/trigger/`). A plan with triggers
//!   reads whole rows, holds none back and is never point work.
//! - The changes of published tables are captured as their rows are written (`sql/executor/src/capture/mod.rs`).
//! - Long values are stored out of line, in a separate tree for each table (`sql/executor/src/table/out_of_line.rs`).
//! - A long value stays a reference until an operator needs its bytes. No reference leaves the execution
//!   (`sql/executor/src/compile/deferral/mod.rs`).
//! - Operators read ahead only after a cache miss, and only inputs without side effects
//!   (`sql/executor/src/read_ahead.rs`).
//! - Every search of an index counts in the execution's `Tally`, or in a `Meter`. An index without counts may be dropped as unused
//!   (`sql/executor/src/tally.rs`).
//! - **Absent:** DDL and sessions; rules.

// Tests may read clocks, sleep and draw at random.
#![cfg_attr(test, allow(clippy::disallowed_methods))]

mod capture;
mod compile;
mod consistency;
mod context;
pub mod copy;
mod cursor;
pub mod engine;
pub mod events;
mod expr;
mod hierarchy;
pub mod large_objects;
mod lock_queue;
mod memory;
mod operators;
mod read_ahead;
mod reuse;
mod row_writer;
mod runner;
mod scroll;
mod source;
mod spill;
pub mod table;
mod tally;
mod trigger;

#[cfg(test)]
pub(crate) mod tests;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{OpenStatement, Statement, Store};
use alluvium_catalog::HeldCatalog;
use alluvium_planner::plan::{Actuals, Plan};
use alluvium_storage::spill::SpillSpace;
use alluvium_types::functions::EvalContext;
use alluvium_types::{Datum, Row};
pub use capture::TableCapture;
pub use consistency::ConsistencyCheck;
pub(crate) use context::Context;
pub use cursor::{CursorRows, Walk, Walked};
use events::StatementEvents;
pub use expr::keyed_text;
pub(crate) use expr::row_program::RowProgram;
pub use expr::row_program::{RowExpr, RowExpressions};
pub use expr::simple_expr::{Evaluator, SimpleExpr};
pub(crate) use expr::{CompiledExpr, compare};
pub use hierarchy::PartitionLocks;
pub use memory::{OperatorMemory, Reservation};
use operators::{Node, Operator};
pub use read_ahead::{Window, load_by_unique_keys};
pub use reuse::Operators;
pub(crate) use row_writer::{InsertBuffer, RowWriter};
pub use runner::{ExtensionScript, StatementRunner};
pub use scroll::{Keep, Scroll, Scrolled};
pub use source::{Source, Step};
use spill::{RowBuffer, RowPosition};
pub use spill::{Spool, entry_sorter, read_tagged, write_tagged};
pub use trigger::{RowLocators, SystemColumn, TriggerCall, call_builtin_trigger};

use crate::table::RowIds;

/// The parts of a server that executions use. Each session owns one such structure, so that its statements change no reference
/// count that other sessions share.
pub struct Resources {
    /// The storage engine.
    pub store: Arc<dyn Store>,
    /// The allocator of row ids for tables without a primary key.
    pub row_ids: Arc<RowIds>,
    /// The limit that the hash tables, sorts and buffers of all statements share.
    pub operator_memory: Arc<OperatorMemory>,
}

impl std::ops::Deref for ExecContext {
    type Target = Resources;

    #[inline]
    fn deref(&self) -> &Resources {
        &self.resources
    }
}

#[derive(Clone)]
pub struct ExecContext {
    /// The statement in which the plan runs.
    pub statement: Statement,
    /// Runs nested statements; `None` without a session.
    pub runner: Option<Arc<dyn StatementRunner>>,
    pub resources: Arc<Resources>,
    /// The catalog that the plan was made from.
    pub catalog: HeldCatalog,
    /// Values of the statement's parameters.
    pub params: Arc<[Datum]>,
    pub eval: Arc<EvalContext>,
    /// Memory of one sort or materialised result before it goes to a temporary file, bytes.
    pub work_mem_bytes: usize,
    /// The temporary files of the session, and their bound.
    pub spill_space: Arc<SpillSpace>,
}

/// A compiled plan. Executions share it.
pub struct Prepared {
    plan: Arc<Plan>,
    root: Node,
    shape: context::Shape,
    modifies: bool,
    writes_rows: bool,
    can_queue: bool,
    can_reuse: bool,
}

impl Prepared {
    /// Compiles a plan. `eval` supplies the user-defined types of index expressions and generated columns.
    pub fn new(plan: Arc<Plan>, eval: &Arc<EvalContext>) -> Result<Self> {
        let (root, shape) = compile::compile(&plan, eval)?;
        let modifies = modifies(&plan);
        let mut writes_rows = false;
        plan.for_each_node(&mut |node| writes_rows |= node.result_relation().is_some());
        let can_queue = lock_queue::can_queue(&plan, &shape);
        let can_reuse = reuse::can_reuse(&plan);
        Ok(Self { plan, root, shape, modifies, writes_rows, can_queue, can_reuse })
    }

    /// Returns whether an execution can stop for a row lock in [`Source::next_or_queue`].
    pub fn can_queue(&self) -> bool {
        self.can_queue
    }

    /// Whether any part of the plan writes rows: the execution is then to be run with [`Execution::run_out`].
    pub fn writes_rows(&self) -> bool {
        self.writes_rows
    }

    /// Returns whether the plan calls user-defined functions.
    pub fn calls_routines(&self) -> bool {
        self.shape.routines.is_some()
    }

    pub fn plan(&self) -> &Arc<Plan> {
        &self.plan
    }
}

/// Whether the statement itself is an INSERT, UPDATE or DELETE.
fn modifies(plan: &Plan) -> bool {
    match &plan.node {
        alluvium_planner::plan::Node::With { input, .. } => modifies(input),
        _ => plan.result_relation().is_some(),
    }
}

/// One run of a plan.
pub struct Execution {
    /// The state of the execution. It is boxed because an execution is moved several times on its way to a portal.
    context: Box<Context>,
    root: Box<dyn Operator>,
    modifies: bool,
    can_queue: bool,
    /// The compiled root, if the operators are to be kept for another execution.
    reusable: Option<Node>,
    /// The statement, if the execution owns it. It ends after the operators and their scans are dropped.
    owned: Option<OpenStatement>,
}

impl Execution {
    /// Prepares to run; nothing is read or evaluated before the first [`Execution::next`].
    pub fn open(prepared: &Prepared, context: ExecContext) -> Result<Self> {
        Self::open_with(prepared, context, false, None)
    }

    /// Like [`Execution::open`], for a caller that keeps the result of [`Execution::into_operators`]. `earlier` are the operators of an
    /// earlier execution of the same plan.
    #[inline]
    pub fn open_reusable(prepared: &Prepared, context: ExecContext, earlier: Option<Operators>) -> Result<Self> {
        let (root, node) = earlier.map(|operators| operators.take(prepared)).unzip();
        let reusable = node.or_else(|| prepared.can_reuse.then(|| prepared.root.clone()));
        Ok(Self { reusable, ..Self::open_with(prepared, context, false, root)? })
    }

    #[inline]
    fn open_with(
        prepared: &Prepared,
        context: ExecContext,
        instrumented: bool,
        root: Option<Box<dyn Operator>>,
    ) -> Result<Self> {
        if let Some(view) = &prepared.shape.unpopulated {
            let message = format!("materialized view \"{view}\" has not been populated");
            return Err(SqlError::new(SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
                .with_hint("Use the REFRESH MATERIALIZED VIEW command."));
        }
        let context = Box::new(Context::new(context, &prepared.shape, instrumented));
        let root = root.unwrap_or_else(|| prepared.root.open(&context));
        let Prepared { modifies, can_queue, .. } = *prepared;
        Ok(Self { context, root, modifies, can_queue, reusable: None, owned: None })
    }

    /// Makes the execution the owner of its statement, which then ends with it.
    pub fn owning(self, statement: OpenStatement) -> Self {
        Self { owned: Some(statement), ..self }
    }

    /// Returns the statement in which the execution runs.
    pub fn statement(&self) -> &Statement {
        self.context.statement()
    }

    /// Returns the context for formatting result rows. The context does not refer to the transaction, because a held
    /// cursor outlives it.
    pub fn eval(&self) -> Arc<EvalContext> {
        let mut eval = self.context.shared_eval();
        if eval.statement().is_some() {
            Arc::make_mut(&mut eval).set_statement(None);
        }
        eval
    }

    /// Puts the next row into `row` (whatever it held is replaced); false at the end. INSERT, UPDATE and
    /// DELETE without RETURNING do all their work in the first call, which gives false. After an error the
    /// execution must be dropped and its statement discarded.
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        if self.root.next(&self.context, row)? {
            return Ok(true);
        }
        self.context.finish_references()?;
        Ok(false)
    }

    /// Declares that other statements may run between two rows. They can change settings, so a row that depends on a setting
    /// is not computed before it is requested.
    pub fn expect_suspension(&mut self) {
        self.context.may_change_settings = true;
        self.context.allows_read_ahead &= !self.context.may_read_settings;
    }

    /// Computes further rows with the settings of `later`.
    pub fn follow_settings(&mut self, later: &EvalContext) {
        self.context.follow_settings(later);
    }

    /// Runs to the end; [`Execution::complete`] must follow. The rows are kept, so all work is done whatever the client reads of them.
    pub fn run_out(&mut self) -> Result<Finished> {
        let exec = self.context.exec();
        let mut rows = RowBuffer::new(exec.work_mem_bytes, &exec.spill_space);
        let mut row = Row::new();
        while self.next(&mut row)? {
            rows.push(std::mem::take(&mut row))?;
        }
        Ok(Finished { rows, position: RowPosition::default(), rows_affected: self.rows_affected() })
    }

    /// Keeps the writes of an execution that has run to its end, and runs the referential actions. The execution must
    /// own its statement.
    pub fn complete(mut self) -> Result<()> {
        let statement = self.owned.take().expect("the execution owns its statement");
        self.finish(statement).map(drop)
    }

    /// Finishes the statement of an execution that has given its last row, and runs the referential actions.
    fn finish(self, statement: OpenStatement) -> Result<Box<Context>> {
        let Execution { context, root, .. } = self;
        // Merging the statement's writes would copy those that a scan still holds.
        drop(root);
        statement.finish();
        context.run_after_statement()?;
        Ok(context)
    }

    /// Runs the referential actions of an execution that has given its last row, nested in its statement.
    pub fn run_after_statement(self) -> Result<()> {
        self.context.run_after_statement()
    }

    /// Makes this execution, a referential action, append to the event queue of the statement that caused it.
    /// [`Execution::into_events`] returns the queue.
    pub fn continue_events(&self, queued: Box<StatementEvents>) {
        self.context.continue_events(queued);
    }

    /// The events that [`Execution::run_after_statement`] would run, for a caller that runs them itself.
    pub fn into_events(self) -> Option<Box<StatementEvents>> {
        self.context.take_events()
    }

    /// Rows inserted, updated or deleted by the statement's main operator; `None` when that changes nothing.
    pub fn rows_affected(&self) -> Option<u64> {
        self.modifies.then(|| self.context.rows_affected.get())
    }

    /// Runs to the end and discards all rows. Returns the number of result rows, or the number of changed rows.
    pub fn run(&mut self) -> Result<u64> {
        let mut row = Row::new();
        let mut rows = 0;
        while self.next(&mut row)? {
            rows += 1;
        }
        Ok(self.rows_affected().unwrap_or(rows))
    }
}

/// A statement that has done its work, with its rows.
pub struct Finished {
    rows: RowBuffer,
    position: RowPosition,
    rows_affected: Option<u64>,
}

impl Finished {
    /// Creates the result of a query that has run on another compute. Rows beyond `work_mem_bytes` go to a temporary file.
    pub fn without_rows(work_mem_bytes: usize, space: &Arc<SpillSpace>) -> Self {
        Self { rows: RowBuffer::new(work_mem_bytes, space), position: RowPosition::default(), rows_affected: None }
    }

    /// Appends a row to the result.
    pub fn push(&mut self, row: Row) -> Result<()> {
        self.rows.push(row)
    }

    /// Puts the next result row into `row`. Returns false at the end.
    pub fn next(&mut self, row: &mut Row) -> Result<bool> {
        self.position.next(&self.rows, row)
    }

    /// Returns the number of rows that the statement's main operator inserted, updated or deleted, or `None` if that
    /// operator does not write.
    pub fn rows_affected(&self) -> Option<u64> {
        self.rows_affected
    }
}

/// The value of a query of one column: NULL without a row; 21000 for several.
pub fn scalar(plan: &Arc<Plan>, context: &ExecContext) -> Result<Datum> {
    let mut execution = Execution::open(&Prepared::new(plan.clone(), &context.eval)?, context.clone())?;
    let mut row = Row::new();
    let mut other = Row::new();
    if !execution.next(&mut row)? {
        return Ok(Datum::Null);
    }
    if execution.next(&mut other)? {
        let message = "more than one row returned by a subquery used as an expression";
        return Err(SqlError::new(SqlState::CARDINALITY_VIOLATION, message));
    }
    Ok(row.swap_remove(0))
}

/// The value of an expression that reads no row.
pub fn evaluate(expr: &alluvium_planner::plan::Expr, context: &ExecContext) -> Result<Datum> {
    let (codes, shape) = compile::compile_exprs(std::slice::from_ref(expr), &context.eval)?;
    codes[0].eval(&[], &Context::new(context.clone(), &shape, false))
}

/// Compiles the writer of COPY FROM and the expressions of its rows, with a context to run them in.
pub(crate) fn compile_writer(
    relation: &alluvium_planner::plan::ResultRelation,
    values: &[alluvium_planner::plan::Expr],
    context: ExecContext,
) -> Result<(RowWriter, Vec<CompiledExpr>, Context)> {
    let (writer, codes, shape) = compile::compile_writer(relation, values, &context.eval)?;
    Ok((writer, codes, Context::new(context, &shape, false)))
}

/// Runs a plan to its end with every operator's rows counted and time measured, for EXPLAIN ANALYZE.
/// Each result row is given to `on_row`. The execution then ends as with [`Execution::complete`].
pub fn run_instrumented(
    prepared: Arc<Prepared>,
    context: ExecContext,
    statement: OpenStatement,
    on_row: &mut dyn FnMut(&[Datum]) -> Result<()>,
) -> Result<Actuals> {
    let mut execution = Execution::open_with(&prepared, context, true, None)?;
    let mut row = Row::new();
    while execution.next(&mut row)? {
        on_row(&row)?;
    }
    Ok(execution.finish(statement)?.into_actuals())
}
