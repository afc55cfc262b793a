//! What has no operator here is left to the row engine, expression by expression.

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use sql::error::{Result, SqlError};
use sql::executor::RowExpr;
use sql::functions::EvalContext;
use sql::plan::Expr;
use sql::types::{BaseType, DataType, Datum};

use super::{Output, Physical, Source, Translator, column, has_one_value};
use crate::copy::refused;
use crate::row_function::{Part, RowFunction};
use crate::values::{arrow_type, comes_back};

/// The columns that it reads.
#[derive(Default)]
struct Arguments {
    /// As our plan numbers them.
    indexes: Vec<usize>,
    /// How they come out of `columns`.
    reads: Vec<(Output, DataType)>,
    columns: Vec<Physical>,
}

impl Translator<'_> {
    pub(super) fn by_rows(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        let result = arrow_type(expr.data_type()).ok_or_else(|| refused("a result that only rows can hold"))?;
        Ok(Arc::new(self.row_function(expr, outputs, schema, Part::Whole(result))?))
    }

    /// A number whose fractional digits differ from row to row: its value, and how many of them are shown.
    pub(super) fn number_by_rows(
        &self,
        expr: &Expr,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<(Physical, Physical)> {
        let of = expr.data_type();
        if of.base != BaseType::Numeric || of.array {
            return Err(refused("not a number"));
        }
        let value = self.row_function(expr, outputs, schema, Part::Value)?;
        let scale = value.with_part(Part::Scale);
        Ok((Arc::new(value), Arc::new(scale)))
    }

    fn row_function(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef, part: Part) -> Result<RowFunction> {
        let (mut expr, mut arguments) = (expr.clone(), Arguments::default());
        self.over_arguments(&mut expr, outputs, schema, &mut arguments)?;
        let eval = match &self.source {
            Source::Nothing => Arc::new(EvalContext::detached()),
            Source::Tables { context, .. } => context.eval.clone(),
        };
        let program = Arc::new(RowExpr::new(&expr, eval)?);
        Ok(RowFunction { program, arguments: arguments.columns, reads: arguments.reads.into(), part })
    }

    /// Numbers the columns that an expression reads anew, and puts in what is the same for all rows.
    fn over_arguments(
        &self,
        expr: &mut Expr,
        outputs: &[Output],
        schema: &SchemaRef,
        arguments: &mut Arguments,
    ) -> Result<()> {
        if has_one_value(expr) {
            let value = self.value_of(expr)?.unwrap_or(Datum::Null);
            *expr = Expr::Literal { value, data_type: expr.data_type() };
            return Ok(());
        }
        if let Some(path) = super::paths::path_column(expr, outputs, schema)? {
            arguments.reads.push((Output::Column(arguments.columns.len()), expr.data_type()));
            arguments.columns.push(path);
            arguments.indexes.push(usize::MAX);
            *expr = Expr::Column { index: arguments.indexes.len() - 1, data_type: expr.data_type() };
            return Ok(());
        }
        if let Expr::Column { index, data_type } = expr {
            let known = arguments.indexes.iter().position(|known| known == index);
            *index = match known {
                Some(at) => at,
                None => {
                    let output = outputs[*index];
                    if output == Output::Left {
                        return Err(SqlError::internal("a column that nobody wanted is read"));
                    }
                    if !comes_back(*data_type) {
                        return Err(refused("a column of a type that only rows have"));
                    }
                    let read = output.of(|at| {
                        arguments.columns.push(column(schema, at));
                        arguments.columns.len() - 1
                    });
                    arguments.reads.push((read, *data_type));
                    arguments.indexes.push(*index);
                    arguments.indexes.len() - 1
                }
            };
            return Ok(());
        }
        let mut outcome = Ok(());
        expr.for_each_child_mut(&mut |child| {
            if outcome.is_ok() {
                outcome = self.over_arguments(child, outputs, schema, arguments);
            }
        });
        outcome
    }
}
