//! UPDATE and DELETE … WHERE CURRENT OF a cursor: its row is found again by its primary key, which the cursor reads along.
//! The transaction knows the new key of a row whose key has changed since. A table without a primary key is searched for the
//! range of `ctid` that holds all versions of the row.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{CursorMark, RowLockMode};
use alluvium_catalog::{Oid, Privilege, Relation, Table};
use alluvium_executor::table::TableAccess;
use alluvium_planner::binder::CURSOR_LOCATOR;
use alluvium_syntax::ast::{
    ColumnRef, Dml, Expr, ExprKind, FromItem, Ident, Literal, OperatorName, ParsedStatement, QualifiedName, Query,
    QueryBody, Target,
};
use alluvium_types::{DataType, Datum, Row, tid_with_revision};

use crate::Prepared;
use crate::nested::Parameters;
use crate::runner::Runner;

/// The table whose rows a cursor gives.
#[derive(Clone)]
pub(crate) struct CursorTable {
    pub oid: Oid,
    /// Positions of its key's columns; their values follow those that the cursor's query asks for.
    pub key: Vec<usize>,
    /// Set when the query starts.
    pub mark: CursorMark,
}

/// The columns that stand for the key of a table without one.
const LOCATOR: [(&str, DataType); 2] = [(CURSOR_LOCATOR[0], DataType::TID), (CURSOR_LOCATOR[1], DataType::OID)];

impl CursorTable {
    /// The number of columns that the cursor reads along.
    pub fn key_columns(&self) -> usize {
        if self.key.is_empty() { LOCATOR.len() } else { self.key.len() }
    }
}

/// The positions of the primary key's columns; none if the table has no primary key.
fn key_of(table: &Table) -> &[usize] {
    table.primary_key.as_ref().map_or(&[], |primary| &primary.columns)
}

/// The names and types of the columns by which a row is found again.
fn identifying_columns(table: &Table) -> Vec<(&str, DataType)> {
    match key_of(table) {
        [] => LOCATOR.to_vec(),
        key => key.iter().map(|at| (table.columns[*at].name.as_str(), table.columns[*at].data_type)).collect(),
    }
}

impl Runner {
    /// A cursor's query with the key of its table's row added, if it reads one table as it is.
    pub(crate) fn with_key(&self, query: &Query) -> Option<(Box<Query>, CursorTable)> {
        let mut query = Box::new(query.clone());
        let QueryBody::Select(select) = &mut query.body else { return None };
        let [FromItem::Relation { relation, alias, .. }] = select.from.as_slice() else { return None };
        if query.with.is_some() || !select.group_by.is_empty() || select.distinct.is_some() || select.having.is_some() {
            return None;
        }
        let table = self.table_named(&relation.name).ok()?;
        let (key, catalog, role) = (key_of(&table).to_vec(), self.context.catalog().ok()?, self.context.role());
        if !key.iter().all(|column| catalog.has_column_privilege(role, table.oid, *column, Privilege::Select)) {
            return None;
        }
        let alias = alias.as_ref().map_or(&table.name, |alias| &alias.name.name);
        let added = identifying_columns(&table)
            .into_iter()
            .map(|(name, _)| Target { expr: qualified(alias, name), alias: None });
        select.targets.extend(added);
        Some((query, CursorTable { oid: table.oid, key, mark: CursorMark::default() }))
    }

