//! The index advisor over HTTP: the advice for a branch, and its verification on a temporary branch.
//!
//! A workload has values of statements. The computes encrypt it for each other, and this process only passes it on.
//!
//! A temporary branch is deleted by a task of its own, whatever becomes of the request. It also has an expiry time, which that task
//! renews: if the process ends, the next one deletes the branch.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use alluvium_cluster::branches::deleted::Kind;
use alluvium_cluster::health::actor;
use alluvium_cluster::{BranchStatus, Refusal, RefusalKind, Source};
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::terms::BranchKind;
use axum::body::Bytes;
use axum::extract::{Path, RawQuery, State};
use axum::http::{HeaderMap, StatusCode};
use futures::future::join_all;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::{Semaphore, oneshot};
use utoipa::ToSchema;

use super::node::unavailable;
use super::parameters::Parameters;
use super::{Answer, Console, Question, Shared, invalid};
use crate::admin::{ErrorBody, Failures, Scope, json};

/// The name prefix of a temporary branch. The time of the request follows it, in microseconds since 1970.
pub const TRIAL_PREFIX: &str = "alluvium-verify-";
/// The time after which a temporary branch expires. The expiry is postponed at intervals of `RENEW_EVERY`.
pub(super) const LEASE_US: u64 = 60_000_000;
const RENEW_EVERY: Duration = Duration::from_secs(10);
/// The maximum total size of the workloads of all processes. They are sent in one request.
const MAX_WORKLOAD_BYTES: usize = 1 << 20;
/// The maximum number of indexes in one verification.
const MAX_VERIFIED: usize = 64;
/// The maximum number of concurrent analyses. `MAX_VERIFICATIONS` limits concurrent verifications.
const MAX_ANALYSES: usize = 2;
const MAX_VERIFICATIONS: usize = 1;

/// A [`Question`] of the index advisor. Each is answered with null by a process that does not serve the branch.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum AdvisorQuestion {
    /// Asks for the encrypted workload of the branch's computes in the process. `max_bytes` limits its size before
    /// encoding.
    Workload { max_bytes: usize },
    /// Asks for the [`IndexAdvice`] for these encrypted workloads.
    Advise { workloads: Vec<String> },
    /// Answered with an [`IndexVerification`]. The branch must be a temporary one: the indexes stay in it.
    Verify { workloads: Vec<String>, ids: Vec<String> },
}

impl AdvisorQuestion {
    /// Returns the maximum time to wait for the answer to this question.
    pub(super) fn timeout(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Workload { .. } => 10,
            Self::Advise { .. } => 105,
            Self::Verify { .. } => 4 * 3600,
        })
    }
}

/// The indexes to create and to drop, by the workload that the computes of a branch have recorded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IndexAdvice {
    /// All databases of the branch.
    pub databases: Vec<String>,
    /// The indexes that are worth creating, by descending gain.
    pub missing: Vec<MissingIndex>,
    /// The indexes that are redundant or unused, the largest first. None is called unused while a compute does not answer.
    pub unneeded: Vec<UnneededIndex>,
    /// The number of statements that were planned.
    pub statement_count: u64,
    /// The number of those that could not be planned, because their objects or privileges are gone.
    pub skipped_count: u64,
    /// The time since which all computes have counted scans, in RFC 3339 format.
    pub counted_since: String,
    /// Compute processes that did not answer.
    pub unreachable: Vec<String>,
    /// The number of processes whose workload could not be decrypted. That needs a cluster token.
    pub unreadable_count: u64,
}

/// An index that is worth creating. Its times are estimates for the whole recorded workload.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct MissingIndex {
    /// The ID by which it is verified.
    pub id: String,
    /// The CREATE INDEX statement.
    pub definition: String,
    /// Whether the definition has `$1` in place of a constant of a statement. The view `alluvium_missing_indexes` has the constant.
    pub is_redacted: bool,
    /// The time that it saves, if all listed indexes are built.
    pub gain_ms: f64,
    /// That as a share of the workload's time, from 0 to 1.
    pub gain_share: f64,
    /// The time that it adds to writes.
    pub write_ms: f64,
    /// The estimated size.
    pub bytes: u64,
    /// The number of statements that it helps.
    pub statement_count: u64,
    /// The ten that gain most.
    pub statements: Vec<HelpedStatement>,
}

/// A statement that an index helps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct HelpedStatement {
    /// Its `queryid` in `pg_stat_statements`.
    pub query_id: String,
    /// Its text without literals.
    pub statement: String,
    /// The number of recorded executions.
    pub calls: u64,
    /// The statement's part of the index's gain.
    pub gain_ms: f64,
}

