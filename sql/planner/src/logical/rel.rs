//! [`Rel`]: a bound query as relational operators, before planning.
//!
//! Every operator's output is a set of [`ColumnId`]s, unique in the statement. [`Rel::Map`] *adds*
//! computed columns to its input's; which columns really flow is decided by the planner from what is
//! asked for above. So a subquery in FROM that only renames or computes needs no operator of its own,
//! and disappears.

use std::sync::Arc;

use alluvium_base::store::{RowLockMode, WaitPolicy};
use alluvium_catalog::{Index, SystemView, Table};
use alluvium_types::functions::{HIDDEN_ARGUMENT, TableFunctionRef, Volatility};
use alluvium_types::{DataType, Datum, RowType};

use super::scalar::{Aggregate, ColumnId, Order, Scalar};
use crate::plan::{JoinKind, Recheck, RowCheck, SetOperation, WindowFrame};

/// The operands that a [`Rel::Barrier`] evaluates before its input.
#[derive(Clone, Debug, Default)]
pub struct Precheck {
    /// The operands of predicates that were pushed below the security barrier. They read none of its rows, but may
    /// raise an error.
    pub operands: Vec<Scalar>,
    /// The outer columns through which the barrier's input reads the values of `operands`.
    pub columns: Vec<ColumnId>,
    /// A query for the visible rows that would reach the operands. If there are no such rows, an error in an operand is
    /// ignored. [`Rel::for_each_scalar_deep_mut`] is the only tree visitor that enters the probe.
    pub probe: Option<Arc<Rel>>,
}

/// A relational operator with its inputs.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Rel {
    Values {
        rows: Vec<Vec<Scalar>>,
        columns: Vec<ColumnId>,
    },
    Scan(Scan),
    System {
        view: &'static SystemView,
        columns: Vec<ColumnId>,
        alias: String,
    },
    Function {
        function: TableFunctionRef,
        args: Vec<Scalar>,
        ordinality: bool,
        columns: Vec<ColumnId>,
        alias: String,
    },
    /// A scan of the CTE `id`. Each reference to a CTE has its own column ids.
    Cte {
        id: usize,
        name: String,
        columns: Vec<ColumnId>,
    },
    Join {
        kind: JoinKind,
        left: Box<Rel>,
        right: Box<Rel>,
        on: Vec<Scalar>,
    },
    Filter {
        input: Box<Rel>,
        predicates: Vec<Scalar>,
    },
    /// The rows of a `security_barrier` view. Only leakproof predicates move below it.
    Barrier {
        input: Box<Rel>,
        precheck: Precheck,
        /// Whether the input is a table with the conditions of its policies.
        is_policy: bool,
    },
    /// Adds computed columns to the columns of the input.
    Map {
        input: Box<Rel>,
        exprs: Vec<(ColumnId, Scalar)>,
    },
    ProjectSet {
        input: Box<Rel>,
        sets: Vec<SetCall>,
    },
    Aggregate {
        input: Box<Rel>,
        keys: Vec<(ColumnId, Scalar)>,
        aggregates: Vec<(ColumnId, Aggregate)>,
        sets: Option<Vec<Vec<usize>>>,
    },
    Window {
        input: Box<Rel>,
        calls: Vec<(ColumnId, WindowCall)>,
    },
    /// DISTINCT over `columns`, or DISTINCT ON over an input sorted by `on`. The latter disregards `columns`.
    Distinct {
        input: Box<Rel>,
        columns: Vec<ColumnId>,
        on: Option<Vec<Scalar>>,
    },
    Sort {
        input: Box<Rel>,
        keys: Vec<Order>,
    },
    Limit {
        input: Box<Rel>,
        limit: Option<Scalar>,
        offset: Option<Scalar>,
        /// WITH TIES: the keys that the input is sorted by.
        ties: Vec<Order>,
    },
    SetOp {
        operation: SetOperation,
        all: bool,
        left: Box<Rel>,
        left_columns: Vec<ColumnId>,
        right: Box<Rel>,
        right_columns: Vec<ColumnId>,
        columns: Vec<ColumnId>,
    },
    /// A query with its CTEs. Without CTEs, the operator is an optimization fence (see `Rel::fenced`).
    With {
        ctes: Vec<Cte>,
        input: Box<Rel>,
    },
    Lock {
        input: Box<Rel>,
        targets: Vec<LockItem>,
        recheck: Recheck<Scalar>,
        wait: WaitPolicy,
    },
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

