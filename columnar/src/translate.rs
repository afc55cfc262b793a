//! From our planner's operators to DataFusion's: names, types, the order of joins and the sides that they are built from are ours.

mod aggregate;
mod by_rows;
mod expression;
mod join;
mod other_types;
mod paths;
mod scan;

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use arrow::array::ArrayRef;
use arrow::datatypes::SchemaRef;
use datafusion_common::DataFusionError;
use datafusion_physical_expr::expressions::Column;
use datafusion_physical_expr_common::physical_expr::PhysicalExpr;
use datafusion_physical_plan::coalesce_partitions::CoalescePartitionsExec;
use datafusion_physical_plan::filter::FilterExec;
use datafusion_physical_plan::projection::{ProjectionExec, ProjectionExpr};
use datafusion_physical_plan::{ExecutionPlan, ExecutionPlanProperties};
use sql::catalog::Table;
use sql::error::{Result, SqlError};
use sql::executor::ExecContext;
use sql::functions::Volatility;
use sql::plan::{Expr, JoinKind, Node, Plan, SubqueryKind};
use sql::types::{BaseType, DataType, Datum, Numeric};

use crate::column_id::ColumnId;
use crate::copy::refused;
use crate::fragments::{Divided, divisible};
use crate::part::{Workers, withheld};
use crate::segment::Range;
use crate::tables::Tables;
use crate::values::{comes_back, datum};

type Physical = Arc<dyn PhysicalExpr>;

/// Deeper plans are refused: DataFusion recurses without checking the stack, and derives types anew at each level.
const MOST_DEPTH: usize = 128;

/// Where tables, parameters and subqueries get their values from.
pub(crate) enum Source<'s> {
    /// The plan is only tried.
    Nothing,
    Tables {
        tables: &'s Arc<Tables>,
        context: &'s ExecContext,
        waits: bool,
        /// With which other computes may be asked to run a fragment; none: this is to be done here.
        workers: Option<&'s Workers>,
    },
}

/// See the module.
pub(crate) struct Translator<'s> {
    pub(crate) source: Source<'s>,
    /// Threads that may work on an operator at a time.
    pub(crate) partitions: usize,
    /// What was found of each table, for people.
    pub(crate) seen: Vec<String>,
    /// The tables that the plan reads, with the columns.
    pub(crate) reads: Vec<(Arc<Table>, Vec<ColumnId>)>,
    /// See [`sql::engine::Part::cost_by_rows`].
    pub(crate) cost_by_rows: f64,
    /// The aggregate whose rows are not all read here.
    pub(crate) divided: Option<Divided>,
    /// Stops the joins that were made, once it is set.
    pub(crate) has_ended: Arc<AtomicBool>,
    /// The documents of which scans give only some paths.
    documents: paths::Documents,
    /// What subqueries that depend on nothing have answered.
    answers: RefCell<HashMap<*const Plan, Result<Datum>>>,
}

/// How a column of our plan comes out of an operator's columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Output {
    /// Nobody wants it.
    Left,
    /// It is that column.
    Column(usize),
    /// A sum, and how many values it is of. Divided last, with all of Postgres' digits.
    Average { sum: usize, count: usize },
    /// A sum, and with how many fractional digits it is shown.
    Scaled { sum: usize, scale: usize },
}

impl Output {
    /// The same of other columns.
    fn of(self, mut column: impl FnMut(usize) -> usize) -> Output {
        match self {
            Output::Left => Output::Left,
            Output::Column(at) => Output::Column(column(at)),
            Output::Average { sum, count } => Output::Average { sum: column(sum), count: column(count) },
            Output::Scaled { sum, scale } => Output::Scaled { sum: column(sum), scale: column(scale) },
        }
    }

    /// The same behind so many other columns.
    fn moved(self, offset: usize) -> Output {
        self.of(|at| at + offset)
    }

    /// The operator's column, for expressions that read it.
    fn column(self) -> Result<usize> {
        match self {
            Output::Column(at) => Ok(at),
            Output::Average { .. } | Output::Scaled { .. } => Err(refused("a number that is finished only at the end")),
            Output::Left => Err(SqlError::internal("a column that nobody wanted is read")),
        }
    }

