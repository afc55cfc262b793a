//! Joins what the tiers say into one status.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use cluster::Computes;
use cluster::health::subject_of;
use compute::Compute;
use control::status::{
    Assignment, ClusterStatus, ComputeStatus, LimitStatus, LogStatus, PageReadsStatus, PageServerStatus, Role,
    StatusSource,
};
use failover::{Branch, Clients};
use logstore::client::{BranchStatus, LogClient, LogError};
use logstore::secret::Secret;
use pageserver::client::PageClient;
use pageserver::cluster::agent::MAIN_NAME;
use sql::session::Server;
use sql::store::LogLimit;
use storage::{BranchId, Lsn};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::admin::activity;
use crate::process::shell::MAIN_BRANCH;

/// A tier that has not answered by then is left out.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// The time that the working set of the status covers.
const WORKING_SET_WINDOW: Duration = Duration::from_secs(300);

/// Longer than it takes the log's leader to hear from all nodes.
const SILENT_FOR: Duration = Duration::from_millis(250);

/// A page server this far behind makes reads of new pages wait: say so.
const LAG_WORTH_SAYING_BYTES: u64 = 256 << 20;

/// The branch that a process tells about.
pub type Served = failover::Served<Arc<Server>>;

/// What a process runs or talks to.
pub struct Tiers {
    /// A compute changes its role, and its branch with it.
    pub served: watch::Receiver<Served>,
    pub pages: Option<Arc<dyn PageClient>>,
    /// What is wrong with the page server that runs in this process, by its own account.
    pub page_problems: Option<Box<dyn Fn() -> Vec<String> + Send + Sync>>,
    /// The directory of computes and the secret for asking the primary, in a process without a compute.
    pub computes: Option<(Arc<Computes>, Secret)>,
}

impl Tiers {
    /// Of a process that has no compute.
    pub fn without_compute(log: Arc<dyn LogClient>) -> Tiers {
        let served = Served::new(MAIN_BRANCH, log);
        Tiers { served: watch::Sender::new(served).subscribe(), pages: None, page_problems: None, computes: None }
    }

    fn compute(&self) -> Option<Arc<Compute>> {
        self.served.borrow().compute.clone()
    }
}

/// The branch that is named `main`, through all restores in place.
pub fn follow_main(clients: Clients) -> watch::Receiver<Served> {
    let (served, receiver) = watch::channel(Served::new(MAIN_BRANCH, clients.log.clone()));
    tokio::spawn(async move {
        while !served.is_closed() {
            match Branch::find(MAIN_NAME, &clients).await {
                Ok(branch) => {
                    served.send_replace(Served::new(branch.id, branch.log.clone()));
                    branch.renamed().await;
                }
                // The status reports the outage of the log service.
                Err(_) => tokio::time::sleep(ANSWER_WITHIN).await,
            }
        }
    });
    receiver
}

#[async_trait]
impl StatusSource for Tiers {
    fn role(&self) -> (Role, Assignment) {
        let Served { branch_name, instance, compute, is_draining, is_suspended, .. } = self.served.borrow().clone();
        let role = match compute {
            Some(_) if is_draining => Role::Draining,
            Some(compute) if compute.failure().is_some() => Role::None,
            Some(compute) if compute.is_replica() => Role::Replica,
            Some(compute) => {
                compute.doubt().map_or(Role::Primary, |doubt| Role::InDoubt { is_overdue: doubt.is_overdue })
            }
            None if is_suspended => Role::Suspended,
            None => Role::None,
        };
        (role, Assignment { branch: branch_name, instance })
    }

    fn lag_bytes(&self) -> u64 {
        self.compute().map_or(0, |compute| compute.lag_bytes())
    }

