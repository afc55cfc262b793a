//! The comparison of a log with its stored recovery point, which reveals a log that is an older copy.
//!
//! The archive has commits long before layers have them, so page servers cannot notice that a copy lacks them. A node therefore reads
//! the recovery point at startup, and answers no request as the leader unless it has that point's last command. Commits must not
//! depend on the object store, so this read may fail. The archiver repeats the comparison before it first writes.

use std::time::Duration;

use alluvium_logstore_api::archive::Lineage;
use alluvium_logstore_api::client::LogError;
use alluvium_objects::ObjectStore;
use alluvium_storage::LogPosition;
use alluvium_storage::object::ObjectError;

use super::{RecoveryError, RecoveryObject};
use crate::LogStore;
use crate::client::local::LocalClient;

/// The time for which a starting node waits for the recovery point.
const READ_WITHIN: Duration = Duration::from_secs(2);

/// The last command of a stored recovery point.
#[derive(Clone, Copy)]
pub(crate) struct ArchivedEnd {
    lineage: Lineage,
    position: LogPosition,
}

/// Reads the recovery point of `store`, with which the node then compares its log. To be called before the node serves requests.
pub async fn read_archived_end(log: &LogStore, store: &ObjectStore) {
    let read = tokio::time::timeout(READ_WITHIN, log.local_client().read_archived_end(store)).await;
    if !matches!(read, Ok(Ok(()))) {
        tracing::warn!("cannot compare the WAL with its archive yet, because the object store does not answer");
    }
}

/// Refuses the log of a single node if it is older than the recovery point of `store`.
pub async fn check_alone(log: &LogStore, store: &ObjectStore) -> Result<(), LogError> {
    read_archived_end(log, store).await;
    log.local_client().check_archived_end().await
}

impl LocalClient {
    pub(super) async fn read_archived_end(&self, store: &ObjectStore) -> Result<(), ObjectError> {
        let point = match RecoveryObject::read(store).await {
            Ok(Some((found, _))) => found.point,
            Err(RecoveryError::Object(error)) => return Err(error),
            // The recorder reports a point that is missing or unreadable.
            Ok(None) | Err(RecoveryError::Damaged(_) | RecoveryError::Version(_)) => return Ok(()),
        };
        let end = point.state.history.newest().map(|position| ArchivedEnd { lineage: point.lineage, position });
        *self.archived_end.lock() = end;
        Ok(())
    }

    /// Fails with [`LogError::RolledBack`] if the log lacks the last command of the recovery point that was read.
    pub(crate) async fn check_archived_end(&self) -> Result<(), LogError> {
        let Some(ArchivedEnd { lineage, position }) = *self.archived_end.lock() else { return Ok(()) };
        // A node that only lags fails at the linearizable read, or has the command after it. A point of another lineage is from
        // before or after a restore, and says nothing about this log.
        if !self.has_applied(Some(position))
            && Lineage::read(self).await? == lineage
            && self.committed_tail.history().excludes(position)
        {
            let reason = format!(
                "its archive in the object store has Raft entry {}, which it lacks (if the current log is lost, empty the log's \
                 directories and run `alluvium ctl disaster-recovery`)",
                position.index
            );
            return Err(LogError::RolledBack { reason });
        }
        self.archived_end.lock().take_if(|end| end.position == position);
        Ok(())
    }
}
