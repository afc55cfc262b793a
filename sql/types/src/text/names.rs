//! Types that name objects of the catalog: regclass, regtype and the like.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;

use super::identifiers::{ObjectName, split_qualified_name, split_signature, unqualified_name};
use super::is_blank;
use super::keywords::{KeywordKind, keyword_kind};
use super::numbers::parse_oid;
use crate::functions::ValueContext;
use crate::text_search::objects::{self, TextSearchKind};
use crate::{BaseType, DataType, Datum, TypeLookup};

/// The input function of `regclass` and its relatives.
pub(super) fn parse_object(text: &str, base: BaseType, context: &ValueContext) -> Result<u32> {
    if text == "-" && writes_zero_as_dash(base) {
        return Ok(0);
    }
    if !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_oid(text, "oid");
    }
    let missing = |state, noun: &str, name: &str| SqlError::new(state, format!("{noun} \"{name}\" does not exist"));
    match base {
        BaseType::Regtype => type_by_name(text, context).map(DataType::declared_oid),
        BaseType::Regproc => {
            usable_name(text, context)?;
            catalog(context)?.function_by_name(text, &context.search_path())
        }
        BaseType::Regprocedure => function_with_arguments(text, context)?
            .ok_or_else(|| missing(SqlState::UNDEFINED_FUNCTION, "function", text)),
        BaseType::Regoper => {
            usable_name(text, context)?;
            catalog(context)?.operator_by_name(text, None, &context.search_path())
        }
        BaseType::Regoperator => operator_with_operands(text, context),
        BaseType::Regclass => {
            context.require_usage(text)?;
            match context.relation_oid(text)? {
                Some(oid) => Ok(oid),
                None => Err(missing(SqlState::UNDEFINED_TABLE, "relation", &split_qualified_name(text)?.join("."))),
            }
        }
        BaseType::Regconfig => objects::oid_of(TextSearchKind::Configuration, text, context),
        BaseType::Regdictionary => objects::oid_of(TextSearchKind::Dictionary, text, context),
        BaseType::Regnamespace => {
            let name = unqualified_name(text)?;
            context.object_oid(base, &name)?.ok_or_else(|| missing(SqlState::INVALID_SCHEMA_NAME, "schema", &name))
        }
        BaseType::Regrole => {
            let name = unqualified_name(text)?;
            context.object_oid(base, &name)?.ok_or_else(|| missing(SqlState::UNDEFINED_OBJECT, "role", &name))
        }
        _ => Err(SqlError::unsupported(format!("{} input by name", base.info().name))),
    }
}

/// Whether `-` stands for the OID 0. It does not where it could be the name of an operator.
fn writes_zero_as_dash(base: BaseType) -> bool {
    !matches!(base, BaseType::Oid | BaseType::Xid | BaseType::Regoper | BaseType::Regoperator)
}

/// Implements `to_regclass` and its relatives. Returns the OID that the input function of `base` finds, or NULL if the text
/// does not name exactly one object.
pub fn find_object(text: &str, base: BaseType, context: &ValueContext) -> Result<Datum> {
    Ok(if_found(text, parse_object(text, base, context))?.map_or(Datum::Null, Datum::Oid))
}

/// Looks up a type like [`type_by_name`], but returns `None` if there is none.
pub fn find_type(text: &str, context: &ValueContext) -> Result<Option<DataType>> {
    if_found(text, type_by_name(text, context))
}

/// Discards the errors that mean that `text` names no single object. Other errors, such as a missing privilege, remain.
fn if_found<T>(text: &str, found: Result<T>) -> Result<Option<T>> {
    found.map(Some).or_else(|error| match error.state() {
        SqlState::UNDEFINED_TABLE
        | SqlState::UNDEFINED_OBJECT
        | SqlState::UNDEFINED_FUNCTION
        | SqlState::UNDEFINED_PARAMETER
        | SqlState::AMBIGUOUS_FUNCTION
        | SqlState::INVALID_SCHEMA_NAME
        | SqlState::INVALID_NAME
        | SqlState::INVALID_TEXT_REPRESENTATION
        | SqlState::NUMERIC_VALUE_OUT_OF_RANGE
        | SqlState::TOO_MANY_ARGUMENTS => Ok(None),
        SqlState::SYNTAX_ERROR if text.chars().all(is_blank) => Ok(None),
        _ => Err(error),
    })
}

fn catalog(context: &ValueContext) -> Result<&dyn TypeLookup> {
    context.types().ok_or_else(|| SqlError::unsupported("looking up a function without a catalog"))
}

/// Fails with 42501 if a name is qualified by a schema that the current role may not use.
fn require_usage(name: &ObjectName, context: &ValueContext) -> Result<()> {
    // The check makes a plan depend on the whole catalog, and the built-in names are no secret.
    let Some(schema) = name.schema.as_deref().filter(|schema| *schema != "pg_catalog") else { return Ok(()) };
    context.require_schema_usage(&format!("{}.{}", quote_identifier(schema), quote_identifier(&name.name)))
}

