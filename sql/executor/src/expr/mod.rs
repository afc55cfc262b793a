//! Compiled expressions.
//!
//! [`CompiledExpr`] is the bound expression with everything decided that can be: comparisons and arithmetic of the
//! common types have nodes of their own, `IN` lists of constants are hash sets, subqueries have a place for
//! what they remember. NULL is carried three-valued: `None` in [`CompiledExpr::logic`].

mod compare;
mod eval;
mod in_set;
mod integer;
mod list;
pub(crate) mod row_program;
pub(crate) mod simple_expr;
mod subquery;

use std::sync::Arc;

use alluvium_types::functions::{Comparison, FunctionRef};
use alluvium_types::{DataType, Datum, RowType};
pub(crate) use compare::{compare, compare_polled};
pub(crate) use integer::IntegerTree;
pub(crate) use list::{ConstantList, ListSource};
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
    /// A call of an IMMUTABLE routine with constant arguments. It is evaluated once per execution.
    Once {
        slot: usize,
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
