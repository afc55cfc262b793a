//! A table's ledger of files: its lock, and the functions that read and change it.
//!
//! Every writer of a ledger holds the table's SHARE UPDATE EXCLUSIVE lock, so entries need no locks of their own.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::{Direction, KeyRange, TableLockMode, Transaction, WaitPolicy};
use alluvium_catalog::persistence::ledger::{FileState, LedgerEntry};
use alluvium_catalog::reach::CatalogAccess;
use alluvium_catalog::{Oid, Table, denied};
use alluvium_executor::copy::Attempts;
use alluvium_types::functions::FunctionRows;
use alluvium_types::{Datum, Row};

use super::stores::STORE_SCHEME;
use crate::context::SessionContext;
use crate::runner::Runner;

/// The longest URL of a file, which is the key of its entry in the table's ledger of loaded files.
pub(super) const MAX_URL_BYTES: usize = 2048;

fn ledger_transaction(context: &SessionContext) -> Result<Arc<dyn Transaction>> {
    context.transaction().ok_or_else(|| SqlError::internal("a statement runs outside a transaction"))
}

fn ledger_table(context: &SessionContext, oid: Oid) -> Result<Arc<Table>> {
    let table = context.catalog()?.table(oid).cloned();
    table.ok_or_else(|| SqlError::new(SqlState::UNDEFINED_TABLE, format!("table with OID {oid} does not exist")))
}

/// Locks a table's ledger of loaded files for writing, and returns the table's definition under that lock.
pub(super) fn lock_ledger(context: &SessionContext, table: Oid, command: &str) -> Result<Arc<Table>> {
    let transaction = ledger_transaction(context)?;
    if transaction.options().read_only {
        let message = format!("cannot execute {command} in a read-only transaction");
        return Err(SqlError::new(SqlState::READ_ONLY_SQL_TRANSACTION, message));
    }
    context.note_work(true, true);
    transaction.lock_table(
        context.lock_space | u64::from(table),
        TableLockMode::ShareUpdateExclusive,
        WaitPolicy::Block,
    )?;
    ledger_table(context, table)
}

/// Locks a table's ledger of loaded files, for a function that only the table's owner may call.
fn lock_own_ledger(context: &SessionContext, oid: Oid, command: &str) -> Result<Arc<Table>> {
    let table = ledger_table(context, oid)?;
    if !context.catalog()?.acts_as(context.role(), table.owner) {
        return Err(SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, format!("must be owner of table {}", table.name)));
    }
    lock_ledger(context, oid, command)
}

/// Implements `alluvium_skip_files`. It creates the table's ledger of loaded files if it is missing, and adds the files
/// that it lacks. Returns their number.
pub(crate) fn skip_files(context: &SessionContext, oid: Oid, urls: &[Datum]) -> Result<i64> {
    let runner = Runner::for_routine(context.own.upgrade().expect("the session is running"))?;
    let table = lock_own_ledger(context, oid, "alluvium_skip_files()")?;
    if table.materialized.is_some() || table.tree.is_temporary() {
        return Err(SqlError::unsupported("a ledger of files for a view or a temporary table"));
    }
    let ledger = match table.ledger {
        Some(ledger) => ledger,
        None => runner.with_ddl(|context| alluvium_ddl::create_ledger(&table, context))?,
    };
    let state = FileState::Skipped;
    let read_us = (context.server.clock)();
    let mut added = 0;
    let entry = LedgerEntry { state, e_tag: None, bytes: 0, rows: 0, read_us, reason: None }.encode();
    for url in urls {
        context.interrupt.check()?;
        let key = match url {
            Datum::Text(url) if url.starts_with(STORE_SCHEME) && url.len() <= MAX_URL_BYTES => url.as_bytes(),
            _ => {
                let message =
                    format!("each file must begin with {STORE_SCHEME} and have at most {MAX_URL_BYTES} bytes");
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
        };
        let statement = runner.transaction.begin_statement_at_newest()?;
        if statement.get(ledger, key)?.is_none() {
            statement.put(ledger, key, entry.clone())?;
            added += 1;
        }
        statement.finish();
    }
    Ok(added)
}

/// Implements `alluvium_forget_file`. It removes an entry from the table's ledger of loaded files, so that the next run
/// loads the file. Returns false if there is none.
pub(crate) fn forget_file(context: &SessionContext, oid: Oid, url: &str) -> Result<bool> {
    let ledger = lock_own_ledger(context, oid, "alluvium_forget_file()")?.ledger;
    let mut attempts = Attempts::read(&context.server.store, &*context.catalog()?, oid)?;
    attempts.forget(url);
    attempts.finish(&ledger_transaction(context)?)?;
    let Some(ledger) = ledger else { return Ok(false) };
    let statement = ledger_transaction(context)?.begin_statement_at_newest()?;
    let exists = url.len() <= MAX_URL_BYTES && statement.get(ledger, url.as_bytes())?.is_some();
    if exists {
        statement.delete(ledger, url.as_bytes())?;
    }
    statement.finish();
    Ok(exists)
}

/// Returns the rows of `alluvium_loaded_files`. Failure reasons quote rows, so the role must be allowed to read the
/// whole table.
pub(crate) fn ledger_rows(context: &SessionContext, oid: Oid) -> Result<FunctionRows> {
    let transaction = ledger_transaction(context)?;
    let table = ledger_table(context, oid)?;
    if !context.may_read(oid, None) {
        return Err(denied("table", &table.name));
    }
    if !context.server.store.is_standby() {
        transaction.lock_table(context.lock_space | u64::from(oid), TableLockMode::AccessShare, WaitPolicy::Block)?;
    }
    // The snapshot comes first: a ledger that is newer has no earlier entries, but one that was dropped before it cannot be read.
    let statement = transaction.begin_query()?;
    statement.fix_snapshot()?;
    let Some(ledger) = ledger_table(context, oid)?.ledger else { return Ok(Box::new(std::iter::empty())) };
    statement.assume_empty_if_younger(ledger)?;
    let mut cursor = statement.scan(ledger, KeyRange::ALL, Direction::Forward)?;
    let guards = (statement, context.statement.use_tables(std::iter::once(oid)));
    Ok(Box::new(std::iter::from_fn(move || {
        let _guards = &guards;
        match cursor.advance() {
            Ok(found) => found.then(|| row(cursor.key(), cursor.value())),
            Err(error) => Some(Err(error)),
        }
    })))
}

fn row(key: &[u8], value: &[u8]) -> Result<Row> {
    let entry = LedgerEntry::decode(value)?;
    Ok(vec![
        Datum::text(String::from_utf8_lossy(key)),
        Datum::text(entry.state.name()),
        entry.e_tag.map_or(Datum::Null, Datum::text),
        Datum::Int8(entry.bytes.cast_signed()),
        Datum::Int8(entry.rows.cast_signed()),
        Datum::Timestamptz(entry.read_us),
        entry.reason.map_or(Datum::Null, Datum::text),
    ])
}
