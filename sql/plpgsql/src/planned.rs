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
    /// The record variables that the SQL reads, with their row types.
    pub shapes: Vec<(PlVariableId, Option<Arc<RowType>>)>,
    pub simple: Option<Simple>,
}

impl Planned {
    /// Returns the same SQL without its simple expression.
    pub fn as_statement(&self) -> Self {
        let statement = self.statement.clone();
        Self { statement, sources: self.sources.clone(), shapes: self.shapes.clone(), simple: None }
    }

    /// Whether a record variable that the SQL reads has a field that holds anonymous rows.
    pub fn has_anonymous_fields(&self) -> bool {
        let mut fields = self.shapes.iter().filter_map(|(_, shape)| shape.as_deref()).flat_map(|shape| &shape.columns);
        fields.any(|(_, data_type)| data_type.is_pseudo_record())
    }
}

/// An expression that reads no table, compiled to read the routine's variables directly.
pub(crate) struct Simple {
    pub expr: SimpleExpr,
    pub data_type: DataType,
    /// Whether the expression is only a variable or one of its fields.
    pub is_variable: bool,
    /// The variable and the element, if the expression is `array_append(variable, element)`.
    pub appended: Option<(PlVariableId, SimpleExpr)>,
    /// The plan that the expression was extracted from.
    pub plan: Handle,
}
