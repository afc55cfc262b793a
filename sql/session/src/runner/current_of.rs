//! UPDATE and DELETE … WHERE CURRENT OF a cursor: its row is found again by its primary key, which the cursor reads along.
//! The transaction knows the new key of a row whose key has changed since. A table without a primary key is searched for the
//! range of `ctid` that holds all versions of the row. So is a table with partitions or children, whose members have keys of their own.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{CursorMark, RowLockMode};
use alluvium_catalog::{Catalog, Privilege, Relation, Table};
use alluvium_executor::table::{TableAccess, key_of_tid};
use alluvium_planner::binder::CURSOR_LOCATOR;
use alluvium_syntax::ast::{
    ColumnRef, Dml, Expr, ExprKind, FromItem, Ident, Literal, OperatorName, ParsedStatement, QualifiedName, Query,
    QueryBody, Target,
};
use alluvium_types::{DataType, Datum, Row, tid_of_row, tid_with_revision};

use super::Runner;
use crate::plans::kinds::with_filter;
use crate::plans::nested_statement::{CursorTable, LOCATOR, Parameters};
use crate::plans::prepared::Prepared;

/// The positions of the primary key's columns; none if the table has no primary key.
fn key_of(table: &Table) -> &[usize] {
    table.primary_key.as_ref().map_or(&[], |primary| &primary.columns)
}

/// Returns the key columns that a cursor reads to identify a row. The result is empty if the cursor reads the `LOCATOR`
/// columns instead.
fn cursor_key<'t>(catalog: &Catalog, table: &'t Table) -> &'t [usize] {
    if catalog.is_parent(table) { &[] } else { key_of(table) }
}

/// The names and types of the columns by which a row is found again.
fn identifying_columns<'t>(table: &'t Table, key: &[usize]) -> Vec<(&'t str, DataType)> {
    match key {
        [] => LOCATOR.to_vec(),
        key => key.iter().map(|at| (table.columns[*at].name.as_str(), table.columns[*at].data_type)).collect(),
    }
}

impl Runner {
    /// Adds the columns that identify a row to a cursor's query, if the query is a plain read of one table.
    pub(crate) fn with_key(&self, query: &Query) -> Option<(Box<Query>, CursorTable)> {
        let mut query = Box::new(query.clone());
        let QueryBody::Select(select) = &mut query.body else { return None };
        let [FromItem::Relation { relation, alias, .. }] = select.from.as_slice() else { return None };
        if query.with.is_some() || !select.group_by.is_empty() || select.distinct.is_some() || select.having.is_some() {
            return None;
        }
        let table = self.table_named(&relation.name).ok()?;
        let catalog = self.context.catalog().ok()?;
        let role = self.context.role();
        let key = cursor_key(&catalog, &table).to_vec();
        if !key.iter().all(|column| catalog.has_column_privilege(role, table.oid, *column, Privilege::Select)) {
            return None;
        }
        let alias = alias.as_ref().map_or(&table.name, |alias| &alias.name.name);
        let added = identifying_columns(&table, &key)
            .into_iter()
            .map(|(name, _)| Target { expr: qualified(alias, name), alias: None });
        select.targets.extend(added);
        Some((query, CursorTable { oid: table.oid, key, mark: CursorMark::default() }))
    }

    fn table_named(&self, name: &QualifiedName) -> Result<Arc<Table>> {
        match self.context.catalog()?.written_relation(name, &self.context.search_path())? {
            Relation::Table(table) => Ok(table),
            other => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", other.name()))),
        }
    }

