//! [`Reporting`]: exchanges a read replica's position for the end of the log.

use std::sync::Arc;
use std::time::Duration;

use alluvium_logstore_api::client::{LogClient, ReplicaReport, StatusCaller};
use alluvium_storage::Lsn;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::engine::Engine;

/// The interval between two reports to the log.
pub(crate) const REPORT_EVERY: Duration = Duration::from_millis(100);
/// The interval between two reports while the log does not grow.
pub(crate) const IDLE_REPORT_EVERY: Duration = Duration::from_millis(250);
/// The time without new log after which reports slow down.
const IDLE_AFTER: Duration = Duration::from_secs(5);
/// The interval at which a lagging replica checks whether it has caught up.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// The timeout of a report to the log.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);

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
        // UNSUPERVISED: the task reports the position of the whole replica.
        Self(tokio::spawn(async move {
            // An end of the log that is not applied yet, when it was the end, and its age then.
            let mut ahead: Option<(Instant, Lsn, Duration)> = None;
            // The position of the last report, and the time of the first report with that position.
            let mut unchanged = (Lsn::ZERO, Instant::now());
            while let Some(engine) = engine.upgrade() {
                let Some(standby) = &engine.standby else { return };
                let asked = Instant::now();
                let name = engine.config.name.clone();
                let applied_lsn = engine.positions.durable();
                if unchanged.0 != applied_lsn {
                    unchanged = (applied_lsn, asked);
                }
                let lag = standby.lag.delay(ahead.map(|(since, ..)| since));
                let report = StatusCaller::Replica(ReplicaReport { name, applied_lsn, lag });
                let backup_age = log.backup_age(engine.config.branch).unwrap_or_default();
                let answer = log.status_for(engine.config.branch, &report);
                if let Ok(Ok(status)) = timeout(ANSWER_WITHIN, answer).await {
                    standby.lag.heard(status.durable_lsn);
                    ahead.get_or_insert((asked, status.durable_lsn, backup_age));
                }
                while let Some((at, end, backup_age)) = ahead {
                    if standby.has_read(end) {
                        standby.lag.set_backup_age(backup_age);
                        standby.lag.reached(at);
                        ahead = None;
                    } else if asked.elapsed() < REPORT_EVERY {
                        tokio::time::sleep(LOOK_EVERY).await;
                    } else {
                        break;
                    }
                }
                let is_idle = ahead.is_none() && unchanged.1.elapsed() >= IDLE_AFTER;
                let interval = if is_idle { IDLE_REPORT_EVERY } else { REPORT_EVERY };
                drop(engine);
                tokio::time::sleep(interval.saturating_sub(asked.elapsed())).await;
            }
        }))
    }
}
