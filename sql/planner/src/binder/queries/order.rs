//! ORDER BY items, and the types that can be sorted or grouped.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{Direction, Expr, Literal, OrderBy};
use alluvium_types::functions::EvalContext;
use alluvium_types::{BaseType, DataType};

use crate::binder::Binder;
use crate::logical::scalar::{Order, Scalar};

impl Binder<'_> {
    /// Builds a sort key. By default, NULLs come last in ascending order and first in descending order.
    pub(crate) fn order_key(&mut self, mut expr: Scalar, item: &OrderBy) -> Result<Order> {
        if !expr.data_type().has_equality() || matches!(expr.data_type().base, BaseType::Cid | BaseType::Aclitem) {
            let error = no_operator("ordering", expr.data_type(), &self.context.eval);
            return Err(error.with_hint("Use an explicit ordering operator or modify the query."));
        }
        if let Direction::Using(op) = &item.direction {
            self.written_operator(op)?;
        }
        let descending = match &item.direction {
            Direction::Default | Direction::Ascending => false,
            Direction::Descending => true,
            Direction::Using(op) if matches!(op.0.name.as_str(), "<" | ">") => op.0.name == ">",
            Direction::Using(op)
                if matches!(op.0.name.as_str(), "~<~" | "~>~") && has_pattern_order(expr.data_type()) =>
            {
                expr = self.bytewise(expr);
                op.0.name == "~>~"
            }
            Direction::Using(op) => return Err(SqlError::unsupported(format!("ORDER BY with USING {op}"))),
        };
        Ok(Order { expr, descending, nulls_first: item.nulls_first.unwrap_or(descending) })
    }
}

/// 42883 unless values of the type can be grouped, as GROUP BY, DISTINCT, PARTITION BY and set operations need.
pub(crate) fn require_equality(data_type: DataType, eval: &EvalContext) -> Result<()> {
    if data_type.has_equality() { Ok(()) } else { Err(no_operator("equality", data_type, eval)) }
}

fn has_pattern_order(data_type: DataType) -> bool {
    !data_type.array && matches!(data_type.base, BaseType::Text | BaseType::Varchar | BaseType::Bpchar | BaseType::Name)
}

fn no_operator(kind: &str, data_type: DataType, eval: &EvalContext) -> SqlError {
    let message = format!("could not identify an {kind} operator for type {}", data_type.name(eval));
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
}

/// Returns the zero-based output position that an integer literal in ORDER BY, GROUP BY or DISTINCT ON refers to.
pub(crate) fn output_position(expr: &Expr, outputs: usize, clause: &str) -> Result<Option<usize>> {
    match expr.as_literal() {
        Some(Literal::Integer(number)) if (1..=outputs as i64).contains(number) => Ok(Some(*number as usize - 1)),
        Some(Literal::Integer(number)) => {
            let message = format!("{clause} position {number} is not in select list");
            Err(SqlError::new(SqlState::INVALID_COLUMN_REFERENCE, message))
        }
        Some(Literal::Numeric(_) | Literal::String(_)) => {
            Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}")))
        }
        _ => Ok(None),
    }
}
