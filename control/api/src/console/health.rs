//! The cluster's health over HTTP and as metrics.

use std::time::Duration;

use alluvium_cluster::health;
use alluvium_cluster::health::events::Severity;
use alluvium_cluster::health::{MISSING, ProblemKind, Tier};
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};
use utoipa::ToSchema;

use super::{Answer, Console, MONITOR_EVERY, Shared, invalid};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// The time after which the write address counts as unreachable. A load balancer takes less time to follow a failover.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(3);

/// The health of the cluster.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Health {
    /// `OK` if every expected process runs and there is no problem; `ERROR` if clients are not served; otherwise `WARNING`.
    pub state: String,
    /// The problems, the most severe first.
    pub problems: Vec<Problem>,
    /// The processes that run or are expected.
    pub processes: Vec<ProcessHealth>,
}

/// A condition that needs an operator's attention.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// `WARNING` or `ERROR`.
    #[schema(value_type = String)]
    pub severity: Severity,
    /// The kind of problem, which is also the kind of its event.
    pub kind: String,
    /// A description.
    pub message: String,
    /// The recommended action.
    pub advice: String,
}

/// The state of one process.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct ProcessHealth {
    /// `compute`, `cache`, `pages`, `compactor` or `log`.
    pub tier: String,
    /// The process name, unique within the tier.
    pub id: String,
    /// The address, if it is known.
    pub address: String,
    /// The role, or `MISSING`.
    pub state: String,
    /// Additional information, such as the instance or the lag.
    pub detail: String,
}

impl Console {
    pub(super) async fn inspect(&self) -> health::Health {
        let archive = timeout(MONITOR_EVERY, self.backups.archive());
        let (mut known, archive, damage, flows) =
            tokio::join!(self.backend.inspect(), archive, self.damage_problems(), self.flow_problems());
        known.problems.extend(damage.into_iter().chain(flows));
        // An archive whose state cannot be read is part of the log service's outage.
        if let Ok(Ok(archive)) = archive
            && let Some(reason) = archive.problem
        {
            let message = format!("the WAL archive is {} s behind: {reason}", archive.lag.as_secs());
            known.problems.push(health::Problem::new(Severity::Warning, ProblemKind::ArchiveLate, "archive", message));
        }
        known.problems.extend(self.backups.problems());
        let mut health = self.monitor.inspect(known).await;
        health.problems.extend(self.write_address_problem(health.main_is_running).await);
        health.sort();
        health
    }

    async fn write_address_problem(&self, main_is_running: bool) -> Option<health::Problem> {
        // A connection would resume a suspended primary, and a missing one is a problem of its own.
        let failure = if main_is_running { self.backend.check_write_address().await.err() } else { None };
        let mut since = self.unreachable_since.lock();
        *since = failure.as_ref().map(|_| since.unwrap_or_else(Instant::now));
        let failure = failure.filter(|_| since.is_some_and(|since| since.elapsed() >= UNREACHABLE_AFTER))?;
        Some(health::Problem::new(Severity::Error, ProblemKind::AddressUnreachable, "write", failure.message))
    }

    /// The problems of the last inspection that the status of a single process cannot show, as sentences.
    pub fn cluster_problems(&self) -> Vec<String> {
        let health = self.health.lock();
        let problems = health.iter().flat_map(|(_, health)| &health.problems);
        problems.filter(|problem| !problem.kind.is_of_process()).map(|problem| problem.message.clone()).collect()
    }
}

pub(super) fn publish_metrics(health: &health::Health) {
    for (label, severity) in [("warning", Severity::Warning), ("error", Severity::Error)] {
        let count = health.problems.iter().filter(|problem| problem.severity == severity).count();
        metrics::gauge!("alluvium_cluster_problems", "severity" => label).set(count as f64);
    }
    for tier in Tier::ALL {
        let missing = health.processes.iter().filter(|process| process.tier == tier && process.state == MISSING);
        metrics::gauge!("alluvium_cluster_missing_processes", "tier" => tier.name()).set(missing.count() as f64);
    }
    let without_primary = health.problems.iter().filter(|problem| problem.kind == ProblemKind::PrimaryMissing);
    metrics::gauge!("alluvium_cluster_missing_primaries").set(without_primary.count() as f64);
    let without_key = health.problems.iter().filter(|problem| problem.kind == ProblemKind::KeyMissing);
    metrics::gauge!("alluvium_cluster_missing_keys").set(without_key.count() as f64);
}

/// Returns all processes and problems. A process that has run once is monitored until it is forgotten.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/health", params(("cluster" = String, Path)),
    responses((status = 200, body = Health), Failures))]
pub(super) async fn get_health(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    // Requests share the monitor's inspections, so that open consoles add no load to a cluster in trouble.
    let recent = console.health.lock().clone().filter(|(at, _)| at.elapsed() < 5 * MONITOR_EVERY);
    let health = match recent {
        Some((_, health)) => health,
        None => console.inspect().await,
    };
    let state = match health.problems.first().map(|problem| problem.severity) {
        None => "OK",
        Some(Severity::Error) => "ERROR",
        Some(_) => "WARNING",
    };
    let problems = health.problems.into_iter().map(|problem| Problem {
        severity: problem.severity,
        advice: problem.kind.advice().to_owned(),
        kind: problem.kind.name().to_owned(),
        message: problem.message,
    });
    let processes = health.processes.into_iter().map(|process| ProcessHealth {
        tier: process.tier.name().to_owned(),
        id: process.id,
        address: process.address,
        state: process.state,
        detail: process.detail,
    });
    Ok(json(&Health { state: state.to_owned(), problems: problems.collect(), processes: processes.collect() }))
}

/// Stops monitoring a process that was removed on purpose. Log nodes are removed through `log/nodes` instead.
#[utoipa::path(delete, path = "/v1/clusters/{cluster}/health/{tier}/{process}",
    params(("cluster" = String, Path), ("tier" = String, Path), ("process" = String, Path)),
    responses((status = 200), Failures))]
pub(super) async fn forget_process(
    State(console): Shared,
    Path((cluster, tier, id)): Path<(String, String, String)>,
    headers: HeaderMap,
) -> Answer {
    console.check(&headers, Scope::Operate, &cluster)?;
    let tier = Tier::ALL.into_iter().find(|known| known.name() == tier && *known != Tier::Log);
    let tier = tier.ok_or_else(|| invalid("the tier must be compute, cache, pages or compactor"))?;
    let processes = console.inspect().await.processes;
    if processes.iter().any(|process| (process.tier, &process.id) == (tier, &id) && process.state != MISSING) {
        return Err(ErrorBody::new(StatusCode::BAD_REQUEST, "FAILED_PRECONDITION", format!("{id} is running")));
    }
    console.monitor.forget(tier, &id).await?;
    *console.health.lock() = None;
    Ok(json(&serde_json::Map::new()))
}
