//! SQL over HTTP, for the console's editor.
//!
//! A request is an ordinary session: it connects to the primary's Postgres port and logs in with the role's own password. An API
//! token grants no access to rows.

use std::net::{Ipv4Addr, SocketAddr};

use alluvium_cluster::{InstanceType, NodeState, NodeStatus};
use axum::Extension;
use axum::body::Bytes;
use axum::extract::{ConnectInfo, Path, State};
use axum::http::{HeaderMap, StatusCode};
use serde::{Deserialize, Serialize};
use tokio::sync::SemaphorePermit;
use utoipa::ToSchema;

use super::node::unavailable;
use super::sql_client::{SqlAnswer, SqlRequest, SqlTarget};
use super::{Answer, Console, Shared, invalid, sql_client};
use crate::admin::{Access, ErrorBody, Failures, Scope, json};

/// Client addresses of the cluster that do not belong to a branch.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct Endpoints {
    /// The connection string for read-only clients of `main`, if its address is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub read_connection_string: Option<String>,
}

/// The address of the API's caller, unless it is this process.
pub(super) type Peer = Option<Extension<ConnectInfo<SocketAddr>>>;

impl Console {
    /// Acquires a permit for an SQL request, and finds the compute that will run the request.
    pub(super) async fn admit(&self, branch: &str, peer: Peer) -> Result<(SemaphorePermit<'_>, SqlTarget), ErrorBody> {
        let busy = |_| {
            ErrorBody::new(StatusCode::TOO_MANY_REQUESTS, "RESOURCE_EXHAUSTED", "too many SQL requests are running")
        };
        let permit = self.sql_requests.try_acquire().map_err(busy)?;
        let client = peer.map_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), |Extension(ConnectInfo(peer))| peer);
        // Each caller has passed the check of the access, which for this kind admits only the owner.
        let is_local = self.access == Access::Owner && client.ip().is_loopback();
        Ok((permit, self.sql_target(branch, client, is_local).await?))
    }

    pub(super) async fn sql_target(
        &self,
        branch: &str,
        client: SocketAddr,
        is_local: bool,
    ) -> Result<SqlTarget, ErrorBody> {
        let (mut instances, unassigned) = self.computes.instances().await?;
        instances.retain(|found| found.instance.instance_type == InstanceType::Primary);
        let of = |branch: &str| instances.iter().find(|found| found.branch_name == branch);
        let (port_branch, nodes) = match of(branch).or_else(|| of("main")) {
            Some(found) => (found.branch_name.clone(), &found.nodes),
            None => ("main".to_owned(), &unassigned),
        };
        let writes = |node: &&NodeStatus| {
            node.is_present && matches!(node.node.state, NodeState::Primary | NodeState::Suspended)
        };
        let primary =
            nodes.iter().find(writes).ok_or_else(|| unavailable(format!("branch {port_branch} has no primary now")))?;
        Ok(SqlTarget {
            address: primary.node.address.clone(),
            certificate: primary.node.certificate.clone(),
            port_branch,
            branch: branch.to_owned(),
            client,
            is_local,
        })
    }
}

/// Runs SQL on the primary of a branch, in a new session, for at most five minutes. It requires an `operate` token and the
/// role's password. Closing the connection cancels it.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/sql",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = SqlRequest, responses((status = 200, body = SqlAnswer), Failures))]
pub(super) async fn run_sql(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    peer: Peer,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let request: SqlRequest =
        serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request body: {error}")))?;
    if request.user.is_empty() {
        return Err(invalid("user is empty"));
    }
    let (_permit, target) = console.admit(&branch, peer).await?;
    Ok(json(&sql_client::run(&*console.backend, &target, &request).await))
}

/// Returns the address for read-only clients. Each branch has its own connection string for writes.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/endpoints", params(("cluster" = String, Path)),
    responses((status = 200, body = Endpoints), Failures))]
pub(super) async fn get_endpoints(State(console): Shared, Path(cluster): Path<String>, headers: HeaderMap) -> Answer {
    console.check(&headers, Scope::Read, &cluster)?;
    let read_connection_string =
        console.read_address.as_ref().map(|address| format!("postgresql://postgres@{address}/postgres"));
    Ok(json(&Endpoints { read_connection_string }))
}
