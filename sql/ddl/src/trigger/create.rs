//! CREATE TRIGGER.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::{
    BuiltinTrigger, Deferral, Firing, Oid, PG_CATALOG_OID, Privilege, Relation, Table, Trigger, TriggerConstraint,
    TriggerEvent, TriggerTiming,
};
use alluvium_syntax::ast::{self, CreateTrigger};
use alluvium_types::DataType;
use alluvium_types::functions::framework::oids::function_oid;

use super::{duplicate, find};
use crate::constraints::constraint::find_constraint;
use crate::tables::alter_table::position;
use crate::transaction::{DdlTransaction, qualified, system_relation, undefined_relation};

/// CREATE TRIGGER.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateTrigger) -> Result<()> {
    let name = qualified(&statement.table, work)?;
    let may_create = |work: &DdlTransaction<'_>, found: &Relation| match found {
        Relation::Table(_) | Relation::View(_) => {
            work.catalog.require_privilege(work.context.role, found.oid(), Privilege::Trigger)
        }
        _ => Ok(()),
    };
    let found = work.lock_relation_if(&name, TableLockMode::ShareRowExclusive, may_create)?;
    let relation = found.ok_or_else(|| undefined_relation(&name))?;
    let mut trigger = Trigger {
        oid: work.allocate_oid_in(relation.oid())?,
        name: statement.name.name.clone(),
        function: 0,
        arguments: statement.arguments.clone(),
        timing: match statement.timing {
            ast::TriggerTiming::Before => TriggerTiming::Before,
            ast::TriggerTiming::After => TriggerTiming::After,
            ast::TriggerTiming::InsteadOf => TriggerTiming::InsteadOf,
        },
        for_each_row: statement.for_each_row,
        events: statement.events.iter().map(event).collect(),
        columns: Vec::new(),
        condition: None,
        old_table: None,
        new_table: None,
        constraint: None,
        firing: Firing::Origin,
    };
    trigger.events.sort_unstable();
    let table = target(&relation, &trigger)?;
    require_valid_form(statement, &trigger)?;
    add_transitions(statement, &relation, &mut trigger)?;
    if let Some(expr) = &statement.condition {
        trigger.condition = Some(work.define(|definer, context| definer.trigger(expr, &trigger, &table, context))?);
    }
    trigger.function = function(work, &statement.function)?;
    if let Ok(existing) = find(&relation, &trigger.name) {
        if !statement.or_replace {
            return Err(duplicate(&relation, &trigger.name));
        }
        if table.attached_to(existing.oid).is_some() {
            let message = format!(
                "trigger \"{}\" for relation \"{}\" is an internal or a child trigger",
                trigger.name, table.name
            );
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        if existing.constraint.is_some() {
            let message =
                format!("trigger \"{}\" for relation \"{}\" is a constraint trigger", trigger.name, table.name);
            return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
        }
        trigger.oid = existing.oid;
    }
    for column in update_columns(statement) {
        let at = position(&table, &column.name)?;
        if trigger.columns.contains(&at) {
            return Err(SqlError::new(
                SqlState::DUPLICATE_COLUMN,
                format!("column \"{}\" specified more than once", column.name),
            ));
        }
        trigger.columns.push(at);
    }
    if let Some(written) = &statement.constraint {
        trigger.constraint = Some(constraint(work, written, &table, &trigger.name)?);
    }
    if trigger.for_each_row && table.is_partitioned() {
        // Each partition gets a copy, which also fires for statements that name the partition.
        for partition in work.catalog.descendants(table.oid) {
            work.catalog.require_privilege(work.context.role, partition.oid, Privilege::Trigger)?;
        }
    }
    work.put_with_parts(&relation, trigger, statement.or_replace)
}

fn event(written: &ast::TriggerEvent) -> TriggerEvent {
    match written {
        ast::TriggerEvent::Insert => TriggerEvent::Insert,
        ast::TriggerEvent::Update(_) => TriggerEvent::Update,
        ast::TriggerEvent::Delete => TriggerEvent::Delete,
        ast::TriggerEvent::Truncate => TriggerEvent::Truncate,
    }
}

