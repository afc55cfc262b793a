//! JSON constructors: `to_json`, `json_build_object` and similar functions.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::datetime::{DateStyle, format_date, format_iso_8601};
use crate::functions::extensions::postgis;
use crate::functions::framework::define::{array, boolean, scalar, string, typed};
use crate::functions::{ScalarFunction, ValueContext};
use crate::json::{Draft, Jsonb};
use crate::{Array, BaseType, DataType as T, Datum, Numeric, Record, json, text};

const ANY: T = T::new(BaseType::Any);
const ANY_ARRAY: T = T::new(BaseType::AnyArray);
const ELEMENT: T = T::new(BaseType::AnyElement);
const TEXTS: T = T::array_of(BaseType::Text);
/// An upper bound for the quoted text of a date, a time or a UUID.
const MAX_UNESCAPED_BYTES: usize = 64;

/// The signatures of the JSON constructors.
pub static FUNCTIONS: &[ScalarFunction] = &[
    typed("to_json", &[ELEMENT], T::JSON, |context, args, types| to_json(context, &args[0], types[0])),
    typed("to_jsonb", &[ELEMENT], T::JSONB, |context, args, types| {
        to_jsonb(context, &args[0], types[0]).map(Datum::Jsonb)
    }),
    typed("row_to_json", &[T::RECORD], T::JSON, |context, args, types| to_json(context, &args[0], types[0])),
    typed("row_to_json", &[T::RECORD, T::BOOL], T::JSON, |context, args, types| match boolean(&args[1])? {
        true => Ok(Datum::Json(on_lines(context, &args[0], types[0])?.into())),
        false => to_json(context, &args[0], types[0]),
    }),
    typed("array_to_json", &[ANY_ARRAY], T::JSON, |context, args, types| to_json(context, &args[0], types[0])),
    typed("array_to_json", &[ANY_ARRAY, T::BOOL], T::JSON, |context, args, types| match boolean(&args[1])? {
        true => Ok(Datum::Json(on_lines(context, &args[0], types[0])?.into())),
        false => to_json(context, &args[0], types[0]),
    }),
    scalar("json_build_array", &[], T::JSON, |_, _| Ok(Datum::Json("[]".into()))).stable(),
    typed("json_build_array", &[ANY], T::JSON, |context, args, types| {
        build_json(context, |out| {
            out.push('[');
            for (index, (item, data_type)) in args.iter().zip(types).enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                write_json(context, item, *data_type, out)?;
            }
            out.push(']');
            Ok(())
        })
    })
    .variadic()
    .nullable(),
    scalar("jsonb_build_array", &[], T::JSONB, |_, _| Draft::Array(Vec::new()).into_datum()).stable(),
    typed("jsonb_build_array", &[ANY], T::JSONB, |context, args, types| {
        let items = args.iter().zip(types).map(|(item, data_type)| draft(context, item, *data_type));
        Draft::Array(items.collect::<Result<_>>()?).into_datum()
    })
    .variadic()
    .nullable(),
    scalar("json_build_object", &[], T::JSON, |_, _| Ok(Datum::Json("{}".into()))).stable(),
    typed("json_build_object", &[ANY], T::JSON, |context, args, types| {
        check_pairs(args.len())?;
        build_json(context, |out| {
            out.push('{');
            for (index, (pair, types)) in args.chunks(2).zip(types.chunks(2)).enumerate() {
                if index > 0 {
                    out.push_str(", ");
                }
                if pair[0].is_null() {
                    return Err(null_key());
                }
                write_key(context, &pair[0], types[0], out)?;
                out.push_str(" : ");
                write_json(context, &pair[1], types[1], out)?;
            }
            out.push('}');
            Ok(())
        })
    })
    .variadic()
    .nullable(),
    scalar("jsonb_build_object", &[], T::JSONB, |_, _| Draft::Object(Vec::new()).into_datum()).stable(),
    typed("jsonb_build_object", &[ANY], T::JSONB, |context, args, types| {
        check_pairs(args.len())?;
        let mut pairs = Vec::with_capacity(args.len() / 2);
        for (index, (pair, types)) in args.chunks(2).zip(types.chunks(2)).enumerate() {
            if pair[0].is_null() {
                let message = format!("argument {}: key must not be null", index * 2 + 1);
                return Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message));
            }
            pairs.push((Cow::from(key(context, &pair[0], types[0])?), draft(context, &pair[1], types[1])?));
        }
        Draft::Object(pairs).into_datum()
    })
    .variadic()
    .nullable(),
    scalar("json_object", &[TEXTS], T::JSON, |_, args| text_object(&pairs_of(array(&args[0])?)?)),
    scalar("json_object", &[TEXTS, TEXTS], T::JSON, |_, args| text_object(&zip(array(&args[0])?, array(&args[1])?)?)),
    scalar("jsonb_object", &[TEXTS], T::JSONB, |_, args| json_object(&pairs_of(array(&args[0])?)?)),
    scalar("jsonb_object", &[TEXTS, TEXTS], T::JSONB, |_, args| json_object(&zip(array(&args[0])?, array(&args[1])?)?)),
];

