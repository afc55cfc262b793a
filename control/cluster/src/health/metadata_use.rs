//! The warning before the cluster's metadata is full.
//!
//! The log service keeps branches, leases, events and the other records of the cluster in one map of limited size. A
//! full map refuses every new record, so the problem begins while there is still room for a failover or a split.

use std::time::Duration;

use alluvium_logstore_api::client::MetadataClient;
use alluvium_logstore_api::limits::MAX_METADATA_BYTES;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::health::events::Severity;
use crate::health::{Problem, ProblemKind};
use crate::instances::operation::Refusal;

/// The problem begins at this size. New branches are refused later, at three quarters of the limit.
const WARNING_BYTES: usize = MAX_METADATA_BYTES / 5 * 3;
/// A measurement reads the whole map, so its result is used for this long.
const MEASURED_EVERY: Duration = Duration::from_secs(10);

/// The size of the metadata map as one monitor has last measured it, in bytes, with the time of that measurement.
#[derive(Default)]
pub(crate) struct MetadataUse(Mutex<Option<(usize, Instant)>>);

impl MetadataUse {
    /// Returns the problem of a metadata map that is nearly full. Fails if the log service does not answer.
    pub(crate) async fn problem(&self, metadata: &dyn MetadataClient) -> Result<Option<Problem>, Refusal> {
        let measured = *self.0.lock();
        if let Some((used_bytes, time)) = measured
            && time.elapsed() < MEASURED_EVERY
        {
            return Ok(problem_at(used_bytes));
        }
        let records = metadata.list("").await?;
        let used_bytes = records.iter().map(|(key, value)| key.len() + value.bytes.len()).sum();
        *self.0.lock() = Some((used_bytes, Instant::now()));
        Ok(problem_at(used_bytes))
    }
}

fn problem_at(used_bytes: usize) -> Option<Problem> {
    if used_bytes < WARNING_BYTES {
        return None;
    }
    let percent = used_bytes * 100 / MAX_METADATA_BYTES;
    let limit_mib = MAX_METADATA_BYTES >> 20;
    let message = format!("the cluster's metadata takes {percent} % of its limit of {limit_mib} MiB");
    Some(Problem::new(Severity::Warning, ProblemKind::MetadataFilling, "metadata", message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_comes_before_branches_are_refused() {
        assert_eq!(problem_at(MAX_METADATA_BYTES / 2), None);
        let problem = problem_at(MAX_METADATA_BYTES / 4 * 3).expect("a problem");
        assert_eq!(problem.message, "the cluster's metadata takes 75 % of its limit of 4 MiB");
    }
}