/// The columns of UPDATE OF.
fn update_columns(statement: &CreateTrigger) -> &[ast::Ident] {
    let mut lists = statement.events.iter().filter_map(|event| match event {
        ast::TriggerEvent::Update(columns) => Some(columns.as_slice()),
        _ => None,
    });
    lists.next().unwrap_or_default()
}

fn wrong_kind(relation: &Relation, detail: &str) -> SqlError {
    SqlError::new(SqlState::WRONG_OBJECT_TYPE, format!("\"{}\" is a {}", relation.name(), relation.kind_name()))
        .with_detail(detail)
}

fn unsupported(message: &str) -> SqlError {
    SqlError::new(SqlState::FEATURE_NOT_SUPPORTED, message)
}

/// Checks that a relation can have `trigger`, and returns the relation as a table descriptor.
fn target(relation: &Relation, trigger: &Trigger) -> Result<Arc<Table>> {
    let is_instead = trigger.timing == TriggerTiming::InsteadOf;
    let detail = match relation {
        Relation::Table(table) if table.materialized.is_none() && !is_instead => return Ok(table.clone()),
        Relation::Table(table) if table.materialized.is_none() => "Tables cannot have INSTEAD OF triggers.",
        Relation::View(_) if trigger.for_each_row && !is_instead => {
            "Views cannot have row-level BEFORE or AFTER triggers."
        }
        Relation::View(_) if trigger.events.contains(&TriggerEvent::Truncate) => "Views cannot have TRUNCATE triggers.",
        Relation::View(view) => return Ok(Arc::new(view.as_table())),
        Relation::System(view) => return Err(system_relation(view.name)),
        other => {
            let kinds = if matches!(other, Relation::Index(_)) {
                "indexes".to_owned()
            } else {
                format!("{}s", other.kind_name())
            };
            return Err(SqlError::new(
                SqlState::WRONG_OBJECT_TYPE,
                format!("relation \"{}\" cannot have triggers", other.name()),
            )
            .with_detail(format!("This operation is not supported for {kinds}.")));
        }
    };
    Err(wrong_kind(relation, detail))
}

fn require_valid_form(statement: &CreateTrigger, trigger: &Trigger) -> Result<()> {
    let is_instead = trigger.timing == TriggerTiming::InsteadOf;
    let faults = [
        (
            statement.or_replace && statement.constraint.is_some(),
            "CREATE OR REPLACE CONSTRAINT TRIGGER is not supported",
        ),
        (
            trigger.for_each_row && trigger.events.contains(&TriggerEvent::Truncate),
            "TRUNCATE FOR EACH ROW triggers are not supported",
        ),
        (is_instead && !trigger.for_each_row, "INSTEAD OF triggers must be FOR EACH ROW"),
        (is_instead && statement.condition.is_some(), "INSTEAD OF triggers cannot have WHEN conditions"),
        (is_instead && !update_columns(statement).is_empty(), "INSTEAD OF triggers cannot have column lists"),
    ];
    faults.into_iter().find(|(applies, _)| *applies).map_or(Ok(()), |(_, message)| Err(unsupported(message)))
}

