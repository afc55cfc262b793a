//! The place of each branch's replication slots in the metadata map. Computes define the value.

use std::time::Duration;

use alluvium_logstore::client::{LogClient, LogError, ReplicaReport, StatusCaller};
use alluvium_storage::{BranchId, Lsn};

use crate::instances::presence::GONE_AFTER;
use crate::metadata::{change, decode};
use crate::{Refusal, Storage};

/// The stream under which the holders of slots send heartbeats. No branch has this number.
const HOLDERS: BranchId = BranchId(u64::MAX - 1);

/// The key of a branch's slots.
pub fn key(branch: BranchId) -> String {
    format!("branches/slots/{branch}")
}

/// Sends a compute's heartbeat, and returns the computes that have sent one of late.
pub async fn heartbeat(log: &dyn LogClient, compute: u64) -> Result<Vec<u64>, LogError> {
    let report = ReplicaReport { name: compute.to_string(), applied_lsn: Lsn::ZERO, lag: Duration::ZERO };
    let heard = log.status_for(HOLDERS, &StatusCaller::Replica(report)).await?.replicas.into_iter();
    Ok(heard.filter(|other| other.silence < GONE_AFTER).filter_map(|other| other.report.name.parse().ok()).collect())
}

impl Storage {
    /// Copies the slots to the branch of a restore in place, where they are lost. A consumer that found no slot might create one,
    /// and go on as if nothing had happened.
    pub(crate) async fn copy_replication_slots(&self, from: BranchId, to: BranchId) -> Result<(), Refusal> {
        let Some(found) = self.metadata.get(&key(from)).await? else { return Ok(()) };
        let slots: serde_json::Value = decode(&key(from), &found)?;
        change(&*self.metadata, &key(to), |_| Some(slots.clone())).await
    }

    pub(crate) async fn forget_replication_slots(&self, branch: BranchId) -> Result<(), Refusal> {
        change::<serde_json::Value>(&*self.metadata, &key(branch), |_| None).await
    }
}
