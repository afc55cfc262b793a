//! JSON inspection functions: types, lengths, elements, members.

use alluvium_base::error::{Result, SqlError, SqlState};

use super::json_path::{as_text, found};
use crate::functions::framework::define::{jsonb, scalar, string};
use crate::functions::{FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::json::{Json, JsonRef, Jsonb};
use crate::{DataType as T, Datum, Row, json};

/// The signatures of the JSON inspection functions.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("jsonb_typeof", &[T::JSONB], T::TEXT, |_, args| type_name(jsonb(&args[0])?)),
    scalar("json_typeof", &[T::JSON], T::TEXT, |_, args| type_name(json::parse_jsonb(string(&args[0])?)?.root())),
    scalar("jsonb_array_length", &[T::JSONB], T::INT4, |_, args| array_length(jsonb(&args[0])?)),
    scalar("json_array_length", &[T::JSON], T::INT4, |_, args| {
        array_length(json::parse_jsonb(string(&args[0])?)?.root())
    }),
    scalar("jsonb_pretty", &[T::JSONB], T::TEXT, |_, args| {
        let mut out = String::new();
        json::format_pretty(jsonb(&args[0])?, 0, &mut out)?;
        Ok(Datum::text(out))
    }),
];

macro_rules! table_functions {
    ($($name:literal ($arg:ident) -> [$($column:literal $type:ident),*] = $open:expr;)*) => {
        /// The set-returning JSON inspection functions.
        pub static TABLE_FUNCTIONS: &[TableFunction] = &[
            $(TableFunction { name: $name, args: &[T::$arg], columns: &[$(($column, T::$type)),*], body: TableBody::Plain($open) },)*
        ];
    };
}

table_functions! {
    "jsonb_array_elements"(JSONB) -> ["value" JSONB] = |_, args| elements(args, found);
    "jsonb_array_elements_text"(JSONB) -> ["value" TEXT] = |_, args| elements(args, as_text);
    "jsonb_each"(JSONB) -> ["key" TEXT, "value" JSONB] = |_, args| each(args, found);
    "jsonb_each_text"(JSONB) -> ["key" TEXT, "value" TEXT] = |_, args| each(args, as_text);
    "jsonb_object_keys"(JSONB) -> ["jsonb_object_keys" TEXT] = |_, args| keys(args);
    "json_array_elements"(JSON) -> ["value" JSON] = |context, args| json_elements(context, args, false);
    "json_array_elements_text"(JSON) -> ["value" TEXT] = |context, args| json_elements(context, args, true);
    "json_each"(JSON) -> ["key" TEXT, "value" JSON] = |_, args| json_each(args, false);
    "json_each_text"(JSON) -> ["key" TEXT, "value" TEXT] = |_, args| json_each(args, true);
    "json_object_keys"(JSON) -> ["json_object_keys" TEXT] = |_, args| match &args[0] {
        Datum::Null => none(),
        from => {
            let text = object_text(string(from)?, "json_object_keys")?;
            rows(members(text)?.into_iter().map(|(key, _)| vec![Datum::text(key)]).collect())
        }
    };
}

fn none() -> Result<FunctionRows> {
    Ok(Box::new(std::iter::empty()))
}

fn rows(rows: Vec<Row>) -> Result<FunctionRows> {
    Ok(Box::new(rows.into_iter().map(Ok)))
}

fn invalid(message: &str) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

fn type_name(value: JsonRef<'_>) -> Result<Datum> {
    Ok(Datum::text(match value.read()? {
        Json::Null => "null",
        Json::Bool(_) => "boolean",
        Json::Number(_) => "number",
        Json::String(_) => "string",
        Json::Array(_) => "array",
        Json::Object(_) => "object",
    }))
}

fn array_length(value: JsonRef<'_>) -> Result<Datum> {
    match value.read()? {
        Json::Array(items) => Ok(Datum::Int4(items.len() as i32)),
        Json::Object(_) => Err(invalid("cannot get array length of a non-array")),
        _ => Err(invalid("cannot get array length of a scalar")),
    }
}

