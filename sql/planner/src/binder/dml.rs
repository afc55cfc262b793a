//! UPDATE and DELETE, RETURNING and SET lists.

use sqlparser::ast::{
    self, AccessExpr, AssignmentTarget, BinaryOperator, Expr, FromTable, ObjectName, SelectItem, Spanned, TableFactor,
    TableWithJoins, UpdateTableFromKind,
};

use super::insert::is_default;
use super::logical::{Delete, Rel, Scan, Update};
use super::names::{Clause, Level, Namespace, Scope, fold, split_name};
use super::operand::SharedOperands;
use super::scalar::{ColumnId, Scalar};
use super::write_target::{Seen, Write, WriteTarget};
use super::{Binder, Output, Query};
use crate::catalog::{Privilege, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::plan::JoinKind;

type Returning = Option<Vec<(ColumnId, Scalar)>>;

/// What UPDATE or DELETE works on.
struct Writing {
    target: WriteTarget,
    scan: Scan,
    input: Rel,
    seen: Seen,
    namespace: Namespace,
    opened: ColumnId,
}

impl Binder<'_> {
    pub(super) fn update(&mut self, update: &ast::Update, parent: Option<&Scope<'_>>) -> Result<Query> {
        if !update.order_by.is_empty() || update.limit.is_some() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "UPDATE takes neither ORDER BY nor LIMIT"));
        }
        let others: &[TableWithJoins] = match &update.from {
            Some(UpdateTableFromKind::AfterSet(from)) => from,
            Some(UpdateTableFromKind::BeforeSet(_)) => {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, "FROM stands after SET"));
            }
            None => &[],
        };
        let Writing { target, scan, input, seen, namespace, opened } =
            self.writing(&update.table, others, Write::Update, parent)?;
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Update };
        // Postgres' order, which decides the types of parameters and the error among several.
        let conditions = match &update.selection {
            Some(condition) => self.conjuncts(condition, &scope.in_clause(Clause::Where), "WHERE")?,
            None => Vec::new(),
        };
        let recheck = seen.recheck(&conditions);
        let (returning, output) = self.returning(update.returning.as_deref(), &namespace, parent)?;
        let assignments = self.assignments(&update.assignments, &target, &scan, &scope)?;
        let assigned: Vec<usize> = assignments.iter().map(|(position, _)| *position).collect();
        self.write_columns(&target, opened, Write::Update, &assigned);
        let mut checks = self.checks(&scan)?;
        checks.extend(seen.checks);
        let input = input.filtered(conditions);
        let update = Update { target: scan, input, recheck, assignments, checks, returning };
        Ok(Query { rel: Rel::Update(Box::new(update)), output })
    }

    pub(super) fn delete(&mut self, delete: &ast::Delete, parent: Option<&Scope<'_>>) -> Result<Query> {
        if !delete.order_by.is_empty() || delete.limit.is_some() || !delete.tables.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "DELETE takes one table, no ORDER BY and no LIMIT"));
        }
        let (FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from)) = &delete.from;
        let [table] = from.as_slice() else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "DELETE takes one table"));
        };
        let using = delete.using.as_deref().unwrap_or(&[]);
        let Writing { target, scan, input, seen, namespace, opened } =
            self.writing(table, using, Write::Delete, parent)?;
        self.write_columns(&target, opened, Write::Delete, &[]);
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Where };
        let conditions = match &delete.selection {
            Some(condition) => self.conjuncts(condition, &scope, "WHERE")?,
            None => Vec::new(),
        };
        let recheck = seen.recheck(&conditions);
        let (returning, output) = self.returning(delete.returning.as_deref(), &namespace, parent)?;
        let input = input.filtered(conditions);
        let delete = Delete { target: scan, input, recheck, returning };
        Ok(Query { rel: Rel::Delete(Box::new(delete)), output })
    }

    /// The target of UPDATE or DELETE, joined with its FROM or USING list.
    fn writing(
        &mut self,
        table: &TableWithJoins,
        others: &[TableWithJoins],
        write: Write,
        parent: Option<&Scope<'_>>,
    ) -> Result<Writing> {
        let TableFactor::Table { name, alias, args: None, .. } = &table.relation else {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "cannot change this kind of target"));
        };
        if !table.joins.is_empty() {
            return Err(SqlError::new(SqlState::SYNTAX_ERROR, "cannot change a join"));
        }
        let target = self.find_target(name, write)?;
        let visible = alias.as_ref().map_or_else(|| target.name().to_owned(), |alias| fold(&alias.name));
        let first = self.columns.add_table(&target.table, &visible);
        let scan = Scan { table: target.table.clone(), first, alias: visible.clone() };
        let seen = self.seen(&target, &scan, &visible, alias.is_some())?;
        let privilege = if write == Write::Delete { Privilege::Delete } else { Privilege::Update };
        let opened = self.open_target(&target, &seen, &scan, &[privilege]);
        let mut namespace = Namespace { items: vec![seen.item.clone()], merged: None };
        let mut input = seen.rows(&scan);
        if !others.is_empty() {
            let (rel, names) = self.from(others, parent)?;
            namespace.join(names)?;
            input = Rel::Join { kind: JoinKind::Inner, left: Box::new(input), right: Box::new(rel), on: Vec::new() };
        }
        Ok(Writing { target, scan, input, seen, namespace, opened })
    }

    /// SET lists.
    pub(super) fn assignments(
        &mut self,
        list: &[ast::Assignment],
        target: &WriteTarget,
        row: &Scan,
        scope: &Scope<'_>,
    ) -> Result<Vec<(usize, Scalar)>> {
        let table = &*target.table;
        let mut assignments: Vec<(usize, Scalar)> = Vec::with_capacity(list.len());
        for assignment in list {
            match &assignment.target {
                AssignmentTarget::ColumnName(name) if let Some((chain, value)) = part_assigned(&assignment.value) => {
                    let position = self.assigned_column(name, target)?;
                    // Further parts of a column are set in what the first has made of it.
                    let before = assignments.iter().position(|(present, _)| *present == position);
                    let current = match before {
                        Some(before) => assignments.remove(before).1,
                        None => self.columns.scalar(row.first + position),
                    };
                    let value = self.expr(value, scope)?;
                    let value = self.assign_part(current, chain, value, scope)?;
                    assignments.push((position, value));
                }
                AssignmentTarget::ColumnName(name) => {
                    let position = self.assigned_column(name, target)?;
                    let value = self.assigned_value(&assignment.value, table, position, scope)?;
                    push_assignment(&mut assignments, position, value, table)?;
                }
                AssignmentTarget::Tuple(names) => {
                    let positions: Vec<usize> =
                        names.iter().map(|name| self.assigned_column(name, target)).collect::<Result<_>>()?;
                    self.assign_tuple(&positions, &assignment.value, table, scope, &mut assignments)?;
                }
            }
        }
        Ok(assignments)
    }

    fn assigned_column(&self, name: &ObjectName, target: &WriteTarget) -> Result<usize> {
        let column = self.written_name(name, target)?;
        target.column(&column).ok_or_else(|| self.place(target.no_column(&column), name.span()))?
    }

    /// The column that a target names. `a.b` is a field of the column `a`.
    pub(super) fn written_name(&self, name: &ObjectName, target: &WriteTarget) -> Result<String> {
        let (of, column) = split_name(name)?;
        let Some(of) = of else { return Ok(column) };
        let position = target.column(&of).ok_or_else(|| self.place(target.no_column(&of), name.span()))??;
        let data_type = target.table.columns[position].data_type.name();
        let message = format!(
            "cannot assign to field \"{column}\" of column \"{of}\" because its type {data_type} is not a composite type"
        );
        Err(self.place(SqlError::new(SqlState::DATATYPE_MISMATCH, message), name.span()))
    }

    fn assigned_value(&mut self, expr: &Expr, table: &Table, position: usize, scope: &Scope<'_>) -> Result<Scalar> {
        let column = &table.columns[position];
        if is_default(expr) {
            return self.default_value(table, position);
        }
        if column.generated.is_some() {
            let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
            return Err(SqlError::new(SqlState::GENERATED_ALWAYS, message)
                .with_detail(format!("Column \"{}\" is a generated column.", column.name)));
        }
        if column.identity.is_some_and(|identity| identity.always) {
            let error = SqlError::new(
                SqlState::GENERATED_ALWAYS,
                format!("column \"{}\" can only be updated to DEFAULT", column.name),
            )
            .with_detail(format!("Column \"{}\" is an identity column defined as GENERATED ALWAYS.", column.name));
            return Err(self.place(error, expr.span()));
        }
        let scalar = self.expr(expr, scope)?;
        self.assign(scalar, table, position).map_err(|error| self.place(error, expr.span()))
    }

    fn assign_tuple(
        &mut self,
        positions: &[usize],
        value: &Expr,
        table: &Table,
        scope: &Scope<'_>,
        assignments: &mut Vec<(usize, Scalar)>,
    ) -> Result<()> {
        let mismatch = |binder: &Self| {
            let error = SqlError::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values");
            binder.place(error, value.span())
        };
        match value {
            Expr::Tuple(values) => {
                if values.len() != positions.len() {
                    return Err(mismatch(self));
                }
                for (position, value) in positions.iter().zip(values) {
                    let value = self.assigned_value(value, table, *position, scope)?;
                    push_assignment(assignments, *position, value, table)?;
                }
            }
            Expr::Nested(inner) if positions.len() == 1 => {
                let value = self.assigned_value(inner, table, positions[0], scope)?;
                push_assignment(assignments, positions[0], value, table)?;
            }
            Expr::Subquery(query) => {
                let bound = self.query(query, Some(scope), true)?;
                if bound.output.len() != positions.len() {
                    return Err(mismatch(self));
                }
                let mut shared = SharedOperands::default();
                for (position, value) in positions.iter().zip(self.single_row(bound, &mut shared)) {
                    // Assignments are evaluated in order: the first one runs a volatile subquery for all.
                    let value = self.assign(std::mem::take(&mut shared).before(value), table, *position)?;
                    push_assignment(assignments, *position, value, table)?;
                }
            }
            _ => {
                return Err(SqlError::new(
                    SqlState::FEATURE_NOT_SUPPORTED,
                    "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression",
                ));
            }
        }
        Ok(())
    }

    /// RETURNING.
    pub(super) fn returning(
        &mut self,
        list: Option<&[SelectItem]>,
        namespace: &Namespace,
        parent: Option<&Scope<'_>>,
    ) -> Result<(Returning, Vec<Output>)> {
        let Some(list) = list else { return Ok((None, Vec::new())) };
        let level = Level::default();
        let scope = Scope { namespace, parent, level: &level, clause: Clause::Returning };
        let mut exprs = Vec::new();
        let mut output = Vec::new();
        for item in self.select_list(list, &scope)? {
            let scalar = self.settle(item.scalar)?;
            let origin = match &scalar {
                Scalar::Column { id, .. } => self.columns.infos[*id].origin,
                _ => None,
            };
            let id = self.columns.add(scalar.data_type(), &item.name);
            self.columns.infos[id].origin = origin;
            exprs.push((id, scalar));
            output.push(Output { name: item.name, id });
        }
        Ok((Some(exprs), output))
    }
}

/// The subscripts and the value of `a[1] := value`.
fn part_assigned(value: &Expr) -> Option<(&[AccessExpr], &Expr)> {
    match value {
        Expr::BinaryOp { left, op: BinaryOperator::Assignment, right } => match left.as_ref() {
            Expr::CompoundFieldAccess { access_chain, .. } => Some((access_chain, right)),
            _ => None,
        },
        _ => None,
    }
}

fn push_assignment(
    assignments: &mut Vec<(usize, Scalar)>,
    position: usize,
    value: Scalar,
    table: &Table,
) -> Result<()> {
    if assignments.iter().any(|(present, _)| *present == position) {
        return Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("multiple assignments to same column \"{}\"", table.columns[position].name),
        ));
    }
    assignments.push((position, value));
    Ok(())
}
