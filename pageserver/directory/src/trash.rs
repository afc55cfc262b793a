//! Deleted branches that can be brought back, and the protection of branches.
//!
//! ```text
//! live ── trash ──► in the trash ── purge ──► being deleted, or hidden while it has descendants
//!   ▲                    │
//!   └──── undelete ──────┘
//! ```
//!
//! A branch in the trash has no name and no primary. It keeps its layers, its log and its history, and backups include it.
//! Each step is one compare-and-swap of the branch's record. So of a purge and an undeletion only one succeeds, and no step deletes
//! a branch that is protected.

use alluvium_logstore_api::time::TwoClocks;
use alluvium_storage::BranchId;

use super::branches::{Branches, check_name, refuse_protected, refused};
use super::record::{BranchRecord, MAIN_NAME, Trashed};
use crate::{Directory, DirectoryError};

impl Branches {
    /// Deletes a branch so that [`Branches::undelete`] can bring it back. Its name is free at once.
    pub async fn trash(&self, record: &BranchRecord, clocks: TwoClocks) -> Result<(), DirectoryError> {
        let branch = record.branch;
        if record.name == MAIN_NAME {
            return refused(format!("branch {MAIN_NAME:?} cannot be deleted"));
        }
        let trashed = Trashed { since: clocks.stamp(), name: record.name.clone() };
        let mark = |found: Option<BranchRecord>| match found {
            Some(found) if found.is_live() => {
                refuse_protected(&found, "deleted")?;
                Ok(Some(BranchRecord { trashed: Some(trashed.clone()), ..found }))
            }
            // Another deletion came first.
            other => Ok(other),
        };
        self.directory.change_branch(branch, &mark).await?;
        let now = self.directory.load().await?;
        if now.branches.get(&branch).is_some_and(|now| now.name != record.name && !now.is_unnamed()) {
            self.directory.take_out_of_trash(branch).await?;
            return refused(format!("branch {:?} was restored concurrently", record.name));
        }
        // Fences the branch's primary, so that no further commit is acknowledged.
        self.log.acquire_epoch(branch).await?;
        self.directory.release_name(branch).await
    }

    /// Brings a branch back from the trash under a name.
    pub async fn undelete(&self, record: &BranchRecord, name: &str) -> Result<(), DirectoryError> {
        check_name(name)?;
        let branch = record.branch;
        let is_taken = || async {
            let found = self.directory.load().await?;
            Ok::<_, DirectoryError>(found.branches.values().any(|other| other.name == name && other.branch != branch))
        };
        if is_taken().await? {
            return refused(format!("branch {name:?} already exists"));
        }
        // The name from an earlier restore in place would override the new one.
        self.directory.forget_swapped_name(branch).await?;
        let revive = |found: Option<BranchRecord>| match found {
            Some(found) if found.is_in_trash() => {
                Ok(Some(BranchRecord { trashed: None, name: name.to_owned(), ..found }))
            }
            // An answer that got lost: the change is ours.
            Some(found) if found.is_live() && found.name == name => Ok(Some(found)),
            _ => refused(format!("branch {branch} was purged or brought back concurrently")),
        };
        self.directory.change_branch(branch, &revive).await?;
        // The creator of a branch also writes its name first and then looks for others, so one of the two sees the other.
        if is_taken().await? {
            let back = |found| BranchRecord { trashed: record.trashed.clone(), name: branch.to_string(), ..found };
            self.directory.change_branch(branch, &|found| Ok(found.map(back))).await?;
            return refused(format!("branch {name:?} was created concurrently"));
        }
        Ok(())
    }

    /// Protects a live branch against deletion, expiry and restore in place, or ends that protection.
    pub async fn protect(&self, branch: BranchId, is_protected: bool) -> Result<(), DirectoryError> {
        let change = |found: Option<BranchRecord>| match found {
            Some(found) if found.is_live() => Ok(Some(BranchRecord { is_protected, ..found })),
            _ => refused(format!("branch {branch} was deleted concurrently")),
        };
        self.directory.change_branch(branch, &change).await
    }
}

impl Directory {
    /// Whether a branch has been deleted, be it for good or not. False for one that no page server has registered yet.
    pub async fn is_deleted(&self, branch: BranchId) -> Result<bool, DirectoryError> {
        let found = self.metadata.get(&format!("{}{branch}", crate::BRANCHES)).await?;
        let record = found.map(|found| BranchRecord::decode(&found.bytes)).transpose()?;
        Ok(record.is_some_and(|record| !record.is_live()))
    }

    /// Takes back a deletion that has overlapped with a restore in place. The name that the restore has given applies again.
    pub(crate) async fn take_out_of_trash(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let revive = |mut found: BranchRecord| {
            if let Some(trashed) = found.trashed.take() {
                found.name = trashed.name;
            }
            found
        };
        self.change_branch(branch, &|found| Ok(found.map(revive))).await
    }
}