/// A row for each of `count` positions in a container, made on demand.
fn rows_by_position(
    from: &Jsonb,
    count: usize,
    row: impl Fn(JsonRef<'_>, usize) -> Result<Row> + Send + 'static,
) -> Result<FunctionRows> {
    let from = from.clone();
    Ok(Box::new((0..count).map(move |at| row(from.root(), at))))
}

fn elements(args: &[Datum], shown: fn(Option<JsonRef<'_>>) -> Result<Datum>) -> Result<FunctionRows> {
    let Datum::Jsonb(from) = &args[0] else { return none() };
    match from.root().read()? {
        Json::Array(items) => rows_by_position(from, items.len(), move |from, at| {
            Ok(vec![shown(from.as_array().and_then(|items| items.get(at)))?])
        }),
        Json::Object(_) => Err(invalid("cannot extract elements from an object")),
        _ => Err(invalid("cannot extract elements from a scalar")),
    }
}

fn each(args: &[Datum], shown: fn(Option<JsonRef<'_>>) -> Result<Datum>) -> Result<FunctionRows> {
    let Datum::Jsonb(from) = &args[0] else { return none() };
    match from.root().read()? {
        Json::Object(object) => rows_by_position(from, object.len(), move |from, at| {
            let (key, value) = member_at(from, at);
            Ok(vec![key, shown(value)?])
        }),
        _ => Err(invalid("cannot call jsonb_each on a non-object")),
    }
}

fn keys(args: &[Datum]) -> Result<FunctionRows> {
    let Datum::Jsonb(from) = &args[0] else { return none() };
    match from.root().read()? {
        Json::Object(object) => rows_by_position(from, object.len(), |from, at| Ok(vec![member_at(from, at).0])),
        Json::Array(_) => Err(invalid("cannot call jsonb_object_keys on an array")),
        _ => Err(invalid("cannot call jsonb_object_keys on a scalar")),
    }
}

fn member_at(from: JsonRef<'_>, at: usize) -> (Datum, Option<JsonRef<'_>>) {
    let (key, value) = from.as_object().and_then(|object| object.member(at)).unzip();
    (key.map_or(Datum::Null, Datum::text), value)
}

fn json_elements(_: &ValueContext, args: &[Datum], as_texts: bool) -> Result<FunctionRows> {
    let Datum::Json(from) = &args[0] else { return none() };
    let text = from.trim();
    match text.as_bytes().first() {
        Some(b'[') => {
            let shown: Result<Vec<Row>> = items(text)?.into_iter().map(|item| Ok(vec![cut(item, as_texts)?])).collect();
            rows(shown?)
        }
        Some(b'{') => Err(invalid("cannot call json_array_elements on a non-array")),
        _ => Err(invalid("cannot call json_array_elements on a scalar")),
    }
}

fn json_each(args: &[Datum], as_texts: bool) -> Result<FunctionRows> {
    let Datum::Json(from) = &args[0] else { return none() };
    let text = object_text(from, "json_each")?;
    let pair = |(key, item): (String, &str)| Ok(vec![Datum::text(key), cut(item, as_texts)?]);
    let shown: Result<Vec<Row>> = members(text)?.into_iter().map(pair).collect();
    rows(shown?)
}

fn object_text<'a>(text: &'a str, function: &str) -> Result<&'a str> {
    let text = text.trim();
    match text.as_bytes().first() {
        Some(b'{') => Ok(text),
        Some(b'[') if function == "json_each" => Err(invalid("cannot deconstruct an array as an object")),
        Some(b'[') => Err(invalid(&format!("cannot call {function} on an array"))),
        _ if function == "json_each" => Err(invalid("cannot deconstruct a scalar")),
        _ => Err(invalid(&format!("cannot call {function} on a scalar"))),
    }
}

fn cut(item: &str, as_texts: bool) -> Result<Datum> {
    alluvium_base::supervision::poll()?;
    Ok(match (as_texts, item) {
        (false, item) => Datum::Json(item.into()),
        (true, "null") => Datum::Null,
        (true, item) if item.starts_with('"') => Datum::text(json::unquote(item)?),
        (true, item) => Datum::text(item),
    })
}

/// The elements of a valid JSON array, each as the text it has there.
pub(crate) fn items(text: &str) -> Result<Vec<&str>> {
    pieces(text)
}

/// The members of a valid JSON object: key, and the value's text.
pub fn members(text: &str) -> Result<Vec<(String, &str)>> {
    let pair = |piece| -> Result<(String, &str)> {
        let piece: &str = piece;
        let end = string_end(piece);
        let key = json::unquote(&piece[..end])?.into_owned();
        let value = piece[end..].trim_start().strip_prefix(':').unwrap_or("").trim();
        Ok((key, value))
    };
    pieces(text)?.into_iter().map(pair).collect()
}

/// Splits the text between the brackets at top-level commas.
fn pieces(text: &str) -> Result<Vec<&str>> {
    let bytes = text.as_bytes();
    let mut pieces = Vec::new();
    let mut depth = 0;
    let mut start = 1;
    let mut at = 0;
    while at < bytes.len() {
        match bytes[at] {
            b'"' => at += string_end(&text[at..]) - 1,
            b'[' | b'{' => depth += 1,
            b']' | b'}' => depth -= 1,
            b',' if depth == 1 => {
                alluvium_base::supervision::poll()?;
                pieces.push(text[start..at].trim());
                start = at + 1;
            }
            _ => {}
        }
        at += 1;
    }
    let last = text[start..text.len() - 1].trim();
    if !last.is_empty() {
        pieces.push(last);
    }
    Ok(pieces)
}

/// Returns the end offset of the string literal at the start of `text`.
fn string_end(text: &str) -> usize {
    let bytes = text.as_bytes();
    let mut at = 1;
    while at < bytes.len() {
        match bytes[at] {
            b'\\' => at += 2,
            b'"' => return at + 1,
            _ => at += 1,
        }
    }
    bytes.len()
}