    /// Plans an UPDATE or DELETE of the row that a cursor is on. `cursor` may be a variable that holds the cursor's name.
    pub(crate) fn prepare_current_of(
        &self,
        cursor: &str,
        dml: &Dml,
        parsed: &ParsedStatement,
        parameters: Parameters<'_>,
    ) -> Result<Prepared> {
        let variable = parameters.variables.and_then(|variables| variables.parameter_named(cursor));
        let cursor = match variable.filter(|at| parameters.types[*at] == DataType::REFCURSOR) {
            None => cursor,
            Some(at) if let Datum::Text(name) = &parameters.values[at] => &**name,
            Some(at) => {
                let message = format!("no value found for parameter {}", at + 1);
                return Err(SqlError::new(SqlState::UNDEFINED_OBJECT, message));
            }
        };
        let (target, mode) = match dml {
            Dml::Update(update) => (&update.target, RowLockMode::NoKeyUpdate),
            Dml::Delete(delete) => (&delete.target, RowLockMode::Exclusive),
            _ => return Err(SqlError::internal("only an UPDATE or DELETE has a current row")),
        };
        let table = self.table_named(&target.relation.name)?;
        let alias = target.alias.as_ref().map_or_else(|| table.name.clone(), |alias| alias.name.clone());
        let (values, scanned) = self.current_key(cursor, &table)?;
        let condition =
            self.key_condition(&alias, identifying_columns(&table, &scanned.key).into_iter().zip(&values))?;
        let mut prepared = self.prepare_with(parsed.part(with_filter(dml, Some(condition))), parameters)?;
        // Privileges and table locks come before the lock of the row.
        self.locked_plan(&prepared, parameters.values)?;
        let condition = match scanned.key.is_empty() {
            true => self.condition_in_member(&table, &alias, &scanned, &values, mode)?,
            false => self.condition_after_move(&table, &alias, &scanned, values, mode)?,
        };
        if condition.is_some() {
            prepared = self.prepare_with(parsed.part(with_filter(dml, condition)), parameters)?;
        }
        Ok(prepared)
    }

    /// Returns the WHERE condition that finds the cursor's row after its primary key has changed from `values`. Returns
    /// `None` if the key is unchanged.
    fn condition_after_move(
        &self,
        table: &Arc<Table>,
        alias: &str,
        scanned: &CursorTable,
        values: Vec<Datum>,
        mode: RowLockMode,
    ) -> Result<Option<Expr>> {
        let mut row = vec![Datum::Null; table.columns.len()];
        let mut key = Vec::new();
        for (column, value) in scanned.key.iter().zip(values) {
            row[*column] = value;
        }
        TableAccess::new(table, &self.context.eval_context()).primary_key(&row, &mut key)?;
        self.context.note_work(false, true);
        let present = self.transaction.find_cursor_row(table.tree, &key, scanned.mark, mode)?;
        if present.as_deref() == Some(&key[..]) {
            return Ok(None);
        }
        let values = self.key_values(table, present.as_deref())?;
        self.key_condition(alias, identifying_columns(table, &scanned.key).into_iter().zip(&values)).map(Some)
    }

    /// Returns the WHERE condition that finds the cursor's row from its locator (stored key and version). Returns
    /// `None` if the row's table has no primary key, so that the locator is still valid.
    fn condition_in_member(
        &self,
        target: &Table,
        alias: &str,
        scanned: &CursorTable,
        locator: &[Datum],
        mode: RowLockMode,
    ) -> Result<Option<Expr>> {
        let catalog = self.context.catalog()?;
        let [Datum::Bytea(tid), Datum::Oid(oid)] = locator else { return Ok(None) };
        let Some(Relation::Table(member)) = catalog.relation_by_oid(*oid) else { return Ok(None) };
        let is_in_target = *oid == target.oid || catalog.ancestors(*oid).iter().any(|found| found.oid == target.oid);
        let Some(key) = key_of_tid(&member, tid).filter(|_| is_in_target && member.primary_key.is_some()) else {
            return Ok(None);
        };
        self.context.note_work(false, true);
        let Some(present) = self.transaction.find_cursor_row(member.tree, &key, scanned.mark, mode)? else {
            return Ok(Some(Literal::Boolean(false).into()));
        };
        let locator = [Datum::Bytea(tid_of_row(&present, member.tid_scheme(), 0)), Datum::Oid(*oid)];
        // The key's columns add nothing to the condition, but spare a scan.
        let may_read = |name: &str| {
            let allows =
                |column| catalog.has_column_privilege(self.context.role(), target.oid, column, Privilege::Select);
            target.column(name).is_some_and(allows)
        };
        let values = self.key_values(&member, Some(&present[..]))?;
        let by_key = identifying_columns(&member, key_of(&member)).into_iter().zip(&values);
        let by_key = by_key.filter(|((name, _), _)| may_read(name));
        self.key_condition(alias, by_key.chain(LOCATOR.into_iter().zip(&locator))).map(Some)
    }

