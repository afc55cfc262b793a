//! Locks on the partitions and children that a plan scans. They have the mode of the table that the statement names.

use std::sync::Arc;

use alluvium_base::store::TableLockMode;
use alluvium_catalog::{Catalog, Oid};
use hashbrown::HashSet;

use crate::PlannedStatement;
use crate::plan::{Expr, Node, Plan, Pruning};

#[derive(Default)]
struct Scanned {
    always: Vec<Oid>,
    by_parameters: Vec<Arc<Pruning>>,
}

impl Scanned {
    /// Collects the tables that a plan scans. `deferred` is a partition that is locked only if the parameters select
    /// it.
    fn add(&mut self, plan: &Plan, deferred: Option<Oid>) {
        plan.for_each_subplan(&mut |subplan| self.add(subplan, None));
        match &plan.node {
            Node::Append { inputs, pruning: Some(pruning), .. }
                if pruning.operands.iter().any(|operand| has_parameter(&operand.expr)) =>
            {
                self.by_parameters.push(pruning.clone());
                return inputs.iter().zip(&pruning.tables).for_each(|(input, table)| self.add(input, Some(*table)));
            }
            Node::SeqScan { table, .. }
            | Node::IndexScan { table, .. }
            | Node::KeyScan { table, .. }
            | Node::NearestScan { table, .. }
            | Node::VectorScan { table, .. }
            | Node::IndexJoin { table, .. } => self.always.extend(Some(table.oid).filter(|oid| deferred != Some(*oid))),
            // The part may read partitions that the fallback does not.
            Node::Columnar { part, .. } => self.add(part.plan(), None),
            _ => {}
        }
        plan.for_each_input(&mut |input| self.add(input, deferred));
    }
}

fn has_parameter(expr: &Expr) -> bool {
    let mut found = matches!(expr, Expr::Parameter { .. });
    expr.for_each_child(&mut |child| found |= has_parameter(child));
    found
}

impl PlannedStatement {
    /// Adds the locks on the descendants that the plan scans, and on those that their constraints have `excluded`.
    pub(crate) fn lock_members(&mut self, catalog: &Catalog, excluded: impl IntoIterator<Item = Oid>) {
        let mut scanned = Scanned::default();
        scanned.add(&self.plan, None);
        scanned.always.extend(excluded);
        let named = self.tables.clone();
        let mode_of = |member: Oid| {
            let ancestors = catalog.ancestors(member);
            let above = named.iter().filter(|(oid, _)| ancestors.iter().any(|ancestor| ancestor.oid == *oid));
            above.map(|(_, mode)| *mode).max().unwrap_or(TableLockMode::AccessShare)
        };
        let mut known: HashSet<Oid> = named.iter().map(|(oid, _)| *oid).collect();
        self.tables.iter_mut().for_each(|(oid, mode)| *mode = mode_of(*oid).max(*mode));
        self.tables.extend(scanned.always.into_iter().filter(|oid| known.insert(*oid)).map(|oid| (oid, mode_of(oid))));
        for pruning in scanned.by_parameters {
            let mode = pruning.tables.iter().map(|oid| mode_of(*oid)).max().unwrap_or(TableLockMode::AccessShare);
            self.partitions.push((pruning, mode));
        }
    }
}
