//! PL/pgSQL, without variables and loops.
//!
//! An expression is a SELECT without its first keyword, so it is kept as a query. Code is stored as the string that it came
//! in, and these nodes have no printer.

use base::error::SqlState;

use super::ParsedStatement;

/// `BEGIN statements [EXCEPTION handlers] END`.
#[derive(Clone, Debug)]
pub struct PlBlock {
    /// The body.
    pub statements: Vec<PlStatement>,
    /// The handlers, of which the first that matches runs.
    pub handlers: Vec<PlHandler>,
}

/// `WHEN condition [OR …] THEN statements`.
#[derive(Clone, Debug)]
pub struct PlHandler {
    /// The errors that it catches.
    pub conditions: Vec<PlCondition>,
    /// The body.
    pub statements: Vec<PlStatement>,
}

/// A set of errors.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlCondition {
    /// `OTHERS`.
    Others,
    /// An SQLSTATE, written as such or by its name.
    State(String),
}

impl PlCondition {
    /// Whether an error belongs to the set. `OTHERS` leaves out a cancellation, and a code that ends in `000` is a whole class.
    pub fn matches(&self, state: SqlState) -> bool {
        match self {
            Self::Others => state != SqlState::QUERY_CANCELED,
            Self::State(code) => match code.strip_suffix("000") {
                Some(class) => state.0.starts_with(class),
                None => state.0 == code,
            },
        }
    }
}

/// A statement of PL/pgSQL.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum PlStatement {
    /// `NULL`.
    Null,
    /// An SQL statement, which must not return rows.
    Sql(ParsedStatement),
    /// `PERFORM`: a query whose rows are discarded.
    Perform(ParsedStatement),
    /// `EXECUTE`: an expression whose value is SQL text.
    Execute(ParsedStatement),
    /// `RAISE level 'format', values`, with one value for each `%`.
    Raise { level: RaiseLevel, format: String, values: Vec<ParsedStatement> },
    /// `IF` and each `ELSIF` with their conditions, and `ELSE`.
    If { branches: Vec<(ParsedStatement, Vec<PlStatement>)>, otherwise: Vec<PlStatement> },
    /// An inner block.
    Block(PlBlock),
}

/// The severity of a RAISE.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum RaiseLevel {
    Debug,
    Log,
    Info,
    Notice,
    Warning,
    Exception,
}
