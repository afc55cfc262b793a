//! Scalar expressions, function calls and windows.

use super::{
    Annotation, CollationName, ColumnRef, FunctionName, Ident, OperatorName, OrderBy, Pos, QualifiedName, Query,
    TypeName, TypedValue,
};

/// A scalar expression.
#[derive(Clone, Debug, PartialEq)]
pub struct Expr {
    /// The kind of expression, with its operands.
    pub kind: ExprKind,
    /// The position of the expression's operator, or of its first token if it has no operator. [`Expr::start`] returns
    /// the leftmost position.
    pub pos: Pos,
}

/// The kinds of expressions.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum ExprKind {
    /// A constant.
    Literal(Literal),
    /// `$1`.
    Parameter(u32),
    /// A column, a whole row, or `*`.
    Column(ColumnRef),
    /// `base[1]`, `(base).field`.
    Indirection { base: Box<Expr>, steps: Vec<Step> },
    /// A prefix operator.
    Unary { op: OperatorName, operand: Box<Expr> },
    /// An infix operator.
    Binary { left: Box<Expr>, op: OperatorName, right: Box<Expr> },
    /// A conjunction of two or more conditions. A chain of ANDs is a single node.
    And(Vec<Expr>),
    /// A disjunction of two or more conditions. A chain of ORs is a single node.
    Or(Vec<Expr>),
    /// `NOT operand`.
    Not(Box<Expr>),
    /// `operand IS [NOT] NULL` and the like.
    Is { operand: Box<Expr>, test: Test, negated: bool },
    /// `left IS [NOT] DISTINCT FROM right`.
    Distinct { left: Box<Expr>, right: Box<Expr>, negated: bool },
    /// `operand [NOT] BETWEEN [SYMMETRIC] low AND high`.
    Between { operand: Box<Expr>, low: Box<Expr>, high: Box<Expr>, negated: bool, symmetric: bool },
    /// `operand [NOT] IN (a, b)`.
    InList { operand: Box<Expr>, list: Vec<Expr>, negated: bool },
    /// `operand [NOT] IN (SELECT …)`.
    InQuery { operand: Box<Expr>, query: Box<Query>, negated: bool },
    /// `operand [NOT] LIKE pattern [ESCAPE escape]`, also with ILIKE and SIMILAR TO.
    Like { operand: Box<Expr>, kind: LikeKind, pattern: Box<Expr>, escape: Option<Box<Expr>>, negated: bool },
    /// `left op ANY (array)` or `ALL`. `LIKE ANY` has the operator `~~`.
    QuantifiedArray { left: Box<Expr>, op: OperatorName, all: bool, array: Box<Expr> },
    /// `left op ANY (SELECT …)` or `ALL`.
    QuantifiedQuery { left: Box<Expr>, op: OperatorName, all: bool, query: Box<Query> },
    /// `operand::type`, `CAST(operand AS type)` or `type 'text'`.
    Cast { operand: Box<Expr>, to: Box<TypeName> },
    /// `operand COLLATE collation`.
    Collate { operand: Box<Expr>, collation: CollationName },
    /// `CASE [operand] WHEN … THEN … [ELSE otherwise] END`.
    Case { operand: Option<Box<Expr>>, branches: Vec<(Expr, Expr)>, otherwise: Option<Box<Expr>> },
    /// A call of a function, aggregate or window function.
    Call(Box<Call>),
    /// A construct that looks like a function call, but is not a function in the catalog.
    Special { form: SpecialForm, args: Vec<Expr> },
    /// `CURRENT_DATE`, `CURRENT_TIME(3)` and the like.
    Value { function: ValueFunction, precision: Option<u32> },
    /// `ROW(a, b)` if explicit, or else `(a, b)`.
    Row { fields: Vec<Expr>, explicit: bool },
    /// `ARRAY[a, b]`. An inner `[a, b]` is the same node.
    Array(Vec<Expr>),
    /// `ARRAY(SELECT …)`.
    ArrayQuery(Box<Query>),
    /// `(SELECT …)`.
    Subquery(Box<Query>),
    /// `EXISTS (SELECT …)`.
    Exists(Box<Query>),
    /// `DEFAULT`, which only INSERT, UPDATE and MERGE accept.
    Default,
    /// `CURRENT OF cursor`, as the whole condition of an UPDATE or DELETE.
    CurrentOf(Ident),
    /// A function of SQL/JSON.
    Json(Box<super::JsonCall>),
    /// A function of SQL/XML.
    Xml(Box<super::XmlCall>),
    /// An expression with an annotation that the binder has added. This node has no SQL syntax.
    Annotated { annotation: Box<Annotation>, operand: Box<Expr> },
}

