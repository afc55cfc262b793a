//! Statements that work on the contents of relations. An option that is written as a keyword is read as an entry of the
//! list in parentheses.

use crate::ast::{Ident, QualifiedName, RelationRef, UtilityOption};

/// `TRUNCATE [TABLE] tables [RESTART IDENTITY] [CASCADE]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Truncate {
    pub tables: Vec<RelationRef>,
    pub restart_identity: bool,
    pub cascade: bool,
}

/// `REFRESH MATERIALIZED VIEW [CONCURRENTLY] name [WITH [NO] DATA]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Refresh {
    pub concurrently: bool,
    pub name: QualifiedName,
    pub with_data: bool,
}

/// `{ VACUUM | ANALYZE } [(options)] [relation [(columns)], …]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Vacuum {
    /// The statement is ANALYZE.
    pub analyze_only: bool,
    pub options: Vec<UtilityOption>,
    pub relations: Vec<(RelationRef, Vec<Ident>)>,
}

/// `REINDEX [(options)] scope [CONCURRENTLY] [name]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Reindex {
    pub options: Vec<UtilityOption>,
    pub scope: ReindexScope,
    /// The object to reindex. The name is optional only for DATABASE and SYSTEM.
    pub name: Option<QualifiedName>,
}

phrases! {
    /// The kind of object whose indexes are rebuilt.
    ReindexScope {
        Index = "INDEX",
        Table = "TABLE",
        Schema = "SCHEMA",
        Database = "DATABASE",
        System = "SYSTEM",
    }
}

/// `CLUSTER [(options)] [table [USING index]]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Cluster {
    pub options: Vec<UtilityOption>,
    pub table: Option<QualifiedName>,
    pub index: Option<Ident>,
}
