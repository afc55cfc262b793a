//! The HTTP surface.

use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;

use crate::admin::{Access, ErrorBody, Scope, decoded};
use crate::metrics::Metrics;
use crate::status::{Assignment, ClusterStatus, Role, StatusSource};

/// The branch that a role route selects when its query names neither a branch nor an instance.
const DEFAULT_BRANCH: &str = "main";

#[derive(Clone)]
struct Shared {
    source: Arc<dyn StatusSource>,
    metrics: Metrics,
    access: Access,
}

/// All routes. `/v1/status` shows only the version and the health to a request that lacks the scope `read`.
pub fn router(source: Arc<dyn StatusSource>, metrics_handle: Metrics, access: Access) -> Router {
    Router::new()
        .route("/healthz", get(healthz))
        .route("/primary", get(|state, uri| role(state, uri, &[Role::Primary, Role::Suspended])))
        .route("/replica", get(|state, uri| role(state, uri, &[Role::Replica])))
        .route("/read-only", get(|state, uri| role(state, uri, &[Role::Primary, Role::Replica, Role::Suspended])))
        .route("/metrics", get(metrics))
        .route("/v1/status", get(status))
        .fallback(unknown)
        .with_state(Shared { source, metrics: metrics_handle, access })
        .merge(crate::console::assets())
}

/// Whether reads and writes are served.
async fn healthz(State(shared): State<Shared>) -> (StatusCode, String) {
    let status = shared.source.status().await;
    if status.healthy {
        let lsn = status.compute.map_or_else(String::new, |compute| format!(" {}", compute.durable_lsn));
        (StatusCode::OK, format!("ok{lsn}\n"))
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, status.reasons.join("\n") + "\n")
    }
}

/// The query of a role route: the computes that belong behind one address of a load balancer.
struct Selector {
    branch: Option<String>,
    instance: Option<String>,
    max_lag_bytes: u64,
}

/// The part of a query that the caller must correct.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum InvalidSelector {
    /// The value of `lag` is no size.
    #[error("{0}: expected a number of bytes, or a size such as 16MB")]
    Lag(String),
    /// The parameter is unknown or has no value.
    #[error("invalid parameter {0}: use branch=NAME, instance=NAME or lag=SIZE")]
    Parameter(String),
}

impl Selector {
    /// Parses a query string. An unknown parameter is an error, because ignoring a misspelled one would select the
    /// computes of another branch.
    fn parse(query: &str) -> Result<Selector, InvalidSelector> {
        let mut selector = Selector { branch: None, instance: None, max_lag_bytes: u64::MAX };
        for part in query.split('&').filter(|part| !part.is_empty()) {
            match part
                .split_once('=')
                .and_then(|(name, value)| Some((name, decoded(value)?)))
                .filter(|(_, value)| !value.is_empty())
            {
                Some(("branch", name)) => selector.branch = Some(name),
                Some(("instance", name)) => selector.instance = Some(name),
                Some(("lag", size)) => {
                    selector.max_lag_bytes = bytes(&size).ok_or_else(|| InvalidSelector::Lag(part.to_owned()))?;
                }
                _ => return Err(InvalidSelector::Parameter(part.to_owned())),
            }
        }
        if selector.instance.is_none() {
            selector.branch.get_or_insert_with(|| DEFAULT_BRANCH.to_owned());
        }
        Ok(selector)
    }

    fn selects(&self, assignment: &Assignment) -> bool {
        self.branch.as_deref().is_none_or(|name| name == assignment.branch)
            && self.instance.as_deref().is_none_or(|name| name == assignment.instance)
    }
}

/// Handles a load balancer's role check, on the same paths as Patroni. Returns 200 if the query selects the compute and
/// the compute has an accepted role. Returns 404 if the compute is about to leave, and 503 otherwise.
async fn role(State(shared): State<Shared>, uri: Uri, accepted: &'static [Role]) -> (StatusCode, String) {
    let selector = match Selector::parse(uri.query().unwrap_or_default()) {
        Ok(selector) => selector,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")),
    };
    let (role, assignment) = shared.source.role();
    let lag_bytes = shared.source.lag_bytes();
    if role != Role::None && !selector.selects(&assignment) {
        return (StatusCode::SERVICE_UNAVAILABLE, "serving another branch or instance\n".to_owned());
    }
    let serves = accepted.contains(&role) && lag_bytes <= selector.max_lag_bytes;
    let code = match role {
        // A load balancer should let sessions go on then, and send no new ones.
        Role::Draining => StatusCode::NOT_FOUND,
        // A short pause of the log must not end sessions. A primary in doubt begins no statement.
        Role::InDoubt { is_overdue: false } if accepted.contains(&Role::Primary) => StatusCode::OK,
        _ if serves => StatusCode::OK,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    let text = match role {
        Role::Primary => "primary\n".to_owned(),
        Role::InDoubt { .. } => "primary, waiting for the log\n".to_owned(),
        Role::Replica => format!("replica, {lag_bytes} bytes behind\n"),
        Role::Draining => "draining\n".to_owned(),
        Role::Suspended => "suspended until the next connection\n".to_owned(),
        Role::None => "not serving\n".to_owned(),
    };
    (code, text)
}

/// A size as Patroni takes it: bytes, or a number with kB, MB or GB.
fn bytes(text: &str) -> Option<u64> {
    let digits = text.find(|character: char| !character.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let shift = match unit.to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "kb" => 10,
        "mb" => 20,
        "gb" => 30,
        _ => return None,
    };
    number.parse::<u64>().ok()?.checked_mul(1 << shift)
}

/// Returns the status of every tier.
async fn status(State(shared): State<Shared>, headers: HeaderMap) -> Response {
    let mut status = shared.source.status().await;
    if shared.access.check(&headers, Scope::Read).is_err() {
        status = ClusterStatus { version: status.version, healthy: status.healthy, ..ClusterStatus::default() };
    }
    let status = serde_json::to_vec(&status).expect("text, numbers and truth values are JSON");
    ([(header::CONTENT_TYPE, "application/json")], status).into_response()
}

/// Every metric, in Prometheus' text format.
async fn metrics(State(shared): State<Shared>, headers: HeaderMap) -> Response {
    if shared.metrics.is_private
        && let Err(refusal) = shared.access.check(&headers, Scope::Read)
    {
        return refusal.into_response();
    }
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], shared.metrics.render()).into_response()
}

async fn unknown(uri: Uri) -> Response {
    if uri.path().starts_with("/v1/") {
        let message = format!("{} does not exist; see /v1/reference", uri.path());
        return ErrorBody::new(StatusCode::NOT_FOUND, "NOT_FOUND", message).into_response();
    }
    let told = "not found; the paths are /, /healthz, /primary, /replica, /read-only, /metrics and /v1/status\n";
    (StatusCode::NOT_FOUND, told).into_response()
}

#[cfg(test)]
#[path = "api_tests.rs"]
mod tests;