/// A constant. A minus sign before a number is part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Literal {
    /// `NULL`.
    Null,
    /// `TRUE` or `FALSE`.
    Boolean(bool),
    /// A whole number that fits `bigint`.
    Integer(i64),
    /// Any other number, in decimal and without underscores.
    Numeric(String),
    /// A string with its quotes and escapes undone.
    String(String),
    /// `B'01'` as `b01`, `X'1F'` as `x1F`: input for the type `bit`.
    Bits(String),
    /// A string that the binder has read as a value of a type. It has no syntax.
    Value(TypedValue),
}

/// A selection from an array or a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// `.field`.
    Field(Ident),
    /// `.*`.
    Star,
    /// `[index]`.
    Index(Expr),
    /// `[lower:upper]`.
    Slice(Option<Expr>, Option<Expr>),
}

/// The word after `IS [NOT]`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum Test {
    Null,
    True,
    False,
    Unknown,
    Document,
    Json { kind: JsonKind, unique_keys: bool },
}

/// The word after `IS JSON`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum JsonKind {
    Value,
    Array,
    Object,
    Scalar,
}

/// The kind of pattern match: LIKE, ILIKE or SIMILAR TO.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum LikeKind {
    Like,
    ILike,
    SimilarTo,
}

/// Constructs such as COALESCE that are written like function calls but have their own rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum SpecialForm {
    Coalesce,
    Greatest,
    Least,
    NullIf,
    Grouping,
    MergeAction,
}

impl SpecialForm {
    /// The keyword in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::Coalesce => "coalesce",
            Self::Greatest => "greatest",
            Self::Least => "least",
            Self::NullIf => "nullif",
            Self::Grouping => "grouping",
            Self::MergeAction => "merge_action",
        }
    }
}

/// Functions that are keywords without parentheses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum ValueFunction {
    CurrentDate,
    CurrentTime,
    CurrentTimestamp,
    LocalTime,
    LocalTimestamp,
    CurrentRole,
    CurrentUser,
    SessionUser,
    User,
    CurrentCatalog,
    CurrentSchema,
    SystemUser,
}

impl ValueFunction {
    /// The keyword in lower case.
    pub fn name(self) -> &'static str {
        match self {
            Self::CurrentDate => "current_date",
            Self::CurrentTime => "current_time",
            Self::CurrentTimestamp => "current_timestamp",
            Self::LocalTime => "localtime",
            Self::LocalTimestamp => "localtimestamp",
            Self::CurrentRole => "current_role",
            Self::CurrentUser => "current_user",
            Self::SessionUser => "session_user",
            Self::User => "user",
            Self::CurrentCatalog => "current_catalog",
            Self::CurrentSchema => "current_schema",
            Self::SystemUser => "system_user",
        }
    }
}

/// A call of a function, aggregate or window function.
#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    /// The function.
    pub name: FunctionName,
    /// The arguments in the order written.
    pub args: Vec<Argument>,
    /// `f(*)`.
    pub star: bool,
    /// `f(DISTINCT …)`.
    pub distinct: bool,
    /// `VARIADIC` before the last argument.
    pub variadic: bool,
    /// `f(… ORDER BY …)`, or the order of `WITHIN GROUP`.
    pub order_by: Vec<OrderBy>,
    /// Whether the order is that of `WITHIN GROUP`.
    pub within_group: bool,
    /// `FILTER (WHERE …)`.
    pub filter: Option<Expr>,
    /// `OVER …`.
    pub over: Option<Over>,
    /// Whether the call is written with keywords. `TRIM(LEADING a FROM b)` is `pg_catalog.ltrim(b, a)`, and `a AT TIME ZONE b`
    /// is `pg_catalog.timezone(b, a)`.
    pub sql_syntax: bool,
}

impl Call {
    /// A call with positional arguments and no clauses.
    pub fn new(name: QualifiedName, args: Vec<Expr>) -> Self {
        Self {
            name: FunctionName(name),
            args: args.into_iter().map(|value| Argument { name: None, value }).collect(),
            star: false,
            distinct: false,
            variadic: false,
            order_by: Vec::new(),
            within_group: false,
            filter: None,
            over: None,
            sql_syntax: false,
        }
    }
}

