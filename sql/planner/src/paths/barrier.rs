//! Paths of barriers. Operands that may fail are evaluated first, so that an error does not depend on hidden rows.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::Demand;
use super::path::{Path, PathRef, Step};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Precheck, Rel};

impl Planner<'_> {
    /// Returns the paths of a security barrier's input. If `precheck` has operands, each path evaluates them before it
    /// reads a row.
    pub(super) fn barrier_paths<'r>(
        &mut self,
        input: &'r Rel,
        precheck: &'r Precheck,
        is_policy: bool,
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        // As in PostgreSQL, a policy is tested for each row even if it reads none.
        if is_policy
            && precheck.operands.is_empty()
            && let Rel::Filter { input, predicates } = input
            && matches!(**input, Rel::Scan(_))
        {
            return self.row_filter_paths(input, predicates, demand);
        }
        // The columnar engine evaluates all constants before it reads a row, and leaves an error to the fallback and its precheck.
        if precheck.operands.is_empty() || self.is_for_columnar() {
            return self.paths(input, demand);
        }
        let values: ColumnSet = precheck.columns.iter().copied().collect();
        let inputs = self.with_outer_columns(&values, |planner| planner.paths(input, demand))?;
        let prechecked = |input: &PathRef<'r>| {
            let mut required_outer = input.required_outer.minus(&values);
            let searched =
                precheck.columns.iter().zip(&precheck.operands).filter(|(id, _)| input.required_outer.contains(**id));
            searched.for_each(|(_, operand)| required_outer.add(operand));
            let step = Step::Precheck { input: input.clone(), precheck };
            Rc::new(Path { required_outer, ..Path::over(input, step, input.estimate) })
        };
        Ok(inputs.iter().map(prechecked).collect())
    }
}
