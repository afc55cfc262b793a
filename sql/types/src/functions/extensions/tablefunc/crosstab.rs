//! `crosstab`: one row for each run of source rows with the same first column.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;
use hashbrown::HashMap;

use super::{Texts, invalid_return_type, query};
use crate::functions::EvalContext;
use crate::functions::framework::define::string;
use crate::{DataType, Datum};

fn invalid_source(detail: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "invalid source data SQL statement").with_detail(detail)
}

fn syntax_error(message: &str) -> SqlError {
    SqlError::new(SqlState::SYNTAX_ERROR, message)
}

/// Implements `crosstab` without a category query. The values of each run of source rows fill the columns from the
/// left.
pub(super) fn by_position(context: &EvalContext, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
    let (types, rows) = query(context, string(&args[0])?)?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let [name, _, value] = types[..] else {
        return Err(invalid_source("The provided SQL must return 3 columns: rowid, category, and values."));
    };
    if columns.len() > 1 && !columns[0].same_type(name) {
        return Err(invalid_return_type("SQL rowid datatype does not match return rowid datatype."));
    }
    if columns.len() < 2 || !columns[1..].iter().all(|column| column.same_type(value)) {
        return Err(syntax_error("return and sql tuple descriptions are incompatible"));
    }
    let pivot = |run: &[Texts]| {
        let values = run.iter().map(|row| row[2].clone()).chain(std::iter::repeat(None));
        std::iter::once(run[0][0].clone()).chain(values).take(columns.len()).collect()
    };
    rows.chunk_by(|a, b| a[0] == b[0]).map_polled(pivot).collect()
}

/// Implements `crosstab` with a second query, which lists the category of each column. A source row ends with its
/// category and its value.
pub(super) fn by_category(context: &EvalContext, args: &[Datum], columns: &[DataType]) -> Result<Vec<Texts>> {
    const ONE_COLUMN: &str = "provided \"categories\" SQL must return 1 column of at least one row";
    if columns.len() < 2 {
        return Err(syntax_error("query-specified return tuple and crosstab function are not compatible"));
    }
    let mut positions = HashMap::new();
    for (at, row) in query(context, string(&args[1])?)?.1.into_iter().enumerate() {
        let [category] = <[_; 1]>::try_from(row).map_err(|_| syntax_error(ONE_COLUMN))?;
        let category =
            category.ok_or_else(|| syntax_error("provided \"categories\" SQL must not return NULL values"))?;
        if positions.insert(category, at).is_some() {
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, "duplicate category name"));
        }
    }
    let (types, rows) = query(context, string(&args[0])?)?;
    if rows.is_empty() {
        return Ok(Vec::new());
    } else if positions.is_empty() {
        return Err(syntax_error(ONE_COLUMN));
    } else if types.len() < 3 {
        return Err(invalid_source("The provided SQL must return 3  columns; rowid, category, and values."));
    }
    let leading = types.len() - 2;
    let given = columns.len();
    if leading + positions.len() != given {
        let detail = format!(
            "Query-specified return tuple has {given} columns but crosstab returns {}.",
            leading + positions.len()
        );
        return Err(syntax_error("invalid return type").with_detail(detail));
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