/// An index that could be dropped.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct UnneededIndex {
    /// The schema.
    pub schema: String,
    /// The table name.
    pub table: String,
    /// The index name.
    pub name: String,
    /// The index that makes it redundant. Without one it is unused.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub covered_by: Option<String>,
    /// The number of scans, summed over the computes of the branch.
    pub scans: u64,
    /// The estimated size.
    pub bytes: u64,
}

/// The indexes to verify.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct VerifyRequest {
    /// The database; postgres by default.
    pub database: Option<String>,
    /// The IDs of 1 to 64 missing indexes, which are built and measured together.
    pub ids: Vec<String>,
}

/// The measured effect of some indexes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct IndexVerification {
    /// The time that the measured statements would have saved in their recorded executions. It may be negative.
    pub gain_ms: f64,
    /// The time of the builds.
    pub build_ms: f64,
    /// The statements whose plans use the indexes: the twenty with the greatest estimated gain.
    pub statements: Vec<VerifiedStatement>,
}

/// A statement of a verification.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct VerifiedStatement {
    /// Its `queryid` in `pg_stat_statements`.
    pub query_id: String,
    /// Its text without literals.
    pub statement: String,
    /// The number of recorded executions.
    pub calls: u64,
    /// One execution without the indexes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<Measurement>,
    /// One execution with them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub after: Option<Measurement>,
    /// The reason why it was not measured.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub skipped: Option<String>,
}

/// One execution of a statement: the mean over its samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Measurement {
    /// Its CPU time in all threads, without planning.
    pub ms: f64,
    /// The pages that it has read. Those of the columnar engine do not count.
    pub pages: f64,
}

/// The permits that limit concurrent requests to the index advisor.
pub(super) struct Permits {
    analyses: Semaphore,
    verifications: Arc<Semaphore>,
}

impl Default for Permits {
    fn default() -> Self {
        Self { analyses: Semaphore::new(MAX_ANALYSES), verifications: Arc::new(Semaphore::new(MAX_VERIFICATIONS)) }
    }
}

fn busy(message: &str) -> ErrorBody {
    ErrorBody::new(StatusCode::TOO_MANY_REQUESTS, "RESOURCE_EXHAUSTED", message)
}

fn question(branch: &str, database: &str, asked: AdvisorQuestion) -> Question {
    Question::Advisor { branch: branch.to_owned(), database: database.to_owned(), asked }
}

impl Console {
    /// The encrypted workloads of a branch, and the processes that did not answer.
    async fn workloads(&self, branch: &str, database: &str) -> Result<(Vec<String>, Vec<String>), ErrorBody> {
        let processes = self.processes().await?;
        let max_bytes = MAX_WORKLOAD_BYTES / processes.len().max(1);
        let asked = question(branch, database, AdvisorQuestion::Workload { max_bytes });
        let answers: Vec<_> = processes.iter().map(|process| self.ask::<Option<String>>(process, &asked)).collect();
        let mut workloads = Vec::new();
        let mut unreachable = Vec::new();
        for (process, answer) in processes.iter().zip(join_all(answers).await) {
            match answer {
                Ok(workload) => workloads.extend(workload),
                Err(_) => unreachable.push(process.name.clone()),
            }
        }
        Ok((workloads, unreachable))
    }

    /// The answer of the first process that serves a branch. A failure is not repeated on the next, since the work is long.
    async fn ask_advisor<T: DeserializeOwned>(&self, branch: &str, asked: &Question) -> Result<T, ErrorBody> {
        for process in self.processes().await? {
            if let Some(answer) = self.ask::<Option<T>>(&process, asked).await? {
                return Ok(answer);
            }
        }
        Err(unavailable(format!("no compute of branch {branch} is running, so it has no recorded workload")))
    }

    /// Creates the temporary branch `trial`, and runs the verification there. Stops if the caller disconnects.
    async fn verify_on(
        &self,
        branch: String,
        trial: &str,
        asked: &Question,
        caller: &mut oneshot::Sender<Result<IndexVerification, ErrorBody>>,
    ) -> Result<IndexVerification, ErrorBody> {
        let expires = self.storage.end_of(Duration::from_micros(LEASE_US)).await?;
        self.storage.create(trial, &Source::Branch(branch, BranchPoint::Now), Some(expires)).await?;
        tokio::select! {
            verified = self.ask_advisor(trial, asked) => verified,
            () = caller.closed() => Err(unavailable("the caller has gone".to_owned())),
            never = self.keep_trial(trial) => match never {},
        }
    }

    /// Keeps a temporary branch from expiring.
    pub(super) async fn keep_trial(&self, trial: &str) -> Infallible {
        loop {
            tokio::time::sleep(RENEW_EVERY).await;
            // A failure is tried again. If the branch expires meanwhile, the work on it fails.
            _ = self.renew_trial(trial).await;
        }
    }

