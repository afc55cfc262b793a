//! Requests to the compute processes of a cluster.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use alluvium_cluster::{NodeState, NodeStatus};
use async_trait::async_trait;
use axum::http::StatusCode;
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::advisor::AdvisorQuestion;
use super::{Console, Interval, Signal, SqlRequest, TableFilter, sql_client};
use crate::admin::{ErrorBody, RoleLookup};

/// The longest wait for the directory, and for an answer from a process's memory.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The maximum wait for roles and table sizes, which require page reads.
const TABLES_TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of history responses that one round reads from a process.
const MAX_HISTORY_PAGES: usize = 64;

/// A question to a compute process. It may run computes of several branches.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Question {
    /// Answered with [`super::Sessions`], empty if the branch is not served there.
    Sessions { branch: String },
    /// Answered with the [`super::Budget`]s of the computes of the branch there.
    Budgets { branch: String },
    /// Cancels a statement or ends a session. Answered with whether the session was found.
    Signal { branch: String, session: Signal, terminate: bool },
    /// Answered with [`super::Tables`], or null if the branch is not served there.
    Tables {
        branch: String,
        database: String,
        #[serde(default)]
        filter: TableFilter,
    },
    /// Answered with [`super::Roles`], or null if the branch is not served there.
    Roles { branch: String },
    /// Answered with the OIDs of those of the roles that exist, by name, or null if the branch is not served there.
    RoleOids { branch: String, names: Vec<String> },
    /// Asks for the [`super::Plan`]s of one statement, given by its database and text. Without a statement, asks for
    /// the plan changes of all statements.
    Plans { branch: String, statement: Option<(String, String)> },
    /// Answered with the [`super::ScanCounts`] of some tables and indexes, by their OIDs, for each compute of the branch there.
    Scans { branch: String, database: String, relations: Vec<u32> },
    /// Answered with the [`alluvium_cluster::health::damage::Affected`] relations of some ranges of pages, or null if the branch is not served there.
    Affected { branch: String, pages: Vec<(u64, u64)> },
    /// Answered with the [`super::Flow`]s of the primary of one branch, or of all primaries there.
    Flows { branch: Option<String> },
    /// A question of the index advisor. `asked` determines the answer.
    Advisor { branch: String, database: String, asked: AdvisorQuestion },
    /// Answered with the first intervals that end after this time (seconds since 1970); an empty list if there are none.
    History { after: u64 },
}

pub(super) fn unavailable(message: String) -> ErrorBody {
    ErrorBody::new(StatusCode::SERVICE_UNAVAILABLE, "UNAVAILABLE", message)
}

#[async_trait]
impl RoleLookup for Console {
    async fn role_oids(&self, branch: &str, names: &[String]) -> Result<BTreeMap<String, u32>, ErrorBody> {
        self.ask_branch(branch, &Question::RoleOids { branch: branch.to_owned(), names: names.to_vec() }).await
    }
}

impl Console {
    /// One serving node of each compute process, primaries first.
    pub(super) async fn processes(&self) -> Result<Vec<NodeStatus>, ErrorBody> {
        let loaded = timeout(ANSWER_TIMEOUT, self.computes.instances()).await;
        let (instances, unassigned) =
            loaded.map_err(|_| unavailable("the log service does not answer".to_owned()))??;
        let all = instances.into_iter().flat_map(|instance| instance.nodes).chain(unassigned);
        let mut nodes: Vec<NodeStatus> = Vec::new();
        for node in all.filter(|node| node.is_present && node.node.state != NodeState::Idle) {
            let address = &node.node.admin_address;
            if !address.is_empty() && !nodes.iter().any(|known| known.node.admin_address == *address) {
                nodes.push(node);
            }
        }
        nodes.sort_by_key(|node| node.node.state != NodeState::Primary);
        Ok(nodes)
    }

    pub(super) async fn ask<T: DeserializeOwned>(
        &self,
        node: &NodeStatus,
        question: &Question,
    ) -> Result<T, ErrorBody> {
        let patience =
            if matches!(question, Question::Tables { .. } | Question::Roles { .. } | Question::RoleOids { .. }) {
                TABLES_TIMEOUT
            } else {
                ANSWER_TIMEOUT
            };
        let patience = if let Question::Advisor { asked, .. } = question { asked.timeout() } else { patience };
        let answer = timeout(patience, self.backend.ask(&node.node.admin_address, question)).await;
        let answer = answer.map_err(|_| unavailable(format!("compute {} does not answer", node.name)))??;
        serde_json::from_value(answer).map_err(|error| unavailable(format!("compute {}: {error}", node.name)))
    }

    /// The answer of the first compute that serves a branch, which is started if it is not running. Other processes answer null.
    pub(super) async fn ask_branch<T: DeserializeOwned>(
        &self,
        branch: &str,
        question: &Question,
    ) -> Result<T, ErrorBody> {
        if let Some(answer) = self.first_answer(question).await? {
            return Ok(answer);
        }
        // A suspended instance is resumed by a connection, which ends when it is asked for a password.
        let target = self.sql_target(branch, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), false).await?;
        sql_client::run(&*self.backend, &target, &SqlRequest { user: "postgres".to_owned(), ..SqlRequest::default() })
            .await;
        self.first_answer(question).await?.ok_or_else(|| unavailable(format!("no compute serves branch {branch} now")))
    }

    async fn first_answer<T: DeserializeOwned>(&self, question: &Question) -> Result<Option<T>, ErrorBody> {
        let mut failure = None;
        for process in self.processes().await? {
            match self.ask::<Option<T>>(&process, question).await {
                Ok(Some(answer)) => return Ok(Some(answer)),
                Ok(None) => {}
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        failure.map_or(Ok(None), Err)
    }

    /// Copies the intervals that are new. A process that does not answer is asked for the same again in the next round.
    pub(super) async fn copy_history(&self) {
        // A round that is under way, perhaps waiting for a process, does the same work.
        let Ok(mut copied_until) = self.copied_until.try_lock() else { return };
        let Ok(nodes) = self.processes().await else { return };
        let copies = nodes.iter().map(|node| {
            let mut after = copied_until.get(&node.node.admin_address).copied().unwrap_or(0);
            async move {
                for _ in 0..MAX_HISTORY_PAGES {
                    let question = Question::History { after };
                    let intervals: Vec<Interval> = self.ask(node, &question).await.unwrap_or_default();
                    let Some(last) = intervals.last() else { break };
                    after = last.time;
                    self.history.lock().extend(intervals);
                }
                (node.node.admin_address.clone(), after)
            }
        });
        let copies: Vec<_> = copies.collect();
        copied_until.extend(join_all(copies).await);
        let oldest = (self.monitor.now_us() / 1_000_000).saturating_sub(super::HISTORY_SECONDS);
        copied_until.retain(|_, time| *time > oldest);
    }
}
