//! Compilation of the prechecks of security barriers.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_planner::plan::{Expr, Plan};

use super::Compiler;
use super::expression::columns_read;
use crate::expr::{CompiledExpr, CompiledSubqueryKind};
use crate::operators::PrecheckCode;

impl Compiler {
    pub(super) fn precheck(
        &mut self,
        input: &Plan,
        operands: &[Expr],
        probe: Option<&Arc<Plan>>,
    ) -> Result<PrecheckCode> {
        // A subquery may read a CTE, whose calls have been compiled before.
        let has_subquery = operands.iter().any(|operand| columns_read(operand).is_none());
        let calls_before = if has_subquery { 0 } else { self.routine_calls };
        let level = self.level;
        let fixed: Vec<usize> = (0..operands.len()).filter(|at| self.is_fixed(&operands[*at])).collect();
        let (operands, is_pure) = self.pure(|inner| inner.exprs(operands))?;
        let needs_subtransaction = self.routine_calls > calls_before || self.shape.has_hidden_routines;
        self.fixed_operands.extend(fixed.into_iter().map(|at| (level, at)));
        let input = self.nested(|inner| inner.boxed(input))?;
        self.fixed_operands.retain(|(own, _)| *own < level);
        // The effects of a CTE cannot be undone for one of its readers.
        let question = CompiledSubqueryKind::Exists { negated: false };
        let probe = probe.filter(|_| is_pure).map(|probe| self.asked(question, probe, true)).transpose()?;
        let probe = probe.map(|code| CompiledExpr::Subquery(Box::new(code)));
        Ok(PrecheckCode { input, operands, probe, needs_subtransaction })
    }
}
