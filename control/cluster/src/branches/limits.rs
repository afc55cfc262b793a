//! Changes of the limits of a branch. Its computes read them from its record.

use alluvium_directory::record::{BranchRecord, MAIN_NAME};
use alluvium_directory::terms::ResourceLimits;

use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::{BranchStatus, Storage, live};

impl Storage {
    /// Replaces the limits of a branch other than `main`.
    pub async fn set_limits(&self, name: &str, limits: ResourceLimits) -> Result<BranchStatus, Refusal> {
        let found = self.directory.load().await?;
        let BranchRecord { branch, name, .. } = live(&found, name)?;
        if name == MAIN_NAME {
            let message = format!("branch {name:?} cannot have limits; give budgets to its roles instead");
            return Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        }
        self.directory.change_branch(*branch, &|found| Ok(found.map(|found| BranchRecord { limits, ..found }))).await?;
        self.record(Event::info("branch.limits_changed", name, format!("the limits of branch {name} were changed")))
            .await;
        self.branch(&branch.to_string()).await
    }
}
