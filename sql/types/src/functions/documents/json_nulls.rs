//! JSON functions that decide what becomes of nulls: `json_strip_nulls`, `jsonb_strip_nulls` and `jsonb_set_lax`.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::json::{items, members};
use super::json_path::{Edit, delete_path, set};
use crate::functions::framework::define::{boolean, jsonb, scalar, string};
use crate::functions::{ScalarFunction, ValueContext};
use crate::json::{Draft, JsonRef};
use crate::{BaseType, DataType as T, Datum, json};

const J: T = T::JSONB;
const PATH: T = T::array_of(BaseType::Text);

/// The signatures of `json_strip_nulls`, `jsonb_strip_nulls` and `jsonb_set_lax`.
pub static FUNCTIONS: &[ScalarFunction] = &[
    scalar("json_strip_nulls", &[T::JSON], T::JSON, strip),
    scalar("json_strip_nulls", &[T::JSON, T::BOOL], T::JSON, strip),
    scalar("jsonb_strip_nulls", &[J], J, strip),
    scalar("jsonb_strip_nulls", &[J, T::BOOL], J, strip),
    scalar("jsonb_set_lax", &[J, PATH, J], J, set_lax).nullable(),
    scalar("jsonb_set_lax", &[J, PATH, J, T::BOOL], J, set_lax).nullable(),
    scalar("jsonb_set_lax", &[J, PATH, J, T::BOOL, T::TEXT], J, set_lax).nullable(),
];

fn strip(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    let in_arrays = args.get(1).map_or(Ok(false), boolean)?;
    let Datum::Json(text) = &args[0] else {
        return strip_value(jsonb(&args[0])?, in_arrays)?.into_datum();
    };
    let mut out = String::with_capacity(text.len());
    strip_text(text.trim(), in_arrays, &mut out)?;
    Ok(Datum::Json(out.into()))
}

fn strip_value(value: JsonRef<'_>, in_arrays: bool) -> Result<Draft<'_>> {
    alluvium_base::supervision::poll()?;
    if let Some(array) = value.as_array() {
        let kept = array.iter().filter(|item| !in_arrays || !item.is_null());
        kept.map(|item| strip_value(item, in_arrays)).collect::<Result<_>>().map(Draft::Array)
    } else if let Some(object) = value.as_object() {
        let kept = object.iter().filter(|(_, item)| !item.is_null());
        let stripped = kept.map(|(key, item)| Ok((Cow::Borrowed(key), strip_value(item, in_arrays)?)));
        stripped.collect::<Result<_>>().map(Draft::Object)
    } else {
        Ok(Draft::Stored(value))
    }
}

/// Appends a valid document without its nulls and its white space.
fn strip_text(text: &str, in_arrays: bool, out: &mut String) -> Result<()> {
    alluvium_base::supervision::descend()?;
    let (parts, brackets): (Vec<(Option<String>, &str)>, _) = match text.as_bytes().first() {
        Some(b'{') => (members(text)?.into_iter().map(|(key, value)| (Some(key), value)).collect(), ['{', '}']),
        Some(b'[') => (items(text)?.into_iter().map(|item| (None, item)).collect(), ['[', ']']),
        _ => {
            out.push_str(text);
            return Ok(());
        }
    };
    out.push(brackets[0]);
    for (at, (key, value)) in
        parts.iter().filter(|(key, value)| *value != "null" || key.is_none() && !in_arrays).enumerate()
    {
        out.push_str(if at > 0 { "," } else { "" });
        if let Some(key) = key {
            json::quote(key, out)?;
            out.push(':');
        }
        strip_text(value, in_arrays, out)?;
    }
    out.push(brackets[1]);
    Ok(())
}

fn set_lax(_: &ValueContext, args: &[Datum]) -> Result<Datum> {
    if args[0].is_null() || args[1].is_null() || args.get(3).is_some_and(Datum::is_null) {
        return Ok(Datum::Null);
    }
    let create = args.get(3).map_or(Ok(true), boolean)?;
    match args.get(4).map_or(Some("use_json_null"), |treatment| string(treatment).ok()) {
        Some(_) if !args[2].is_null() => set(args, create, Edit::Replace),
        Some("use_json_null") => {
            set(&[args[0].clone(), args[1].clone(), Draft::Null.into_datum()?], create, Edit::Replace)
        }
        Some("delete_key") => delete_path(&args[0], &args[1]),
        Some("return_target") => Ok(args[0].clone()),
        Some("raise_exception") => Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "JSON value must not be null")
            .with_detail("Exception was raised because null_value_treatment is \"raise_exception\".")
            .with_hint(
                "To avoid, either change the null_value_treatment argument or ensure that an SQL NULL is not passed.",
            )),
        _ => {
            let message =
                r#"null_value_treatment must be "delete_key", "return_target", "use_json_null", or "raise_exception""#;
            Err(SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message))
        }
    }
}
