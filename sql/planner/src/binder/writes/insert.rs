//! INSERT.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::relations::updatable::Write;
use alluvium_catalog::{Identity, Privilege, Table};
use alluvium_syntax::ast::{self, ColumnTarget, Expr, ExprKind, Overriding, Pos, QueryBody, Step};
use alluvium_types::cast::CastContext as Context;
use alluvium_types::functions::{FunctionRef, IDENTITY_NEXT};
use alluvium_types::{DataType, Datum};

use super::returning::{Change, Returned, ReturningTarget};
use super::write_target::WriteTarget;
use crate::binder::names::{Clause, Item, ItemColumns, Level, Namespace, Scope};
use crate::binder::queries::value_list::Value;
use crate::binder::{Binder, Query};
use crate::logical::rel::{Insert, Rel, Scan};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::{PolicyCheck, RowCheck};

/// A column that INSERT gives a value for.
pub(crate) struct InsertColumn {
    pub name: String,
    /// The column's position in the table, or `None` if a view computes the column.
    pub position: Option<usize>,
    /// The subscripts and field names, if the value is for only a part of the column.
    pub part: Option<Vec<Step>>,
}

impl Binder<'_> {
    pub(crate) fn insert(&mut self, insert: &ast::Insert, parent: Option<&Scope<'_>>) -> Result<Query> {
        let target = self.find_target(&insert.target.relation, Write::Insert)?;
        let table = target.table.clone();
        let alias = insert.target.alias.as_ref().map_or_else(|| target.name().to_owned(), |alias| alias.name.clone());
        let row_first = self.columns.add_table(&table, &alias);
        let row = Scan {
            table: table.clone(),
            first: row_first,
            alias: alias.clone(),
            inherit: table.is_partitioned(),
            sample: None,
        };
        let excluded_first = self.columns.add_table(&table, "excluded");
        let mut seen = self.seen(&target, &row, &alias, insert.target.alias.is_some())?;
        self.record_target(insert.target.relation.name.pos, target.oid(), &mut seen.item)?;
        let opened = self.open_target(&target, &seen, &row, &[Privilege::Insert]);
        let columns = self.insert_columns(&insert.columns, &target)?;
        let overriding = insert.overriding;

        let mut given: Vec<Option<Scalar>> = vec![None; table.columns.len()];
        let input = match &insert.source {
            None => Rel::unit(),
            Some(source) => self.insert_source(insert, source, &target, &columns, overriding, parent, &mut given)?,
        };
        let values = self.with_defaults(&target, opened, given, overriding)?;
        let mut namespace = Namespace { items: vec![seen.item], merged: None };
        let mut checks = self.checks(&row)?;
        checks.extend(seen.checks);
        let on_conflict = match &insert.on_conflict {
            None => None,
            Some(clause) => Some(self.on_conflict(clause, &target, &row, &namespace, excluded_first, parent)?),
        };
        if !insert.returning.targets.is_empty() {
            namespace.items[0].xmax = Some(Box::new(self.inserted_xmax(&target.table, on_conflict.as_ref())?));
        }
        let updated =
            on_conflict.as_ref().filter(|conflict| conflict.update.is_some()).map(|conflict| conflict.updated);
        let returning_target = ReturningTarget { item: 0, scan: &row, change: Change::Insert(updated) };
        let Returned { returning, old_first, output } =
            self.returning(&insert.returning, returning_target, &namespace, parent)?;
        let selects = self.reads_row(&row) || self.reads_row(&Scan { first: excluded_first, ..row.clone() });
        if selects {
            seen.reads.into_iter().for_each(|access| self.accesses.add(access));
        }
        if let Some(subject) = self.subject(&row, target.view_owner())? {
            let updates = on_conflict.as_ref().is_some_and(|conflict| conflict.update.is_some());
            let kinds = [PolicyCheck::Inserted, PolicyCheck::Conflicting, PolicyCheck::Updated];
            for kind in &kinds[..if updates { 3 } else { 1 }] {
                checks.extend(self.policy_checks(&row, subject, *kind, selects)?);
            }
        }
        let insert =
            Insert { table, input, values, row_first, excluded_first, checks, on_conflict, returning, old_first };
        Ok(Query { rel: Rel::Insert(Box::new(insert)), output })
    }

    /// The values of a row for all columns of its table: those given, else their defaults. Only the given columns need the
    /// privilege to insert. `opened` is the result of `open_target`.
    pub(crate) fn with_defaults(
        &mut self,
        target: &WriteTarget,
        opened: ColumnId,
        given: Vec<Option<Scalar>>,
        overriding: Option<Overriding>,
    ) -> Result<Vec<Scalar>> {
        target.require_assignable_defaults()?;
        let written: Vec<usize> = (0..given.len()).filter(|position| given[*position].is_some()).collect();
        self.write_columns(target, opened, Write::Insert, &written);
        let value = |(position, given): (usize, Option<Scalar>)| match given {
            Some(scalar) => Ok(scalar),
            None => self.inserted_default(&target.table, position, overriding),
        };
        given.into_iter().enumerate().map(value).collect()
    }

    /// The columns that values are given for: those listed, or all.
    pub(crate) fn insert_columns(&self, listed: &[ColumnTarget], target: &WriteTarget) -> Result<Vec<InsertColumn>> {
        if listed.is_empty() {
            let column =
                |(name, position): (&str, Option<usize>)| InsertColumn { name: name.to_owned(), position, part: None };
            return Ok(target.columns().into_iter().map(column).collect());
        }
        let mut columns: Vec<InsertColumn> = Vec::with_capacity(listed.len());
        for written in listed {
            let place = |error| self.place(error, written.column.pos);
            let column = written.column.name.clone();
            let position = self.written_column(written, target)?;
            let part = (!written.steps.is_empty()).then(|| written.steps.clone());
            let again = |known: &InsertColumn| known.position == Some(position);
            // Several parts of a column may be given.
            if let Some(known) = columns.iter().find(|known| again(known) && (part.is_none() || known.part.is_none())) {
                let message = format!("column \"{column}\" specified more than once");
                return Err(place(match known.name == column {
                    true => SqlError::new(SqlState::DUPLICATE_COLUMN, message),
                    false => assigned_twice(&target.table, position),
                }));
            }
            columns.push(InsertColumn { name: column, position: Some(position), part });
        }
        Ok(columns)
    }

    #[allow(clippy::too_many_arguments)]
    fn insert_source(
        &mut self,
        insert: &ast::Insert,
        source: &ast::Query,
        target: &WriteTarget,
        columns: &[InsertColumn],
        overriding: Option<Overriding>,
        parent: Option<&Scope<'_>>,
        given: &mut [Option<Scalar>],
    ) -> Result<Rel> {
        let table = &*target.table;
        let explicit_list = !insert.columns.is_empty();
        let parts = columns.iter().any(|column| column.part.is_some());
        if let QueryBody::Values(rows) = &source.body {
            if !parts && source.is_bare() {
                return self.insert_values(rows, target, columns, &insert.columns, overriding, parent, given);
            }
            let rows = rows.iter().flat_map(|row| row.iter().zip(columns));
            if let Some((_, column)) = rows.into_iter().find(|(value, _)| is_default(value)) {
                return Err(match &column.part {
                    Some(part) => super::part::default_for_part(part),
                    None => SqlError::unsupported("DEFAULT together with an assignment to a subfield or array element"),
                });
            }
        }
        let query = self.query(source, parent, false)?;
        let width = query.output.len();
        self.check_width(width, columns, explicit_list, source.pos)?;
        let Query { mut rel, output } = query;
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent, level: &level, clause: Clause::Values };
        for (output, column) in output.iter().zip(columns) {
            let position = column.position.ok_or_else(|| target.not_a_column(&column.name))?;
            if let Some(identity) = overriding_identity(table, position, overriding)? {
                given[position] = Some(self.next_identity(identity, table, position)?);
                continue;
            }
            let whole = table.columns[position].data_type;
            let to = self.part_type(&column.name, whole, column.part.as_deref().unwrap_or_default())?;
            if self.columns.infos[output.id].data_type.is_unknown() {
                self.open_definition(&mut rel, output.id, to.beneath())?;
            }
            let read = self.columns.scalar(output.id);
            let value = match &column.part {
                None if given[position].is_some() => Err(assigned_twice(table, position)),
                None => self.assign(read, table, position),
                Some(part) => {
                    let current = given[position].take().unwrap_or_else(|| Scalar::null(whole));
                    self.assign_part(&column.name, current, part, read, &scope)
                }
            };
            given[position] = Some(value.map_err(|error| self.place(error, source.pos))?);
        }
        Ok(rel)
    }

    fn check_width(&self, width: usize, columns: &[InsertColumn], explicit_list: bool, pos: Pos) -> Result<()> {
        let message = if width > columns.len() {
            "INSERT has more expressions than target columns"
        } else if width < columns.len() && explicit_list {
            "INSERT has more target columns than expressions"
        } else {
            return Ok(());
        };
        Err(self.place(SqlError::new(SqlState::SYNTAX_ERROR, message), pos))
    }

    #[allow(clippy::too_many_arguments)]
    fn insert_values(
        &mut self,
        rows: &[Vec<Expr>],
        target: &WriteTarget,
        columns: &[InsertColumn],
        targets: &[ColumnTarget],
        overriding: Option<Overriding>,
        parent: Option<&Scope<'_>>,
        given: &mut [Option<Scalar>],
    ) -> Result<Rel> {
        let namespace = Namespace::default();
        let level = Level::default();
        let clause = if rows.len() == 1 { Clause::InsertedRow } else { Clause::Values };
        let scope = Scope { namespace: &namespace, parent, level: &level, clause };
        let table = &*target.table;
        let mut first = rows.first().map(|row| self.value_list(row, &scope)).transpose()?;
        let width = first.as_ref().map_or(0, |values| values.width);
        let positions =
            columns.iter().take(width).map(|column| column.position.ok_or_else(|| target.not_a_column(&column.name)));
        let positions: Vec<usize> = positions.collect::<Result<_>>()?;
        if let Some((_, twice)) =
            positions.iter().enumerate().find(|(at, position)| positions[..*at].contains(position))
        {
            return Err(assigned_twice(table, *twice));
        }
        let mut bound: Vec<Vec<Scalar>> = Vec::with_capacity(rows.len());
        for row in rows {
            let pos = row.first().map_or(Pos::NONE, Expr::start);
            let values = first.take().map_or_else(|| self.value_list(row, &scope), Ok)?;
            if values.width != width {
                let error = SqlError::new(SqlState::SYNTAX_ERROR, "VALUES lists must all be the same length");
                return Err(self.place(error, pos));
            }
            self.check_width(
                width,
                columns,
                !targets.is_empty(),
                match row.get(columns.len()) {
                    Some(extra) => extra.start(),
                    None => targets.get(width).map_or(pos, |target| target.column.pos),
                },
            )?;
            let mut fields = Vec::with_capacity(width);
            for (value, position) in values.zip(&positions) {
                fields.push(self.inserted_value(value, table, *position, overriding, &scope)?);
            }
            bound.push(fields);
        }
        if bound.len() == 1 {
            // The usual case: no row in between.
            for (scalar, position) in bound.remove(0).into_iter().zip(&positions) {
                given[*position] = Some(scalar);
            }
            return Ok(crate::binder::queries::select::with_sets(Rel::unit(), level.sets.take()));
        }
        let mut ids = Vec::with_capacity(width);
        for position in &positions {
            let column = &table.columns[*position];
            let id = self.columns.add(column.data_type, &column.name);
            ids.push(id);
            given[*position] = Some(self.columns.scalar(id));
        }
        Ok(Rel::Values { rows: bound, columns: ids })
    }

    /// A value that stands in VALUES for a column.
    pub(crate) fn inserted_value(
        &mut self,
        value: Value<'_>,
        table: &Table,
        position: usize,
        overriding: Option<Overriding>,
        scope: &Scope<'_>,
    ) -> Result<Scalar> {
        let pos = value.start();
        if value.is_default() {
            return self.inserted_default(table, position, overriding);
        }
        if let Some(identity) = overriding_identity(table, position, overriding)? {
            return self.next_identity(identity, table, position);
        }
        let scalar = self.listed_value(value, scope)?;
        self.assign(scalar, table, position).map_err(|error| self.place(error, pos))
    }

    /// Binds the default of a column of a new row. A generated or identity column has a default only where a view gives it
    /// one, and that default counts as a supplied value.
    fn inserted_default(&mut self, table: &Table, position: usize, overriding: Option<Overriding>) -> Result<Scalar> {
        if table.columns[position].default.is_some()
            && let Some(identity) = overriding_identity(table, position, overriding)?
        {
            return self.next_identity(identity, table, position);
        }
        self.default_value(table, position)
    }

    /// Binds the next value of an identity column.
    fn next_identity(&mut self, identity: Identity, table: &Table, position: usize) -> Result<Scalar> {
        let sequence = Scalar::Literal { value: Datum::Oid(identity.sequence), data_type: DataType::REGCLASS };
        let function = FunctionRef::builtin(&IDENTITY_NEXT);
        self.assign(Scalar::Call { function, args: vec![sequence], data_type: DataType::INT8 }, table, position)
    }

    /// Converts a value to a column's type with an assignment cast.
    pub(crate) fn assign(&mut self, scalar: Scalar, table: &Table, position: usize) -> Result<Scalar> {
        let column = &table.columns[position];
        let from = scalar.data_type();
        self.try_coerce(scalar, column.data_type, Context::Assignment)?.ok_or_else(|| {
            SqlError::new(
                SqlState::DATATYPE_MISMATCH,
                format!(
                    "column \"{}\" is of type {} but expression is of type {}",
                    column.name,
                    column.data_type.name(&self.context.eval),
                    from.name(&self.context.eval)
                ),
            )
            .with_hint("You will need to rewrite or cast the expression.")
            // postgres.js prepares the statement again.
            .with_routine("transformAssignedExpr")
        })
    }

    pub(crate) fn default_value(&mut self, table: &Table, position: usize) -> Result<Scalar> {
        let column = &table.columns[position];
        // A generated column is computed from the whole row before it is written.
        if column.dropped || column.generated.is_some() {
            return Ok(Scalar::null(column.data_type));
        }
        // An identity column has a default only where a view gives it one.
        if let Some(identity) = column.identity.filter(|_| column.default.is_none()) {
            return self.next_identity(identity, table, position);
        }
        self.default_or_null(column.default.clone(), table, position)
    }

    /// Binds `default` for a column. Without one, the value is the default of the column's domain, or NULL.
    pub(super) fn default_or_null(
        &mut self,
        default: Option<alluvium_catalog::stored::Definition>,
        table: &Table,
        position: usize,
    ) -> Result<Scalar> {
        let column = &table.columns[position];
        let default = match default {
            None if column.data_type.is_domain() => self.default_of_domain(column.data_type),
            default => default,
        };
        let Some(default) = default else {
            return match column.data_type.is_domain() {
                true => self.assign(Scalar::null(column.data_type.beneath()), table, position),
                false => Ok(Scalar::null(column.data_type)),
            };
        };
        let parsed = default.expression(None)?;
        let namespace = Namespace::default();
        let level = Level::default();
        let scope = Scope { namespace: &namespace, parent: None, level: &level, clause: Clause::Default };
        self.in_definition(&default, |binder| {
            let value = binder.expr(&parsed, &scope)?;
            binder.assign(value, table, position)
        })
    }

    fn default_of_domain(&self, data_type: DataType) -> Option<alluvium_catalog::stored::Definition> {
        alluvium_catalog::Catalog::of_types(&self.context.eval)?
            .custom_type(data_type.custom)?
            .domain()?
            .default
            .clone()
    }

    /// Binds the CHECK conditions of a table that the statement writes without naming it, such as a partition. Also
    /// returns the scan that represents the new row.
    pub(crate) fn member_checks(&mut self, table: &std::sync::Arc<Table>) -> Result<(Scan, Vec<(RowCheck, Scalar)>)> {
        let first = self.columns.add_table(table, &table.name);
        let row = Scan { table: table.clone(), first, alias: table.name.clone(), inherit: false, sample: None };
        let mut checks = self.checks(&row)?;
        checks.iter_mut().try_for_each(|(_, check)| self.apply_collations_in(check).map(drop))?;
        Ok((row, checks))
    }

    /// The table's CHECK conditions over a scan that stands for its new rows.
    pub(crate) fn checks(&mut self, row: &Scan) -> Result<Vec<(RowCheck, Scalar)>> {
        if !self.context.eval.caller()?.checks_constraints() {
            return Ok(Vec::new());
        }
        let mut checks = Vec::with_capacity(row.table.checks.len());
        let item = Item::new(row.table.name.clone(), None, ItemColumns::Table(row.clone()), Some(row.table.oid));
        // Only the row itself is in scope, whatever else the statement reads.
        let own = Namespace { items: vec![item], merged: None };
        for check in row.table.checks.iter().filter(|check| !check.not_enforced) {
            let parsed = check.expression.expression(Some(&row.table))?;
            let level = Level::default();
            let scope = Scope { namespace: &own, parent: None, level: &level, clause: Clause::Check };
            let reads = self.accesses.reads();
            let bound = self.in_definition(&check.expression, |binder| binder.condition(&parsed, &scope, "CHECK"));
            self.accesses.forget_reads(reads);
            checks.push((RowCheck::Constraint(check.name.clone()), bound?));
        }
        Ok(checks)
    }
}

