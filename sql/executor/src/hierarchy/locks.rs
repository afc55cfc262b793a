//! [`PartitionLocks`]: pruning by the values of parameters before a statement starts, so that it locks only what remains.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_base::store::TableLockMode;
use alluvium_catalog::Oid;
use alluvium_planner::plan::{Expr, Pruning};
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use crate::RowProgram;

/// The partitions of one scan that an execution must lock.
pub struct PartitionLocks {
    pruning: Arc<Pruning>,
    mode: TableLockMode,
    /// The pruning operands that depend only on parameters. They read the parameters as a row.
    program: RowProgram,
    /// The positions of the operands in `program` among all operands.
    known: Vec<usize>,
    /// The number of parameters that the operands read.
    parameters: usize,
}

/// Turns parameters into columns. False if the expression reads anything else, or calls a routine.
fn over_parameters(expr: &mut Expr, parameters: &mut usize) -> bool {
    let mut is_closed = match expr {
        Expr::Parameter { index, data_type } => {
            *parameters = (*index + 1).max(*parameters);
            *expr = Expr::Column { index: *index, data_type: *data_type };
            true
        }
        Expr::Call { function, .. } | Expr::Quantified { operator: function, .. } => function.is_builtin(),
        Expr::Outer { .. } | Expr::Subquery(_) => false,
        _ => true,
    };
    expr.for_each_child_mut(&mut |child| is_closed &= over_parameters(child, parameters));
    is_closed
}

impl PartitionLocks {
    /// Compiles the operands that will have the same values when the scan starts.
    pub fn new(pruning: &Arc<Pruning>, mode: TableLockMode, eval: &EvalContext) -> Result<Self> {
        let mut exprs = Vec::new();
        let mut known = Vec::new();
        let mut parameters = 0;
        for (number, operand) in pruning.operands.iter().enumerate().filter(|(_, operand)| !operand.is_zoned) {
            let mut expr = operand.expr.clone();
            if over_parameters(&mut expr, &mut parameters) && crate::table::require_immutable(&expr, "").is_ok() {
                exprs.push(expr);
                known.push(number);
            }
        }
        let program = RowProgram::in_session(&exprs, Arc::new(eval.without_session()))?;
        Ok(Self { pruning: pruning.clone(), mode, program, known, parameters })
    }

    /// Calls `lock` for each partition that the values of the parameters do not exclude.
    pub fn for_each(
        &self,
        parameters: &[Datum],
        eval: &EvalContext,
        mut lock: impl FnMut(Oid, TableLockMode) -> Result<()>,
    ) -> Result<()> {
        let chosen = self.program.run(eval, |codes, context| {
            let mut values = vec![None; self.pruning.operands.len()];
            for (number, code) in self.known.iter().zip(codes).filter(|_| parameters.len() >= self.parameters) {
                // An error is left to the execution, which may never evaluate the operand.
                values[*number] = code.eval(parameters, context).ok();
            }
            self.pruning.choose(&values, context.eval())
        })?;
        chosen.into_iter().try_for_each(|input| lock(self.pruning.tables[input], self.mode))
    }
}
