//! What the catalog keeps as text and a table computes from its rows: expressions and conditions of indexes, and generated
//! columns.

use std::sync::{Arc, OnceLock};

use crate::binder::bind_over_row;
use crate::binder::scalar::Scalar;
use crate::catalog::{Catalog, Index, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::RowProgram;
use crate::functions::{EvalContext, Volatility};
use crate::plan::Expr;
use crate::planner::{PlanContext, lower_over};
use crate::types::{BaseType, DataType, Datum, Row};

/// For binding what reads nothing but the row.
pub(super) fn detached_context() -> PlanContext<'static> {
    PlanContext {
        catalog: Arc::new(Catalog::default()),
        search_path: &[],
        eval: Arc::new(EvalContext::detached()),
        parameter_hints: &[],
        source: "",
        row_estimate: None,
        other_engine: None,
        scans: Default::default(),
    }
}

/// Binds an expression over a table's row: column *i* is [`Scalar::Column`] *i*.
fn bind(text: &str, table: &Table, target: Option<DataType>) -> Result<(Scalar, Expr)> {
    let context = detached_context();
    let scalar = bind_over_row(text, table, target, &context)?;
    let layout: Vec<usize> = (0..table.columns.len()).collect();
    let expr = lower_over(&scalar, &layout, &context)?;
    Ok((scalar, expr))
}

/// An index's expressions and condition, bound and compiled.
#[derive(Debug)]
pub(crate) struct BoundIndex {
    /// In the order of [`Index::expressions`]; column *i* of the table is [`Scalar::Column`] *i*.
    pub(crate) expressions: Vec<Scalar>,
    /// The condition of a partial index.
    pub(crate) predicate: Option<Scalar>,
    /// The expressions, then the condition.
    program: Program,
}

pub(super) struct Program(pub(super) RowProgram);

impl std::fmt::Debug for Program {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("program")
    }
}

impl BoundIndex {
    fn new(table: &Table, index: &Index) -> Result<Self> {
        let texts = index.expressions.iter().map(|expression| (expression.text.as_str(), Some(expression.data_type)));
        let texts = texts.chain(index.predicate.iter().map(|predicate| (predicate.as_str(), None)));
        let bound: Result<Vec<_>> = texts.map(|(text, target)| bind(text, table, target)).collect();
        let (mut scalars, exprs): (Vec<Scalar>, Vec<Expr>) = bound?.into_iter().unzip();
        let predicate = index.predicate.as_ref().and_then(|_| scalars.pop());
        Ok(Self { expressions: scalars, predicate, program: Program(RowProgram::new(&exprs)?) })
    }

    /// Whether the value of a column decides anything.
    fn reads(&self, column: usize) -> bool {
        let mut found = false;
        let scalars = self.expressions.iter().chain(&self.predicate);
        scalars.for_each(|scalar| scalar.for_each_column(&mut |id| found |= id == column));
        found
    }

    /// Values of the expressions for a row; `None`: the row is not in the index.
    pub(super) fn compute(&self, row: &[Datum]) -> Result<Option<Row>> {
        self.program.0.run(|codes, context| {
            if self.predicate.is_some() && !codes[codes.len() - 1].test(row, context)? {
                return Ok(None);
            }
            codes[..self.expressions.len()].iter().map(|code| code.eval(row, context)).collect::<Result<_>>().map(Some)
        })
    }
}

/// Where an [`Index`] keeps its `BoundIndex` once it is needed. A copy of the index, which is made to change it, begins
/// without.
#[derive(Debug, Default)]
pub struct IndexProgram(OnceLock<Arc<BoundIndex>>);

impl Clone for IndexProgram {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl Index {
    /// Whether a row's entry depends on a column.
    pub(crate) fn reads(&self, table: &Table, column: usize) -> bool {
        self.columns.iter().any(|indexed| indexed.column == column)
            || !self.is_plain() && self.bound(table).map_or(true, |bound| bound.reads(column))
    }