/// `[name =>] value`.
#[derive(Clone, Debug, PartialEq)]
pub struct Argument {
    /// The parameter's name.
    pub name: Option<Ident>,
    pub value: Expr,
}

/// The window of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Over {
    /// `OVER name`.
    Named(Ident),
    /// `OVER (…)`.
    Window(Box<Window>),
}

/// `([base] [PARTITION BY …] [ORDER BY …] [frame])`.
#[derive(Clone, Debug, PartialEq)]
pub struct Window {
    /// The named window that this one extends.
    pub base: Option<Ident>,
    /// `PARTITION BY`.
    pub partition_by: Vec<Expr>,
    /// `ORDER BY`.
    pub order_by: Vec<OrderBy>,
    /// The frame clause.
    pub frame: Option<Frame>,
    /// Position of the opening parenthesis.
    pub pos: Pos,
}

/// `ROWS BETWEEN start AND end [EXCLUDE …]`.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// The unit of the offsets.
    pub units: FrameUnits,
    /// The first row.
    pub start: FrameBound,
    /// The last row. Without BETWEEN it is the current row.
    pub end: FrameBound,
    /// The rows that are left out.
    pub exclusion: FrameExclusion,
}

/// The unit of a frame's offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FrameUnits {
    Rows,
    Range,
    Groups,
}

/// One end of a frame.
#[derive(Clone, Debug, PartialEq)]
#[allow(missing_docs)]
pub enum FrameBound {
    UnboundedPreceding,
    Preceding(Expr),
    CurrentRow,
    Following(Expr),
    UnboundedFollowing,
}

/// The `EXCLUDE` clause of a frame.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub enum FrameExclusion {
    #[default]
    None,
    CurrentRow,
    Group,
    Ties,
}

impl From<ExprKind> for Expr {
    fn from(kind: ExprKind) -> Self {
        Self { kind, pos: Pos::NONE }
    }
}

impl From<Literal> for Expr {
    fn from(literal: Literal) -> Self {
        ExprKind::Literal(literal).into()
    }
}

impl Expr {
    /// An expression at a position.
    pub fn new(kind: ExprKind, pos: Pos) -> Self {
        Self { kind, pos }
    }

    /// A reference to a column by its name alone.
    pub fn column(name: Ident) -> Self {
        let pos = name.pos;
        Self::new(ExprKind::Column(ColumnRef { parts: vec![name], star: false }), pos)
    }

    /// The same expression with an annotation around it.
    pub fn annotated(self, annotation: Annotation) -> Self {
        ExprKind::Annotated { annotation: Box::new(annotation), operand: Box::new(self) }.into()
    }

    /// The name, if this is a column reference of one part.
    pub fn as_name(&self) -> Option<&Ident> {
        match &self.kind {
            ExprKind::Column(ColumnRef { parts, star: false }) if parts.len() == 1 => parts.first(),
            _ => None,
        }
    }

    /// The constant, if this is one.
    pub fn as_literal(&self) -> Option<&Literal> {
        match &self.kind {
            ExprKind::Literal(literal) => Some(literal),
            _ => None,
        }
    }

    /// Position of the leftmost token, where an error about the whole expression points.
    pub fn start(&self) -> Pos {
        let mut expr = self;
        let mut start = self.pos;
        loop {
            expr = match &expr.kind {
                ExprKind::Indirection { base: first, .. }
                | ExprKind::Binary { left: first, .. }
                | ExprKind::Is { operand: first, .. }
                | ExprKind::Distinct { left: first, .. }
                | ExprKind::Between { operand: first, .. }
                | ExprKind::InList { operand: first, .. }
                | ExprKind::InQuery { operand: first, .. }
                | ExprKind::Like { operand: first, .. }
                | ExprKind::QuantifiedArray { left: first, .. }
                | ExprKind::QuantifiedQuery { left: first, .. }
                | ExprKind::Cast { operand: first, .. }
                | ExprKind::Collate { operand: first, .. } => first,
                ExprKind::And(operands) | ExprKind::Or(operands) if !operands.is_empty() => &operands[0],
                _ => return start,
            };
            start = Pos::min(start, expr.pos);
        }
    }
}
