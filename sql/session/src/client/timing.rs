//! The measurement of a client's statement, together with its commit, for `pg_stat_statements` and the history of plans.

use std::sync::Arc;

use alluvium_base::log_writes::LogWrites;
use alluvium_monitoring::plan_history::{RecordedPlan, TOO_LARGE, Uses, clipped};
use alluvium_monitoring::statement_statistics::{Call, Shaped};
use alluvium_types::Datum;

use super::Session;
use crate::context::SessionContext;
use crate::context::service::EarlyExecution;
use crate::features::portal::BoundStatement;
use crate::features::settings::OptionalFeature;
use crate::plans::decision::HeldPlan;
use crate::plans::prepared::{CachedPlan, HeldStatement};
use crate::plans::templates::Instance;

/// A client's statement that has ended, and is counted in `pg_stat_statements` together with the commit that follows
/// it.
pub(crate) struct Uncommitted {
    prepared: HeldStatement,
    instance: Option<Arc<Instance>>,
    plan: Option<HeldPlan>,
    call: Call,
    execution: Option<Execution>,
    /// The beginning of the commit, or of the wait for its durability.
    committing_since_us: Option<i64>,
}

/// The statement that a client has sent.
#[derive(Clone, Copy)]
struct Sent<'a> {
    prepared: &'a HeldStatement,
    /// The statement with its own literals, if `prepared` is that of a template.
    instance: Option<&'a Instance>,
}

impl<'a> Sent<'a> {
    fn of(statement: &'a BoundStatement) -> Self {
        Self { prepared: &statement.prepared, instance: statement.instance.as_deref() }
    }

    /// Returns the statement's identity in the statistics, if it may differ from that of its template.
    fn own_shaped(self) -> Option<&'a Shaped> {
        self.instance?.own_shaped.as_ref()
    }

    fn shaped(self) -> &'a Shaped {
        self.own_shaped().unwrap_or_else(|| self.prepared.shaped())
    }
}

impl Session {
    /// Counts a client's statement that has ended. If a commit may follow, the counting is postponed until
    /// `Session::count_commit`.
    #[inline]
    pub(crate) fn count_statement(
        &mut self,
        portal: &str,
        statement: &BoundStatement,
        plan: Option<HeldPlan>,
        call: Call,
    ) {
        let context = &self.context;
        if context.uses(OptionalFeature::Untracked) {
            return;
        }
        let call = Call { role: context.role(), database: context.database, ..call };
        let sent = Sent::of(statement);
        let has_committed = self.commit_lsn.is_some();
        if has_committed || self.has_implicit_transaction() && context.may_have_written() {
            let committing_since_us = has_committed.then(|| (context.server.clock)());
            let execution = self.execution_of(portal, statement);
            let prepared = statement.prepared.clone();
            let instance = statement.instance.clone();
            self.uncommitted = Some(Uncommitted { prepared, instance, plan, call, execution, committing_since_us });
        } else if count_execution(context, sent, plan.as_deref(), &call) {
            self.report_early(sent, self.execution_of(portal, statement), &call);
        }
    }

    /// Notes that an implicit transaction begins to commit. The client's time before its Sync message does not count.
    #[inline]
    pub(crate) fn begin_timing_commit(&mut self) {
        if let Some(uncommitted) = &mut self.uncommitted {
            uncommitted.committing_since_us.get_or_insert_with(|| (self.context.server.clock)());
        }
    }

    /// Attributes the log writes of an implicit transaction's commit to its last statement.
    #[inline]
    pub(crate) fn add_commit_writes(&mut self, writes: LogWrites) {
        if let Some(uncommitted) = &mut self.uncommitted {
            uncommitted.call.writes += writes;
        }
    }

    /// Counts the last statement, including the time of its commit if it has committed. Call this once the commit is
    /// durable.
    #[inline]
    pub fn count_commit(&mut self) {
        if let Some(Uncommitted { call, committing_since_us: Some(since_us), .. }) = &mut self.uncommitted {
            call.spent_us += (self.context.server.clock)().saturating_sub(*since_us).max(0);
            self.count_without_commit();
        }
    }

