//! Scans of a table with its partitions or children.
//!
//! Such a scan stays one relation until its access path is chosen. Then the partitions are pruned, each remaining table is planned on
//! its own with the scan's predicates, and an Append gives their rows the columns of the parent.

mod conditions;
mod exclusion;
mod locks;
mod members;
mod proof;

use std::rc::Rc;
use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{KeySource, Oid, PartitionStrategy, Table};
use alluvium_types::functions::Intrinsic;
use alluvium_types::functions::{FunctionRef, MEMBER_LOCATOR};
use alluvium_types::{DataType, Datum};
use conditions::Operands;
pub use members::{partition_key, partition_levels, plan_member};
pub use proof::constraints_imply_bounds;

use super::append::{Append, AppendInput};
use super::path::{Path, PathRef, Step};
use super::source::empty_path;
use super::{Demand, leading, unique};
use crate::Planner;
use crate::logical::column_set::ColumnSet;
use crate::logical::rel::{Rel, Scan};
use crate::logical::scalar::{ColumnId, Order, Scalar};
use crate::plan::{Branch, KeyCondition, Operand, Pruning, PruningLevel};
use crate::rewrite::simplify::substitute;

/// The number of partitions whose sizes are sampled to estimate the size of their parent.
const SAMPLED_PARTITIONS: usize = 8;

/// The partition pruning that is performed at run time, each time the scan starts.
pub(crate) struct RuntimePruning {
    pub root: PruningLevel,
    /// The values compared with partition keys, each with whether the comparison depends on the time zone. Each pair
    /// becomes an [`Operand`].
    operands: Vec<(Scalar, bool)>,
    tables: Vec<Oid>,
}

