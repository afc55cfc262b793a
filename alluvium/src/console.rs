//! The console's backend: the tiers as `alluvium dev` and `alluvium control` reach them.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cluster::events::Severity;
use cluster::health::{Health, MISSING, Problem, Process, Tier};
use cluster::monitor::Monitor;
use control::admin::{Admin, ErrorBody};
use control::console::{Backend, Console, Question, SqlAnswer, SqlRequest, SqlTarget};
use control::status::{Assignment, ClusterStatus, Role, StatusSource};
use logstore::client::MetadataClient;
use pageserver::config::WallClock;
use serde_json::Value;
use tokio::time::timeout;

use crate::remote::Cluster;
use crate::status::Tiers;
use crate::{node_api, observed, sql_client};

/// A tier that takes longer is left out of an inspection. The status names it.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The tiers of one cluster.
pub struct ClusterTiers {
    /// The source of the status.
    pub tiers: Arc<Tiers>,
    pub metadata: Arc<dyn MetadataClient>,
    /// The other processes; `None` if everything runs in this one.
    pub remote: Option<Cluster>,
}

impl ClusterTiers {
    /// The console over these tiers. `read_address` is for connection strings.
    pub fn console(self, api: &Admin, read_address: Option<String>) -> Arc<Console> {
        let (computes, storage) = (api.computes.clone(), api.storage.clone());
        let monitor =
            Monitor::new(self.metadata.clone(), computes, storage, WallClock::default(), self.remote.is_none());
        Console::new(api, monitor, Box::new(self), read_address)
    }

    /// Starts the console's monitor. Returns the status with the monitor's problems, and the console's routes.
    pub fn start(self, api: &Admin, read_address: Option<String>) -> (Monitored, axum::Router) {
        let tiers = self.tiers.clone();
        let console = self.console(api, read_address);
        tokio::spawn(console.clone().run());
        let routes = console.router();
        (Monitored { tiers, console }, routes)
    }
}

/// The members of the log cluster, as its leader sees them.
async fn log_nodes(remote: &Cluster) -> Vec<Process> {
    let Ok(status) = remote.log_observer().status().await else { return Vec::new() };
    let nodes = status.nodes.into_iter().map(|node| Process {
        tier: Tier::Log,
        id: node.node_id.to_string(),
        address: node.address,
        state: if node.is_active { node.role.to_uppercase() } else { MISSING.to_owned() },
        detail: match node.role {
            "leader" => format!("term {}", status.term),
            _ => format!("{} entries behind", node.lag_entries),
        },
    });
    nodes.collect()
}

#[async_trait]
impl Backend for ClusterTiers {
    async fn inspect(&self) -> Health {
        let others = async {
            let Some(remote) = &self.remote else { return Vec::new() };
            timeout(ANSWER_WITHIN, log_nodes(remote)).await.unwrap_or_default()
        };
        let late = timeout(ANSWER_WITHIN, logstore::archive::LateNote::read(&*self.metadata));
        let (mut status, mut processes, late) = tokio::join!(self.tiers.status(), others, late);
        if let Ok(Ok(Some(_))) = late {
            status
                .reasons
                .push("the log's archive is late: a restore would lose more than --archive-within".to_owned());
        }
        // A live log node is taken for silent for an instant now and then. The status has asked twice.
        for node in processes.iter_mut().filter(|node| node.tier == Tier::Log && node.state == MISSING) {
            if !status.reasons.iter().any(|reason| reason.contains(&node.address)) {
                node.state = "VOTER".to_owned();
            }
        }
        let severity = if status.healthy { Severity::Warning } else { Severity::Error };
        let problems = status.reasons.into_iter().map(|reason| Problem::of_reason(severity, reason)).collect();
        Health { problems, processes }
    }

    async fn ask(&self, admin_address: &str, question: &Question) -> Result<Value, ErrorBody> {
        match &self.remote {
            Some(remote) => node_api::ask(&remote.secret, admin_address, question).await,
            None => observed::answer(question.clone()).await,
        }
    }

    async fn run_sql(&self, target: &SqlTarget, request: &SqlRequest) -> SqlAnswer {
        sql_client::run(target, request).await
    }
}

/// The status of a process that monitors its cluster: its reasons also name the processes that are missing.
pub struct Monitored {
    tiers: Arc<Tiers>,
    console: Arc<Console>,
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
        status
    }
}
