//! Paths of barriers. Operands that may fail are evaluated first, so that an error does not depend on hidden rows.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::Demand;
use super::cost::Estimate;
use super::path::{JoinMethod, OwnedDemand, Path, PathRef, Step};
use crate::Planner;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::plan::JoinKind;

impl Planner<'_> {
    /// The paths of the input. If there are operands, each runs in a loop over the single row of their values.
    pub(super) fn barrier_paths<'r>(
        &mut self,
        input: &'r Rel,
        operands: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        if operands.is_empty() {
            return self.paths(input, demand);
        }
        let inputs = self.by_rows(|planner| planner.paths(input, demand))?;
        let columns: Vec<ColumnId> =
            operands.iter().map(|operand| self.columns.add(operand.data_type(), "operand")).collect();
        let demand = OwnedDemand::of(&Demand::all(&columns));
        let rel = Box::new(Rel::Values { rows: vec![operands.to_vec()], columns });
        let row: PathRef<'r> = Rc::new(Path::new(Step::Rewritten { rel, demand }, Estimate::new(1.0, 0.0, 0.0), []));
        let after_row = |input: &PathRef<'r>| {
            let (left, right, method) = (row.clone(), input.clone(), JoinMethod::Parameterized);
            let step = Step::Join { kind: JoinKind::Inner, left, right, method, filter: Vec::new() };
            Rc::new(Path::over(input, step, input.estimate))
        };
        Ok(inputs.iter().map(after_row).collect())
    }
}
