//! The console's backend: the tiers as `alluvium dev` and `alluvium control` reach them.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_cluster::health::events::Severity;
use alluvium_cluster::health::monitor::Monitor;
use alluvium_cluster::health::{Health, Problem, ProblemKind};
use alluvium_cluster::{Refusal, RefusalKind, TierClient};
use alluvium_control::admin::{Admin, ErrorBody};
use alluvium_control::console::{Backend, Console, Question, SqlStream, SqlTarget};
use alluvium_control::status::{Assignment, ClusterStatus, Role, StatusSource};
use alluvium_logstore::LogStore;
use alluvium_logstore_api::client::{LogError, MetadataClient};
use alluvium_logstore_api::nodes::{ClusterStatus as LogClusterStatus, NodeStatus};
use alluvium_pageserver_api::clock::WallClock;
use alluvium_pageserver_api::compaction::{CompactorInfo, QueuedJobStatus};
use alluvium_process::cluster::Cluster;
use async_trait::async_trait;
use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::status::Tiers;
use crate::{Observatory, node_api, observed, sql_transport};

/// The time after which a tier that has not responded is left out of an inspection. The status names such a tier.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// PostgreSQL's GSSENCRequest: a server declines it with one byte, and begins no session.
const GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 0x04, 0xD2, 0x16, 0x30];

/// The location of the cluster's other tiers relative to this process.
pub enum Reach {
    /// The tiers are other processes. `log_id` is the value of `--cluster-id`.
    Remote { cluster: Cluster, log_id: Option<String> },
    /// The other tiers run in this process, with this log node and these computes.
    Local { log: Weak<LogStore>, observatory: Arc<Observatory> },
}

/// The tiers of one cluster.
pub struct ClusterTiers {
    /// The source of the status.
    pub tiers: Arc<Tiers>,
    pub metadata: Arc<dyn MetadataClient>,
    pub reach: Reach,
    /// The write address as this process reaches it, if it is to be checked.
    pub checked_address: Option<String>,
}

impl ClusterTiers {
    fn is_local(&self) -> bool {
        matches!(self.reach, Reach::Local { .. })
    }

    /// The console over these tiers. `read_address` is for connection strings.
    pub fn console(self, api: &Admin, read_address: Option<String>) -> Arc<Console> {
        let computes = api.computes.clone();
        let storage = api.storage.clone();
        let monitor = Monitor::new(self.metadata.clone(), computes, storage, WallClock::default(), self.is_local());
        Console::new(api, monitor, Box::new(self), read_address)
    }

    /// Starts the console's monitor. Returns the status with the monitor's problems, and the routes of console and API.
    pub fn start(self, api: Admin, read_address: Option<String>) -> (Monitored, axum::Router) {
        let tiers = self.tiers.clone();
        let backups = api.backups.clone();
        let console = self.console(&api, read_address);
        tokio::spawn(console.clone().run());
        let routes =
            console.router().merge(alluvium_control::admin::router(Admin { roles: Some(console.clone()), ..api }));
        (Monitored { tiers, console, backups }, routes)
    }
}

fn unavailable(error: impl ToString) -> Refusal {
    Refusal::new(RefusalKind::Unavailable, error.to_string())
}

fn refusal(error: LogError) -> Refusal {
    let is_refused = matches!(error, LogError::Invalid { .. });
    Refusal::new(if is_refused { RefusalKind::FailedPrecondition } else { RefusalKind::Unavailable }, error.to_string())
}

#[async_trait]
impl TierClient for ClusterTiers {
    async fn log_members(&self) -> Result<LogClusterStatus, Refusal> {
        let log = match &self.reach {
            Reach::Remote { cluster, .. } => return cluster.log_operator("").status().await.map_err(refusal),
            Reach::Local { log, .. } => {
                log.upgrade().ok_or_else(|| Refusal::new(RefusalKind::Unavailable, "stopping"))?
            }
        };
        let view = log.view().await.map_err(refusal)?;
        let node_id = alluvium_logstore::cluster::identity::node_id(view.raft_id);
        let address = "local".to_owned();
        let incarnation = view.raft_id >> 16;
        Ok(LogClusterStatus {
            term: view.term,
            leader: node_id,
            last_index: view.last_index,
            committed_index: view.committed_index,
            nodes: vec![NodeStatus { node_id, address, role: "leader", incarnation, lag_entries: 0, is_active: true }],
        })
    }

