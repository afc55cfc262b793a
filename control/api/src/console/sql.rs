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
use serde_json::Value;
use utoipa::ToSchema;

use super::node::unavailable;
use super::{Answer, Console, Shared, invalid, sql_client};
use crate::admin::{Access, ErrorBody, Failures, Scope, json};

/// SQL, and the role that runs it.
#[derive(Clone, Default, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct SqlRequest {
    /// The role.
    pub user: String,
    /// The role's password. It is optional only in `alluvium dev` without tokens.
    pub password: Option<String>,
    /// The database; postgres by default.
    pub database: Option<String>,
    /// One or more statements. A transaction that they leave open is rolled back.
    pub sql: String,
    /// Return the plan of one statement instead of its rows.
    pub explain: Option<Explain>,
}

/// `PLAN` only plans a statement. `ANALYZE` runs it, in a transaction that is rolled back.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
#[allow(missing_docs)]
pub enum Explain {
    Plan,
    Analyze,
}

/// The result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlResult {
    /// The column names.
    pub columns: Vec<String>,
    /// The first rows, as text: at most 1,000 per statement, and 4 MiB in total.
    pub rows: Vec<Vec<Option<String>>>,
    /// The number of rows that it returned or changed.
    pub row_count: u64,
}

/// An error from the database.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlFailure {
    /// The SQLSTATE.
    pub sqlstate: String,
    /// The message.
    pub message: String,
    /// The detail and hint.
    pub details: Vec<String>,
    /// The character of `sql` that it refers to, counted from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub position: Option<u32>,
}

/// The result of a SQL request. Database errors, including a failed login, are reported here and not as HTTP errors.
#[derive(Clone, Debug, Default, PartialEq, Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub struct SqlAnswer {
    /// A result for each statement that completed, up to 100.
    pub results: Vec<SqlResult>,
    /// The plan, as `EXPLAIN (FORMAT JSON)` gives it.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub plan: Option<Value>,
    /// Notices and warnings, up to 100.
    pub notices: Vec<String>,
    /// The error that ended the request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<SqlFailure>,
    /// The execution time, excluding the login.
    pub duration_ms: f64,
}

/// The compute that runs a request, and the client that it runs for.
pub struct SqlTarget {
    /// Its Postgres port: host:port.
    pub address: String,
    /// The branch that this port belongs to.
    pub port_branch: String,
    /// The branch that is asked for. If it is another one, the primary of `main` hosts it.
    pub branch: String,
    /// The address of the API's caller.
    pub client: SocketAddr,
    /// The caller is on this machine and has shown no token, so it has the rights of any other client on loopback.
    pub is_local: bool,
}

/// Client addresses of the cluster that do not belong to a branch.
#[derive(Serialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct Endpoints {
    /// The connection string for read-only clients of `main`, if its address is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    read_connection_string: Option<String>,
}

impl Console {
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
    peer: Option<Extension<ConnectInfo<SocketAddr>>>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let request: SqlRequest =
        serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request body: {error}")))?;
    if request.user.is_empty() {
        return Err(invalid("user is empty"));
    }
    let busy =
        |_| ErrorBody::new(StatusCode::TOO_MANY_REQUESTS, "RESOURCE_EXHAUSTED", "too many SQL requests are running");
    let _permit = console.sql_requests.try_acquire().map_err(busy)?;
    let client = peer.map_or(SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), |Extension(ConnectInfo(peer))| peer);
    let is_local = matches!(console.access, Access::Open) && client.ip().is_loopback();
    let target = console.sql_target(&branch, client, is_local).await?;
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
