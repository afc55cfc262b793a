//! `/readyz`: whether a rolling restart may go on to the next process of a tier.
//!
//! It is stricter than `/healthz`. A log node that is still catching up is healthy, but stopping another one would pause commits.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use cluster::{Computes, InstanceType, Node, NodeState};
use logstore::LogStore;
use logstore::grpc::Operator;
use logstore::stream::Credentials;
use pageserver::cluster::agent::MAIN_NAME;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use crate::admin::status::Served;

/// Limit of one check, including a follower's wait for the leader's commit index.
const CHECK_TIMEOUT: Duration = Duration::from_millis(1500);
/// Interval at which a follower's commit index is read meanwhile.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A standby that is further behind would take long to take over.
const MAX_LAG_BYTES: u64 = 64 << 20;

/// The route of a compute: ready when it serves its role, or is idle while the main branch's primary has all its nodes.
pub fn of_compute(node: watch::Receiver<Node>, served: watch::Receiver<Served>, computes: Arc<Computes>) -> Router {
    let check = move || {
        let state = node.borrow().state;
        let lag_bytes = served.borrow().compute.as_ref().map_or(0, |compute| compute.lag_bytes());
        answer(check_compute(state, lag_bytes, computes))
    };
    Router::new().route("/readyz", get(check))
}

/// The route of a log node: ready when it votes and holds everything that the leader had committed when the check began.
pub fn of_log_node(store: Arc<LogStore>, credentials: Credentials) -> Router {
    Router::new().route("/readyz", get(move || answer(check_log_node(store, credentials))))
}

async fn answer(check: impl Future<Output = Result<(), &'static str>>) -> (StatusCode, String) {
    match timeout(CHECK_TIMEOUT, check).await.unwrap_or(Err("waiting for the log service")) {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn check_compute(state: NodeState, lag_bytes: u64, computes: Arc<Computes>) -> Result<(), &'static str> {
    match state {
        NodeState::Starting => Err("starting"),
        NodeState::Draining => Err("draining"),
        NodeState::Standby | NodeState::Replica if lag_bytes > MAX_LAG_BYTES => Err("catching up with the log"),
        NodeState::Primary | NodeState::Standby | NodeState::Replica | NodeState::Suspended => Ok(()),
        // Another compute has taken the role that this one had before its restart, and may not be ready yet.
        NodeState::Idle => {
            let (instances, _) = computes.instances().await.map_err(|_| "the log service does not answer")?;
            let lacks_nodes = instances.iter().any(|found| {
                found.branch_name == MAIN_NAME
                    && found.instance.instance_type == InstanceType::Primary
                    && found.ready() < found.instance.wanted_nodes()
            });
            if lacks_nodes { Err("waiting for the primary and its standby") } else { Ok(()) }
        }
    }
}

async fn check_log_node(store: Arc<LogStore>, credentials: Credentials) -> Result<(), &'static str> {
    let mut view = store.view().await.map_err(|_| "stopped")?;
    if view.disk_is_full {
        return Err("the disk is full");
    }
    let leader = view.members.nodes().values().find(|member| Some(member.raft_id) == view.leader);
    let leader = leader.ok_or("no leader is known")?.address.clone();
    // A follower's own commit index never exceeds its log, so only the leader knows how much is missing.
    let operator = Operator::new(credentials.cluster, credentials.token, vec![leader]);
    let target = operator.status().await.map_err(|_| "the leader does not answer")?.committed_index;
    while view.committed_index < target {
        sleep(POLL_INTERVAL).await;
        view = store.view().await.map_err(|_| "stopped")?;
    }
    if view.voters.contains(&view.raft_id) { Ok(()) } else { Err("not a voter yet") }
}