fn json_text(text: &str) -> Datum {
    Datum::Json(text.into())
}

/// Creates error 22004 for a key that is NULL.
pub(crate) fn null_key() -> SqlError {
    SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for object key")
}

fn check_pairs(count: usize) -> Result<()> {
    if count.is_multiple_of(2) {
        return Ok(());
    }
    let error = SqlError::new(SqlState::INVALID_PARAMETER_VALUE, "argument list must have even number of elements");
    Err(error.with_hint("The arguments of json_build_object() must consist of alternating keys and values."))
}

/// Converts a value to a json.
pub(crate) fn to_json(context: &ValueContext, value: &Datum, data_type: T) -> Result<Datum> {
    build_json(context, |out| write_json(context, value, data_type, out))
}

fn build_json(context: &ValueContext, write: impl FnOnce(&mut String) -> Result<()>) -> Result<Datum> {
    context.scratch.build(write).map(Datum::Json)
}

/// Appends the value as JSON text. Numbers and booleans are unquoted, dates and times use ISO 8601, and other values
/// become strings.
pub fn write_json(context: &ValueContext, value: &Datum, data_type: T, out: &mut String) -> Result<()> {
    alluvium_base::supervision::poll()?;
    match value {
        Datum::Null => out.push_str("null"),
        Datum::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
        Datum::Json(text) => out.push_str(text),
        Datum::Jsonb(document) => json::format(document.root(), out)?,
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => text::format(value, data_type, context, out)?,
        Datum::Float4(_) | Datum::Float8(_) | Datum::Numeric(_) => {
            let start = out.len();
            text::format(value, data_type, context, out)?;
            // NaN and the infinities are no JSON numbers.
            if !out.ends_with(|c: char| c.is_ascii_digit()) {
                out.insert(start, '"');
                out.push('"');
            }
        }
        // The text of these types never needs an escape.
        Datum::Date(_)
        | Datum::Time(_)
        | Datum::Timetz(..)
        | Datum::Timestamp(_)
        | Datum::Timestamptz(_)
        | Datum::Uuid(_) => {
            let _reserved = alluvium_base::memory::grow(out, MAX_UNESCAPED_BYTES)?;
            out.push('"');
            write_plain(context, value, data_type, out)?;
            out.push('"');
        }
        Datum::Array(array) => write_list(context, array, ",", out)?,
        Datum::Record(record) => write_object(context, record, ",", out)?,
        Datum::Extension(shape) if shape.of.info.base == BaseType::Geometry => {
            let text = postgis::json_of(&shape.bytes)?;
            let _reserved = alluvium_base::memory::grow(out, text.len())?;
            out.push_str(&text);
        }
        _ => match text::verbatim(value, data_type) {
            Some(text) => json::quote(text, out)?,
            None => context.scratch.lend(|text| {
                write_plain(context, value, data_type, text)?;
                json::quote(text, out)
            })?,
        },
    }
    Ok(())
}

/// Formats the value as JSON, with each outermost element or member on its own line.
fn on_lines(context: &ValueContext, value: &Datum, data_type: T) -> Result<String> {
    let mut out = String::new();
    match value {
        Datum::Array(array) => write_list(context, array, ",\n ", &mut out)?,
        Datum::Record(record) => write_object(context, record, ",\n ", &mut out)?,
        _ => write_json(context, value, data_type, &mut out)?,
    }
    Ok(out)
}

fn write_object(context: &ValueContext, record: &Record, separator: &str, out: &mut String) -> Result<()> {
    let shown = context.shown_row(record)?;
    let record = shown.as_deref().unwrap_or(record);
    out.push('{');
    let names = record.row_type.columns.iter().map(|column| &column.0);
    for (index, ((item, data_type), name)) in record.fields().zip(names).enumerate() {
        if index > 0 {
            out.push_str(separator);
        }
        json::quote(name, out)?;
        out.push(':');
        write_json(context, item, data_type, out)?;
    }
    out.push('}');
    Ok(())
}

