//! Queries: WITH, the body, ORDER BY, LIMIT.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, QueryBody};
use alluvium_types::DataType;
use alluvium_types::cast::CastContext as Context;

use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::binder::{Binder, Output, Query};
use crate::logical::rel::Rel;
use crate::logical::scalar::{Order, Scalar};

/// A query's sort keys, if its ORDER BY determines the final order.
fn sort_keys(rel: &Rel) -> &[Order] {
    match rel {
        Rel::Sort { keys, .. } => keys,
        Rel::Map { input, .. }
        | Rel::ProjectSet { input, .. }
        | Rel::Lock { input, .. }
        | Rel::Distinct { input, on: Some(_), .. } => sort_keys(input),
        _ => &[],
    }
}

impl Binder<'_> {
    /// Binds a query. `settle`: output that is still of unknown type becomes text.
    pub(crate) fn query(&mut self, query: &ast::Query, parent: Option<&Scope<'_>>, settle: bool) -> Result<Query> {
        self.in_statement(&query.origin, |binder| {
            binder.with_ctes(&query.with, parent, |binder| {
                let bound = match &query.body {
                    QueryBody::Select(select) => return binder.select(select, query, parent, settle),
                    QueryBody::Values(rows) => binder.values(rows, parent, settle)?,
                    QueryBody::SetOperation { .. } => binder.set_operation(query, parent, settle)?,
                };
                binder.finish_query(bound, query, parent)
            })
        })
    }

    /// Binds a query that is read as a relation.
    pub(crate) fn derived_table(&mut self, query: &ast::Query, parent: Option<&Scope<'_>>) -> Result<Query> {
        let query = self.query(query, parent, true)?;
        Ok(self.with_own_columns(query))
    }

    /// Gives each output a column of its own, even if it repeats another: grouping sets and column privileges tell them apart.
    pub(crate) fn with_own_columns(&mut self, Query { rel, mut output }: Query) -> Query {
        let mut seen = hashbrown::HashSet::new();
        let mut copies = Vec::new();
        for column in output.iter_mut().filter(|column| !seen.insert(column.id)) {
            let original = self.columns.scalar(column.id);
            column.id = self.columns.add(original.data_type(), &column.name);
            self.columns.describe_row(column.id, &original);
            copies.push((column.id, original));
        }
        Query { rel: rel.mapped(copies), output }
    }

    /// Applies ORDER BY and LIMIT to a bound query. Only the query's output columns can be referenced.
    fn finish_query(&mut self, bound: Query, tail: &ast::Query, parent: Option<&Scope<'_>>) -> Result<Query> {
        let Query { mut rel, output } = bound;
        if !tail.locking.is_empty() {
            return Err(SqlError::unsupported("FOR UPDATE or FOR SHARE on this query"));
        }
        if !tail.order_by.is_empty() {
            let mut keys = Vec::new();
            for item in &tail.order_by {
                let id = match super::order::output_position(&item.expr, output.len(), "ORDER BY")
                    .map_err(|error| self.place(error, item.expr.start()))?
                {
                    Some(position) => output[position].id,
                    None => self.named_output(&item.expr, &output)?.ok_or_else(|| {
                        if let (Some(ast::Ident { name, pos, .. }), None) = (item.expr.as_name(), parent) {
                            let message = format!("column \"{name}\" does not exist");
                            return self.place(SqlError::new(SqlState::UNDEFINED_COLUMN, message), *pos);
                        }
                        let error = SqlError::new(
                            SqlState::FEATURE_NOT_SUPPORTED,
                            "invalid UNION/INTERSECT/EXCEPT ORDER BY clause",
                        )
                        .with_detail("Only result column names can be used, not expressions or functions.")
                        .with_hint(
                            "Add the expression/function to every SELECT, or move the UNION into a FROM clause.",
                        );
                        self.place(error, item.expr.start())
                    })?,
                };
                if let Some(position) = output.iter().position(|column| column.id == id) {
                    self.record_output(&item.expr, position);
                }
                keys.push(self.order_key(self.columns.scalar(id), item)?);
            }
            rel = Rel::Sort { input: Box::new(rel), keys };
        }
        let rel = self.limit(rel, tail, parent)?;
        Ok(Query { rel, output })
    }

    /// The output column that an ORDER BY or GROUP BY item names.
    pub(crate) fn named_output(&self, expr: &ast::Expr, output: &[Output]) -> Result<Option<usize>> {
        let Some(ast::Ident { name, pos, .. }) = expr.as_name() else { return Ok(None) };
        let mut found: Option<usize> = None;
        for column in output.iter().filter(|column| column.name == *name) {
            if found.is_some_and(|id| id != column.id) {
                let error = SqlError::new(SqlState::AMBIGUOUS_COLUMN, format!("ORDER BY \"{name}\" is ambiguous"));
                return Err(self.place(error, *pos));
            }
            found = Some(column.id);
        }
        Ok(found)
    }

    /// LIMIT, OFFSET and FETCH FIRST.
    pub(crate) fn limit(&mut self, rel: Rel, tail: &ast::Query, parent: Option<&Scope<'_>>) -> Result<Rel> {
        let limit = tail.limit.as_deref();
        let offset = tail.offset.as_deref();
        let ties = if tail.with_ties { sort_keys(&rel).to_vec() } else { Vec::new() };
        if tail.with_ties && ties.is_empty() {
            return Err(SqlError::internal("WITH TIES has found no sort keys"));
        }
        if tail.with_ties && limit.and_then(ast::Expr::as_literal) == Some(&ast::Literal::Null) {
            let message = "row count cannot be null in FETCH FIRST ... WITH TIES clause";
            return Err(SqlError::new(SqlState::INVALID_ROW_COUNT_IN_LIMIT_CLAUSE, message));
        }
        if limit.is_none() && offset.is_none() {
            return Ok(rel);
        }
        let mut bind = |expr: Option<&ast::Expr>, name: &str| -> Result<Option<Scalar>> {
            let Some(expr) = expr else { return Ok(None) };
            let namespace = Namespace::default();
            let level = Level::default();
            let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Limit };
            let scalar = self.expr(expr, &scope)?;
            if matches!(&scalar, Scalar::Literal { value, .. } if value.is_null()) && ties.is_empty() {
                return Ok(None);
            }
            let from = scalar.data_type();
            self.try_coerce(scalar, DataType::INT8, Context::Assignment)?.map(Some).ok_or_else(|| {
                let error = SqlError::new(
                    SqlState::DATATYPE_MISMATCH,
                    format!("argument of {name} must be type bigint, not type {}", from.name(&self.context.eval)),
                );
                self.place(error, expr.start())
            })
        };
        let limit = bind(limit, "LIMIT")?;
        let offset = bind(offset, "OFFSET")?;
        // Even LIMIT ALL stays, because no condition passes it in either direction.
        Ok(Rel::Limit { input: Box::new(rel), limit, offset, ties })
    }

    /// VALUES lists.
    pub(crate) fn values(
        &mut self,
        rows: &[Vec<ast::Expr>],
        parent: Option<&Scope<'_>>,
        settle: bool,
    ) -> Result<Query> {
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Values };
        let mut columns: Vec<Vec<Scalar>> = Vec::new();
        for (number, row) in rows.iter().enumerate() {
            let values = self.value_list(row, &scope)?;
            if number == 0 {
                super::select::check_width(values.width)?;
                columns.resize_with(values.width, || Vec::with_capacity(rows.len()));
            }
            if values.width != columns.len() {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length");
                return Err(self.place(error, row.first().map_or(ast::Pos::NONE, ast::Expr::start)));
            }
            for (column, value) in columns.iter_mut().zip(values) {
                column.push(self.listed_value(value, &scope)?);
            }
        }
        let width = columns.len();
        let mut ids = Vec::with_capacity(width);
        let mut output = Vec::with_capacity(width);
        let mut bound_rows: Vec<Vec<Scalar>> = (0..rows.len()).map(|_| Vec::with_capacity(width)).collect();
        for (position, scalars) in columns.into_iter().enumerate() {
            // A single row, or rows of unknowns only, may still take its type from where it goes.
            let open = !settle && scalars.iter().all(|scalar| scalar.data_type().is_unknown());
            let (scalars, data_type) = if open { (scalars, DataType::UNKNOWN) } else { self.unify(scalars, "VALUES")? };
            let name = format!("column{}", position + 1);
            let id = self.columns.add(data_type, &name);
            ids.push(id);
            output.push(Output { name, id });
            for (row, scalar) in bound_rows.iter_mut().zip(scalars) {
                row.push(scalar);
            }
        }
        Ok(Query { rel: Rel::Values { rows: bound_rows, columns: ids }, output })
    }
}
