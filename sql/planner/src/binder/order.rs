//! ORDER BY items, and the types that can be sorted or grouped.

use sqlparser::ast::{self, OrderByExpr, OrderByKind, Value};

use super::scalar::{Order, Scalar};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{BaseType, DataType};

/// The items of an ORDER BY.
pub(super) fn items(order_by: &ast::OrderBy) -> Result<&[OrderByExpr]> {
    match &order_by.kind {
        OrderByKind::Expressions(items) if order_by.interpolate.is_none() => Ok(items),
        _ => Err(SqlError::unsupported("ORDER BY ALL")),
    }
}

/// A sort key: NULLs come last ascending and first descending, unless told.
pub(super) fn key(expr: Scalar, item: &OrderByExpr) -> Result<Order> {
    if !is_comparable(expr.data_type()) {
        let error = no_operator("ordering", expr.data_type());
        return Err(error.with_hint("Use an explicit ordering operator or modify the query."));
    }
    let descending = item.options.asc == Some(false);
    Ok(Order { expr, descending, nulls_first: item.options.nulls_first.unwrap_or(descending) })
}

/// 42883 unless values of the type can be grouped, as GROUP BY, DISTINCT, PARTITION BY and set operations need.
pub(super) fn require_equality(data_type: DataType) -> Result<()> {
    if is_comparable(data_type) { Ok(()) } else { Err(no_operator("equality", data_type)) }
}

fn is_comparable(data_type: DataType) -> bool {
    !matches!(data_type.base, BaseType::Json | BaseType::Jsonpath)
}

fn no_operator(kind: &str, data_type: DataType) -> SqlError {
    let message = format!("could not identify an {kind} operator for type {}", data_type.name());
    SqlError::new(SqlState::UNDEFINED_FUNCTION, message)
}

/// An integer literal in ORDER BY, GROUP BY or DISTINCT ON means an output column: its position from 0.
pub(super) fn output_position(expr: &ast::Expr, outputs: usize, clause: &str) -> Result<Option<usize>> {
    let ast::Expr::Value(value) = expr else { return Ok(None) };
    match &value.value {
        Value::Number(digits, _) => {
            let Ok(number) = digits.parse::<usize>() else {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}")));
            };
            if number == 0 || number > outputs {
                return Err(SqlError::new(
                    SqlState::INVALID_COLUMN_REFERENCE,
                    format!("{clause} position {number} is not in select list"),
                ));
            }
            Ok(Some(number - 1))
        }
        Value::SingleQuotedString(_) => {
            Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("non-integer constant in {clause}")))
        }
        _ => Ok(None),
    }
}
