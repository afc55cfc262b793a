//! The function `pgrowlocks`. A lock has only a hash of its row's key, so the function scans the table and looks up each key.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, RowLockMode, RowLocker};
use alluvium_base::supervision::poll;
use alluvium_catalog::temporary::is_temporary_oid;
use alluvium_catalog::{Oid, Privilege, Relation, STAT_SCAN_TABLES_OID, Table};
use alluvium_executor::table::tid_of_stored_row;
use alluvium_types::{DataType, Datum, Parts, Row};

use super::direct_read::{begin_read, lock_for_read, relation_of};
use crate::context::SessionContext;

/// Returns a row for each visible row of a table that a transaction has locked.
pub(crate) fn locked_rows(context: &SessionContext, oid: Oid) -> Result<Vec<Row>> {
    // A role without privileges must not get the lock. The privileges may change during the wait, so they are read again.
    authorize(context, oid)?;
    lock_for_read(context, oid)?;
    let shows_positions = authorize(context, oid)?;
    let (statement, catalog) = begin_read(context)?;
    let catalog = if is_temporary_oid(oid) { context.catalog()? } else { catalog };
    // A system catalog has no row locks, and a table that is newer than the snapshot has no visible rows.
    let Some(table) = catalog.table(oid) else { return Ok(Vec::new()) };
    let store = &context.server.store;
    let mut rows = Vec::new();
    let mut cursor = statement.scan(table.tree, KeyRange::ALL, Direction::Forward)?;
    while cursor.advance()? {
        poll()?;
        let mut lockers = store.row_lockers(table.tree, cursor.key(), &context.interrupt)?;
        // The session sees its own new version of a row that it has written. PostgreSQL shows no lock on that version.
        lockers.retain(|locker| !(locker.mode.is_write() && locker.process == Some(context.activity.process)));
        if !lockers.is_empty() {
            let position =
                if shows_positions { tid_of_stored_row(table, cursor.key(), cursor.value())? } else { Datum::Null };
            rows.push(describe(context, position, &lockers)?);
        }
    }
    Ok(rows)
}

/// Checks the kind of the relation and the role's privileges. Returns whether the role may see the `ctid` of every row.
/// A `ctid` is computed from the primary key, so it is as secret as that key.
fn authorize(context: &SessionContext, oid: Oid) -> Result<bool> {
    let catalog = context.catalog()?;
    let role = context.role();
    let relation = relation_of(&catalog, oid)?;
    let wrong_kind =
        |kind: &str| SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is {kind}", relation.name()));
    let table: Option<&Table> = match &relation {
        Relation::Table(table) if table.is_partitioned() => {
            return Err(wrong_kind("a partitioned table").with_detail("Partitioned tables do not contain rows."));
        }
        Relation::Table(table) if table.materialized.is_none() => Some(table),
        Relation::System(_) => None,
        _ => return Err(wrong_kind("not a table")),
    };
    if !catalog.acts_as(role, STAT_SCAN_TABLES_OID) {
        catalog.require_privilege(role, oid, Privilege::Select)?;
    }
    let has_hidden_rows = table.is_some_and(|table| catalog.is_subject_to_policies(role, table));
    Ok(catalog.has_privilege(role, oid, Privilege::Select) && !has_hidden_rows)
}

/// Builds the result row for one locked row.
fn describe(context: &SessionContext, position: Datum, lockers: &[RowLocker]) -> Result<Row> {
    let xid = |locker: &RowLocker| {
        let session = locker.process.and_then(|process| context.server.activity.session(process));
        let number = session.and_then(|session| session.now.lock().transaction_number);
        number.map_or(Datum::Null, |number| Datum::Oid(number as u32))
    };
    let list = |element: DataType, value: &dyn Fn(&RowLocker) -> Datum| {
        Parts::collect(lockers.iter().map(value).map(Ok)).map(|parts| parts.into_list(element))
    };
    Ok(vec![
        position,
        if let [only] = lockers { xid(only) } else { Datum::Null },
        Datum::Bool(lockers.len() > 1),
        list(DataType::XID, &xid)?,
        list(DataType::TEXT, &|locker| Datum::text(mode_name(locker.mode)))?,
        list(DataType::INT4, &|locker| {
            locker.process.map_or(Datum::Null, |process| Datum::Int4(process.cast_signed()))
        })?,
    ])
}

fn mode_name(mode: RowLockMode) -> &'static str {
    match mode {
        RowLockMode::KeyShare => "For Key Share",
        RowLockMode::Share => "For Share",
        RowLockMode::NoKeyUpdate => "For No Key Update",
        RowLockMode::Exclusive => "For Update",
        RowLockMode::Update => "No Key Update",
        RowLockMode::Delete => "Update",
    }
}
