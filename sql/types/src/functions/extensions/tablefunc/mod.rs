//! The extension `tablefunc`: pivot tables, walks of hierarchies, and normally distributed numbers.
//!
//! Its queries run with the caller's rights and snapshot. Values pass from a query to the result as text.

mod connectby;
mod crosstab;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::int4;
use crate::functions::numbers::random::normal;
use crate::functions::{EvalContext, FunctionRows, TableFunction};
use crate::{DataType as T, Datum, Parts, Row, RowType, text};

const S: T = T::TEXT;

/// The extension `tablefunc`. The binder gives its functions of records one more argument: a row of NULLs with the types of the
/// column definition list.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    table_functions: FUNCTIONS,
    oids: Oids {
        functions: "
            connectby 15680(text,text,text,text,int4) 15681(text,text,text,text,int4,text)
                15682(text,text,text,text,text,int4) 15683(text,text,text,text,text,int4,text)
            crosstab 15684(text) 15685(text,int4) 15686(text,text)
            crosstab2 15687(text)
            crosstab3 15688(text)
            crosstab4 15689(text)
            normal_rand 15690(int4,float8,float8)",
        ..Oids::NONE
    },
    ..AvailableExtension::new("tablefunc", "1.0", "functions that manipulate whole tables, including crosstab")
};

const CATEGORIES: &[(&str, T)] =
    &[("row_name", S), ("category_1", S), ("category_2", S), ("category_3", S), ("category_4", S)];

macro_rules! of_records {
    ($name:literal, $args:expr, $body:expr) => {
        TableFunction {
            name: $name,
            args: $args,
            columns: &[($name, T::RECORD)],
            open: |context, args| records(context, args, $body),
        }
    };
}

static FUNCTIONS: &[TableFunction] = &[
    of_records!("connectby", &[S, S, S, S, T::INT4], connectby::rows),
    of_records!("connectby", &[S, S, S, S, T::INT4, S], connectby::rows),
    of_records!("connectby", &[S, S, S, S, S, T::INT4], connectby::rows),
    of_records!("connectby", &[S, S, S, S, S, T::INT4, S], connectby::rows),
    of_records!("crosstab", &[S], crosstab::by_position),
    of_records!("crosstab", &[S, T::INT4], crosstab::by_position),
    of_records!("crosstab", &[S, S], crosstab::by_category),
    TableFunction { name: "crosstab2", args: &[S], columns: CATEGORIES.split_at(3).0, open: of_texts::<3> },
    TableFunction { name: "crosstab3", args: &[S], columns: CATEGORIES.split_at(4).0, open: of_texts::<4> },
    TableFunction { name: "crosstab4", args: &[S], columns: CATEGORIES, open: of_texts::<5> },
    TableFunction {
        name: "normal_rand",
        args: &[T::INT4, T::FLOAT8, T::FLOAT8],
        columns: &[("normal_rand", T::FLOAT8)],
        open: normal_rand,
    },
];

/// The values of a row as text.
type Texts = Vec<Option<String>>;

/// The implementation of a function. It takes the arguments, none of which is NULL, and the column types, and returns
/// the rows.
type Body = fn(&EvalContext, &[Datum], &[T]) -> Result<Vec<Texts>>;

fn records(context: &EvalContext, args: &[Datum], body: Body) -> Result<FunctionRows> {
    let [args @ .., Datum::Record(shape)] = args else {
        let message = "a column definition list is required for functions returning \"record\"";
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, message));
    };
    let types: Vec<T> = shape.fields().map(|(_, of)| of).collect();
    let row_type = Arc::new(RowType::anonymous(types.iter().copied()));
    Ok(Box::new(run(context, args, types, body)?.map(move |row| Ok(vec![Parts::of(row?)?.into_record(&row_type)?]))))
}

fn of_texts<const COLUMNS: usize>(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    run(context, args, vec![S; COLUMNS], crosstab::by_position)
}

fn run(context: &EvalContext, args: &[Datum], types: Vec<T>, body: Body) -> Result<FunctionRows> {
    let rows = if args.iter().any(Datum::is_null) { Vec::new() } else { body(context, args, &types)? };
    let context = context.clone();
    let parse = move |texts: Texts| -> Result<Row> {
        let values = texts.iter().zip(&types).map(|(text, of)| input(text.as_deref(), *of, &context));
        Parts::collect(values).map(Parts::into_values)
    };
    Ok(Box::new(rows.into_iter().map(parse)))
}

/// Parses a value from text, and checks the constraints if its type is a domain.
fn input(text: Option<&str>, of: T, context: &EvalContext) -> Result<Datum> {
    let value = text.map_or(Ok(Datum::Null), |text| text::parse(text, of, context))?;
    context.check_domain(&value, of).map(|()| value)
}

/// Runs a query, and returns its column types and its rows as text.
fn query(context: &EvalContext, sql: &str) -> Result<(Vec<T>, Vec<Texts>)> {
    let (row_type, rows) = Arc::clone(&context.session).open_query(sql, context)?;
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
fn mismatch(given: T, wanted: T, context: &EvalContext) -> Option<[String; 2]> {
    let fits = given.same_type(wanted) && (wanted.modifier < 0 || given.modifier == wanted.modifier);
    (!fits).then(|| [given, wanted].map(|of| of.full_name(context)))
}

fn normal_rand(context: &EvalContext, args: &[Datum]) -> Result<FunctionRows> {
    let count = if args.iter().any(Datum::is_null) { 0 } else { int4(&args[0])? };
    if count < 0 {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "number of rows cannot be negative"));
    }
    let context = context.clone();
    let parameters = args[1..].to_vec();
    Ok(Box::new((0..count).map(move |_| Ok(vec![normal(&context, &parameters)?]))))
}
