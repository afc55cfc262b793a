//! JSON access and modification: `->`, `->>`, `#>`, `#>>`, `@>`, `?`, `-`, `#-`, `||`, and `jsonb_set`.
//!
//! json values are read as they were written: their text is cut, not printed anew.

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use crate::functions::ScalarFunction;
use crate::functions::framework::define::{array, boolean, int4, jsonb, scalar, string};
use crate::json::{Draft, Json, JsonArray, JsonRef};
use crate::{BaseType, DataType as T, Datum, json};

const TEXTS: T = T::array_of(BaseType::Text);

/// The signatures of the functions and operators that access and modify JSON.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("->", &[T::JSONB, T::TEXT], T::JSONB, |_, args| found(key(&args[0], &args[1])?)).infix(),
    scalar("->", &[T::JSONB, T::INT4], T::JSONB, |_, args| found(index(&args[0], &args[1])?)).infix(),
    scalar("->>", &[T::JSONB, T::TEXT], T::TEXT, |_, args| as_text(key(&args[0], &args[1])?)).infix(),
    scalar("->>", &[T::JSONB, T::INT4], T::TEXT, |_, args| as_text(index(&args[0], &args[1])?)).infix(),
    scalar("#>", &[T::JSONB, TEXTS], T::JSONB, |_, args| found(walk(jsonb(&args[0])?, &path(&args[1])?))).infix(),
    scalar("#>>", &[T::JSONB, TEXTS], T::TEXT, |_, args| as_text(walk(jsonb(&args[0])?, &path(&args[1])?))).infix(),
    scalar("jsonb_extract_path", &[T::JSONB, T::TEXT], T::JSONB, |_, args| {
        found(walk(jsonb(&args[0])?, &words(&args[1..])?))
    })
    .variadic(),
    scalar("jsonb_extract_path_text", &[T::JSONB, T::TEXT], T::TEXT, |_, args| {
        as_text(walk(jsonb(&args[0])?, &words(&args[1..])?))
    })
    .variadic(),
    scalar("->", &[T::JSON, T::TEXT], T::JSON, |_, args| slice(&args[0], &[string(&args[1])?], false)).infix(),
    scalar("->", &[T::JSON, T::INT4], T::JSON, |_, args| element(&args[0], int4(&args[1])?, false)).infix(),
    scalar("->>", &[T::JSON, T::TEXT], T::TEXT, |_, args| slice_key(&args[0], string(&args[1])?)).infix(),
    scalar("->>", &[T::JSON, T::INT4], T::TEXT, |_, args| element(&args[0], int4(&args[1])?, true)).infix(),
    scalar("#>", &[T::JSON, TEXTS], T::JSON, |_, args| slice(&args[0], &path(&args[1])?, false)).infix(),
    scalar("#>>", &[T::JSON, TEXTS], T::TEXT, |_, args| slice(&args[0], &path(&args[1])?, true)).infix(),
    scalar("json_extract_path", &[T::JSON, T::TEXT], T::JSON, |_, args| slice(&args[0], &words(&args[1..])?, false))
        .variadic(),
    scalar("json_extract_path_text", &[T::JSON, T::TEXT], T::TEXT, |_, args| {
        slice(&args[0], &words(&args[1..])?, true)
    })
    .variadic(),
    scalar("@>", &[T::JSONB, T::JSONB], T::BOOL, |_, args| Ok(Datum::Bool(contains(&args[0], &args[1])?))).infix(),
    scalar("<@", &[T::JSONB, T::JSONB], T::BOOL, |_, args| Ok(Datum::Bool(contains(&args[1], &args[0])?))).infix(),
    scalar("?", &[T::JSONB, T::TEXT], T::BOOL, |_, args| Ok(Datum::Bool(has(jsonb(&args[0])?, string(&args[1])?))))
        .infix(),
    scalar("?|", &[T::JSONB, TEXTS], T::BOOL, |_, args| {
        let document = jsonb(&args[0])?;
        Ok(Datum::Bool(
            array(&args[1])?.elements.iter().filter_map(Datum::as_str).any_polled(|key| Ok(has(document, key)))?,
        ))
    })
    .infix(),
    scalar("?&", &[T::JSONB, TEXTS], T::BOOL, |_, args| {
        let document = jsonb(&args[0])?;
        Ok(Datum::Bool(
            array(&args[1])?.elements.iter().filter_map(Datum::as_str).all_polled(|key| Ok(has(document, key)))?,
        ))
    })
    .infix(),
    scalar("||", &[T::JSONB, T::JSONB], T::JSONB, |_, args| concatenate(jsonb(&args[0])?, jsonb(&args[1])?)).infix(),
    scalar("-", &[T::JSONB, T::TEXT], T::JSONB, |_, args| without(jsonb(&args[0])?, &[string(&args[1])?])).infix(),
    scalar("-", &[T::JSONB, TEXTS], T::JSONB, |_, args| {
        let keys: Vec<&str> = array(&args[1])?.elements.iter().filter_map(Datum::as_str).collect();
        without(jsonb(&args[0])?, &keys)
    })
    .infix(),
    scalar("-", &[T::JSONB, T::INT4], T::JSONB, |_, args| without_index(jsonb(&args[0])?, int4(&args[1])?)).infix(),
    scalar("#-", &[T::JSONB, TEXTS], T::JSONB, |_, args| delete_path(&args[0], &args[1])).infix(),
    scalar("jsonb_delete_path", &[T::JSONB, TEXTS], T::JSONB, |_, args| delete_path(&args[0], &args[1])),
    scalar("jsonb_set", &[T::JSONB, TEXTS, T::JSONB], T::JSONB, |_, args| set(args, true, Edit::Replace)),
    scalar("jsonb_set", &[T::JSONB, TEXTS, T::JSONB, T::BOOL], T::JSONB, |_, args| {
        set(args, boolean(&args[3])?, Edit::Replace)
    }),
    scalar("jsonb_insert", &[T::JSONB, TEXTS, T::JSONB], T::JSONB, |_, args| {
        set(args, true, Edit::Insert { after: false })
    }),
    scalar("jsonb_insert", &[T::JSONB, TEXTS, T::JSONB, T::BOOL], T::JSONB, |_, args| {
        set(args, true, Edit::Insert { after: boolean(&args[3])? })
    }),
];

