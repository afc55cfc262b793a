//! Calls of trigger functions, and the session's state while one runs.

mod builtin;
mod deferred;

use std::sync::Arc;

pub(crate) use deferred::{DeferredTriggers, TriggerMark};

use crate::SessionContext;
use crate::catalog::{BuiltinTrigger, Oid};
use crate::error::{Result, SqlError, SqlState};
use crate::executor::{AfterTriggers, TransitionTables, TriggerCall};
use crate::functions::FunctionRows;
use crate::functions::information::TransitionTable;
use crate::runner::Runner;
use crate::types::Row;

/// A trigger that is running.
pub(crate) struct RunningTrigger {
    oid: Oid,
    table: Oid,
    /// The names of its transition tables.
    names: Vec<(String, TransitionTable)>,
    transition: Option<Arc<TransitionTables>>,
    /// The number of routines that are running inside it. Only the first, its function, knows the names.
    routines: usize,
}

impl Runner {
    /// Calls the function of a trigger.
    pub(crate) fn call_trigger(&self, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        crate::stack::check()?;
        self.context.interrupt.check()?;
        let (trigger, table) = (call.trigger, call.table.oid);
        let names = [(false, &trigger.old_table), (true, &trigger.new_table)]
            .into_iter()
            .filter_map(|(new, name)| Some((name.clone()?, TransitionTable { trigger: trigger.oid, table, new })));
        let running = RunningTrigger {
            oid: trigger.oid,
            table,
            names: names.collect(),
            transition: call.transition.cloned(),
            routines: 0,
        };
        self.context.change_running_triggers(|stack| stack.push(running));
        let returned = match BuiltinTrigger::of(trigger.function) {
            Some(function) => self.call_builtin_trigger(function, call),
            None => self.call_trigger_function(call),
        };
        self.context.change_running_triggers(|stack| _ = stack.pop());
        returned
    }

    /// Runs a referential action on a table. In PostgreSQL that is a trigger, and applications tell it by `pg_trigger_depth`.
    pub(crate) fn as_internal_trigger<T>(&self, table: Oid, run: impl FnOnce() -> T) -> T {
        let running = RunningTrigger { oid: 0, table, names: Vec::new(), transition: None, routines: 0 };
        self.context.change_running_triggers(|stack| stack.push(running));
        let result = run();
        self.context.change_running_triggers(|stack| _ = stack.pop());
        result
    }

    /// Fires the AFTER triggers of a statement that has finished, or defers them.
    pub(crate) fn run_after_triggers(&self, queue: AfterTriggers) -> Result<()> {
        // The queued rows have the columns that their tables have now.
        let _in_use = self.context.use_tables(queue.tables());
        queue.run(&mut |call| match call.trigger.constraint {
            Some(constraint) if self.context.deferred().defers(constraint.oid, constraint.deferral) => {
                self.defer_trigger(call)
            }
            _ => self.call_trigger(call).map(drop),
        })
    }
}

impl SessionContext {
    /// Pushes or pops a trigger. The transition tables of the innermost one are part of the plan environment.
    fn change_running_triggers(&self, change: impl FnOnce(&mut Vec<RunningTrigger>)) {
        let has_names = |stack: &[RunningTrigger]| stack.last().is_some_and(|running| !running.names.is_empty());
        let mut stack = self.running_triggers.lock();
        let had_names = has_names(&stack);
        change(&mut stack);
        let changes_environment = had_names || has_names(&stack);
        drop(stack);
        if changes_environment {
            self.forget_environment();
        }
    }

    /// Runs a routine, which cannot name the transition tables of a trigger function that calls it.
    pub(crate) fn in_transition_scope<T>(&self, run: impl FnOnce() -> T) -> T {
        if self.running_triggers.lock().last().is_none_or(|running| running.names.is_empty()) {
            return run();
        }
        self.change_running_triggers(|stack| stack.last_mut().into_iter().for_each(|running| running.routines += 1));
        let result = run();
        self.change_running_triggers(|stack| stack.last_mut().into_iter().for_each(|running| running.routines -= 1));
        result
    }

    /// The tables whose triggers are running.
    pub(crate) fn triggering_tables(&self) -> Vec<Oid> {
        self.running_triggers.lock().iter().map(|running| running.table).collect()
    }

    /// The transition tables that statements can name now.
    pub(crate) fn transition_names(&self) -> Vec<(String, TransitionTable)> {
        let stack = self.running_triggers.lock();
        stack.last().filter(|running| running.routines <= 1).map(|running| running.names.clone()).unwrap_or_default()
    }

    /// The rows of a transition table, as the innermost call of its trigger has them.
    pub(crate) fn rows_of_transition(&self, trigger: Oid, new: bool) -> Result<FunctionRows> {
        let stack = self.running_triggers.lock();
        let tables =
            stack.iter().rev().find(|running| running.oid == trigger).and_then(|running| running.transition.clone());
        let ended = || {
            SqlError::new(
                SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE,
                "transition table is read after its trigger has ended",
            )
        };
        Ok(tables.ok_or_else(ended)?.rows(new))
    }
}