    /// Its expressions and condition.
    pub(crate) fn bound(&self, table: &Table) -> Result<Arc<BoundIndex>> {
        if let Some(bound) = self.program.0.get() {
            return Ok(bound.clone());
        }
        let bound = Arc::new(BoundIndex::new(table, self)?);
        Ok(self.program.0.get_or_init(|| bound).clone())
    }
}

impl Table {
    /// Whether a change of a row takes the value of a column although nothing changes it: for keys, entries of indexes,
    /// foreign keys and generated columns.
    pub(crate) fn needs_for_changes(&self, column: usize) -> bool {
        self.primary_key.as_ref().is_some_and(|key| key.columns.contains(&column))
            || self.indexes.iter().any(|index| index.reads(self, column))
            || self.foreign_keys.iter().any(|key| key.columns.contains(&column))
            || self.columns.iter().any(|column| column.generated.is_some())
    }
}

/// The generated columns of a table, which follow from the others.
pub(crate) struct GeneratedColumns {
    /// Their positions and types.
    columns: Vec<(usize, DataType)>,
    program: RowProgram,
}

impl std::fmt::Debug for GeneratedColumns {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "generated columns {:?}", self.columns)
    }
}

impl GeneratedColumns {
    /// Those of a table; `None` where there are none.
    pub(crate) fn new(table: &Table) -> Option<Result<Self>> {
        let generated = table.live_columns().filter_map(|(at, column)| Some((at, column, column.generated.as_ref()?)));
        let generated: Vec<_> = generated.collect();
        if generated.is_empty() {
            return None;
        }
        let exprs = generated
            .iter()
            .map(|(_, column, text)| bind(text, table, Some(column.data_type.beneath())).map(|(_, e)| e));
        let program = exprs.collect::<Result<Vec<_>>>().and_then(|exprs| RowProgram::new(&exprs));
        let columns = generated.iter().map(|(at, column, _)| (*at, column.data_type)).collect();
        Some(program.map(|program| Self { columns, program }))
    }

    /// Computes them from the rest of the row. `eval` serves the rules of domains.
    pub(crate) fn fill(&self, row: &mut [Datum], eval: &EvalContext) -> Result<()> {
        self.program.run(|codes, context| {
            for ((position, data_type), code) in self.columns.iter().zip(codes) {
                row[*position] = code.eval(row, context)?;
                super::check_domain(&row[*position], *data_type, eval)?;
            }
            Ok(())
        })
    }
}

/// 42P17 for an expression that might not always give the same for the same row: `what` it stands in.
pub(crate) fn require_immutable(expr: &Expr, what: &str) -> Result<()> {
    let fixed = match expr {
        Expr::Call { function, .. } => function.volatility == Volatility::Immutable && !function.is_session(),
        Expr::Cast { expr, to, .. } => is_immutable_cast(expr.data_type(), *to),
        Expr::Subquery(_) => {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, format!("cannot use subquery in {what}")));
        }
        _ => true,
    };
    if !fixed {
        let message = format!("functions in {what} must be marked IMMUTABLE");
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    let mut result = Ok(());
    expr.for_each_child(&mut |child| {
        if result.is_ok() {
            result = require_immutable(child, what);
        }
    });
    result
}

/// Casts that read the time zone, DateStyle, IntervalStyle or the catalog give something else in another session.
fn is_immutable_cast(from: DataType, to: DataType) -> bool {
    use BaseType::{Bpchar, Date, Interval, Name, Text, Time, Timestamp, Timestamptz, Varchar};
    let text = |data_type: DataType| matches!(data_type.base, Text | Varchar | Bpchar | Name);
    let moment = |data_type: DataType| matches!(data_type.base, Date | Time | Timestamp | Timestamptz | Interval);
    let zoned = |data_type: DataType| data_type.base == Timestamptz;
    let named = |data_type: DataType| {
        matches!(data_type.base, BaseType::Regclass | BaseType::Regproc | BaseType::Regtype | BaseType::Enum)
    };
    if from.same_type(to) {
        return true;
    }
    !(text(from) && (moment(to) || named(to))
        || text(to) && (moment(from) || named(from))
        || zoned(from) != zoned(to) && moment(from) && moment(to))
}
