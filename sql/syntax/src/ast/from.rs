//! Entries of FROM.

use super::{CollationName, Expr, FunctionName, Ident, Pos, Query, RelationRef, TypeName};

/// An entry of FROM.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum FromItem {
    /// A table, view or common table expression.
    Relation {
        relation: RelationRef,
        alias: Option<Alias>,
        sample: Option<Box<TableSample>>,
    },
    /// `[LATERAL] (SELECT …)`.
    Subquery {
        lateral: bool,
        query: Box<Query>,
        alias: Option<Alias>,
        pos: Pos,
    },
    /// A function, `JSON_TABLE`, `XMLTABLE`, or `ROWS FROM (…)`.
    Functions(Box<FromFunctions>),
    Join(Box<Join>),
}

/// `AS name [(columns)]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Alias {
    /// The alias name of the FROM item.
    pub name: Ident,
    /// Aliases for the leading columns of the FROM item.
    pub columns: Vec<Ident>,
}

/// `TABLESAMPLE method (args) [REPEATABLE (seed)]`.
#[derive(Clone, Debug, PartialEq)]
pub struct TableSample {
    /// The sampling method.
    pub method: FunctionName,
    /// The arguments of the sampling method.
    pub args: Vec<Expr>,
    pub seed: Option<Expr>,
}

/// `[LATERAL] f(…) [WITH ORDINALITY] [alias]`, or the same with `ROWS FROM (f(…), …)`.
#[derive(Clone, Debug, PartialEq)]
pub struct FromFunctions {
    /// `LATERAL`, which changes nothing for a function.
    pub lateral: bool,
    /// Whether `ROWS FROM` is written. If not, there is one function.
    pub rows_from: bool,
    /// The calls, each with the column definitions that follow it inside `ROWS FROM`.
    pub functions: Vec<(Expr, Vec<TypedColumn>)>,
    /// `WITH ORDINALITY`.
    pub ordinality: bool,
    /// The alias. It has no column names if there is a column definition list.
    pub alias: Option<Alias>,
    /// `AS [alias] (name type, …)`.
    pub definitions: Vec<TypedColumn>,
}

/// `name type [COLLATE collation]`.
#[derive(Clone, Debug, PartialEq)]
pub struct TypedColumn {
    /// The column's name.
    pub name: Ident,
    pub type_name: TypeName,
    pub collation: Option<CollationName>,
}

/// `left JOIN right ON …`.
#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    /// The left side.
    pub left: FromItem,
    /// The kind. A cross join is an inner join.
    pub kind: JoinKind,
    /// The right side.
    pub right: FromItem,
    pub condition: JoinCondition,
    /// `(… JOIN …) AS alias`.
    pub alias: Option<Alias>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum JoinCondition {
    /// `CROSS JOIN`.
    Cross,
    /// `NATURAL JOIN`.
    Natural,
    /// `ON condition`.
    On(Expr),
    /// `USING (columns) [AS alias]`.
    Using { columns: Vec<Ident>, alias: Option<Ident> },
}
