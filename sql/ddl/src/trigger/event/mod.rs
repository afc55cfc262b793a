//! CREATE and ALTER EVENT TRIGGER, and the effects of a statement that such triggers can read. The session fires them.

pub(crate) mod commands;
pub(crate) mod journal;
pub(crate) mod parts;
pub(crate) mod tags;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_base::store::TableLockMode;
use alluvium_catalog::persistence::object::{Object, ObjectKind};
use alluvium_catalog::{Database, DdlEvent, EventTrigger, Firing, Oid, Table, class};
use alluvium_syntax::ast::{self, AlterEventTrigger, CreateEventTrigger, FunctionName, RoutineSignature};
use alluvium_types::BaseType;

use crate::drop::Target;
use crate::transaction::DdlTransaction;

/// CREATE EVENT TRIGGER.
pub(crate) fn create(work: &mut DdlTransaction<'_>, statement: &CreateEventTrigger) -> Result<()> {
    let name = statement.name.name.clone();
    work.require_superuser_or(|_| false, &format!("permission denied to create event trigger \"{name}\""))
        .map_err(|error| error.with_hint("Must be superuser to create an event trigger."))?;
    let event = event(&statement.event.name)?;
    let tags = tags::of_filters(event, &statement.filters)?;
    work.claim_standalone_name::<EventTrigger>(&name)?;
    let function = lock_function(work, &statement.function)?;
    let oid = work.allocate_oid()?;
    let owner = work.context.role;
    work.put(Object::EventTrigger(EventTrigger { oid, name, owner, event, function, firing: Firing::Origin, tags }))?;
    if event == DdlEvent::Login { work.update_login_flag() } else { Ok(()) }
}

/// ALTER EVENT TRIGGER … ENABLE and DISABLE.
pub(crate) fn alter(work: &mut DdlTransaction<'_>, statement: &AlterEventTrigger) -> Result<()> {
    let trigger: EventTrigger = work.lock_standalone(&statement.name.name)?;
    work.put(Object::EventTrigger(EventTrigger { firing: super::firing(statement.mode), ..trigger }))
}

fn event(name: &str) -> Result<DdlEvent> {
    DdlEvent::ALL
        .into_iter()
        .find(|event| event.name() == name)
        .ok_or_else(|| SqlError::new(SqlState::SYNTAX_ERROR, format!("unrecognized event name \"{name}\"")))
}

fn lock_function(work: &mut DdlTransaction<'_>, name: &FunctionName) -> Result<Oid> {
    let signature = RoutineSignature { name: name.clone(), parameters: Some(Vec::new()), ordered: Vec::new() };
    let found = work.lock_function(ast::ObjectKind::Function, &signature, TableLockMode::AccessShare, |_, _| Ok(()))?;
    if found.result.base != BaseType::EventTrigger {
        let message = format!("function {} must return type event_trigger", name.0.dotted());
        return Err(SqlError::new(SqlState::INVALID_OBJECT_DEFINITION, message));
    }
    if work.is_temporary(found.schema) {
        return Err(SqlError::unsupported("an event trigger with a temporary function"));
    }
    Ok(found.oid)
}

impl DdlTransaction<'_> {
    /// Fires the event `table_rewrite`, once for each table of a statement. Its triggers cannot change the catalog.
    pub(crate) fn announce_rewrite(&self, old: &Table, new: &Table) -> Result<()> {
        // The values of `pg_event_trigger_table_rewrite_reason`.
        const NEW_COLUMN: i32 = 2;
        const CHANGED_COLUMN: i32 = 4;
        let (Some(journal), Some(runner)) = (self.journal, self.context.runner) else { return Ok(()) };
        if !journal.borrow_mut().rewritten.insert(old.oid) {
            return Ok(());
        }
        let tag = journal.borrow().tag.clone();
        let reason = if new.columns.len() > old.columns.len() { NEW_COLUMN } else { CHANGED_COLUMN };
        self.next_step_at_newest()?;
        runner.clone().fire_table_rewrite(&tag, old.oid, reason)?;
        self.require_no_pending_events(old, &tag)
    }

    /// The event triggers that meet a condition.
    pub(crate) fn event_trigger_targets(&self, wanted: impl Fn(&EventTrigger) -> bool) -> Vec<Target> {
        self.catalog
            .event_triggers()
            .filter(|found| wanted(found))
            .map(|found| Target::EventTrigger(found.oid))
            .collect()
    }

    /// Locks and drops an event trigger.
    pub(crate) fn drop_event_trigger(&mut self, oid: Oid) -> Result<()> {
        self.lock(oid, TableLockMode::AccessExclusive)?;
        self.refresh()?;
        self.delete_comments(class::EVENT_TRIGGER, oid)?;
        let is_on_login = self.catalog.event_trigger(oid).is_some_and(|found| found.event == DdlEvent::Login);
        self.delete(ObjectKind::EventTrigger, oid)?;
        if is_on_login { self.update_login_flag() } else { Ok(()) }
    }

    /// Brings `pg_database.dathasloginevt` up to date, after a trigger on `login` has been created or dropped.
    fn update_login_flag(&mut self) -> Result<()> {
        self.lock(self.context.database, TableLockMode::ShareUpdateExclusive)?;
        self.refresh()?;
        let Some(old) = self.catalog.database(self.context.database) else { return Ok(()) };
        let has_login_triggers = self.catalog.has_login_triggers();
        self.put(Object::Database(Database { has_login_triggers, ..Database::clone(old) }))
    }

    /// Lists the indexes of a table, or `only` one of them, as the commands of a REINDEX statement.
    pub(crate) fn note_reindexed(&self, table: Oid, only: Option<Oid>) {
        let Some(journal) = self.journal else { return };
        let Some(table) = self.catalog.table(table).filter(|table| !table.is_partitioned()) else { return };
        for index in crate::indexes::order::oldest_first(table) {
            if only.is_none_or(|oid| oid == index) {
                let command = commands::Command::Object("REINDEX".to_owned(), (class::RELATION, index, 0));
                journal.borrow_mut().commands.push(command);
            }
        }
    }
}
