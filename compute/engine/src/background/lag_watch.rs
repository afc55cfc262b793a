//! The task that polls the positions of the log's consumers. It asks the log too, and so finds out that another compute
//! has taken the next epoch, also while this one does not write.

use std::sync::{Arc, Weak};
use std::time::Duration;

use alluvium_base::store::LogLimit;
use alluvium_logstore_api::archive::ARCHIVE_CONSUMER;
use alluvium_logstore_api::client::LogClient;
use alluvium_pageserver_api::client::{PageClient, PageServerStatus};
use alluvium_storage::page::PAGE_SIZE_BYTES;
use alluvium_storage::{BranchId, Epoch, Lsn};
use metrics::gauge;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::backpressure::BackpressureConfig;
use crate::backpressure::archive_window::ArchiveWindow;
use crate::backpressure::control::Component;
use crate::engine::Engine;

/// The polling interval while a log consumer lags.
const PERIOD: Duration = Duration::from_millis(100);
/// The polling interval while no log consumer lags. It is short compared with the time in which a lag can reach a
/// quarter of its limit.
const IDLE_PERIOD: Duration = Duration::from_millis(300);
/// The interval at which page servers are polled while nothing is written and no consumer lags. The request keeps the
/// branch's shards attached.
const QUIET_PERIOD: Duration = Duration::from_secs(2);
/// The timeout of a poll. A consumer that does not respond is assumed to be at its previous position.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The time without a response that is worth reporting.
const SILENCE: Duration = Duration::from_secs(3);
/// Memory for page versions that cannot be dropped yet, in percent of the cache.
const UNDROPPABLE_PERCENT: u64 = 75;

/// The handle of the task that polls the log's consumers. Dropping it ends the task.
pub(crate) struct Watch {
    task: JoinHandle<()>,
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A log consumer's lag state, together with its name and the reason to report when it lags.
struct Named {
    name: &'static str,
    reason: &'static str,
    /// The label of the consumer's metrics.
    label: &'static str,
    component: Component,
}

struct Observer {
    log: Arc<dyn LogClient>,
    pages: Arc<dyn PageClient>,
    branch: BranchId,
    epoch: Epoch,
    /// Another compute writes the branch.
    is_fenced: bool,
    began: Instant,
    ingest: Named,
    flush: Named,
    merge: Named,
    archive: Named,
    undroppable: Named,
    /// The growth rate of the log itself.
    head: Component,
    /// The last status of the page servers; initially this compute's start position.
    reached: PageServerStatus,
    pages_answered: Instant,
    /// The LSN up to which the log is archived, or `None` if there is no archiver.
    archived: Option<Lsn>,
    /// The longest lag that the archiver allows the recovery point, or `None` if the log does not tell.
    archive_within: Option<Duration>,
    archive_window: ArchiveWindow,
}

impl Watch {
    pub(crate) fn start(
        engine: &Arc<Engine>,
        epoch: Epoch,
        log: Arc<dyn LogClient>,
        pages: Arc<dyn PageClient>,
    ) -> Self {
        let mut observer = Observer::new(engine, epoch, log, pages);
        let weak: Weak<Engine> = Arc::downgrade(engine);
        // UNSUPERVISED: the task watches the consumers of the log for the whole compute.
        let task = tokio::spawn(async move {
            // The end of the log at the last round that has found no lag, and the time of that round.
            let mut quiet: Option<(Lsn, Instant)> = None;
            loop {
                let Some(head) = weak.upgrade().map(|engine| engine.positions.applied()) else { return };
                if quiet.is_some_and(|(seen, at)| seen == head && at.elapsed() < QUIET_PERIOD) {
                    tokio::time::sleep(IDLE_PERIOD).await;
                    continue;
                }
                observer.ask().await;
                let pause = {
                    let Some(engine) = weak.upgrade() else { return };
                    if observer.is_fenced {
                        return engine.shipper.fenced();
                    }
                    let is_behind = observer.decide(&engine);
                    quiet = (!is_behind).then(|| (head, Instant::now()));
                    if is_behind { PERIOD } else { IDLE_PERIOD }
                };
                tokio::time::sleep(pause).await;
            }
        });
        Self { task }
    }
}

fn undroppable_bytes(engine: &Engine) -> u64 {
    u64::from(engine.cache.capacity_pages()) * PAGE_SIZE_BYTES as u64 * UNDROPPABLE_PERCENT / 100
}

impl Observer {
    fn new(engine: &Engine, epoch: Epoch, log: Arc<dyn LogClient>, pages: Arc<dyn PageClient>) -> Self {
        let BackpressureConfig { ingest_lag_bytes, flush_lag_bytes, archive_lag_bytes } = engine.config.backpressure;
        let named = |name, reason, label, limit_bytes, readers_wait| Named {
            name,
            reason,
            label,
            component: Component::new(limit_bytes, readers_wait),
        };
        let opened_at = engine.positions.durable();
        let now = Instant::now();
        Self {
            log,
            pages,
            branch: engine.config.branch,
            epoch,
            is_fenced: false,
            began: now,
            ingest: named("page servers", "log not yet replayed", "ingest", ingest_lag_bytes, true),
            flush: named("page servers", "log not yet flushed to the object store", "flush", flush_lag_bytes, false),
            // The page servers send the limit with the lag.
            merge: named("page servers", "data files not yet merged", "merge", 0, false),
            archive: named("archiver", "log not yet archived", "archive", archive_lag_bytes, false),
            undroppable: named(
                "log",
                "dirty pages whose changes are not yet durable",
                "undroppable",
                undroppable_bytes(engine),
                false,
            ),
            head: Component::new(0, false),
            reached: PageServerStatus { ingested_lsn: opened_at, durable_lsn: opened_at, ..Default::default() },
            pages_answered: now,
            archived: None,
            archive_within: None,
            archive_window: ArchiveWindow::default(),
        }
    }