/// Returns the identity whose next value replaces a value that INSERT supplies for a column. Fails with 428C9 if no value may
/// be supplied.
fn overriding_identity(table: &Table, position: usize, overriding: Option<Overriding>) -> Result<Option<Identity>> {
    let column = &table.columns[position];
    let refusal = |what: &str| {
        let message = format!("cannot insert a non-DEFAULT value into column \"{}\"", column.name);
        SqlError::new(SqlState::GENERATED_ALWAYS, message).with_detail(format!("Column \"{}\" is {what}.", column.name))
    };
    if column.generated.is_some() {
        return Err(refusal("a generated column"));
    }
    match (column.identity, overriding) {
        (Some(identity), Some(Overriding::User)) => Ok(Some(identity)),
        (Some(identity), None) if identity.always => {
            let error = refusal("an identity column defined as GENERATED ALWAYS");
            Err(error.with_hint("Use OVERRIDING SYSTEM VALUE to override."))
        }
        _ => Ok(None),
    }
}

/// Returns whether an expression is the keyword DEFAULT.
pub(crate) fn is_default(expr: &Expr) -> bool {
    matches!(expr.kind, ExprKind::Default)
}

/// Returns error 42601 for a table column that is assigned twice because a view exposes it more than once.
fn assigned_twice(table: &Table, position: usize) -> SqlError {
    let message = format!("multiple assignments to same column \"{}\"", table.columns[position].name);
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}