/// Parses the name of a function or an operator, and applies [`require_usage`].
fn usable_name(text: &str, context: &ValueContext) -> Result<ObjectName> {
    let name = ObjectName::parse(text, NameKind::Other, catalog(context)?)?;
    require_usage(&name, context).map(|()| name)
}

fn types_by_name(names: &[&str], context: &ValueContext) -> Result<Vec<DataType>> {
    names.iter().map(|name| type_by_name(name, context)).collect()
}

fn function_with_arguments(text: &str, context: &ValueContext) -> Result<Option<u32>> {
    let (name, args) = split_signature(text)?;
    let args = types_by_name(&args, context)?;
    let catalog = catalog(context)?;
    let ObjectName { schema, name } = usable_name(name, context)?;
    Ok(catalog.function_by_signature(schema.as_deref(), &name, &args, &context.search_path()))
}

fn operator_with_operands(text: &str, context: &ValueContext) -> Result<u32> {
    let (name, operands) = split_signature(text)?;
    let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("operator does not exist: {text}"));
    let operands = match operands.as_slice() {
        [_] => {
            let error = SqlError::new(SqlState::UNDEFINED_PARAMETER, "missing argument");
            return Err(error.with_hint("Use NONE to denote the missing argument of a unary operator."));
        }
        // There are no postfix operators.
        [_, right] if right.eq_ignore_ascii_case("none") => return Err(missing()),
        [left, right] if left.eq_ignore_ascii_case("none") => vec![type_by_name(right, context)?],
        both @ [_, _] => types_by_name(both, context)?,
        _ => {
            let error = SqlError::new(SqlState::TOO_MANY_ARGUMENTS, "too many arguments");
            return Err(error.with_hint("Provide two argument types for operator."));
        }
    };
    usable_name(name, context)?;
    let found = catalog(context)?.operator_by_name(name, Some(&operands), &context.search_path());
    found.map_err(|error| if error.state() == SqlState::UNDEFINED_FUNCTION { missing() } else { error })
}

pub(super) fn format_object(oid: u32, base: BaseType, context: &ValueContext, out: &mut String) {
    let name = match base {
        _ if oid == 0 && writes_zero_as_dash(base) => Some("-".into()),
        BaseType::Regclass => context.relation_name(oid),
        BaseType::Regtype => type_of_oid(oid, context).map(|found| found.name(context)),
        BaseType::Regproc => context.types().and_then(|catalog| catalog.function_name(oid, &context.search_path())),
        BaseType::Regprocedure => {
            context.types().and_then(|catalog| catalog.function_signature(oid, &context.search_path()))
        }
        BaseType::Regoper | BaseType::Regoperator => {
            let with_operands = base == BaseType::Regoperator;
            context.types().and_then(|catalog| catalog.operator_name(oid, with_operands, &context.search_path()))
        }
        BaseType::Regconfig => objects::name_of(TextSearchKind::Configuration, oid, context),
        BaseType::Regdictionary => objects::name_of(TextSearchKind::Dictionary, oid, context),
        BaseType::Regnamespace | BaseType::Regrole => context.object_name(base, oid),
        _ => None,
    };
    match name {
        Some(name) => out.push_str(&name),
        None => {
            let _ = write!(out, "{oid}");
        }
    }
}

/// Looks up a built-in or user-defined type by name. Fails with 42704 when there is none.
pub fn type_by_name(name: &str, context: &ValueContext) -> Result<DataType> {
    if name.chars().all(is_blank) {
        return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("invalid type name \"{name}\"")));
    }
    match context.types() {
        Some(catalog) => catalog.type_of_text(name, &context.search_path(), &|name| require_usage(name, context)),
        // A context without a session has only the built-in types.
        None => DataType::from_name(name),
    }
}

/// The type of an OID, built in or made by users.
pub fn type_of_oid(oid: u32, context: &ValueContext) -> Option<DataType> {
    DataType::from_oid(oid).or_else(|| context.types()?.type_of_oid(oid))
}

/// The result of `format_type(oid, typmod)`.
pub fn format_type_oid(oid: u32, modifier: i32, context: &ValueContext) -> String {
    match type_of_oid(oid, context) {
        // Without quotes, the name would mean `bit(1)`.
        Some(found) if found.base == BaseType::Bit && found.custom == 0 && modifier < 0 => {
            if found.array { "\"bit\"[]" } else { "\"bit\"" }.into()
        }
        Some(data_type) => data_type.with_modifier(modifier).full_name(context),
        None if oid == 0 => "-".into(),
        None => crate::data_type::custom::UNKNOWN_TYPE.into(),
    }
}

/// The identifier as SQL must write it: quoted where it is not plain lower case, or a reserved word.
pub fn quote_identifier(name: &str) -> String {
    let plain_start = name.starts_with(|c: char| c.is_ascii_lowercase() || c == '_');
    let plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    if plain_start && name.bytes().all(plain) && !is_quoted_keyword(name) {
        return name.to_owned();
    }
    format!("\"{}\"", name.replace('"', "\"\""))
}

/// Returns whether `quote_ident` quotes this word as a keyword. It quotes all keywords except the unreserved ones.
fn is_quoted_keyword(name: &str) -> bool {
    keyword_kind(name).is_some_and(|kind| kind != KeywordKind::Unreserved)
}
