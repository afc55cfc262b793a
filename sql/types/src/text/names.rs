//! Types that name objects of the catalog: regclass, regtype and the like.

use std::fmt::Write;

use alluvium_base::error::{Result, SqlError, SqlState};

use super::keywords::{KeywordKind, keyword_kind};
use super::numbers::parse_oid;
use crate::functions::EvalContext;
use crate::functions::extensions::extension_of_type;
use crate::text_search::objects::{self, TextSearchKind};
use crate::{BaseType, DataType, TypeLookup};

/// Looks up a built-in type by a name that may be in quotes: `int4`, `"pg_catalog"."int4"`.
fn built_in_type(text: &str) -> Result<DataType> {
    if !text.contains('"') {
        return DataType::from_name(text);
    }
    if let Some(element) = text.trim_end().strip_suffix("[]") {
        return built_in_type(element.trim_end_matches("[]")).map(DataType::to_array);
    }
    match split_qualified_name(text)?.as_slice() {
        [name] | [_, name] if name == "char" => Ok(DataType::INTERNAL_CHAR),
        [name] => DataType::from_name(name),
        [schema, name] if schema == "pg_catalog" || extension_of_type(name).is_some() => DataType::from_name(name),
        _ => Err(SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{text}\" does not exist"))),
    }
}

pub(super) fn parse_object(text: &str, base: BaseType, context: &EvalContext) -> Result<u32> {
    let trimmed = text.trim();
    if trimmed == "-" {
        return Ok(0);
    }
    if trimmed.starts_with(|c: char| c.is_ascii_digit()) && trimmed.bytes().all(|byte| byte.is_ascii_digit()) {
        return parse_oid(trimmed, "oid");
    }
    if base == BaseType::Regclass {
        context.session.system_information().require_usage(trimmed)?;
    }
    match base {
        BaseType::Regtype => type_by_name(trimmed, context).map(DataType::declared_oid),
        BaseType::Regproc => catalog(context)?.function_by_name(trimmed, &search_path(context)),
        BaseType::Regprocedure => function_with_arguments(trimmed, context),
        BaseType::Regoper => catalog(context)?.operator_by_name(trimmed, None, &search_path(context)),
        BaseType::Regoperator => {
            let (name, operands) = signature(trimmed, context)?;
            catalog(context)?
                .operator_by_name(name, Some(&operands), &search_path(context))
                .map_err(|error| SqlError::new(error.state(), format!("operator does not exist: {trimmed}")))
        }
        BaseType::Regclass => context.session.relation_oid(trimmed)?.ok_or_else(|| {
            let message = format!("relation \"{trimmed}\" does not exist");
            SqlError::new(SqlState::UNDEFINED_TABLE, message)
        }),
        BaseType::Regconfig => objects::oid_of(TextSearchKind::Configuration, trimmed, context),
        BaseType::Regdictionary => objects::oid_of(TextSearchKind::Dictionary, trimmed, context),
        BaseType::Regnamespace => context.session.object_oid(base, trimmed)?.ok_or_else(|| {
            SqlError::new(
                SqlState::INVALID_SCHEMA_NAME,
                format!("schema \"{}\" does not exist", trimmed.trim_matches('"')),
            )
        }),
        BaseType::Regrole => context.session.object_oid(base, trimmed)?.ok_or_else(|| {
            SqlError::new(SqlState::UNDEFINED_OBJECT, format!("role \"{}\" does not exist", trimmed.trim_matches('"')))
        }),
        _ => Err(SqlError::unsupported(format!("{} input by name", base.info().name))),
    }
}

fn catalog(context: &EvalContext) -> Result<&dyn TypeLookup> {
    context.types().ok_or_else(|| SqlError::unsupported("looking up a function without a catalog"))
}

fn search_path(context: &EvalContext) -> Vec<String> {
    context.session.system_information().search_path()
}

/// The parts of `name(type, …)`. `NONE`, the missing operand of a prefix operator, is left out.
fn signature<'t>(text: &'t str, context: &EvalContext) -> Result<(&'t str, Vec<DataType>)> {
    let syntax = |message: &str| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let (name, args) = text.split_once('(').ok_or_else(|| syntax("expected a left parenthesis"))?;
    let args = args.trim_end().strip_suffix(')').ok_or_else(|| syntax("expected a right parenthesis"))?;
    // A comma within parentheses belongs to a type modifier.
    let mut depth = 0;
    let separates = |letter: char| {
        depth += i32::from(letter == '(') - i32::from(letter == ')');
        letter == ',' && depth == 0
    };
    let args =
        args.split(separates).map(str::trim).filter(|name| !name.is_empty() && !name.eq_ignore_ascii_case("none"));
    Ok((name, args.map(|name| type_by_name(name, context)).collect::<Result<_>>()?))
}