    /// The value in a row of these columns; none where the type does not hold it.
    pub(crate) fn value(self, columns: &[ArrayRef], row: usize, to: DataType) -> Result<Option<Datum>> {
        let number = |at: usize, to: DataType| datum(&columns[at], row, to);
        match self {
            Output::Column(at) => Ok(number(at, to)),
            Output::Average { sum, count } => match (number(sum, to), number(count, DataType::INT8)) {
                (Some(Datum::Interval(sum)), Some(Datum::Int8(count))) => {
                    sql::functions::scale_interval(&sum, 1.0 / count as f64)
                        .map(|mean| Some(Datum::Interval(mean.into())))
                }
                (Some(Datum::Numeric(sum)), Some(Datum::Int8(count))) => {
                    sum.div(&Numeric::new(count.into(), 0)).map(|average| Some(Datum::Numeric(average)))
                }
                (found, _) => Ok(found),
            },
            Output::Scaled { sum, scale } => match (number(sum, DataType::NUMERIC), number(scale, DataType::INT4)) {
                (Some(Datum::Numeric(sum)), Some(Datum::Int4(scale))) => Ok(Some(Datum::Numeric(sum.round(scale)))),
                (found, _) => Ok(found),
            },
            Output::Left => Err(SqlError::internal("a column that nobody wanted is read")),
        }
    }
}

/// An operator, and where the columns of our plan are in its output.
struct Piece {
    operator: Arc<dyn ExecutionPlan>,
    outputs: Vec<Output>,
}

