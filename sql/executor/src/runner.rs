//! [`StatementRunner`]: the interface through which the executor runs nested statements.

use std::sync::Arc;

use alluvium_base::error::{Result, SqlError};
use alluvium_catalog::{Oid, Table};
use alluvium_planner::{PlanContext, PlannedStatement};
use alluvium_types::Row;

use super::events::Event;
use super::{Context, StatementEvents, TriggerCall};

/// A script of a stored extension that is ready to run.
pub struct ExtensionScript<'a> {
    /// The extension that gets the new objects as members.
    pub extension: Oid,
    /// The name of the file, for the context of errors.
    pub file: &'a str,
    /// The statements, with all placeholders replaced.
    pub text: &'a str,
    /// The value of `search_path` while the script runs.
    pub search_path: &'a str,
    /// The role that runs the script.
    pub role: Oid,
    /// Whether `role` is a superuser that runs a trusted extension's script for another role.
    pub is_elevated: bool,
}

/// Runs statements on behalf of an execution, in its transaction and on its thread. They share its interrupt and its memory limit.
/// The execution's own statement may still be open; it does not see their writes.
pub trait StatementRunner: Send + Sync {
    /// Runs or defers the events of a statement: checks of constraints, referential actions and AFTER triggers.
    fn run_after_statement(self: Arc<Self>, events: Box<StatementEvents>) -> Result<()>;

    /// Calls the function of a trigger, and returns the row that it has returned, if any.
    fn call_trigger(self: Arc<Self>, call: &TriggerCall<'_>) -> Result<Option<Row>>;

    /// Fires the event triggers for the rewrite of a table by a command with this tag.
    fn fire_table_rewrite(self: Arc<Self>, tag: &str, table: Oid, reason: i32) -> Result<()>;

    /// Runs the statements of an extension's script.
    fn run_extension_script(self: Arc<Self>, script: &ExtensionScript<'_>) -> Result<()>;

    /// Runs `work`. If it fails, the statements that it has run are undone.
    fn in_subtransaction(self: Arc<Self>, work: &mut dyn FnMut() -> Result<()>) -> Result<()>;

    /// Commits a separate transaction in which the running statement has done a part of its work that clients can see.
    fn commit_part(&self, transaction: &dyn alluvium_base::store::Transaction) -> Result<()>;

    /// Returns whether one of the deferred events that have yet to run is wanted.
    fn has_pending_event(&self, is_wanted: &dyn Fn(&Event) -> bool) -> Result<bool>;

    /// Runs the deferred checks of a table's unique keys and exclusion constraints, and returns whether one fails. They stay queued.
    fn has_pending_conflict(self: Arc<Self>, table: &Table) -> Result<bool>;

    /// Sends a WARNING to the client.
    fn warn(&self, warning: SqlError);

    /// The plans that the server's statements have run with.
    fn statement_plans(&self) -> Vec<alluvium_catalog::PlanPeriod>;

    /// The catalog as the next statement of the transaction would see it.
    fn newest_catalog(&self) -> Result<Arc<alluvium_catalog::Catalog>>;

    /// Calls `plan` with `context` completed as for the session's own queries: with the current sizes of tables, the planner's
    /// settings and the columnar engine.
    fn plan_as_query(
        self: Arc<Self>,
        context: PlanContext<'_>,
        plan: Box<dyn FnOnce(PlanContext<'_>) -> Result<PlannedStatement> + '_>,
    ) -> Result<PlannedStatement>;
}

impl Context {
    /// Passes the execution's end-of-statement work, such as AFTER triggers, to the `StatementRunner`.
    #[inline]
    pub(crate) fn run_after_statement(&self) -> Result<()> {
        let Some(events) = self.take_events() else { return Ok(()) };
        let runner = self.exec().runner.clone();
        runner.ok_or_else(|| SqlError::internal("referential actions need a session"))?.run_after_statement(events)
    }
}
