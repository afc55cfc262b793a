//! Scalars outside statements: defaults, CHECK conditions, USING expressions of ALTER TABLE.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{Column, Oid, Table};
use alluvium_syntax::ast;
use alluvium_types::DataType;
use alluvium_types::cast::CastContext as Context;

use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::binder::{Binder, OutputCollation};
use crate::logical::scalar::Scalar;
use crate::plan::Expr;
use crate::{PlanContext, lower_over};

/// The input columns and required result of a standalone expression.
#[derive(Clone, Copy, Debug)]
pub struct ScalarColumns<'a> {
    /// Name of the relation, for qualified names; empty for none.
    pub relation: &'a str,
    /// Columns by position. An empty name cannot be read (a dropped column).
    pub columns: &'a [(String, DataType)],
}

/// Binds an SQL expression over a row of `columns`; column *i* becomes [`Expr::Column`] *i*. With a
/// `target`, the result is coerced to it as in an assignment (42804 when it cannot be). Subqueries,
/// aggregates and parameters are refused, as in defaults and CHECK. `collations` are the COLLATE clauses of the first columns.
/// 42501 if the current role may not execute one of its built-in functions.
pub fn bind_scalar(
    expr: &ast::Expr,
    columns: ScalarColumns<'_>,
    collations: &[Option<Oid>],
    target: Option<DataType>,
    context: &PlanContext<'_>,
) -> Result<Expr> {
    let mut binder = Binder::for_row(collations, context);
    let mut scalar = binder.over_columns(expr, columns, target)?;
    binder.apply_collations_in(&mut scalar)?;
    binder.require_noted_calls()?;
    let ids: Vec<usize> = (0..columns.columns.len()).collect();
    lower_over(&scalar, &ids, context)
}

/// Binds an expression over the rows of a table; column *i* becomes [`Scalar::Column`] *i*.
pub(crate) fn bind_over_row(
    expr: &ast::Expr,
    table: &Table,
    target: Option<DataType>,
    context: &PlanContext<'_>,
) -> Result<Scalar> {
    bind_table_columns(expr, table, target, context).map(|(scalar, _)| scalar)
}

/// The collation of an expression over the rows of a table.
pub fn collation_over_row(expr: &ast::Expr, table: &Table, context: &PlanContext<'_>) -> Result<OutputCollation> {
    bind_table_columns(expr, table, None, context).map(|(_, collation)| collation)
}

fn bind_table_columns(
    expr: &ast::Expr,
    table: &Table,
    target: Option<DataType>,
    context: &PlanContext<'_>,
) -> Result<(Scalar, OutputCollation)> {
    let (columns, collations) = columns_of(table);
    let mut binder = Binder::for_row(&collations, context);
    let mut scalar = binder.over_columns(expr, ScalarColumns { relation: &table.name, columns: &columns }, target)?;
    let collation = binder.apply_collations_in(&mut scalar)?;
    Ok((scalar, collation))
}

/// The names and types of a table's columns, and their collations.
fn columns_of(table: &Table) -> (Vec<(String, DataType)>, Vec<Option<Oid>>) {
    let name = |column: &Column| if column.dropped { String::new() } else { column.name.clone() };
    table.columns.iter().map(|column| ((name(column), column.data_type), column.collation)).unzip()
}

impl<'c> Binder<'c> {
    fn for_row(collations: &[Option<Oid>], context: &'c PlanContext<'c>) -> Self {
        let mut binder = Binder { has_source: false, ..Binder::new(context) };
        collations.iter().enumerate().for_each(|(id, collation)| binder.declare_collation(id, *collation));
        binder
    }

    /// Creates a separate binder for an expression of this statement that reads a single table row.
    fn for_own_row(&self, collations: &[Option<Oid>]) -> Self {
        Binder { origin: self.origin.clone(), ..Binder::for_row(collations, self.context) }
    }