/// Applies the REFERENCING clause, which names the trigger's transition tables.
fn add_transitions(statement: &CreateTrigger, relation: &Relation, trigger: &mut Trigger) -> Result<()> {
    let invalid = |message: &str| Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    for transition in &statement.transitions {
        if !transition.table {
            return Err(unsupported("ROW variable naming in the REFERENCING clause is not supported")
                .with_hint("Use OLD TABLE or NEW TABLE for naming transition tables."));
        }
        if matches!(relation, Relation::View(_)) {
            return Err(wrong_kind(relation, "Triggers on views cannot have transition tables."));
        }
        match relation {
            Relation::Table(table) if trigger.for_each_row && table.is_partitioned() => {
                return Err(unsupported(&format!("\"{}\" is a partitioned table", table.name))
                    .with_detail("ROW triggers with transition tables are not supported on partitioned tables."));
            }
            Relation::Table(table) if trigger.for_each_row && !table.inheritance.parents.is_empty() => {
                let kind = if table.is_partition() { "partitions" } else { "inheritance children" };
                return Err(unsupported(&format!("ROW triggers with transition tables are not supported on {kind}")));
            }
            _ => {}
        }
        if trigger.timing != TriggerTiming::After {
            return invalid("transition table name can only be specified for an AFTER trigger");
        }
        if trigger.events.contains(&TriggerEvent::Truncate) {
            return Err(unsupported("TRUNCATE triggers with transition tables are not supported"));
        }
        let [event] = trigger.events[..] else {
            return Err(unsupported("transition tables cannot be specified for triggers with more than one event"));
        };
        if !update_columns(statement).is_empty() {
            return Err(unsupported("transition tables cannot be specified for triggers with column lists"));
        }
        let (age, name) = match (transition.new, event) {
            (true, TriggerEvent::Delete) => {
                return invalid("NEW TABLE can only be specified for an INSERT or UPDATE trigger");
            }
            (false, TriggerEvent::Insert) => {
                return invalid("OLD TABLE can only be specified for a DELETE or UPDATE trigger");
            }
            (true, _) => ("NEW", &mut trigger.new_table),
            (false, _) => ("OLD", &mut trigger.old_table),
        };
        if name.replace(transition.name.name.clone()).is_some() {
            return invalid(&format!("{age} TABLE cannot be specified multiple times"));
        }
    }
    if trigger.has_transition() && trigger.old_table == trigger.new_table {
        return invalid("OLD TABLE name and NEW TABLE name cannot be the same");
    }
    Ok(())
}

fn constraint(
    work: &mut DdlTransaction<'_>,
    written: &ast::ConstraintTrigger,
    table: &Table,
    name: &str,
) -> Result<TriggerConstraint> {
    if find_constraint(table, name).is_some() {
        let message = format!("constraint \"{name}\" for relation \"{}\" already exists", table.name);
        return Err(SqlError::new(SqlState::DUPLICATE_OBJECT, message));
    }
    let mut referenced = None;
    if let Some(name) = &written.referenced {
        let name = qualified(name, work)?;
        let other =
            work.lock_relation(&name, TableLockMode::AccessShare)?.ok_or_else(|| undefined_relation(&name))?.oid();
        work.catalog.require_privilege(work.context.role, other, Privilege::Trigger)?;
        referenced = Some(other);
    }
    let deferral = match (written.deferrable, written.initially_deferred) {
        (_, true) => Deferral::Deferred,
        (true, false) => Deferral::Immediate,
        (false, false) => Deferral::Never,
    };
    Ok(TriggerConstraint { oid: work.allocate_oid_in(table.oid)?, referenced, deferral })
}

/// The trigger function of a name, locked against being dropped.
fn function(work: &mut DdlTransaction<'_>, ast::FunctionName(written): &ast::FunctionName) -> Result<Oid> {
    let name = qualified(written, work)?;
    work.require_named_schema(written)?;
    work.require_usage(&name)?;
    let find = |work: &DdlTransaction<'_>| {
        work.catalog.function_with_arguments(name.schema.as_deref(), &name.name, &[], work.context.search_path).cloned()
    };
    if let Some(found) = find(work) {
        work.lock(found.oid, TableLockMode::AccessShare)?;
        work.refresh()?;
    }
    let is_named = |builtin: &BuiltinTrigger| {
        let schema = match builtin.extension() {
            Some(extension) => {
                work.catalog.extensions().find(|created| created.name == extension).map(|created| created.schema)
            }
            None => Some(PG_CATALOG_OID),
        };
        builtin.name() == name.name
            && schema.is_some_and(|schema| {
                name.schema.as_ref().is_none_or(|named| work.catalog.schema_oid(named) == Some(schema))
            })
    };
    let found = find(work);
    if let Some(builtin) = BuiltinTrigger::ALL.into_iter().find(is_named).filter(|_| found.is_none()) {
        return work.catalog.require_built_in_function(work.context.role, builtin as Oid).map(|()| builtin as Oid);
    }
    match found {
        Some(found) if found.result == DataType::TRIGGER => {
            work.catalog.require_execute(work.context.role, &found).map(|()| found.oid)
        }
        None if function_oid(&name.name, &[]).is_none_or(|oid| BuiltinTrigger::of(oid).is_some()) => {
            Err(SqlError::new(SqlState::UNDEFINED_FUNCTION, format!("function {name}() does not exist")))
        }
        _ => {
            Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, format!("function {name} must return type trigger")))
        }
    }
}
