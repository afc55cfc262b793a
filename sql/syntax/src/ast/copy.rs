//! COPY.

use super::{Dml, Expr, Ident, QualifiedName, UtilityOption};

/// `COPY relation {FROM | TO} endpoint [(options)] [WHERE filter]`.
#[derive(Clone, Debug, PartialEq)]
pub struct CopyStatement {
    /// The rows that are read or written.
    pub relation: CopyRelation,
    /// `FROM` rather than `TO`.
    pub from: bool,
    /// The client, file or program that the data comes from or goes to.
    pub endpoint: CopyEndpoint,
    /// The options. Options in the older syntax without parentheses are converted to their current names, so `CSV`
    /// becomes `format 'csv'`.
    pub options: Vec<UtilityOption>,
    /// The `WHERE` condition, which only COPY FROM allows.
    pub filter: Option<Expr>,
}

/// The table or query that a COPY operates on.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum CopyRelation {
    /// `name [(columns)]`.
    Table { name: QualifiedName, columns: Vec<Ident> },
    /// `(statement)`, with `TO` only.
    Query(Dml),
}

/// The external source or destination of a COPY.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CopyEndpoint {
    /// `STDIN` or `STDOUT`.
    Client,
    /// `'path'`.
    File(String),
    /// `PROGRAM 'command'`.
    Program(String),
}
