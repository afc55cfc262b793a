//! The headers of `POST /sql`.

use alluvium_base::error::{Result, SqlError};
use http::HeaderMap;

use crate::failure::violation;

/// The headers that set a mode of a batch's transaction, each with its values and their clauses of BEGIN.
const MODES: [(&str, &[(&str, &str)]); 3] = [
    (
        "Neon-Batch-Isolation-Level",
        &[
            ("ReadUncommitted", "ISOLATION LEVEL READ UNCOMMITTED"),
            ("ReadCommitted", "ISOLATION LEVEL READ COMMITTED"),
            ("RepeatableRead", "ISOLATION LEVEL REPEATABLE READ"),
            ("Serializable", "ISOLATION LEVEL SERIALIZABLE"),
        ],
    ),
    ("Neon-Batch-Read-Only", &[("true", "READ ONLY"), ("false", "READ WRITE")]),
    ("Neon-Batch-Deferrable", &[("true", "DEFERRABLE"), ("false", "NOT DEFERRABLE")]),
];

/// The options of a request. The type has no `Debug`, because it holds a password.
pub struct Options<'a> {
    /// The URL with the role, its password and the database.
    pub connection_string: &'a str,
    /// The statement that begins the transaction of a batch.
    pub begin: String,
}

impl Options<'_> {
    /// Reads the headers. Fails with 0A000 for the modes of the protocol that the driver does not use by default.
    pub fn read(headers: &HeaderMap) -> Result<Options<'_>> {
        let scheme = single(headers, "Authorization")?.and_then(|value| value.split(' ').next());
        if scheme.is_some_and(|scheme| scheme.eq_ignore_ascii_case("Bearer")) {
            let error = SqlError::unsupported("authentication with a bearer token");
            return Err(error.with_hint("Put the role's password in the connection string."));
        }
        let connection_string = single(headers, "Neon-Connection-String")?;
        let connection_string =
            connection_string.ok_or_else(|| violation("the header Neon-Connection-String is missing"))?;
        for name in ["Neon-Raw-Text-Output", "Neon-Array-Mode"] {
            if single(headers, name)? != Some("true") {
                return Err(SqlError::unsupported(format_args!("a request without the header \"{name}: true\"")));
            }
        }
        let mut begin = vec!["BEGIN"];
        for (name, clauses) in MODES {
            if let Some(given) = single(headers, name)? {
                let (_, clause) = clauses.iter().find(|(value, _)| *value == given).ok_or_else(|| invalid(name))?;
                begin.push(clause);
            }
        }
        Ok(Options { connection_string, begin: begin.join(" ") })
    }
}

/// Returns the value of a header. A repeated header is an error, because a proxy may have checked another value than the first.
fn single<'a>(headers: &'a HeaderMap, name: &str) -> Result<Option<&'a str>> {
    let mut values = headers.get_all(name).into_iter();
    let Some(value) = values.next() else { return Ok(None) };
    let text = std::str::from_utf8(value.as_bytes()).ok().filter(|_| values.next().is_none());
    text.map(Some).ok_or_else(|| invalid(name))
}

fn invalid(name: &str) -> SqlError {
    violation(format!("invalid value of the header {name}"))
}
