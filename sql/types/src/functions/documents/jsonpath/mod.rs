//! SQL/JSON path functions: `jsonb_path_query` and its variants, `@?`, `@@`.

mod convert;
mod item;
mod moment;
mod run;
mod variables;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use hashbrown::HashMap;
use item::Item;
use parking_lot::Mutex;
use variables::Variables;
pub(crate) use variables::write_passed;

use crate::functions::framework::define::{boolean, jsonb, scalar, string};
use crate::functions::strings::pattern::{Options, Pattern};
use crate::functions::{FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::json::{Draft, Json, JsonObject, JsonRef, Jsonb};
use crate::jsonpath::{JsonPath, parse};
use crate::{DataType as T, Datum};

const J: T = T::JSONB;
const P: T = T::JSONPATH;
const B: T = T::BOOL;

/// Marks a function as stable if its name ends in `_tz`, because those variants depend on the TimeZone setting.
const fn in_zone(function: ScalarFunction) -> ScalarFunction {
    match function.name.as_bytes() {
        [.., b'_', b't', b'z'] => function.stable(),
        _ => function,
    }
}

macro_rules! functions {
    ($($name:literal $result:ident $eval:expr;)*) => {
        /// The signatures of the SQL/JSON path functions.
        pub static FUNCTIONS: &[ScalarFunction] = &[
            $(
                in_zone(scalar($name, &[J, P], T::$result, $eval)),
                in_zone(scalar($name, &[J, P, J], T::$result, $eval)),
                in_zone(scalar($name, &[J, P, J, B], T::$result, $eval)),
            )*
            scalar("@?", &[J, P], B, |_, args| exists(args, true, None)).infix(),
            scalar("@@", &[J, P], B, |_, args| matches(args, true, None)).infix(),
        ];
    };
}

functions! {
    "jsonb_path_exists" BOOL |_, args| exists(args, silent(args)?, None);
    "jsonb_path_exists_tz" BOOL |context, args| exists(args, silent(args)?, Some(context));
    "jsonb_path_match" BOOL |_, args| matches(args, silent(args)?, None);
    "jsonb_path_match_tz" BOOL |context, args| matches(args, silent(args)?, Some(context));
    "jsonb_path_query_array" JSONB |_, args| all(args, None);
    "jsonb_path_query_array_tz" JSONB |context, args| all(args, Some(context));
    "jsonb_path_query_first" JSONB |_, args| first(args, None);
    "jsonb_path_query_first_tz" JSONB |context, args| first(args, Some(context));
}

macro_rules! queries {
    ($($name:literal $args:expr, $has_zone:literal;)*) => {
        /// The set-returning SQL/JSON path functions.
        pub static TABLE_FUNCTIONS: &[TableFunction] =
            &[$(TableFunction { name: $name, args: $args, columns: &[($name, T::JSONB)], body: TableBody::Plain(|context, args| query(args, $has_zone.then_some(context))) },)*];
    };
}

queries! {
    "jsonb_path_query" &[J, P], false;
    "jsonb_path_query" &[J, P, J], false;
    "jsonb_path_query" &[J, P, J, B], false;
    "jsonb_path_query_tz" &[J, P], true;
    "jsonb_path_query_tz" &[J, P, J], true;
    "jsonb_path_query_tz" &[J, P, J, B], true;
}

fn silent(args: &[Datum]) -> Result<bool> {
    args.get(3).map_or(Ok(false), boolean)
}

/// Parses a path from its text. Recently used paths are cached.
fn compiled(text: &str) -> Result<Arc<JsonPath>> {
    const KEPT: usize = 256;
    /// The length of the longest path that is cached. The cache outlives sessions, so the memory limit cannot reclaim
    /// its memory.
    const LONGEST_KEPT_BYTES: usize = 4 << 10;
    static COMPILED: Mutex<Option<HashMap<String, Arc<JsonPath>>>> = Mutex::new(None);
    if let Some(found) = COMPILED.lock().as_ref().and_then(|compiled| compiled.get(text)) {
        return Ok(found.clone());
    }
    let path = Arc::new(parse(text)?);
    if text.len() > LONGEST_KEPT_BYTES {
        return Ok(path);
    }
    let mut compiled = COMPILED.lock();
    let compiled = compiled.get_or_insert_default();
    if compiled.len() >= KEPT {
        compiled.clear();
    }
    compiled.insert(text.to_owned(), path.clone());
    Ok(path)
}

/// The pattern of `like_regex`, whose flags are XQuery's.
pub fn path_pattern(pattern: &str, flags: &str) -> Result<Arc<Pattern>> {
    let options = Options {
        ignore_case: flags.contains('i'),
        dots_end_at_newline: !flags.contains('s'),
        anchors_at_lines: flags.contains('m'),
        literal: flags.contains('q'),
        ..Options::default()
    };
    Pattern::new(pattern, options)
}

/// Returns the items that a path selects. With `silent`, returns the items found before the first error. If `zone` is
/// given, its time zone may be used.
fn found(args: &[Datum], silent: bool, zone: Option<&ValueContext>) -> Result<Vec<Jsonb>> {
    let mut items = Vec::new();
    evaluate(args, silent, |path, root, variables| {
        run::run(path, root, Variables::Plain(variables), zone, &mut |item| {
            items.push(item.draft()?.build()?);
            Ok(())
        })
    })?;
    Ok(items)
}

/// An item that the path of an SQL/JSON query function has selected.
pub(crate) struct Selected {
    pub json: Jsonb,
    /// The item as SQL prints it, if it is a date or time.
    pub moment: Option<String>,
}

/// Returns the items that the path of an SQL/JSON query function selects. The arguments are the document, the path and
/// the values of PASSING.
pub(crate) fn select(args: &[Datum], context: &ValueContext) -> Result<Vec<Selected>> {
    let mut items = Vec::new();
    evaluate(args, false, |path, root, variables| {
        run::run(path, root, Variables::Passed(variables), Some(context), &mut |item| {
            let moment = if let Item::Moment(moment) = item { Some(moment.sql_text(context)?) } else { None };
            items.push(Selected { json: item.draft()?.build()?, moment });
            Ok(())
        })
    })?;
    Ok(items)
}

/// Returns whether [`select`] would find an item.
pub(crate) fn selects_any(args: &[Datum], context: &ValueContext) -> Result<bool> {
    let found = evaluate(args, false, |path, root, variables| {
        run::exists(path, root, Variables::Passed(variables), Some(context))
    })?;
    Ok(found == Some(true))
}

/// Calls `run` with the path, the document and the variables; `None`: an error was suppressed.
fn evaluate<R>(
    args: &[Datum],
    silent: bool,
    run: impl FnOnce(&JsonPath, JsonRef<'_>, JsonObject<'_>) -> Result<R>,
) -> Result<Option<R>> {
    let path = compiled(string(&args[1])?)?;
    let given = args.get(2).map(jsonb).transpose()?;
    let Some(variables) = given.map_or(Some(JsonObject::default()), JsonRef::as_object) else {
        let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "\"vars\" argument is not an object");
        return Err(error.with_detail("Jsonpath parameters should be encoded as key-value pairs of \"vars\" object."));
    };
    match run(&path, jsonb(&args[0])?, variables) {
        Ok(items) => Ok(Some(items)),
        Err(error) if silent && is_suppressible(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns whether an error may be suppressed. Errors caused by the data may be, but errors in the path may not.
fn is_suppressible(error: &SqlError) -> bool {
    error.code().starts_with("22")
}

fn exists(args: &[Datum], silent: bool, zone: Option<&ValueContext>) -> Result<Datum> {
    Ok(evaluate(args, silent, |path, root, variables| run::exists(path, root, Variables::Plain(variables), zone))?
        .map_or(Datum::Null, Datum::Bool))
}

fn matches(args: &[Datum], silent: bool, zone: Option<&ValueContext>) -> Result<Datum> {
    let items = found(args, silent, zone)?;
    let single = if let [item] = items.as_slice() { Some(item.root().read()?) } else { None };
    match single {
        Some(Json::Null) => Ok(Datum::Null),
        Some(Json::Bool(value)) => Ok(Datum::Bool(value)),
        _ if silent => Ok(Datum::Null),
        _ => Err(SqlError::new(SqlState::SINGLETON_SQL_JSON_ITEM_REQUIRED, "single boolean result is expected")),
    }
}

fn all(args: &[Datum], zone: Option<&ValueContext>) -> Result<Datum> {
    let items = found(args, silent(args)?, zone)?;
    Draft::array(items.iter().map(Jsonb::root))?.into_datum()
}

fn first(args: &[Datum], zone: Option<&ValueContext>) -> Result<Datum> {
    let items = found(args, silent(args)?, zone)?;
    Ok(items.into_iter().next().map_or(Datum::Null, Datum::Jsonb))
}

fn query(args: &[Datum], zone: Option<&ValueContext>) -> Result<FunctionRows> {
    if args.iter().any(Datum::is_null) {
        return Ok(Box::new(std::iter::empty()));
    }
    let items = found(args, silent(args)?, zone)?;
    Ok(Box::new(items.into_iter().map(|item| Ok(vec![Datum::Jsonb(item)]))))
}

#[cfg(test)]
mod cache_tests {
    use super::*;

    #[test]
    fn a_long_path_is_not_kept() {
        let path = compiled(&format!("$.{}", "a".repeat(40 << 10))).unwrap();
        assert_eq!(Arc::strong_count(&path), 1);
    }
}
