//! Resolution of type names to [`DataType`], for statements and for `regtype` input alike.

use std::num::{IntErrorKind, ParseIntError};

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::NameKind;
use alluvium_syntax::Print;
use alluvium_syntax::ast::{Expr, Literal, TypeName};
use alluvium_types::functions::extensions::extension_of_type;
use alluvium_types::text::ObjectName;
use alluvium_types::{BaseType, DataType, IntervalFields, TYPES, TypeLookup};

use crate::Catalog;

impl Catalog {
    /// Looks up the type that the text of a `regtype` literal names. `check` may refuse the name first.
    pub fn type_of_text(
        &self,
        text: &str,
        search_path: &[String],
        check: &dyn Fn(&ObjectName) -> Result<()>,
    ) -> Result<DataType> {
        // A position in this text would be taken for one in the statement.
        let without_position = |error: SqlError| SqlError::new(error.state(), error.message());
        let written = alluvium_syntax::parse_type_name(text).map_err(without_position)?;
        let mut parts = written.name.qualifiers.clone();
        parts.push(written.name.name.clone());
        check(&ObjectName::of_parts(&parts, NameKind::Other, Some(self))?)?;
        resolve_type(&written, search_path, &|| Some(self))
    }
}

/// The type that a type name means: a built-in one, or one that users have made. `catalog` is called only if the
/// answer depends on the catalog.
pub fn resolve_type<'a>(
    name: &TypeName,
    search_path: &[String],
    catalog: &dyn Fn() -> Option<&'a Catalog>,
) -> Result<DataType> {
    existing_built_in_type(name, search_path, catalog).or_else(|error| match error.state() {
        SqlState::UNDEFINED_OBJECT => {
            let Some(catalog) = catalog() else { return Err(error) };
            let schema = catalog.written_schema(&name.name)?;
            if let Some(schema) = schema.filter(|schema| *schema != "pg_temp" && catalog.schema_oid(schema).is_none()) {
                return Err(SqlError::new(
                    SqlState::INVALID_SCHEMA_NAME,
                    format!("schema \"{schema}\" does not exist"),
                ));
            }
            catalog.type_of_syntax(name, search_path).ok_or(error)
        }
        _ => Err(error),
    })
}

fn undefined_type(TypeName { name, array_bounds, .. }: &TypeName) -> SqlError {
    let brackets = if array_bounds.is_empty() { "" } else { "[]" };
    SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{}{brackets}\" does not exist", name.dotted()))
}

/// Resolves a type name like [`built_in_type`]. The type is not found if its extension is not installed, or if a
/// user-defined type hides it.
pub fn existing_built_in_type<'a>(
    name: &TypeName,
    search_path: &[String],
    catalog: impl Fn() -> Option<&'a Catalog>,
) -> Result<DataType> {
    let schema = name.name.schema_in(|| catalog()?.current_database())?;
    let element = name.name.name.strip_prefix('_').unwrap_or(&name.name.name);
    if extension_of_type(element).is_some()
        && let Some((found, catalog)) = by_catalog_name(element).zip(catalog())
        && !catalog.has_builtin_type(schema, found, search_path)
    {
        return Err(undefined_type(name));
    }
    built_in_type_in(schema, name)
}

/// The built-in type that a type name means, or 42704. The types of extensions are found under any schema. A name that begins with
/// a database is refused.
pub fn built_in_type(type_name: &TypeName) -> Result<DataType> {
    built_in_type_in(type_name.name.schema_in(|| None)?, type_name)
}

fn built_in_type_in(schema: Option<&str>, type_name: &TypeName) -> Result<DataType> {
    let TypeName { name, modifiers, fields, array_bounds } = type_name;
    if let (Some("information_schema"), Some(found), []) = (schema, information_schema_type(&name.name), &modifiers[..])
    {
        return Ok(DataType { array: !array_bounds.is_empty(), ..found });
    }
    let element = name.name.strip_prefix('_');
    let is_in_schema =
        |base: &&str| extension_of_type(base).is_some() || schema.is_none_or(|schema| schema == "pg_catalog");
    let Some(found) = Some(element.unwrap_or(&name.name)).filter(is_in_schema).and_then(by_catalog_name) else {
        return Err(undefined_type(type_name));
    };
    let array = element.is_some() || !array_bounds.is_empty();
    if let Some(input) = found.base.modifier_of_words().filter(|_| !modifiers.is_empty()) {
        let words: Vec<String> = modifiers.iter().map(modifier_text).collect::<Result<_>>()?;
        let modifier = input(&words.iter().map(String::as_str).collect::<Vec<_>>())?;
        return Ok(DataType { array, modifier, ..found });
    }
    let numbers: Vec<i32> = modifiers.iter().map(modifier_value).collect::<Result<_>>()?;
    let modifier = match fields {
        Some((first, last)) => {
            let digits = numbers.first().map(|digits| (*digits).min(6));
            IntervalFields::between(&first.to_sql(), Some(&last.to_sql()), digits)
                .ok_or_else(|| SqlError::internal("invalid interval fields"))?
        }
        None => found.modifier_of(&numbers)?,
    };
    Ok(DataType { array, modifier, ..found })
}

/// The base type of a domain of `information_schema`. Tools that adapt the queries of its views cast to these domains.
fn information_schema_type(domain: &str) -> Option<DataType> {
    Some(DataType::new(match domain {
        "sql_identifier" => BaseType::Name,
        "character_data" | "yes_or_no" => BaseType::Varchar,
        "cardinal_number" => BaseType::Int4,
        "time_stamp" => BaseType::Timestamptz,
        _ => return None,
    }))
}

fn modifier_text(modifier: &Expr) -> Result<String> {
    match (modifier.as_literal(), modifier.as_name()) {
        (Some(Literal::Integer(value)), _) => Ok(value.to_string()),
        (Some(Literal::Numeric(text) | Literal::String(text)), _) => Ok(text.clone()),
        (_, Some(word)) => Ok(word.name.clone()),
        _ => Err(SqlError::new(SqlState::SYNTAX_ERROR, "type modifiers must be simple constants or identifiers")),
    }
}

fn modifier_value(modifier: &Expr) -> Result<i32> {
    let text = modifier_text(modifier)?;
    text.trim().parse().map_err(|error: ParseIntError| match error.kind() {
        IntErrorKind::PosOverflow | IntErrorKind::NegOverflow => SqlError::new(
            SqlState::NUMERIC_VALUE_OUT_OF_RANGE,
            format!("value \"{text}\" is out of range for type integer"),
        ),
        _ => SqlError::new(
            SqlState::INVALID_TEXT_REPRESENTATION,
            format!("invalid input syntax for type integer: \"{text}\""),
        ),
    })
}

/// The built-in type of a name in `pg_type`.
fn by_catalog_name(name: &str) -> Option<DataType> {
    TYPES.iter().find(|info| info.name == name).map(|info| DataType::new(info.base))
}
