//! The `toast.*` storage parameters of a table. They have no effect here, but a dump must keep them.
//!
//! Clients read them from the `pg_class` row of the table's TOAST table. So a table with such parameters has that row, although
//! no relation exists for it.

use super::derived_oid;
use crate::{Oid, Table};

/// The number from which the row's OID is derived. It is above the position of any column.
const TOAST_PART: u32 = 0xFFF;
const PREFIX: &str = "toast.";

/// The fields of the `pg_class` row that shows the parameters.
pub(crate) struct ToastRow {
    pub oid: Oid,
    pub name: String,
    /// The parameters, without their prefix.
    pub options: Vec<String>,
}

impl Table {
    /// Returns the storage parameters other than `toast.*`.
    pub fn main_options(&self) -> Vec<String> {
        self.options.iter().filter(|option| !option.starts_with(PREFIX)).cloned().collect()
    }

    /// Returns the row for the `toast.*` parameters, if there are any. A partitioned table ignores them, as in PostgreSQL.
    pub(crate) fn toast_row(&self) -> Option<ToastRow> {
        let options: Vec<_> =
            self.options.iter().filter_map(|option| option.strip_prefix(PREFIX)).map(str::to_owned).collect();
        (!options.is_empty() && !self.is_partitioned()).then(|| ToastRow {
            oid: derived_oid(self.oid, TOAST_PART),
            name: format!("pg_toast_{}", self.oid),
            options,
        })
    }
}
