//! The budgets in use on the computes of a branch.

use axum::extract::{Path, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Answer, Question, Shared};
use crate::admin::{Failures, Scope, json};

/// The use of one budget on one compute. The totals count from the time at which the compute began to track it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Budget {
    /// The compute.
    pub node: String,
    /// The branch of the sessions.
    pub branch: String,
    /// The role; absent for the branch's sessions without a budget of their role.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub role: Option<String>,
    /// The weight of the branch among the branches of its process.
    pub branch_weight: u32,
    /// The weight of these sessions within their branch.
    pub cpu_weight: u32,
    /// The number of sessions.
    pub sessions: u32,
    /// The number of running statements.
    pub active: u32,
    /// The role's limit on running statements, or 0.
    pub max_active: u32,
    /// The number of sessions that wait for the budget.
    pub waiting: u32,
    /// Whether the sessions are being slowed, because they are ahead of their share of the processor.
    pub slowed: bool,
    /// The memory in use.
    pub memory_bytes: u64,
    /// The role's limit on memory, or 0.
    pub max_memory_bytes: u64,
    /// The total CPU time.
    pub cpu_seconds: f64,
    /// The total time of waits for a share of the processor.
    pub cpu_wait_seconds: f64,
    /// The total time in the queue of statements.
    pub queue_wait_seconds: f64,
    /// The total time of delays for the rate of log.
    pub log_wait_seconds: f64,
    /// The number of statements that have failed for a full queue, for memory or for their time.
    pub refusals: u64,
}

/// The budgets on all computes of a branch.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(super) struct Budgets {
    /// The budgets.
    budgets: Vec<Budget>,
    /// Computes that did not answer.
    unreachable: Vec<String>,
}

/// Lists the use and the waits of each budget. The list of `main` includes the branches that its computes host.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/budgets",
    params(("cluster" = String, Path), ("branch" = String, Path)), responses((status = 200, body = Budgets), Failures))]
pub(super) async fn list_budgets(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    let question = Question::Budgets { branch: console.branch(&headers, Scope::Read, &path).await? };
    let processes = console.processes().await?;
    let asked: Vec<_> = processes.iter().map(|process| console.ask::<Vec<Budget>>(process, &question)).collect();
    let mut all = Budgets::default();
    for (answer, process) in join_all(asked).await.into_iter().zip(&processes) {
        match answer {
            Ok(budgets) => all.budgets.extend(budgets),
            Err(_) => all.unreachable.push(process.name.clone()),
        }
    }
    Ok(json(&all))
}
