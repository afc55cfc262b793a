//! Statements, and the utility statements that are too small for a file of their own.

use std::sync::Arc;

use alluvium_base::store::TableLockMode;

use super::{
    Call, CopyStatement, Ddl, DeclareCursor, Dml, Expr, Fetch, Ident, QualifiedName, RelationRef, Set,
    TransactionControl, TypeName, Unsupported, UtilityOption,
};

/// One statement of a query string.
#[derive(Clone, Debug)]
pub struct ParsedStatement {
    /// The tree. Its positions are offsets in `source`.
    pub ast: Statement,
    /// The statement's own text, without the semicolon.
    pub text: String,
    /// The whole query string.
    pub source: Arc<str>,
    /// Whether the statement runs in an implicit transaction block: as one of several in a query string, or inside DO.
    pub in_implicit_block: bool,
}

impl ParsedStatement {
    /// Creates a statement that is a part of this one, such as the query of a cursor. It keeps the text of the whole.
    pub fn part(&self, dml: Dml) -> Self {
        let text = self.text.clone();
        let source = self.source.clone();
        Self { ast: Statement::Dml(dml), text, source, in_implicit_block: self.in_implicit_block }
    }
}

/// An SQL statement.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Statement {
    /// A query or a data change.
    Dml(Dml),
    /// A change of the catalog, or maintenance.
    Ddl(Box<Ddl>),
    Transaction(TransactionControl),
    Set(Set),
    /// `RESET name`, or `RESET ALL` for `None`.
    Reset(Option<String>),
    /// `SHOW name`, or `SHOW ALL` for `None`.
    Show(Option<String>),
    /// `SET CONSTRAINTS`. An empty list of names stands for `ALL`.
    SetConstraints {
        names: Vec<QualifiedName>,
        deferred: bool,
    },
    Copy(Box<CopyStatement>),
    Declare(Box<DeclareCursor>),
    /// `FETCH` or `MOVE`.
    Fetch(Fetch),
    /// `CLOSE name`, or `CLOSE ALL` for `None`.
    Close(Option<Ident>),
    Prepare(Box<Prepare>),
    Execute(Execute),
    /// `DEALLOCATE name`, or `DEALLOCATE ALL` for `None`.
    Deallocate(Option<Ident>),
    Explain(Box<Explain>),
    Listen(Ident),
    /// `UNLISTEN channel`, or `UNLISTEN *` for `None`.
    Unlisten(Option<Ident>),
    /// `NOTIFY`. A payload that is left out is empty.
    Notify {
        channel: Ident,
        payload: String,
    },
    Lock(LockTable),
    Discard(DiscardTarget),
    Checkpoint,
    Call(Box<Call>),
    Do(Do),
    /// A statement that is known by its first keywords only. It is refused when it runs, so that a failed transaction block
    /// answers it like any other.
    Unsupported(Box<Unsupported>),
}

/// `PREPARE name [(types)] AS body`.
#[derive(Clone, Debug, PartialEq)]
pub struct Prepare {
    /// The name of the prepared statement.
    pub name: Ident,
    /// The types of the statement's leading parameters.
    pub types: Vec<TypeName>,
    /// The statement.
    pub body: Dml,
}

/// `EXECUTE name [(arguments)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Execute {
    /// The prepared statement.
    pub name: Ident,
    /// The values of the prepared statement's parameters.
    pub arguments: Vec<Expr>,
}

/// `EXPLAIN [(options)] statement`.
#[derive(Clone, Debug, PartialEq)]
pub struct Explain {
    /// The options, also `ANALYZE` and `VERBOSE` without parentheses.
    pub options: Vec<UtilityOption>,
    /// A query, a data change, EXECUTE, DECLARE, or a statement that fills a relation from a query.
    pub statement: Statement,
}

/// `LOCK [TABLE] tables [IN mode MODE] [NOWAIT]`.
#[derive(Clone, Debug, PartialEq)]
pub struct LockTable {
    /// The tables and views.
    pub tables: Vec<RelationRef>,
    /// The mode; by default ACCESS EXCLUSIVE.
    pub mode: TableLockMode,
    /// `NOWAIT`.
    pub nowait: bool,
}

/// The session state that DISCARD releases.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum DiscardTarget {
    All,
    Plans,
    Sequences,
    Temporary,
}

impl DiscardTarget {
    /// The statement, which is also its command tag.
    pub fn command(self) -> &'static str {
        match self {
            Self::All => "DISCARD ALL",
            Self::Plans => "DISCARD PLANS",
            Self::Sequences => "DISCARD SEQUENCES",
            Self::Temporary => "DISCARD TEMP",
        }
    }
}

/// `DO [LANGUAGE name] 'body'`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Do {
    /// The language, if one is written.
    pub language: Option<String>,
    /// The code. It is parsed when the statement runs.
    pub body: String,
}
