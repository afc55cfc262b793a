//! Expressions over types whose arrays look like those of other types: an enum is not an integer, and a uuid is not a decimal.

use arrow::datatypes::SchemaRef;
use sql::error::Result;
use sql::plan::Expr;
use sql::types::{BaseType, DataType};

use super::paths::path_column;
use super::{Output, Physical, Translator, has_one_value};
use crate::copy::refused;

/// Whether arithmetic, casts and functions over arrays know the type. Values of the others can only be compared and handed on.
fn has_kernels(of: DataType) -> bool {
    use BaseType::*;
    !of.array
        && matches!(
            of.base,
            Bool | Int2
                | Int4
                | Int8
                | Float4
                | Float8
                | Numeric
                | Text
                | Varchar
                | Bpchar
                | Name
                | Date
                | Timestamp
                | Timestamptz
        )
}

impl Translator<'_> {
    /// A path into a document that is a column of its own; none for other expressions. An error for those that the row engine must compute.
    pub(super) fn of_other_types(
        &self,
        expr: &Expr,
        outputs: &[Output],
        schema: &SchemaRef,
    ) -> Result<Option<Physical>> {
        if let Some(path) = path_column(expr, outputs, schema)? {
            return Ok(Some(path));
        }
        let operands = match expr {
            Expr::Cast { expr, .. } => std::slice::from_ref(&**expr),
            Expr::Call { function, args, .. } if function.comparison().is_none() => args,
            _ => &[],
        };
        match operands.iter().all(|operand| has_kernels(operand.data_type()) || has_one_value(operand)) {
            true => Ok(None),
            false => Err(refused("an expression that only the row engine has")),
        }
    }
}
