//! Writes in a hierarchy: partition keys and constraints, and the plans of the tables that a statement's rows turn out to be in.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{KeyPart, KeySource, Table, TriggerEvent};

use crate::binder::{Binder, bind_over_row};
use crate::logical::scalar::{ColumnId, Scalar};
use crate::physical::write::Writes;
use crate::plan::{Expr, Members, PartitionLevel, ResultRelation};
use crate::{PlanContext, Planner, lower_over};

/// The key of a partitioned table over the row of another table of its hierarchy: column *i* is [`Scalar::Column`] *i*.
pub(super) fn bound_key(partitioned: &Table, row: &Table, context: &PlanContext<'_>) -> Result<Vec<Scalar>> {
    let bind = |part: &KeyPart| match &part.source {
        KeySource::Column(position) => {
            let id = row.column(&partitioned.columns[*position].name);
            let id = id.ok_or_else(|| SqlError::internal("a partition lacks a column of its parent"))?;
            Ok(Scalar::Column { id, data_type: row.columns[id].data_type })
        }
        KeySource::Expression(definition) => {
            bind_over_row(&definition.expression(Some(partitioned))?, row, None, context)
        }
    };
    partitioned.inheritance.key.iter().flat_map(|key| &key.parts).map(bind).collect()
}

/// The key of a partitioned table over the row of another table of its hierarchy.
pub fn partition_key(partitioned: &Table, row: &Table, context: &PlanContext<'_>) -> Result<Vec<Expr>> {
    let layout: Vec<ColumnId> = (0..row.columns.len()).collect();
    bound_key(partitioned, row, context)?.iter().map(|part| lower_over(part, &layout, context)).collect()
}

/// The partition constraint of a table, from its parent upward. Empty if it is no partition.
pub fn partition_levels(table: &Table, context: &PlanContext<'_>) -> Result<Vec<PartitionLevel>> {
    let mut levels = Vec::new();
    let mut child = table;
    while let Some(parent) = child.partition_of() {
        let found = context.catalog.table(parent).zip(context.catalog.partitions(parent));
        let (parent, partitions) =
            found.ok_or_else(|| SqlError::internal("a partition's parent is missing from the catalog"))?;
        levels.push(PartitionLevel {
            key: partition_key(parent, table, context)?,
            partitions: partitions.clone(),
            partition: child.oid,
        });
        child = &**parent;
    }
    Ok(levels)
}

/// Plans the writes to a table that a statement reaches through `root`. The table's own policies and privileges do not
/// apply.
pub fn plan_member(
    table: &Arc<Table>,
    root: &Table,
    members: &Members,
    context: &PlanContext<'_>,
) -> Result<ResultRelation> {
    let mut binder = Binder::new(context);
    let (row, checks) = binder.member_checks(table)?;
    let layout: Vec<ColumnId> = row.columns().collect();
    let assigned: Vec<usize> = members.assigned.iter().filter_map(|at| table.column(&root.columns[*at].name)).collect();
    let has_assigned_key = |above: &Table| {
        let mut columns = members.assigned.iter().filter_map(|at| above.column(&root.columns[*at].name));
        columns.any(|column| {
            above.inheritance.key.as_ref().is_some_and(|key| key.reads(column) || key.definitions().next().is_some())
        })
    };
    // A row that moves is deleted and inserted. It can enter or leave a partition only if the statement or a trigger changes the
    // key of one of the partition's ancestors. The scanned partitions are locked with the plan, so they get no further trigger.
    let may_move = root.is_partitioned()
        && members.events.contains(&TriggerEvent::Update)
        && (table.is_partitioned()
            || members.have_triggers
            || context.catalog.ancestors(table.oid).iter().any(|above| has_assigned_key(above)));
    // Each foreign key that the writes may change locks its referenced table.
    let writes = match &members.events[..] {
        _ if may_move => Writes::Merge(&[TriggerEvent::Insert, TriggerEvent::Update, TriggerEvent::Delete], &assigned),
        [TriggerEvent::Update] => Writes::Update(&assigned),
        [TriggerEvent::Delete] => Writes::Delete,
        events => Writes::Merge(events, &assigned),
    };
    let mut relation =
        Planner::new(context, binder.columns, Vec::new()).own_relation(table, &checks, &layout, writes)?;
    relation.triggers.retain(|planned| table.oid == root.oid || table.triggers[planned.position].for_each_row);
    Ok(relation)
}

impl Planner<'_> {
    /// Describes the descendants of a table whose rows are written or locked. Returns `None` unless the table is
    /// partitioned or `inherit` is set.
    pub(crate) fn members(
        &self,
        table: &Table,
        inherit: bool,
        events: &[TriggerEvent],
        assigned: &[usize],
    ) -> Option<Members> {
        if !inherit && !table.is_partitioned() {
            return None;
        }
        let catalog = &self.context.catalog;
        let descendants = catalog.descendants(table.oid);
        // The plan shows the expressions of the table itself, but not those that only a descendant has.
        let has_plain_key =
            |member: &Table| member.inheritance.key.iter().all(|key| key.definitions().next().is_none());
        let is_quick = |member: &&Arc<Table>| {
            has_plain_key(member)
                && catalog.references_to(member.oid).is_empty()
                && !member.has_deferrable_key()
                && member.checks.len() == member.inheritance.inherited_checks.len()
                && member.indexes.iter().all(|index| index.is_plain() || member.attached_to(index.oid).is_some())
                && member.live_columns().all(|(_, column)| {
                    column.generated.is_none()
                        || table.column(&column.name).is_some_and(|at| table.columns[at].generated == column.generated)
                })
        };
        let have_triggers = descendants.iter().any(|member| !member.triggers.is_empty());
        let mut checks = descendants.iter().flat_map(|member| &member.checks);
        let checks_call_routines = checks.any(|check| check.expression.calls_routines());
        Some(Members {
            have_triggers,
            checks_call_routines,
            events: events.to_vec(),
            assigned: assigned.to_vec(),
            are_quick: !have_triggers && has_plain_key(table) && descendants.iter().all(is_quick),
            adapted: descendants.into_iter().filter(|member| member.adapted_from.is_some()).cloned().collect(),
        })
    }
}