    async fn ask(&mut self) {
        let pages = timeout(ANSWER_WITHIN, self.pages.status(self.branch));
        let log = timeout(ANSWER_WITHIN, self.log.status(self.branch));
        let (pages, log) = tokio::join!(pages, log);
        // A component that does not answer counts as not having moved; the status page tells why.
        if let Ok(Ok(reached)) = pages {
            self.reached = reached;
            self.pages_answered = Instant::now();
        }
        if let Ok(Ok(status)) = log {
            self.is_fenced = status.epoch > self.epoch;
            let archive = status.consumers.iter().find(|(name, _)| name == ARCHIVE_CONSUMER);
            self.archived = archive.map(|(_, position)| *position);
            self.archive_within = status.archive_within;
        }
    }

    /// Sets the write delay from the lags of all consumers. Returns true while any consumer lags.
    fn decide(&mut self, engine: &Engine) -> bool {
        let at = self.began.elapsed();
        let head = engine.positions.durable();
        let page_bytes = PAGE_SIZE_BYTES as u64;
        let (made, droppable) = engine.cache.versions_made();
        self.head.observe(at, head.0, u64::MAX);
        self.ingest.component.observe(at, self.reached.ingested_lsn.0, head.0);
        self.flush.component.observe(at, self.reached.durable_lsn.0, head.0);
        let merge_lag = self.reached.merge_lag;
        self.merge.component.set_limit(merge_lag.limit_bytes);
        // Merges have no position in the log. Under a steady lag they take as much as is flushed.
        self.merge.component.observe(at, self.reached.durable_lsn.0, self.reached.durable_lsn.0 + merge_lag.bytes);
        self.archive.component.observe(at, self.archived.unwrap_or(head).0, head.0);
        self.undroppable.component.set_limit(undroppable_bytes(engine));
        self.undroppable.component.observe(at, droppable * page_bytes, made * page_bytes);
        let append_bytes_per_second = self.head.drain_bytes_per_second().unwrap_or(0);
        let silent = self.pages_answered.elapsed();
        let mut most_ps = 0;
        let mut limits = Vec::new();
        let mut is_behind = false;
        for named in [&self.ingest, &self.flush, &self.merge, &self.archive, &self.undroppable] {
            let component = &named.component;
            let delay_ps = component.delay_ps_per_byte();
            let lag_bytes = component.lag_bytes();
            is_behind |= lag_bytes > component.limit_bytes() / 16;
            most_ps = most_ps.max(delay_ps);
            gauge!("alluvium_backpressure_lag_bytes", "of" => named.label).set(lag_bytes as f64);
            gauge!("alluvium_backpressure_limit_bytes", "of" => named.label).set(component.limit_bytes() as f64);
            if delay_ps == 0 {
                continue;
            }
            let quiet = if named.name == self.ingest.name && silent > SILENCE {
                format!("; no answer for {} s", silent.as_secs())
            } else {
                String::new()
            };
            limits.push(LogLimit {
                component: named.name.to_owned(),
                reason: format!("{}{quiet}", named.reason),
                lag_bytes,
                limit_bytes: component.limit_bytes(),
                drain_bytes_per_second: component.drain_bytes_per_second(),
                append_bytes_per_second,
                delay_us_per_kib: delay_ps as f64 * 1024.0 / 1e6,
            });
        }
        let within = self.archive_within.filter(|_| self.archive.component.limit_bytes() > 0);
        let window =
            within.map(|within| self.archive_window.observe(at, self.archived.unwrap_or(head).0, head.0, within));
        if let Some(window) = window.filter(|window| window.delay_ps_per_byte > most_ps) {
            limits.push(LogLimit {
                component: self.archive.name.to_owned(),
                reason: "log not yet archived within --archive-within; only loads wait".to_owned(),
                lag_bytes: self.archive.component.lag_bytes(),
                limit_bytes: window.limit_bytes,
                drain_bytes_per_second: Some(window.bytes_per_second),
                append_bytes_per_second,
                delay_us_per_kib: window.delay_ps_per_byte as f64 * 1024.0 / 1e6,
            });
        }
        engine.backpressure.decide(most_ps, window.map_or(0, |window| window.delay_ps_per_byte), limits);
        is_behind || window.is_some_and(|window| window.is_busy)
    }
}
