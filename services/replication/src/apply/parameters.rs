//! Parameters in a replicated CREATE TABLE AS.
//!
//! PostgreSQL's event trigger knows the text of the statement, but neither the values nor the types of its parameters. The rows
//! follow in the stream, so the query is needed only for the names and types of its columns.

use alluvium_base::error::{Result, SqlError};
use alluvium_syntax::ast::{Expr, ExprKind, FromItem, JoinCondition, Literal, Query, Select};
use alluvium_syntax::{VisitorMut, Walk, has_parameters};

/// Turns a query into one with the same columns and no parameters. 0A000 if the type of a column may depend on that of a parameter.
pub(super) fn remove_parameters(query: &mut Query) -> Result<()> {
    if !has_parameters(&*query)? {
        return Ok(());
    }
    query.walk_mut(&mut ColumnsOnly)?;
    if has_parameters(&*query)? {
        return Err(SqlError::unsupported("replicating CREATE TABLE AS with a parameter of unknown type")
            .with_detail("Outside of WHERE, HAVING, ON, ORDER BY, LIMIT and OFFSET, a parameter needs a cast."));
    }
    Ok(())
}

/// Removes the parts of a query that decide only its rows.
struct ColumnsOnly;

impl VisitorMut for ColumnsOnly {
    fn query(&mut self, query: &mut Query) -> Result<()> {
        query.order_by.clear();
        query.limit = None;
        query.with_ties = false;
        query.offset = None;
        Ok(())
    }

    fn select(&mut self, select: &mut Select) -> Result<()> {
        select.filter = None;
        select.having = None;
        Ok(())
    }

    fn from_item(&mut self, item: &mut FromItem) -> Result<()> {
        if let FromItem::Join(join) = item
            && let JoinCondition::On(condition) = &mut join.condition
        {
            condition.kind = ExprKind::Literal(Literal::Null);
        }
        Ok(())
    }

    fn expr(&mut self, expr: &mut Expr) -> Result<()> {
        if let ExprKind::Cast { operand, .. } = &mut expr.kind
            && matches!(operand.kind, ExprKind::Parameter(_))
        {
            operand.kind = ExprKind::Literal(Literal::Null);
        }
        Ok(())
    }
}
