//! `/readyz`: whether a rolling restart may go on to the next process of a tier.
//!
//! It is stricter than `/healthz`. A log node that is still catching up is healthy, but stopping another one would pause commits.

use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::{Computes, Node};
use alluvium_logstore::LogStore;
use alluvium_logstore::grpc::Operator;
use alluvium_logstore::stream::Credentials;
use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::status::Served;

/// Limit of one check, including a follower's wait for the leader's commit index.
const CHECK_TIMEOUT: Duration = Duration::from_millis(1500);

/// The route of a compute: ready when it serves its role, or is idle while the main branch's primary has all its nodes.
pub fn of_compute(node: watch::Receiver<Node>, served: watch::Receiver<Served>, computes: Arc<Computes>) -> Router {
    let check = move || {
        let state = node.borrow().state;
        let lag_bytes = served.borrow().compute.as_ref().map_or(0, |compute| compute.lag_bytes());
        answer(async move { alluvium_failover::health::check_ready(state, lag_bytes, &computes).await })
    };
    Router::new().route("/readyz", get(check))
}

/// The route of a log node: ready when it votes and holds everything that the leader had committed when the check began.
pub fn of_log_node(store: Arc<LogStore>, credentials: Credentials) -> Router {
    let ask =
        move |leader| async move { Operator::new(credentials.cluster, credentials.token, vec![leader]).status().await };
    Router::new().route(
        "/readyz",
        get(move || answer(async move { alluvium_cluster::log_service::check_ready(&*store, ask).await })),
    )
}

async fn answer(check: impl Future<Output = Result<(), &'static str>>) -> (StatusCode, String) {
    match timeout(CHECK_TIMEOUT, check).await.unwrap_or(Err("waiting for the log service")) {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}
