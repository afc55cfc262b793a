//! The extension `tablefunc`: pivot tables, walks of hierarchies, and normally distributed numbers.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::{AvailableExtension, Oids};
use crate::functions::framework::define::int4;
use crate::functions::numbers::random::normal;
use crate::functions::{FunctionRows, SnapshotTable, TableBody, TableFunction, ValueContext};
use crate::{DataType as T, Datum};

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
    ($name:literal, $args:expr, $tag:ident) => {
        TableFunction {
            name: $name,
            args: $args,
            columns: &[($name, T::RECORD)],
            body: TableBody::Snapshot(SnapshotTable::$tag),
        }
    };
}

static FUNCTIONS: &[TableFunction] = &[
    of_records!("connectby", &[S, S, S, S, T::INT4], Connectby),
    of_records!("connectby", &[S, S, S, S, T::INT4, S], Connectby),
    of_records!("connectby", &[S, S, S, S, S, T::INT4], Connectby),
    of_records!("connectby", &[S, S, S, S, S, T::INT4, S], Connectby),
    of_records!("crosstab", &[S], CrosstabByPosition),
    of_records!("crosstab", &[S, T::INT4], CrosstabByPosition),
    of_records!("crosstab", &[S, S], CrosstabByCategory),
    TableFunction {
        name: "crosstab2",
        args: &[S],
        columns: CATEGORIES.split_at(3).0,
        body: TableBody::Snapshot(SnapshotTable::CrosstabOfTexts(3)),
    },
    TableFunction {
        name: "crosstab3",
        args: &[S],
        columns: CATEGORIES.split_at(4).0,
        body: TableBody::Snapshot(SnapshotTable::CrosstabOfTexts(4)),
    },
    TableFunction {
        name: "crosstab4",
        args: &[S],
        columns: CATEGORIES,
        body: TableBody::Snapshot(SnapshotTable::CrosstabOfTexts(5)),
    },
    TableFunction {
        name: "normal_rand",
        args: &[T::INT4, T::FLOAT8, T::FLOAT8],
        columns: &[("normal_rand", T::FLOAT8)],
        body: TableBody::Plain(normal_rand),
    },
];

fn normal_rand(context: &ValueContext, args: &[Datum]) -> Result<FunctionRows> {
    let count = if args.iter().any(Datum::is_null) { 0 } else { int4(&args[0])? };
    if count < 0 {
        return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "number of rows cannot be negative"));
    }
    let context = context.clone();
    let parameters = args[1..].to_vec();
    Ok(Box::new((0..count).map(move |_| Ok(vec![normal(&context, &parameters)?]))))
}
