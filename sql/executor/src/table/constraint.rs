//! Constraint violation errors, in PostgreSQL's wording. Their details show only values that the current role may read.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::Table;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::stored::Deparser;
use alluvium_planner::plan::{PolicyCheck, RowCheck};
use alluvium_types::functions::EvalContext;
use alluvium_types::{DataType, Datum};

/// Longest value that `Failing row contains` shows in full, bytes.
const SHOWN_VALUE_BYTES: usize = 64;

/// 23502 for the first NOT NULL column that is NULL.
#[inline]
pub fn check_not_null(table: &Table, row: &[Datum], context: &EvalContext) -> Result<()> {
    let violates = |(column, datum): &(&alluvium_catalog::Column, &Datum)| datum.is_null() && column.not_null.is_some();
    match table.newest().columns.iter().zip(row).find(violates) {
        None => Ok(()),
        Some((column, _)) => Err(not_null_violation(table, &column.name, row, context)),
    }
}

#[cold]
fn not_null_violation(table: &Table, column: &str, row: &[Datum], context: &EvalContext) -> SqlError {
    let message =
        format!("null value in column \"{column}\" of relation \"{}\" violates not-null constraint", table.name);
    with_failing_row(SqlError::new(SqlState::NOT_NULL_VIOLATION, message), table, row, context)
        .of_table(table.schema, &table.name)
        .with_column(column)
}

/// 23514 for a CHECK constraint that answered false.
#[cold]
pub fn check_violation(table: &Table, constraint: &str, row: &[Datum], context: &EvalContext) -> SqlError {
    let message = format!("new row for relation \"{}\" violates check constraint \"{constraint}\"", table.name);
    with_failing_row(SqlError::new(SqlState::CHECK_VIOLATION, message), table, row, context)
        .of_table(table.schema, &table.name)
        .with_constraint(constraint)
}

/// 23514 for a row that belongs to another partition.
#[cold]
pub fn partition_violation(table: &Table, row: &[Datum], context: &EvalContext) -> SqlError {
    let message = format!("new row for relation \"{}\" violates partition constraint", table.name);
    with_failing_row(SqlError::new(SqlState::CHECK_VIOLATION, message), table, row, context)
        .of_table(table.schema, &table.name)
}

/// 23514 for a key that no partition of a table has. The row was written to `root`.
#[cold]
pub fn no_partition(table: &Table, root: &Table, key: &[Datum], deparser: Deparser<'_>) -> SqlError {
    let message = format!("no partition of relation \"{}\" found for row", table.name);
    let error = SqlError::new(SqlState::CHECK_VIOLATION, message).of_table(table.schema, &table.name);
    let Some(definition) = &table.inheritance.key else { return error };
    let read = table
        .live_columns()
        .filter(|(at, _)| definition.reads(*at))
        .filter_map(|(_, column)| root.column(&column.name));
    let names = definition.parts.iter().map(|part| deparser.key_part(table, part, true)).collect::<Result<Vec<_>>>();
    let Some(names) = names.ok().filter(|_| may_read_key(root, read, deparser.eval)) else { return error };
    let values = key.iter().zip(definition.parts.iter().map(|part| part.data_type));
    let values = format_row_values(values, deparser.eval, Some(SHOWN_VALUE_BYTES));
    error.with_detail(format!("Partition key of the failing row contains ({}) = ({values}).", names.join(", ")))
}

/// The error of a row that does not meet a condition.
#[cold]
pub fn row_check_violation(check: &RowCheck, table: &Table, row: &[Datum], context: &EvalContext) -> SqlError {
    match check {
        RowCheck::Constraint(name) => check_violation(table, name, row, context),
        RowCheck::Policy(kind, name) => {
            let (row, clause) = match kind {
                PolicyCheck::Inserted | PolicyCheck::Updated => ("new", ""),
                PolicyCheck::Conflicting => ("new", " (USING expression)"),
                PolicyCheck::MergeUpdate | PolicyCheck::MergeDelete => ("target", " (USING expression)"),
            };
            let name = name.as_ref().map_or(String::new(), |name| format!(" \"{name}\""));
            let table = &table.name;
            let message = format!("{row} row violates row-level security policy{name}{clause} for table \"{table}\"");
            SqlError::new(SqlState::INSUFFICIENT_PRIVILEGE, message)
        }
        RowCheck::View(name) => {
            let message = format!("new row violates check option for view \"{name}\"");
            with_failing_row(SqlError::new(SqlState::WITH_CHECK_OPTION_VIOLATION, message), table, row, context)
        }
    }
}

/// Returns the error for a unique constraint violation (23505).
#[cold]
pub(super) fn unique_violation<'a>(
    table: &Table,
    constraint: &str,
    columns: &str,
    positions: impl Iterator<Item = usize>,
    values: impl Iterator<Item = (&'a Datum, DataType)>,
    context: &EvalContext,
) -> SqlError {
    let message = format!("duplicate key value violates unique constraint \"{constraint}\"");
    let error = SqlError::new(SqlState::UNIQUE_VIOLATION, message)
        .of_table(table.schema, &table.name)
        .with_constraint(constraint);
    if !may_read_key(table, positions, context) {
        return error;
    }
    error.with_detail(format!("Key ({columns})=({}) already exists.", format_row_values(values, context, None)))
}

/// Whether the current role may read all columns of a key. An expression has no column grant, so it needs the whole table.
pub(super) fn may_read_key(table: &Table, mut positions: impl Iterator<Item = usize>, context: &EvalContext) -> bool {
    let session = context.caller();
    session.is_ok_and(|session| positions.all(|position| session.may_read(table.oid, Some(position))))
}

/// Adds `Failing row contains (…).` Unlike PostgreSQL, it omits unreadable columns even if the statement assigned them.
fn with_failing_row(error: SqlError, table: &Table, row: &[Datum], context: &EvalContext) -> SqlError {
    // Without a role, no column may be shown.
    let Ok(session) = context.caller() else { return error };
    let shown: Vec<_> =
        table.live_columns().filter(|(at, _)| *at < row.len() && session.may_read(table.oid, Some(*at))).collect();
    let placeholder = Datum::text("virtual");
    let values = shown.iter().map(|(at, column)| match column.is_virtual {
        true => (&placeholder, DataType::TEXT),
        false => (&row[*at], column.data_type),
    });
    let values = format_row_values(values, context, Some(SHOWN_VALUE_BYTES));
    if session.may_read(table.oid, None) {
        return error.with_detail(format!("Failing row contains ({values})."));
    }
    if shown.is_empty() {
        return error;
    }
    let names: Vec<_> = shown.iter().map(|(_, column)| column.name.as_str()).collect();
    error.with_detail(format!("Failing row contains ({}) = ({values}).", names.join(", ")))
}

/// Values as text, separated by commas, each cut at `limit` bytes.
pub fn format_row_values<'a>(
    values: impl Iterator<Item = (&'a Datum, DataType)>,
    context: &EvalContext,
    limit: Option<usize>,
) -> String {
    let mut text = String::new();
    for (position, (datum, data_type)) in values.enumerate() {
        if position > 0 {
            text.push_str(", ");
        }
        if datum.is_null() {
            text.push_str("null");
            continue;
        }
        let start = text.len();
        if alluvium_types::text::format(datum, data_type, context, &mut text).is_err() {
            text.push_str("...");
        }
        if let Some(limit) = limit
            && text.len() - start > limit
        {
            let mut end = start + limit;
            while !text.is_char_boundary(end) {
                end -= 1;
            }
            text.truncate(end);
            text.push_str("...");
        }
    }
    text
}
