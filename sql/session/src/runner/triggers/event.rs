//! DDL with the event triggers that it fires.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{DdlEvent, Oid};
use alluvium_ddl::{DdlContext, DdlEffects};
use alluvium_planner::binder::VariableValues;
use alluvium_syntax::ast::Ddl;
use alluvium_types::Row;
use alluvium_types::functions::EvalContext;

use super::TriggerFunctions;
use crate::context::SessionContext;
use crate::context::frames::{FrameKind, RunningEvent};
use crate::runner::Runner;

impl Runner {
    /// Runs a DDL statement and its event triggers, and returns its command tag. Error positions refer to `source`.
    /// `variables` holds a routine's variables, which only the query of CREATE TABLE AS sees.
    pub fn execute_ddl(&self, statement: &Ddl, source: &str, variables: Option<VariableValues<'_>>) -> Result<String> {
        self.context.audit_ddl(statement, || {
            self.as_ddl_owner(|caller| self.execute_with_event_triggers(caller, statement, source, variables))
        })
    }

    /// Calls `run` as the role whose definitions the session restores, if there is one. Its argument is the role before that.
    pub(crate) fn as_ddl_owner<T>(&self, run: impl FnOnce(Oid) -> Result<T>) -> Result<T> {
        let caller = self.context.role();
        let Some(owner) = self.context.ddl_owner()? else { return run(caller) };
        let _frame = self.context.enter(FrameKind::Restore);
        self.context.restricted(owner, || run(caller))
    }

    /// Runs DDL with the privileges of `caller`. Statements that its functions run have only those of the current role.
    pub(crate) fn with_ddl_of<T>(&self, caller: Oid, run: impl FnOnce(&DdlContext<'_>) -> Result<T>) -> Result<T> {
        self.with_ddl(|context| run(&DdlContext { role: caller, spill_space: context.spill_space.clone(), ..*context }))
    }

    fn execute_with_event_triggers(
        &self,
        caller: Oid,
        statement: &Ddl,
        source: &str,
        variables: Option<VariableValues<'_>>,
    ) -> Result<String> {
        // The ID shows the statement as a writer while it waits and works. The others do their work in further transactions.
        if !self.transaction.options().read_only && alluvium_ddl::forbidden_in_block(statement).is_none() {
            self.context.assign_transaction_number()?;
        }
        if !self.may_fire_event_triggers(statement)? {
            return self.with_ddl_of(caller, |context| {
                alluvium_ddl::execute_with(statement, source, variables, context).map(|tag| tag.0)
            });
        }
        let command = statement.tag();
        self.fire_event_triggers(DdlEvent::Start, &command, Arc::default())?;
        let (tag, effects) =
            self.with_ddl_of(caller, |context| alluvium_ddl::execute_journaled(statement, source, variables, context))?;
        let effects = Arc::new(effects);
        if !effects.dropped.is_empty() {
            self.fire_event_triggers(DdlEvent::Drop, &command, effects.clone())?;
        }
        self.fire_event_triggers(DdlEvent::End, &command, effects)?;
        Ok(tag.0)
    }

    /// Fires the triggers of `table_rewrite`, in the middle of a statement.
    pub(crate) fn fire_table_rewrite(&self, tag: &str, table: Oid, reason: i32) -> Result<()> {
        self.fire_event_triggers(DdlEvent::Rewrite, tag, Arc::new(DdlEffects::of_rewrite(table, reason)))
    }

    /// Fires the triggers of `login`.
    pub(crate) fn fire_login(&self) -> Result<()> {
        self.fire_event_triggers(DdlEvent::Login, "LOGIN", Arc::default())
    }

    /// Returns whether a statement may fire event triggers. A read-only transaction fires none, because it refuses the
    /// statement or, on a replica, changes only temporary objects.
    fn may_fire_event_triggers(&self, statement: &Ddl) -> Result<bool> {
        if self.transaction.options().read_only || self.context.catalog()?.event_triggers().next().is_none() {
            return Ok(false);
        }
        Ok(alluvium_ddl::fires_event_triggers(statement) && self.context.settings().show("event_triggers")? == "on")
    }

    fn fire_event_triggers(&self, event: DdlEvent, tag: &str, effects: Arc<DdlEffects>) -> Result<()> {
        let in_replica = self.context.settings().typed().is_replica_session;
        let catalog = self.context.catalog()?;
        let _frame = self.context.enter(FrameKind::EventTrigger(RunningEvent { event, effects }));
        for trigger in catalog.event_triggers_for(event, tag, in_replica) {
            let function = catalog.function(trigger.function);
            let function =
                function.ok_or_else(|| SqlError::internal("the function of an event trigger does not exist"))?;
            self.call_event_trigger_function(function, [event.name(), tag])?;
        }
        Ok(())
    }
}

/// The rows of `pg_event_trigger_ddl_commands`.
pub(crate) fn commands_of_event(context: &SessionContext, eval: &EvalContext) -> Result<Vec<Row>> {
    let running = context.statement.frames.event().ok_or_else(|| misplaced("pg_event_trigger_ddl_commands", "an"))?;
    running.effects.commands(&*context.catalog()?, eval)
}

/// The table that is about to be rewritten and the reason, for the function of this name.
pub(crate) fn rewrite_of_event(context: &SessionContext, function: &str) -> Result<(Oid, i32)> {
    context
        .statement
        .frames
        .event()
        .and_then(|running| running.effects.rewrite)
        .ok_or_else(|| misplaced(function, "a table_rewrite"))
}

/// The rows of `pg_event_trigger_dropped_objects`.
pub(crate) fn drops_of_event(context: &SessionContext) -> Result<Vec<Row>> {
    let running = context.statement.frames.event().filter(|running| running.event == DdlEvent::Drop);
    let running = running.ok_or_else(|| misplaced("pg_event_trigger_dropped_objects", "a sql_drop"))?;
    Ok(running.effects.dropped.clone())
}

fn misplaced(function: &str, which: &str) -> SqlError {
    let message = format!("{function}() can only be called in {which} event trigger function");
    SqlError::new(SqlState::EVENT_TRIGGER_PROTOCOL_VIOLATED, message)
}