    async fn change_log_member(&self, node: u64, address: Option<&str>) -> Result<(), Refusal> {
        let refuse = |reason| Err(Refusal::new(RefusalKind::FailedPrecondition, reason));
        let operator = match &self.reach {
            Reach::Remote { cluster, log_id: Some(id) } => cluster.log_operator(id),
            Reach::Remote { .. } => {
                return refuse(
                    "changing log nodes requires --cluster-id: pass it to `alluvium control`, or together with --log",
                );
            }
            Reach::Local { .. } => return refuse("alluvium dev has exactly one log node"),
        };
        match address {
            Some(address) => operator.add(node, address).await.map_err(refusal),
            None => operator.remove(node).await.map_err(refusal),
        }
    }

    async fn compaction(&self, address: &str) -> Result<(Vec<CompactorInfo>, Vec<QueuedJobStatus>), Refusal> {
        match &self.reach {
            Reach::Remote { cluster, .. } => {
                cluster.jobs(address).map_err(unavailable)?.list().await.map_err(unavailable)
            }
            // Its page server compacts by itself.
            Reach::Local { .. } => Ok(Default::default()),
        }
    }
}

#[async_trait]
impl Backend for ClusterTiers {
    async fn inspect(&self) -> Health {
        let others = async { timeout(ANSWER_WITHIN, self.log_members()).await.ok()?.ok().filter(|_| !self.is_local()) };
        let late = timeout(ANSWER_WITHIN, alluvium_logstore_api::archive::ArchiveLagRecord::read(&*self.metadata));
        let (mut status, log, late) = tokio::join!(self.tiers.status(), others, late);
        if let Ok(Ok(Some(_))) = late {
            let message = "the log archive is late: disaster recovery would lose more than --archive-within of commits";
            status.problems.push(Problem::new(
                Severity::Warning,
                ProblemKind::ArchiveOverdue,
                "archive",
                message.to_owned(),
            ));
        }
        let severity = if status.healthy { Severity::Warning } else { Severity::Error };
        let problems = status.problems.into_iter().map(|problem| Problem { severity, ..problem }).collect();
        let mut health = Health { problems, ..Health::default() };
        log.into_iter().for_each(|log| health.add_log_nodes(log));
        health
    }

    async fn check_write_address(&self) -> Result<(), Refusal> {
        let Some(address) = &self.checked_address else { return Ok(()) };
        // A load balancer accepts connections also when it reaches no compute.
        let answered = async {
            let mut stream = TcpStream::connect(address).await?;
            stream.write_all(&GSS_REQUEST).await?;
            stream.read_u8().await
        };
        let answered = timeout(ANSWER_WITHIN, answered).await.unwrap_or_else(|late| Err(late.into()));
        answered
            .map(drop)
            .map_err(|error| unavailable(format!("no compute is reachable at the write address {address}: {error}")))
    }

    async fn ask(&self, admin_address: &str, question: &Question) -> Result<Value, ErrorBody> {
        match &self.reach {
            Reach::Remote { cluster, .. } => node_api::ask(&cluster.secret, admin_address, question).await,
            Reach::Local { observatory, .. } => observed::answer(observatory.clone(), question.clone(), None).await,
        }
    }

    async fn connect(&self, target: &SqlTarget, max_read_bytes: u64) -> std::io::Result<Box<dyn SqlStream>> {
        sql_transport::connect(target, max_read_bytes).await
    }
}

/// The status of a process that monitors its cluster: its reasons also name the processes that are missing.
pub struct Monitored {
    tiers: Arc<Tiers>,
    console: Arc<Console>,
    backups: Arc<alluvium_backup::Service>,
}

#[async_trait]
impl StatusSource for Monitored {
    fn role(&self) -> (Role, Assignment) {
        self.tiers.role()
    }

    fn lag_bytes(&self) -> u64 {
        self.tiers.lag_bytes()
    }

    async fn status(&self) -> ClusterStatus {
        let mut status = self.tiers.status().await;
        status.reasons.extend(self.console.cluster_problems());
        status.reasons.extend(self.backups.problem().map(str::to_owned));
        status
    }
}
