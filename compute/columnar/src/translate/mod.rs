//! From our planner's operators to DataFusion's: names, types, the order of joins and the sides that they are built from are ours.

mod aggregate;
mod append;
mod arithmetic;
mod branches;
mod by_rows;
mod calls;
mod constant_rows;
mod cte;
mod dependent_keys;
mod expression;
mod forms;
mod join;
mod partial_groups;
mod paths;
mod row_cost;
mod scan;
mod sets;
mod shifted_sums;
mod sort;
mod time;
mod window;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use aggregate::Grouping;
use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::Table;
use alluvium_executor::ExecContext;
use alluvium_planner::plan::{Expr, JoinKind, Node, Plan, SubqueryKind};
use alluvium_types::functions::{EvalContext, Volatility};
use alluvium_types::{BaseType, DataType, Datum};
use arrow::datatypes::SchemaRef;
use branches::Branches;
use datafusion_common::DataFusionError;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion_physical_plan::{ExecutionPlan, ExecutionPlanProperties};

use crate::columns::id::ColumnId;
use crate::columns::values::{BYTES, comes_back};
use crate::copies::layout::refused;
use crate::copies::tables::Tables;
use crate::execution::part::withheld;
use crate::expressions::function::Physical;
use crate::operators::window::ranks::Rank;

/// The maximum depth of a plan. DataFusion recurses without checking the stack, and derives types again at each level.
const MAX_DEPTH: usize = 128;
/// The maximum number of operators in a plan. CTEs that refer to each other twice double the operators at each level.
const MAX_OPERATORS: usize = 20_000;
/// The number of rows or groups that one thread can handle, and that is assumed to fit in memory.
const FEW_ROWS: f64 = 10_000.0;

/// Where tables, parameters and subqueries get their values from.
pub(crate) enum Source<'s> {
    /// There are no values, because the translation only tests whether the plan is supported.
    Nothing,
    Tables {
        tables: &'s Arc<Tables>,
        context: &'s ExecContext,
        waits: bool,
    },
}

/// Translates the planner's operators to DataFusion's. Names, types, the join order and the build sides come from
/// Alluvium's plan.
pub(crate) struct Translator<'s> {
    pub(crate) source: Source<'s>,
    /// Threads that may work on an operator at a time.
    pub(crate) partitions: usize,
    /// A description of each table's scan.
    pub(crate) seen: Vec<String>,
    /// The tables that the plan reads, with the columns.
    pub(crate) reads: Vec<(Arc<Table>, Vec<ColumnId>)>,
    /// The cost, in the planner's units, of the work that is done row by row.
    pub(crate) cost_by_rows: f64,
    /// Whether the row engine computes an expression of the operator that is being translated.
    has_row_work: Cell<bool>,
    /// Whether operators that can spill to disk are used instead of faster ones that cannot.
    pub(crate) is_frugal: bool,
    /// Whether `is_frugal` would reduce the plan's memory: the plan has a faster operator that cannot spill, or a large
    /// sort.
    pub(crate) can_be_frugal: bool,
    /// Counts the values that the row engine computes for the operators.
    pub(crate) computed_by_rows: Arc<AtomicUsize>,
    /// The number of values converted to the general byte encoding because other rows have exceptional values, such as
    /// NaN.
    pub(crate) widened: Arc<AtomicUsize>,
    /// The number of rows that were removed before semijoins and antijoins, because they repeated a key.
    pub(crate) duplicate_keys: Arc<AtomicUsize>,
    /// The rows at hand may have an infinite date or timestamp, whose fields only the row engine can compute.
    reads_odd_times: bool,
    /// Whether the plan extracts fields from dates or timestamps. Otherwise infinite times need no special handling.
    has_time_fields: bool,
    /// Whether the scans being translated need to supply only the minimum and maximum of each column.
    wants_extremes: bool,
    /// The CTEs in scope, by their ids.
    ctes: HashMap<usize, cte::Reference>,
    inlines_ctes: bool,
    /// A window operator that has yet to be translated, with its ranking function and the highest rank that is needed.
    rank_limit: Option<(*const Plan, Rank, usize)>,
    /// Operators translated so far, and the depth of the current one.
    operators: usize,
    depth: usize,
    /// The analysis of which `jsonb` columns scans can return as a few extracted paths instead of whole documents.
    documents: paths::Documents,
    /// Results of uncorrelated subqueries.
    answers: RefCell<HashMap<*const Plan, Result<Datum>>>,
}

/// The location of a plan column among a DataFusion operator's columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// The column is not needed.
    Left,
    /// The column is at this position in the operator's output.
    Column(usize),
}

impl Output {
    /// Maps the column position with a function.
    fn of(self, column: impl FnOnce(usize) -> usize) -> Output {
        match self {
            Output::Left => Output::Left,
            Output::Column(at) => Output::Column(column(at)),
        }
    }

