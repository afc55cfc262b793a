//! Statements that define extended statistics.

use crate::ast::{Expr, Ident, QualifiedName};

/// `CREATE STATISTICS [[IF NOT EXISTS] name] [(kinds)] ON keys FROM table`.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateStatistics {
    pub if_not_exists: bool,
    pub name: Option<QualifiedName>,
    pub kinds: Vec<Ident>,
    /// The columns and expressions on which statistics are collected.
    pub keys: Vec<Expr>,
    pub table: QualifiedName,
}
