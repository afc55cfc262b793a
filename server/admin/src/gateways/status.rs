//! The admin port of a gateway: its health checks and its metrics.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use alluvium_control::metrics::{Metrics, keep_up};
use alluvium_gateway::shell::Gateway;
use axum::Router;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::routing::get;
use metrics::gauge;
use tokio::net::TcpListener;

use crate::Port;

const PUBLISH_EVERY: Duration = Duration::from_millis(250);

/// Serves `/healthz`, `/readyz` and `/metrics` until the process ends. A gateway without computes is healthy, because a restart
/// would end the sessions that it holds for them.
pub fn serve_status(gateway: Arc<Gateway>, listener: TcpListener, metrics: Metrics) {
    tokio::spawn(keep_up(metrics.clone()));
    tokio::spawn(publish(gateway.clone()));
    let render = move || async move { ([(header::CONTENT_TYPE, "text/plain; version=0.0.4")], metrics.render()) };
    let router = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(readiness))
        .route("/metrics", get(render))
        .fallback(async || (StatusCode::NOT_FOUND, "not found; the paths are /healthz, /readyz and /metrics\n"));
    Port::Plain(listener).serve(router.with_state(gateway));
}

async fn readiness(State(gateway): State<Arc<Gateway>>) -> (StatusCode, &'static str) {
    if gateway.is_stopping() {
        (StatusCode::SERVICE_UNAVAILABLE, "shutting down\n")
    } else if gateway.routes.reports().is_empty() {
        (StatusCode::SERVICE_UNAVAILABLE, "no compute answers\n")
    } else {
        (StatusCode::OK, "ready\n")
    }
}

async fn publish(gateway: Arc<Gateway>) {
    // A reason that no session has any more must go back to zero.
    let mut reasons = BTreeSet::new();
    loop {
        let census = gateway.sessions.census();
        for (state, count) in [("attached", census.attached), ("parked", census.parked), ("waiting", census.waiting)] {
            gauge!("alluvium_gateway_sessions", "state" => state).set(count as f64);
        }
        reasons.extend(census.pinned.keys().cloned());
        for reason in &reasons {
            let count = census.pinned.get(reason).copied().unwrap_or(0);
            gauge!("alluvium_gateway_pinned_sessions", "reason" => reason.clone()).set(count as f64);
        }
        gauge!("alluvium_gateway_state_bytes").set(census.state_bytes as f64);
        gauge!("alluvium_gateway_computes").set(gateway.routes.reports().len() as f64);
        tokio::time::sleep(PUBLISH_EVERY).await;
    }
}