    /// Shifts the column position by `offset`.
    fn moved(self, offset: usize) -> Output {
        self.of(|at| at + offset)
    }

    /// The operator's column, for expressions that read it.
    fn column(self) -> Result<usize> {
        match self {
            Output::Column(at) => Ok(at),
            Output::Left => Err(SqlError::internal("a pruned column is referenced")),
        }
    }
}

/// A DataFusion operator, with a map from the columns of the original plan node to its output columns.
#[derive(Clone)]
struct Piece {
    operator: Arc<dyn ExecutionPlan>,
    outputs: Vec<Output>,
}

impl Piece {
    /// Removes the columns that are not wanted.
    fn narrowed(self, wanted: &BTreeSet<usize>) -> Result<Piece> {
        let schema = self.operator.schema();
        let kept = wanted.iter().map(|index| Ok((*index, column(&schema, self.outputs[*index].column()?))));
        projected(self.operator, kept.collect::<Result<_>>()?, self.outputs.len())
    }
}

/// Builds a projection that computes some of a plan node's `width` columns. Each entry of `results` pairs a column's
/// index with its expression.
fn projected(input: Arc<dyn ExecutionPlan>, results: Vec<(usize, Physical)>, width: usize) -> Result<Piece> {
    let mut exprs = Vec::new();
    let mut outputs = vec![Output::Left; width];
    for (at, (index, expr)) in results.into_iter().enumerate() {
        outputs[index] = Output::Column(at);
        exprs.push(ProjectionExpr { expr, alias: format!("p{at}") });
    }
    Ok(Piece { operator: Arc::new(ProjectionExec::try_new(exprs, input).map_err(untranslated)?), outputs })
}

/// Extends the input by a column for each expression that is not a column yet. Also returns the column of each
/// expression.
fn extended(input: Arc<dyn ExecutionPlan>, exprs: &[Physical]) -> Result<(Arc<dyn ExecutionPlan>, Vec<Physical>)> {
    let schema = input.schema();
    let mut all: Vec<Physical> = (0..schema.fields().len()).map(|at| column(&schema, at)).collect();
    let place = |expr: &Physical| {
        all.iter().position(|known| known == expr).unwrap_or_else(|| {
            all.push(expr.clone());
            all.len() - 1
        })
    };
    let places: Vec<usize> = exprs.iter().map(place).collect();
    let width: usize = all.len();
    let operator = match width > schema.fields().len() {
        true => projected(input, all.into_iter().enumerate().collect(), width)?.operator,
        false => input,
    };
    let columns = places.into_iter().map(|at| column(&operator.schema(), at)).collect();
    Ok((operator, columns))
}

/// Whether two parts of a plan are the same, as the row engine compares windows. Plans have no equality of their own.
fn is_same<T: std::fmt::Debug>(one: &T, other: &T) -> bool {
    format!("{one:?}") == format!("{other:?}")
}

fn untranslated(error: DataFusionError) -> SqlError {
    refused(format!("columnar engine error: {error}"))
}

/// Columns that an expression reads.
fn columns_of(expr: &Expr, wanted: &mut BTreeSet<usize>) {
    if let Expr::Column { index, .. } = expr {
        wanted.insert(*index);
    }
    expr.for_each_child(&mut |child| columns_of(child, wanted));
}

fn conjuncts(expr: &Expr) -> Vec<&Expr> {
    match expr {
        Expr::And(terms) => terms.iter().flat_map(conjuncts).collect(),
        other => vec![other],
    }
}

fn column(schema: &SchemaRef, at: usize) -> Physical {
    Arc::new(Column::new(schema.field(at).name(), at))
}

/// Merges all rows into one partition.
fn gathered(input: Arc<dyn ExecutionPlan>) -> Arc<dyn ExecutionPlan> {
    match input.output_partitioning().partition_count() {
        1 => input,
        _ => Arc::new(CoalescePartitionsExec::new(input)),
    }
}