    async fn status(&self) -> ClusterStatus {
        let Served { branch, log, compute, server, .. } = self.served.borrow().clone();
        let found = match (&server, &self.computes) {
            (Some(server), _) => Some((activity::of(server), Vec::new())),
            (None, Some((computes, secret))) => {
                timeout(ANSWER_WITHIN, activity::of_primary(computes, secret)).await.ok().flatten()
            }
            _ => None,
        };
        let (activity, reasons_of_primary) = found.unzip();
        let (mut problems, mut remarks) = (Vec::new(), Vec::new());
        let positions = compute.as_ref().map(|compute| compute.positions());
        let log = async { settle(timeout(ANSWER_WITHIN, log_status(&*log, branch)).await) };
        let pages = async { Some(settle(timeout(ANSWER_WITHIN, self.pages.as_ref()?.status(branch)).await)) };
        let (log, pages) = tokio::join!(log, pages);
        let mut take = |who: &str, reason: String| problems.push(format!("{who} does not answer: {reason}"));
        let log = log.map_err(|reason| take("the log service", reason)).ok();
        // Page servers are found by the log service: without it, nothing is known of them.
        let pages = pages.filter(|pages| pages.is_ok() || log.is_some());
        let pages = pages.and_then(|pages| pages.map_err(|reason| take("the page server", reason)).ok());
        if let Some(reason) = compute.as_ref().and_then(|compute| compute.failure()) {
            problems.push(format!("the compute does not write any more: {reason}"));
        }
        if compute.as_ref().is_some_and(|compute| compute.log_is_full()) {
            problems.push("commits are refused: the log service has no room for more".to_owned());
        }
        if let Some(doubt) = compute.as_ref().and_then(|compute| compute.doubt()) {
            let reasons = if doubt.is_overdue { &mut problems } else { &mut remarks };
            reasons.push(format!("statements wait: the log has not confirmed this primary for {:.1?}", doubt.silence));
        }
        problems.extend(self.page_problems.iter().flat_map(|told| told()));
        let limits = compute.as_ref().map(|compute| compute.log_limits()).unwrap_or_default();
        for limit in &limits {
            remarks.push(format!(
                "writers are slowed by {}: {} bytes of {}",
                limit.component, limit.lag_bytes, limit.reason
            ));
        }
        for address in log.iter().flat_map(|log| &log.silent_nodes) {
            remarks.push(format!("log node {address} is silent"));
        }
        for address in log.iter().flat_map(|log| &log.full_nodes) {
            remarks.push(format!("log node {address} has a full disk"));
        }
        if pages.as_ref().is_some_and(|pages| pages.store_fails) {
            remarks.push("the object store takes nothing: page servers keep it on local disk meanwhile".to_owned());
        }
        let log_end = log.as_ref().map(|log| log.durable_lsn).or(positions.map(|(_, _, durable)| durable));
        let page_server = pages.map(|pages| PageServerStatus {
            ingested_lsn: pages.ingested_lsn.to_string(),
            durable_lsn: pages.durable_lsn.to_string(),
            horizon_lsn: pages.horizon_lsn.to_string(),
            ingest_lag_bytes: log_end.map_or(0, |end| bytes_between(pages.ingested_lsn, end)),
            flush_lag_bytes: bytes_between(pages.durable_lsn, pages.ingested_lsn),
            layers: pages.layers,
        });
        if let Some(pages) = page_server.as_ref().filter(|pages| pages.ingest_lag_bytes > LAG_WORTH_SAYING_BYTES) {
            remarks.push(format!("the page server is {} bytes behind the log", pages.ingest_lag_bytes));
        }
        if let Some(pages) = page_server.as_ref().filter(|pages| pages.flush_lag_bytes > LAG_WORTH_SAYING_BYTES) {
            remarks.push(format!("{} bytes of log are not on the object store yet", pages.flush_lag_bytes));
        }
        // Only the primary knows that its writers are slowed or refused. It also repeats what is known here.
        for reason in reasons_of_primary.into_iter().flatten() {
            if !problems.iter().chain(&remarks).any(|known| subject_of(known) == subject_of(&reason)) {
                remarks.push(reason);
            }
        }
        ClusterStatus {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            healthy: problems.is_empty(),
            reasons: problems.into_iter().chain(remarks).collect(),
            compute: positions.map(|(applied, sealed, durable)| ComputeStatus {
                role: if compute.as_ref().is_some_and(|compute| compute.is_replica()) {
                    "READ_POOL"
                } else {
                    "PRIMARY"
                }
                .to_owned(),
                branch: branch.0,
                applied_lsn: applied.to_string(),
                sealed_lsn: sealed.to_string(),
                durable_lsn: durable.to_string(),
                unconfirmed_bytes: bytes_between(durable, applied),
                limits: limits.iter().map(limit_status).collect(),
                page_reads: compute.as_ref().map_or_else(Default::default, |compute| {
                    let [memory, disk, cache_node, page_server] = compute.total_page_reads().pages;
                    PageReadsStatus { memory, disk, cache_node, page_server }
                }),
                working_set_bytes: compute.as_ref().map_or(0, |compute| compute.working_set_bytes(WORKING_SET_WINDOW)),
            }),
            activity,
            log: log.map(|log| LogStatus {
                epoch: log.epoch.0,
                first_lsn: log.first_lsn.to_string(),
                durable_lsn: log.durable_lsn.to_string(),
                kept_bytes: bytes_between(log.first_lsn, log.durable_lsn),
            }),
            page_server,
        }
    }
}

/// A live log node is taken for silent for an instant now and then: only those count that are silent twice.
pub async fn log_status(log: &dyn LogClient, branch: BranchId) -> Result<BranchStatus, LogError> {
    let first = log.status(branch).await?;
    if first.silent_nodes.is_empty() {
        return Ok(first);
    }
    tokio::time::sleep(SILENT_FOR).await;
    let mut second = log.status(branch).await?;
    second.silent_nodes.retain(|address| first.silent_nodes.contains(address));
    Ok(second)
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

/// The two are read at different moments, so the later one may come out behind.
fn bytes_between(earlier: Lsn, later: Lsn) -> u64 {
    later.0.saturating_sub(earlier.0)
}

fn settle<T, E: std::fmt::Display>(answer: Result<Result<T, E>, tokio::time::error::Elapsed>) -> Result<T, String> {
    match answer {
        Ok(Ok(value)) => Ok(value),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("nothing came within {} s", ANSWER_WITHIN.as_secs())),
    }
}
