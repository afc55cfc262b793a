//! INSERT, UPDATE, DELETE and MERGE.

use super::{CollationName, Expr, FromItem, Ident, Origin, Pos, QualifiedName, Query, RelationRef, Step, Target, With};

/// A statement that is bound and planned. It may be prepared, explained, copied out, or stand in WITH.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum Dml {
    Query(Box<Query>),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
    Merge(Box<Merge>),
}

/// The table that a statement writes.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteTarget {
    /// The table or view.
    pub relation: RelationRef,
    /// `AS alias`.
    pub alias: Option<Ident>,
    /// Whether the statement was written by a client or loaded from the catalog.
    pub origin: Origin,
}

impl WriteTarget {
    /// The target of a statement that a client wrote.
    pub fn new(relation: RelationRef, alias: Option<Ident>) -> Self {
        Self { relation, alias, origin: Origin::Written }
    }
}

/// A column that is written, or a part of it: `a`, `a[1]`, `a.field`.
#[derive(Clone, Debug, PartialEq)]
pub struct ColumnTarget {
    pub column: Ident,
    /// The subscripts and field names that select the part of the column.
    pub steps: Vec<Step>,
}

/// An entry of SET.
#[derive(Clone, Debug, PartialEq)]
pub enum Assignment {
    /// `a = value`.
    Single(ColumnTarget, Expr),
    /// `(a, b) = row or subquery`.
    Multiple(Vec<ColumnTarget>, Expr),
}

/// `RETURNING [WITH (OLD AS o, NEW AS n)] …`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Returning {
    /// `OLD AS name`.
    pub old: Option<Box<Ident>>,
    /// `NEW AS name`.
    pub new: Option<Box<Ident>>,
    /// The output list. Empty without RETURNING.
    pub targets: Vec<Target>,
}

/// `OVERRIDING SYSTEM VALUE` or `OVERRIDING USER VALUE`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Overriding {
    System,
    User,
}

/// `INSERT INTO …`.
#[derive(Clone, Debug, PartialEq)]
pub struct Insert {
    /// `WITH`.
    pub with: Option<With>,
    /// The table.
    pub target: WriteTarget,
    /// The column list.
    pub columns: Vec<ColumnTarget>,
    /// `OVERRIDING`.
    pub overriding: Option<Overriding>,
    /// The rows; `None` for `DEFAULT VALUES`.
    pub source: Option<Box<Query>>,
    /// `ON CONFLICT`.
    pub on_conflict: Option<OnConflict>,
    /// `RETURNING`.
    pub returning: Returning,
}

/// `ON CONFLICT [target] DO …`.
#[derive(Clone, Debug, PartialEq)]
pub struct OnConflict {
    /// The conflict target, which selects the unique index.
    pub target: Option<ConflictTarget>,
    pub action: ConflictAction,
    /// Position of `ON`.
    pub pos: Pos,
}

/// The unique index of an ON CONFLICT.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum ConflictTarget {
    /// `(keys) [WHERE predicate]`.
    Keys { keys: Vec<ConflictKey>, predicate: Option<Expr> },
    /// `ON CONSTRAINT name`.
    Constraint(Ident),
}

/// A key of the index that ON CONFLICT infers.
#[derive(Clone, Debug, PartialEq)]
pub struct ConflictKey {
    /// A column or an expression.
    pub expr: Expr,
    /// `COLLATE`.
    pub collation: Option<CollationName>,
    /// The operator class.
    pub class: Option<QualifiedName>,
}

/// The action of an ON CONFLICT.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum ConflictAction {
    /// `DO NOTHING`.
    Nothing,
    /// `DO UPDATE SET … [WHERE filter]`.
    Update { assignments: Vec<Assignment>, filter: Option<Expr> },
}

/// `UPDATE …`.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    /// `WITH`.
    pub with: Option<With>,
    /// The table.
    pub target: WriteTarget,
    /// `SET`.
    pub assignments: Vec<Assignment>,
    /// `FROM`.
    pub from: Vec<FromItem>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `RETURNING`.
    pub returning: Returning,
}

/// `DELETE FROM …`.
#[derive(Clone, Debug, PartialEq)]
pub struct Delete {
    /// `WITH`.
    pub with: Option<With>,
    /// The table.
    pub target: WriteTarget,
    /// `USING`.
    pub using: Vec<FromItem>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `RETURNING`.
    pub returning: Returning,
}

/// `MERGE INTO …`.
#[derive(Clone, Debug, PartialEq)]
pub struct Merge {
    /// `WITH`.
    pub with: Option<With>,
    /// The table.
    pub target: WriteTarget,
    /// `USING`.
    pub source: FromItem,
    /// `ON`.
    pub condition: Expr,
    /// The WHEN clauses.
    pub clauses: Vec<MergeClause>,
    /// `RETURNING`.
    pub returning: Returning,
}

/// `WHEN [NOT] MATCHED [AND condition] THEN action`.
#[derive(Clone, Debug, PartialEq)]
pub struct MergeClause {
    /// The rows that the clause applies to.
    pub when: MergeWhen,
    /// `AND condition`.
    pub condition: Option<Expr>,
    pub action: MergeAction,
}

/// The rows that a WHEN clause applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MergeWhen {
    /// `MATCHED`.
    Matched,
    /// `NOT MATCHED [BY TARGET]`.
    NotMatched,
    /// `NOT MATCHED BY SOURCE`.
    NotMatchedBySource,
}

/// The action of a WHEN clause.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum MergeAction {
    /// `DO NOTHING`.
    Nothing,
    /// `UPDATE SET …`.
    Update(Vec<Assignment>),
    /// `DELETE`.
    Delete,
    /// `INSERT …`. There are no values for `DEFAULT VALUES`.
    Insert { columns: Vec<ColumnTarget>, overriding: Option<Overriding>, values: Option<Vec<Expr>> },
}
