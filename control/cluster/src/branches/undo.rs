//! The undoing of a restore in place: the saved branch takes back its former name.
//!
//! Replication slots, subscriptions and jobs belong to the number of a branch. A copy of the saved branch would have none of them, so the
//! saved branch itself returns, and the copy takes its place.
//!
//! ```text
//!                 branch 1        branch 2        branch 3
//!   before        saved           main
//!   step aside    main-before-2   main                         the primary of branch 1 is fenced
//!   copy          main-before-2   main            saved        with every commit of branch 1
//!   restore       main            main-before-2   saved
//! ```

use alluvium_directory::Snapshot;
use alluvium_directory::branches::BranchPoint;
use alluvium_directory::record::BranchRecord;
use alluvium_directory::terms::Terms;
use alluvium_storage::BranchId;

use crate::metadata::{change, decode};
use crate::storage::live;
use crate::{Refusal, Source, Storage};

fn key(branch: BranchId) -> String {
    format!("branches/former-name/{branch}")
}

impl Storage {
    /// The name that a branch had until a restore in place saved it. `None` for any other branch.
    pub async fn former_name(&self, number: u64) -> Result<Option<String>, Refusal> {
        let key = key(BranchId(number));
        self.metadata.get(&key).await?.map(|found| decode(&key, &found)).transpose()
    }

    pub(crate) async fn store_former_name(&self, branch: BranchId, name: Option<&str>) -> Result<(), Refusal> {
        change(&*self.metadata, &key(branch), |_| name.map(str::to_owned)).await
    }

    /// Returns the saved branch that takes its name back if `restored` is restored to `source`. Returns `None` if this
    /// does not undo an earlier restore.
    pub(crate) async fn returning<'a>(
        &self,
        found: &'a Snapshot,
        restored: &BranchRecord,
        source: &Source,
    ) -> Result<Option<&'a BranchRecord>, Refusal> {
        let Source::Branch(saved, BranchPoint::Now) = source else { return Ok(None) };
        let saved = live(found, saved)?;
        let had_name = self.former_name(saved.branch.0).await?.is_some_and(|name| name == restored.name);
        Ok((had_name && saved.branch != restored.branch).then_some(saved))
    }

    /// Renames a branch that an in-place restore saved, and leaves a copy under its previous name. Returns the renamed
    /// branch's record.
    pub(crate) async fn step_aside(&self, saved: &BranchRecord, name: &str) -> Result<BranchRecord, Refusal> {
        self.free_name(&self.directory.load().await?, name).await?;
        let expiry = self.expiries().await?.get(&saved.branch).copied();
        let renamed = self.branches.rename(saved, name).await?;
        let source = Source::Branch(saved.branch.to_string(), BranchPoint::Now);
        let copy = match self.make(&saved.name, &source, Terms { limits: saved.limits, ..Terms::default() }).await {
            Ok(copy) => copy,
            Err(error) => {
                if let Err(error) = self.branches.rename(&renamed, &saved.name).await {
                    tracing::warn!(%error, branch = name, "cannot give a saved branch its name back after a failed restore");
                }
                return Err(error);
            }
        };
        self.store_expiry(copy.branch, expiry).await?;
        self.copy_allowance(saved.branch, copy.branch).await?;
        if saved.retention.is_some() {
            self.branches.retain(&copy.branch.to_string(), saved.retention).await?;
        }
        // The protection belongs to the name.
        if saved.is_protected {
            self.branches.protect(copy.branch, true).await?;
        }
        Ok(renamed)
    }
}
