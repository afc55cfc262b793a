//! Conversion of JSON objects to rows: `json_populate_record`, and the columns of `json_to_record`.

use std::borrow::Cow;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::supervision::Polled;

use super::json::{items, members};
use crate::functions::framework::define::{string, typed, unexpected};
use crate::functions::{
    FunctionRef, FunctionRows, ScalarFunction, TableBody, TableFunction, TableFunctionRef, ValueContext,
};
use crate::json::{JsonObject, JsonRef};
use crate::{Array, BaseType, DataType as T, Datum, Parts, Record, json, text};

const ANY: T = T::new(BaseType::Any);
const ELEMENT: T = T::new(BaseType::AnyElement);

/// A part of a JSON document. A part of a `json` value keeps its original text.
#[derive(Clone, Copy)]
enum Node<'a> {
    Text(&'a str),
    Stored(JsonRef<'a>),
}

impl<'a> Node<'a> {
    fn of(document: &'a Datum) -> Result<Self> {
        match document {
            Datum::Json(text) => Ok(Self::Text(text.trim())),
            Datum::Jsonb(value) => Ok(Self::Stored(value.root())),
            other => Err(unexpected(other)),
        }
    }

    fn is_null(self) -> bool {
        match self {
            Self::Text(text) => text == "null",
            Self::Stored(value) => value.is_null(),
        }
    }

    fn is_array(self) -> bool {
        match self {
            Self::Text(text) => text.starts_with('['),
            Self::Stored(value) => value.as_array().is_some(),
        }
    }

    fn items(self) -> Result<Option<Vec<Self>>> {
        Ok(match self {
            Self::Text(text) if self.is_array() => Some(items(text)?.into_iter().map(Self::Text).collect()),
            Self::Stored(value) if let Some(items) = value.as_array() => {
                Some(items.iter().map_polled(Self::Stored).collect::<Result<_>>()?)
            }
            _ => None,
        })
    }

    fn object(self) -> Result<Option<Object<'a>>> {
        Ok(match self {
            Self::Text(text) if text.starts_with('{') => Some(Object::Text(members(text)?)),
            Self::Stored(value) => value.as_object().map(Object::Stored),
            _ => None,
        })
    }

    /// Returns the JSON object from which a row is populated. Fails with 22023 if the node is not an object.
    fn row(self) -> Result<Object<'a>> {
        let kind = if self.is_array() { "an array" } else { "a scalar" };
        self.object()?.ok_or_else(|| invalid(format!("cannot call populate_composite on {kind}")))
    }

    /// The characters of a string.
    fn string(self) -> Result<Option<Cow<'a, str>>> {
        Ok(match self {
            Self::Text(text) if text.starts_with('"') => Some(json::unquote(text)?),
            Self::Stored(value) => value.as_str().map(Cow::Borrowed),
            _ => None,
        })
    }

    fn text(self) -> Result<Cow<'a, str>> {
        Ok(match self {
            Self::Text(text) => text.into(),
            Self::Stored(value) => {
                let mut shown = String::new();
                json::format(value, &mut shown)?;
                shown.into()
            }
        })
    }
}