/// A table in FROM. Its columns are `first + position`, its key is `first + columns.len()`.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Scan {
    pub table: Arc<Table>,
    pub first: ColumnId,
    pub alias: String,
    /// Whether the scan includes the rows of descendant tables. The key is then a member locator, which also identifies
    /// the row's table.
    pub inherit: bool,
    /// The arguments of TABLESAMPLE SYSTEM, if only a sample of the rows is read.
    pub sample: Option<Box<crate::plan::Sample<Scalar>>>,
}

/// A set-returning function in a select list.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct SetCall {
    pub column: ColumnId,
    pub function: TableFunctionRef,
    pub args: Vec<Scalar>,
    /// The row type; a single column is returned as it is.
    pub row_type: Arc<RowType>,
}

/// A window function call.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct WindowCall {
    pub function: WindowFunction,
    pub args: Vec<Scalar>,
    pub partition_by: Vec<Scalar>,
    pub order_by: Vec<Order>,
    pub frame: WindowFrame<Scalar>,
    pub data_type: DataType,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum WindowFunction {
    Plain(crate::plan::WindowFunction),
    Aggregate(Aggregate),
}

/// A common table expression.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Cte {
    pub id: usize,
    pub name: String,
    pub query: Rel,
    pub output: Vec<ColumnId>,
    /// The recursive term, its output columns, and whether the terms are combined with UNION ALL.
    pub recursive: Option<(Rel, Vec<ColumnId>, bool)>,
    /// AS MATERIALIZED, or recursive: never merged into the query around it.
    pub materialized: bool,
}

/// A table whose rows are locked.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct LockItem {
    pub scan: Scan,
    pub mode: RowLockMode,
}

/// INSERT.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Insert {
    pub table: Arc<Table>,
    pub input: Rel,
    /// The value of each table column, as an expression over `input`.
    pub values: Vec<Scalar>,
    /// The row as CHECK, RETURNING and ON CONFLICT see it: `row_first + position`.
    pub row_first: ColumnId,
    /// The excluded row of ON CONFLICT.
    pub excluded_first: ColumnId,
    pub checks: Vec<(RowCheck, Scalar)>,
    pub on_conflict: Option<OnConflict>,
    pub returning: Option<Vec<(ColumnId, Scalar)>>,
    /// The row before it was changed, as RETURNING sees it: `old_first + position`.
    pub old_first: Option<ColumnId>,
}

/// Assignments and WHERE of DO UPDATE.
pub type ConflictUpdate = (Vec<(usize, Scalar)>, Option<Scalar>);

/// ON CONFLICT.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct OnConflict {
    /// See [`crate::plan::OnConflict::arbiters`].
    pub arbiters: Option<Vec<crate::plan::Arbiter>>,
    /// Present if further arbiters depend on the values of parameters.
    pub choice: Option<ArbiterChoice>,
    /// DO UPDATE; none is DO NOTHING.
    pub update: Option<ConflictUpdate>,
    /// For RETURNING: whether the row was updated rather than inserted.
    pub updated: ColumnId,
}

/// The partial indexes among which a conflict target with parameters chooses. Column *i* of the table has the id *i* here.
#[derive(Clone, Debug)]
pub struct ArbiterChoice {
    /// The WHERE clause of the conflict target.
    pub condition: Scalar,
    /// The indexes with the right keys, and their conditions.
    pub candidates: Vec<(Arc<Index>, Scalar)>,
}

/// UPDATE.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Update {
    pub target: Scan,
    pub input: Rel,
    pub recheck: Recheck<Scalar>,
    pub assignments: Vec<(usize, Scalar)>,
    /// The conditions that new rows must meet. In these conditions, the target's columns refer to the new row.
    pub checks: Vec<(RowCheck, Scalar)>,
    pub returning: Option<Vec<(ColumnId, Scalar)>>,
    /// The row before it was changed, as RETURNING sees it: `old_first + position`.
    pub old_first: Option<ColumnId>,
}

/// DELETE.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Delete {
    pub target: Scan,
    pub input: Rel,
    pub recheck: Recheck<Scalar>,
    pub returning: Option<Vec<(ColumnId, Scalar)>>,
}