    /// The values of the primary key of the row at a stored key; none without a row.
    fn key_values(&self, table: &Arc<Table>, key: Option<&[u8]>) -> Result<Row> {
        let mut values = Row::new();
        let statement = self.transaction.begin_query()?;
        if let Some(key) = key
            && let Some(stored) = statement.get(table.tree, key)?
        {
            let access = TableAccess::new(table, &self.context.eval_context());
            access.codec().decode(&stored, key_of(table), &statement, &mut values)?;
        }
        Ok(values)
    }

    /// Builds the condition that the columns which identify the cursor's row have these values; FALSE without values.
    fn key_condition<'v>(
        &self,
        alias: &str,
        values: impl Iterator<Item = ((&'v str, DataType), &'v Datum)>,
    ) -> Result<Expr> {
        let eval = self.context.eval_context();
        let mut terms = Vec::new();
        for ((name, data_type), value) in values {
            let comparison = |operator: &str, value: &Datum| -> Result<Expr> {
                let text = alluvium_types::text::to_string(value, data_type, &eval)?;
                Ok(Expr::from(ExprKind::Binary {
                    left: Box::new(qualified(alias, name)),
                    op: OperatorName(QualifiedName::new(Some("pg_catalog"), operator)),
                    right: Box::new(Literal::String(text).into()),
                }))
            };
            match value {
                Datum::Bytea(tid) if name == CURSOR_LOCATOR[0] => {
                    terms.push(comparison(">=", &Datum::Bytea(tid_with_revision(tid, 0)))?);
                    terms.push(comparison("<=", &Datum::Bytea(tid_with_revision(tid, u32::MAX)))?);
                }
                _ => terms.push(comparison("=", value)?),
            }
        }
        if terms.len() > 1 {
            return Ok(ExprKind::And(terms).into());
        }
        Ok(terms.pop().unwrap_or_else(|| Literal::Boolean(false).into()))
    }

    /// The key of the row that a cursor over a table is on.
    fn current_key(&self, cursor: &str, table: &Table) -> Result<(Vec<Datum>, CursorTable)> {
        let open = self.context.connection.portals.require_cursor(cursor)?;
        let wrong = |message: String| SqlError::new(SqlState::INVALID_CURSOR_STATE, message);
        if open.is_held() {
            return Err(wrong(format!("cursor \"{cursor}\" is held from a previous transaction")));
        }
        let scanned = open.table.as_ref();
        let catalog = self.context.catalog()?;
        let covers = |scanned: &&CursorTable| match scanned.oid == table.oid {
            true => scanned.key == cursor_key(&catalog, table),
            false => {
                scanned.key.is_empty() && catalog.ancestors(table.oid).iter().any(|found| found.oid == scanned.oid)
            }
        };
        let Some(scanned) = scanned.filter(covers) else {
            let name = &table.name;
            return Err(wrong(format!("cursor \"{cursor}\" is not a simply updatable scan of table \"{name}\"")));
        };
        let found = open.rows.try_lock().and_then(|rows| rows.key()).map(|key| (key, scanned.clone()));
        found.ok_or_else(|| wrong(format!("cursor \"{cursor}\" is not positioned on a row")))
    }
}

fn qualified(table: &str, column: &str) -> Expr {
    ExprKind::Column(ColumnRef { parts: vec![Ident::new(table), Ident::new(column)], star: false }).into()
}
