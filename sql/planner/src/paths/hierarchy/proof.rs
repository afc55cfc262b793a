//! Proof from the constraints of a table that its rows are within its partition bounds. ATTACH PARTITION then need not read them.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{PartitionBound, Table};
use alluvium_types::DataType;

use super::conditions::Operands;
use super::members::bound_key;
use crate::PlanContext;
use crate::binder::bind_over_row;
use crate::logical::rel::Scan;
use crate::logical::scalar::Scalar;
use crate::proofs::nulls::is_declared_not_null;

/// Returns whether a partition's valid CHECK and NOT NULL constraints imply its bounds at every level. They must
/// exclude all other partitions, and all keys that belong to no partition.
pub fn constraints_imply_bounds(table: &Arc<Table>, context: &PlanContext<'_>) -> Result<bool> {
    let mut facts = Vec::new();
    for check in table.checks.iter().filter(|check| !check.not_valid) {
        let condition =
            bind_over_row(&check.expression.expression(Some(table))?, table, Some(DataType::BOOL), context)?;
        // NULL meets a check, so it counts only if it cannot be NULL.
        let may_be_null = |part: &Scalar| match part {
            Scalar::Column { id, .. } => !is_declared_not_null(table, *id),
            Scalar::Literal { value, .. } => value.is_null(),
            Scalar::Call { function, .. } => function.comparison().is_none() && part.as_sort_key().is_none(),
            Scalar::And(_) | Scalar::Or(_) | Scalar::InList { .. } => false,
            _ => true,
        };
        facts.extend((!condition.any(&may_be_null)).then_some(condition));
    }
    let scan = Scan { table: table.clone(), first: 0, alias: String::new(), inherit: false, sample: None };
    let mut child = &**table;
    while let Some(parent) = child.partition_of().and_then(|parent| context.catalog.table(parent))
        && let Some(set) = context.catalog.partitions(parent.oid)
    {
        let set = set.with_default_partition();
        let mut operands = Operands::new(&scan);
        let condition = operands.condition(&facts, &bound_key(parent, table, context)?, &set);
        let is_own = |number: &usize| set.members()[*number].0 == child.oid;
        let is_hashed = matches!(child.inheritance.bound, Some(PartitionBound::Hash { .. }));
        if is_hashed || !condition.partitions(&set, operands.literals(), &context.eval)?.iter().all(is_own) {
            return Ok(false);
        }
        child = &**parent;
    }
    Ok(true)
}
