//! The calls by which the executor runs further statements, and by which the runner calls the functions of triggers.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_base::store::Transaction;
use alluvium_catalog::{Function, Oid, Table};
use alluvium_executor::events::{Event, StatementEvents};
use alluvium_executor::{ExtensionScript, StatementRunner, TriggerCall};
use alluvium_planner::{PlanContext, PlannedStatement};
use alluvium_types::Row;

use crate::context::SessionContext;
use crate::context::mobility::CommitKind;
use crate::format::Severity;
use crate::routines::nested::procedural::{run_event_trigger_function, run_trigger_function};
use crate::runner::Runner;
use crate::runner::triggers::TriggerFunctions;

impl StatementRunner for SessionContext {
    fn newest_catalog(&self) -> Result<Arc<alluvium_catalog::Catalog>> {
        self.catalog()
    }

    fn warn(&self, warning: SqlError) {
        self.notify(Severity::Warning, warning);
    }

    fn statement_plans(&self) -> Vec<alluvium_catalog::PlanPeriod> {
        self.server.statement_plans()
    }

    fn run_after_statement(self: Arc<Self>, events: Box<StatementEvents>) -> Result<()> {
        Runner::of(self)?.run_events(events)
    }
    fn call_trigger(self: Arc<Self>, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        Runner::of(self)?.call_trigger(call)
    }
    fn fire_table_rewrite(self: Arc<Self>, tag: &str, table: Oid, reason: i32) -> Result<()> {
        Runner::of(self)?.fire_table_rewrite(tag, table, reason)
    }
    fn run_extension_script(self: Arc<Self>, script: &ExtensionScript<'_>) -> Result<()> {
        crate::routines::extension_script::run(&Runner::of(self)?, script)
    }

    fn has_pending_event(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Result<bool> {
        let deferred = self.deferred();
        Ok(deferred.find_pending(&mut deferred.first_unfinished(), is_wanted, &self.interrupt)?.is_some())
    }

    fn has_pending_conflict(self: Arc<Self>, table: &Table) -> Result<bool> {
        Runner::of(self)?.has_pending_conflict(table)
    }

    fn commit_part(&self, transaction: &dyn Transaction) -> Result<()> {
        self.commit_with_receipt(transaction, CommitKind::Inner, None).map(drop)
    }

    fn in_subtransaction(self: Arc<Self>, work: &mut dyn FnMut() -> Result<()>) -> Result<()> {
        let savepoint = self.savepoint();
        let outcome = work().inspect_err(|_| self.rollback_to(&savepoint));
        self.release(&savepoint);
        outcome
    }

    fn plan_as_query(
        self: Arc<Self>,
        context: PlanContext<'_>,
        plan: Box<dyn FnOnce(PlanContext<'_>) -> Result<PlannedStatement> + '_>,
    ) -> Result<PlannedStatement> {
        Runner::of(self)?.complete_context(context, plan)
    }
}

impl TriggerFunctions for Runner {
    fn call_trigger_function(&self, call: &TriggerCall<'_>) -> Result<Option<Row>> {
        run_trigger_function(self, call)
    }

    fn call_event_trigger_function(&self, function: &Function, event: [&str; 2]) -> Result<()> {
        run_event_trigger_function(self, function, event)
    }
}
