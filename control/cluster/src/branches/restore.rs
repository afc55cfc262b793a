//! Restore in place: a branch's name, and with it its address and its instances, pass to a new branch of an earlier state.
//!
//! ```text
//! new branch made under the name for the former state ──► served ──► names swapped, old primary fenced ──► computes follow
//! ```
//!
//! Only the swap has an effect on clients. A restore that ends before it leaves an ordinary branch, which can be deleted,
//! and may have cleared the expiry of the branch that was to be restored. A restore that undoes another one makes no new branch for the name
//! (`undo.rs`).

use alluvium_directory::branches::{refuse_other_kind, refuse_protected};
use alluvium_directory::record::BranchRecord;
use alluvium_directory::terms::Terms;
use alluvium_directory::{DirectoryError, Snapshot};
use alluvium_storage::{Epoch, Lsn};
use tokio::time::{sleep, timeout};

use crate::health::events::Event;
use crate::instances::operation::{Refusal, RefusalKind};
use crate::instances::record::InstanceType;
use crate::storage::{BranchStatus, FOLLOWED_WITHIN, POLL_INTERVAL, Source, Storage, live};

/// Returns `NAME-before-NUMBER`, with a further number if that name is taken. This can happen because a branch can be
/// saved again after a restore was undone.
fn default_saved_name(found: &Snapshot, old: &BranchRecord) -> String {
    let first = format!("{}-before-{}", old.name, old.branch);
    let mut names = std::iter::once(first.clone()).chain((2_u64..).map(|number| format!("{first}-{number}")));
    names.find(|name| found.branch(name).is_none()).expect("there are fewer branches than names")
}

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
        refuse_protected(old, "restored in place")?;
        let saved_as = saved_as.map_or_else(|| default_saved_name(&found, old), str::to_owned);
        let returning = self.returning(&found, old, source).await?;
        let new = match returning {
            Some(saved) => self.step_aside(saved, &saved_as).await?,
            None => self.make(&saved_as, source, Terms::default()).await?,
        };
        let give_up = async |error: Refusal| match returning {
            // A branch that has returned is older than this restore, and must stay.
            Some(_) => Refusal::new(error.kind, format!("{error}; to try again, restore from the branch {saved_as}")),
            None => self.discard(&new, error).await,
        };
        let (has_primary, last_epoch) = match self.prepare(old, &new, returning.is_some()).await {
            Ok(prepared) => prepared,
            Err(error) => return Err(give_up(error).await),
        };
        match self.branches.replace(old, &new).await {
            // Another restore has won. After any other error the swap may still take effect.
            Err(lost @ DirectoryError::Refused(_)) => return Err(give_up(lost.into()).await),
            replaced => replaced?,
        }
        // The roles were named for the name, and not for the saved state.
        self.store_allowance(old.branch, &self.first_allowance).await?;
        if returning.is_some() {
            // A consumer may have made a slot on the replaced branch until it was fenced.
            self.resume_replication_slots(old.branch, new.branch).await?;
            // The protection has passed to the copy, with the name.
            self.branches.protect(new.branch, false).await?;
        }
        self.store_former_name(new.branch, None).await?;
        let restored = self.branch(&new.branch.to_string()).await?;
        let state = match (returning, &restored.parent) {
            (Some(saved), _) => Some(format!("the state of {}", saved.name)),
            (None, parent) => parent.as_ref().map(|(parent, lsn)| format!("{lsn} of {parent}")),
        };
        if let Some(state) = state {
            let message = format!("branch {} was restored to {state}; its former state is {saved_as}", old.name);
            self.record(Event::warning("branch.restored", &old.name, message)).await;
        }
        let opened = async {
            while has_primary && !self.log.status(new.branch).await.is_ok_and(|status| status.epoch > last_epoch) {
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

    /// Gets `new` ready to take the place of `old`. Returns whether a primary instance will open it at once, and the epoch that
    /// it has until then.
    async fn prepare(
        &self,
        old: &BranchRecord,
        new: &BranchRecord,
        is_returning: bool,
    ) -> Result<(bool, Epoch), Refusal> {
        // The swap checks this too, but by then `old` has lost its expiry time.
        refuse_other_kind(old, new)?;
        // A read replica begins where page servers are, which must be in the new branch's own stream.
        let branch_lsn = new.parent.map_or(Lsn::ZERO, |(_, lsn)| lsn);
        if !self.wait_until_served(new.branch, branch_lsn).await {
            return Err(Refusal::new(RefusalKind::Unavailable, "page servers do not serve the earlier state yet"));
        }
        self.store_expiry(new.branch, self.expiries().await?.get(&old.branch).copied()).await?;
        self.copy_allowance(old.branch, new.branch).await?;
        let last_epoch = if is_returning {
            self.resume_replication_slots(old.branch, new.branch).await?;
            self.log.status(new.branch).await?.epoch
        } else {
            self.copy_replication_slots(old.branch, new.branch).await?;
            Epoch(0)
        };
        // The record has no effect while the branch still has that name.
        self.store_former_name(old.branch, Some(&old.name)).await?;
        let instances = self.instances_of(old).await?;
        // The former state must not expire. Clearing this before the swap means that a crash can lose an expiry, but never data.
        self.store_expiry(old.branch, None).await?;
        let has_primary = instances
            .iter()
            .any(|(_, instance)| instance.instance_type == InstanceType::Primary && !instance.is_suspended);
        Ok((has_primary, last_epoch))
    }
}
