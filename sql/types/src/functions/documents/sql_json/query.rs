//! JSON_EXISTS, JSON_VALUE and JSON_QUERY. Their arguments are those of [`super::Form::Exists`].

use alluvium_base::error::{Result, SqlError, SqlState};

use crate::functions::ValueContext;
use crate::functions::documents::json_member::convert_item;
use crate::functions::documents::jsonpath::{self, Selected};
use crate::functions::framework::define::{int4, unexpected};
use crate::json::{Draft, Json, Jsonb};
use crate::{BaseType, DataType, Datum, json, text};

/// The clauses of an SQL/JSON query function that are flags rather than values.
#[derive(Clone, Copy, Debug)]
pub struct QueryFlags {
    /// Whether a single item is put into an array.
    pub wraps_one: bool,
    /// Whether multiple items are wrapped in an array.
    pub wraps_several: bool,
    /// OMIT QUOTES.
    pub omits_quotes: bool,
    /// ERROR ON EMPTY.
    pub fails_on_empty: bool,
    /// ERROR ON ERROR.
    pub fails_on_error: bool,
    /// Whether JSON_VALUE converts a boolean through `true` or `false`, instead of `t` or `f`.
    pub spells_booleans: bool,
    /// Whether a value that is found gives NULL. The call then only tells whether ON EMPTY or ON ERROR applies.
    pub hides_value: bool,
}

impl QueryFlags {
    /// The flags as an argument of type integer.
    pub fn to_datum(self) -> Datum {
        let flags = [
            self.wraps_one,
            self.wraps_several,
            self.omits_quotes,
            self.fails_on_empty,
            self.fails_on_error,
            self.spells_booleans,
            self.hides_value,
        ];
        Datum::Int4(flags.into_iter().rev().fold(0, |bits, flag| bits << 1 | i32::from(flag)))
    }

    fn from_datum(value: &Datum) -> Result<Self> {
        let bits = int4(value)?;
        let [wraps_one, wraps_several, omits_quotes, fails_on_empty, fails_on_error, spells_booleans, hides_value] =
            [0, 1, 2, 3, 4, 5, 6].map(|at| bits >> at & 1 == 1);
        Ok(Self {
            wraps_one,
            wraps_several,
            omits_quotes,
            fails_on_empty,
            fails_on_error,
            spells_booleans,
            hides_value,
        })
    }
}

/// Applies ON EMPTY and ON ERROR to the result of `evaluate`, which is `None` for no item.
fn answer(
    context: &ValueContext,
    args: &[Datum],
    to: DataType,
    evaluate: impl FnOnce(QueryFlags) -> Result<Option<Datum>>,
) -> Result<Datum> {
    if args[0].is_null() || args[1].is_null() {
        return Ok(Datum::Null);
    }
    let flags = QueryFlags::from_datum(&args[3])?;
    let check = |value: Datum| context.check_domain(&value, to).map(|()| value);
    match evaluate(flags).and_then(|value| value.map(check).transpose()) {
        Ok(Some(_)) if flags.hides_value => Ok(Datum::Null),
        Ok(Some(value)) => Ok(value),
        Ok(None) if flags.fails_on_empty => {
            let column = args[4].as_str().map_or_else(String::new, |name| format!(" of column \"{name}\""));
            Err(SqlError::new(SqlState::new("22035"), format!("no SQL/JSON item found for specified path{column}")))
        }
        Ok(None) => Ok(args[6].clone()),
        Err(error) if !flags.fails_on_error && ["22", "23"].iter().any(|class| error.code().starts_with(class)) => {
            Ok(args[7].clone())
        }
        Err(error) => Err(error),
    }
}

/// The error for a result of the wrong shape.
fn misshapen(args: &[Datum], state: &'static str, function: &str, wanted: &str) -> SqlError {
    let place = args[4].as_str().map_or_else(|| format!("in {function}"), |name| format!("for column \"{name}\""));
    SqlError::new(SqlState::new(state), format!("JSON path expression {place} must return {wanted}"))
}

fn printed(item: &Jsonb) -> Result<String> {
    let mut out = String::new();
    json::format(item.root(), &mut out)?;
    Ok(out)
}

/// Returns the text of a `jsonb` value. A string loses its quotes.
pub(super) fn unquoted(_: &ValueContext, args: &[Datum], _: &[DataType]) -> Result<Datum> {
    let Datum::Jsonb(item) = &args[0] else { return Err(unexpected(&args[0])) };
    match item.root().read()? {
        Json::String(text) => Ok(Datum::text(text)),
        _ => printed(item).map(Datum::text),
    }
}

fn is_document(to: DataType) -> bool {
    !to.array && matches!(to.base, BaseType::Json | BaseType::Jsonb)
}

pub(super) fn exists(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    answer(context, args, types[5], |_| {
        let found = jsonpath::selects_any(&args[..3], context)?;
        Ok(Some(match types[5].base {
            BaseType::Bool => Datum::Bool(found),
            BaseType::Int4 => Datum::Int4(found.into()),
            _ => text::parse(if found { "true" } else { "false" }, types[5], context)?,
        }))
    })
}

pub(super) fn value(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let to = types[5];
    answer(context, args, types[5], |flags| {
        let items = jsonpath::select(&args[..3], context)?;
        let item = match items.as_slice() {
            [] => return Ok(None),
            [Selected { moment: Some(text), .. }] if !is_document(to) => {
                return text::parse(text, to, context).map(Some);
            }
            [item] => &item.json,
            _ => return Err(misshapen(args, "22034", "JSON_VALUE", "single scalar item")),
        };
        let text = match item.root().read()? {
            Json::Array(_) | Json::Object(_) => {
                return Err(misshapen(args, "2203F", "JSON_VALUE", "single scalar item"));
            }
            Json::Null => return Ok(Some(Datum::Null)),
            _ if is_document(to) => printed(item)?,
            Json::String(text) | Json::Number(text) => text.to_owned(),
            Json::Bool(value) if flags.spells_booleans => value.to_string(),
            Json::Bool(value) => if value { "t" } else { "f" }.to_owned(),
        };
        text::parse(&text, to, context).map(Some)
    })
}

pub(super) fn query(context: &ValueContext, args: &[Datum], types: &[DataType]) -> Result<Datum> {
    let to = types[5];
    answer(context, args, types[5], |flags| {
        let mut items = jsonpath::select(&args[..3], context)?;
        let item = match items.len() {
            0 => return Ok(None),
            1 if !flags.wraps_one => items.remove(0).json,
            _ if flags.wraps_several => Draft::array(items.iter().map(|item| item.json.root()))?.build()?,
            _ => {
                let error = misshapen(args, "22034", "JSON_QUERY", "single item when no wrapper is requested");
                return Err(error.with_hint("Use the WITH WRAPPER clause to wrap SQL/JSON items into an array."));
            }
        };
        Ok(Some(match item.root().read()? {
            Json::String(text) if flags.omits_quotes => text::parse(text, to, context)?,
            _ if to.same_type(DataType::JSONB) => Datum::Jsonb(item.clone()),
            Json::Null if to.array || to.is_record() => Datum::Null,
            // With its quotes, a string is no array or row.
            Json::String(_) => text::parse(&printed(&item)?, to, context)?,
            _ if to.array || to.is_record() => convert_item(item.root(), to, context)?,
            _ => text::parse(&printed(&item)?, to, context)?,
        }))
    })
}
