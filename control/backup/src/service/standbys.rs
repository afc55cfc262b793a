//! The regional standbys as the first region sees them. They write nothing and call no other process, so their metrics are fetched.

use std::time::Duration;

use alluvium_cluster::health::events::Severity;
use alluvium_cluster::health::{Problem, ProblemKind};
use futures::future::join_all;
use tokio::time::{Instant, sleep, timeout};

use super::{Backups, Service};
use crate::error::BackupError;
use crate::region::FollowerState;

/// The interval between requests to a standby. It is also the timeout of a request.
const ASK_EVERY: Duration = Duration::from_secs(5);
/// A standby with a greater lag is behind, unless it has replayed the newest backup.
const MAX_LAG: Duration = Duration::from_secs(30);
/// The time for which a standby must be behind to be a problem. After an idle time it takes some seconds to notice a backup.
const BEHIND_FOR: Duration = Duration::from_secs(20);

/// The last answer of a regional standby.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StandbyReport {
    /// The standby's admin address.
    pub address: String,
    /// The standby's state, or the reason why it has not responded.
    pub state: Result<FollowerState, BackupError>,
    /// The newest backup that the standby has read.
    pub backup: Option<u64>,
    /// The standby's lag, if known.
    pub lag: Option<Duration>,
    /// The bytes of log in `backup` that the standby has not replayed.
    pub replay_bytes: u64,
    /// The time since which every response has shown the standby to be behind.
    behind_since: Option<Instant>,
}

impl StandbyReport {
    /// Reads a standby's metrics, which are in Prometheus's text format.
    fn of(address: &str, metrics: Result<String, BackupError>) -> StandbyReport {
        let value = |series: &str| {
            let mut lines = metrics.as_deref().ok()?.lines();
            lines.find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse::<f64>().ok())
        };
        let is_in = |state: &FollowerState| {
            value(&format!("alluvium_standby_state{{state=\"{}\"}}", state.name())).is_some_and(|value| value > 0.0)
        };
        let state = FollowerState::ALL.into_iter().find(is_in);
        StandbyReport {
            address: address.to_owned(),
            state: state.ok_or_else(|| {
                metrics.clone().err().unwrap_or(BackupError::Refused("it is not a regional standby".to_owned()))
            }),
            backup: value("alluvium_standby_backup_id").map(|id| id as u64),
            lag: value("alluvium_standby_lag_seconds").and_then(|seconds| Duration::try_from_secs_f64(seconds).ok()),
            replay_bytes: value("alluvium_standby_replay_bytes").unwrap_or(0.0) as u64,
            behind_since: None,
        }
    }

    /// Returns whether the standby is behind. Its lag is ignored once it has replayed the newest backup, because the
    /// lag then only shows how long the first region has been idle.
    fn is_behind(&self, newest: Option<u64>) -> bool {
        let has_newest = self.backup == newest && self.replay_bytes == 0;
        self.state != Ok(FollowerState::Following) || (!has_newest && self.lag.is_none_or(|lag| lag > MAX_LAG))
    }

    /// Returns a description of the problem, if the standby has been behind for long enough.
    pub fn problem(&self) -> Option<String> {
        self.behind_since.filter(|since| since.elapsed() >= BEHIND_FOR)?;
        let condition = match (&self.state, self.lag) {
            (Err(reason), _) => format!("does not answer: {reason}"),
            (Ok(state), Some(lag)) => format!("is {}, and {} s behind", state.name(), lag.as_secs()),
            (Ok(state), None) => format!("is {}, and its lag is unknown", state.name()),
        };
        Some(format!("the regional standby {} {condition}", self.address))
    }
}

impl Service {
    /// The last answers of the regional standbys that the settings name.
    pub fn standbys(&self) -> Vec<StandbyReport> {
        self.standbys.lock().clone()
    }

    pub(super) fn standby_problems(&self) -> Vec<Problem> {
        let problem = |report: &StandbyReport| {
            Some(Problem::new(Severity::Warning, ProblemKind::StandbyBehind, &report.address, report.problem()?))
        };
        self.standbys.lock().iter().filter_map(problem).collect()
    }

    /// Polls the standbys indefinitely. Returns at once if there are none.
    pub(super) async fn watch_standbys(&self, settings: &Backups) {
        while !settings.standbys.is_empty() {
            let mut reports = join_all(settings.standbys.iter().map(|address| self.ask_standby(address))).await;
            let newest = settings.store.last_seen().newest.map(|newest| newest.value.id);
            let before = self.standbys();
            for (index, report) in reports.iter_mut().enumerate() {
                let since = before.get(index).and_then(|before| before.behind_since).unwrap_or_else(Instant::now);
                report.behind_since = report.is_behind(newest).then_some(since);
            }
            *self.standbys.lock() = reports;
            sleep(ASK_EVERY).await;
        }
    }

    async fn ask_standby(&self, address: &str) -> StandbyReport {
        let answer = timeout(ASK_EVERY, self.inspector.fetch_metrics(address)).await;
        StandbyReport::of(
            address,
            answer.unwrap_or_else(|_| Err(BackupError::Unavailable("the request has timed out".to_owned()))),
        )
    }
}
