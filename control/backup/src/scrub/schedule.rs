//! The scrubber's schedule and position. They lie in the metadata map, so that one process scrubs at a time, and a restart neither
//! postpones a pass nor begins it anew.

use std::pin::pin;
use std::time::Duration;

use alluvium_logstore_api::client::{LogError, MetadataClient, SwapOutcome};
use alluvium_logstore_api::findings::{self, Report};
use alluvium_logstore_api::time::WallTime;
use alluvium_storage::{BranchId, Lsn};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::{END, Scrubber};
use crate::catalog::OF_BACKUPS;

const SCHEDULE: &str = "volatile/scrubber";
/// The interval between scrub passes.
const PAUSE: Duration = Duration::from_secs(24 * 3600);
/// The interval between checks of unrepaired damage. It is also the time after which an interrupted pass is resumed.
const RETRY: Duration = Duration::from_secs(600);
/// The interval at which the schedule is polled and the position is updated.
const TICK: Duration = Duration::from_secs(10);
/// A damage report about a backup that no recheck has renewed for this long belongs to a store that is no longer used.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);
const BYTES_PER_SECOND: u64 = 8 << 20;
/// Attempts to change the schedule while a pass updates its position.
const SWAPS: usize = 8;

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct Schedule {
    /// The time at which a pass begins or is resumed.
    #[serde(rename = "due_us")]
    due: WallTime,
    /// The position of an unfinished pass in the log archive: a branch, and the start LSN of its next archive object.
    position: Option<(u64, u64)>,
}

impl Schedule {
    /// Stores the schedule, and returns its new version. Returns `None` if another process has changed the schedule.
    async fn store(self, metadata: &dyn MetadataClient, expected: Option<u64>) -> Result<Option<u64>, LogError> {
        let bytes = serde_json::to_vec(&self).expect("numbers are JSON");
        Ok(match metadata.compare_and_swap(SCHEDULE, expected, Some(bytes.into())).await? {
            SwapOutcome::Swapped { version } => version,
            SwapOutcome::Conflict { .. } => None,
        })
    }
}

/// Makes a scrub pass due. A process with access to the stores starts it when it next polls the schedule.
pub(crate) async fn make_due(metadata: &dyn MetadataClient) -> Result<(), LogError> {
    for _ in 0..SWAPS {
        let version = metadata.get(SCHEDULE).await?.map(|found| found.version);
        if Schedule::default().store(metadata, version).await?.is_some() {
            return Ok(());
        }
    }
    Err(LogError::Unavailable {
        reason: "too many concurrent updates of the schedule of storage integrity checks".to_owned(),
    })
}

impl Scrubber {
    /// Scrubs whenever a pass is due, and rechecks while damage lasts or the store of backups fails, without end.
    pub(crate) async fn run(&self) {
        let mut rechecked = Instant::now();
        let mut has_failed = false;
        let mut of_backups = Vec::new();
        let mut abandoned_at = Instant::now();
        loop {
            sleep(TICK).await;
            if self.backups.is_none() && Instant::now() >= abandoned_at {
                match self.withdraw_abandoned(&of_backups).await {
                    Ok(left) => (of_backups, abandoned_at) = (left, Instant::now() + ABANDONED_AFTER),
                    Err(error) => tracing::debug!(%error, "cannot withdraw old reports of damaged backups"),
                }
            }
            if let Err(error) = self.scrub_if_due(&mut has_failed).await {
                tracing::debug!(%error, "cannot access the schedule of storage integrity checks");
            }
            if rechecked.elapsed() >= RETRY {
                if has_failed || findings::lasting(&*self.metadata).await.is_ok_and(|reports| !reports.is_empty()) {
                    let outcome = self.recheck(BYTES_PER_SECOND).await;
                    has_failed = outcome
                        .inspect_err(|error| {
                            tracing::warn!(%error,
                        "cannot recheck the damaged files in the object store")
                        })
                        .is_err();
                }
                rechecked = Instant::now();
            }
        }
    }

    /// Withdraws those of the `earlier` reports that were not renewed, and returns the remaining reports about backups.
    async fn withdraw_abandoned(&self, earlier: &[Report]) -> Result<Vec<Report>, LogError> {
        for report in earlier {
            report.remove(&*self.metadata).await?;
        }
        let reports = findings::lasting(&*self.metadata).await?;
        Ok(reports.into_iter().filter(|report| report.finding.object.ends_with(OF_BACKUPS)).collect())
    }

    async fn scrub_if_due(&self, has_failed: &mut bool) -> Result<(), LogError> {
        let metadata = &*self.metadata;
        let now = &self.clock;
        let Some(found) = metadata.get(SCHEDULE).await? else {
            return Schedule { due: now().after(PAUSE), position: None }.store(metadata, None).await.map(drop);
        };
        let schedule: Schedule = serde_json::from_slice(&found.bytes).unwrap_or_default();
        // A wrong clock only makes a pass early. A much later time is that of a clock that was ahead, and delays nothing.
        let due = schedule.due.trusting_clocks();
        if now().trusting_clocks() < due && due <= now().after(2 * PAUSE).trusting_clocks() {
            return Ok(());
        }
        let position = Mutex::new(schedule.position.map(|(branch, start)| (BranchId(branch), Lsn(start))));
        let unfinished = || Schedule {
            due: now().after(RETRY),
            position: position.lock().map(|(branch, start)| (branch.0, start.0)),
        };
        let Some(mut version) = unfinished().store(metadata, Some(found.version)).await? else { return Ok(()) };
        let mut pass = pin!(self.scrub_from(&position, BYTES_PER_SECOND));
        let outcome = loop {
            if let Ok(outcome) = timeout(TICK, &mut pass).await {
                break outcome;
            }
            let Some(renewed) = unfinished().store(metadata, Some(version)).await? else { return Ok(()) };
            version = renewed;
        };
        *has_failed = outcome.inspect_err(|error| tracing::warn!(%error, "storage integrity check failed")).is_err();
        let is_archive_read = *position.lock() == Some(END);
        let next = if is_archive_read { Schedule { due: now().after(PAUSE), position: None } } else { unfinished() };
        next.store(metadata, Some(version)).await.map(drop)
    }
}
