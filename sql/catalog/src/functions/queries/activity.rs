//! `pg_stat_get_activity`, as a query of the views that PostgreSQL builds on it.

use alluvium_base::error::Result;
use alluvium_types::Datum;
use alluvium_types::functions::FunctionRows;
use alluvium_types::functions::system::statistics_views::ACTIVITY_COLUMNS;

use super::view_query::{EQUALS, select};
use crate::reach::SnapshotContext;

/// Implements `pg_stat_get_activity`, which returns all sessions for NULL.
pub(super) fn activity(context: &SnapshotContext<'_>, args: &[Datum]) -> Result<FunctionRows> {
    let source = |column: &'static str| match column {
        "pid" => "a.pid",
        "gss_auth" | "gss_enc" | "gss_delegation" => "false",
        "gss_princ" => "NULL",
        "ssl" => column,
        _ => column.trim_start_matches("ssl").trim_start_matches('_'),
    };
    let columns: Vec<_> = ACTIVITY_COLUMNS.iter().map(|(name, data_type)| (source(name), *data_type)).collect();
    let filter = args[0].as_i64().map_or_else(String::new, |process| format!("WHERE a.pid {EQUALS} ({process})"));
    let from =
        format!("pg_catalog.pg_stat_activity a LEFT JOIN pg_catalog.pg_stat_ssl s ON a.pid {EQUALS} s.pid {filter}");
    select(context, &columns, &from)
}
