//! The columns of system catalogs that a superuser can UPDATE. Frameworks and migrations write them where they know no DDL.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, comment_key};
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Database, Oid, Table};
use alluvium_types::{Datum, Row};

use crate::DdlContext;
use crate::transaction::DdlTransaction;

/// A column that can be updated.
pub struct WritableColumn {
    pub catalog: &'static str,
    pub column: &'static str,
    /// The name of the column's type.
    pub data_type: &'static str,
    /// The columns that identify a row.
    pub keys: &'static [&'static str],
    /// The function that sets the column to a non-NULL value in the row with the given keys.
    apply: Apply,
}

type Apply = fn(&mut DdlTransaction<'_>, &[Datum], &Datum) -> Result<()>;

const COMMENT_KEYS: &[&str] = &["classoid", "objoid", "objsubid"];

static COLUMNS: &[WritableColumn] = &[
    WritableColumn::new("pg_constraint", "convalidated", "bool", &["conrelid", "oid"], set_validated),
    WritableColumn::new("pg_index", "indisready", "bool", &["indrelid", "indexrelid"], set_ready),
    WritableColumn::new("pg_description", "description", "text", COMMENT_KEYS, change_comment),
    WritableColumn::new("pg_description", "objoid", "oid", COMMENT_KEYS, change_comment),
    WritableColumn::new("pg_database", "datistemplate", "bool", &["oid"], |work, keys, value| {
        change_database(work, keys, |database| database.template = matches!(value, Datum::Bool(true)))
    }),
    WritableColumn::new("pg_database", "datallowconn", "bool", &["oid"], |work, keys, value| {
        change_database(work, keys, |database| database.allow_connections = matches!(value, Datum::Bool(true)))
    }),
];

impl WritableColumn {
    const fn new(
        catalog: &'static str,
        column: &'static str,
        data_type: &'static str,
        keys: &'static [&'static str],
        apply: Apply,
    ) -> Self {
        Self { catalog, column, data_type, keys, apply }
    }

    /// The column of these names, if it can be updated.
    pub fn find(catalog: &str, column: &str) -> Option<&'static Self> {
        COLUMNS.iter().find(|own| own.catalog == catalog && own.column == column)
    }
}

/// Updates a column for a role that the caller knows to be a superuser. Each row has the keys, and then the new value.
pub fn update_catalog(target: &WritableColumn, rows: &[Row], context: &DdlContext<'_>) -> Result<()> {
    crate::in_statement(context, |work| {
        rows.iter().try_for_each(|row| match row.split_last() {
            Some((value, keys)) if !value.is_null() => (target.apply)(work, keys, value),
            _ => {
                let WritableColumn { catalog, column, .. } = target;
                let message =
                    format!("null value in column \"{column}\" of relation \"{catalog}\" violates not-null constraint");
                Err(SqlError::new(SqlState::NOT_NULL_VIOLATION, message))
            }
        })
    })
}

fn wrong_keys() -> SqlError {
    SqlError::internal("a row of a system catalog has keys of other types")
}

/// A copy of a table, locked. `None` if it has been dropped while the lock was awaited.
fn lock_table(work: &mut DdlTransaction<'_>, table: Oid) -> Result<Option<Table>> {
    work.lock(table, TableLockMode::ShareUpdateExclusive)?;
    work.refresh()?;
    Ok(work.catalog.table(table).map(|found| Table::clone(found)))
}

/// Marks a constraint NOT VALID, which no DDL statement can do. Rails does this after loading fixtures, and then
/// validates each foreign key.
fn set_validated(work: &mut DdlTransaction<'_>, keys: &[Datum], value: &Datum) -> Result<()> {
    let [Datum::Oid(table), Datum::Oid(constraint)] = *keys else { return Err(wrong_keys()) };
    if matches!(value, Datum::Bool(true)) {
        return Err(SqlError::unsupported("marking a constraint as valid without a check")
            .with_hint("Use ALTER TABLE … VALIDATE CONSTRAINT."));
    }
    let unsupported = || SqlError::unsupported("marking anything but a table's foreign key or check as NOT VALID");
    work.catalog.table(table).ok_or_else(unsupported)?;
    let Some(mut table) = lock_table(work, table)? else { return Ok(()) };
    let keys = table.foreign_keys.iter_mut().map(|key| (key.oid, &mut key.not_valid));
    let mut marks = keys.chain(table.checks.iter_mut().map(|check| (check.oid, &mut check.not_valid)));
    *marks.find(|(oid, _)| *oid == constraint).ok_or_else(unsupported)?.1 = true;
    work.put_table(table)
}

/// Updates `indisready`, which migrations clear around a large UPDATE before they run REINDEX. Only the flag changes
/// here, so the index stays correct.
fn set_ready(work: &mut DdlTransaction<'_>, keys: &[Datum], value: &Datum) -> Result<()> {
    let [Datum::Oid(table), Datum::Oid(index)] = *keys else { return Err(wrong_keys()) };
    let Some(mut table) = lock_table(work, table)? else { return Ok(()) };
    let is_ready = matches!(value, Datum::Bool(true));
    if is_ready && table.index(index).is_some_and(|index| index.is_unchecked()) {
        return Err(SqlError::unsupported("marking an unfinished index as ready").with_hint("Use REINDEX."));
    }
    table.marks.unready.retain(|other| *other != index);
    table.marks.unready.extend((!is_ready).then_some(index));
    work.put_table(table)
}

/// Gives a comment another text, or moves it to another OID.
fn change_comment(work: &mut DdlTransaction<'_>, keys: &[Datum], value: &Datum) -> Result<()> {
    let [Datum::Oid(class), Datum::Oid(from), Datum::Int4(sub)] = *keys else { return Err(wrong_keys()) };
    let object = if let Datum::Oid(to) = value { *to } else { from };
    let old = work.catalog.comment(class, from, sub).filter(|_| !is_temporary_oid(from) && !is_temporary_oid(object));
    let Some(old) = old else {
        return Err(SqlError::unsupported("an UPDATE of the comment of a built-in, temporary or large object"));
    };
    let text = value.as_str().unwrap_or(old).to_owned();
    if object != from {
        if work.catalog.comment(class, object, sub).is_some() {
            let message = "duplicate key value violates unique constraint \"pg_description_o_c_o_index\"";
            return Err(SqlError::new(SqlState::UNIQUE_VIOLATION, message));
        }
        work.delete_key(comment_key(work.context.database, class, from, sub))?;
    }
    work.put(Object::Comment { class, object, sub, text })
}

/// Applies an update of `pg_database` to a database. For example, `pg_dump --clean` clears `datistemplate` before it
/// drops a template.
fn change_database(work: &mut DdlTransaction<'_>, keys: &[Datum], change: impl FnOnce(&mut Database)) -> Result<()> {
    let [Datum::Oid(oid)] = *keys else { return Err(wrong_keys()) };
    work.catalog.database(oid).ok_or_else(|| SqlError::unsupported("changing template0"))?;
    work.lock(oid, TableLockMode::ShareUpdateExclusive)?;
    work.refresh()?;
    let Some(mut database) = work.catalog.database(oid).map(|found| Database::clone(found)) else { return Ok(()) };
    change(&mut database);
    if oid == work.context.database && !database.allow_connections {
        let message = "cannot disallow connections for current database";
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
    }
    work.put(Object::Database(database))
}
