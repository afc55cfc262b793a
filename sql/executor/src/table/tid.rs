//! The stored keys that values of `ctid` stand for.

use alluvium_catalog::Table;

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
