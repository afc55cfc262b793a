//! Sessions and locks over HTTP, with cancel and terminate.

use std::collections::BTreeMap;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{Answer, Console, Question, Shared, invalid, not_found};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// A client's session.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Session {
    /// The compute that serves it.
    pub node: String,
    /// The PID on that compute.
    pub pid: u32,
    /// The role.
    pub user: String,
    /// The database.
    pub database: String,
    /// The value of `application_name`.
    pub application: String,
    /// Address and port of the client.
    pub client: String,
    /// The state, as in `pg_stat_activity`.
    pub state: String,
    /// The wait event of an active session: `CPU`, `Lock`, `PageRead`, `Log`, `Backpressure`, `Client`, `Sleep`, `Budget` or `ReadPool`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<String>,
    /// The PIDs of the sessions that block this one.
    pub blocked_by: Vec<u32>,
    /// The beginning of the current or last statement, without literals.
    pub statement: String,
    /// The connection time, in RFC 3339 format.
    pub start_time: String,
    /// Time since that statement began.
    pub statement_seconds: f64,
    /// Age of its transaction, if it has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub transaction_seconds: Option<f64>,
    /// The progress of its statement, if that rewrites a table, builds an index or checks a constraint.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub schema_change: Option<SchemaChangeProgress>,
}

/// The progress of a schema change, as in `alluvium_schema_changes`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct SchemaChangeProgress {
    /// `rewrite`, `index build` or `check`.
    pub method: String,
    /// The present phase.
    pub phase: String,
    /// The rows that the phase has processed, if it counts them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows_done: Option<u64>,
    /// The estimated number of rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rows_total: Option<u64>,
    /// The estimated time until the phase ends.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub phase_seconds_left: Option<f64>,
}

/// A lock that a session holds or waits for.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Lock {
    /// The compute.
    pub node: String,
    /// The PID of the session.
    pub pid: u32,
    /// `relation`, `tuple`, `object` or `advisory`.
    pub kind: String,
    /// Name of the relation, or the key of an advisory lock.
    pub object: String,
    /// The lock mode, as in `pg_locks`.
    pub mode: String,
    /// False while the session waits.
    pub granted: bool,
}

/// The numbers of sessions at one gateway, for all branches together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct GatewaySessions {
    /// The gateway's host and port.
    pub gateway: String,
    /// The sessions that have a connection to a compute, and are not pinned.
    pub attached: usize,
    /// The idle sessions that have none.
    pub parked: usize,
    /// The sessions that wait for a compute.
    pub waiting: usize,
    /// The sessions that cannot move to another compute, by reason.
    pub pinned: BTreeMap<String, usize>,
}

/// The sessions and locks of all computes of a branch.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Sessions {
    /// The sessions.
    pub sessions: Vec<Session>,
    /// Up to 1,000 locks of each compute, awaited ones first.
    pub locks: Vec<Lock>,
    /// The gateways of the cluster. Their numbers are a few seconds old.
    pub gateways: Vec<GatewaySessions>,
    /// Computes that did not answer.
    pub unreachable: Vec<String>,
}

/// The session to cancel or terminate.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Signal {
    /// The PID.
    pub pid: u32,
    /// The compute, required if several have a session with that PID.
    pub node: Option<String>,
    /// The session's connection time, which guards against the reuse of PIDs after a restart.
    pub start_time: Option<String>,
}

impl Signal {
    /// Returns whether the signal targets this session.
    pub fn means(&self, session: &Session) -> bool {
        self.pid == session.pid
            && self.node.as_ref().is_none_or(|node| *node == session.node)
            && self.start_time.as_ref().is_none_or(|time| *time == session.start_time)
    }
}

