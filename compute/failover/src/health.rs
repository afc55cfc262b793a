//! The health of one process: its compute, and the log service and page servers as it reaches them.

use std::time::Duration;

use alluvium_cluster::health::events::Severity;
use alluvium_cluster::health::{Problem, ProblemKind};
use alluvium_cluster::log_service::log_status;
use alluvium_cluster::{Computes, InstanceType, NodeState, Refusal, RefusalKind};
use alluvium_compute::Compute;
use alluvium_directory::record::MAIN_NAME;
use alluvium_logstore_api::client::BranchStatus;
use alluvium_pageserver_api::client::{PageClient, PageServerStatus};
use alluvium_pageserver_api::problem::{ShardFault, ShardProblem};
use tokio::time::timeout;

use crate::Served;

/// The timeout after which an unresponsive tier is left out of the health check.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The page server lag that is worth a warning, because it makes reads of new pages wait.
const LAG_WARNING_BYTES: u64 = 256 << 20;
/// The maximum lag at which a standby counts as ready. With more lag, a takeover would be slow.
pub(crate) const MAX_READY_LAG_BYTES: u64 = 64 << 20;

/// The subject name used for problems that concern the whole compute tier.
const COMPUTE: &str = "compute";
const PAGES: &str = "pages";

/// The result of one health check.
#[derive(Default)]
pub struct Assessment {
    /// The log's answer.
    pub log: Option<BranchStatus>,
    /// The page servers' answer.
    pub pages: Option<PageServerStatus>,
    /// Durable log that the page servers have not read.
    pub ingest_lag_bytes: u64,
    /// The amount of log that the page servers have read but not stored in layers.
    pub flush_lag_bytes: u64,
    /// The reasons why the process is unhealthy.
    pub problems: Vec<Problem>,
    /// Conditions that need attention, while the process is healthy.
    pub warnings: Vec<Problem>,
}

async fn ask<T, E: ToString>(request: impl Future<Output = Result<T, E>>) -> Result<T, Refusal> {
    let unavailable = |reason| Refusal::new(RefusalKind::Unavailable, reason);
    match timeout(ANSWER_WITHIN, request).await {
        Ok(answer) => answer.map_err(|error| unavailable(error.to_string())),
        Err(_) => Err(unavailable(format!("health check timed out after {} s", ANSWER_WITHIN.as_secs()))),
    }
}

impl Assessment {
    /// Asks the log service and the page servers, and looks at the compute if there is one.
    pub async fn of<S>(served: &Served<S>, pages: Option<&dyn PageClient>) -> Assessment {
        let mut found = Assessment::default();
        let branch = served.branch;
        let own_end = served.compute.as_ref().map(|compute| compute.positions().2);
        let pages = async { Some(ask(pages?.status(branch)).await) };
        let (log, pages) = tokio::join!(ask(log_status(&*served.log, branch)), pages);
        if let Err(reason) = &log {
            found.problems.push(Problem::log_unreachable(format!("the log service does not answer: {reason}")));
        }
        let log = log.ok();
        // Page servers are found by the log service: without it, nothing is known of them.
        let pages = pages.filter(|pages| pages.is_ok() || log.is_some());
        if let Some(Err(reason)) = &pages {
            found.fail(ProblemKind::PagesUnreachable, PAGES, format!("the page server does not answer: {reason}"));
        }
        let pages = pages.and_then(Result::ok);
        if let Some(compute) = &served.compute {
            found.add_compute(compute);
        }
        if let Some(log) = &log {
            for address in &log.silent_nodes {
                found.warn(ProblemKind::LogNodeSilent, address, format!("log node {address} is not responding"));
            }
            for address in &log.full_nodes {
                found.warn(ProblemKind::LogNodeFull, address, format!("log node {address} has a full disk"));
            }
        }
        if let Some(pages) = &pages {
            found.add_pages(pages, log.as_ref().map(|log| log.durable_lsn).or(own_end).map_or(0, |end| end.0));
        }
        Assessment { log, pages, ..found }
    }

