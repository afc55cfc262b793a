//! Calls of trigger functions.

pub(crate) mod event;

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_catalog::{BuiltinTrigger, Function, Oid};
use alluvium_executor::{TriggerCall, call_builtin_trigger};
use alluvium_types::{DataType, Datum, Row};

use super::Runner;
use crate::context::frames::{FrameKind, RunningTrigger};

/// The calls of user-defined trigger functions. Routines are in a higher layer than the statement runner, so
/// `callbacks` implements this trait.
pub(crate) trait TriggerFunctions {
    /// Calls the function of a trigger. Returns the row that a BEFORE or INSTEAD OF trigger has chosen.
    fn call_trigger_function(&self, call: &TriggerCall<'_>) -> Result<Option<Row>>;

    /// Calls the function of an event trigger with TG_EVENT and TG_TAG.
    fn call_event_trigger_function(&self, function: &Function, event: [&str; 2]) -> Result<()>;
}

impl Runner {
    /// Calls the function of a trigger.
    pub(crate) fn call_trigger(&self, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        alluvium_base::stack::check()?;
        self.context.interrupt.check()?;
        let running = RunningTrigger::new(call.trigger, call.table.oid, call.transition.cloned());
        let _frame = self.context.enter(FrameKind::Trigger(running));
        match BuiltinTrigger::of(call.trigger.function) {
            Some(function) => call_builtin_trigger(function, call, &|configuration, document| {
                self.tsvector_of(configuration, document)
            }),
            None => self.context.with_formats_followed(call.eval, || self.call_trigger_function(call)),
        }
    }

    /// Computes `to_tsvector` for a built-in trigger.
    fn tsvector_of(&self, configuration: String, document: String) -> Result<Datum> {
        let query = "SELECT pg_catalog.to_tsvector($1::pg_catalog.regconfig, $2)";
        let prepared = self.prepare_unchecked(query, &[DataType::TEXT; 2])?;
        let values: Arc<[Datum]> = Arc::from([Datum::text(configuration), Datum::text(document)]);
        let plan = self.locked_plan_on(&[], &prepared, &values)?.expect("the query names no relation");
        let mut computed = Row::new();
        self.start(&plan, values, self.context.eval_context())?.next(&mut computed)?;
        Ok(computed.pop().unwrap_or(Datum::Null))
    }

    /// Runs a referential action on a table. PostgreSQL implements such actions as triggers, and applications detect
    /// them with `pg_trigger_depth`.
    pub(crate) fn as_internal_trigger<T>(&self, table: Oid, run: impl FnOnce() -> T) -> T {
        let running = RunningTrigger { oid: 0, table, names: Vec::new(), transition: None };
        let _frame = self.context.enter(FrameKind::Trigger(running));
        run()
    }
}
