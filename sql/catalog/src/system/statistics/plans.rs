//! `alluvium_statement_plans`: the plans that statements have run with.

use std::sync::Arc;

use alluvium_base::error::Result;
use alluvium_syntax::{Disclosure, StatementText};
use alluvium_types::Datum;

use crate::system::SystemContext;
use crate::system::rows::{Rows, row, system_views};
use crate::{Oid, READ_ALL_STATS_OID};

system_views! {
    alluvium_statement_plans,
}

/// A period in which a statement used the same plan.
#[derive(Clone, Debug)]
pub struct PlanPeriod {
    /// The role that ran the statement.
    pub role: Oid,
    /// The database.
    pub database: Oid,
    /// `pg_stat_statements.queryid`.
    pub statement_id: i64,
    /// The statement as `pg_stat_statements` has it.
    pub statement: StatementText,
    /// The fingerprint of the plan.
    pub plan_id: i64,
    /// The fingerprint of the previous plan, or `None` for the statement's first plan.
    pub previous_plan_id: Option<i64>,
    /// The text of EXPLAIN, without constants.
    pub plan: Arc<String>,
    /// The start of the first execution, microseconds since 2000-01-01 UTC.
    pub first_used_us: i64,
    /// The start of the last execution, in microseconds since 2000-01-01 UTC.
    pub last_used_us: i64,
    /// Executions that have completed.
    pub calls: i64,
    /// The number of rows that the completed executions returned or changed.
    pub rows: i64,
    /// The total time of the completed executions, in milliseconds.
    pub total_ms: f64,
}

/// Lists the plans that statements have used. Texts and identifiers are visible as in `pg_stat_statements`, but only
/// superusers see comments.
fn alluvium_statement_plans(context: &SystemContext<'_>, rows: &mut Rows<'_>) -> Result<()> {
    let reader = context.information().current_role();
    let sees_all = context.catalog.acts_as(reader, READ_ALL_STATS_OID);
    let disclosure = Disclosure::to_role(context.catalog.is_superuser(reader));
    for period in (context.statement_plans)() {
        let visible = sees_all || context.catalog.acts_as(reader, period.role);
        let query = if visible { period.statement.show(disclosure) } else { "<insufficient privilege>".into() };
        row!(rows,
            userid: period.role, dbid: period.database, queryid: visible.then_some(period.statement_id), query: &*query,
            planid: visible.then_some(period.plan_id), previous_planid: period.previous_plan_id.filter(|_| visible),
            plan: visible.then_some(&*period.plan), first_used: Datum::Timestamptz(period.first_used_us),
            last_used: Datum::Timestamptz(period.last_used_us), calls: period.calls, rows: period.rows,
            total_exec_time: period.total_ms,
            mean_exec_time: (period.calls > 0).then(|| period.total_ms / period.calls as f64));
    }
    Ok(())
}
