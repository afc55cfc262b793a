//! Combines the status of all tiers.

use std::sync::Arc;
use std::time::Duration;

use alluvium_base::store::LogLimit;
use alluvium_cluster::Computes;
use alluvium_compute::Compute;
use alluvium_control::status::{
    Assignment, ClusterStatus, ComputeStatus, LimitStatus, LogStatus, PageReadsStatus, PageServerStatus, Role,
    StatusSource,
};
use alluvium_directory::record::MAIN_BRANCH;
use alluvium_failover::health::Assessment;
use alluvium_logstore_api::client::LogClient;
use alluvium_pageserver_api::client::PageClient;
use alluvium_pageserver_api::problem::ShardProblem;
use alluvium_session::Server;
use alluvium_storage::BranchId;
use alluvium_transport::secret::Secret;
use async_trait::async_trait;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::activity;

/// The timeout for a tier's status. A tier that does not respond in time is omitted.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The time that the working set of the status covers.
const WORKING_SET_WINDOW: Duration = Duration::from_secs(300);

/// The branch whose status a process reports.
pub type Served = alluvium_failover::Served<Arc<Server>>;

/// The tiers that a process runs or connects to.
pub struct Tiers {
    /// The branch that is currently served. It can change when a compute changes its role.
    pub served: watch::Receiver<Served>,
    pub pages: Option<Arc<dyn PageClient>>,
    /// The problems reported by the page server in this process.
    pub page_problems: Option<Box<dyn Fn() -> Vec<ShardProblem> + Send + Sync>>,
    /// The directory of computes and the secret for asking the primary, in a process without a compute.
    pub computes: Option<(Arc<Computes>, Secret)>,
}

impl Tiers {
    /// Returns the tiers of a process that has no compute.
    pub fn without_compute(log: Arc<dyn LogClient>) -> Tiers {
        let served = Served::new(MAIN_BRANCH, log);
        Tiers { served: watch::Sender::new(served).subscribe(), pages: None, page_problems: None, computes: None }
    }

    fn compute(&self) -> Option<Arc<Compute>> {
        self.served.borrow().compute.clone()
    }
}

#[async_trait]
impl StatusSource for Tiers {
    fn role(&self) -> (Role, Assignment) {
        let served = self.served.borrow().clone();
        (role_of(&served), Assignment { branch: served.branch_name, instance: served.instance })
    }

    fn lag_bytes(&self) -> u64 {
        self.compute().map_or(0, |compute| compute.lag_bytes())
    }

    async fn status(&self) -> ClusterStatus {
        let served = self.served.borrow().clone();
        let of_primary = match (&served.server, &self.computes) {
            (Some(server), _) => Some((activity::of(server), Vec::new())),
            (None, Some((computes, secret))) => {
                timeout(ANSWER_WITHIN, activity::of_primary(computes, secret)).await.ok().flatten()
            }
            _ => None,
        };
        let (activity, reasons_of_primary) = of_primary.unzip();
        let mut found = Assessment::of(&served, self.pages.as_deref()).await;
        if let Some(problems) = &self.page_problems {
            found.add_shards(problems());
        }
        // Only the primary knows that its writers are slowed or refused.
        found.add_reported(reasons_of_primary.unwrap_or_default());
        let healthy = found.problems.is_empty();
        let problems = [found.problems, found.warnings].concat();
        ClusterStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            healthy,
            reasons: problems.iter().map(|problem| problem.message.clone()).collect(),
            problems,
            compute: served.compute.as_ref().map(|compute| compute_status(compute, served.branch)),
            activity,
            log: found.log.map(|log| LogStatus {
                epoch: log.epoch.0,
                first_lsn: log.first_lsn.to_string(),
                durable_lsn: log.durable_lsn.to_string(),
                kept_bytes: log.durable_lsn.0.saturating_sub(log.first_lsn.0),
            }),
            page_server: found.pages.map(|pages| PageServerStatus {
                ingested_lsn: pages.ingested_lsn.to_string(),
                durable_lsn: pages.durable_lsn.to_string(),
                horizon_lsn: pages.horizon_lsn.to_string(),
                ingest_lag_bytes: found.ingest_lag_bytes,
                flush_lag_bytes: found.flush_lag_bytes,
                layers: pages.layers,
            }),
            regional_standby: None,
        }
    }
}

/// Returns the role in which clients find a compute.
pub(crate) fn role_of(served: &Served) -> Role {
    match &served.compute {
        Some(_) if served.is_draining => Role::Draining,
        Some(compute) if compute.failure().is_some() => Role::None,
        Some(compute) if compute.is_replica() => Role::Replica,
        Some(compute) => compute.doubt().map_or(Role::Primary, |doubt| Role::InDoubt { is_overdue: doubt.is_overdue }),
        None if served.is_suspended => Role::Suspended,
        None => Role::None,
    }
}

fn compute_status(compute: &Compute, branch: BranchId) -> ComputeStatus {
    let (applied, sealed, durable) = compute.positions();
    let [memory, disk, cache_node, page_server] = compute.total_page_reads().pages;
    ComputeStatus {
        role: if compute.is_replica() { "READ_POOL" } else { "PRIMARY" }.to_owned(),
        branch: branch.0,
        applied_lsn: applied.to_string(),
        sealed_lsn: sealed.to_string(),
        durable_lsn: durable.to_string(),
        unconfirmed_bytes: applied.0.saturating_sub(durable.0),
        limits: compute.log_limits().iter().map(limit_status).collect(),
        page_reads: PageReadsStatus { memory, disk, cache_node, page_server },
        working_set_bytes: compute.working_set_bytes(WORKING_SET_WINDOW),
    }
}

fn limit_status(limit: &LogLimit) -> LimitStatus {
    LimitStatus {
        component: limit.component.clone(),
        reason: limit.reason.clone(),
        lag_bytes: limit.lag_bytes,
        limit_bytes: limit.limit_bytes,
        // A microsecond a KiB is a millisecond a MiB, nearly.
        delay_ms_per_mib: (limit.delay_us_per_kib * 1.024) as u64,
    }
}
