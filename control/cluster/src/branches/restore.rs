//! Restore in place: a branch's name, and with it its address and its instances, pass to a new branch of an earlier state.
//!
//! ```text
//! new branch made under the name for the former state ──► served ──► names swapped, old primary fenced ──► computes follow
//! ```
//!
//! Only the swap has an effect on clients. A restore that ends before it leaves an ordinary branch, which can be deleted,
//! and may have cleared the expiry of the branch that was to be restored.

use alluvium_pageserver::cluster::directory::DirectoryError;
use alluvium_pageserver::cluster::record::BranchRecord;
use alluvium_storage::Epoch;
use tokio::time::{sleep, timeout};

use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::instances::record::InstanceType;
use crate::storage::{BranchStatus, FOLLOWED_WITHIN, POLL_INTERVAL, Source, Storage, live};

impl Storage {
    /// Restores the branch `name` to `source`, and keeps its former state as the branch `saved_as`, by default `NAME-before-NUMBER`.
    /// Returns both, the restored one first.
    pub async fn restore(
        &self,
        name: &str,
        source: &Source,
        saved_as: Option<&str>,
    ) -> Result<(BranchStatus, BranchStatus), Refusal> {
        let found = self.directory.load().await?;
        let old = live(&found, name)?;
        let saved_as = saved_as.map_or_else(|| format!("{}-before-{}", old.name, old.branch), str::to_owned);
        let new = self.make(&saved_as, source).await?;
        let has_primary = match self.prepare(old, &new).await {
            Ok(has_primary) => has_primary,
            Err(error) => return Err(self.discard(&new, error).await),
        };
        match self.branches.replace(old, &new).await {
            // Another restore has won. After any other error the swap may still take effect.
            Err(lost @ DirectoryError::Refused(_)) => return Err(self.discard(&new, lost.into()).await),
            replaced => replaced?,
        }
        let restored = self.branch(&new.branch.to_string()).await?;
        if let Some((parent, lsn)) = &restored.parent {
            let message =
                format!("branch {} was restored to {lsn} of {parent}; its former state is {saved_as}", old.name);
            self.record(Event::warning("branch.restored", &old.name, message)).await;
        }
        let opened = async {
            while has_primary && !self.log.status(new.branch).await.is_ok_and(|status| status.epoch > Epoch(0)) {
                sleep(POLL_INTERVAL).await;
            }
        };
        // The restore stands, whether or not a compute is there to serve it.
        let _ = timeout(FOLLOWED_WITHIN, opened).await;
        Ok((restored, self.branch(&old.branch.to_string()).await?))
    }

    /// Deletes the branch of a restore that has failed with `error`, unless it has taken the name after all. Returns `error`.
    async fn discard(&self, new: &BranchRecord, error: Refusal) -> Refusal {
        let discarded = async {
            if !self.directory.is_renamed(new.branch, &new.name).await? {
                self.remove(&new.branch.to_string()).await?;
            }
            Ok::<_, Refusal>(())
        };
        if let Err(error) = discarded.await {
            tracing::warn!(
                %error, branch = new.name,
                "cannot delete the database branch left over from a failed restore"
            );
        }
        error
    }

    /// Gets `new` ready to take the place of `old`. Returns whether a primary instance will open it at once.
    async fn prepare(&self, old: &BranchRecord, new: &BranchRecord) -> Result<bool, Refusal> {
        // A read replica begins where page servers are, which must be in the new branch's own stream.
        let (_, branch_lsn) = new.parent.expect("it was made of another");
        if !self.wait_until_served(new.branch, branch_lsn).await {
            return Err(Refusal::new(RefusalKind::Unavailable, "page servers do not serve the earlier state yet"));
        }
        self.store_expiry(new.branch, self.expiries().await?.get(&old.branch).copied()).await?;
        self.copy_replication_slots(old.branch, new.branch).await?;
        let instances = self.instances_of(old).await?;
        // The former state must not expire. Clearing this before the swap means that a crash can lose an expiry, but never data.
        self.store_expiry(old.branch, None).await?;
        Ok(instances
            .iter()
            .any(|(_, instance)| instance.instance_type == InstanceType::Primary && !instance.is_suspended))
    }
}