    fn fail(&mut self, kind: ProblemKind, subject: &str, message: String) {
        self.problems.push(Problem::new(Severity::Error, kind, subject, message));
    }

    fn warn(&mut self, kind: ProblemKind, subject: &str, message: String) {
        self.warnings.push(Problem::new(Severity::Warning, kind, subject, message));
    }

    fn add_compute(&mut self, compute: &Compute) {
        if let Some(reason) = compute.failure() {
            self.fail(
                ProblemKind::ComputeFailed,
                COMPUTE,
                format!("the compute has stopped accepting writes: {reason}"),
            );
        }
        if compute.log_is_full() {
            self.fail(ProblemKind::LogFull, "log", "commits are refused: the log service is out of space".to_owned());
        }
        if let Some(doubt) = compute.doubt() {
            let add = if doubt.is_overdue { Assessment::fail } else { Assessment::warn };
            let message = format!("statements wait: the log has not confirmed this primary for {:.1?}", doubt.silence);
            add(self, ProblemKind::PrimaryInDoubt, COMPUTE, message);
        }
        for limit in compute.log_limits() {
            let component = limit.component;
            let bytes = limit.lag_bytes;
            let reason = limit.reason;
            self.warn(
                ProblemKind::WritesThrottled,
                &component,
                format!("writes are throttled by {component}: {bytes} bytes of {reason}"),
            );
        }
    }

    fn add_pages(&mut self, pages: &PageServerStatus, log_end: u64) {
        // The LSNs are read at different moments, so the later one may come out behind.
        self.ingest_lag_bytes = log_end.saturating_sub(pages.ingested_lsn.0);
        self.flush_lag_bytes = pages.ingested_lsn.0.saturating_sub(pages.durable_lsn.0);
        if pages.store_fails {
            self.warn(
                ProblemKind::StoreFailing,
                PAGES,
                "writes to the object store fail: page servers keep the data on local disk".to_owned(),
            );
        }
        if pages.cache_shortage_bytes > 0 {
            let mib = pages.cache_shortage_bytes.div_ceil(1 << 20);
            let message = format!(
                "a page server's cache is {mib} MiB too small for the present data: reads wait for the object store"
            );
            self.warn(ProblemKind::CacheTooSmall, PAGES, message);
        }
        if self.ingest_lag_bytes > LAG_WARNING_BYTES {
            self.warn(
                ProblemKind::IngestLag,
                PAGES,
                format!("the page server is {} bytes behind the log", self.ingest_lag_bytes),
            );
        }
        if self.flush_lag_bytes > LAG_WARNING_BYTES {
            self.warn(
                ProblemKind::FlushLag,
                PAGES,
                format!("{} bytes of WAL are not on the object store yet", self.flush_lag_bytes),
            );
        }
    }

    /// Adds the problems of a page server that runs in this process.
    pub fn add_shards(&mut self, problems: Vec<ShardProblem>) {
        for problem in problems {
            let kind = match problem.fault {
                ShardFault::Lost => ProblemKind::ShardLost,
                ShardFault::Stranded(_) => ProblemKind::ShardStranded,
            };
            self.fail(kind, &format!("{}/{}", problem.branch, problem.shard), problem.to_string());
        }
    }

    /// Adds the problems reported by another process as warnings, skipping those already known.
    pub fn add_reported(&mut self, reasons: Vec<Problem>) {
        for reason in reasons {
            if !self.problems.iter().chain(&self.warnings).any(|known| known.is_same(&reason)) {
                self.warnings.push(Problem { severity: Severity::Warning, ..reason });
            }
        }
    }
}

/// Checks whether a rolling restart may proceed to the next compute. This compute must serve its role, or be idle while
/// the primary instance of `main` has all its nodes. The error says what is still missing.
pub async fn check_ready(state: NodeState, lag_bytes: u64, computes: &Computes) -> Result<(), &'static str> {
    match state {
        NodeState::Starting => Err("starting"),
        NodeState::Draining => Err("draining"),
        NodeState::Standby | NodeState::Replica if lag_bytes > MAX_READY_LAG_BYTES => Err("catching up with the log"),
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
