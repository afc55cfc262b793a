//! UPDATE and DELETE … WHERE CURRENT OF a cursor: its row is found again by its primary key, which the cursor reads along.
//! The transaction knows the new key of a row whose key has changed since.

use std::sync::Arc;

use sqlparser::ast::{
    BinaryOperator, Expr, FromTable, GroupByExpr, Ident, ObjectName, Query, SelectItem, SetExpr, Statement,
    TableFactor, TableWithJoins, Value,
};

use super::Session;
use super::portal::State;
use super::prepared::{fold, oids};
use super::utility::Utility;
use crate::binder::split_name;
use crate::catalog::{Oid, Relation, Table};
use crate::error::{Result, SqlError, SqlState};
use crate::parser::ParsedStatement;
use crate::store::{CursorMark, RowLockMode, StatementOutcome};
use crate::table::TableAccess;
use crate::types::{DataType, Datum, Row};

/// The table whose rows a cursor gives.
#[derive(Clone)]
pub(super) struct CursorTable {
    pub oid: Oid,
    /// Positions of its key's columns; their values follow those that the cursor's query asks for.
    pub key: Vec<usize>,
    /// Set when the query starts.
    pub mark: CursorMark,
}

impl Session {
    /// A cursor's query with the key of its table's row added, if it reads one table as it is.
    pub(super) fn with_key(&self, query: &Query) -> Option<(Box<Query>, CursorTable)> {
        let mut query = Box::new(query.clone());
        let SetExpr::Select(select) = &mut *query.body else { return None };
        let ungrouped = matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty());
        let [TableWithJoins { relation: TableFactor::Table { name, alias, args: None, .. }, joins }] =
            select.from.as_slice()
        else {
            return None;
        };
        if query.with.is_some()
            || !joins.is_empty()
            || !ungrouped
            || select.distinct.is_some()
            || select.having.is_some()
        {
            return None;
        }
        let table = self.table_named(name).ok()?;
        let key = table.primary_key.as_ref()?.columns.clone();
        let alias = alias.as_ref().map_or_else(|| table.name.clone(), |alias| fold(&alias.name));
        let added = key.iter().map(|column| SelectItem::UnnamedExpr(qualified(&alias, &table.columns[*column].name)));
        select.projection.extend(added);
        Some((query, CursorTable { oid: table.oid, key, mark: CursorMark::default() }))
    }

    fn table_named(&self, name: &ObjectName) -> Result<Arc<Table>> {
        let (schema, name) = split_name(name)?;
        match self.context.catalog()?.require_relation(schema.as_deref(), &name, &self.context.search_path())? {
            Relation::Table(table) => Ok(table),
            other => Err(SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is not a table", other.name()))),
        }
    }

    /// Runs an UPDATE or DELETE of the row that a cursor is on.
    pub(super) fn run_current_of(
        &mut self,
        cursor: &Ident,
        parsed: &ParsedStatement,
        parameters: &Arc<[Datum]>,
        types: &[DataType],
    ) -> Result<Utility> {
        self.transaction()?;
        let cursor = fold(cursor);
        let (target, mode) = match &parsed.ast {
            Statement::Update(update) => (&update.table, RowLockMode::NoKeyUpdate),
            Statement::Delete(delete) => match &delete.from {
                FromTable::WithFromKeyword(from) | FromTable::WithoutKeyword(from) => {
                    (&from[0], RowLockMode::Exclusive)
                }
            },
            _ => return Err(SqlError::internal("only an UPDATE or DELETE has a current row")),
        };
        let TableFactor::Table { name, alias, .. } = &target.relation else {
            return Err(SqlError::unsupported("WHERE CURRENT OF for anything but a table"));
        };
        let table = self.table_named(name)?;
        let alias = alias.as_ref().map_or_else(|| table.name.clone(), |alias| fold(&alias.name));
        let (values, scanned) = self.current_key(&cursor, &table)?;
        let condition = self.key_condition(&table, &alias, &scanned.key, &values)?;
        let mut prepared = self.prepare_parsed(Some(with_condition(parsed, condition)), &oids(types))?;
        self.park_portals("")?;
        // Privileges and table locks come before the lock of the row.
        self.locked_plan(&prepared, parameters)?;
        if let Some(condition) = self.condition_after_move(&table, &alias, &scanned, values, mode)? {
            prepared = self.prepare_parsed(Some(with_condition(parsed, condition)), &oids(types))?;
        }
        Ok(Utility::Running(self.start_plan(&prepared, parameters.clone())?))
    }

    /// The condition for the row that had the key `values`; `None` if that key is still right.
    fn condition_after_move(
        &mut self,
        table: &Arc<Table>,
        alias: &str,
        scanned: &CursorTable,
        values: Vec<Datum>,
        mode: RowLockMode,
    ) -> Result<Option<Expr>> {
        let (transaction, access) = (self.transaction()?, TableAccess::new(table));
        let (mut row, mut key) = (vec![Datum::Null; table.columns.len()], Vec::new());
        for (column, value) in scanned.key.iter().zip(values) {
            row[*column] = value;
        }
        access.primary_key(&row, &mut key)?;
        self.holds_locks = true;
        let present = transaction.find_cursor_row(table.tree, &key, scanned.mark, mode)?;
        if present.as_deref() == Some(&key[..]) {
            return Ok(None);
        }
        let mut values = Row::new();
        transaction.begin_statement()?;
        if let Some(present) = present
            && let Some(stored) = transaction.get(table.tree, &present)?
        {
            access.codec().decode(&stored, &scanned.key, &*transaction, &mut values)?;
        }
        transaction.end_statement(StatementOutcome::Keep);
        self.key_condition(table, alias, &scanned.key, &values).map(Some)
    }

    /// The condition that the columns `key` have these values; FALSE without values.
    fn key_condition(&self, table: &Table, alias: &str, key: &[usize], values: &[Datum]) -> Result<Expr> {
        let eval = self.context.eval_context();
        let mut equalities = Vec::with_capacity(key.len());
        for (column, value) in key.iter().zip(values) {
            let column = &table.columns[*column];
            let text = crate::types::text::to_string(value, column.data_type, &eval)?;
            equalities.push(Expr::BinaryOp {
                left: Box::new(qualified(alias, &column.name)),
                op: BinaryOperator::Eq,
                right: Box::new(Expr::Value(Value::SingleQuotedString(text).into())),
            });
        }
        let all = equalities.into_iter().reduce(|left, right| Expr::BinaryOp {
            left: Box::new(left),
            op: BinaryOperator::And,
            right: Box::new(right),
        });
        Ok(all.unwrap_or_else(|| Expr::Value(Value::Boolean(false).into())))
    }

    /// The key of the row that a cursor over a table is on.
    fn current_key(&self, cursor: &str, table: &Table) -> Result<(Vec<Datum>, CursorTable)> {
        let portal = self.portals.get(cursor).ok_or_else(|| super::cursor::missing_cursor(cursor))?;
        let wrong = |message: String| SqlError::new(SqlState::INVALID_CURSOR_STATE, message);
        let State::Cursor(rows) = &portal.state else {
            return Err(wrong(format!("cursor \"{cursor}\" is not positioned on a row")));
        };
        if portal.declared.as_ref().is_some_and(|declared| declared.held) {
            return Err(wrong(format!("cursor \"{cursor}\" is held from a previous transaction")));
        }
        let Some(primary) = &table.primary_key else {
            return Err(SqlError::unsupported("WHERE CURRENT OF for a table without a primary key"));
        };
        let scanned = portal.declared.as_ref().and_then(|declared| declared.table.as_ref());
        let Some(scanned) = scanned.filter(|scanned| scanned.oid == table.oid && scanned.key == primary.columns) else {
            let name = &table.name;
            return Err(wrong(format!("cursor \"{cursor}\" is not a simply updatable scan of table \"{name}\"")));
        };
        let found = rows.lock().key().map(|key| (key, scanned.clone()));
        found.ok_or_else(|| wrong(format!("cursor \"{cursor}\" is not positioned on a row")))
    }
}

/// An UPDATE or DELETE with another WHERE clause.
fn with_condition(parsed: &ParsedStatement, condition: Expr) -> ParsedStatement {
    let mut parsed = parsed.clone();
    match &mut parsed.ast {
        Statement::Update(update) => update.selection = Some(condition),
        Statement::Delete(delete) => delete.selection = Some(condition),
        _ => unreachable!("only an UPDATE or DELETE has a current row"),
    }
    parsed
}

fn qualified(table: &str, column: &str) -> Expr {
    Expr::CompoundIdentifier(vec![Ident::with_quote('"', table), Ident::with_quote('"', column)])
}
