//! Fallback to the row engine for single expressions.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_executor::RowExpr;
use alluvium_planner::plan::Expr;
use alluvium_types::functions::Intrinsic;
use alluvium_types::{BaseType, Datum};
use arrow::datatypes::{DataType, SchemaRef};

use super::paths::path_column;
use super::{Output, Physical, Translator, column, expr_depth, has_one_value};
use crate::columns::values::{BYTES, arrow_type, comes_back};
use crate::copies::layout::refused;
use crate::expressions::row_function::RowFunction;
use crate::operators::scan::is_by_rows;

/// The maximum depth of an operand that is tried over arrays again. Each further level would double the attempts.
const DEEPEST_BUCKET: usize = 5;

/// The values that a row engine expression reads, with their SQL types.
type Arguments = Vec<(Physical, alluvium_types::DataType)>;

/// The Arrow type for values that the row engine computes.
pub(super) fn result_form(of: alluvium_types::DataType) -> Result<DataType> {
    match arrow_type(of) {
        // NaN has no decimal, and the blanks of a `char` without a length count in its output.
        Some(DataType::Decimal128(..)) if of.base == BaseType::Numeric => Ok(BYTES),
        Some(_) if !comes_back(of) => Ok(BYTES),
        form => form.ok_or_else(|| refused("a result type requires the row engine")),
    }
}

/// Returns whether an expression maps many values to few. Results that are computed from such values are worth
/// memoizing with [`crate::expressions::memo`].
fn is_bucket(expr: &Expr) -> bool {
    use Intrinsic::{DateBin, DatePart, DateTruncate, Extract, Floor};
    let is_bucket = match expr {
        Expr::Call { function, .. } => {
            matches!(function.intrinsic(), Some(DateBin | DatePart | DateTruncate | Extract | Floor))
        }
        Expr::Cast { to, .. } => to.base == BaseType::Date,
        _ => false,
    };
    is_bucket && expr_depth(expr) <= DEEPEST_BUCKET
}

impl Translator<'_> {
    pub(super) fn by_rows(&self, expr: &Expr, outputs: &[Output], schema: &SchemaRef) -> Result<Physical> {
        let result = result_form(expr.data_type())?;
        let mut expr = expr.clone();
        let mut arguments = Arguments::new();
        self.over_arguments(&mut expr, false, outputs, schema, &mut arguments)?;
        let program = RowExpr::new(&expr, self.eval())?;
        self.has_row_work.set(true);
        Ok(Arc::new(RowFunction::new(program, arguments, result, self.computed_by_rows.clone())))
    }

    /// Renumbers the columns that an expression reads as positions in `arguments`, and replaces constant subexpressions
    /// by their values. `is_operand` means that the expression is an operand of a call or a cast.
    fn over_arguments(
        &self,
        expr: &mut Expr,
        is_operand: bool,
        outputs: &[Output],
        schema: &SchemaRef,
        arguments: &mut Arguments,
    ) -> Result<()> {
        let data_type = expr.data_type();
        if has_one_value(expr) {
            *expr = Expr::Literal { value: self.value_of(expr)?.unwrap_or(Datum::Null), data_type };
            return Ok(());
        }
        let read = match &*expr {
            Expr::Column { index, .. } => Some(column(schema, outputs[*index].column()?)),
            expr if is_operand && is_bucket(expr) => {
                self.over_arrays(expr, outputs, schema).ok().filter(|found| !is_by_rows(found))
            }
            expr => path_column(expr, outputs, schema)?,
        };
        if let Some(read) = read {
            if !comes_back(data_type) && super::forms::type_of(&read, schema)? != BYTES {
                return Err(refused("a column type requires the row engine"));
            }
            let read = (read, data_type);
            let index = arguments.iter().position(|known| *known == read).unwrap_or_else(|| {
                arguments.push(read);
                arguments.len() - 1
            });
            *expr = Expr::Column { index, data_type };
            return Ok(());
        }
        let mut outcome = Ok(());
        let has_operands = matches!(expr, Expr::Call { .. } | Expr::Cast { .. });
        expr.for_each_child_mut(&mut |child| {
            if outcome.is_ok() {
                outcome = self.over_arguments(child, has_operands, outputs, schema, arguments);
            }
        });
        outcome
    }
}
