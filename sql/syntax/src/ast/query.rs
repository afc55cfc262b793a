//! Queries: SELECT, VALUES, set operations and WITH.

use super::{Dml, Expr, FromItem, Ident, OperatorName, Origin, Pos, QualifiedName, Window};

/// A query with the clauses that apply to its whole result. Clauses after a query in parentheses join those inside.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// `WITH`.
    pub with: Option<With>,
    /// The source of the rows.
    pub body: QueryBody,
    /// `ORDER BY`.
    pub order_by: Vec<OrderBy>,
    /// `LIMIT` or `FETCH FIRST`. `LIMIT ALL` is a null constant.
    pub limit: Option<Box<Expr>>,
    /// `FETCH FIRST … WITH TIES`.
    pub with_ties: bool,
    /// `OFFSET`.
    pub offset: Option<Box<Expr>>,
    /// `FOR UPDATE` and the like.
    pub locking: Vec<Locking>,
    /// Position of the body's first keyword.
    pub pos: Pos,
    /// Whether the query was written by a client or loaded from the catalog.
    pub origin: Origin,
}

impl Query {
    /// A query without clauses.
    pub fn new(body: QueryBody, pos: Pos) -> Self {
        let order_by = Vec::new();
        let locking = Vec::new();
        Self {
            with: None,
            body,
            order_by,
            limit: None,
            with_ties: false,
            offset: None,
            locking,
            pos,
            origin: Origin::Written,
        }
    }

    /// Returns whether the query has only a body, without clauses such as WITH, ORDER BY or LIMIT.
    pub fn is_bare(&self) -> bool {
        self.with.is_none()
            && self.order_by.is_empty()
            && self.limit.is_none()
            && self.offset.is_none()
            && self.locking.is_empty()
    }

    /// Removes the INTO clause of the leftmost SELECT, which makes the statement a CREATE TABLE AS.
    pub fn take_into(&mut self) -> Option<Box<SelectInto>> {
        let mut query = self;
        loop {
            match &mut query.body {
                QueryBody::Select(select) => return select.into.take(),
                QueryBody::Values(_) => return None,
                QueryBody::SetOperation { left, .. } => query = left,
            }
        }
    }

    /// Returns whether the query's WITH clause contains an INSERT, UPDATE, DELETE or MERGE. These are allowed only in
    /// the outermost WITH clause.
    pub fn modifies_data(&self) -> bool {
        self.with.iter().flat_map(|with| &with.ctes).any(|cte| !matches!(cte.body, Dml::Query(_)))
    }
}

/// The source of a query's rows.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum QueryBody {
    /// `SELECT …`. `TABLE t` is `SELECT * FROM t`.
    Select(Box<Select>),
    /// `VALUES (…), (…)`.
    Values(Vec<Vec<Expr>>),
    /// `left UNION [ALL] right` and the like.
    SetOperation { op: SetOperator, all: bool, left: Box<Query>, right: Box<Query> },
}

/// An operation on two sets of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

impl SetOperator {
    /// The keyword.
    pub fn name(self) -> &'static str {
        match self {
            Self::Union => "UNION",
            Self::Intersect => "INTERSECT",
            Self::Except => "EXCEPT",
        }
    }
}

/// `SELECT … FROM … WHERE … GROUP BY … HAVING … WINDOW …`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Select {
    /// `DISTINCT` with no expressions, or `DISTINCT ON (…)`.
    pub distinct: Option<Vec<Expr>>,
    /// The output list.
    pub targets: Vec<Target>,
    /// `INTO`.
    pub into: Option<Box<SelectInto>>,
    /// `FROM`.
    pub from: Vec<FromItem>,
    /// `WHERE`.
    pub filter: Option<Expr>,
    /// `GROUP BY`.
    pub group_by: Vec<Grouping>,
    /// `GROUP BY DISTINCT`.
    pub group_distinct: bool,
    /// `HAVING`.
    pub having: Option<Expr>,
    /// `WINDOW name AS (…)`.
    pub windows: Vec<(Ident, Window)>,
}

/// An entry of an output list. `*` and `t.*` are column references.
#[derive(Clone, Debug, PartialEq)]
pub struct Target {
    /// The value.
    pub expr: Expr,
    /// `AS alias`.
    pub alias: Option<Ident>,
}