    /// Counts the postponed statement without a commit, because another statement follows it or its transaction has
    /// failed.
    #[inline]
    pub(crate) fn count_without_commit(&mut self) {
        if self.uncommitted.is_some()
            && let Some(Uncommitted { prepared, instance, plan, call, execution, .. }) = self.uncommitted.take()
            && let sent = (Sent { prepared: &prepared, instance: instance.as_deref() })
            && count_execution(&self.context, sent, plan.as_deref(), &call)
        {
            self.report_early(sent, execution, &call);
        }
    }

    #[inline]
    fn execution_of(&self, portal: &str, statement: &BoundStatement) -> Option<Execution> {
        self.is_portal_running(portal).then(|| match statement.executed.as_deref() {
            Some((prepared, values)) => (Some(prepared.clone()), values.clone()),
            None => (None, statement.parameters.clone()),
        })
    }

    /// Reports one of the first executions of a statement to the server's services, such as the index advisor.
    #[cold]
    fn report_early(&self, sent: Sent<'_>, execution: Option<Execution>, call: &Call) {
        // COMMIT and ROLLBACK have closed their portals.
        let Some((executed, values)) = execution else { return };
        let prepared = executed.as_ref().unwrap_or(sent.prepared);
        let (text, values) = match sent.instance {
            Some(instance) => (instance.text(), instance.client_values()),
            None => (prepared.text(), values),
        };
        let execution = EarlyExecution {
            prepared,
            text,
            is_execute: executed.is_some(),
            values: &values,
            statement_id: sent.shaped().id,
            role: call.role,
            spent_us: call.spent_us,
        };
        self.context.server.services.iter().for_each(|service| service.observe_execution(&self.context, &execution));
    }
}

/// Adds an execution to the statement statistics. Returns whether it is one of the statement's first executions, which
/// are reported to the server's services.
#[inline]
fn count_execution(context: &SessionContext, sent: Sent<'_>, plan: Option<&CachedPlan>, call: &Call) -> bool {
    let recorded = plan.and_then(|plan| plan.recorded.get());
    // Lists of different lengths share a plan, but the history numbers the plan separately for each of their statements.
    let renumbered =
        sent.own_shaped().and_then(|shaped| Some(RecordedPlan { id: plan_id(plan?, shaped), ..recorded?.clone() }));
    context.server.statements.add(context.activity.process, sent.shaped(), renumbered.as_ref().or(recorded), call)
}

fn plan_id(plan: &CachedPlan, statement: &Shaped) -> i64 {
    alluvium_planner::fingerprint(&plan.planned.plan, statement.id.cast_unsigned()).cast_signed()
}

/// Records a plan before its first execution. `sent` is the client's statement, which either has the plan itself or is an EXECUTE.
#[cold]
pub(crate) fn record_plan(context: &Arc<SessionContext>, sent: &BoundStatement, plan: &CachedPlan) {
    let (planned, _) = sent.planned();
    if planned.unchecked || context.uses(OptionalFeature::Untracked) {
        return;
    }
    let history = &context.server.statements.plans;
    let tree = &*plan.planned.plan;
    let sent = Sent::of(sent);
    let id = plan_id(plan, sent.own_shaped().unwrap_or_else(|| planned.shaped()));
    let sent = sent.shaped();
    let key = (context.role(), context.database, sent.id);
    let text = history.text_of(key, id).unwrap_or_else(|| {
        let text = alluvium_planner::outline(tree, planned.parameters.len(), &context.eval_context());
        Arc::new(text.map_or_else(|| TOO_LARGE.to_owned(), clipped))
    });
    let catalog_version = context.server.store.catalog_version();
    let now_us = (context.server.clock)();
    let uses = Uses { first_us: now_us, last_us: now_us, ..Uses::default() };
    history.add(key, &sent.text, id, catalog_version, Some(text.clone()), uses);
    plan.recorded.get_or_init(|| RecordedPlan { id, catalog_version, text });
}

/// The prepared statement that a portal has run through EXECUTE, if any, and the parameter values.
type Execution = (Option<HeldStatement>, Arc<[Datum]>);
