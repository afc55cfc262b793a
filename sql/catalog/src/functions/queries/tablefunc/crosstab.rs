//! `crosstab`: one row for each run of source rows with the same first column.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;
use alluvium_types::functions::framework::define::string;
use alluvium_types::{DataType, Datum};
use hashbrown::HashMap;

use super::{Texts, invalid_query, invalid_return_type, mismatch, query};
use crate::reach::SnapshotContext;

const SOURCE: &str = "crosstab source data";

fn require_two_columns(columns: &[DataType]) -> Result<()> {
    if columns.len() < 2 {
        return Err(invalid_return_type("crosstab", "Return row must have at least two columns."));
    }
    Ok(())
}

/// Implements `crosstab` without a category query. The values of each run of source rows fill the columns from the
/// left.
pub(crate) fn by_position(context: &SnapshotContext<'_>, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
    let (types, rows) = query(context, string(&args[0])?)?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let [name, _, value] = types[..] else {
        return Err(invalid_query(SOURCE, "The query must return 3 columns: row_name, category, and value."));
    };
    require_two_columns(columns)?;
    for (number, column) in (1..).zip(columns) {
        let (role, source) = if number == 1 { ("row_name", name) } else { ("value", value) };
        if let Some([given, wanted]) = mismatch(source, *column, context) {
            let place = if number == 1 { String::new() } else { format!(" in column {number}") };
            let detail =
                format!("Source {role} datatype {given} does not match return {role} datatype {wanted}{place}.");
            return Err(invalid_return_type("crosstab", detail));
        }
    }
    let pivot = |run: &[Texts]| {
        let values = run.iter().map(|row| row[2].clone()).chain(std::iter::repeat(None));
        std::iter::once(run[0][0].clone()).chain(values).take(columns.len()).collect()
    };
    rows.chunk_by(|a, b| a[0] == b[0]).map_polled(pivot).collect()
}

/// Implements `crosstab` with a second query, which lists the category of each column. A source row ends with its
/// category and its value.
pub(crate) fn by_category(context: &SnapshotContext<'_>, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
    require_two_columns(columns)?;
    let mut positions = HashMap::new();
    for (at, row) in query(context, string(&args[1])?)?.1.into_iter().enumerate() {
        let [category] = <[_; 1]>::try_from(row)
            .map_err(|_| invalid_query("crosstab categories", "The query must return one column."))?;
        let category = category.ok_or_else(|| {
            SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "crosstab category value must not be null")
        })?;
        if positions.insert(category, at).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, "duplicate category name"));
        }
    }
    let (types, rows) = query(context, string(&args[0])?)?;
    if rows.is_empty() {
        return Ok(Vec::new());
    } else if positions.is_empty() {
        return Err(SqlError::new(
            SqlState::CARDINALITY_VIOLATION,
            "crosstab categories query must return at least one row",
        ));
    } else if types.len() < 3 {
        return Err(invalid_query(SOURCE, "The query must return at least 3 columns: row_name, category, and value."));
    }
    let leading = types.len() - 2;
    let given = columns.len();
    if leading + positions.len() != given {
        let detail = format!("Return row must have {} columns, not {given}.", leading + positions.len());
        return Err(invalid_return_type("crosstab", detail));
    }
    let pivot = |run: &[Texts]| {
        let mut out = run[0][..leading].to_vec();
        out.resize(given, None);
        for row in run {
            if let Some(at) = row[leading].as_ref().and_then(|category| positions.get(category)) {
                out[leading + at].clone_from(&row[leading + 1]);
            }
        }
        out
    };
    rows.chunk_by(|a, b| a[0] == b[0]).map_polled(pivot).collect()
}