/// MERGE.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Merge {
    pub target: Scan,
    /// The source joined with the target, whose columns are NULL where nothing matches.
    pub input: Rel,
    pub recheck: Recheck<Scalar>,
    pub clauses: Vec<MergeClause>,
    /// Whether the input includes target rows without a source row. The clauses for such rows count as `matched`, and
    /// the condition of every clause then tests for the source row.
    pub by_source: bool,
    /// The RETURNING list, which reads the written row, the source and `action`.
    pub returning: Option<Vec<(ColumnId, Scalar)>>,
    /// The row before it was changed, as RETURNING sees it: `old_first + position`.
    pub old_first: Option<ColumnId>,
    /// The value of `merge_action()`.
    pub action: ColumnId,
    /// The conditions that new rows must meet. In these conditions, the target's columns refer to the new row.
    pub checks: Vec<(RowCheck, Scalar)>,
}

/// WHEN \[NOT\] MATCHED.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct MergeClause {
    pub matched: bool,
    pub condition: Option<Scalar>,
    pub action: MergeAction,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum MergeAction {
    Nothing,
    Delete,
    Update(Vec<(usize, Scalar)>),
    Insert(Vec<Scalar>),
}

impl Scan {
    /// Id of the row's key.
    pub fn key(&self) -> ColumnId {
        self.first + self.table.columns.len()
    }

    /// The arguments from which [`alluvium_types::functions::ROW_POSITION`] computes `ctid`.
    pub fn position_arguments(&self) -> Vec<Scalar> {
        let key = Scalar::Column { id: self.key(), data_type: DataType::BYTEA };
        let mut scheme = Vec::new();
        self.table.tid_scheme().encode(&mut scheme);
        let scheme = Scalar::Literal { value: Datum::Bytea(scheme.into()), data_type: HIDDEN_ARGUMENT };
        vec![key, Scalar::bool(self.table.out_of_line.is_some()), scheme]
    }

    /// The argument that holds the secret with which TABLESAMPLE hashes the row's key.
    pub(crate) fn sample_secret(&self) -> Scalar {
        let secret = self.table.sample_secret().0.to_vec();
        Scalar::Literal { value: Datum::Bytea(secret.into()), data_type: HIDDEN_ARGUMENT }
    }

    /// Ids of all columns, the key's excluded.
    pub fn columns(&self) -> std::ops::Range<ColumnId> {
        self.first..self.first + self.table.columns.len()
    }
}