impl<'s> Translator<'s> {
    pub(crate) fn new(source: Source<'s>, partitions: usize) -> Translator<'s> {
        Translator {
            source,
            partitions,
            seen: Vec::new(),
            reads: Vec::new(),
            cost_by_rows: 0.0,
            has_row_work: Cell::new(false),
            is_frugal: false,
            can_be_frugal: false,
            computed_by_rows: Arc::default(),
            duplicate_keys: Arc::default(),
            widened: Arc::default(),
            reads_odd_times: false,
            has_time_fields: false,
            wants_extremes: false,
            ctes: HashMap::new(),
            inlines_ctes: false,
            rank_limit: None,
            operators: 0,
            depth: 0,
            documents: paths::Documents::default(),
            answers: RefCell::default(),
        }
    }

    /// Translates a whole subplan. Also returns the position of each of its columns in the output.
    pub(crate) fn whole(&mut self, plan: &Plan) -> Result<(Arc<dyn ExecutionPlan>, Vec<usize>)> {
        if depth(plan) > MAX_DEPTH {
            return Err(refused("operators or expressions are nested too deeply"));
        }
        self.documents = paths::Documents::of(plan);
        plan.for_each_node(&mut |plan| plan.for_each_expr(&mut |expr| self.has_time_fields |= time::has_field(expr)));
        let piece = self.node(plan, &(0..plan.columns.len()).collect())?;
        if !reads_table(plan) {
            return Err(refused("the plan reads no table"));
        }
        let places = piece.outputs.iter().take(plan.columns.len()).map(|output| output.column());
        let places = places.collect::<Result<Vec<_>>>()?;
        let schema = piece.operator.schema();
        for (column, at) in plan.columns.iter().zip(&places) {
            if !comes_back(column.data_type) && *schema.field(*at).data_type() != BYTES {
                return Err(refused(format!("the type of column {} requires the row engine", column.name)));
            }
        }
        Ok((gathered(piece.operator), places))
    }

    /// Translates a plan node to one operator that returns all of its rows.
    fn node(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        let branches = self.branches(plan, wanted)?;
        self.reunited(branches, plan, wanted)
    }

    /// Translates a plan node. Rows with odd values, such as NaN, get separate operators where that saves work.
    fn branches(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Branches> {
        alluvium_base::supervision::descend()?;
        (self.operators, self.depth) = (self.operators + 1, self.depth + 1);
        let branches = match self.operators > MAX_OPERATORS || self.depth > MAX_DEPTH {
            true => Err(refused("the plan has too many operators")),
            false => self.charged(plan, |this| this.operator(plan, wanted)),
        };
        self.depth -= 1;
        self.apart_if_unlike(branches?, plan, wanted)
    }

    fn operator(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Branches> {
        match &plan.node {
            Node::SeqScan { .. } => self.scan(plan, wanted),
            Node::Filter { input, predicate } => self.filter(input, predicate, wanted),
            Node::Project { input, exprs } => self.project(input, exprs, wanted),
            Node::HashJoin { .. } => self.hash_join(plan, wanted),
            Node::Append { inputs, pruning, order } if order.is_empty() => {
                self.append(plan, inputs, pruning.as_deref(), wanted)
            }
            Node::CteScan { id } => self.cte_scan(*id, wanted),
            _ => self.unbranched(plan, wanted).map(Branches::from),
        }
    }

    /// Translates the kinds of plan nodes whose result rows all have the same Arrow types.
    fn unbranched(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        match &plan.node {
            Node::NestedLoopJoin { kind: JoinKind::Inner, left, right, on, lateral: false } => {
                self.nested_loop(left, right, on.as_ref(), wanted)
            }
            Node::NestedLoopJoin { kind, left, right, on, lateral: false } => {
                self.probing_loop(*kind, [left, right], on.as_ref(), wanted)
            }
            Node::NestedLoopJoin { kind: JoinKind::Inner, left, right, on, lateral: true } => {
                self.lateral_set(left, right, on.as_ref(), wanted)
            }
            Node::ProjectSet { input, exprs } => self.project_set(plan, input, exprs, wanted),
            Node::Distinct { input, on: None } => {
                let keys = (0..input.columns.len())
                    .map(|index| Expr::Column { index, data_type: input.columns[index].data_type });
                self.aggregate(
                    plan,
                    input,
                    Grouping { keys: &keys.collect::<Vec<_>>(), aggregates: &[], sets: None },
                    wanted,
                )
            }
            Node::Distinct { input, on: Some(on) } => self.distinct_on(input, on, wanted),
            Node::Aggregate { input, keys, aggregates, sets } => {
                self.aggregate(plan, input, Grouping { keys, aggregates, sets: sets.as_deref() }, wanted)
            }
            Node::Sort { input, keys, limit } => self.sort(input, keys, limit.as_ref(), wanted),
            Node::Limit { input, limit, offset, ties } if ties.is_empty() => {
                self.limit(input, [limit.as_ref(), offset.as_ref()], wanted)
            }
            Node::Window { input, calls } => self.window(plan, input, calls, wanted),
            Node::SetOp { operation, all: false, left, right } => {
                self.set_operation(plan, *operation, [left, right], wanted)
            }
            Node::With { ctes, input } => self.with(plan, ctes, input, wanted),
            Node::Values { .. } => self.constant_rows(plan, wanted),
            Node::FunctionScan { function, .. } if function.is_builtin() => self.constant_rows(plan, wanted),
            _ => Err(refused("a plan node requires the row engine")),
        }
    }

    fn filter(&mut self, input: &Plan, predicate: &Expr, wanted: &BTreeSet<usize>) -> Result<Branches> {
        let mut needed = wanted.clone();
        columns_of(predicate, &mut needed);
        self.note_rank_limit(input, predicate);
        let branches = self.branches(input, &needed)?;
        self.in_each(branches, |this, piece| {
            let predicate = this.expr(predicate, &piece.outputs, &piece.operator.schema())?;
            let filter = FilterExec::try_new(predicate, piece.operator).map_err(untranslated)?;
            Ok(Piece { operator: Arc::new(filter), outputs: piece.outputs })
        })
    }

    fn project(&mut self, input: &Plan, exprs: &[Expr], wanted: &BTreeSet<usize>) -> Result<Branches> {
        let mut needed = BTreeSet::new();
        wanted.iter().for_each(|index| columns_of(&exprs[*index], &mut needed));
        let branches = self.branches(input, &needed)?;
        self.in_each(branches, |this, piece| {
            let schema = piece.operator.schema();
            let results = wanted.iter().map(|index| Ok((*index, this.expr(&exprs[*index], &piece.outputs, &schema)?)));
            let results = results.collect::<Result<_>>()?;
            projected(piece.operator, results, exprs.len())
        })
    }

    /// Returns the session's evaluation context, or one with default settings during a trial translation.
    fn eval(&self) -> Arc<EvalContext> {
        match &self.source {
            Source::Nothing => Arc::new(EvalContext::detached()),
            Source::Tables { context, .. } => {
                // The catalog is read here, so that no worker of the columnar engine has to wait for it.
                let eval = EvalContext::clone(&context.eval);
                eval.types();
                Arc::new(eval)
            }
        }
    }

    /// Returns the value of an expression that is the same for all rows, or `None` during a trial translation.
    fn value_of(&self, expr: &Expr) -> Result<Option<Datum>> {
        match (&self.source, expr) {
            (_, Expr::Literal { value, .. }) => Ok(Some(value.clone())),
            (Source::Nothing, Expr::Subquery(subquery)) if reads_outer_cte(&subquery.plan) => {
                Err(refused("a subquery that reads a CTE"))
            }
            (Source::Nothing, _) => Ok(None),
            (Source::Tables { context, .. }, Expr::Subquery(subquery)) => {
                let mut answers = self.answers.borrow_mut();
                let run =
                    || alluvium_executor::scalar(&subquery.plan, context).map_err(|error| withheld(error.state()));
                answers.entry(Arc::as_ptr(&subquery.plan)).or_insert_with(run).clone().map(Some)
            }
            (Source::Tables { context, .. }, expr) => {
                alluvium_executor::evaluate(expr, context).map(Some).map_err(|error| withheld(error.state()))
            }
        }
    }
}

/// Whether an operator of the plan scans a table.
fn reads_table(plan: &Plan) -> bool {
    let mut found = matches!(plan.node, Node::SeqScan { .. });
    plan.for_each_input(&mut |input| found = found || reads_table(input));
    found
}

/// Whether a subquery reads a CTE of the query around it, which only that query's execution has.
fn reads_outer_cte(plan: &Plan) -> bool {
    let mut own = Vec::new();
    let mut found = false;
    plan.for_each_node(&mut |plan| match &plan.node {
        Node::With { ctes, .. } => own.extend(ctes.iter().map(|cte| cte.id)),
        Node::CteScan { id } => found |= !own.contains(id),
        _ => {}
    });
    found
}

fn expr_depth(expr: &Expr) -> usize {
    let mut below = 0;
    expr.for_each_child(&mut |child| below = below.max(expr_depth(child)));
    below + 1
}

/// Levels of operators and expressions.
fn depth(plan: &Plan) -> usize {
    let mut below = 0;
    plan.for_each_expr(&mut |expr| below = below.max(expr_depth(expr)));
    plan.for_each_input(&mut |input| below = below.max(depth(input)));
    below + 1
}

/// Returns whether an expression is the same for all rows, even if a subquery has to compute it.
fn has_one_value(expr: &Expr) -> bool {
    match expr {
        Expr::Subquery(subquery) => !subquery.correlated && matches!(subquery.kind, SubqueryKind::Scalar),
        expr => is_constant(expr),
    }
}

/// Whether an expression is the same for all rows.
fn is_constant(expr: &Expr) -> bool {
    match expr {
        Expr::Column { .. } | Expr::Outer { .. } | Expr::Subquery(_) => false,
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. }
            if function.volatility() == Volatility::Volatile || !function.is_builtin() =>
        {
            false
        }
        _ => {
            let mut all = true;
            expr.for_each_child(&mut |child| all &= is_constant(child));
            all
        }
    }
}

/// Whether a type holds text.
fn is_text(of: DataType) -> bool {
    !of.array && matches!(of.base, BaseType::Text | BaseType::Varchar | BaseType::Bpchar)
}