fn invalid(message: impl Into<String>) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// Copies a JSON value into a datum. Returns NULL for `None`.
pub(crate) fn found(value: Option<JsonRef<'_>>) -> Result<Datum> {
    value.map_or(Ok(Datum::Null), JsonRef::to_datum)
}

/// Converts a JSON value to text. A string loses its quotes, JSON null becomes NULL, and any other value is printed as
/// JSON.
pub(crate) fn as_text(value: Option<JsonRef<'_>>) -> Result<Datum> {
    let Some(value) = value else { return Ok(Datum::Null) };
    Ok(match value.read()? {
        Json::Null => Datum::Null,
        Json::String(text) | Json::Number(text) => Datum::text(text),
        _ => {
            let mut out = String::new();
            json::format(value, &mut out)?;
            Datum::text(out)
        }
    })
}

fn key<'a>(from: &'a Datum, wanted: &Datum) -> Result<Option<JsonRef<'a>>> {
    let from = jsonb(from)?;
    Ok(wanted.as_str().and_then(|wanted| from.get(wanted)))
}

fn index<'a>(from: &'a Datum, wanted: &Datum) -> Result<Option<JsonRef<'a>>> {
    Ok(element_at(jsonb(from)?, int4(wanted)?))
}

pub(crate) fn element_at(from: JsonRef<'_>, wanted: i32) -> Option<JsonRef<'_>> {
    match from.as_array() {
        Some(items) => items.get(position(items.len(), wanted.into())?),
        // A scalar is an array of one here.
        None => (!from.is_container() && position(1, wanted.into()) == Some(0)).then_some(from),
    }
}

/// Converts an array subscript to an index. Negative subscripts count from the end.
fn position(length: usize, index: i64) -> Option<usize> {
    let index = if index < 0 { length as i64 + index } else { index };
    usize::try_from(index).ok()
}

/// Returns the elements of a path. A NULL element matches nothing.
fn path(from: &Datum) -> Result<Vec<&str>> {
    words(&array(from)?.elements)
}

fn words(items: &[Datum]) -> Result<Vec<&str>> {
    items.iter().map(|item| if item.is_null() { Ok("\u{0}") } else { string(item) }).collect()
}

pub(crate) fn walk<'a>(from: JsonRef<'a>, path: &[impl AsRef<str>]) -> Option<JsonRef<'a>> {
    path.iter().try_fold(from, |value, step| match value.as_array() {
        Some(items) => items.get(position(items.len(), step.as_ref().trim().parse().ok()?)?),
        None => value.get(step.as_ref()),
    })
}

