//! The check of the tids that a statement compares if it reads `ctid`.
//!
//! A restore or a subscription may keep an unknown alias as data. Such a value would silently differ from the `ctid` of its own row,
//! so the comparison fails instead. A statement that reads no `ctid` compares these values as plain data.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, Plan};
use alluvium_types::functions::framework::define::scalar;
use alluvium_types::functions::{FunctionRef, ScalarFunction};
use alluvium_types::{BaseType, DataType, Datum, require_resolved_tid};

use super::Compiler;
use crate::expr::CompiledExpr;
use crate::operators::{Node, ProjectCode};

/// The use of tids in the part of a plan that has been compiled.
#[derive(Default)]
pub(super) struct TidUse {
    pub(super) reads_ctid: bool,
    pub(super) compares: bool,
    /// Whether the operands of comparisons are compiled with the check.
    pub(super) is_checked: bool,
}

/// Returns its argument, which is a tid or an array of them. Fails with 0A000 for an unknown alias.
static RESOLVED: ScalarFunction = scalar("tid", &[DataType::TID], DataType::TID, |eval, args| {
    match require_resolved(&args[0]) {
        // A subscription finds the `ctid` of a row by comparing its columns with the data of the source.
        Err(error) if !eval.compares_foreign_tids() => Err(error),
        _ => Ok(args[0].clone()),
    }
});

fn require_resolved(value: &Datum) -> Result<()> {
    match value {
        Datum::Bytea(tid) => require_resolved_tid(tid),
        Datum::Array(array) => array.elements.iter().try_for_each(require_resolved),
        _ => Ok(()),
    }
}

impl Compiler {
    /// Notes that values of a type are compared, and returns whether they need the check.
    pub(super) fn checks_compared(&mut self, data_type: DataType) -> bool {
        let is_tid = data_type.base == BaseType::Tid;
        self.tids.compares |= is_tid;
        is_tid && self.tids.is_checked
    }

    /// Compiles an operand of a comparison.
    pub(super) fn compared(&mut self, expr: &Expr) -> Result<CompiledExpr> {
        let code = self.expr(expr)?;
        Ok(self.checked(code, expr.data_type()))
    }

    /// Compiles the operands of a comparison, or the keys of a join.
    pub(super) fn all_compared(&mut self, exprs: &[Expr]) -> Result<Vec<CompiledExpr>> {
        exprs.iter().map(|expr| self.compared(expr)).collect()
    }

    /// Compiles a plan whose output columns are compared.
    pub(super) fn compared_rows(&mut self, plan: &Plan) -> Result<Node> {
        let input = self.boxed(plan)?;
        if !plan.columns.iter().any(|column| self.checks_compared(column.data_type)) {
            return Ok(input);
        }
        let columns = plan.columns.iter().enumerate();
        let exprs = columns.map(|(at, column)| self.checked(CompiledExpr::Column(at), column.data_type)).collect();
        Ok(Node::hidden(Arc::new(ProjectCode { input, exprs, identity: false })))
    }

    fn checked(&mut self, code: CompiledExpr, data_type: DataType) -> CompiledExpr {
        if !self.checks_compared(data_type) {
            return code;
        }
        let function = FunctionRef::builtin(&RESOLVED);
        CompiledExpr::Call { function, args: vec![code].into(), types: Box::default(), steps: None, prepared: None }
    }
}
