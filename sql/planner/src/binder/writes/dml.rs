//! UPDATE and DELETE, and SET lists.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::relations::updatable::Write;
use alluvium_catalog::{PolicyCommand, Privilege, Table};
use alluvium_syntax::ast::{self, Assignment, ColumnTarget, Expr, ExprKind, FromItem};
use alluvium_types::Datum;

use super::returning::{Change, Returned, ReturningTarget};
use super::write_target::{Seen, WriteTarget};
use crate::binder::expressions::operand::SharedOperands;
use crate::binder::names::{Clause, Level, Namespace, Scope};
use crate::binder::queries::value_list::{Value, ValueList};
use crate::binder::row_security::restrict;
use crate::binder::{Binder, Query};
use crate::logical::rel::{Delete, Rel, Scan, Update};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{JoinKind, PolicyCheck, Recheck};

/// The target of UPDATE or DELETE.
struct Writing {
    target: WriteTarget,
    scan: Scan,
    input: Rel,
    seen: Seen,
    namespace: Namespace,
    opened: ColumnId,
}

impl Binder<'_> {
    pub(crate) fn update(&mut self, update: &ast::Update, parent: Option<&Scope<'_>>) -> Result<Query> {
        let Writing { target, scan, mut input, seen, namespace, opened } =
            self.writing(&update.target, &update.from, Write::Update, parent)?;
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Update };
        // Postgres' order, which decides the types of parameters and the error among several.
        let conditions = match &update.filter {
            Some(condition) => self.conjuncts(condition, &scope.in_clause(Clause::Where), "WHERE")?,
            None => Vec::new(),
        };
        let returning_target = ReturningTarget { item: 0, scan: &scan, change: Change::Update };
        let Returned { returning, old_first, output } =
            self.returning(&update.returning, returning_target, &namespace, parent)?;
        let assignments = self.assignments(&update.assignments, &target, &scan, &scope)?;
        let assigned: Vec<usize> = assignments.iter().map(|(position, _)| *position).collect();
        self.write_columns(&target, opened, Write::Update, &assigned);
        let mut checks = self.checks(&scan)?;
        if let Some(subject) = self.subject(&scan, target.view_owner())? {
            restrict(&mut input, scan.first, &self.target_filter(&scan, subject, PolicyCommand::Update)?);
            checks.extend(self.policy_checks(&scan, subject, PolicyCheck::Updated, self.reads_row(&scan))?);
        }
        let recheck = Recheck::default();
        checks.extend(seen.checks);
        let input = input.filtered(conditions);
        let update = Update { target: scan, input, recheck, assignments, checks, returning, old_first };
        Ok(Query { rel: Rel::Update(Box::new(update)), output })
    }

    pub(crate) fn delete(&mut self, delete: &ast::Delete, parent: Option<&Scope<'_>>) -> Result<Query> {
        let Writing { target, scan, mut input, namespace, opened, .. } =
            self.writing(&delete.target, &delete.using, Write::Delete, parent)?;
        self.write_columns(&target, opened, Write::Delete, &[]);
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Where };
        let conditions = match &delete.filter {
            Some(condition) => self.conjuncts(condition, &scope, "WHERE")?,
            None => Vec::new(),
        };
        let returning_target = ReturningTarget { item: 0, scan: &scan, change: Change::Delete };
        let Returned { returning, output, .. } =
            self.returning(&delete.returning, returning_target, &namespace, parent)?;
        if let Some(subject) = self.subject(&scan, target.view_owner())? {
            restrict(&mut input, scan.first, &self.target_filter(&scan, subject, PolicyCommand::Delete)?);
        }
        let recheck = Recheck::default();
        let input = input.filtered(conditions);
        let delete = Delete { target: scan, input, recheck, returning };
        Ok(Query { rel: Rel::Delete(Box::new(delete)), output })
    }

    /// The target of UPDATE or DELETE, joined with its FROM or USING list.
    fn writing(
        &mut self,
        ast::WriteTarget { relation, alias, .. }: &ast::WriteTarget,
        others: &[FromItem],
        write: Write,
        parent: Option<&Scope<'_>>,
    ) -> Result<Writing> {
        let target = self.find_target(relation, write)?;
        let visible = alias.as_ref().map_or_else(|| target.name().to_owned(), |alias| alias.name.clone());
        let first = self.columns.add_table(&target.table, &visible);
        let scan =
            Scan { table: target.table.clone(), first, alias: visible.clone(), inherit: target.inherit, sample: None };
        let mut seen = self.seen(&target, &scan, &visible, alias.is_some())?;
        self.record_target(relation.name.pos, target.oid(), &mut seen.item)?;
        let privilege = if write == Write::Delete { Privilege::Delete } else { Privilege::Update };
        let opened = self.open_target(&target, &seen, &scan, &[privilege]);
        let mut namespace = Namespace { items: vec![seen.item.clone()], merged: None };
        let mut input = seen.rows(&scan);
        self.expand_target_view(&mut input, &scan, Datum::Null)?;
        if !others.is_empty() {
            let (rel, names) = self.from(others, parent)?;
            namespace.join(names)?;
            input = Rel::Join { kind: JoinKind::Inner, left: Box::new(input), right: Box::new(rel), on: Vec::new() };
        }
        Ok(Writing { target, scan, input, seen, namespace, opened })
    }

    /// Binds a SET list.
    pub(crate) fn assignments(
        &mut self,
        list: &[Assignment],
        target: &WriteTarget,
        row: &Scan,
        scope: &Scope<'_>,
    ) -> Result<Vec<(usize, Scalar)>> {
        let mut assignments: Vec<(usize, Scalar)> = Vec::with_capacity(list.len());
        for assignment in list {
            let (columns, values) = match assignment {
                Assignment::Single(column, value) => (std::slice::from_ref(column), ValueList::single(value)),
                Assignment::Multiple(columns, value) => match &value.kind {
                    ExprKind::Row { fields, .. }
                        if let values = self.value_list(fields, scope)?
                            && values.width == columns.len() =>
                    {
                        (columns.as_slice(), values)
                    }
                    _ => {
                        self.assign_subquery(columns, value, target, scope, &mut assignments)?;
                        continue;
                    }
                },
            };
            for (column, value) in columns.iter().zip(values) {
                let position = self.written_column(column, target)?;
                if column.steps.is_empty() {
                    let value = if value.is_default() && target.is_view_without_default(&column.column.name) {
                        // Unlike INSERT, an UPDATE of a view does not fall back to the defaults of the relations below it.
                        self.require_assignable(&target.table, position, value.start())?;
                        self.default_or_null(None, &target.table, position)?
                    } else {
                        self.assigned_value(value, &target.table, position, scope)?
                    };
                    push_assignment(&mut assignments, position, value, &target.table)?;
                    continue;
                }
                if value.is_default() {
                    return Err(self.place(super::part::default_for_part(&column.steps), column.column.pos));
                }
                self.require_assignable(&target.table, position, value.start())?;
                // Further parts of a column are set in what the first has made of it.
                let current = match assignments.iter().position(|(present, _)| *present == position) {
                    Some(before) => assignments.remove(before).1,
                    None => self.columns.scalar(row.first + position),
                };
                let value = self.listed_value(value, scope)?;
                let whole = self.assign_part(&column.column.name, current, &column.steps, value, scope);
                assignments.push((position, whole.map_err(|error| self.place(error, column.column.pos))?));
            }
        }
        Ok(assignments)
    }

    /// The position of a column that is written.
    pub(crate) fn written_column(&self, written: &ColumnTarget, target: &WriteTarget) -> Result<usize> {
        let ast::Ident { name, pos, .. } = &written.column;
        target.column(name).ok_or_else(|| self.place(target.no_column(name), *pos))?
    }

    fn assigned_value(
        &mut self,
        value: Value<'_>,
        table: &Table,
        position: usize,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let pos = value.start();
        // A generated or identity column has a default only where a view gives it one, and that is a value like any other.
        if !value.is_default() || table.columns[position].default.is_some() {
            self.require_assignable(table, position, pos)?;
        }
        if value.is_default() {
            return self.default_value(table, position);
        }
        let scalar = self.listed_value(value, scope)?;
        self.assign(scalar, table, position).map_err(|error| self.place(error, pos))
    }

    /// Fails with 428C9 for a column that is GENERATED ALWAYS. `pos` is the position of the assigned value.
    fn require_assignable(&self, table: &Table, position: usize, pos: ast::Pos) -> Result<()> {
        let column = &table.columns[position];
        let refusal = |what: &str| {
            let message = format!("column \"{}\" can only be updated to DEFAULT", column.name);
            let detail = format!("Column \"{}\" is {what}.", column.name);
            SqlError::new(SqlState::GENERATED_ALWAYS, message).with_detail(detail)
        };
        if column.generated.is_some() {
            return Err(refusal("a generated column"));
        }
        if column.identity.is_some_and(|identity| identity.always) && !self.context.eval.caller()?.is_applying_change()
        {
            return Err(self.place(refusal("an identity column defined as GENERATED ALWAYS"), pos));
        }
        Ok(())
    }

    /// Binds `(a, b) = (SELECT …)`. Also raises the errors for a source that is neither a subquery nor a row of the
    /// right width.
    fn assign_subquery(
        &mut self,
        columns: &[ColumnTarget],
        value: &Expr,
        target: &WriteTarget,
        scope: &Scope<'_>,
        assignments: &mut Vec<(usize, Scalar)>,
    ) -> Result<()> {
        let bound = match &value.kind {
            ExprKind::Subquery(query) => Some(self.query(query, Some(scope), true)?),
            ExprKind::Row { .. } => None,
            _ => {
                let message = "source for a multiple-column UPDATE item must be a sub-SELECT or ROW() expression";
                return Err(self.place(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message), value.start()));
            }
        };
        let Some(bound) = bound.filter(|bound| bound.output.len() == columns.len()) else {
            let error = SqlError::new(SqlState::SYNTAX_ERROR, "number of columns does not match number of values");
            return Err(self.place(error, value.start()));
        };
        let mut shared = SharedOperands::default();
        for (column, value) in columns.iter().zip(self.single_row(bound, &mut shared)) {
            let position = self.written_column(column, target)?;
            self.require_assignable(&target.table, position, column.column.pos)?;
            if !column.steps.is_empty() {
                return Err(SqlError::unsupported("assigning a subquery's column to a part of a column"));
            }
            // Assignments are evaluated in order: the first one runs a volatile subquery for all.
            let value = self.assign(std::mem::take(&mut shared).before(value), &target.table, position)?;
            push_assignment(assignments, position, value, &target.table)?;
        }
        Ok(())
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