/// Returns the text of a value that becomes a JSON string. A timestamp has a `T` between the date and the time.
pub(crate) fn plain(context: &ValueContext, value: &Datum, data_type: T) -> Result<String> {
    let mut out = String::new();
    write_plain(context, value, data_type, &mut out).map(|()| out)
}

/// Appends the text that [`plain`] returns.
fn write_plain(context: &ValueContext, value: &Datum, data_type: T, out: &mut String) -> Result<()> {
    match value {
        Datum::Date(days) => format_date(*days, DateStyle::default(), out),
        Datum::Timestamp(us) => format_iso_8601(*us, None, out),
        Datum::Timestamptz(us) => format_iso_8601(*us, Some(&context.time_zone()), out),
        _ => text::format(value, data_type, context, out)?,
    }
    Ok(())
}

/// Appends a [`key`] in quotes.
fn write_key(context: &ValueContext, value: &Datum, data_type: T, out: &mut String) -> Result<()> {
    match value {
        Datum::Text(_) => write_json(context, value, data_type, out),
        _ => json::quote(&key(context, value, data_type)?, out),
    }
}

/// Converts a value to the key of an object member.
pub(crate) fn key(context: &ValueContext, value: &Datum, data_type: T) -> Result<String> {
    match value {
        Datum::Bool(value) => Ok(if *value { "true" } else { "false" }.to_owned()),
        Datum::Array(_) | Datum::Record(_) | Datum::Json(_) | Datum::Jsonb(_) => {
            let message = "key value must be scalar, not array, composite, or json";
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
        value => plain(context, value, data_type),
    }
}

fn write_list(context: &ValueContext, array: &Array, separator: &str, out: &mut String) -> Result<()> {
    fn level(
        context: &ValueContext,
        array: &Array,
        dimension: usize,
        elements: &mut std::slice::Iter<'_, Datum>,
        separator: &str,
        out: &mut String,
    ) -> Result<()> {
        out.push('[');
        for index in 0..array.dimensions[dimension].0 {
            if index > 0 {
                out.push_str(separator);
            }
            match dimension + 1 == array.dimensions.len() {
                true => write_json(context, elements.next().unwrap_or(&Datum::Null), array.element, out)?,
                false => level(context, array, dimension + 1, elements, ",", out)?,
            }
        }
        out.push(']');
        Ok(())
    }
    match array.dimensions.is_empty() {
        true => out.push_str("[]"),
        false => level(context, array, 0, &mut array.elements.iter(), separator, out)?,
    }
    Ok(())
}

/// Converts a value to a jsonb.
pub fn to_jsonb(context: &ValueContext, value: &Datum, data_type: T) -> Result<Jsonb> {
    match value {
        Datum::Jsonb(document) => Ok(document.clone()),
        _ => draft(context, value, data_type)?.build(),
    }
}

/// Converts a row to an object with a member for each field.
fn draft_object<'a>(context: &ValueContext, record: &'a Record) -> Result<Draft<'a>> {
    let mut members = Vec::with_capacity(record.values.len());
    for ((field, data_type), column) in record.fields().zip(&record.row_type.columns) {
        members.push((Cow::Borrowed(column.0.as_str()), draft(context, field, data_type)?));
    }
    Ok(Draft::Object(members))
}

/// Converts a value to a part of a jsonb, by the rules of [`write_json`].
fn draft<'a>(context: &ValueContext, value: &'a Datum, data_type: T) -> Result<Draft<'a>> {
    alluvium_base::supervision::poll()?;
    Ok(match value {
        Datum::Null => Draft::Null,
        Datum::Bool(value) => Draft::Bool(*value),
        Datum::Json(text) => json::parse_draft(text)?,
        Datum::Jsonb(document) => Draft::Stored(document.root()),
        Datum::Text(text) if data_type.base != BaseType::InternalChar => Draft::String(Cow::Borrowed(&**text)),
        Datum::Int2(_) | Datum::Int4(_) | Datum::Int8(_) => {
            Draft::Number(text::to_string(value, data_type, context)?.into())
        }
        Datum::Numeric(number) if number.is_finite() => Draft::number(number),
        Datum::Float4(_) | Datum::Float8(_) => {
            let shown = text::to_string(value, data_type, context)?;
            let number = Numeric::parse(&shown)?;
            if number.is_finite() { Draft::number(&number) } else { Draft::String(shown.into()) }
        }
        Datum::Array(array) => draft_array(context, &array.elements, &array.dimensions, array.element)?,
        Datum::Record(record) => match context.shown_row(record)? {
            // The draft cannot borrow from the temporary row, so it is copied through its text.
            Some(shown) => {
                let mut text = String::new();
                json::format(draft_object(context, &shown)?.build()?.root(), &mut text)?;
                owned(json::parse_draft(&text)?)?
            }
            None => draft_object(context, record)?,
        },
        Datum::Extension(shape) if shape.of.info.base == BaseType::Geometry => {
            owned(json::parse_draft(&postgis::json_of(&shape.bytes)?)?)?
        }
        _ => Draft::String(plain(context, value, data_type)?.into()),
    })
}

