//! Constraints of tables, columns and domains, and the keys of indexes.

use crate::ast::{CollationName, Definition, Expr, Ident, OperatorName, Pos, QualifiedName, SequenceOption};

/// `[CONSTRAINT name] kind [attributes]`. A column's constraint lists no columns of its own table.
#[derive(Clone, Debug, PartialEq)]
pub struct Constraint {
    pub name: Option<Ident>,
    pub kind: ConstraintKind,
    pub attributes: ConstraintAttributes,
    pub pos: Pos,
}

/// The kinds of constraints. As in PostgreSQL's grammar, defaults and generation clauses count among them.
#[derive(Clone, Debug, PartialEq)]
pub enum ConstraintKind {
    /// `NULL`.
    Null,
    /// `NOT NULL`, or `NOT NULL column` as a table constraint.
    NotNull(Option<Ident>),
    /// `DEFAULT value`.
    Default(Expr),
    /// `CHECK (condition)`.
    Check(Expr),
    /// `GENERATED { ALWAYS | BY DEFAULT } AS IDENTITY [(options)]`.
    Identity {
        always: bool,
        options: Vec<SequenceOption>,
    },
    /// `GENERATED ALWAYS AS (expr) [STORED | VIRTUAL]`.
    Generated {
        expr: Expr,
        stored: bool,
    },
    Key(Key),
    /// `{ PRIMARY KEY | UNIQUE } USING INDEX index`.
    UsingIndex {
        primary: bool,
        index: Ident,
    },
    Exclusion(Exclusion),
    ForeignKey(ForeignKey),
}

/// The clauses after a constraint. A field is `None` if neither form of its clause is written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ConstraintAttributes {
    /// `[NOT] DEFERRABLE`.
    pub deferrable: Option<bool>,
    /// `INITIALLY { DEFERRED | IMMEDIATE }`.
    pub initially_deferred: Option<bool>,
    /// `[NOT] ENFORCED`.
    pub enforced: Option<bool>,
    pub not_valid: bool,
    pub no_inherit: bool,
}

/// `{ PRIMARY KEY | UNIQUE [NULLS NOT DISTINCT] } [(columns [WITHOUT OVERLAPS])] index`.
#[derive(Clone, Debug, PartialEq)]
pub struct Key {
    pub primary: bool,
    pub nulls_not_distinct: bool,
    pub columns: Vec<Ident>,
    pub without_overlaps: bool,
    pub index: IndexParameters,
}

/// `[INCLUDE (include)] [WITH (options)] [USING INDEX TABLESPACE tablespace]`.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexParameters {
    pub include: Vec<Ident>,
    pub options: Vec<Definition>,
    pub tablespace: Option<Ident>,
}

/// `EXCLUDE [USING method] (element WITH operator, …) index [WHERE (predicate)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Exclusion {
    pub method: Option<Ident>,
    pub elements: Vec<(IndexElement, OperatorName)>,
    pub index: IndexParameters,
    pub predicate: Option<Expr>,
}

/// `expr [COLLATE collation] [class [(options)]] [ASC | DESC] [NULLS { FIRST | LAST }]`: a key of an index or of a
/// partitioned table.
#[derive(Clone, Debug, PartialEq)]
pub struct IndexElement {
    pub expr: Expr,
    pub collation: Option<CollationName>,
    pub class: Option<QualifiedName>,
    pub class_options: Vec<Definition>,
    pub descending: Option<bool>,
    pub nulls_first: Option<bool>,
}

/// `[FOREIGN KEY (columns)] REFERENCES parent [(parent_columns)] [MATCH FULL] [ON UPDATE …] [ON DELETE …]`.
#[derive(Clone, Debug, PartialEq)]
pub struct ForeignKey {
    pub columns: KeyColumns,
    pub parent: QualifiedName,
    pub parent_columns: KeyColumns,
    pub match_full: bool,
    pub on_update: ReferentialAction,
    pub on_delete: ReferentialAction,
    /// The columns after `ON DELETE SET NULL` or `SET DEFAULT`.
    pub set_columns: Vec<Ident>,
}

/// `(names [, PERIOD period])`: one side of a foreign key.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct KeyColumns {
    pub names: Vec<Ident>,
    pub period: Option<Ident>,
}

phrases! {
    /// The reaction of a foreign key to a change of the referenced row.
    ReferentialAction {
        NoAction = "NO ACTION",
        Restrict = "RESTRICT",
        Cascade = "CASCADE",
        SetNull = "SET NULL",
        SetDefault = "SET DEFAULT",
    }
}
