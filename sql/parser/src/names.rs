//! Identifiers and qualified names, as the catalog spells them.

use sqlparser::ast::{Ident, ObjectName, ObjectNamePart};

use crate::error::{Result, SqlError, SqlState};

/// An identifier as the catalog has it: folded to lower case unless quoted.
pub fn fold(ident: &Ident) -> String {
    match ident.quote_style {
        Some(_) => ident.value.clone(),
        None if ident.value.bytes().any(|byte| byte.is_ascii_uppercase()) => ident.value.to_ascii_lowercase(),
        None => ident.value.clone(),
    }
}

/// Splits `[database.][schema.]name`.
pub fn split_name(name: &ObjectName) -> Result<(Option<String>, String)> {
    let mut parts = Vec::with_capacity(name.0.len());
    for part in &name.0 {
        match part {
            ObjectNamePart::Identifier(ident) => parts.push(fold(ident)),
            ObjectNamePart::Function(_) => {
                return Err(SqlError::new(SqlState::SYNTAX_ERROR, format!("improper qualified name: {name}")));
            }
        }
    }
    let last = parts.pop();
    match (last, parts.pop(), parts.len()) {
        (Some(name), schema, 0 | 1) => Ok((schema, name)),
        _ => Err(SqlError::new(
            SqlState::SYNTAX_ERROR,
            format!("improper qualified name (too many dotted names): {name}"),
        )),
    }
}

/// Longest name, bytes; longer ones are cut, as Postgres does (`NAMEDATALEN` - 1).
pub const MAX_NAME_BYTES: usize = 63;

/// Cuts a name to [`MAX_NAME_BYTES`] at a character boundary.
pub fn truncate_name(name: &mut String) {
    if name.len() > MAX_NAME_BYTES {
        let end = (0..=MAX_NAME_BYTES).rev().find(|end| name.is_char_boundary(*end)).unwrap_or(0);
        name.truncate(end);
    }
}

/// An identifier as it is stored: folded to lower case unless quoted, cut to 63 bytes.
pub fn identifier(ident: &Ident) -> String {
    let mut name = if ident.quote_style.is_some() { ident.value.clone() } else { ident.value.to_lowercase() };
    truncate_name(&mut name);
    name
}
