//! The meaning of `[[database.]schema.]name`, for names in statements and for names that are given as text.

use crate::error::{Result, SqlError, SqlState};

/// The kind of object that a name stands for. PostgreSQL words its errors differently for relations.
#[derive(Clone, Copy)]
pub enum NameKind {
    /// The name of a table, view, index or sequence.
    Relation,
    /// The name of any other object.
    Other,
}

/// Returns the schema among the qualifiers of a name, if there is one. Fails with 0A000 if they name another database than
/// `current_database`, which is called only if they name any. Fails with 42601 for more than two qualifiers.
pub fn schema_among<'q, 'd>(
    qualifiers: &'q [String],
    name: &str,
    kind: NameKind,
    current_database: impl FnOnce() -> Option<&'d str>,
) -> Result<Option<&'q str>> {
    match qualifiers {
        [] => Ok(None),
        [schema] => Ok(Some(schema)),
        [database, schema] if current_database() == Some(database.as_str()) => Ok(Some(schema)),
        _ => Err(refusal(qualifiers, name, kind)),
    }
}

#[cold]
fn refusal(qualifiers: &[String], name: &str, kind: NameKind) -> SqlError {
    let dotted = format!("{}.{name}", qualifiers.join("."));
    let (adjective, quote) = match kind {
        NameKind::Relation => ("relation", "\""),
        NameKind::Other => ("qualified", ""),
    };
    if qualifiers.len() > 2 {
        let message = format!("improper {adjective} name (too many dotted names): {dotted}");
        return SqlError::new(SqlState::SYNTAX_ERROR, message);
    }
    let message = format!("cross-database references are not implemented: {quote}{dotted}{quote}");
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}
