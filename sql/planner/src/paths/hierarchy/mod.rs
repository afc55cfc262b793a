//! Scans of a table with its partitions or children.
//!
//! Such a scan stays one relation until its access path is chosen. Then the partitions are pruned, each remaining table is planned on
//! its own with the scan's predicates, and an Append gives their rows the columns of the parent.

mod conditions;
mod locks;
mod members;
mod proof;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{KeySource, Oid, PartitionStrategy, Table};
use alluvium_types::functions::{FunctionRef, MEMBER_LOCATOR};
use alluvium_types::{DataType, Datum};
use conditions::Operands;
pub use members::{partition_key, partition_levels, plan_member};
pub use proof::constraints_imply_bounds;

use super::cost;
use crate::Planner;
use crate::logical::rel::Scan;
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::physical::{Demand, Physical};
use crate::plan::{Branch, KeyCondition, Node, Operand, Plan, Pruning, PruningLevel};
use crate::rewrite::simplify::substitute;

/// Partitions whose sizes are asked for, to estimate that of their parent.
const SAMPLED_PARTITIONS: usize = 8;

impl Planner<'_> {
    /// Plans a scan that includes the table's descendants.
    pub(crate) fn scan_hierarchy(
        &mut self,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Physical> {
        self.reads_members = true;
        let (mut tables, mut operands) = (Vec::new(), Operands::new(scan));
        let mut root = match scan.table.is_partitioned() {
            true => Some(self.prune(scan, &scan.table, predicates, &mut operands, &mut tables)?),
            false => {
                tables = self.with_children(&scan.table);
                None
            }
        };
        let mut output: Vec<ColumnId> = Vec::with_capacity(demand.columns.len());
        for id in demand.columns.iter().filter(|id| (scan.first..=scan.key()).contains(*id)) {
            if !output.contains(id) {
                output.push(*id);
            }
        }
        let is_own = |key: &Order| matches!(key.expr.ordered_by().0, Scalar::Column { id, .. } if output.contains(id));
        let order = if demand.order.iter().all(is_own) { demand.order } else { &[] };
        let follows_bounds = root.as_ref().is_some_and(|root| follows_bounds(scan, root, order));
        if let Some(root) = root.as_mut().filter(|_| follows_bounds && order[0].descending) {
            tables.reverse();
            root.branches.iter_mut().rev().enumerate().for_each(|(at, (_, branch))| *branch = Branch::Input(at));
        }
        let (mut inputs, mut is_sorted) = (Vec::with_capacity(tables.len()), true);
        for (at, table) in tables.iter().enumerate() {
            let alias = if tables.len() == 1 { scan.alias.clone() } else { format!("{}_{}", scan.alias, at + 1) };
            // One input without the order makes it useless in the others.
            let order = if is_sorted { order } else { &[] };
            let limit = demand.limit.filter(|_| order.len() == demand.order.len());
            let input = self.scan_member(
                scan,
                table,
                alias,
                predicates,
                &Demand { columns: &output, order, limit, top: None },
            )?;
            is_sorted &= !input.order.is_empty();
            inputs.push(input.plan);
        }
        let is_sorted = is_sorted && !order.is_empty();
        if inputs.len() <= 1 {
            let empty = || self.physical(Node::Values { rows: Vec::new() }, output.clone(), 0.0, 0.0, 0.0).plan;
            let plan = inputs.pop().unwrap_or_else(empty);
            return Ok(Physical { plan, layout: output, order: Vec::new() }.with_order(is_sorted, demand));
        }
        let pruning = match root.filter(|_| operands.has_unknown()) {
            Some(root) => Some(Arc::new(self.pruning(root, operands, &tables)?)),
            None => None,
        };
        let share = pruning.as_ref().map_or(1.0, |pruning| pruning.root.expected_inputs() / inputs.len() as f64);
        let sum = |of: fn(&Plan) -> f64| inputs.iter().map(of).sum::<f64>() * share;
        let (rows, total) = (sum(|input| input.rows), sum(|input| input.total_cost));
        let (merged_by, startup, total) = match is_sorted && !follows_bounds {
            true => {
                let merging = rows * cost::OPERATOR * (inputs.len() as f64 * share).max(1.0).log2();
                (self.lower_order(order, &output)?, sum(|input| input.startup_cost), total + merging)
            }
            false => (Vec::new(), inputs[0].startup_cost, total),
        };
        let node = Node::Append { inputs, pruning, order: merged_by };
        Ok(self.physical(node, output, rows.max(1.0), startup, total).with_order(is_sorted, demand))
    }

    /// A table and its descendants, without the temporary ones of other sessions.
    fn with_children(&self, table: &Arc<Table>) -> Vec<Arc<Table>> {
        let catalog = &self.context.catalog;
        let is_readable = |child: &&Arc<Table>| {
            !catalog.is_temporary(child.schema)
                || self
                    .context
                    .search_path
                    .iter()
                    .any(|schema| catalog.schema_name(child.schema) == Some(schema.as_str()))
        };
        std::iter::once(table).chain(catalog.descendants(table.oid).into_iter().filter(is_readable)).cloned().collect()
    }

    /// Adds to `leaves` the partitions of a table that the literals in the predicates do not exclude.
    fn prune(
        &self,
        scan: &Scan,
        table: &Table,
        predicates: &[Scalar],
        operands: &mut Operands,
        leaves: &mut Vec<Arc<Table>>,
    ) -> Result<PruningLevel> {
        let (catalog, gone) = (&self.context.catalog, || SqlError::internal("a partition is missing from the catalog"));
        let partitions = catalog.partitions(table.oid).ok_or_else(gone)?.clone();
        // An older snapshot may show rows outside the present bounds.
        let condition =
            match predicates.is_empty() || !self.context.scans.pruning || catalog.has_adapted_descendant(table.oid) {
                true => KeyCondition::TRUE,
                false => {
                    let mut key = members::bound_key(table, &scan.table, self.context)?;
                    let own: Vec<_> = scan.columns().map(|id| (id - scan.first, self.columns.scalar(id))).collect();
                    key.iter_mut().for_each(|part| substitute(part, &own));
                    operands.condition(predicates, &key, &partitions)
                }
            };
        let mut branches = Vec::new();
        for number in condition.partitions(&partitions, operands.literals(), &self.context.eval)? {
            let partition = catalog.table(partitions.members()[number].0).ok_or_else(gone)?;
            let branch = if partition.is_partitioned() {
                Branch::Level(self.prune(scan, partition, predicates, operands, leaves)?)
            } else {
                leaves.push(partition.clone());
                Branch::Input(leaves.len() - 1)
            };
            branches.push((number, branch));
        }
        Ok(PruningLevel { partitions, condition, branches })
    }

    fn pruning(&mut self, root: PruningLevel, operands: Operands, tables: &[Arc<Table>]) -> Result<Pruning> {
        let lower = |(value, is_zoned): (Scalar, bool)| Ok(Operand { expr: self.lower(&value, &[])?, is_zoned });
        let operands = operands.into_values().into_iter().map(lower).collect::<Result<_>>()?;
        let tables: Vec<Oid> = tables.iter().map(|table| table.oid).collect();
        Ok(Pruning { operands, tables, is_single: root.expected_inputs() <= 1.0, root })
    }

    /// Plans one table of a hierarchy. The plan puts out exactly the demanded columns of `scan`.
    fn scan_member(
        &mut self,
        scan: &Scan,
        table: &Arc<Table>,
        alias: String,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Physical> {
        let member = Scan { first: self.columns.add_table(table, &alias), table: table.clone(), alias, inherit: false };
        let column = |(id, position): (ColumnId, Option<usize>)| match position {
            Some(position) => (id, self.columns.scalar(member.first + position)),
            None => (id, Scalar::null(self.columns.infos[id].data_type)),
        };
        let mut definitions: Vec<_> = scan.columns().zip(scan.table.positions_in(table)).map(column).collect();
        let mut args = member.position_arguments();
        args.push(Scalar::Literal { value: Datum::Oid(table.oid), data_type: DataType::OID });
        let locator =
            Scalar::Call { function: FunctionRef::builtin(&MEMBER_LOCATOR), args, data_type: DataType::BYTEA };
        definitions.push((scan.key(), locator));

        let (mut predicates, mut order) = (predicates.to_vec(), demand.order.to_vec());
        let mut exprs: Vec<Scalar> = demand.columns.iter().map(|id| self.columns.scalar(*id)).collect();
        let scalars = predicates.iter_mut().chain(&mut exprs).chain(order.iter_mut().map(|key| &mut key.expr));
        scalars.for_each(|scalar| substitute(scalar, &definitions));
        let mut wanted = Vec::with_capacity(exprs.len());
        exprs.iter().for_each(|expr| crate::physical::want(expr, &mut wanted));
        let input = self.scan(&member, &predicates, &Demand { columns: &wanted, order: &order, ..*demand })?;

        let is_sorted = !input.order.is_empty();
        let Plan { rows, startup_cost, total_cost, .. } = input.plan;
        let node = match input.layout == wanted && exprs.iter().all(|expr| matches!(expr, Scalar::Column { .. })) {
            true => input.plan.node,
            false => Node::Project { exprs: self.lower_all(&exprs, &input.layout)?, input: Box::new(input.plan) },
        };
        Ok(self.physical(node, demand.columns.to_vec(), rows, startup_cost, total_cost).with_order(is_sorted, demand))
    }

    /// The rows of a partitioned table, from the sizes of some of its partitions.
    pub(crate) fn partitioned_rows(&self, table: &Table) -> Option<f64> {
        let members = self.context.catalog.partitions(table.oid)?.members();
        let sample = members.iter().step_by(members.len().div_ceil(SAMPLED_PARTITIONS).max(1));
        let rows: Vec<f64> = sample
            .filter_map(|(oid, _)| self.context.catalog.table(*oid))
            .map(|partition| self.table_rows(partition))
            .collect();
        (!rows.is_empty()).then(|| rows.iter().sum::<f64>() * members.len() as f64 / rows.len() as f64)
    }
}

/// Whether the order of the remaining partitions is that of their rows, or its reverse.
fn follows_bounds(scan: &Scan, root: &PruningLevel, order: &[Order]) -> bool {
    let Some(key) = scan.table.inheritance.key.as_ref().filter(|key| key.strategy == PartitionStrategy::Range) else {
        return false;
    };
    let is_plain = |(number, branch): &(usize, Branch)| {
        matches!(branch, Branch::Input(_)) && root.partitions.default_partition() != Some(*number)
    };
    key.parts.len() <= order.len()
        && root.branches.iter().all(is_plain)
        && key.parts.iter().zip(order).all(|(part, by)| {
            let (expr, collator) = by.expr.ordered_by();
            by.descending == order[0].descending
                && part.collator.as_ref() == collator
                && matches!((&part.source, expr), (KeySource::Column(at), Scalar::Column { id, .. }) if *id == scan.first + at)
        })
}
