//! Subqueries in expressions, and comparisons of rows.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, Expr, ExprKind, Pos};
use alluvium_types::functions::FunctionRef;
use alluvium_types::{DataType, Datum};

use super::constant;
use super::operand::SharedOperands;
use super::row::field_at;
use crate::binder::calls::overloads::Operator;
use crate::binder::calls::resolve;
use crate::binder::names::Scope;
use crate::binder::{Binder, Query};
use crate::logical::rel::Rel;
use crate::logical::scalar::{Scalar, Subquery, SubqueryKind};

/// Replaces the volatile expressions in the select list of a simple EXISTS by NULL, because PostgreSQL does not evaluate that list.
fn omit_volatile_outputs(rel: &mut Rel) {
    match rel {
        Rel::Limit { input, limit: Some(Scalar::Literal { .. }), offset: None, .. } => omit_volatile_outputs(input),
        Rel::Map { input, exprs }
            if !matches!(
                **input,
                Rel::Aggregate { .. } | Rel::Window { .. } | Rel::ProjectSet { .. } | Rel::Lock { .. }
            ) =>
        {
            for (_, expr) in exprs.iter_mut().filter(|(_, expr)| expr.is_volatile()) {
                *expr = Scalar::null(expr.data_type());
            }
        }
        _ => {}
    }
}