/// Visits the direct inputs of an operator. With `iter_mut, mut`, they are visited mutably.
macro_rules! visit_inputs {
    ($of:expr, $visit:ident, $iter:ident $(, $mut:tt)?) => {
        match $of {
            Rel::Values { .. } | Rel::Scan(_) | Rel::System { .. } | Rel::Function { .. } | Rel::Cte { .. } => {}
            Rel::Join { left, right, .. } | Rel::SetOp { left, right, .. } => {
                $visit(left);
                $visit(right);
            }
            Rel::Filter { input, .. }
            | Rel::Barrier { input, .. }
            | Rel::Map { input, .. }
            | Rel::ProjectSet { input, .. }
            | Rel::Aggregate { input, .. }
            | Rel::Window { input, .. }
            | Rel::Distinct { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Lock { input, .. } => $visit(input),
            Rel::With { ctes, input } => {
                for cte in ctes {
                    $visit(&$($mut)? cte.query);
                    if let Some((term, _, _)) = &$($mut)? cte.recursive {
                        $visit(term);
                    }
                }
                $visit(input);
            }
            Rel::Insert(insert) => $visit(&$($mut)? insert.input),
            Rel::Update(update) => $visit(&$($mut)? update.input),
            Rel::Delete(delete) => $visit(&$($mut)? delete.input),
            Rel::Merge(merge) => $visit(&$($mut)? merge.input),
        }
    };
}

/// Visits the operator's own expressions. With `for_each_scalar_mut, iter_mut, mut`, they are visited mutably.
macro_rules! visit_scalars {
    ($of:expr, $visit:ident, $walk:ident, $iter:ident $(, $mut:tt)?) => {
        match $of {
            Rel::System { .. } | Rel::Cte { .. } | Rel::SetOp { .. } => {}
            Rel::Scan(scan) => {
                if let Some(sample) = &$($mut)? scan.sample {
                    $visit(&$($mut)? sample.percent);
                    $visit(&$($mut)? sample.seed);
                }
            }
            Rel::With { .. } => {}
            Rel::Barrier { precheck, .. } => precheck.operands.$iter().for_each($visit),
            Rel::Values { rows, .. } => rows.$iter().flatten().for_each($visit),
            Rel::Function { args, .. } => args.$iter().for_each($visit),
            Rel::Join { on, .. } => on.$iter().for_each($visit),
            Rel::Filter { predicates, .. } => predicates.$iter().for_each($visit),
            Rel::Map { exprs, .. } => exprs.$iter().for_each(|(_, expr)| $visit(expr)),
            Rel::ProjectSet { sets, .. } => sets.$iter().flat_map(|set| &$($mut)? set.args).for_each($visit),
            Rel::Aggregate { keys, aggregates, .. } => {
                keys.$iter().for_each(|(_, key)| $visit(key));
                aggregates.$iter().for_each(|(_, aggregate)| aggregate.$walk($visit));
            }
            Rel::Window { calls, .. } => calls.$iter().for_each(|(_, call)| call.$walk($visit)),
            Rel::Distinct { on, .. } => on.$iter().flatten().for_each($visit),
            Rel::Sort { keys, .. } => keys.$iter().for_each(|key| $visit(&$($mut)? key.expr)),
            Rel::Limit { limit, offset, ties, .. } => {
                limit.$iter().chain(offset).for_each(&mut *$visit);
                ties.$iter().for_each(|key| $visit(&$($mut)? key.expr));
            }
            Rel::Lock { recheck, .. } => recheck.$iter().for_each($visit),
            Rel::Insert(insert) => {
                insert.values.$iter().for_each(&mut *$visit);
                insert.checks.$iter().for_each(|(_, check)| $visit(check));
                for (assignments, filter) in insert.on_conflict.$iter().flat_map(|on| on.update.$iter()) {
                    assignments.$iter().for_each(|(_, value)| $visit(value));
                    filter.$iter().for_each(&mut *$visit);
                }
                insert.returning.$iter().flatten().for_each(|(_, expr)| $visit(expr));
            }
            Rel::Update(update) => {
                update.recheck.$iter().for_each(&mut *$visit);
                update.assignments.$iter().for_each(|(_, value)| $visit(value));
                update.checks.$iter().for_each(|(_, check)| $visit(check));
                update.returning.$iter().flatten().for_each(|(_, expr)| $visit(expr));
            }
            Rel::Delete(delete) => {
                delete.recheck.$iter().for_each(&mut *$visit);
                delete.returning.$iter().flatten().for_each(|(_, expr)| $visit(expr));
            }
            Rel::Merge(merge) => {
                merge.recheck.$iter().for_each(&mut *$visit);
                merge.checks.$iter().for_each(|(_, check)| $visit(check));
                merge.returning.$iter().flatten().for_each(|(_, expr)| $visit(expr));
                for clause in merge.clauses.$iter() {
                    clause.condition.$iter().for_each(&mut *$visit);
                    match &$($mut)? clause.action {
                        MergeAction::Nothing | MergeAction::Delete => {}
                        MergeAction::Update(assignments) => assignments.$iter().for_each(|(_, value)| $visit(value)),
                        MergeAction::Insert(values) => values.$iter().for_each(&mut *$visit),
                    }
                }
            }
        }
    };
}

impl Rel {
    /// One empty row.
    pub fn unit() -> Rel {
        Rel::Values { rows: vec![Vec::new()], columns: Vec::new() }
    }

    /// Returns whether the relation is a single empty row.
    pub(crate) fn is_unit(&self) -> bool {
        matches!(self, Rel::Values { rows, columns } if rows.len() == 1 && columns.is_empty())
    }

    /// For an operator that locks rows, returns the steps that re-evaluate a concurrently updated row under READ
    /// COMMITTED.
    pub(crate) fn recheck(&self) -> Option<&Recheck<Scalar>> {
        match self {
            Rel::Lock { recheck, .. } => Some(recheck),
            Rel::Update(update) => Some(&update.recheck),
            Rel::Delete(delete) => Some(&delete.recheck),
            Rel::Merge(merge) => Some(&merge.recheck),
            _ => None,
        }
    }

    /// Takes the relation, leaving a relation without rows in its place.
    pub(crate) fn take(&mut self) -> Rel {
        std::mem::replace(self, Rel::Values { rows: Vec::new(), columns: Vec::new() })
    }

    /// Replaces a projection or a window that adds no column by its input.
    pub(crate) fn skip_if_empty(&mut self) {
        match self {
            Rel::Map { input, exprs } if exprs.is_empty() => *self = input.take(),
            Rel::Window { input, calls } if calls.is_empty() => *self = input.take(),
            _ => {}
        }
    }

    /// Wraps a query in an optimization fence. Predicates can still be pushed into it, but its own conditions and joins
    /// are not pulled out. A correlated query therefore still runs for each outer row, and the joins of any other query
    /// run before the joins above it.
    pub(crate) fn fenced(self) -> Rel {
        Rel::With { ctes: Vec::new(), input: Box::new(self) }
    }

    /// Adds a filter with these predicates above the relation.
    pub fn filtered(self, predicates: Vec<Scalar>) -> Rel {
        match (self, predicates.is_empty()) {
            (rel, true) => rel,
            (Rel::Filter { input, predicates: mut present }, false) => {
                present.extend(predicates);
                Rel::Filter { input, predicates: present }
            }
            (rel, false) => Rel::Filter { input: Box::new(rel), predicates },
        }
    }

    /// Adds computed columns above the relation.
    pub fn mapped(self, exprs: Vec<(ColumnId, Scalar)>) -> Rel {
        if exprs.is_empty() { self } else { Rel::Map { input: Box::new(self), exprs } }
    }

    /// Calls `visit` on each direct input of the operator.
    pub fn for_each_input<'a>(&'a self, visit: &mut dyn FnMut(&'a Rel)) {
        visit_inputs!(self, visit, iter)
    }

    /// Calls `visit` with a mutable reference to each direct input of the operator.
    pub fn for_each_input_mut(&mut self, visit: &mut dyn FnMut(&mut Rel)) {
        visit_inputs!(self, visit, iter_mut, mut)
    }

    /// Calls `visit` on each expression of this operator, excluding those of its inputs.
    pub fn for_each_scalar<'a>(&'a self, visit: &mut dyn FnMut(&'a Scalar)) {
        visit_scalars!(self, visit, for_each_scalar, iter)
    }

    /// Calls `visit` with a mutable reference to each expression of this operator, excluding those of its inputs.
    pub fn for_each_scalar_mut(&mut self, visit: &mut dyn FnMut(&mut Scalar)) {
        visit_scalars!(self, visit, for_each_scalar_mut, iter_mut, mut)
    }

    /// Calls `visit` on each expression in the operator tree. It does not descend into subqueries inside expressions.
    pub fn for_each_scalar_deep<'a>(&'a self, visit: &mut dyn FnMut(&'a Scalar)) {
        self.for_each_scalar(visit);
        self.for_each_input(&mut |input| input.for_each_scalar_deep(visit));
    }

    /// Whether any expression in the tree is volatile.
    pub fn is_volatile(&self) -> bool {
        let mut volatile = match self {
            Rel::Function { function, .. } => function.volatility() == Volatility::Volatile,
            Rel::ProjectSet { sets, .. } => sets.iter().any(|set| set.function.volatility() == Volatility::Volatile),
            _ => false,
        };
        self.for_each_scalar(&mut |scalar| volatile = volatile || scalar.is_volatile());
        self.for_each_input(&mut |input| volatile = volatile || input.is_volatile());
        volatile
    }

    /// Whether the tree calls a user-defined function in FROM or in an expression.
    pub(crate) fn calls_routine(&self) -> bool {
        let mut found = match self {
            Rel::Function { function, .. } => !function.is_builtin(),
            Rel::ProjectSet { sets, .. } => sets.iter().any(|set| !set.function.is_builtin()),
            _ => false,
        };
        self.for_each_scalar(&mut |scalar| found = found || scalar.calls_routine());
        self.for_each_input(&mut |input| found = found || input.calls_routine());
        found
    }

    /// Whether the tree has a locking clause outside its scalars.
    pub(crate) fn locks_rows(&self) -> bool {
        let mut found = matches!(self, Rel::Lock { .. });
        self.for_each_input(&mut |input| found = found || input.locks_rows());
        found
    }

    /// Calls `visit` with a mutable reference to each expression in the operator tree. It does not descend into
    /// subqueries inside expressions.
    pub fn for_each_scalar_deep_mut(&mut self, visit: &mut dyn FnMut(&mut Scalar)) {
        self.for_each_scalar_mut(visit);
        // A probe reads the same outer columns as the input, and each partition of the outer table renames them.
        if let Rel::Barrier { precheck: Precheck { probe: Some(probe), .. }, .. } = self {
            Arc::make_mut(probe).for_each_scalar_deep_mut(visit);
        }
        self.for_each_input_mut(&mut |input| input.for_each_scalar_deep_mut(visit));
    }

    /// Calls `visit` for every operator, inputs first, subqueries in scalars included.
    pub fn for_each_rel_mut(&mut self, visit: &mut dyn FnMut(&mut Rel)) {
        self.for_each_input_mut(&mut |input| input.for_each_rel_mut(visit));
        self.for_each_scalar_mut(&mut |scalar| {
            scalar.for_each_subquery_mut(&mut |query| query.for_each_rel_mut(visit));
        });
        visit(self);
    }

    /// Calls `visit` for the query of every subquery, the innermost first, and then for the tree itself.
    pub(crate) fn for_each_query_mut(&mut self, visit: &mut dyn FnMut(&mut Rel)) {
        self.for_each_scalar_deep_mut(&mut |scalar| {
            scalar.for_each_subquery_mut(&mut |query| query.for_each_query_mut(visit));
        });
        visit(self);
    }

    /// Visits the output columns of the operator.
    pub fn for_each_output(&self, visit: &mut dyn FnMut(ColumnId)) {
        match self {
            Rel::Values { columns, .. }
            | Rel::System { columns, .. }
            | Rel::Function { columns, .. }
            | Rel::Cte { columns, .. }
            | Rel::Distinct { columns, on: None, .. }
            | Rel::SetOp { columns, .. } => columns.iter().copied().for_each(visit),
            Rel::Scan(scan) => (scan.first..=scan.key()).for_each(visit),
            Rel::Join { kind, left, right, .. } => {
                left.for_each_output(visit);
                if !matches!(kind, JoinKind::Semi | JoinKind::Anti) {
                    right.for_each_output(visit);
                }
            }
            Rel::Filter { input, .. }
            | Rel::Barrier { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Distinct { input, .. }
            | Rel::Lock { input, .. }
            | Rel::With { input, .. } => input.for_each_output(visit),
            Rel::Map { input, exprs } => {
                input.for_each_output(visit);
                exprs.iter().for_each(|(id, _)| visit(*id));
            }
            Rel::ProjectSet { input, sets } => {
                input.for_each_output(visit);
                sets.iter().for_each(|set| visit(set.column));
            }
            Rel::Aggregate { keys, aggregates, .. } => {
                keys.iter().for_each(|(id, _)| visit(*id));
                aggregates.iter().for_each(|(id, _)| visit(*id));
            }
            Rel::Window { input, calls } => {
                input.for_each_output(visit);
                calls.iter().for_each(|(id, _)| visit(*id));
            }
            Rel::Insert(insert) => insert.returning.iter().flatten().for_each(|(id, _)| visit(*id)),
            Rel::Update(update) => update.returning.iter().flatten().for_each(|(id, _)| visit(*id)),
            Rel::Delete(delete) => delete.returning.iter().flatten().for_each(|(id, _)| visit(*id)),
            Rel::Merge(merge) => merge.returning.iter().flatten().for_each(|(id, _)| visit(*id)),
        }
    }
}

impl WindowCall {
    /// `row_number()` over all rows as they come.
    pub fn row_number() -> Self {
        Self {
            function: WindowFunction::Plain(crate::plan::WindowFunction::RowNumber),
            args: Vec::new(),
            partition_by: Vec::new(),
            order_by: Vec::new(),
            frame: WindowFrame::whole(),
            data_type: DataType::INT8,
        }
    }

    /// Visits the expressions of the window call.
    pub fn for_each_scalar<'a>(&'a self, visit: &mut dyn FnMut(&'a Scalar)) {
        self.args.iter().chain(&self.partition_by).for_each(&mut *visit);
        self.order_by.iter().for_each(|order| visit(&order.expr));
        self.frame.exprs().for_each(&mut *visit);
        if let WindowFunction::Aggregate(aggregate) = &self.function {
            aggregate.for_each_scalar(visit);
        }
    }

    /// Visits the expressions of the window call mutably.
    pub fn for_each_scalar_mut(&mut self, visit: &mut dyn FnMut(&mut Scalar)) {
        self.args.iter_mut().chain(&mut self.partition_by).for_each(&mut *visit);
        self.order_by.iter_mut().for_each(|order| visit(&mut order.expr));
        self.frame.exprs_mut().for_each(&mut *visit);
        if let WindowFunction::Aggregate(aggregate) = &mut self.function {
            aggregate.for_each_scalar_mut(visit);
        }
    }
}

impl Scalar {
    /// Visits the queries of the outermost subqueries in the expression.
    pub fn for_each_subquery_mut(&mut self, visit: &mut dyn FnMut(&mut Rel)) {
        self.for_each_child_mut(&mut |child| child.for_each_subquery_mut(visit));
        if let Scalar::Subquery(subquery) = self {
            visit(&mut subquery.query);
        }
    }
}