enum Object<'a> {
    Text(Vec<(String, &'a str)>),
    Stored(JsonObject<'a>),
}

impl<'a> Object<'a> {
    /// Returns the last member with this name.
    fn get(&self, name: &str) -> Option<Node<'a>> {
        match self {
            Self::Text(members) => members.iter().rfind(|(key, _)| key == name).map(|(_, text)| Node::Text(text)),
            Self::Stored(members) => members.get(name).map(Node::Stored),
        }
    }
}

fn invalid(message: String) -> SqlError {
    SqlError::new(SqlState::INVALID_PARAMETER_VALUE, message)
}

/// The function that extracts a column from a JSON object. Its arguments are the object, the member's name, and the
/// default for a missing member. The result has the type of the default.
static MEMBER: ScalarFunction = typed("member of", &[ANY, T::TEXT, ANY], ANY, |context, args, types| {
    if args[0].is_null() {
        return Ok(args[2].clone());
    }
    let name = string(&args[1])?;
    match Node::of(&args[0])?.row()?.get(name) {
        None => Ok(args[2].clone()),
        Some(node) => convert(node, types[2], &args[2], name, context),
    }
})
.nullable();

/// The internal function for a column of a record function; not callable by name.
pub fn member_function() -> FunctionRef {
    FunctionRef::builtin(&MEMBER)
}

/// The functions that convert a JSON object to one row.
pub static FUNCTIONS: &[ScalarFunction] = &[
    typed("json_populate_record", &[ELEMENT, T::JSON], ELEMENT, populate_record).nullable(),
    typed("jsonb_populate_record", &[ELEMENT, T::JSONB], ELEMENT, populate_record).nullable(),
    typed("jsonb_populate_record_valid", &[ELEMENT, T::JSONB], T::BOOL, |context, args, types| {
        match populate_record(context, args, types) {
            Err(error) if !["22", "23"].iter().any(|class| error.code().starts_with(class)) => Err(error),
            populated => Ok(Datum::Bool(populated.is_ok())),
        }
    })
    .nullable(),
];

/// The functions that make a row of each object in an array.
pub static TABLE_FUNCTIONS: [TableFunction; 2] = [
    TableFunction {
        name: "json_populate_recordset",
        args: &[ELEMENT, T::JSON],
        columns: &[("json_populate_recordset", ELEMENT)],
        body: TableBody::Plain(|context, args| populate_recordset("json_populate_recordset", args, context)),
    },
    TableFunction {
        name: "jsonb_populate_recordset",
        args: &[ELEMENT, T::JSONB],
        columns: &[("jsonb_populate_recordset", ELEMENT)],
        body: TableBody::Plain(|context, args| populate_recordset("jsonb_populate_recordset", args, context)),
    },
];

impl TableFunctionRef {
    /// Returns whether the function takes its row type from its first argument, which therefore must not be NULL.
    pub fn needs_model_row(&self) -> bool {
        TABLE_FUNCTIONS.iter().any(|function| self.is(function))
    }
}

/// The row that a function fills in: its first argument, or a row of NULLs of that argument's type.
pub(crate) fn model_row(function: &str, base: &Datum, data_type: T, context: &ValueContext) -> Result<Record> {
    match base {
        Datum::Record(record) => Ok(Record::clone(context.shown_row(record)?.as_ref().unwrap_or(record))),
        _ if data_type.is_composite() => Ok(Record::of_nulls(context.row_type(data_type)?)),
        _ if data_type.is_record() => {
            let message = format!("could not determine row type for result of {function}");
            Err(SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message).with_hint(
                "Provide a non-null record argument, or call the function in the FROM clause using a column definition list.",
            ))
        }
        _ => {
            Err(SqlError::new(SqlState::DATATYPE_MISMATCH, format!("first argument of {function} must be a row type")))
        }
    }
}

fn populate_record(context: &ValueContext, args: &[Datum], types: &[T]) -> Result<Datum> {
    let function = if types[1].same_type(T::JSON) { "json_populate_record" } else { "jsonb_populate_record" };
    let model = model_row(function, &args[0], types[0], context)?;
    if args[1].is_null() { Ok(args[0].clone()) } else { populate(model, &Node::of(&args[1])?.row()?, context) }
}

fn populate_recordset(function: &str, args: &[Datum], context: &ValueContext) -> Result<FunctionRows> {
    let model = model_row(function, &args[0], if args[0].is_null() { T::RECORD } else { ANY }, context)?;
    if args[1].is_null() {
        return Ok(Box::new(std::iter::empty()));
    }
    let document = Node::of(&args[1])?;
    let Some(items) = document.items()? else {
        let kind = match document {
            Node::Text(text) if text.starts_with('{') => "an object",
            Node::Text(_) => "a scalar",
            Node::Stored(_) => "a non-array",
        };
        return Err(invalid(format!("cannot call {function} on {kind}")));
    };
    let no_object = || invalid(format!("argument of {function} must be an array of objects"));
    let row = |item: Node<'_>| Ok(vec![populate(model.clone(), &item.object()?.ok_or_else(no_object)?, context)?]);
    Ok(Box::new(items.into_iter().map(row).collect::<Result<Vec<_>>>()?.into_iter().map(Ok)))
}