fn untranslated(error: DataFusionError) -> SqlError {
    refused(format!("the columnar engine: {error}"))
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

/// All rows in one partition.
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
            divided: None,
            has_ended: Arc::default(),
            documents: paths::Documents::default(),
            answers: RefCell::default(),
        }
    }

    /// A whole part, with all of its columns.
    pub(crate) fn whole(&mut self, plan: &Plan) -> Result<(Arc<dyn ExecutionPlan>, Vec<Output>)> {
        if let Some(column) = plan.columns.iter().find(|column| !comes_back(column.data_type)) {
            return Err(refused(format!("column {} is of a type that only rows have", column.name)));
        }
        if depth(plan) > MOST_DEPTH {
            return Err(refused("operators or expressions are nested too deeply"));
        }
        self.documents = paths::Documents::of(plan);
        let piece = self.node(plan, &(0..plan.columns.len()).collect())?;
        Ok((gathered(piece.operator), piece.outputs))
    }

    /// The groups of an aggregate in a range of keys, not yet joined with those of others.
    pub(crate) fn fragment(
        &mut self,
        plan: &Plan,
        wanted: &BTreeSet<usize>,
        range: Range,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (scan, _) = divisible(plan).ok_or_else(|| refused("a plan that cannot be divided"))?;
        self.documents = paths::Documents::of(plan);
        self.divided = Some(Divided { aggregate: plan, scan, ranges: vec![range], others: None });
        Ok(gathered(self.node(plan, wanted)?.operator))
    }

    fn node(&mut self, plan: &Plan, wanted: &BTreeSet<usize>) -> Result<Piece> {
        sql::stack::check()?;
        match &plan.node {
            Node::SeqScan { .. } => self.scan(plan, wanted),
            Node::Filter { input, predicate } => {
                let mut needed = wanted.clone();
                columns_of(predicate, &mut needed);
                let piece = self.node(input, &needed)?;
                let predicate = self.expr(predicate, &piece.outputs, &piece.operator.schema())?;
                let filter = FilterExec::try_new(predicate, piece.operator).map_err(untranslated)?;
                Ok(Piece { operator: Arc::new(filter), outputs: piece.outputs })
            }
            Node::Project { input, exprs } => self.project(input, exprs, wanted),
            Node::HashJoin { .. } => self.hash_join(plan, wanted),
            Node::NestedLoopJoin { kind: JoinKind::Inner, left, right, on, lateral: false } => {
                self.nested_loop(left, right, on.as_ref(), wanted)
            }
            Node::Distinct { input, on: None } => {
                let keys = (0..input.columns.len())
                    .map(|index| Expr::Column { index, data_type: input.columns[index].data_type });
                self.aggregate(plan, input, (&keys.collect::<Vec<_>>(), &[]), wanted)
            }
            Node::Aggregate { input, keys, aggregates, sets: None } => {
                self.aggregate(plan, input, (keys, aggregates), wanted)
            }
            _ => Err(refused("an operator that only the row engine has")),
        }
    }

    fn project(&mut self, input: &Plan, exprs: &[Expr], wanted: &BTreeSet<usize>) -> Result<Piece> {
        let mut needed = BTreeSet::new();
        wanted.iter().for_each(|index| columns_of(&exprs[*index], &mut needed));
        let piece = self.node(input, &needed)?;
        let schema = piece.operator.schema();
        let (mut projected, mut outputs) = (Vec::new(), vec![Output::Left; exprs.len()]);
        let mut add = |expr: Physical| {
            projected.push(ProjectionExpr { expr, alias: format!("p{}", projected.len()) });
            projected.len() - 1
        };
        for index in wanted {
            // What is finished only at the end is handed through.
            let found = match &exprs[*index] {
                Expr::Column { index, .. } => piece.outputs[*index],
                _ => Output::Left,
            };
            outputs[*index] = match found {
                Output::Average { sum, count } => {
                    Output::Average { sum: add(column(&schema, sum)), count: add(column(&schema, count)) }
                }
                Output::Scaled { sum, scale } => {
                    Output::Scaled { sum: add(column(&schema, sum)), scale: add(column(&schema, scale)) }
                }
                _ => match self.expr(&exprs[*index], &piece.outputs, &schema) {
                    Ok(expr) => Output::Column(add(expr)),
                    Err(refusal) => {
                        let number = self.number_by_rows(&exprs[*index], &piece.outputs, &schema);
                        let (sum, scale) = number.map_err(|_| refusal)?;
                        Output::Scaled { sum: add(sum), scale: add(scale) }
                    }
                },
            };
        }
        let operator = ProjectionExec::try_new(projected, piece.operator).map_err(untranslated)?;
        Ok(Piece { operator: Arc::new(operator), outputs })
    }

    /// The value of an expression that is the same for all rows. None while the plan is only tried.
    pub(crate) fn value_of(&self, expr: &Expr) -> Result<Option<Datum>> {
        match (&self.source, expr) {
            (_, Expr::Literal { value, .. }) => Ok(Some(value.clone())),
            (Source::Nothing, Expr::Subquery(subquery)) if reads_outer_cte(&subquery.plan) => {
                Err(refused("a subquery that reads a CTE"))
            }
            (Source::Nothing, _) => Ok(None),
            (Source::Tables { context, .. }, Expr::Subquery(subquery)) => {
                let mut answers = self.answers.borrow_mut();
                let run = || sql::executor::scalar(&subquery.plan, context).map_err(|error| withheld(error.state()));
                answers.entry(Arc::as_ptr(&subquery.plan)).or_insert_with(run).clone().map(Some)
            }
            (Source::Tables { context, .. }, expr) => {
                sql::executor::evaluate(expr, context).map(Some).map_err(|error| withheld(error.state()))
            }
        }
    }
}

/// Whether a subquery reads a CTE of the query around it, which only that query's execution has.
fn reads_outer_cte(plan: &Plan) -> bool {
    let (mut own, mut found) = (Vec::new(), false);
    plan.for_each_node(&mut |plan| match &plan.node {
        Node::With { ctes, .. } => own.extend(ctes.iter().map(|cte| cte.id)),
        Node::CteScan { id } => found |= !own.contains(id),
        _ => {}
    });
    found
}

/// Levels of operators and expressions.
fn depth(plan: &Plan) -> usize {
    fn of_expr(expr: &Expr) -> usize {
        let mut below = 0;
        expr.for_each_child(&mut |child| below = below.max(of_expr(child)));
        below + 1
    }
    let mut below = 0;
    plan.for_each_expr(&mut |expr| below = below.max(of_expr(expr)));
    plan.for_each_input(&mut |input| below = below.max(depth(input)));
    below + 1
}

/// Whether an expression has one value, also if a subquery has to give it.
pub(crate) fn has_one_value(expr: &Expr) -> bool {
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
    matches!(of.base, BaseType::Text | BaseType::Varchar | BaseType::Bpchar)
}