/// Copies what a parsed document borrows from its text.
fn owned(parsed: Draft<'_>) -> Result<Draft<'static>> {
    alluvium_base::stack::check()?;
    alluvium_base::supervision::poll()?;
    Ok(match parsed {
        Draft::Null => Draft::Null,
        Draft::Bool(value) => Draft::Bool(value),
        Draft::Number(digits) => Draft::Number(digits.into_owned().into()),
        Draft::String(text) => Draft::String(text.into_owned().into()),
        Draft::Array(items) => Draft::Array(items.into_iter().map(owned).collect::<Result<_>>()?),
        Draft::Object(members) => {
            let copies = members.into_iter().map(|(key, value)| Ok((key.into_owned().into(), owned(value)?)));
            Draft::Object(copies.collect::<Result<_>>()?)
        }
        Draft::Stored(_) => return Err(SqlError::internal("a parsed document has no stored parts")),
    })
}

/// Elements in row-major order as nested arrays.
fn draft_array<'a>(context: &ValueContext, items: &'a [Datum], dimensions: &[(u32, i32)], of: T) -> Result<Draft<'a>> {
    let drafts: Result<Vec<_>> = match dimensions {
        [] | [_] => items.iter().map(|item| draft(context, item, of)).collect(),
        [_, inner @ ..] => {
            let step: usize = inner.iter().map(|(length, _)| *length as usize).product();
            items.chunks(step.max(1)).map(|items| draft_array(context, items, inner, of)).collect()
        }
    };
    drafts.map(Draft::Array)
}

type Pairs<'a> = Vec<(&'a Datum, &'a Datum)>;

fn pairs_of(from: &Array) -> Result<Pairs<'_>> {
    let error = |message| Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, message));
    match from.dimensions.as_slice() {
        [] => {}
        [(length, _)] if length % 2 == 1 => return error("array must have even number of elements"),
        [_] | [_, (2, _)] => {}
        [_, _] => return error("array must have two columns"),
        _ => return error("wrong number of array subscripts"),
    }
    with_keys(from.elements.as_chunks::<2>().0.iter().map(|pair| (&pair[0], &pair[1])).collect())
}

fn with_keys(pairs: Pairs<'_>) -> Result<Pairs<'_>> {
    match pairs.iter().any(|(key, _)| key.is_null()) {
        true => Err(null_key()),
        false => Ok(pairs),
    }
}

fn zip<'a>(keys: &'a Array, values: &'a Array) -> Result<Pairs<'a>> {
    if keys.dimensions.len() > 1 || keys.dimensions.len() != values.dimensions.len() {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "wrong number of array subscripts"));
    }
    match keys.elements.len() == values.elements.len() {
        true => with_keys(keys.elements.iter().zip(&values.elements).collect()),
        false => Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "mismatched array dimensions")),
    }
}

fn text_object(pairs: &Pairs<'_>) -> Result<Datum> {
    let mut out = String::from("{");
    for (index, (key, value)) in pairs.iter().enumerate() {
        if index > 0 {
            out.push_str(", ");
        }
        json::quote(key.as_str().unwrap_or(""), &mut out)?;
        out.push_str(" : ");
        match value.as_str() {
            Some(text) => json::quote(text, &mut out)?,
            None => out.push_str("null"),
        }
    }
    out.push('}');
    Ok(json_text(&out))
}

fn json_object(pairs: &Pairs<'_>) -> Result<Datum> {
    let members = pairs.iter().map(|&(key, item)| Ok((Cow::from(string(key)?), Draft::string_or_null(item.as_str()))));
    Draft::Object(members.collect::<Result<_>>()?).into_datum()
}
