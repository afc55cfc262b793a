//! The check before a compute starts: the log must continue the pages that page servers have.
//!
//! A page server serves a shard only with the object store's own log. A primary that did not wait for that would take a lost log
//! for a new database, or write an older copy on until it passed for the current one.

use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_pageserver_api::client::PageClient;
use alluvium_storage::BranchId;
use tokio::time::{Instant, sleep, timeout};

use crate::compute::StartError;

/// Pause between two requests.
const ASK_EVERY: Duration = Duration::from_millis(20);
/// The timeout of a request. By then, the shards of an unresponsive server may have moved.
const ANSWER_WITHIN: Duration = Duration::from_secs(3);
/// Interval of warnings about the wait.
const WARN_EVERY: Duration = Duration::from_secs(5);

/// Waits until page servers serve `branch`, and refuses a log that ends before their pages.
pub async fn check_log(log: &dyn LogClient, pages: &dyn PageClient, branch: BranchId) -> Result<(), StartError> {
    let mut warned = Instant::now();
    let pages_lsn = loop {
        let reason = match timeout(ANSWER_WITHIN, pages.status(branch)).await {
            Ok(Ok(status)) => break status.ingested_lsn,
            Ok(Err(error)) => error.to_string(),
            Err(_) => "no answer".to_owned(),
        };
        if warned.elapsed() >= WARN_EVERY {
            tracing::warn!(reason, "waiting for page servers to become available");
            warned = Instant::now();
        }
        sleep(ASK_EVERY).await;
    };
    let end_lsn = log.status(branch).await?.durable_lsn;
    if end_lsn < pages_lsn { Err(StartError::LogBehind { end_lsn, pages_lsn }) } else { Ok(()) }
}