/// Replaces each field of a row for which the object has a member. All fields must satisfy their domains.
fn populate(row: Record, object: &Object<'_>, context: &ValueContext) -> Result<Datum> {
    alluvium_base::supervision::descend()?;
    let fields = row.values.into_iter().zip(&row.row_type.columns).map(|(old, (name, data_type))| {
        let value = match object.get(name) {
            Some(node) => convert(node, *data_type, &old, name, context)?,
            None => old,
        };
        context.check_domain(&value, *data_type).map(|()| value)
    });
    context.statement_row(Parts::collect(fields)?.into_record(&row.row_type)?)
}

/// Converts a JSON item to an SQL array or row.
pub(crate) fn convert_item(item: JsonRef<'_>, to: T, context: &ValueContext) -> Result<Datum> {
    convert(Node::Stored(item), to, &Datum::Null, "", context)
}

/// Converts the member `key`, given as valid JSON text without surrounding white space, to the type `to`.
pub fn json_member_value(text: &str, to: T, key: &str, context: &ValueContext) -> Result<Datum> {
    convert(Node::Text(text), to, &Datum::Null, key, context)
}

/// Converts the JSON member `key` to the type `to`. A row takes its missing fields from `base`.
fn convert(node: Node<'_>, to: T, base: &Datum, key: &str, context: &ValueContext) -> Result<Datum> {
    if node.is_null() {
        return Ok(Datum::Null);
    }
    let is_document = !to.array && matches!(to.base, BaseType::Json | BaseType::Jsonb);
    match node {
        Node::Stored(value) if to.same_type(T::JSONB) => value.to_datum(),
        _ if !is_document && let Some(string) = node.string()? => text::parse(&string, to, context),
        _ if to.is_record() => populate(model_row("populate_composite", base, to, context)?, &node.row()?, context),
        _ if to.array => {
            let element = to.element().unwrap_or(to);
            let dimensions = dimensions(node)?;
            let mut items = Vec::new();
            flatten(node, &dimensions, &mut Vec::new(), key, &mut items)?;
            let dimensions = if items.is_empty() { Vec::new() } else { dimensions };
            let elements = items.into_iter().map(|item| convert(item, element, &Datum::Null, key, context));
            Parts::collect(elements)?.into_array(element.bare(), dimensions)
        }
        _ => text::parse(&node.text()?, to, context),
    }
}

/// The dimensions of nested JSON arrays, which their first elements decide. There is at least one.
fn dimensions(node: Node<'_>) -> Result<Vec<(u32, i32)>> {
    let mut found = Vec::new();
    let mut next = Some(node);
    while let Some(items) = next.map(Node::items).transpose()?.flatten() {
        if found.len() == Array::MAX_DIMENSIONS {
            let message =
                format!("number of array dimensions (7) exceeds the maximum allowed ({})", Array::MAX_DIMENSIONS);
            return Err(SqlError::new(SqlState::PROGRAM_LIMIT_EXCEEDED, message));
        }
        found.push((items.len() as u32, 1));
        next = items.first().copied();
    }
    Ok(if found.is_empty() { vec![(0, 1)] } else { found })
}

/// Appends the elements of the nested arrays at `path`.
fn flatten<'a>(
    node: Node<'a>,
    dimensions: &[(u32, i32)],
    path: &mut Vec<usize>,
    key: &str,
    elements: &mut Vec<Node<'a>>,
) -> Result<()> {
    let Some((length, _)) = dimensions.get(path.len()) else {
        elements.push(node);
        return Ok(());
    };
    let Some(items) = node.items()? else {
        let subscripts: Vec<String> = path.iter().map(|at| format!("[{at}]")).collect();
        let part = if path.is_empty() { "value".to_owned() } else { format!("array element {}", subscripts.concat()) };
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "expected JSON array")
            .with_hint(format!("See the {part} of key \"{key}\".")));
    };
    if items.len() != *length as usize {
        return Err(SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, "malformed JSON array")
            .with_detail("Multidimensional arrays must have sub-arrays with matching dimensions."));
    }
    for (at, item) in items.into_iter().enumerate() {
        path.push(at);
        flatten(item, dimensions, path, key, elements)?;
        path.pop();
    }
    Ok(())
}
