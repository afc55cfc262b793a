//! [`Lag`]: how far a read replica is behind the log, as the log and the replica's readers are told.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use alluvium_logstore::client::{LogClient, ReplicaReport, StatusCaller};
use alluvium_storage::Lsn;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::engine::Engine;

/// Between two reports to the log.
pub(crate) const REPORT_EVERY: Duration = Duration::from_millis(100);
/// How often a replica that is behind looks whether it still is.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// A report that has got no answer by then is lost.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

/// See the module.
pub(crate) struct Lag {
    began: Instant,
    /// All that was durable at this time is applied: microseconds after `began`.
    current_us: AtomicU64,
    /// How long it last took until what was durable was applied, in microseconds.
    delay_us: AtomicU64,
    /// End of the log as it was last heard of.
    log_end: AtomicU64,
    /// The log's last answer: microseconds after `began`.
    heard_us: AtomicU64,
}

impl Default for Lag {
    fn default() -> Self {
        Self {
            began: Instant::now(),
            current_us: AtomicU64::new(0),
            delay_us: AtomicU64::new(0),
            log_end: AtomicU64::new(0),
            heard_us: AtomicU64::new(0),
        }
    }
}

impl Lag {
    /// How old the state is that readers see, at most.
    pub(crate) fn age(&self) -> Duration {
        let current = Duration::from_micros(self.current_us.load(Ordering::Acquire));
        self.began.elapsed().saturating_sub(current)
    }

    /// How much of the log is not applied, in bytes.
    pub(crate) fn bytes(&self, applied: Lsn) -> u64 {
        self.log_end.load(Ordering::Acquire).saturating_sub(applied.0)
    }

    /// Time since the log last answered.
    pub(super) fn silence(&self) -> Duration {
        self.began.elapsed().saturating_sub(Duration::from_micros(self.heard_us.load(Ordering::Acquire)))
    }

    fn reached(&self, at: Instant) {
        let current = at.saturating_duration_since(self.began).as_micros() as u64;
        self.current_us.fetch_max(current, Ordering::AcqRel);
        self.delay_us.store(at.elapsed().as_micros() as u64, Ordering::Release);
    }

    /// How long it takes until what is durable is applied; `ahead`: since when some of the log has not been.
    fn delay(&self, ahead: Option<Instant>) -> Duration {
        let last = Duration::from_micros(self.delay_us.load(Ordering::Acquire));
        ahead.map_or(last, |since| since.elapsed().max(last))
    }
}

/// The task that reports to the log; ends when dropped.
pub(crate) struct Reporting(JoinHandle<()>);

impl Drop for Reporting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Reporting {
    pub(crate) fn start(engine: &Arc<Engine>, log: Arc<dyn LogClient>) -> Self {
        let engine = Arc::downgrade(engine);
        Self(tokio::spawn(async move {
            // An end of the log that is not applied yet, and when it was the end.
            let mut ahead: Option<(Instant, Lsn)> = None;
            while let Some(engine) = engine.upgrade() {
                let Some(standby) = &engine.standby else { return };
                let asked = Instant::now();
                let (name, applied_lsn) = (engine.config.name.clone(), engine.positions.durable());
                let lag = standby.lag.delay(ahead.map(|(since, _)| since));
                let report = StatusCaller::Replica(ReplicaReport { name, applied_lsn, lag });
                let answer = log.status_for(engine.config.branch, &report);
                if let Ok(Ok(status)) = timeout(ANSWER_WITHIN, answer).await {
                    standby.lag.log_end.fetch_max(status.durable_lsn.0, Ordering::AcqRel);
                    standby.lag.heard_us.store(standby.lag.began.elapsed().as_micros() as u64, Ordering::Release);
                    ahead.get_or_insert((asked, status.durable_lsn));
                }
                while let Some((at, end)) = ahead {
                    if standby.has_read(end) {
                        standby.lag.reached(at);
                        ahead = None;
                    } else if asked.elapsed() < REPORT_EVERY {
                        tokio::time::sleep(LOOK_EVERY).await;
                    } else {
                        break;
                    }
                }
                drop(engine);
                tokio::time::sleep(REPORT_EVERY.saturating_sub(asked.elapsed())).await;
            }
        }))
    }
}
