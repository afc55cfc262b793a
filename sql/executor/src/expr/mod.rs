//! Compiled expressions.
//!
//! [`CompiledExpr`] is the bound expression with everything decided that can be: comparisons and arithmetic of the
//! common types have nodes of their own, `IN` lists of constants are hash sets, subqueries have a place for
//! what they remember. NULL is carried three-valued: `None` in [`CompiledExpr::logic`].
//!
//! Expressions of the common operators also have [`Steps`], which compute on borrowed values. A [`ScanFilter`] tests stored rows
//! without decoding them.

mod byte_length;
mod collated;
mod compare;
mod eval;
mod in_set;
mod integer;
mod like;
mod list;
mod prepared;
pub(crate) mod row_program;
mod scan_filter;
pub(crate) mod simple_expr;
mod slices;
mod steps;
mod subquery;

use std::sync::Arc;

use alluvium_types::collation::Collator;
use alluvium_types::functions::{Comparison, FunctionRef};
use alluvium_types::{DataType, Datum, RowType, ValueKind};
pub(crate) use byte_length::is_byte_length;
pub(crate) use collated::TextExtremum;
pub use collated::keyed_text;
pub(crate) use compare::{compare, compare_polled};
pub(crate) use integer::IntegerTree;
pub(crate) use list::{ConstantList, ListSource};
pub(crate) use scan_filter::{MAX_BATCH_ROWS, ScanFilter, Selection, Tested};
pub(crate) use slices::is_slice;
pub(crate) use steps::Steps;
pub(super) use subquery::{CompiledSubqueryKind, SubqueryCode, SubqueryState};

/// One compiled expression.
pub(crate) enum CompiledExpr {
    Literal(Datum),
    Column(usize),
    Parameter(usize),
    Outer {
        depth: usize,
        index: usize,
    },
    /// A comparison of types that [`compare`] can order.
    Compare {
        comparison: Comparison,
        left: Box<CompiledExpr>,
        right: Box<CompiledExpr>,
    },
    /// A comparison under a collation. Each operand is a text or its sort key.
    CompareTexts {
        comparison: Comparison,
        collator: Collator,
        left: Box<CompiledExpr>,
        right: Box<CompiledExpr>,
    },
    Arithmetic {
        operation: Arithmetic,
        /// The integer fast path, if the operands are integers without side effects.
        integers: Option<IntegerTree>,
        function: FunctionRef,
        left: Box<CompiledExpr>,
        right: Box<CompiledExpr>,
    },
    Call {
        function: FunctionRef,
        args: Box<[CompiledExpr]>,
        /// Declared types of the arguments; empty unless the function reads them.
        types: Box<[DataType]>,
        /// The steps that compute the call with its arguments. The function is called only if they give up.
        steps: Option<Box<Steps>>,
        /// The slot in which a routine keeps its state, or a built-in function is [prepared](prepared) for its constant arguments.
        prepared: Option<u32>,
    },
    Cast {
        inner: Box<CompiledExpr>,
        from: DataType,
        to: DataType,
        explicit: bool,
    },
    And(Box<[CompiledExpr]>),
    Or(Box<[CompiledExpr]>),
    Not(Box<CompiledExpr>),
    IsNull {
        inner: Box<CompiledExpr>,
        negated: bool,
    },
    BooleanTest {
        inner: Box<CompiledExpr>,
        value: bool,
        negated: bool,
    },
    Distinct {
        left: Box<CompiledExpr>,
        right: Box<CompiledExpr>,
        negated: bool,
    },
    Case {
        branches: Box<[(CompiledExpr, CompiledExpr)]>,
        otherwise: Option<Box<CompiledExpr>>,
    },
    /// Evaluates `value` once into `slot`, and then evaluates `body`, which may use the value several times (see
    /// [`alluvium_types::functions::framework::operand`]).
    WithOperand {
        slot: usize,
        value: Box<CompiledExpr>,
        body: Box<CompiledExpr>,
    },
    Operand(usize),
    /// An expression that reads no row. It is evaluated once per execution, when it is first reached.
    Once {
        slot: usize,
        /// Whether the value depends on settings. It is then evaluated each time, in an execution that may change them.
        is_stable: bool,
        call: Box<CompiledExpr>,
    },
    Coalesce(Box<[CompiledExpr]>),
    Extremum {
        args: Box<[CompiledExpr]>,
        greatest: bool,
    },
    InList {
        inner: Box<CompiledExpr>,
        list: Box<[CompiledExpr]>,
        negated: bool,
    },
    InConstants {
        inner: Box<CompiledExpr>,
        list: Box<ConstantList>,
        negated: bool,
    },
    /// A list or array that is the same for all rows of an execution: hashed when it is first asked for.
    InOnce {
        inner: Box<CompiledExpr>,
        source: ListSource,
        slot: usize,
        negated: bool,
    },
    Quantified {
        inner: Box<CompiledExpr>,
        operator: FunctionRef,
        /// The meaning of the operator, if it is a comparison of types that [`compare()`] can order.
        comparison: Option<Comparison>,
        array: Box<CompiledExpr>,
        all: bool,
    },
    Array {
        elements: Box<[CompiledExpr]>,
        element_type: DataType,
        /// The elements are arrays themselves.
        nested: bool,
    },
    Subscript {
        array: Box<CompiledExpr>,
        indexes: Box<[CompiledExpr]>,
    },
    Record {
        fields: Box<[CompiledExpr]>,
        row_type: Arc<RowType>,
    },
    Subquery(Box<SubqueryCode>),
}

impl CompiledExpr {
    /// Returns the expression below any casts that cannot fail and do not change its borrowed value.
    fn without_widening(&self) -> &Self {
        let mut expr = self;
        while let Self::Cast { inner, from, to, .. } = expr {
            let wider: &[DataType] = match ValueKind::of(*from) {
                Some(ValueKind::Int2 | ValueKind::Int4) => &[DataType::INT4, DataType::INT8],
                Some(ValueKind::Float4) => &[DataType::FLOAT8],
                Some(ValueKind::Numeric) => &[DataType::NUMERIC],
                Some(ValueKind::Text) => &[DataType::TEXT],
                _ => &[],
            };
            if !wider.contains(to) {
                break;
            }
            expr = inner;
        }
        expr
    }
}

/// An arithmetic operator with a fast path. Cases that the fast path cannot handle, such as overflow, go to the
/// operator's function, which reports the error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arithmetic {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulo,
}
