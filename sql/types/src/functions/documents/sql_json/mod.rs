//! The functions behind the syntax of SQL/JSON. Only the binder calls them; no call by name reaches them.

mod query;
mod table;

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::HashSet;
pub use query::QueryFlags;
pub use table::table_rows;

use super::json::{items, members};
use super::json_build::{key, null_key, to_json, write_json};
use crate::functions::framework::define::{array, boolean, string, typed};
use crate::functions::{FunctionRef, ScalarFunction, ValueContext, Volatility};
use crate::{BaseType, DataType, Datum, json};

/// An internal function behind the SQL/JSON syntax. Each variant documents its arguments.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Builds an object. The arguments are the flags ABSENT ON NULL and WITH UNIQUE KEYS, followed by keys and values.
    Object,
    /// Builds an array. The arguments are the flags ABSENT ON NULL and WITH UNIQUE KEYS, followed by the values.
    Array,
    /// Takes an array, whose non-null elements become the elements of the result, and the text between them.
    Elements,
    /// JSON_SCALAR, which takes one value.
    Scalar,
    /// Takes a `json` value, and returns it if its keys are unique.
    Unique,
    /// IS JSON: a value, the characters that it may begin with, and WITH UNIQUE KEYS.
    Test,
    /// JSON_EXISTS. Its arguments are the document, the path, the variables, [`QueryFlags`], the name of a column of
    /// JSON_TABLE, a null of the result's type, and the results ON EMPTY and ON ERROR.
    Exists,
    /// JSON_VALUE, which takes the same arguments as [`Form::Exists`].
    Value,
    /// JSON_QUERY, which takes the same arguments as [`Form::Exists`].
    Query,
    /// Builds the variables of a path from the names and values of a PASSING clause.
    Variables,
    /// Takes a `jsonb` value, and returns its text without the quotes of a string.
    Unquoted,
}

const ANY: DataType = DataType::new(BaseType::Any);

type Body = fn(&ValueContext, &[Datum], &[DataType]) -> Result<Datum>;

/// Returns an immutable and a stable variant of a function.
const fn both(name: &'static str, strict: bool, body: Body) -> [ScalarFunction; 2] {
    let stable = ScalarFunction { strict, ..typed(name, &[ANY], ANY, body).variadic() };
    [ScalarFunction { volatility: Volatility::Immutable, ..stable }, stable]
}

/// The immutable and the stable variant of each function, in the order of [`Form`].
static FUNCTIONS: [[ScalarFunction; 2]; 11] = [
    both("JSON_OBJECT", false, object),
    both("JSON_ARRAY", false, |context, args, types| {
        list(context, args[2..].iter().zip(types[2..].iter().copied()), boolean(&args[0])?, ", ")
    }),
    both("JSON_ARRAY", true, |context, args, _| {
        let array = array(&args[0])?;
        match array.dimensions.len() {
            0 => Ok(Datum::Null),
            1 => list(context, array.elements.iter().map(|element| (element, array.element)), true, string(&args[1])?),
            _ => to_json(context, &args[0], array.element.to_array()),
        }
    }),
    both("JSON_SCALAR", true, |context, args, types| to_json(context, &args[0], types[0])),
    both("JSON", true, |_, args, _| match has_unique_keys(string(&args[0])?)? {
        true => Ok(args[0].clone()),
        false => Err(SqlError::new(DUPLICATE_KEY, "duplicate JSON object key value")),
    }),
    both("IS JSON", true, test),
    both("JSON_EXISTS", false, query::exists),
    both("JSON_VALUE", false, query::value),
    both("JSON_QUERY", false, query::query),
    both("PASSING", false, variables),
    both("OMIT QUOTES", true, query::unquoted),
];

const DUPLICATE_KEY: SqlState = SqlState::new("22030");

impl Form {
    /// Returns the stable or the immutable variant of the function.
    pub fn function(self, is_stable: bool) -> FunctionRef {
        FunctionRef::builtin(&FUNCTIONS[self as usize][usize::from(is_stable)])
    }
}

/// Records a key of an object WITH UNIQUE KEYS. Fails with 22030 if the key is a duplicate.
pub(crate) fn note_key(keys: &mut HashSet<String>, key: &str) -> Result<()> {
    if keys.insert(key.to_owned()) {
        return Ok(());
    }
    let mut message = String::from("duplicate JSON object key value: ");
    json::quote(key, &mut message)?;
    Err(SqlError::new(DUPLICATE_KEY, message))
}

fn object(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let absent_on_null = boolean(&args[0])?;
    let unique_keys = boolean(&args[1])?;
    let mut out = String::from("{");
    let mut keys = HashSet::new();
    for (pair, types) in args[2..].as_chunks::<2>().0.iter().zip(types[2..].as_chunks::<2>().0) {
        if pair[0].is_null() {
            return Err(null_key());
        }
        let name = key(context, &pair[0], types[0])?;
        if unique_keys {
            note_key(&mut keys, &name)?;
        }
        if !absent_on_null || !pair[1].is_null() {
            out.push_str(if out.len() > 1 { ", " } else { "" });
            json::quote(&name, &mut out)?;
            out.push_str(" : ");
            write_json(context, &pair[1], types[1], &mut out)?;
        }
    }
    out.push('}');
    Ok(Datum::Json(out.into()))
}

fn variables(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let mut out = String::from("{");
    for (pair, types) in args.as_chunks::<2>().0.iter().zip(types.as_chunks::<2>().0) {
        out.push_str(if out.len() > 1 { "," } else { "" });
        json::quote(string(&pair[0])?, &mut out)?;
        out.push(':');
        super::jsonpath::write_passed(context, &pair[1], types[1], &mut out)?;
    }
    out.push('}');
    Ok(Datum::Json(out.into()))
}

fn list<'a>(
    context: &ValueContext,
    values: impl Iterator<Item = (&'a Datum, DataType)>,
    absent_on_null: bool,
    separator: &str,
) -> Result<Datum> {
    let mut out = String::from("[");
    for (value, data_type) in values.filter(|(value, _)| !absent_on_null || !value.is_null()) {
        out.push_str(if out.len() > 1 { separator } else { "" });
        write_json(context, value, data_type, &mut out)?;
    }
    out.push(']');
    Ok(Datum::Json(out.into()))
}

fn test(_: &ValueContext, args: &[Datum], _: &[DataType]) -> Result<Datum> {
    let mut printed = String::new();
    let text = match &args[0] {
        Datum::Jsonb(document) => {
            json::format(document.root(), &mut printed)?;
            &printed
        }
        Datum::Bytea(bytes) => std::str::from_utf8(bytes).unwrap_or_default(),
        text => string(text)?,
    };
    let beginnings = string(&args[1])?;
    let is_of_kind = text.trim_start().starts_with(|first| beginnings.contains(first)) && json::validate(text).is_ok();
    Ok(Datum::Bool(is_of_kind && (!boolean(&args[2])? || has_unique_keys(text)?)))
}

/// Whether no object of a valid document has a key twice.
fn has_unique_keys(text: &str) -> Result<bool> {
    let mut pending = vec![text.trim()];
    while let Some(text) = pending.pop() {
        alluvium_base::supervision::poll()?;
        if text.starts_with('[') {
            pending.extend(items(text)?);
        } else if text.starts_with('{') {
            let mut keys = HashSet::new();
            for (key, value) in members(text)? {
                if !keys.insert(key) {
                    return Ok(false);
                }
                pending.push(value);
            }
        }
    }
    Ok(true)
}
