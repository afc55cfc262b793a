//! Plan creation: the cheapest path of a query becomes a [`Plan`], and column ids become positions.

mod choice;
pub(crate) mod columnar;
mod create;
mod join;
pub(crate) mod lower;
pub(crate) mod older_snapshot;
pub(crate) mod subquery;
mod subquery_cost;
pub(crate) mod triggers;
pub(crate) mod write;

use alluvium_base::error::Result;
use create::Consumer;

use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::Rel;
use crate::logical::scalar::{ColumnId, Scalar};
use crate::paths::Demand;
use crate::paths::cost::{self, Estimate};
use crate::plan::{Node, OutputColumn, Plan};

/// A plan whose output columns are known by id.
#[derive(Clone, Debug)]
pub(super) struct Physical {
    pub plan: Plan,
    pub layout: Vec<ColumnId>,
}

impl Planner<'_> {
    /// Plans a subtree by its cheapest path. The plan need not have the demanded order.
    pub(crate) fn plan_rel(&mut self, rel: &Rel, demand: &Demand<'_>) -> Result<Physical> {
        match rel {
            Rel::Insert(insert) => self.plan_insert(insert),
            // These lock and recheck the rows of their input, which therefore stays with the row engine.
            Rel::Update(update) => self.by_rows(|planner| planner.plan_update(update)),
            Rel::Delete(delete) => self.by_rows(|planner| planner.plan_delete(delete)),
            Rel::Merge(merge) => self.by_rows(|planner| planner.plan_merge(merge)),
            _ => self.plan_query(rel, demand),
        }
    }

    /// Plans a query by the path that is cheapest under the present assumptions.
    fn plan_cheapest(&mut self, rel: &Rel, demand: &Demand<'_>) -> Result<Physical> {
        let outer: ColumnSet = self.outer.iter().flatten().copied().collect();
        let path = self.with_outer_columns(&outer, |planner| planner.cheapest_path(rel, demand))?;
        let share = demand.limit.map(|_| path.estimate.share(demand.limit));
        self.create_plan(&path, Consumer { share, needs_order: false })
    }

    fn estimated(&self, node: Node, layout: Vec<ColumnId>, estimate: Estimate) -> Physical {
        self.physical(node, layout, estimate.rows, estimate.startup, estimate.total)
    }

    pub(super) fn physical(
        &self,
        node: Node,
        layout: Vec<ColumnId>,
        rows: f64,
        startup_cost: f64,
        total_cost: f64,
    ) -> Physical {
        let columns = layout.iter().map(|id| self.output_column(*id)).collect();
        let plan = Plan { node, columns, rows: rows.max(0.0), startup_cost, total_cost: total_cost.max(startup_cost) };
        Physical { plan, layout }
    }

    pub(super) fn output_column(&self, id: ColumnId) -> OutputColumn {
        let origin = self.columns.table_column(id).map(|(table, position)| (table.oid, position as i16 + 1));
        OutputColumn { origin, ..OutputColumn::new(self.columns.name(id), self.columns.infos[id].data_type) }
    }

    /// Plans a subtree so that it outputs exactly these columns.
    pub(super) fn arranged(&mut self, rel: &Rel, output: &[ColumnId]) -> Result<Plan> {
        self.arranged_for(rel, output, None)
    }

    /// Plans a subtree like [`Planner::arranged`], for a consumer that may stop after about `limit` rows.
    pub(super) fn arranged_for(&mut self, rel: &Rel, output: &[ColumnId], limit: Option<f64>) -> Result<Plan> {
        let planned = self.plan_rel(rel, &Demand { limit, ..Demand::all(output) })?;
        self.arrange(planned, output)
    }

    /// Plans a subtree whose output columns do not matter, only whether it has rows.
    pub(super) fn any_output(&mut self, rel: &Rel) -> Result<Plan> {
        let demand = Demand { limit: Some(1.0), ..Demand::all(&[]) };
        Ok(self.plan_rel(rel, &demand)?.plan)
    }

    /// Makes a plan output exactly these columns.
    pub(super) fn arrange(&mut self, input: Physical, output: &[ColumnId]) -> Result<Plan> {
        if input.layout == output {
            return Ok(input.plan);
        }
        let exprs: Vec<Scalar> = output.iter().map(|id| self.columns.scalar(*id)).collect();
        let exprs = self.lower_all(&exprs, &input.layout)?;
        let rows = input.plan.rows;
        let startup = input.plan.startup_cost;
        let total = input.plan.total_cost;
        let node = Node::Project { input: Box::new(input.plan), exprs };
        Ok(self.physical(node, output.to_vec(), rows, startup, total + rows * cost::OPERATOR).plan)
    }

    /// Removes from `wanted` the columns that the input does not have, which belong to outer queries.
    pub(super) fn keep_available(&self, input: &Rel, wanted: &mut Vec<ColumnId>) {
        let available = ColumnSet::output(input);
        wanted.retain(|id| available.contains(*id));
    }
}

/// Adds the columns that an expression reads to `wanted`.
pub(super) fn want(scalar: &Scalar, wanted: &mut Vec<ColumnId>) {
    scalar.for_each_column(&mut |id| {
        if !wanted.contains(&id) {
            wanted.push(id);
        }
    });
}
