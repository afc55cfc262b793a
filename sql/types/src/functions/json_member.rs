//! Conversion of JSON object members to column values, for `json_to_record` and `json_populate_record`.

use std::sync::Arc;

use serde_json::Value;

use super::define::{jsonb, string, typed};
use super::json::members;
use super::{EvalContext, FunctionRef, ScalarFunction};
use crate::error::{Result, SqlError, SqlState};
use crate::types::{Array, BaseType, DataType as T, Datum, json, text};

const ANY: T = T::new(BaseType::Any);

/// The object, the member's name, and what it is where the object has none; that value's type is the result's.
static MEMBER: ScalarFunction = typed("member of", &[ANY, T::TEXT, ANY], ANY, |context, args, types| {
    if args[0].is_null() {
        return Ok(args[2].clone());
    }
    let no_object = || {
        let message = "cannot call a record function on a value that is no object";
        SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
    };
    let name = string(&args[1])?;
    if let Datum::Json(text) = &args[0] {
        let text = text.trim();
        if !text.starts_with('{') {
            return Err(no_object());
        }
        let found = members(text)?.into_iter().rfind(|(key, _)| key == name);
        return match found {
            None => Ok(args[2].clone()),
            Some((_, "null")) => Ok(Datum::Null),
            // json keeps the text that it was given.
            Some((_, text)) if types[2].same_type(T::JSON) => Ok(Datum::Json(text.into())),
            Some((_, text)) => convert(&json::parse_jsonb(text)?, types[2], context),
        };
    }
    let Value::Object(members) = &**jsonb(&args[0])? else { return Err(no_object()) };
    match members.get(name) {
        None => Ok(args[2].clone()),
        Some(value) => convert(value, types[2], context),
    }
})
.nullable();

/// What the binder makes of a column of a record function; no call by name reaches it.
pub fn member_function() -> FunctionRef {
    FunctionRef::builtin(&MEMBER)
}

fn convert(value: &Value, to: T, context: &EvalContext) -> Result<Datum> {
    match (value, to.base) {
        (Value::Null, _) => return Ok(Datum::Null),
        (_, BaseType::Jsonb) if !to.array => return Ok(Datum::Jsonb(Arc::new(value.clone()))),
        (Value::String(string), base) if to.array || base != BaseType::Json => return text::parse(string, to, context),
        _ => {}
    }
    if let (true, Value::Array(items)) = (to.array, value) {
        let element = to.element().unwrap_or(to);
        let (mut dimensions, mut elements) = (Vec::new(), Vec::new());
        flatten(items, 0, &mut dimensions, &mut elements, element, context)?;
        if elements.is_empty() {
            dimensions.clear();
        }
        return Ok(Datum::Array(Arc::new(Array { element: element.bare(), dimensions, elements })));
    }
    let mut shown = String::new();
    json::format(value, &mut shown);
    text::parse(&shown, to, context)
}

/// Nested JSON arrays are dimensions.
fn flatten(
    items: &[Value],
    depth: usize,
    dimensions: &mut Vec<(u32, i32)>,
    elements: &mut Vec<Datum>,
    element: T,
    context: &EvalContext,
) -> Result<()> {
    let malformed = || {
        SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "malformed JSON array")
            .with_detail("Multidimensional arrays must have sub-arrays with matching dimensions.")
    };
    match dimensions.get(depth) {
        None => dimensions.push((items.len() as u32, 1)),
        Some((length, _)) if *length as usize != items.len() => return Err(malformed()),
        Some(_) => {}
    }
    let json_elements = matches!(element.base, BaseType::Json | BaseType::Jsonb);
    for item in items {
        match item {
            Value::Array(inner) if !json_elements => {
                flatten(inner, depth + 1, dimensions, elements, element, context)?;
            }
            _ if dimensions.len() > depth + 1 => return Err(malformed()),
            item => elements.push(convert(item, element, context)?),
        }
    }
    Ok(())
}
