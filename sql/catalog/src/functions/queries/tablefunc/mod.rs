//! The functions of the extension `tablefunc` that run queries: pivot tables, and walks of hierarchies.
//!
//! Values pass from a query to the result as text.

pub(super) mod connectby;
pub(super) mod crosstab;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;
use alluvium_types::functions::{FunctionRows, ValueContext};
use alluvium_types::{DataType as T, Datum, Parts, Row, RowType, text};

use crate::reach::SnapshotContext;

/// The values of a row as text.
pub(super) type Texts = Vec<Option<String>>;

/// The implementation of a function. It takes the arguments, none of which is NULL, and the column types, and returns
/// the rows.
pub(super) type Body = fn(&SnapshotContext<'_>, &[Datum], &[T]) -> Result<Vec<Texts>>;

/// Runs a function of records. The binder has added one argument: a row of NULLs with the types of the column definition list.
pub(super) fn records(context: &SnapshotContext<'_>, args: &[Datum], body: Body) -> Result<FunctionRows> {
    let [args @ .., Datum::Record(shape)] = args else {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    };
    let types: Vec<T> = shape.fields().map(|(_, of)| of).collect();
    let row_type = Arc::new(RowType::anonymous(types.iter().copied()));
    Ok(Box::new(run(context, args, types, body)?.map(move |row| Ok(vec![Parts::of(row?)?.into_record(&row_type)?]))))
}

/// Runs a function whose columns have the given types.
pub(super) fn run(context: &SnapshotContext<'_>, args: &[Datum], types: Vec<T>, body: Body) -> Result<FunctionRows> {
    let rows = if args.iter().any(Datum::is_null) { Vec::new() } else { body(context, args, &types)? };
    let context = ValueContext::clone(context);
    let parse = move |texts: Texts| -> Result<Row> {
        let values = texts.iter().zip(&types).map(|(text, of)| input(text.as_deref(), *of, &context));
        Parts::collect(values).map(Parts::into_values)
    };
    Ok(Box::new(rows.into_iter().map(parse)))
}

/// Parses a value from text, and checks the constraints if its type is a domain.
fn input(text: Option<&str>, of: T, context: &ValueContext) -> Result<Datum> {
    let value = text.map_or(Ok(Datum::Null), |text| text::parse(text, of, context))?;
    context.check_domain(&value, of).map(|()| value)
}

/// Runs a query, and returns its column types and its rows as text.
fn query(context: &SnapshotContext<'_>, sql: &str) -> Result<(Vec<T>, Vec<Texts>)> {
    let (row_type, rows) = context.open_query(sql)?;
    let types: Vec<T> = row_type.columns.iter().map(|(_, of)| *of).collect();
    let print =
        |(value, of): (&Datum, &T)| (!value.is_null()).then(|| text::to_string(value, *of, context)).transpose();
    let rows = rows
        .map_polled(|row| row?.iter().zip(&types).map(print).collect())
        .map(Result::flatten)
        .collect::<Result<_>>()?;
    Ok((types, rows))
}

fn invalid_return_type(function: &str, detail: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::DATATYPE_MISMATCH, format!("invalid {function} return type")).with_detail(detail)
}

fn invalid_query(role: &str, detail: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, format!("invalid {role} query")).with_detail(detail)
}

/// Returns the names of both types, unless a column of a query has the type of the result and any modifier of it.
fn mismatch(given: T, wanted: T, context: &ValueContext) -> Option<[String; 2]> {
    let fits = given.same_type(wanted) && (wanted.modifier < 0 || given.modifier == wanted.modifier);
    (!fits).then(|| [given, wanted].map(|of| of.full_name(context)))
}
