//! The directory's part in a restore, and the limits that keep page servers from destroying what a restore needs.
//!
//! A restore takes the database back to the log's newest recovery point. Layers beyond that point can be hidden again, but history
//! that was dropped and branches that were swept cannot be brought back. So both wait for the point.

use alluvium_logstore_api::archive::{Lineage, RecoveryPointRecord, recoverable_end};
use alluvium_storage::{BranchId, Lsn};
use bytes::Bytes;

use super::directory::NEXT_BRANCH;
use super::record::encode_number;
use crate::{BRANCHES, Directory, DirectoryError, STORE, Snapshot};

impl Directory {
    /// The lineage of the log that holds the directory.
    pub async fn lineage(&self) -> Result<Lineage, DirectoryError> {
        Ok(Lineage::read(&*self.metadata).await?)
    }

    /// The LSN of a branch that a restore would reach at least; `None` if the log is not archived.
    pub async fn recoverable_lsn(&self, snapshot: &Snapshot, branch: BranchId) -> Result<Option<Lsn>, DirectoryError> {
        let parent = snapshot.branches.get(&branch).and_then(|record| record.parent);
        let begin = parent.map_or(Lsn::ZERO, |(_, branch_lsn)| branch_lsn);
        Ok(recoverable_end(&*self.metadata, branch).await?.map(|end| end.advance(begin.0)))
    }

    /// Whether a restore would find a branch's record as it is now. True if the log is not archived.
    pub async fn is_archived(&self, branch: BranchId) -> Result<bool, DirectoryError> {
        let Some(point) = RecoveryPointRecord::read(&*self.metadata).await? else { return Ok(true) };
        let record = self.metadata.get(&format!("{BRANCHES}{branch}")).await?;
        Ok(record.is_some_and(|record| record.version <= point.index))
    }

    /// Gives a restored directory, which no server uses yet, a new identity and the number of its next branch.
    pub async fn renew(&self, identity: &str, next_branch: BranchId) -> Result<(), DirectoryError> {
        for (key, value) in [(STORE, Bytes::from(identity.to_owned())), (NEXT_BRANCH, encode_number(next_branch))] {
            let version = self.metadata.get(key).await?.map(|found| found.version);
            self.metadata.compare_and_swap(key, version, Some(value)).await?;
        }
        Ok(())
    }
}