fn function_with_arguments(text: &str, context: &EvalContext) -> Result<u32> {
    let (name, args) = signature(text, context)?;
    let catalog = catalog(context)?;
    let path = search_path(context);
    let found = match split_qualified_name(name)?.as_slice() {
        [name] => catalog.function_by_signature(None, name, &args, &path),
        [schema, name] => catalog.function_by_signature(Some(schema), name, &args, &path),
        _ => None,
    };
    let missing = || SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function \"{text}\" does not exist"));
    found.ok_or_else(missing)
}

pub(super) fn format_object(oid: u32, base: BaseType, context: &EvalContext, out: &mut String) {
    let name = match base {
        _ if oid == 0 && base != BaseType::Oid && base != BaseType::Xid => Some("-".into()),
        BaseType::Regclass => context.session.relation_name(oid),
        BaseType::Regtype => type_of_oid(oid, context).map(|found| found.name(context)),
        BaseType::Regproc => context.types().and_then(|catalog| catalog.function_name(oid, &search_path(context))),
        BaseType::Regprocedure => {
            context.types().and_then(|catalog| catalog.function_signature(oid, &search_path(context)))
        }
        BaseType::Regoper | BaseType::Regoperator => {
            let with_operands = base == BaseType::Regoperator;
            context.types().and_then(|catalog| catalog.operator_name(oid, with_operands, &search_path(context)))
        }
        BaseType::Regconfig => objects::name_of(TextSearchKind::Configuration, oid, context),
        BaseType::Regdictionary => objects::name_of(TextSearchKind::Dictionary, oid, context),
        BaseType::Regnamespace | BaseType::Regrole => context.session.object_name(base, oid),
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
pub fn type_by_name(name: &str, context: &EvalContext) -> Result<DataType> {
    let existing = built_in_type(name).and_then(|found| {
        let is_found = |catalog: &dyn crate::TypeLookup| {
            let schema = name.split_once('.').and_then(|(schema, _)| split_qualified_name(schema).ok()?.pop());
            catalog.has_builtin_type(schema.as_deref(), found, &search_path(context))
        };
        let exists = found.extension().and_then(|_| context.types()).is_none_or(is_found);
        let missing = || SqlError::new(SqlState::UNDEFINED_OBJECT, format!("type \"{name}\" does not exist"));
        exists.then_some(found).ok_or_else(missing)
    });
    existing.or_else(|error| {
        let search_path = context.session.system_information().search_path();
        context.types().and_then(|catalog| catalog.type_of_text(name, &search_path)).ok_or(error)
    })
}

/// The type of an OID, built in or made by users.
pub fn type_of_oid(oid: u32, context: &EvalContext) -> Option<DataType> {
    DataType::from_oid(oid).or_else(|| context.types()?.type_of_oid(oid))
}

/// The result of `format_type(oid, typmod)`.
pub fn format_type_oid(oid: u32, modifier: i32, context: &EvalContext) -> String {
    match type_of_oid(oid, context) {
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

/// Splits a name such as `a."B".c` into its case-folded identifiers. Fails with 42602 if the name is invalid.
pub fn split_qualified_name(text: &str) -> Result<Vec<String>> {
    // A part may be as short as two bytes.
    let _reserved = alluvium_base::memory::reserve(text.len().saturating_mul(size_of::<String>()))?;
    split_identifier(text).ok_or_else(|| SqlError::new(SqlState::INVALID_NAME, "invalid name syntax"))
}

fn split_identifier(text: &str) -> Option<Vec<String>> {
    let mut parts = Vec::new();
    let mut chars = text.trim().chars().peekable();
    loop {
        let mut part = String::new();
        if chars.peek() == Some(&'"') {
            chars.next();
            loop {
                match chars.next()? {
                    '"' if chars.peek() == Some(&'"') => part.push(chars.next()?),
                    '"' => break,
                    other => part.push(other),
                }
            }
        } else {
            while let Some(next) = chars.next_if(|next| *next != '.' && !next.is_whitespace()) {
                part.extend(next.to_lowercase());
            }
        }
        if part.is_empty() {
            return None;
        }
        part.truncate(super::truncate_name(&part).len());
        parts.push(part);
        match chars.next() {
            None => return Some(parts),
            Some('.') => {}
            Some(_) => return None,
        }
    }
}
