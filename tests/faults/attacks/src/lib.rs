//! Two generators of attacks by an ordinary role. Each starts a given binary as `alluvium dev` and drives it over the wire, so it
//! can also test an older release.
//!
//! - [`hostile`] attacks the server's limits. No input may end the process, exceed its memory or outlast a cancel request.
//! - [`tripwires`] attacks a superuser's rights. The code in a role's definitions may run as another role only where PostgreSQL
//!   runs it so.
//!
//! Neither has a list of known faults. Their inputs come from small grammars and from the catalog of the server under test, and a
//! seed always gives the same input for the same catalog. `docs/internals/suites.md` describes their use.

mod choices;
pub mod hostile;
mod server;
pub mod tripwires;

/// A failure after which a search cannot go on. It is not a finding about the server.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A file of the server or its process could not be used.
    #[error(transparent)]
    Io(#[from] std::io::Error),
    /// A connection failed, or a statement that prepares an attack.
    #[error("{0:?}")]
    Client(#[from] tokio_postgres::Error),
    /// The server did not get into the state that an attack needs.
    #[error("{0}")]
    Preparation(String),
}

/// The beginning and the end of a long statement.
fn abridged(statement: &str) -> String {
    let end = statement.floor_char_boundary(statement.len().saturating_sub(400));
    if end <= 400 { statement.to_owned() } else { format!("{statement:.400} … {}", &statement[end..]) }
}

/// A string constant of SQL.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
