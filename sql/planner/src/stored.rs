//! Binding of stored expressions over one row: index expressions, index conditions and generated columns.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::relations::extended_statistics::StatisticsObject;
use alluvium_catalog::stored::Definition;
use alluvium_catalog::{Catalog, Index, Table};
use alluvium_types::DataType;
use alluvium_types::functions::EvalContext;

use super::{PlanContext, lower_over};
use crate::binder::bind_over_row;
use crate::logical::scalar::Scalar;
use crate::plan::Expr;

/// Returns a context for binding expressions that read only one row. `eval` supplies only the user-defined types.
pub fn detached_context(eval: &EvalContext) -> PlanContext<'static> {
    PlanContext {
        catalog: Arc::new(Catalog::default()),
        search_path: &[],
        eval: Arc::new(eval.without_session()).into(),
        parameter_hints: &[],
        variables: Default::default(),
        source: "",
        row_estimate: None,
        cache_pages: None,
        other_engine: None,
        scans: Default::default(),
        operators: Default::default(),
    }
}

/// Binds an expression over a table's row: column *i* is [`Scalar::Column`] *i*.
pub fn bind(
    definition: &Definition,
    table: &Table,
    target: Option<DataType>,
    eval: &EvalContext,
) -> Result<(Scalar, Expr)> {
    let context = detached_context(eval);
    let scalar = bind_over_row(&definition.expression(Some(table))?, table, target, &context)?;
    let layout: Vec<usize> = (0..table.columns.len()).collect();
    let expr = lower_over(&scalar, &layout, &context)?;
    Ok((scalar, expr))
}

/// An index's expressions and condition, bound.
#[derive(Debug)]
pub struct BoundIndex {
    /// The bound expressions, in the order of [`Index::expressions`]. Column *i* of the table is [`Scalar::Column`]
    /// *i*.
    pub expressions: Vec<Scalar>,
    /// The condition of a partial index.
    pub predicate: Option<Scalar>,
    /// The expressions, then the condition, over a table row.
    pub lowered: Vec<Expr>,
}

impl BoundIndex {
    /// Binds an index once; the descriptor keeps the result.
    pub fn of(index: &Index, table: &Table, eval: &EvalContext) -> Result<Arc<Self>> {
        index.program.get_or_compute(|| {
            // An index checks no domain and no modifier. Version 0.4.0 recorded them also for a CASE without ELSE, which now has neither.
            let texts =
                index.expressions.iter().map(|expression| (&expression.definition, Some(expression.data_type.bare())));
            let texts = texts.chain(index.predicate.iter().map(|predicate| (predicate, Some(DataType::BOOL))));
            let bound: Result<Vec<_>> = texts.map(|(text, target)| bind(text, table, target, eval)).collect();
            let (mut expressions, lowered): (Vec<Scalar>, Vec<Expr>) = bound?.into_iter().unzip();
            let predicate = index.predicate.as_ref().and_then(|_| expressions.pop());
            Ok(Self { expressions, predicate, lowered })
        })
    }

    /// Whether an expression or the condition reads a column.
    pub fn reads(&self, column: usize) -> bool {
        let mut found = false;
        let scalars = self.expressions.iter().chain(&self.predicate);
        scalars.for_each(|scalar| scalar.for_each_column(&mut |id| found |= id == column));
        found
    }
}

/// The expressions of a statistics object, as [`bind`] gives them. The descriptor keeps the result.
pub fn statistics_expressions(
    object: &StatisticsObject,
    table: &Table,
    eval: &EvalContext,
) -> Result<Arc<Vec<(Scalar, Expr)>>> {
    let bind_all = || object.expressions.iter().map(|definition| bind(definition, table, None, eval)).collect();
    object.program.get_or_compute(bind_all)
}

/// Whether a row's index entry depends on a column.
pub fn index_reads(index: &Index, table: &Table, column: usize, eval: &EvalContext) -> bool {
    index.columns.iter().any(|indexed| indexed.column == column)
        || index.stored_columns().contains(&column)
        || !index.is_plain() && BoundIndex::of(index, table, eval).map_or(true, |bound| bound.reads(column))
}

/// Whether changing a row needs the value of a column that is not assigned: for keys, index entries, foreign keys,
/// generated columns, triggers and the partition constraint.
pub fn needed_for_changes(table: &Table, column: usize, eval: &EvalContext) -> bool {
    table.primary_key.as_ref().is_some_and(|key| key.columns.contains(&column))
        || table.indexes.iter().any(|index| index_needs(index, table, column, eval))
        || table.foreign_keys.iter().any(|key| key.columns.contains(&column))
        || table.is_partition()
        || table.columns.iter().any(|column| column.generated.is_some())
        || !table.triggers.is_empty()
}

/// Returns whether maintaining an index needs a column. Unlike [`index_reads`], this excludes the vector of a vector
/// index, which the writer reads itself in the rare case that it is needed.
fn index_needs(index: &Index, table: &Table, column: usize, eval: &EvalContext) -> bool {
    index.columns_besides_vector().iter().any(|indexed| indexed.column == column)
        || index.stored_columns().contains(&column)
        || !index.is_plain() && BoundIndex::of(index, table, eval).map_or(true, |bound| bound.reads(column))
}
