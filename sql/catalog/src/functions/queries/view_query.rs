//! Queries of system relations, for the functions that give the same facts as such a relation.
//!
//! A query runs with the caller's privileges, so a function hides what the relation hides. Every name and operator in it must be
//! qualified, because the caller's search path applies.

use alluvium_base::error::Result;
use alluvium_types::functions::framework::define::unexpected;
use alluvium_types::functions::{FunctionRows, quote_literal};
use alluvium_types::{DataType, Datum};

use crate::reach::SnapshotContext;

/// The built-in equality operator.
pub(super) const EQUALS: &str = "OPERATOR(pg_catalog.=)";

/// Runs a query to its end. `from` is its text after FROM, and each of `columns` is an expression with the type of its result.
pub(super) fn select(context: &SnapshotContext<'_>, columns: &[(&str, DataType)], from: &str) -> Result<FunctionRows> {
    let casts = columns.iter().map(|(value, of)| format!("({value})::pg_catalog.\"{}\"", of.builtin_internal_name()));
    let query = format!("SELECT {} FROM {from}", casts.collect::<Vec<_>>().join(", "));
    let (_, rows) = context.open_query(&query)?;
    Ok(Box::new(rows.collect::<Result<Vec<_>>>()?.into_iter().map(Ok)))
}

/// Returns a column of the row of a system relation that has the given values in its key columns, or NULL if there is no such row.
pub(super) fn lookup(
    context: &SnapshotContext<'_>,
    relation: &str,
    keys: &[(&str, &Datum)],
    column: &str,
    data_type: DataType,
) -> Result<Datum> {
    let mut conditions = Vec::new();
    for (key, value) in keys {
        let literal = match value {
            Datum::Text(text) => quote_literal(text),
            Datum::Oid(oid) => format!("'{oid}'"),
            Datum::Int4(number) => format!("({number})"),
            other => return Err(unexpected(other)),
        };
        conditions.push(format!("{key} {EQUALS} {literal}"));
    }
    let from = format!("pg_catalog.{relation} WHERE {}", conditions.join(" AND "));
    let row = select(context, &[(column, data_type)], &from)?.next().transpose()?;
    Ok(row.and_then(|mut row| row.pop()).unwrap_or(Datum::Null))
}