    fn table_named(&self, name: &QualifiedName) -> Result<Arc<Table>> {
        match self.context.catalog()?.require_relation(name.schema(), &name.name, &self.context.search_path())? {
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
        if self.context.catalog()?.is_parent(&table) {
            return Err(SqlError::unsupported("WHERE CURRENT OF for a table with partitions or children"));
        }
        let (values, scanned) = self.current_key(cursor, &table)?;
        let condition = self.key_condition(&table, &alias, &values)?;
        let mut prepared = self.prepare_with(parsed.part(with_filter(dml, Some(condition))), parameters)?;
        // Privileges and table locks come before the lock of the row.
        self.locked_plan(&prepared, parameters.values)?;
        if !scanned.key.is_empty()
            && let Some(condition) = self.condition_after_move(&table, &alias, &scanned, values, mode)?
        {
            prepared = self.prepare_with(parsed.part(with_filter(dml, Some(condition))), parameters)?;
        }
        Ok(prepared)
    }

    /// The condition for the row that had the key `values`; `None` if that key is still right.
    fn condition_after_move(
        &self,
        table: &Arc<Table>,
        alias: &str,
        scanned: &CursorTable,
        values: Vec<Datum>,
        mode: RowLockMode,
    ) -> Result<Option<Expr>> {
        let (transaction, access) = (&self.transaction, TableAccess::new(table, &self.context.eval_context()));
        let (mut row, mut key) = (vec![Datum::Null; table.columns.len()], Vec::new());
        for (column, value) in scanned.key.iter().zip(values) {
            row[*column] = value;
        }
        access.primary_key(&row, &mut key)?;
        self.context.note_work(false, true);
        let present = transaction.find_cursor_row(table.tree, &key, scanned.mark, mode)?;
        if present.as_deref() == Some(&key[..]) {
            return Ok(None);
        }
        let mut values = Row::new();
        let statement = transaction.begin_query()?;
        if let Some(present) = present
            && let Some(stored) = statement.get(table.tree, &present)?
        {
            access.codec().decode(&stored, &scanned.key, &statement, &mut values)?;
        }
        self.key_condition(table, alias, &values).map(Some)
    }

    /// The condition that the identifying columns have these values; FALSE without values.
    fn key_condition(&self, table: &Table, alias: &str, values: &[Datum]) -> Result<Expr> {
        let eval = self.context.eval_context();
        let mut terms = Vec::with_capacity(values.len());
        for ((name, data_type), value) in identifying_columns(table).into_iter().zip(values) {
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
        let open = self.context.cursors.require(cursor)?;
        let wrong = |message: String| SqlError::new(SqlState::INVALID_CURSOR_STATE, message);
        if open.is_held() {
            return Err(wrong(format!("cursor \"{cursor}\" is held from a previous transaction")));
        }
        let scanned = open.table.as_ref();
        let Some(scanned) = scanned.filter(|scanned| scanned.oid == table.oid && scanned.key == key_of(table)) else {
            let name = &table.name;
            return Err(wrong(format!("cursor \"{cursor}\" is not a simply updatable scan of table \"{name}\"")));
        };
        let found = open.rows.try_lock().and_then(|rows| rows.key()).map(|key| (key, scanned.clone()));
        found.ok_or_else(|| wrong(format!("cursor \"{cursor}\" is not positioned on a row")))
    }
}

/// The cursor of an UPDATE or DELETE … WHERE CURRENT OF.
pub(crate) fn current_of(dml: &Dml) -> Option<&Ident> {
    let filter = match dml {
        Dml::Update(update) => &update.filter,
        Dml::Delete(delete) => &delete.filter,
        _ => return None,
    };
    match &filter.as_ref()?.kind {
        ExprKind::CurrentOf(cursor) => Some(cursor),
        _ => None,
    }
}

/// An UPDATE or DELETE with another WHERE clause.
pub(crate) fn with_filter(dml: &Dml, filter: Option<Expr>) -> Dml {
    let mut dml = dml.clone();
    match &mut dml {
        Dml::Update(update) => update.filter = filter,
        Dml::Delete(delete) => delete.filter = filter,
        _ => unreachable!("only an UPDATE or DELETE has a current row"),
    }
    dml
}

fn qualified(table: &str, column: &str) -> Expr {
    ExprKind::Column(ColumnRef { parts: vec![Ident::new(table), Ident::new(column)], star: false }).into()
}
