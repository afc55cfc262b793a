//! Calls of trigger functions, and the session's state while one runs.

mod builtin;
mod event;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError, SqlState};
use alluvium_catalog::{BuiltinTrigger, Oid, Trigger};
use alluvium_executor::TriggerCall;
use alluvium_executor::events::TransitionTables;
use alluvium_types::Row;
use alluvium_types::functions::FunctionRows;
use alluvium_types::functions::system::information::TransitionTable;
pub(crate) use event::RunningEvent;

use crate::SessionContext;
use crate::runner::Runner;
use crate::security::frames::FrameKind;

/// A trigger that is running.
pub(crate) struct RunningTrigger {
    oid: Oid,
    table: Oid,
    /// The names of its transition tables.
    names: Vec<(String, TransitionTable)>,
    transition: Option<Arc<TransitionTables>>,
}

impl RunningTrigger {
    pub fn new(trigger: &Trigger, table: Oid, transition: Option<Arc<TransitionTables>>) -> Self {
        let names = [(false, &trigger.old_table), (true, &trigger.new_table)]
            .into_iter()
            .filter_map(|(new, name)| Some((name.clone()?, TransitionTable { trigger: trigger.oid, table, new })));
        Self { oid: trigger.oid, table, names: names.collect(), transition }
    }

    pub fn has_transition_tables(&self) -> bool {
        !self.names.is_empty()
    }
}

impl Runner {
    /// Calls the function of a trigger.
    pub(crate) fn call_trigger(&self, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        alluvium_base::stack::check()?;
        self.context.interrupt.check()?;
        let running = RunningTrigger::new(call.trigger, call.table.oid, call.transition.cloned());
        let _frame = self.context.enter(FrameKind::Trigger(running));
        match BuiltinTrigger::of(call.trigger.function) {
            Some(function) => self.call_builtin_trigger(function, call),
            None => self.context.with_formats_followed(call.eval, || self.call_trigger_function(call)),
        }
    }

    /// Runs a referential action on a table. In PostgreSQL that is a trigger, and applications tell it by `pg_trigger_depth`.
    pub(crate) fn as_internal_trigger<T>(&self, table: Oid, run: impl FnOnce() -> T) -> T {
        let running = RunningTrigger { oid: 0, table, names: Vec::new(), transition: None };
        let _frame = self.context.enter(FrameKind::Trigger(running));
        run()
    }
}

impl SessionContext {
    /// The tables whose triggers are running.
    pub(crate) fn triggering_tables(&self) -> Vec<Oid> {
        self.frames.with_triggers(|triggers| triggers.map(|running| running.table).collect())
    }

    /// The transition tables that statements can name now.
    pub(crate) fn transition_names(&self) -> Vec<(String, TransitionTable)> {
        self.frames.with_transition(|running| running.names.clone()).unwrap_or_default()
    }

    /// The rows of a transition table, as the innermost call of its trigger has them.
    pub(crate) fn rows_of_transition(&self, trigger: Oid, new: bool) -> Result<FunctionRows> {
        let tables = self.frames.with_triggers(|triggers| {
            let mut of_trigger = triggers.filter(|running| running.oid == trigger);
            of_trigger.next().and_then(|running| running.transition.clone())
        });
        let ended = || {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "transition table is read after its trigger has ended",
            )
        };
        Ok(tables.ok_or_else(ended)?.rows(new))
    }
}
