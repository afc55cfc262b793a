//! Names of branches, which a restore in place exchanges.
//!
//! A branch's number and history never change. A restore makes a new branch and swaps its name with that of the old one. Both names
//! change in one record, which overrides the branches' own records, so every name has exactly one branch at all times.
//!
//! A restore swaps the names, then takes the old branch's next epoch. A primary takes its epoch, then checks its name. One of them
//! always sees the other, so no commit is acknowledged under the old name once the restore has returned.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_storage::BranchId;
use futures::StreamExt;

use super::directory::NAMES;
use super::record::{BranchRecord, MAIN_BRANCH, MAIN_NAME, decode_names, encode_names};
use crate::{Directory, DirectoryError, Snapshot};

/// Pause before a broken watch is opened again.
pub const WATCH_AGAIN: Duration = Duration::from_millis(250);

impl Snapshot {
    /// The branch named `main`: the first one, until a restore in place replaces it.
    pub fn main_branch(&self) -> BranchId {
        self.branch(MAIN_NAME).map_or(MAIN_BRANCH, |record| record.branch)
    }
}

impl Directory {
    /// Reads the directory and returns the branch that is now named `main`.
    pub async fn main_branch(&self) -> Result<BranchId, DirectoryError> {
        Ok(self.load().await?.main_branch())
    }

    /// Gives branches new names, all at once. Refused if one has been renamed since its record was read.
    pub(crate) async fn set_names(&self, wanted: &[(&BranchRecord, &str)]) -> Result<(), DirectoryError> {
        let snapshot = self.load().await?;
        let swap = |found: Option<BTreeMap<BranchId, String>>| {
            let mut names = found.unwrap_or_default();
            names.retain(|branch, _| !snapshot.is_gone(*branch));
            for (record, new_name) in wanted {
                if names.insert(record.branch, (*new_name).to_owned()).is_some_and(|name| name != record.name) {
                    return Err(DirectoryError::Refused(format!("branch {:?} was restored concurrently", record.name)));
                }
            }
            Ok(Some(names))
        };
        self.change(NAMES, &|bytes| decode_names(bytes), &encode_names, &swap).await
    }

    /// Removes the name that a restore in place has given to a branch, so that the name in its own record applies.
    pub(crate) async fn forget_swapped_name(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let forget = |mut found: Option<BTreeMap<BranchId, String>>| {
            if let Some(names) = &mut found {
                names.remove(&branch);
            }
            Ok(found)
        };
        self.change(NAMES, &|bytes| decode_names(bytes), &encode_names, &forget).await
    }

    /// Writes a name into the branch's own record, where programs from before `pages/names` read it.
    pub(crate) async fn copy_name(&self, branch: BranchId, name: &str) -> Result<(), DirectoryError> {
        let rename = |found: BranchRecord| match found.is_unnamed() {
            true => found,
            false => BranchRecord { name: name.to_owned(), ..found },
        };
        self.change_branch(branch, &|found| Ok(found.map(rename))).await
    }

    /// Takes the name from a branch that is being deleted, so that a new one can have it.
    pub async fn release_name(&self, branch: BranchId) -> Result<(), DirectoryError> {
        let release = |found: BranchRecord| match found.is_live() {
            true => found,
            false => BranchRecord { name: branch.to_string(), ..found },
        };
        self.change_branch(branch, &|found| Ok(found.map(release))).await
    }

    /// Whether a branch that had `name` has another one now.
    pub async fn is_renamed(&self, branch: BranchId, name: &str) -> Result<bool, DirectoryError> {
        let Some(found) = self.metadata.get(NAMES).await? else { return Ok(false) };
        Ok(decode_names(&found.bytes)?.get(&branch).is_some_and(|now| now != name))
    }

    /// Resolves when the branch no longer has `name`. Keeps waiting through outages of the log service.
    pub async fn renamed(&self, branch: BranchId, name: &str) {
        loop {
            if let Ok(mut states) = self.metadata.watch(NAMES).await {
                while let Some(Ok(state)) = states.next().await {
                    if state.values.is_empty() {
                        continue;
                    }
                    // A watch may show a state that is older than `name`.
                    match self.is_renamed(branch, name).await {
                        Ok(true) => return,
                        Ok(false) => {}
                        Err(_) => break,
                    }
                }
            }
            tokio::time::sleep(WATCH_AGAIN).await;
        }
    }
}