    /// Binds an expression of this statement over the rows of a table, like [`bind_over_row`].
    pub(crate) fn over_row(&self, expr: &ast::Expr, table: &Table, alias: &str) -> Result<Scalar> {
        let (columns, collations) = columns_of(table);
        let mut inner = self.for_own_row(&collations);
        let mut scalar = inner.over_columns(expr, ScalarColumns { relation: alias, columns: &columns }, None)?;
        inner.apply_collations_in(&mut scalar)?;
        Ok(scalar)
    }

    /// Binds an expression over the rows of a table. The expression may read the parameters of this statement.
    pub(crate) fn over_row_with_parameters(&mut self, expr: &ast::Expr, table: &Table, alias: &str) -> Result<Scalar> {
        let (columns, collations) = columns_of(table);
        let mut inner = Binder {
            parameters: self.parameters.clone(),
            client_parameters: self.client_parameters,
            ..self.for_own_row(&collations)
        };
        let mut scalar = inner.row_expression(expr, ScalarColumns { relation: alias, columns: &columns }, None)?;
        inner.apply_collations_in(&mut scalar)?;
        self.parameters = inner.parameters;
        Ok(scalar)
    }

    /// Binds an expression over a row, as the first thing that this binder binds.
    pub(crate) fn over_columns(
        &mut self,
        expr: &ast::Expr,
        columns: ScalarColumns<'_>,
        target: Option<DataType>,
    ) -> Result<Scalar> {
        let scalar = self.row_expression(expr, columns, target)?;
        // The statement that the expression is bound for may have parameters of its own.
        if scalar.any(&|part| matches!(part, Scalar::Parameter { .. })) {
            return Err(SqlError::new(SqlState::UNDEFINED_PARAMETER, "there is no parameter $1"));
        }
        Ok(scalar)
    }

    fn row_expression(
        &mut self,
        expr: &ast::Expr,
        columns: ScalarColumns<'_>,
        target: Option<DataType>,
    ) -> Result<Scalar> {
        let listed: Vec<(String, Scalar)> = columns
            .columns
            .iter()
            .map(|(name, data_type)| {
                let id = self.columns.add(*data_type, name);
                (name.clone(), Scalar::Column { id, data_type: *data_type })
            })
            .collect();
        let listed: Vec<_> = listed.into_iter().filter(|(name, _)| !name.is_empty()).collect();
        let mut item = Item::new(columns.relation.to_owned(), None, ItemColumns::Listed(Arc::from(listed)), None);
        self.record_own_row(&mut item, columns.columns);
        let namespace = Namespace { items: vec![item], merged: None };
        let level = Level::default();
        let clause = if columns.columns.is_empty() { Clause::Default } else { Clause::Check };
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause };
        self.in_expression(expr, |binder, expr| binder.standalone_value(expr, &scope, target))
    }

    /// Binds an expression that may have no subquery, and converts its value as an assignment does.
    fn standalone_value(&mut self, expr: &ast::Expr, scope: &Scope<'_>, target: Option<DataType>) -> Result<Scalar> {
        let scalar = self.expr(expr, scope)?;
        if scalar.has_subquery() {
            return Err(SqlError::new(
                SqlState::FEATURE_NOT_SUPPORTED,
                format!("cannot use subquery in {}", scope.clause.name().trim_end_matches('s')),
            ));
        }
        Ok(match target {
            None => self.settle(scalar)?,
            Some(target) => {
                let from = scalar.data_type();
                let coerced = self.try_coerce(scalar, target, Context::Assignment);
                coerced.map_err(|error| self.place(error, expr.start()))?.ok_or_else(|| {
                    SqlError::new(
                        SqlState::DATATYPE_MISMATCH,
                        format!(
                            "expression is of type {} but {} is needed",
                            from.name(&self.context.eval),
                            target.name(&self.context.eval)
                        ),
                    )
                })?
            }
        })
    }
}