/// `INTO [TEMPORARY | UNLOGGED] [TABLE] name`.
#[derive(Clone, Debug, PartialEq)]
pub struct SelectInto {
    /// The new table.
    pub name: QualifiedName,
    pub persistence: Persistence,
}

/// The persistence of a new relation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Persistence {
    #[default]
    Permanent,
    Temporary,
    Unlogged,
}

/// An entry of GROUP BY.
#[derive(Clone, Debug, PartialEq)]
pub enum Grouping {
    /// An expression. `(a, b)` is an implicit row.
    Expr(Expr),
    /// `()`.
    Empty,
    /// `ROLLUP (…)`.
    Rollup(Vec<Expr>),
    /// `CUBE (…)`.
    Cube(Vec<Expr>),
    /// `GROUPING SETS (…)`.
    Sets(Vec<Grouping>),
}

/// A sort key.
#[derive(Clone, Debug, PartialEq)]
pub struct OrderBy {
    /// The value.
    pub expr: Expr,
    pub direction: Direction,
    /// `NULLS FIRST` or `NULLS LAST`, if written.
    pub nulls_first: Option<bool>,
}

/// The direction of a sort key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Direction {
    /// No direction is written.
    #[default]
    Default,
    /// `ASC`.
    Ascending,
    /// `DESC`.
    Descending,
    /// `USING operator`.
    Using(OperatorName),
}

/// `FOR strength [OF …] [NOWAIT | SKIP LOCKED]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Locking {
    /// The lock's strength.
    pub strength: LockStrength,
    /// The FROM items that `OF` names for locking. An empty list means all items.
    pub of: Vec<QualifiedName>,
    /// The treatment of a row that is locked already.
    pub wait: LockWait,
}

/// The strength of a row lock, weakest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum LockStrength {
    KeyShare,
    Share,
    NoKeyUpdate,
    Update,
}

impl LockStrength {
    /// The clause, such as `FOR KEY SHARE`.
    pub fn clause(self) -> &'static str {
        match self {
            Self::KeyShare => "FOR KEY SHARE",
            Self::Share => "FOR SHARE",
            Self::NoKeyUpdate => "FOR NO KEY UPDATE",
            Self::Update => "FOR UPDATE",
        }
    }
}

/// The treatment of a row that another transaction has locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[allow(missing_docs)]
pub enum LockWait {
    Wait,
    SkipLocked,
    NoWait,
}

/// `WITH [RECURSIVE] …`.
#[derive(Clone, Debug, PartialEq)]
pub struct With {
    /// `RECURSIVE`.
    pub recursive: bool,
    /// The common table expressions.
    pub ctes: Vec<Cte>,
    /// Position of the keyword.
    pub pos: Pos,
}

/// `name [(columns)] AS [[NOT] MATERIALIZED] (body)`.
#[derive(Clone, Debug, PartialEq)]
pub struct Cte {
    pub name: Ident,
    /// The column names of the common table expression.
    pub columns: Vec<Ident>,
    /// `MATERIALIZED` or `NOT MATERIALIZED`, if written.
    pub materialized: Option<bool>,
    /// The statement.
    pub body: Dml,
    /// `SEARCH`.
    pub search: Option<Box<SearchClause>>,
    /// `CYCLE`.
    pub cycle: Option<Box<CycleClause>>,
}

/// `SEARCH {DEPTH | BREADTH} FIRST BY columns SET sequence`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SearchClause {
    /// `BREADTH FIRST`.
    pub breadth_first: bool,
    /// The columns that order the rows.
    pub columns: Vec<Ident>,
    /// The added column to sort by.
    pub sequence: Ident,
}

/// `CYCLE columns SET mark [TO value DEFAULT value] USING path`.
#[derive(Clone, Debug, PartialEq)]
pub struct CycleClause {
    /// The columns that identify a row.
    pub columns: Vec<Ident>,
    /// The added column that tells whether a row closes a cycle.
    pub mark: Ident,
    /// The constants that the mark has with a cycle and without one.
    pub values: Option<(Expr, Expr)>,
    /// The added column with the rows that were visited.
    pub path: Ident,
}
