//! UNION, INTERSECT, EXCEPT.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_syntax::ast::{self, Pos, QueryBody, SetOperator};
use alluvium_types::DataType;
use alluvium_types::cast::CastContext;

use crate::binder::names::Scope;
use crate::binder::{Binder, Output, Query};
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::SetOperation;

impl Binder<'_> {
    pub(crate) fn set_operation(
        &mut self,
        query: &ast::Query,
        parent: Option<&Scope<'_>>,
        settle: bool,
    ) -> Result<Query> {
        // `a UNION b UNION c …` leans to the left; walked in a loop.
        let mut spine = Vec::new();
        let mut rest = query;
        while let QueryBody::SetOperation { op, all, left, right } = &rest.body
            && (spine.is_empty() || rest.is_bare())
        {
            spine.push((*op, *all, right));
            rest = left;
        }
        let mut query = self.query(rest, parent, false)?;
        while let Some((op, all, right)) = spine.pop() {
            let branch = self.query(right, parent, false)?;
            let last = spine.is_empty();
            let place = |at: usize| item_position(right, at);
            query = self.combine(query, op, all, branch, settle || !last, &place)?;
        }
        Ok(query)
    }

    fn combine(
        &mut self,
        left: Query,
        op: SetOperator,
        all: bool,
        right: Query,
        settle: bool,
        right_item: &dyn Fn(usize) -> Pos,
    ) -> Result<Query> {
        let name = op.name();
        let operation = match op {
            SetOperator::Union => SetOperation::Union,
            SetOperator::Intersect => SetOperation::Intersect,
            SetOperator::Except => SetOperation::Except,
        };
        if left.output.len() != right.output.len() {
            let error = SqlError::new(
                SqlState::SYNTAX_ERROR,
                format!("each {name} query must have the same number of columns"),
            );
            return Err(self.place(error, right_item(0)));
        }
        let mut types = Vec::with_capacity(left.output.len());
        for (at, (a, b)) in left.output.iter().zip(&right.output).enumerate() {
            let pair = [self.columns.infos[a.id].data_type, self.columns.infos[b.id].data_type];
            let common = if pair.iter().all(|data_type| data_type.is_unknown()) && !settle {
                DataType::UNKNOWN
            } else if pair[0] == pair[1] && !pair[0].is_unknown() {
                pair[0]
            } else {
                self.common_type_of(&pair, name).map_err(|error| self.place(error, right_item(at)))?.bare()
            };
            if !(all && op == SetOperator::Union) {
                super::order::require_equality(common, &self.context.eval)?;
            }
            types.push(common);
        }
        let mut output = Vec::with_capacity(types.len());
        let mut columns = Vec::with_capacity(types.len());
        for (column, data_type) in left.output.iter().zip(&types) {
            let id = self.columns.add(*data_type, &column.name);
            columns.push(id);
            output.push(Output { name: column.name.clone(), id });
        }
        let (left, left_columns) = self.convert_output(left, &types, name)?;
        let (right, right_columns) = self.convert_output(right, &types, name)?;
        let rel = Rel::SetOp {
            operation,
            all,
            left: Box::new(left),
            left_columns,
            right: Box::new(right),
            right_columns,
            columns,
        };
        Ok(Query { rel, output })
    }

    /// Brings a query's output to the types given.
    pub(crate) fn convert_output(
        &mut self,
        query: Query,
        types: &[DataType],
        clause: &str,
    ) -> Result<(Rel, Vec<ColumnId>)> {
        let Query { mut rel, output } = query;
        let mut columns = Vec::with_capacity(types.len());
        let mut converted: Vec<(ColumnId, Scalar)> = Vec::new();
        for (column, to) in output.iter().zip(types) {
            let from = self.columns.infos[column.id].data_type;
            if !from.needs_conversion_to(*to) || to.is_unknown() {
                columns.push(column.id);
                continue;
            }
            let scalar = match self.open_definition(&mut rel, column.id, *to)? {
                Some(()) => {
                    columns.push(column.id);
                    continue;
                }
                None => self.coerce_common(self.columns.scalar(column.id), *to, clause)?,
            };
            let id = self.columns.add(*to, &column.name);
            converted.push((id, scalar));
            columns.push(id);
        }
        Ok((rel.mapped(converted), columns))
    }

    /// Gives a type to a column whose type is still unknown, by coercing its definition in the select list or in
    /// VALUES.
    pub(crate) fn open_definition(&mut self, rel: &mut Rel, id: ColumnId, to: DataType) -> Result<Option<()>> {
        if !self.columns.infos[id].data_type.is_unknown() {
            return Ok(None);
        }
        // The fields of an interval decide how its text is read. The caller applies every other modifier.
        let (to, context) = match to.bare() {
            DataType::INTERVAL => (to, CastContext::Assignment),
            _ if to.has_domain() => (to, CastContext::Implicit),
            bare => (bare, CastContext::Implicit),
        };
        let found = match rel {
            Rel::Map { input, exprs } => match exprs.iter_mut().find(|(column, _)| *column == id) {
                Some((_, scalar)) => {
                    let open = std::mem::replace(scalar, Scalar::bool(true));
                    *scalar = self.coerce(open, to, context)?;
                    Some(())
                }
                None => self.open_definition(input, id, to)?,
            },
            Rel::Values { rows, columns } => match columns.iter().position(|column| *column == id) {
                Some(position) => {
                    for row in rows {
                        let open = std::mem::replace(&mut row[position], Scalar::bool(true));
                        row[position] = self.coerce(open, to, context)?;
                    }
                    Some(())
                }
                None => None,
            },
            Rel::SetOp { left, left_columns, right, right_columns, columns, .. } => {
                match columns.iter().position(|column| *column == id) {
                    Some(position) => {
                        self.open_definition(left, left_columns[position], to)?;
                        self.open_definition(right, right_columns[position], to)?;
                        Some(())
                    }
                    None => None,
                }
            }
            Rel::Filter { input, .. }
            | Rel::Sort { input, .. }
            | Rel::Limit { input, .. }
            | Rel::Distinct { input, .. }
            | Rel::With { input, .. } => self.open_definition(input, id, to)?,
            _ => None,
        };
        if found.is_some() {
            self.columns.infos[id].data_type = to.bare();
        }
        Ok(found)
    }
}

/// Returns the source position of item `at` of a query's select list.
fn item_position(query: &ast::Query, at: usize) -> Pos {
    let item = match &query.body {
        QueryBody::Select(select) => select.targets.get(at).map(|target| &target.expr),
        QueryBody::Values(rows) => rows.first().and_then(|row| row.get(at)),
        QueryBody::SetOperation { left, .. } => return item_position(left, at),
    };
    item.map_or(Pos::NONE, ast::Expr::start)
}
