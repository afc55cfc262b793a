//! The stored keys that values of `ctid` stand for.

use alluvium_base::error::Result;
use alluvium_catalog::Table;
use alluvium_types::{Datum, tid_of_row};

/// The size of a table's key if that is one number, and otherwise 0.
pub(crate) fn number_bytes(table: &Table) -> usize {
    match &table.primary_key {
        None => size_of::<u64>(),
        Some(key) if table.has_integer_key() => table.columns[key.columns[0]].data_type.length() as usize,
        Some(_) => 0,
    }
}

/// The stored key of the row of a table that would have a tid; `None` if no row can.
pub fn key_of_tid(table: &Table, tid: &[u8]) -> Option<Vec<u8>> {
    alluvium_types::row_key_of_tid(tid, number_bytes(table), table.has_integer_key())
}

/// Returns the `ctid` of a row, given its key and its value in the table's tree.
pub fn tid_of_stored_row(table: &Table, key: &[u8], value: &[u8]) -> Result<Datum> {
    Ok(Datum::Bytea(tid_of_row(key, table.has_integer_key(), super::version_of(value)?.revision)))
}
