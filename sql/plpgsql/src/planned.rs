//! [`Planned`]: a piece of a body's SQL, with the variables that it reads.

use std::sync::Arc;

use alluvium_executor::SimpleExpr;
use alluvium_syntax::ast::PlVariableId;
use alluvium_types::{DataType, RowType};

use crate::Handle;

/// The origin of a parameter's value: a variable, or the field at a position in it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Source {
    pub variable: PlVariableId,
    pub field: Option<usize>,
    pub data_type: DataType,
}

/// A piece of SQL, bound to the variables.
pub(crate) struct Planned {
    pub statement: Handle,
    pub sources: Vec<Source>,
    /// The record variables that it reads, with their shapes.
    pub shapes: Vec<(PlVariableId, Option<Arc<RowType>>)>,
    pub simple: Option<Simple>,
}

/// An expression without tables, compiled over the slots.
pub(crate) struct Simple {
    pub expr: SimpleExpr,
    pub data_type: DataType,
    /// Of `array_append(variable, element)`, the variable and the element.
    pub appended: Option<(PlVariableId, SimpleExpr)>,
    /// The plan that it was taken from.
    pub plan: Handle,
}