fn contains(a: &Datum, b: &Datum) -> Result<bool> {
    json::contains(jsonb(a)?, jsonb(b)?)
}

fn has(document: JsonRef<'_>, key: &str) -> bool {
    match document.as_array() {
        Some(items) => items.iter().any(|item| item.is_string(key)),
        None => document.is_string(key) || document.get(key).is_some(),
    }
}

fn concatenate<'a>(a: JsonRef<'a>, b: JsonRef<'a>) -> Result<Datum> {
    if let (Some(a), Some(b)) = (a.as_object(), b.as_object()) {
        return Draft::object(a.iter().chain(b.iter()))?.into_datum();
    }
    // Any other value counts as an array of one.
    let items = |value: JsonRef<'a>| match value.as_array() {
        Some(items) => items.iter().chain(None),
        None => JsonArray::default().iter().chain(Some(value)),
    };
    Draft::array(items(a).chain(items(b)))?.into_datum()
}

fn without(from: JsonRef<'_>, keys: &[&str]) -> Result<Datum> {
    let keys: hashbrown::HashSet<&str> = keys.iter().copied().collect();
    match from.read()? {
        Json::Object(members) => Draft::object(members.iter().filter(|(key, _)| !keys.contains(*key)))?.into_datum(),
        Json::Array(items) => {
            let kept = items.iter().filter(|item| !item.as_str().is_some_and(|text| keys.contains(text)));
            Draft::array(kept)?.into_datum()
        }
        _ => Err(invalid("cannot delete from scalar")),
    }
}

