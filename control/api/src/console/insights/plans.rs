//! The plans of a statement, and the changes of plans, over HTTP. They are in the memory of the computes. Those of the
//! heaviest statements, and those that have changed, are also in the stored history.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::{ErrorBody, Failures, Scope, json};
use crate::console::parameters::Parameters;
use crate::console::{Answer, Console, Question, Shared, invalid, statement_text};

/// The maximum number of plans in a response. The newest are returned.
pub const MAX_PLANS: usize = 200;

/// A time in which a statement has run with one plan, for one role on one compute.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Plan {
    /// The compute.
    pub node: String,
    /// The database.
    pub database: String,
    /// The role.
    pub role: String,
    /// The beginning of the statement, without literals.
    pub statement: String,
    /// The statement's `queryid` in `pg_stat_statements`.
    pub query_id: String,
    /// The fingerprint of the plan's operators, tables and indexes. It is the same on all computes.
    pub plan_id: String,
    /// The plan before it. If present, the plan has changed at `firstUseTime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_plan_id: Option<String>,
    /// The text of EXPLAIN with `?` for constants, if one statement was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub plan: Option<String>,
    /// The start of the first execution, in RFC 3339 format.
    pub first_use_time: String,
    /// The start of the last execution.
    pub last_use_time: String,
    /// Executions that have completed.
    pub calls: u64,
    /// The rows of these executions.
    pub rows: u64,
    /// The total time of these executions.
    pub total_ms: f64,
}

impl Plan {
    /// Returns the fields that distinguish this plan period from every other period of the branch.
    pub(in crate::console) fn period(&self) -> [String; 6] {
        [&self.node, &self.database, &self.role, &self.query_id, &self.plan_id, &self.first_use_time].map(String::clone)
    }

    /// [`Plan::last_use_time`] in seconds since 1970 UTC.
    pub(in crate::console) fn last_use(&self) -> i64 {
        self.last_use_time.parse::<jiff::Timestamp>().unwrap_or_default().as_second()
    }
}

impl Console {
    /// Asks the running computes of a branch for the plans of one statement, given by its database and text. Without a
    /// statement, asks for their plan changes.
    pub(in crate::console) async fn running_plans(
        &self,
        branch: &str,
        statement: Option<(String, String)>,
    ) -> Result<Plans, ErrorBody> {
        let question = Question::Plans { branch: branch.to_owned(), statement };
        let processes = self.processes().await?;
        let asked: Vec<_> = processes.iter().map(|process| self.ask::<Vec<Plan>>(process, &question)).collect();
        let mut found = Plans::default();
        for (process, answer) in processes.iter().zip(join_all(asked).await) {
            match answer {
                Ok(plans) => found.plans.extend(plans),
                Err(_) => found.unreachable.push(process.name.clone()),
            }
        }
        Ok(found)
    }
}

/// Plans of a branch: those of its running computes, and stored ones of the last 30 days.
#[derive(Default, Serialize, Deserialize, ToSchema)]
pub struct Plans {
    /// The newest 200, the newest first.
    pub plans: Vec<Plan>,
    /// Compute processes that did not answer.
    pub unreachable: Vec<String>,
}

/// Lists the plans of one statement, or else the changes of plans of all statements. It starts no compute.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/plans",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("database" = Option<String>, Query, description = "The database of the statement"),
        ("statement" = Option<String>, Query, description = "The statement, as the insights give it")),
    responses((status = 200, body = Plans), Failures))]
pub(in crate::console) async fn list_plans(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let parameters = Parameters::parse(query.as_deref(), &["database", "statement"])?;
    let statement = match (parameters.text("database"), parameters.text("statement")) {
        (Some(database), Some(text)) => Some((database.to_owned(), statement_text(text))),
        (None, None) => None,
        _ => return Err(invalid("give both database and statement, or neither")),
    };
    let stored = console.stored.plans(&branch, |plan| match &statement {
        Some((database, text)) => plan.database == *database && statement_text(&plan.statement) == *text,
        None => plan.previous_plan_id.is_some(),
    });
    let has_texts = statement.is_some();
    let mut found = console.running_plans(&branch, statement).await?;
    let running: BTreeSet<_> = found.plans.iter().map(Plan::period).collect();
    let ended = stored.into_iter().filter(|plan| !running.contains(&plan.period()));
    found.plans.extend(ended.map(|plan| Plan { plan: plan.plan.filter(|_| has_texts), ..plan }));
    found.plans.sort_by_cached_key(|plan| Reverse(plan.first_use_time.parse::<jiff::Timestamp>().ok()));
    found.plans.truncate(MAX_PLANS);
    Ok(json(&found))
}
