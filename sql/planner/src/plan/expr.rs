//! Bound expressions: every name resolved, every type known, every coercion explicit.

use std::sync::Arc;

use alluvium_types::functions::{AggregateRef, FunctionRef};
use alluvium_types::{DataType, Datum, RowType};

use super::Plan;

/// A bound scalar expression over an operator's input row.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum Expr {
    Literal {
        value: Datum,
        data_type: DataType,
    },
    /// Column of the input row, from 0. A join's input row is its left row followed by its right row.
    Column {
        index: usize,
        data_type: DataType,
    },
    /// Column of the row of an enclosing query: depth 1 is the query right outside the subquery.
    Outer {
        depth: usize,
        index: usize,
        data_type: DataType,
    },
    /// Statement parameter, from 0 (`$1` is 0).
    Parameter {
        index: usize,
        data_type: DataType,
    },
    /// A function or operator. Strict functions are not called with a NULL argument.
    Call {
        function: FunctionRef,
        args: Vec<Expr>,
        data_type: DataType,
    },
    /// A conversion that is more than a relabelling. `explicit`: CAST syntax, which truncates varchar.
    Cast {
        expr: Box<Expr>,
        to: DataType,
        explicit: bool,
    },
    And(Vec<Expr>),
    Or(Vec<Expr>),
    Not(Box<Expr>),
    /// Whether the value itself is NULL: a row of NULLs is not.
    IsNull {
        expr: Box<Expr>,
        negated: bool,
    },
    /// `IS [NOT] TRUE` and `FALSE`; IS UNKNOWN is `IsNull`.
    BooleanTest {
        expr: Box<Expr>,
        value: bool,
        negated: bool,
    },
    /// `IS [NOT] DISTINCT FROM`; both sides of one type.
    Distinct {
        left: Box<Expr>,
        right: Box<Expr>,
        negated: bool,
    },
    /// Searched CASE; the simple form is rewritten. All results of `data_type`.
    Case {
        branches: Vec<(Expr, Expr)>,
        otherwise: Option<Box<Expr>>,
        data_type: DataType,
    },
    Coalesce {
        args: Vec<Expr>,
        data_type: DataType,
    },
    /// GREATEST (or LEAST): NULLs ignored.
    Extremum {
        args: Vec<Expr>,
        greatest: bool,
        data_type: DataType,
    },
    /// `expr IN (list)`, all of one type.
    InList {
        expr: Box<Expr>,
        list: Vec<Expr>,
        negated: bool,
    },
    /// `expr operator ANY (array)` or ALL.
    Quantified {
        expr: Box<Expr>,
        operator: FunctionRef,
        array: Box<Expr>,
        all: bool,
    },
    ArrayLiteral {
        elements: Vec<Expr>,
        data_type: DataType,
    },
    /// `array[index, …]`
    Subscript {
        array: Box<Expr>,
        indexes: Vec<Expr>,
        data_type: DataType,
    },
    /// A row as a value.
    Record {
        fields: Vec<Expr>,
        names: Option<Arc<RowNames>>,
    },
    Subquery(Box<Subquery>),
}

/// The type and the fields of a row as a value; `ROW(…)` has none.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RowNames {
    /// A named row type, or `record`.
    pub data_type: DataType,
    /// The fields of the row.
    pub row_type: Arc<RowType>,
    /// Whether the row comes from the nullable side of an outer join. When such a row is NULL, all of its fields are
    /// NULL.
    pub is_optional: bool,
}

impl RowNames {
    /// Describes a row that is always present, unlike a row from the nullable side of an outer join.
    pub fn new(data_type: DataType, row_type: Arc<RowType>) -> Arc<Self> {
        Arc::new(Self { data_type, row_type, is_optional: false })
    }
}

/// The type of a row of these fields.
pub fn row_type(fields: &[Expr], names: Option<&RowNames>) -> Arc<RowType> {
    match names {
        None => Arc::new(RowType::anonymous(fields.iter().map(Expr::data_type))),
        Some(names) => Arc::clone(&names.row_type),
    }
}

/// A subquery inside an expression. It is correlated exactly when its plan holds an `Outer` that
/// reaches beyond it; an uncorrelated one is run once per statement.
#[derive(Clone, Debug)]
pub struct Subquery {
    pub kind: SubqueryKind,
    pub plan: Arc<Plan>,
    /// Whether the subquery reads rows of enclosing queries.
    pub correlated: bool,
    /// An alternative hashed plan for EXISTS, which is cheaper if the subquery is evaluated often.
    pub hashed: Option<HashedExists>,
    /// Result type.
    pub data_type: DataType,
}

/// `EXISTS (SELECT FROM b WHERE b.x = a.x)` answered from the set of all `b.x`.
#[derive(Clone, Debug)]
pub struct HashedExists {
    /// The probe keys, as expressions over the outer row.
    pub keys: Vec<Expr>,
    /// The plan that produces the set.
    pub plan: Arc<Plan>,
    /// The number of executions of the subquery after which building the set is cheaper.
    pub after: f64,
}

#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub enum SubqueryKind {
    /// A subquery with one column and at most one row. No row gives NULL, and a second row raises 21000.
    Scalar,
    Exists {
        negated: bool,
    },
    /// `left operator ANY (subquery)`, row-wise for several columns; IN is `=` ANY, NOT IN is `<>` ALL.
    Quantified {
        left: Vec<Expr>,
        operators: Vec<FunctionRef>,
        all: bool,
    },
    /// `ARRAY(subquery)`
    Array,
}

#[derive(Clone, Debug)]
pub struct AggregateCall {
    pub function: AggregateRef,
    /// Arguments over the input row; none for `count(*)`.
    pub args: Vec<Expr>,
    /// DISTINCT.
    pub distinct: bool,
    /// FILTER (WHERE …).
    pub filter: Option<Expr>,
    /// ORDER BY inside the call.
    pub order_by: Vec<SortKey>,
    /// Result type.
    pub data_type: DataType,
}

/// One key of an ordering.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct SortKey {
    pub expr: Expr,
    pub descending: bool,
    pub nulls_first: bool,
}