fn without_index(from: JsonRef<'_>, index: i32) -> Result<Datum> {
    match from.read()? {
        Json::Array(items) => {
            let gone = position(items.len(), index.into());
            let kept = items.iter().enumerate().filter(|(at, _)| Some(*at) != gone);
            Draft::array(kept.map(|(_, item)| item))?.into_datum()
        }
        Json::Object(_) => Err(invalid("cannot delete from object using integer index")),
        _ => Err(invalid("cannot delete from scalar")),
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Edit {
    Replace,
    Insert { after: bool },
    Delete,
}

pub(crate) fn delete_path(from: &Datum, path_argument: &Datum) -> Result<Datum> {
    let from = jsonb(from)?;
    let steps = path(path_argument)?;
    if !from.is_container() {
        return Err(invalid("cannot delete path in scalar"));
    }
    if matches!(from.read()?, Json::Array(items) if items.is_empty()) {
        return Draft::Stored(from).into_datum();
    }
    let mut edited = Draft::Stored(from);
    edit(&mut edited, &steps, 1, None, false, Edit::Delete)?;
    edited.into_datum()
}

pub(crate) fn set(args: &[Datum], create: bool, kind: Edit) -> Result<Datum> {
    let missing = array(&args[1])?.elements.iter().position(Datum::is_null);
    if let Some(at) = missing {
        let message = format!("path element at position {} is null", at + 1);
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    let from = jsonb(&args[0])?;
    let steps = path(&args[1])?;
    let new = jsonb(&args[2])?;
    if !from.is_container() {
        return Err(invalid("cannot set path in scalar"));
    }
    let mut edited = Draft::Stored(from);
    edit(&mut edited, &steps, 1, Some(new), create, kind)?;
    edited.into_datum()
}

/// Changes the value at a path. Only the containers along the path are opened.
fn edit<'a>(
    value: &mut Draft<'a>,
    steps: &[&'a str],
    depth: usize,
    new: Option<JsonRef<'a>>,
    create: bool,
    kind: Edit,
) -> Result<()> {
    let Some((&step, rest)) = steps.split_first() else { return Ok(()) };
    value.open()?;
    match value {
        Draft::Object(members) => {
            let present = members.iter().position(|(key, _)| key == step);
            match (present, kind, new) {
                (Some(at), ..) if !rest.is_empty() => edit(&mut members[at].1, rest, depth + 1, new, create, kind)?,
                (Some(at), Edit::Delete, _) => {
                    members.remove(at);
                }
                (Some(_), Edit::Insert { .. }, _) => {
                    return Err(invalid("cannot replace existing key")
                        .with_hint("Try using the function jsonb_set to replace key value."));
                }
                (Some(at), Edit::Replace, Some(new)) => members[at].1 = Draft::Stored(new),
                (None, _, Some(new)) if create && rest.is_empty() => members.push((step.into(), Draft::Stored(new))),
                _ => {}
            }
            Ok(())
        }
        Draft::Array(items) => {
            let index: i64 = step.trim().parse().map_err(|_| {
                let message = format!("path element at position {depth} is not an integer: \"{step}\"");
                SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message)
            })?;
            let length = items.len() as i64;
            let at = if index < 0 { length + index } else { index };
            let inside = (0..length).contains(&at);
            if !rest.is_empty() {
                return match inside {
                    true => edit(&mut items[at as usize], rest, depth + 1, new, create, kind),
                    false => Ok(()),
                };
            }
            match (kind, new) {
                (Edit::Delete, _) if inside => {
                    items.remove(at as usize);
                }
                (Edit::Replace, Some(new)) if inside => items[at as usize] = Draft::Stored(new),
                (Edit::Insert { after }, Some(new)) if inside => {
                    items.insert(at as usize + usize::from(after), Draft::Stored(new));
                }
                (Edit::Replace | Edit::Insert { .. }, Some(new)) if create => {
                    let at = if at < 0 { 0 } else { items.len() };
                    items.insert(at, Draft::Stored(new));
                }
                _ => {}
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

/// The text of the value at a path of a json, cut out of the whole; unquoted when `as_text`.
fn slice(from: &Datum, path: &[&str], as_text: bool) -> Result<Datum> {
    let mut rest = string(from)?.trim();
    for step in path {
        alluvium_base::supervision::poll()?;
        let next = match rest.as_bytes().first() {
            Some(b'{') => super::json::members(rest)?.into_iter().rev().find(|(key, _)| key == step).map(|pair| pair.1),
            Some(b'[') => {
                let items = super::json::items(rest)?;
                step.trim().parse().ok().and_then(|index| items.get(position(items.len(), index)?).copied())
            }
            _ => None,
        };
        match next {
            Some(next) => rest = next,
            None => return Ok(Datum::Null),
        }
    }
    finish(rest, as_text)
}

/// Implements `json ->> key`, which searches only objects.
fn slice_key(from: &Datum, key: &str) -> Result<Datum> {
    if string(from)?.trim().starts_with('{') { slice(from, &[key], true) } else { Ok(Datum::Null) }
}

fn element(from: &Datum, index: i32, as_text: bool) -> Result<Datum> {
    let text = string(from)?.trim();
    if !text.starts_with('[') {
        return Ok(Datum::Null);
    }
    let items = super::json::items(text)?;
    match position(items.len(), index.into()).and_then(|at| items.get(at)) {
        Some(item) => finish(item, as_text),
        None => Ok(Datum::Null),
    }
}

fn finish(text: &str, as_text: bool) -> Result<Datum> {
    Ok(match (as_text, text.as_bytes().first()) {
        (false, _) => Datum::Json(text.into()),
        (true, Some(b'"')) => Datum::text(json::unquote(text)?),
        (true, _) if text == "null" => Datum::Null,
        (true, _) => Datum::text(text),
    })
}