    /// Sets a temporary branch to expire `LEASE_US` from now.
    async fn renew_trial(&self, trial: &str) -> Result<BranchStatus, Refusal> {
        let expires = self.storage.end_of(Duration::from_micros(LEASE_US)).await?;
        self.storage.set_expiry(trial, Some(expires)).await
    }

    /// Sets an expiry time on temporary branches that a process created but abandoned before it had set one. Returns
    /// false if the call must be retried.
    pub(super) async fn expire_trials(&self) -> bool {
        let Ok((branches, _)) = self.storage.load().await else { return false };
        for branch in
            branches.iter().filter(|branch| branch.expires.is_none() && !branch.is_protected && !branch.deleting)
        {
            let asked_us = branch.name.strip_prefix(TRIAL_PREFIX).and_then(|time| time.parse::<u64>().ok());
            let is_trial = asked_us.is_some_and(|asked_us| asked_us.abs_diff(branch.created_us) < LEASE_US);
            if (is_trial || branch.kind == BranchKind::Staging) && self.renew_trial(&branch.name).await.is_err() {
                return false;
            }
        }
        true
    }
}

/// Lists the indexes that are worth creating, and those that are unused or redundant. It plans the recorded statements of all computes
/// of the branch, and runs none.
#[utoipa::path(get, path = "/v1/clusters/{cluster}/branches/{branch}/indexAdvice",
    params(("cluster" = String, Path), ("branch" = String, Path),
        ("database" = Option<String>, Query, description = "The database; by default postgres")),
    responses((status = 200, body = IndexAdvice), Failures))]
pub(super) async fn get_index_advice(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    RawQuery(query): RawQuery,
    headers: HeaderMap,
) -> Answer {
    let branch = console.branch(&headers, Scope::Read, &path).await?;
    let parameters = Parameters::parse(query.as_deref(), &["database"])?;
    let database = parameters.text("database").unwrap_or("postgres");
    let _permit = console.advisor.analyses.try_acquire().map_err(|_| busy("too many workloads are being analyzed"))?;
    let (workloads, unreachable) = console.workloads(&branch, database).await?;
    let asked = question(&branch, database, AdvisorQuestion::Advise { workloads });
    let mut advice: IndexAdvice = console.ask_advisor(&branch, &asked).await?;
    let is_complete = unreachable.is_empty() && advice.unreadable_count == 0;
    advice.unneeded.retain(|index| is_complete || index.covered_by.is_some());
    Ok(json(&IndexAdvice { unreachable, ..advice }))
}

/// Measures the gain of missing indexes. It creates a temporary branch, runs the recorded read statements there as their own roles,
/// builds the indexes, runs the statements again, and deletes the branch. Closing the connection cancels it.
#[utoipa::path(post, path = "/v1/clusters/{cluster}/branches/{branch}/indexAdvice:verify",
    params(("cluster" = String, Path), ("branch" = String, Path)),
    request_body = VerifyRequest, responses((status = 200, body = IndexVerification), Failures))]
pub(super) async fn verify_indexes(
    State(console): Shared,
    Path(path): Path<(String, String)>,
    headers: HeaderMap,
    body: Bytes,
) -> Answer {
    let branch = console.branch(&headers, Scope::Operate, &path).await?;
    let VerifyRequest { database, ids } =
        serde_json::from_slice(&body).map_err(|error| invalid(format!("invalid request body: {error}")))?;
    if !(1..=MAX_VERIFIED).contains(&ids.len()) {
        return Err(invalid(format!("ids must name 1 to {MAX_VERIFIED} indexes")));
    }
    let permit = console.advisor.verifications.clone().try_acquire_owned();
    let permit = permit.map_err(|_| busy("another verification is running"))?;
    let database = database.as_deref().unwrap_or("postgres");
    let trial = format!("{TRIAL_PREFIX}{}", console.storage.now().to_unix_us());
    let (workloads, _) = console.workloads(&branch, database).await?;
    let asked = question(&trial, database, AdvisorQuestion::Verify { workloads, ids });
    let (mut caller, verified) = oneshot::channel();
    tokio::spawn(actor::carry(async move {
        let verified = console.verify_on(branch, &trial, &asked, &mut caller).await;
        // After any other failure it expires.
        let deleted = console
            .storage
            .delete_and_purge(Kind::Branch, &trial)
            .await
            .err()
            .filter(|refusal| refusal.kind != RefusalKind::NotFound);
        drop(permit);
        let undeleted =
            |refusal| unavailable(format!("branch {trial} could not be deleted, and will expire: {refusal}"));
        _ = caller.send(verified.and_then(|verified| deleted.map(undeleted).map_or(Ok(verified), Err)));
    }));
    let ended =
        |_| ErrorBody::new(StatusCode::INTERNAL_SERVER_ERROR, "INTERNAL", "the verification has ended abnormally");
    Ok(json(&verified.await.map_err(ended)??))
}
