//! Compilation of the conditions under which a columnar part is worth starting.

use alluvium_base::error::Result;
use alluvium_planner::plan::{Node, Plan};

use super::Compiler;
use crate::CompiledExpr;

impl Compiler {
    /// Compiles the one-time conditions without which the fallback of a columnar part reads no table. Both engines test them again,
    /// so the list is empty if that would be observable or expensive.
    pub(super) fn preconditions(&mut self, fallback: &Plan) -> Result<Vec<CompiledExpr>> {
        let mut plan = fallback;
        while let Node::Project { input, .. }
        | Node::Filter { input, .. }
        | Node::Aggregate { input, .. }
        | Node::GroupAggregate { input, .. }
        | Node::Distinct { input, .. }
        | Node::Window { input, .. }
        | Node::Sort { input, .. }
        | Node::Limit { input, .. } = &plan.node
        {
            plan = input;
        }
        let Node::OneTimeFilter { conditions, .. } = &plan.node else { return Ok(Vec::new()) };
        let mut is_cheap = true;
        plan.for_each_subplan(&mut |subplan| is_cheap &= !subplan.is_bulk());
        let (codes, is_repeatable) = self.repeatable(|inner| inner.exprs(conditions))?;
        Ok(if is_cheap && is_repeatable { codes } else { Vec::new() })
    }
}
