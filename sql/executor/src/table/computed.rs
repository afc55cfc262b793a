//! Values that a table computes from its rows: expressions and conditions of indexes, and generated
//! columns.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::stored::Dependency;
use alluvium_catalog::{Catalog, CustomTypeKind, Index, Table};
use alluvium_planner::plan::Expr;
use alluvium_planner::stored::{BoundIndex, bind, index_reads};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType, Datum, Row};

use super::built_in_calls::{BuiltInCalls, TableCalls};
use crate::RowProgram;

/// An index's expressions and condition, compiled.
pub(super) struct CompiledIndex {
    /// The expressions, then the condition.
    program: RowProgram,
    expressions: usize,
    /// The columns that the program reads.
    pub(super) reads: Vec<usize>,
    /// Whether DDL can change the result of the expressions without rebuilding the index (see
    /// [`depends_on_definitions`]).
    pub(super) depends_on_definitions: bool,
}

impl std::fmt::Debug for CompiledIndex {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} index expressions", self.expressions)
    }
}

impl CompiledIndex {
    pub(super) fn new(index: &Index, table: &Table, eval: &EvalContext) -> Result<Self> {
        let bound = BoundIndex::of(index, table, eval)?;
        Ok(Self {
            program: RowProgram::in_session(&bound.lowered, Arc::new(eval.without_session()))?,
            reads: (0..table.columns.len()).filter(|column| bound.reads(*column)).collect(),
            expressions: bound.expressions.len(),
            depends_on_definitions: names_text_search_object(index) || bound.lowered.iter().any(depends_on_definitions),
        })
    }

    /// Values of the expressions for a row; `None`: the row is not in the index.
    pub(super) fn compute(&self, row: &[Datum], eval: &EvalContext) -> Result<Option<Row>> {
        self.program.run(eval, |codes, context| {
            if let Some(predicate) = codes.get(self.expressions)
                && !predicate.test(row, context)?
            {
                return Ok(None);
            }
            codes[..self.expressions].iter().map(|code| code.eval(row, context)).collect::<Result<_>>().map(Some)
        })
    }
}

/// Whether an index names a text search configuration or dictionary that is not built in, and so can be altered.
fn names_text_search_object(index: &Index) -> bool {
    index.definitions().any(|found| found.dependencies().iter().any(|on| matches!(on, Dependency::TextSearch(_))))
}

/// Returns whether DDL can change the result of an index expression without rebuilding the index. This happens because
/// a row type can gain attributes, and a column can name any text search configuration.
fn depends_on_definitions(expr: &Expr) -> bool {
    let mut depends = match expr.data_type().base {
        BaseType::Record => true,
        BaseType::Regconfig | BaseType::Regdictionary => !matches!(expr, Expr::Literal { .. }),
        _ => false,
    };
    expr.for_each_child(&mut |child| depends = depends || depends_on_definitions(child));
    depends
}

/// Whether the expressions or the condition of an index may run a user-defined function or the check of a domain.
pub(super) fn runs_code(index: &Index, eval: &EvalContext) -> bool {
    // Many partial indexes name an enum, which has no code.
    let is_enum = |oid| {
        let found = Catalog::of_types(eval).and_then(|catalog| catalog.custom_type(oid));
        found.is_some_and(|found| matches!(found.kind, CustomTypeKind::Enum(_)))
    };
    let may_have_domain = |on: &Dependency| matches!(on, Dependency::Type(oid) if !is_enum(*oid));
    index.calls_routines() || index.definitions().any(|found| found.dependencies().iter().any(may_have_domain))
}

/// The generated columns of a table, which follow from the others.
pub(crate) struct GeneratedColumns {
    /// The positions and types of the generated columns.
    columns: Vec<(usize, DataType)>,
    program: RowProgram,
    /// The built-in calls of each generated column.
    calls: Vec<BuiltInCalls>,
}

impl std::fmt::Debug for GeneratedColumns {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "generated columns {:?}", self.columns)
    }
}

impl GeneratedColumns {
    /// Compiles the generated columns of a table. Returns `None` if it has none.
    pub(crate) fn new(table: &Table, eval: &EvalContext) -> Option<Result<Self>> {
        let generated = table.live_columns().filter_map(|(at, column)| Some((at, column, column.generated.as_ref()?)));
        let generated: Vec<_> = generated.collect();
        if generated.is_empty() {
            return None;
        }
        let exprs = generated
            .iter()
            .map(|(_, column, text)| bind(text, table, Some(column.data_type.beneath()), eval).map(|(_, e)| e));
        let columns = generated.iter().map(|(at, column, _)| (*at, column.data_type)).collect();
        Some(exprs.collect::<Result<Vec<_>>>().and_then(|exprs| {
            let program = RowProgram::in_session(&exprs, Arc::new(eval.without_session()))?;
            Ok(Self { columns, program, calls: exprs.iter().map(|expr| BuiltInCalls::of([expr])).collect() })
        }))
    }

    /// Computes the generated columns from the rest of the row. `eval` is used for user-defined functions and domain
    /// constraints.
    pub(crate) fn fill(&self, row: &mut [Datum], eval: &EvalContext) -> Result<()> {
        self.program.run(eval, |codes, context| {
            for ((position, data_type), code) in self.columns.iter().zip(codes) {
                row[*position] = code.eval(row, context)?;
                super::check_domain(&row[*position], *data_type, eval)?;
            }
            Ok(())
        })
    }
}

/// Returns the built-in calls of a table's indexes and generated columns. An expression that cannot be bound fails
/// later, when it is computed.
pub(super) fn table_calls(table: &Table, generated: Option<&GeneratedColumns>, eval: &EvalContext) -> TableCalls {
    let mut all = TableCalls::default();
    for ((at, _), calls) in generated.iter().flat_map(|generated| generated.columns.iter().zip(&generated.calls)) {
        let definition = table.columns[*at].generated.as_ref();
        all.add(table, |column| definition.is_some_and(|definition| definition.reads(column)), calls);
    }
    for index in table.indexes.iter().filter(|index| !index.is_plain()) {
        if let Ok(bound) = BoundIndex::of(index, table, eval) {
            // Each entry holds the primary key.
            let is_key = |column| table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&column));
            all.add(
                table,
                |column| is_key(column) || index_reads(index, table, column, eval),
                &BuiltInCalls::of(&bound.lowered),
            );
        }
    }
    all
}

/// Fails with 42P17 if an expression might give different results for the same row. `what` names the place of the
/// expression in the error message.
pub fn require_immutable(expr: &Expr, what: &str) -> Result<()> {
    let fixed = match expr {
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => {
            // As in PostgreSQL, the checks of a domain are assumed to be immutable.
            function.is_domain_cast() || function.may_be_stored()
        }
        Expr::Cast { expr, to, .. } => alluvium_types::cast::is_immutable(expr.data_type(), *to),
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