impl Planner<'_> {
    /// The paths of a scan that includes the table's descendants.
    pub(super) fn hierarchy_paths(
        &mut self,
        scan: &Scan,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'static>>> {
        self.reads_members = true;
        let mut tables = Vec::new();
        let mut operands = Operands::new(scan);
        let mut root = match scan.table.is_partitioned() {
            true => Some(self.prune(scan, &scan.table, predicates, &mut operands, &mut tables)?),
            false => {
                tables = self.possible_children(scan, predicates)?;
                None
            }
        };
        let own = ColumnSet::output_of_scan(scan);
        let output = unique(demand.columns.iter().copied().filter(|id| own.contains(*id)));
        let demand = Demand { columns: &output, top: None, ..*demand };
        match tables.as_slice() {
            [] => return Ok(vec![empty_path(&output, demand.order.len())]),
            [table] => return self.member_paths(scan, table, scan.alias.clone(), predicates, &demand),
            _ => {}
        }
        let available = output.iter().copied().collect();
        // Only the sort above evaluates the key of an approximate order.
        let order = leading(demand.order, |key| self.is_approximate || ColumnSet::of(key).is_subset(&available));
        // An older snapshot may show rows outside the present bounds.
        let are_consecutive = root.as_ref().is_some_and(|root| follows_bounds(scan, root, order))
            && !self.context.catalog.has_adapted_descendant(scan.table.oid);
        if let Some(root) = root.as_mut().filter(|_| are_consecutive && order[0].descending) {
            tables.reverse();
            root.branches.iter_mut().rev().enumerate().for_each(|(at, (_, branch))| *branch = Branch::Input(at));
        }
        let is_safe = |key: &Scalar| {
            let key = key.ordered_by().0;
            self.is_approximate || matches!(key, Scalar::Column { .. }) || self.is_indexed_expression(scan, key)
        };
        // The indexes of the members may give the order of a distance.
        let is_distance = |key: &Scalar| {
            matches!(key, Scalar::Call { function, args, .. } if function.intrinsic().is_some_and(Intrinsic::is_ordering)
                && args.iter().all(|arg| is_safe(arg) || arg.is_stable_constant()))
        };
        let demand = Demand { order: leading(order, |key| is_safe(key) || is_distance(key)), ..demand };
        let constants = match demand.order {
            [] => ColumnSet::default(),
            _ => self.constant_columns(&Rel::Scan(scan.clone()).filtered(predicates.to_vec())),
        };
        let mut inputs = Vec::with_capacity(tables.len());
        for (at, table) in tables.iter().enumerate() {
            alluvium_base::supervision::poll()?;
            let paths = self.member_paths(scan, table, format!("{}_{}", scan.alias, at + 1), predicates, &demand)?;
            inputs.push(AppendInput {
                paths,
                columns: output.clone(),
                order: demand.order.to_vec(),
                constants: constants.clone(),
            });
        }
        let pruning = root.filter(|_| operands.has_unknown()).map(|root| {
            let tables = tables.iter().map(|table| table.oid).collect();
            Rc::new(RuntimePruning { root, operands: operands.into_values(), tables })
        });
        Ok(self.append_paths(&Append { inputs, are_consecutive, pruning }, &demand))
    }

    /// Whether an index of a partitioned table has computed an expression for all rows, so that it cannot fail on any.
    fn is_indexed_expression(&self, scan: &Scan, expression: &Scalar) -> bool {
        let own: Vec<_> = scan.columns().map(|id| (id - scan.first, self.columns.scalar(id))).collect();
        let is_same = |key: &Scalar| {
            let mut key = key.clone();
            substitute(&mut key, &own);
            key.same(expression)
        };
        let complete = scan
            .table
            .indexes
            .iter()
            .filter(|index| crate::proofs::keys::has_all_rows(&self.context.catalog, &scan.table, index));
        let mut bound =
            complete.flat_map(|index| crate::stored::BoundIndex::of(index, &scan.table, &self.context.eval));
        scan.table.is_partitioned() && bound.any(|index| index.expressions.iter().any(is_same))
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
        let catalog = &self.context.catalog;
        let gone = || SqlError::internal("a partition is missing from the catalog");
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

    pub(crate) fn lower_pruning(&mut self, pruning: &RuntimePruning) -> Result<Arc<Pruning>> {
        let lower =
            |(value, is_zoned): &(Scalar, bool)| Ok(Operand { expr: self.lower(value, &[])?, is_zoned: *is_zoned });
        let operands = pruning.operands.iter().map(lower).collect::<Result<_>>()?;
        let tables = pruning.tables.clone();
        let root = pruning.root.clone();
        Ok(Arc::new(Pruning { operands, tables, is_single: root.expected_inputs() <= 1.0, root }))
    }

    /// The paths of one table of a hierarchy. They put out exactly the demanded columns of `scan`.
    fn member_paths(
        &mut self,
        scan: &Scan,
        table: &Arc<Table>,
        alias: String,
        predicates: &[Scalar],
        demand: &Demand<'_>,
    ) -> Result<Vec<PathRef<'static>>> {
        if self.derived.protected_tables.contains(&scan.table.oid) {
            self.derived.protected_tables.insert(table.oid);
        }
        let member = Scan {
            first: self.columns.add_table(table, &alias),
            table: table.clone(),
            alias,
            inherit: false,
            sample: scan.sample.clone(),
        };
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

        let mut predicates = predicates.to_vec();
        let mut order = demand.order.to_vec();
        let mut exprs: Vec<Scalar> = demand.columns.iter().map(|id| self.columns.scalar(*id)).collect();
        let scalars = predicates.iter_mut().chain(&mut exprs).chain(order.iter_mut().map(|key| &mut key.expr));
        scalars.for_each(|scalar| substitute(scalar, &definitions));
        let mut wanted = Vec::with_capacity(exprs.len());
        exprs.iter().for_each(|expr| crate::physical::want(expr, &mut wanted));
        let inputs = self.scan_paths(&member, &predicates, &Demand { columns: &wanted, order: &order, ..*demand })?;
        let exprs: Rc<[(ColumnId, Scalar)]> = demand.columns.iter().copied().zip(exprs).collect();
        let renamed = |input: &PathRef<'static>| {
            Rc::new(Path::over(input, Step::Member { input: input.clone(), exprs: exprs.clone() }, input.estimate))
        };
        Ok(inputs.iter().map(renamed).collect())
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

/// Returns whether reading the unpruned partitions in the order of their bounds, or in reverse, agrees with the
/// requested row order.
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