impl Binder<'_> {
    pub(crate) fn exists(&mut self, query: &ast::Query, negated: bool, scope: &Scope<'_>) -> Result<Scalar> {
        let mut bound = self.subquery(query, scope)?;
        // A select list with a call is the topmost projection. Otherwise that may belong to a subquery in FROM.
        if let ast::QueryBody::Select(select) = &query.body
            && select.targets.iter().any(|target| matches!(target.expr.kind, ExprKind::Call(_)))
            && select.having.is_none()
        {
            omit_volatile_outputs(&mut bound.rel);
        }
        let test = answer(SubqueryKind::Exists { negated }, bound, DataType::BOOL);
        Ok(if query.with.is_some() { constant::with_subplans(test) } else { test })
    }

    pub(crate) fn scalar_subquery(&mut self, query: &ast::Query, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        let bound = self.subquery(query, scope)?;
        let data_type = self.only_column(&bound, pos)?;
        Ok(answer(SubqueryKind::Scalar, bound, data_type))
    }

    pub(crate) fn in_query(
        &mut self,
        left: &Expr,
        query: &ast::Query,
        negated: bool,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let tested = self.quantified_query(left, "=".into(), query, false, pos, scope)?;
        if negated { self.negate_quantified(tested) } else { Ok(tested) }
    }

    pub(crate) fn array_subquery(&mut self, query: &ast::Query, pos: Pos, scope: &Scope<'_>) -> Result<Scalar> {
        let bound = self.subquery(query, scope)?;
        let element = self.only_column(&bound, pos)?;
        Ok(answer(SubqueryKind::Array, bound, element.bare().to_array()))
    }

    fn subquery(&mut self, query: &ast::Query, scope: &Scope<'_>) -> Result<Query> {
        let scope = *scope;
        self.nested(|binder| binder.query(query, Some(&scope), true))
    }

    fn only_column(&self, query: &Query, pos: Pos) -> Result<DataType> {
        match query.output.as_slice() {
            [column] => Ok(self.columns.infos[column.id].data_type),
            _ => {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "subquery must return only one column");
                Err(self.place(error, pos))
            }
        }
    }

    /// `left op ANY|ALL (array)`.
    pub(crate) fn quantified_array(
        &mut self,
        left: &Expr,
        operator: Operator<'_>,
        right: &Expr,
        all: bool,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let bound_left = self.expr(left, scope)?;
        // An untyped array takes its element type from the left side.
        let mut array = self.expr(right, scope)?;
        let left_type = if bound_left.data_type().is_unknown() {
            array.data_type().element().unwrap_or(DataType::TEXT)
        } else {
            bound_left.data_type()
        };
        if array.data_type().is_unknown() {
            // Unless the operator has no form for two such values, as `tsvector @@ tsquery`.
            let alike = self.operators(operator).operator(Some(left_type), left_type);
            let element = match alike {
                Ok(_) => left_type,
                Err(_) => self
                    .resolve_operator(operator, Some(left_type), DataType::UNKNOWN)
                    .map_or(left_type, |found| found.args[1]),
            };
            array = self.coerce(array, element.bare().to_array(), alluvium_types::cast::CastContext::Implicit)?;
        }
        let Some(element) = array.data_type().element() else {
            let error = SqlError::new(SqlState::WRONG_OBJECT_TYPE, "op ANY/ALL (array) requires array on right side");
            return Err(self.place(error, pos));
        };
        let resolved = self.resolve_operator(operator, Some(left_type), element);
        let resolved = resolved.map_err(|error| self.place(error, pos))?;
        if !resolved.result.same_type(DataType::BOOL) {
            let error =
                SqlError::new(SqlState::WRONG_OBJECT_TYPE, "op ANY/ALL (array) requires operator to yield boolean");
            return Err(self.place(error, pos));
        }
        let bound_left = self.coerce(bound_left, resolved.args[0], alluvium_types::cast::CastContext::Implicit)?;
        if !resolve::is_relabelling(element, resolved.args[1]) && !element.same_type(resolved.args[1]) {
            array = self.coerce(array, resolved.args[1].to_array(), alluvium_types::cast::CastContext::Implicit)?;
        }
        Ok(Scalar::Quantified { expr: Box::new(bound_left), operator: resolved.function, array: Box::new(array), all })
    }

    /// `left op ANY|ALL (query)`; a row on the left is compared column by column.
    pub(crate) fn quantified_query(
        &mut self,
        left: &Expr,
        operator: Operator<'_>,
        query: &ast::Query,
        all: bool,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let left = self.expr(left, scope)?;
        let Query { mut rel, output } = self.subquery(query, scope)?;
        let left = match left {
            Scalar::Record { fields, names: None } => fields,
            scalar => vec![scalar],
        };
        self.check_row_width(left.len(), output.len(), pos)?;
        if left.len() > 1 && !matches!(operator.symbol, "=" | "<>") {
            let query = Query { rel, output };
            return self.ordered_rows(left, operator, query, all).map_err(|error| self.place(error, pos));
        }
        let mut operators: Vec<FunctionRef> = Vec::with_capacity(left.len());
        let mut coerced = Vec::with_capacity(left.len());
        let mut converted = Vec::new();
        let mut columns = Vec::with_capacity(left.len());
        for (value, column) in left.into_iter().zip(&output) {
            let data_type = self.columns.infos[column.id].data_type;
            let resolved = self.resolve_operator(operator, Some(value.data_type()), data_type);
            let resolved = resolved.map_err(|error| self.place(error, pos))?;
            if !resolved.result.same_type(DataType::BOOL) {
                let found = resolved.result.name(&self.context.eval);
                let message = format!("row comparison operator must yield type boolean, not type {found}");
                return Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), pos));
            }
            // Rows are looked up by their values, which is right only for a built-in operator.
            if output.len() > 1 && !resolved.function.is_builtin() {
                let message =
                    format!("could not determine interpretation of row comparison operator {}", operator.symbol);
                let error = SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
                    .with_hint("Row comparison operators must be associated with btree operator families.");
                return Err(self.place(error, pos));
            }
            coerced.push(self.coerce(value, resolved.args[0], alluvium_types::cast::CastContext::Implicit)?);
            let read = self.columns.scalar(column.id);
            match self.coerce(read, resolved.args[1], alluvium_types::cast::CastContext::Implicit)? {
                Scalar::Column { id, .. } => columns.push(id),
                scalar => {
                    let id = self.columns.add(scalar.data_type(), &column.name);
                    converted.push((id, scalar));
                    columns.push(id);
                }
            }
            operators.push(resolved.function);
        }
        rel = rel.mapped(converted);
        let kind = SubqueryKind::Quantified { left: coerced, operators, all };
        Ok(Scalar::Subquery(Box::new(Subquery {
            kind,
            query: rel,
            output: columns,
            data_type: DataType::BOOL,
            is_subplan: false,
        })))
    }

    /// `(a, b) < ANY|ALL (query)`, as `true = ANY|ALL` of the comparisons with each row of the query.
    fn ordered_rows(&mut self, left: Vec<Scalar>, operator: Operator<'_>, query: Query, all: bool) -> Result<Scalar> {
        if left.iter().any(Scalar::is_volatile) {
            return Err(SqlError::unsupported("ordering of a volatile row with ANY or ALL"));
        }
        let right = query.output.iter().map(|output| self.columns.scalar(output.id)).collect();
        let compared = self.compare_rows(operator, left, right)?;
        let id = self.columns.add(DataType::BOOL, "compared");
        let equal = resolve::builtin_operator("=", Some(DataType::BOOL), DataType::BOOL)?.function;
        let kind = SubqueryKind::Quantified { left: vec![Scalar::bool(true)], operators: vec![equal], all };
        let query = query.rel.mapped(vec![(id, compared)]);
        Ok(Scalar::Subquery(Box::new(Subquery {
            kind,
            query,
            output: vec![id],
            data_type: DataType::BOOL,
            is_subplan: false,
        })))
    }

    /// 42601 unless a subquery has as many columns as the row that it is compared with.
    fn check_row_width(&self, fields: usize, columns: usize, pos: Pos) -> Result<()> {
        if fields == columns {
            return Ok(());
        }
        let message = if fields < columns { "subquery has too many columns" } else { "subquery has too few columns" };
        Err(self.place(SqlError::new(SqlState::SYNTAX_ERROR, message), pos))
    }

    /// Returns the columns of a subquery that yields at most one row. All columns come from one plan, so that they
    /// belong to the same row.
    pub(crate) fn single_row(&mut self, query: Query, shared: &mut SharedOperands) -> Vec<Scalar> {
        let fields: Vec<Scalar> = query.output.iter().map(|output| self.columns.scalar(output.id)).collect();
        let id = self.columns.add(DataType::RECORD, "row");
        let query = query.rel.mapped(vec![(id, Scalar::Record { fields: fields.clone(), names: None })]);
        let row = Subquery {
            kind: SubqueryKind::Scalar,
            query,
            output: vec![id],
            data_type: DataType::RECORD,
            is_subplan: false,
        };
        let row = self.share(Scalar::Subquery(Box::new(row)), shared);
        fields.iter().enumerate().map(|(at, field)| field_at(row.clone(), at, field.data_type())).collect()
    }

    /// Negates an IN test. NOT IN becomes `<> ALL`.
    fn negate_quantified(&mut self, tested: Scalar) -> Result<Scalar> {
        let Scalar::Subquery(mut subquery) = tested else { return Ok(constant::not(tested)) };
        if let SubqueryKind::Quantified { left, operators, all } = &mut subquery.kind
            && left.len() == 1
            && operators[0].is_equality()
            && let Ok(resolved) = resolve::builtin_operator("<>", Some(operators[0].args()[0]), operators[0].args()[1])
        {
            operators[0] = resolved.function;
            *all = true;
            return Ok(Scalar::Subquery(subquery));
        }
        Ok(Scalar::Not(Box::new(Scalar::Subquery(subquery))))
    }

    /// `(a, b) = (c, d)` and `(a, b) = (SELECT …)`; `None` when the left side is no row.
    pub(crate) fn row_comparison(
        &mut self,
        operator: Operator<'_>,
        left: &Expr,
        right: &Expr,
        pos: Pos,
        scope: &Scope<'_>,
    ) -> Result<Option<Scalar>> {
        if !matches!(left.kind, ExprKind::Row { .. })
            || !matches!(operator.symbol, "=" | "<>" | "<" | "<=" | ">" | ">=")
        {
            return Ok(None);
        }
        let Scalar::Record { fields, names: None } = self.expr(left, scope)? else { return Ok(None) };
        match &right.kind {
            ExprKind::Subquery(query) => {
                let query = self.subquery(query, scope)?;
                self.check_row_width(fields.len(), query.output.len(), pos)?;
                let mut shared = SharedOperands::default();
                let others = self.single_row(query, &mut shared);
                let compared = self.compare_rows(operator, fields, others).map_err(|error| self.place(error, pos))?;
                Ok(Some(shared.before(compared)))
            }
            _ => match self.expr(right, scope)? {
                Scalar::Record { fields: others, names: None } => {
                    self.compare_rows(operator, fields, others).map(Some).map_err(|error| self.place(error, pos))
                }
                other if other.data_type().is_record() => {
                    self.operator(operator, Scalar::Record { fields, names: None }, other).map(Some)
                }
                other => {
                    let error = SqlError::new(
                        SqlState::UNDEFINED_FUNCTION,
                        format!(
                            "operator does not exist: record {} {}",
                            operator.symbol,
                            other.data_type().name(&self.context.eval)
                        ),
                    );
                    Err(self.place(error, pos))
                }
            },
        }
    }

    /// Builds the comparison of two rows. The first pair of fields that differ decides the result.
    pub(crate) fn compare_rows(
        &mut self,
        operator: Operator<'_>,
        left: Vec<Scalar>,
        right: Vec<Scalar>,
    ) -> Result<Scalar> {
        if left.len() != right.len() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "unequal number of entries in row expressions"));
        }
        if left.is_empty() {
            return Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, "cannot compare rows of zero length"));
        }
        let pairs: Vec<(Scalar, Scalar)> = left.into_iter().zip(right).collect();
        let symbol = operator.symbol;
        match symbol {
            "=" | "<>" => {
                let mut terms = Vec::with_capacity(pairs.len());
                for (left, right) in pairs {
                    terms.push(self.operator(operator, left, right)?);
                }
                Ok(if symbol == "=" { constant::and(terms) } else { constant::or(terms) })
            }
            "<" | "<=" | ">" | ">=" => {
                // (a, b) < (c, d)  is  a < c OR (a = c AND b < d)
                let strict = symbol.trim_end_matches('=').to_owned();
                let mut result: Option<Scalar> = None;
                let last = pairs.len() - 1;
                for (position, (left, right)) in pairs.into_iter().enumerate().rev() {
                    let own = if position == last { symbol } else { strict.as_str() };
                    let mut shared = SharedOperands::default();
                    let left = self.share(left, &mut shared);
                    let right = self.share(right, &mut shared);
                    let before = self.operator(Operator { symbol: own, ..operator }, left.clone(), right.clone())?;
                    result = Some(shared.before(match result {
                        None => before,
                        Some(rest) => {
                            let equal = self.operator(Operator { symbol: "=", ..operator }, left, right)?;
                            constant::or(vec![before, constant::and(vec![equal, rest])])
                        }
                    }));
                }
                Ok(result.unwrap_or_else(|| Scalar::Literal { value: Datum::Null, data_type: DataType::BOOL }))
            }
            _ => Err(SqlError::new(
                SqlState::UNDEFINED_FUNCTION,
                format!("operator does not exist: record {symbol} record"),
            )),
        }
    }
}

fn answer(kind: SubqueryKind, query: Query, data_type: DataType) -> Scalar {
    let output = query.output.iter().map(|output| output.id).collect();
    Scalar::Subquery(Box::new(Subquery { kind, query: query.rel, output, data_type, is_subplan: false }))
}
