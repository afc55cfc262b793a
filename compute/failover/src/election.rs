//! Election of the next primary among the standbys of a branch.
//!
//! The log's leader knows for how long the holder of the branch's epoch has been silent. Standbys poll it, and claim the next epoch
//! in the metadata map before they take it, so that only one of them goes ahead. A wrong guess is harmless: the log accepts the
//! newest epoch only, and a primary that is replaced ends.

use std::time::Duration;

use alluvium_logstore::client::{LogClient, LogError, MetadataClient, SwapOutcome};
use alluvium_storage::{BranchId, Epoch, Lsn};
use bytes::Bytes;
use tokio::time::{Instant, sleep};

/// Pause between two requests to the log.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A claim that has not led to a new epoch within this time may be replaced: its standby has probably failed.
pub(crate) const CLAIM_TIMEOUT: Duration = Duration::from_secs(3);

/// The candidacy of one node.
pub(crate) struct Election<'a> {
    metadata: &'a dyn MetadataClient,
    branch: BranchId,
    name: &'a str,
    /// The claim of another standby, and when this node first saw it.
    rival: Option<(Bytes, Instant)>,
}

impl<'a> Election<'a> {
    /// The candidacy of the node called `name`.
    pub(crate) fn new(metadata: &'a dyn MetadataClient, branch: BranchId, name: &'a str) -> Self {
        Election { metadata, branch, name, rival: None }
    }

    /// Resolves when the branch has had no primary for `silence` and this node holds the claim to the next epoch.
    pub(crate) async fn win(mut self, log: &dyn LogClient, silence: Duration) {
        loop {
            if let Ok(status) = log.status(self.branch).await
                && status.writer_silence.is_some_and(|silent| silent >= silence)
            {
                match self.claim(status.epoch).await {
                    Ok(true) => return,
                    Ok(false) => {}
                    Err(error) => tracing::warn!(%error, "cannot register as the new primary with the log service"),
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Tries to become the successor of the holder of `epoch`.
    pub(crate) async fn claim(&mut self, epoch: Epoch) -> Result<bool, LogError> {
        let key = format!("compute/next/{}", self.branch);
        let ours = Bytes::from(format!("{epoch} {}", self.name));
        let found = self.metadata.get(&key).await?;
        if let Some(found) = found.as_ref().filter(|found| found.bytes.starts_with(format!("{epoch} ").as_bytes())) {
            if found.bytes == ours {
                return Ok(true);
            }
            self.rival.take_if(|(known, _)| *known != found.bytes);
            let (_, since) = self.rival.get_or_insert_with(|| (found.bytes.clone(), Instant::now()));
            if since.elapsed() < CLAIM_TIMEOUT {
                return Ok(false);
            }
        }
        let swapped = self.metadata.compare_and_swap(&key, found.map(|found| found.version), Some(ours)).await?;
        Ok(matches!(swapped, SwapOutcome::Swapped { .. }))
    }
}

/// Waits until the branch has had a primary, and its log is not empty.
pub(crate) async fn wait_for_first_primary(log: &dyn LogClient, branch: BranchId) {
    while !log.status(branch).await.is_ok_and(|status| status.epoch > Epoch(0) && status.durable_lsn > Lsn::ZERO) {
        sleep(POLL_INTERVAL).await;
    }
}
