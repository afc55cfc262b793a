//! [`Planned`]: a piece of a body's SQL, with the variables that it reads.

use std::sync::Arc;

use alluvium_executor::SimpleExpr;
use alluvium_syntax::ast::PlVariableId;
use alluvium_types::functions::FunctionRef;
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
    /// The variables that the SQL reads and that take their fields from their values, with their row types.
    pub shapes: Vec<(PlVariableId, Option<Arc<RowType>>)>,
    pub simple: Option<Simple>,
    /// The variable or field that is the whole SQL, if it is not evaluated as a simple expression because its rows may need an upgrade.
    pub changed_variable: Option<Source>,
}

impl Planned {
    /// Returns the same SQL without its simple expression.
    pub fn as_statement(&self) -> Self {
        let statement = self.statement.clone();
        let sources = self.sources.clone();
        Self { statement, sources, shapes: self.shapes.clone(), simple: None, changed_variable: None }
    }

    /// Whether a record variable that the SQL reads has a field that holds anonymous rows.
    pub fn has_anonymous_fields(&self) -> bool {
        let mut fields = self.shapes.iter().filter_map(|(_, shape)| shape.as_deref()).flat_map(|shape| &shape.columns);
        fields.any(|(_, data_type)| data_type.is_pseudo_record())
    }
}

/// The parts of an expression that appends to an array variable.
pub(crate) struct Appended {
    pub variable: PlVariableId,
    pub function: FunctionRef,
    /// Whether the operand is an array of elements, and not one element.
    pub takes_array: bool,
    pub operand: SimpleExpr,
}

/// An expression that reads no table, compiled to read the routine's variables directly.
pub(crate) struct Simple {
    pub expr: SimpleExpr,
    pub data_type: DataType,
    /// The variable or field, if the expression is nothing else.
    pub variable: Option<Source>,
    pub appended: Option<Appended>,
    /// The plan that the expression was extracted from.
    pub plan: Handle,
}
