//! The report of a leader that has no store, although its log has an archive.
//!
//! Readers of the metadata map take the lack of an [`ArchiveLagRecord`] as proof that the archive is within its limit. So a leader that
//! runs no archiver must publish that record too. The next leader that archives withdraws it.

use std::convert::Infallible;
use std::time::Duration;

use alluvium_logstore_api::archive::{ArchiveLagRecord, RecoveryPointRecord};
use metrics::gauge;
use tokio::time::{Instant, sleep};

use super::recorder::{has_grown, publish_late};
use crate::LogStore;

/// The interval at which a node checks whether it leads a log that has an archive.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The interval between warnings, and between the checks of a leader whose log has no archive.
const REMINDER: Duration = Duration::from_secs(60);
const REASON: &str = "the leading log node has no --store, or has --no-archive";

/// Reports the archive as late while this node leads. To be run by a node that has no archiver.
pub async fn report_unarchived(log: &LogStore) -> Infallible {
    let log = log.local_client();
    let mut leading_since: Option<Instant> = None;
    let mut published_lag: Option<Duration> = None;
    let mut warned_at: Option<Instant> = None;
    loop {
        sleep(CHECK_EVERY).await;
        // Only the leader answers.
        let found = RecoveryPointRecord::read(&*log).await;
        let Ok(Some(point)) = found else {
            if leading_since.take().is_some() {
                gauge!("alluvium_log_archive_lag_seconds").set(0.0);
            }
            published_lag = None;
            if found.is_ok() {
                sleep(REMINDER).await;
            }
            continue;
        };
        let lag = leading_since.get_or_insert_with(Instant::now).elapsed();
        gauge!("alluvium_log_archive_lag_seconds").set(lag.as_secs_f64());
        gauge!("alluvium_log_archive_max_lag_seconds").set(Duration::from_micros(point.max_lag_us).as_secs_f64());
        if published_lag.is_none_or(|published| has_grown(published, lag)) {
            let record = ArchiveLagRecord { lag, reason: REASON.to_owned() };
            published_lag = publish_late(&log, Some(record.encode())).await.is_ok().then_some(lag);
        }
        if warned_at.is_none_or(|at| at.elapsed() >= REMINDER) {
            warned_at = Some(Instant::now());
            tracing::warn!(
                "WAL is accumulating: an archive exists, but the leading log node is not archiving to it; set --store"
            );
        }
    }
}
