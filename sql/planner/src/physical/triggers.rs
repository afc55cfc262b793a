//! Selection of the triggers that a statement may fire. It depends on `session_replication_role`, which is part of a plan's
//! environment.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::reach::ReachesCatalog;
use alluvium_catalog::{Table, Trigger, TriggerEvent, TriggerTiming};

use crate::binder::bind_trigger_condition;
use crate::plan::PlannedTrigger;
use crate::{PlanContext, lower_over};

/// The triggers of a table that fire for these events, in their order. `assigned` are the columns that an update assigns.
pub fn plan_triggers(
    table: &Arc<Table>,
    events: &[TriggerEvent],
    assigned: &[usize],
    context: &PlanContext<'_>,
) -> Result<Vec<PlannedTrigger>> {
    let mut planned = Vec::new();
    if table.triggers.is_empty() {
        return Ok(planned);
    }
    let in_replica = context.eval.caller()?.is_replica_session();
    // A subscription applies rows, not statements.
    let rows_only = context.eval.caller()?.is_applying_change();
    // A BEFORE trigger may change any column, and so every generated one.
    let may_change_any = table.triggers.iter().any(|trigger| {
        trigger.for_each_row
            && trigger.timing == TriggerTiming::Before
            && trigger.events.contains(&TriggerEvent::Update)
    });
    let is_updated = |column: &usize| {
        let generated = table.columns[*column].generated.as_ref();
        assigned.contains(column)
            || generated.is_some_and(|from| may_change_any || from.columns().any(|at| assigned.contains(&at)))
    };
    for &event in events {
        let fires = |trigger: &Trigger| {
            trigger.firing.fires(in_replica)
                && (trigger.for_each_row || !rows_only)
                && trigger.events.contains(&event)
                && (event != TriggerEvent::Update
                    || trigger.columns.is_empty()
                    || trigger.columns.iter().any(is_updated))
        };
        for (position, trigger) in table.triggers.iter().enumerate().filter(|(_, trigger)| fires(trigger)) {
            let condition = match &trigger.condition {
                None => None,
                Some(stored) => {
                    let (condition, layout) = bind_trigger_condition(stored, table, context)?;
                    Some(lower_over(&condition, &layout, context)?)
                }
            };
            planned.push(PlannedTrigger { position, event, condition });
        }
    }
    Ok(planned)
}

/// Whether a trigger may change columns that an update does not assign.
pub(crate) fn changes_updated_rows(table: &Table, planned: &[PlannedTrigger]) -> bool {
    planned.iter().any(|PlannedTrigger { position, event, .. }| {
        let trigger = &table.triggers[*position];
        *event == TriggerEvent::Update && trigger.for_each_row && trigger.timing == TriggerTiming::Before
    })
}
