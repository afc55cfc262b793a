//! Events over HTTP.

use alluvium_cluster::health::events::{MAX_EVENTS, Severity};
use axum::extract::{Path, RawQuery, State};
use axum::http::HeaderMap;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::parameters::Parameters;
use super::{Answer, Shared, time_text};
use crate::admin::{Failures, Scope, json};

/// An entry of the cluster's event log.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Event {
    /// The time, in RFC 3339 format.
    pub time: String,
    /// `INFO`, `WARNING` or `ERROR`.
    #[schema(value_type = String)]
    pub severity: Severity,
    /// The kind of event, such as `primary.failover`.
    pub kind: String,
    /// The branch, instance or node that it concerns.
    pub subject: String,
    /// A description.
    pub message: String,
    /// The cause: the address and token of a caller of this API, or a process, with the policy that it followed in parentheses.
    pub actor: String,
}

/// Events, the newest first.
#[derive(Serialize, Deserialize, ToSchema)]
pub struct Events {
    pub events: Vec<Event>,
}

/// Lists the last 500 events: failovers, operations, problems and their resolution, branches and backups. Events persist across
/// restarts.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/events", params(("cluster" = String, Path),
        ("pageSize" = Option<u32>, Query, description = "The maximum number of events")),
    responses((status = 200, body = Events), Failures))]
pub(super) async fn list_events(
    State(console): Shared,
    Path(cluster): Path<String>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let most = MAX_EVENTS as i64;
    let count = Parameters::parse(query.as_deref(), &["pageSize"])?.number("pageSize", 1..=most, most)?;
    let events = console.monitor.events().await?.into_iter().take(count as usize).map(|event| Event {
        time: time_text(event.time_us),
        severity: event.severity,
        kind: event.kind,
        subject: event.subject,
        message: event.message,
        actor: event.actor.to_string(),
    });
    Ok(json(&Events { events: events.collect() }))
}
