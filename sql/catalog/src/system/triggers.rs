//! `pg_trigger`, `pg_event_trigger`, and the views of triggers in `information_schema`. Foreign keys have no internal triggers.

use alluvium_base::error::Result;
use alluvium_types::Datum;

use super::SystemContext;
use super::listings::schema;
use super::rows::{Rows, int2_vector, row, system_views, text_array_or_null};
use crate::{Deferral, Firing, Privilege, Relation, Trigger, TriggerEvent, TriggerTiming};

system_views! {
    pg_trigger,
    pg_event_trigger,
    triggered_update_columns = update_columns,
    triggers = standard_triggers,
}

fn pg_event_trigger(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for trigger in context.catalog.event_triggers() {
        row!(rows,
            oid: trigger.oid, evtname: &trigger.name, evtevent: trigger.event.name(), evtowner: trigger.owner,
            evtfoid: trigger.function, evtenabled: firing_letter(trigger.firing), evttags: text_array_or_null(&trigger.tags));
    }
    Ok(())
}

fn firing_letter(firing: Firing) -> &'static str {
    match firing {
        Firing::Origin => "O",
        Firing::Replica => "R",
        Firing::Always => "A",
        Firing::Disabled => "D",
    }
}

/// Returns the value of `tgtype`.
fn type_bits(trigger: &Trigger) -> i16 {
    let timing = match trigger.timing {
        TriggerTiming::After => 0,
        TriggerTiming::Before => 2,
        TriggerTiming::InsteadOf => 64,
    };
    let events: i16 = trigger.events.iter().map(|event| 4i16 << *event as u8).sum();
    i16::from(trigger.for_each_row) | timing | events
}

fn condition(context: &SystemContext<'_>, trigger: &Trigger) -> Result<Option<String>> {
    trigger.condition.as_ref().map(|stored| context.deparse(|shown| shown.trigger_condition(stored, false))).transpose()
}

fn pg_trigger(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for relation in context.triggered_relations() {
        for trigger in relation.triggers() {
            let enabled = firing_letter(trigger.firing);
            let arguments: Vec<u8> = trigger.arguments.iter().flat_map(|text| text.bytes().chain([0])).collect();
            row!(rows,
                oid: trigger.oid, tgrelid: relation.oid(), tgname: &trigger.name,
                tgparentid: context.catalog.table(relation.oid()).and_then(|table| table.attached_to(trigger.oid)).unwrap_or(0),
                tgfoid: trigger.function,
                tgtype: type_bits(trigger), tgenabled: enabled,
                tgconstrrelid: trigger.constraint.and_then(|constraint| constraint.referenced).unwrap_or(0),
                tgconstraint: trigger.constraint.map_or(0, |constraint| constraint.oid),
                tgdeferrable: trigger.deferral().is_deferrable(), tginitdeferred: trigger.deferral() == Deferral::Deferred,
                tgnargs: trigger.arguments.len() as i16, tgattr: int2_vector(trigger.columns.iter().map(|at| *at as i16 + 1)),
                tgargs: Datum::Bytea(arguments.into()), tgqual: condition(context, trigger)?,
                tgoldtable: trigger.old_table.as_ref(), tgnewtable: trigger.new_table.as_ref());
        }
    }
    Ok(())
}

/// The relations with triggers on which the reader has a privilege other than SELECT.
fn visible<'a>(context: &SystemContext<'a>) -> impl Iterator<Item = Relation> + use<'a> {
    use Privilege::*;
    let catalog = context.catalog;
    let reader = context.information().current_role();
    context.triggered_relations().filter(move |relation| {
        let has = |privilege| catalog.has_any_column_privilege(reader, relation.oid(), privilege);
        catalog.acts_as(reader, relation.owner())
            || [Insert, Update, Delete, Truncate, References, Trigger].into_iter().any(has)
    })
}

/// `information_schema.triggers`: a row for each event that the standard has.
fn standard_triggers(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for relation in visible(context) {
        let database = context.database_name();
        let schema = schema(context, relation.schema());
        let is_owner = context.catalog.acts_as(context.information().current_role(), relation.owner());
        for (at, trigger) in relation.triggers().iter().enumerate() {
            for event in trigger.events.iter().filter(|event| **event != TriggerEvent::Truncate) {
                let is_alike = |other: &&Trigger| {
                    (other.timing, other.for_each_row) == (trigger.timing, trigger.for_each_row)
                        && other.events.contains(event)
                };
                row!(rows,
                    trigger_catalog: database, trigger_schema: schema, trigger_name: &trigger.name,
                    event_manipulation: event.sql(), event_object_catalog: database, event_object_schema: schema,
                    event_object_table: relation.name(),
                    action_order: relation.triggers()[..=at].iter().filter(is_alike).count() as i32,
                    action_condition: condition(context, trigger)?.filter(|_| is_owner),
                    action_statement: context.deparse(|shown| Ok(shown.trigger_action(trigger)))?,
                    action_orientation: if trigger.for_each_row { "ROW" } else { "STATEMENT" },
                    action_timing: trigger.timing.sql(), action_reference_old_table: trigger.old_table.as_ref(),
                    action_reference_new_table: trigger.new_table.as_ref());
            }
        }
    }
    Ok(())
}

/// Adds the rows of `information_schema.triggered_update_columns`.
fn update_columns(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    for relation in visible(context) {
        let database = context.database_name();
        let schema = schema(context, relation.schema());
        for trigger in relation.triggers() {
            for at in &trigger.columns {
                let column = match &relation {
                    Relation::Table(table) => &table.columns[*at].name,
                    Relation::View(view) => &view.columns[*at].0,
                    _ => continue,
                };
                row!(rows,
                    trigger_catalog: database, trigger_schema: schema, trigger_name: &trigger.name,
                    event_object_catalog: database, event_object_schema: schema, event_object_table: relation.name(),
                    event_object_column: column);
            }
        }
    }
    Ok(())
}
