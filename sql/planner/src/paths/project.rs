//! Paths of projections. They keep the order of their input.

use std::rc::Rc;

use alluvium_base::error::Result;

use super::path::{Path, PathRef, Step};
use super::{Demand, cost, input_columns, leading, unique};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, SetCall};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::rewrite::simplify::{may_substitute, substitute};

impl Planner<'_> {
    pub(super) fn project_paths<'r>(
        &mut self,
        input: &'r Rel,
        exprs: &'r [(ColumnId, Scalar)],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        // A volatile expression is computed for its side effects even where nothing reads it.
        let volatile = exprs.iter().filter(|(_, expr)| expr.is_volatile()).map(|(id, _)| *id);
        let columns = unique(demand.columns.iter().copied().chain(volatile));
        let defined: ColumnSet = exprs.iter().map(|(id, _)| *id).collect();
        let passed: Vec<ColumnId> = columns.iter().copied().filter(|id| !defined.contains(*id)).collect();
        let computed = exprs.iter().filter(|(id, _)| columns.contains(id)).map(|(_, expr)| expr);
        let wanted = input_columns(input, &passed, computed);
        let mut order = leading(demand.order, |key| may_substitute(key, exprs)).to_vec();
        order.iter_mut().for_each(|key| substitute(&mut key.expr, exprs));
        let inputs = self.paths(input, &Demand { columns: &wanted, order: &order, ..*demand })?;
        if passed.len() == columns.len() {
            return Ok(inputs);
        }
        let columns: Rc<[ColumnId]> = columns.into();
        let project = |input: &PathRef<'r>| {
            let rows = input.estimate.rows;
            let estimate = input.estimate.streamed(rows, rows * cost::OPERATOR * columns.len() as f64);
            Rc::new(Path::over(
                input,
                Step::Project { input: input.clone(), exprs, columns: columns.clone() },
                estimate,
            ))
        };
        Ok(inputs.iter().map(project).collect())
    }

    pub(super) fn project_set_paths<'r>(
        &mut self,
        input: &'r Rel,
        sets: &'r [SetCall],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'r>>> {
        let produced: ColumnSet = sets.iter().map(|set| set.column).collect();
        let passed: Rc<[ColumnId]> = input_columns(input, demand.columns, []).into();
        let wanted = input_columns(input, &passed, sets.iter().flat_map(|set| &set.args));
        let order = leading(demand.order, |key| !ColumnSet::of(key).intersects(&produced));
        let inputs = self.paths(input, &Demand { columns: &wanted, order, limit: demand.limit, top: None })?;
        let longest = sets.iter().map(|set| self.function_rows(&set.function, &set.args)).fold(1.0, f64::max);
        let project = |input: &PathRef<'r>| {
            let rows = input.estimate.rows * longest;
            let step = Step::ProjectSet { input: input.clone(), sets, passed: passed.clone() };
            Rc::new(Path::over(input, step, input.estimate.streamed(rows, rows * cost::ROW)))
        };
        Ok(inputs.iter().map(project).collect())
    }
}
