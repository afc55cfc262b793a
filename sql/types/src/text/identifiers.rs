//! The parser of names that are given as text: `regclass` input, arguments of functions, and lists such as `search_path`.
//!
//! The rules are PostgreSQL's, and are looser than those of a statement. A name without quotes may be a keyword, and may
//! contain any character other than white space and the separator. Names of types are an exception: the SQL grammar reads them.

use std::fmt;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::qualifiers::{NameKind, schema_among};

use super::{is_blank, truncate_name};
use crate::TypeLookup;

/// The name of an object in a schema of the current database.
#[derive(Debug)]
pub struct ObjectName {
    /// The schema, or `None` if the search path applies.
    pub schema: Option<String>,
    /// The name within the schema.
    pub name: String,
}

impl ObjectName {
    /// Parses `[[database.]schema.]name`. Fails like [`split_qualified_name`] and [`ObjectName::of_parts`].
    pub fn parse(text: &str, kind: NameKind, catalog: &dyn TypeLookup) -> Result<Self> {
        Self::of_parts(&split_qualified_name(text)?, kind, Some(catalog))
    }

    /// Interprets the parts of a name. Fails with 42601 for more than three parts, and with 0A000 if they name a database
    /// other than that of `catalog`.
    pub fn of_parts(parts: &[String], kind: NameKind, catalog: Option<&dyn TypeLookup>) -> Result<Self> {
        let (name, qualifiers) =
            parts.split_last().ok_or_else(|| SqlError::new(SqlState::INVALID_NAME, "invalid name syntax"))?;
        let schema = schema_among(qualifiers, name, kind, || catalog?.current_database())?;
        Ok(Self { schema: schema.map(str::to_owned), name: name.clone() })
    }
}

/// The name as messages show it, without quotes.
impl fmt::Display for ObjectName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => write!(out, "{schema}.{}", self.name),
            None => out.write_str(&self.name),
        }
    }
}

/// Splits a name such as `a . "B".c` into one or more identifiers. Fails with 42602 if the name is malformed.
pub fn split_qualified_name(text: &str) -> Result<Vec<String>> {
    // A part may be as short as two bytes.
    let _reserved = alluvium_base::memory::reserve(text.len().saturating_mul(size_of::<String>()))?;
    split_identifiers(text, '.').filter(|parts| !parts.is_empty()).ok_or_else(invalid_name)
}

/// Parses a name that cannot be qualified, such as that of a role. Fails with 42602 if the name is malformed.
pub(super) fn unqualified_name(text: &str) -> Result<String> {
    next_identifier(text, '.').filter(|(_, rest)| rest.is_empty()).map(|(name, _)| name).ok_or_else(invalid_name)
}

/// Splits a list of identifiers. Those without quotes are folded to lower case, and long ones are truncated. Blank text is
/// an empty list. Returns `None` if the list is malformed.
pub fn split_identifiers(mut text: &str, separator: char) -> Option<Vec<String>> {
    let mut names = Vec::new();
    if text.chars().all(is_blank) {
        return Some(names);
    }
    loop {
        let (name, rest) = next_identifier(text, separator)?;
        names.push(name);
        if rest.is_empty() {
            return Some(names);
        }
        text = rest.strip_prefix(separator)?;
    }
}

/// Reads an identifier with the white space around it, and also returns the remaining text.
fn next_identifier(text: &str, separator: char) -> Option<(String, &str)> {
    let text = text.trim_start_matches(is_blank);
    let (name, rest) = if text.starts_with('"') {
        quoted_identifier(text)?
    } else {
        let word = text.split(|next| next == separator || is_blank(next)).next().filter(|word| !word.is_empty())?;
        (word.to_ascii_lowercase(), &text[word.len()..])
    };
    Some((truncate_name(&name).to_owned(), rest.trim_start_matches(is_blank)))
}

/// Reads the identifier in double quotes that begins a text, and also returns the remaining text. Returns `None` if either
/// quote is missing.
pub fn quoted_identifier(mut text: &str) -> Option<(String, &str)> {
    let mut name = String::new();
    loop {
        let (part, rest) = text.strip_prefix('"')?.split_once('"')?;
        name.push_str(part);
        if !rest.starts_with('"') {
            return Some((name, rest));
        }
        name.push('"');
        text = rest;
    }
}

/// Splits a text at the first `separator` that is not in double quotes.
pub(crate) fn split_outside_quotes(text: &str, separator: char) -> Option<(&str, &str)> {
    let mut is_quoted = false;
    text.split_once(|next| {
        is_quoted ^= next == '"';
        next == separator && !is_quoted
    })
}

/// The maximum number of arguments in a signature.
const MAX_ARGUMENTS: usize = 100;

/// Splits `name(type, …)` into the texts of the name and of the types. Fails with 22P02 if it is malformed, and with 54023
/// for too many types.
pub(super) fn split_signature(text: &str) -> Result<(&str, Vec<&str>)> {
    let malformed = |message: &str| SqlError::new(SqlState::INVALID_TEXT_REPRESENTATION, message);
    let (name, list) = split_outside_quotes(text, '(').ok_or_else(|| malformed("expected a left parenthesis"))?;
    let list =
        list.trim_matches(is_blank).strip_suffix(')').ok_or_else(|| malformed("expected a right parenthesis"))?;
    if list.is_empty() {
        return Ok((name, Vec::new()));
    }
    let mut is_quoted = false;
    let mut depth = 0_i64;
    // A comma within parentheses belongs to a type modifier.
    let separates = |next: char| {
        is_quoted ^= next == '"';
        if !is_quoted {
            depth += i64::from(next == '(') - i64::from(next == ')');
        }
        next == ',' && depth == 0 && !is_quoted
    };
    let types: Vec<_> = list.split(separates).map(|name| name.trim_matches(is_blank)).take(MAX_ARGUMENTS + 1).collect();
    if is_quoted || depth != 0 {
        return Err(malformed("improper type name"));
    }
    if types.contains(&"") {
        return Err(malformed("expected a type name"));
    }
    if types.len() > MAX_ARGUMENTS {
        return Err(SqlError::new(SqlState::TOO_MANY_ARGUMENTS, "too many arguments"));
    }
    Ok((name, types))
}

fn invalid_name() -> SqlError {
    SqlError::new(SqlState::INVALID_NAME, "invalid name syntax")
}