impl Console {
    async fn signal(&self, path: &(String, String), headers: &HeaderMap, body: &[u8], terminate: bool) -> Answer {
        let branch = self.branch(headers, Scope::Operate, path).await?;
        let wanted: Signal =
            serde_json::from_slice(body).map_err(|error| invalid(format!("invalid request body: {error}")))?;
        let mut found = self.find_sessions(&branch, &wanted).await?;
        if found.is_empty() {
            self.gather_parked_sessions(&branch).await?;
            found = self.find_sessions(&branch, &wanted).await?;
        }
        let gone = || {
            let advice = "A suspended instance lists no sessions, but pg_terminate_backend wakes it";
            not_found(format!("branch {branch} has no such session {}. {advice}", wanted.pid))
        };
        let (process, session) = match found.as_slice() {
            [] => return Err(gone()),
            [one] => one,
            _ => return Err(invalid(format!("several computes have a session {}: name the node", wanted.pid))),
        };
        let signal =
            Signal { pid: session.pid, node: Some(session.node.clone()), start_time: Some(session.start_time.clone()) };
        let question = Question::Signal { branch: branch.clone(), session: signal, terminate };
        if self.ask::<bool>(process, &question).await? { Ok(json(session)) } else { Err(gone()) }
    }

    /// Returns the sessions that a signal means, each with its compute process.
    async fn find_sessions(
        &self,
        branch: &str,
        wanted: &Signal,
    ) -> Result<Vec<(alluvium_cluster::NodeStatus, Session)>, ErrorBody> {
        let mut found = Vec::new();
        for (process, sessions) in self.sessions(branch).await? {
            let meant = sessions.into_iter().flat_map(|found| found.sessions).filter(|session| wanted.means(session));
            found.extend(meant.map(|session| (process.clone(), session)));
        }
        Ok(found)
    }

    /// Starts the compute of a hosted branch, and waits until the gateways have supplied its parked sessions. The search for the
    /// target of a signal does both, and no session has the process number zero.
    async fn gather_parked_sessions(&self, branch: &str) -> Result<(), ErrorBody> {
        let session = Signal { pid: 0, node: None, start_time: None };
        let question = Question::Signal { branch: branch.to_owned(), session, terminate: false };
        let processes = self.processes().await?;
        let asked: Vec<_> = processes.iter().map(|process| self.ask::<bool>(process, &question)).collect();
        // A process that does not answer lists no sessions either.
        join_all(asked).await;
        Ok(())
    }

    /// The answer of each compute process; `None` if it gave none.
    async fn sessions(&self, branch: &str) -> Result<Vec<(alluvium_cluster::NodeStatus, Option<Sessions>)>, ErrorBody> {
        let processes = self.processes().await?;
        let question = Question::Sessions { branch: branch.to_owned() };
        let asked: Vec<_> = processes.iter().map(|process| self.ask::<Sessions>(process, &question)).collect();
        let answers = join_all(asked).await;
        Ok(processes.into_iter().zip(answers.into_iter().map(Result::ok)).collect())
    }
}

/// Lists the sessions and locks of all computes of a branch. Statements are shown without their literals.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/sessions",
    params(("cluster" = String, Path), ("branch" = String, Path)), responses((status = 200, body = Sessions), Failures))]
pub(super) async fn list_sessions(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let mut all = Sessions::default();
    for (process, answer) in console.sessions(&branch).await? {
        match answer {
            Some(found) => {
                all.sessions.extend(found.sessions);
                all.locks.extend(found.locks);
                all.gateways.extend(found.gateways);
            }
            None => all.unreachable.push(process.name),
        }
    }
    all.gateways.sort_by(|one, other| one.gateway.cmp(&other.gateway));
    all.gateways.dedup_by(|one, other| one.gateway == other.gateway);
    Ok(json(&all))
}

/// Cancels the running statement of a session, as `pg_cancel_backend` does.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/sessions:cancel",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Signal, responses((status = 200, body = Session), Failures))]
pub(super) async fn cancel_statement(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    console.signal(&path, &headers, &body, false).await
}

/// Ends a session and rolls its transaction back, as `pg_terminate_backend` does.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/sessions:terminate",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = Signal, responses((status = 200, body = Session), Failures))]
pub(super) async fn terminate_session(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    console.signal(&path, &headers, &body, true).await
}
