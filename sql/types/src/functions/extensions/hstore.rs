//! Functions and operators of hstore.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use super::{AvailableExtension, ClassDefinition, ClassEntries, MapType, Oids};
use crate::cast::CastContext;
use crate::extension::Cast;
use crate::functions::documents::json_member::model_row;
use crate::functions::framework::define::{array, jsonb, scalar, string, typed};
use crate::functions::{FunctionRows, ScalarFunction, TableBody, TableFunction, ValueContext};
use crate::json::{Draft, JsonObject, JsonRef};
use crate::scalars::hstore;
use crate::{BaseType, DataType as T, Datum, Parts, json};

const ELEMENT: T = T::new(BaseType::AnyElement);
const TEXTS: T = T::array_of(BaseType::Text);

/// The extension `hstore`.
pub static EXTENSION: AvailableExtension = AvailableExtension {
    types: &[BaseType::Hstore],
    functions: &[BOTH, FUNCTIONS],
    table_functions: TABLE_FUNCTIONS,
    operator_classes: &[
        ClassDefinition::new("gin", "gin_hstore_ops", T::HSTORE, ClassEntries::Keys),
        ClassDefinition::new("gist", "gist_hstore_ops", T::HSTORE, ClassEntries::Keys),
    ],
    array_casts: &[Cast { from: TEXTS, to: T::HSTORE, context: CastContext::Explicit, convert: of_pairs }],
    map_type: Some(MapType { base: BaseType::Hstore, assignment: &ASSIGN_KEY }),
    oids: Oids {
        functions: "
            akeys 9500(hstore)
            avals 9501(hstore)
            defined 9502(hstore,text)
            delete 9503(hstore,text) 9504(hstore,_text) 9505(hstore,hstore)
            each 9506(hstore)
            exist 9507(hstore,text)
            exists_all 9508(hstore,_text)
            exists_any 9509(hstore,_text)
            fetchval 9510(hstore,text)
            hs_concat 9511(hstore,hstore)
            hs_contained 9512(hstore,hstore)
            hs_contains 9513(hstore,hstore)
            hstore 9514(text,text) 9515(_text) 9516(_text,_text) 9597(record)
            hstore_to_array 9517(hstore)
            hstore_to_json 9518(hstore)
            hstore_to_jsonb 9519(hstore)
            populate_record 9598(anyelement,hstore)
            skeys 9520(hstore)
            slice 9521(hstore,_text)
            slice_array 9522(hstore,_text)
            svals 9523(hstore)",
        types: "hstore hstore_in 15784 15785 15786 15787",
        ..Oids::NONE
    },
    ..AvailableExtension::new("hstore", "1.8", "data type for storing sets of (key, value) pairs")
};

fn map(value: &Datum) -> Result<JsonObject<'_>> {
    jsonb(value)?.as_object().ok_or_else(|| crate::functions::framework::define::unexpected(value))
}

fn datum<'a>(pairs: Vec<(Cow<'a, str>, Draft<'a>)>) -> Result<Datum> {
    Draft::Object(pairs).into_datum()
}

fn text(value: Option<JsonRef<'_>>) -> Datum {
    value.and_then(JsonRef::as_str).map_or(Datum::Null, Datum::text)
}

fn value(datum: &Datum) -> Result<Draft<'_>> {
    if datum.is_null() { Ok(Draft::Null) } else { Ok(Draft::String(string(datum)?.into())) }
}

/// The elements of a text array that are not NULL.
fn keys(datum: &Datum) -> Result<hashbrown::HashSet<&str>> {
    array(datum)?.elements.iter().filter(|key| !key.is_null()).map(string).collect()
}

/// `h[key] := value`. A NULL hstore counts as empty.
static ASSIGN_KEY: ScalarFunction = scalar("hstore_assign", &[T::HSTORE, T::TEXT, T::TEXT], T::HSTORE, |_, args| {
    if args[1].is_null() {
        let message = "hstore subscript in assignment must not be null";
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, message));
    }
    let pair = with_key(&args[1], &args[2])?;
    if args[0].is_null() { Ok(pair) } else { joined(&args[0], &pair) }
})
.nullable();

fn texts(elements: impl Iterator<Item = Datum>) -> Result<Datum> {
    Ok(Parts::collect(elements.map(Ok))?.into_list(T::TEXT))
}

fn retain(value: &Datum, keep: impl Fn(&str, JsonRef<'_>) -> bool) -> Result<Datum> {
    Draft::object(map(value)?.iter().filter(|&(key, value)| keep(key, value)))?.into_datum()
}

fn with_key(key: &Datum, value_of: &Datum) -> Result<Datum> {
    if key.is_null() { Ok(Datum::Null) } else { datum(vec![(string(key)?.into(), value(value_of)?)]) }
}

/// Builds an hstore from an array of the form `{a,1,b,2}` or `{{a,1},{b,2}}`.
fn of_pairs(pairs: &Datum) -> Result<Datum> {
    let pairs = array(pairs)?;
    if !pairs.elements.len().is_multiple_of(2) || pairs.dimensions.get(1).is_some_and(|(length, _)| *length != 2) {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "array must have even number of elements"));
    }
    let pairs = pairs.elements.as_chunks::<2>().0.iter().map(|pair| Ok((key_text(&pair[0])?, value(&pair[1])?)));
    datum(pairs.collect::<Result<_>>()?)
}

fn key_text(key: &Datum) -> Result<Cow<'_, str>> {
    if key.is_null() {
        return Err(SqlError::new(SqlState::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key"));
    }
    string(key).map(Cow::Borrowed)
}

fn of_columns(keys: &Datum, values: &Datum) -> Result<Datum> {
    if keys.is_null() {
        return Ok(Datum::Null);
    }
    let keys = &array(keys)?.elements;
    let values = if values.is_null() { &vec![Datum::Null; keys.len()] } else { &array(values)?.elements };
    if keys.len() != values.len() {
        return Err(SqlError::new(SqlState::ARRAY_SUBSCRIPT_ERROR, "arrays must have same bounds"));
    }
    let pairs = keys.iter().zip(values).map(|(key, of_key)| Ok((key_text(key)?, value(of_key)?)));
    datum(pairs.collect::<Result<_>>()?)
}

fn joined(left: &Datum, right: &Datum) -> Result<Datum> {
    Draft::object(map(left)?.iter().chain(map(right)?.iter()))?.into_datum()
}

fn as_json(value: &Datum) -> Result<Datum> {
    let mut text = String::new();
    json::format(jsonb(value)?, &mut text)?;
    Ok(Datum::Json(text.into()))
}

/// Converts the fields of a row to the key-value pairs of an `hstore`.
fn of_row(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    let row = model_row("hstore", &args[0], types[0], context)?;
    let pair = |(field, (name, data_type)): (&Datum, &(String, T))| {
        let shown = (!field.is_null()).then(|| crate::text::to_string(field, *data_type, context)).transpose()?;
        Ok((Cow::from(name.clone()), Draft::string_or_null(shown)))
    };
    datum(row.values.iter().zip(&row.row_type.columns).map(pair).collect::<Result<_>>()?)
}

/// Replaces each field of a row for which the hstore has a key.
fn populate_record(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    let row = model_row("populate_record", &args[0], types[0], context)?;
    if args[1].is_null() {
        return Ok(args[0].clone());
    }
    let pairs = map(&args[1])?;
    let fields = row.values.into_iter().zip(&row.row_type.columns).map(|(old, (name, data_type))| {
        let field = match pairs.get(name) {
            Some(value) => {
                value.as_str().map_or(Ok(Datum::Null), |text| crate::text::parse(text, *data_type, context))?
            }
            None => old,
        };
        context.check_domain(&field, *data_type).map(|()| field)
    });
    Parts::collect(fields)?.into_record(&row.row_type)
}

macro_rules! twice {
    ($($name:literal $symbol:literal $args:expr, $result:expr, $eval:expr;)*) => {
        /// The hstore operations that exist both as an operator and as a function.
        static BOTH: &[ScalarFunction] =
            &[$(scalar($name, $args, $result, $eval), scalar($symbol, $args, $result, $eval).infix()),*];
    };
}

twice! {
    "fetchval" "->" &[T::HSTORE, T::TEXT], T::TEXT, |_, args| Ok(text(map(&args[0])?.get(string(&args[1])?)));
    "slice_array" "->" &[T::HSTORE, TEXTS], TEXTS, |_, args| {
        let map = map(&args[0])?;
        let found = |key: &Datum| Ok(if key.is_null() { Datum::Null } else { text(map.get(string(key)?)) });
        let keys = array(&args[1])?;
        Parts::collect(keys.elements.iter().map(found))?.into_array(T::TEXT, keys.dimensions.clone())
    };
    "hs_concat" "||" &[T::HSTORE, T::HSTORE], T::HSTORE, |_, args| joined(&args[0], &args[1]);
    "exist" "?" &[T::HSTORE, T::TEXT], T::BOOL, |_, args| Ok(Datum::Bool(map(&args[0])?.contains_key(string(&args[1])?)));
    "exists_any" "?|" &[T::HSTORE, TEXTS], T::BOOL, |_, args| {
        let map = map(&args[0])?;
        Ok(Datum::Bool(keys(&args[1])?.into_iter().any(|key| map.contains_key(key))))
    };
    "exists_all" "?&" &[T::HSTORE, TEXTS], T::BOOL, |_, args| {
        let map = map(&args[0])?;
        Ok(Datum::Bool(keys(&args[1])?.into_iter().all(|key| map.contains_key(key))))
    };
    "hs_contains" "@>" &[T::HSTORE, T::HSTORE], T::BOOL, |_, args| {
        Ok(Datum::Bool(json::contains(jsonb(&args[0])?, jsonb(&args[1])?)?))
    };
    "hs_contained" "<@" &[T::HSTORE, T::HSTORE], T::BOOL, |_, args| {
        Ok(Datum::Bool(json::contains(jsonb(&args[1])?, jsonb(&args[0])?)?))
    };
    "delete" "-" &[T::HSTORE, T::TEXT], T::HSTORE, |_, args| {
        let gone = string(&args[1])?;
        retain(&args[0], |key, _| key != gone)
    };
    "delete" "-" &[T::HSTORE, TEXTS], T::HSTORE, |_, args| {
        let gone = keys(&args[1])?;
        retain(&args[0], |key, _| !gone.contains(key))
    };
    "delete" "-" &[T::HSTORE, T::HSTORE], T::HSTORE, |_, args| {
        let gone = map(&args[1])?;
        retain(&args[0], |key, value| gone.get(key) != Some(value))
    };
}

/// The hstore functions and operators that are not in `BOTH`.
static FUNCTIONS: &[ScalarFunction] = &[
    scalar("hstore", &[T::TEXT, T::TEXT], T::HSTORE, |_, args| with_key(&args[0], &args[1])).nullable(),
    scalar("hstore", &[TEXTS], T::HSTORE, |_, args| of_pairs(&args[0])),
    scalar("hstore", &[TEXTS, TEXTS], T::HSTORE, |_, args| of_columns(&args[0], &args[1])).nullable(),
    typed("hstore", &[T::RECORD], T::HSTORE, of_row).nullable(),
    typed("populate_record", &[ELEMENT, T::HSTORE], ELEMENT, populate_record).nullable(),
    typed("#=", &[ELEMENT, T::HSTORE], ELEMENT, populate_record).nullable().infix(),
    scalar("akeys", &[T::HSTORE], TEXTS, |_, args| texts(map(&args[0])?.iter().map(|(key, _)| Datum::text(key)))),
    scalar("avals", &[T::HSTORE], TEXTS, |_, args| texts(map(&args[0])?.iter().map(|(_, item)| text(Some(item))))),
    scalar("hstore_to_array", &[T::HSTORE], TEXTS, |_, args| {
        texts(map(&args[0])?.iter().flat_map(|(key, value)| [Datum::text(key), text(Some(value))]))
    }),
    scalar("defined", &[T::HSTORE, T::TEXT], T::BOOL, |_, args| {
        Ok(Datum::Bool(map(&args[0])?.get(string(&args[1])?).is_some_and(|value| !value.is_null())))
    }),
    scalar("slice", &[T::HSTORE, TEXTS], T::HSTORE, |_, args| {
        let wanted = keys(&args[1])?;
        retain(&args[0], |key, _| wanted.contains(key))
    }),
    scalar("hstore_to_json", &[T::HSTORE], T::JSON, |_, args| as_json(&args[0])),
    scalar("hstore_to_jsonb", &[T::HSTORE], T::JSONB, |_, args| Ok(args[0].clone())),
];

fn rows(value: &Datum, row: impl Fn(&str, Option<&str>) -> Vec<Datum>) -> Result<FunctionRows> {
    if value.is_null() {
        return Ok(Box::new(std::iter::empty()));
    }
    let rows = hstore::pairs(jsonb(value)?).map_polled(|(key, value)| row(key, value)).collect::<Result<Vec<_>>>()?;
    Ok(Box::new(rows.into_iter().map(Ok)))
}

/// The set-returning functions of hstore.
static TABLE_FUNCTIONS: &[TableFunction] = &[
    TableFunction {
        name: "each",
        args: &[T::HSTORE],
        columns: &[("key", T::TEXT), ("value", T::TEXT)],
        body: TableBody::Plain(|_, args| {
            rows(&args[0], |key, value| vec![Datum::text(key), value.map_or(Datum::Null, Datum::text)])
        }),
    },
    TableFunction {
        name: "skeys",
        args: &[T::HSTORE],
        columns: &[("skeys", T::TEXT)],
        body: TableBody::Plain(|_, args| rows(&args[0], |key, _| vec![Datum::text(key)])),
    },
    TableFunction {
        name: "svals",
        args: &[T::HSTORE],
        columns: &[("svals", T::TEXT)],
        body: TableBody::Plain(|_, args| rows(&args[0], |_, value| vec![value.map_or(Datum::Null, Datum::text)])),
    },
];
