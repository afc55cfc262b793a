//! [`Allowance`]: the [effects on request](super::effects::Fate::OnRequest) that an operator has allowed a branch.
//!
//! A branch without a record is allowed nothing. So is every child, and the branch that a restore saves. In a restore in place, the
//! allowance stays with the name.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_directory::record::{BranchRecord, MAIN_NAME};
use alluvium_storage::BranchId;
use serde::{Deserialize, Serialize};

use super::effects::{Fate, OuterEffect, Standing};
use crate::health::events::Event;
use crate::metadata::{change, decode};
use crate::storage::live;
use crate::{NamedStore, Refusal, RefusalKind, Storage};

/// The maximum number of roles that are named for one branch.
pub const MAX_NAMED_ROLES: usize = 256;

/// The roles that a branch admits besides the superusers of `main`, and the named stores to which it may write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Allowance {
    /// Whether all roles are admitted.
    pub all_roles: bool,
    /// The names of the admitted roles, each with the OIDs that it had in `main` and in the branch. A role must match in both respects,
    /// because a name can pass to another role, and a restored `main` gives out OIDs again.
    pub roles: BTreeMap<String, BTreeSet<u32>>,
    /// The names of the writable stores, each with its [`NamedStore::created_us`].
    pub stores: BTreeMap<String, u64>,
}

impl Allowance {
    /// Returns whether the branch may write to this store.
    pub fn includes_store(&self, store: &NamedStore) -> bool {
        self.stores.get(&store.name) == Some(&store.created_us)
    }

    /// Adds all that `other` allows.
    pub fn add(&mut self, other: &Allowance) {
        self.all_roles |= other.all_roles;
        self.roles.extend(other.roles.clone());
        self.stores.extend(other.stores.clone());
    }
}

fn key(branch: BranchId) -> String {
    format!("branches/allowed/{branch}")
}

/// Returns the command that extends the allowance of a branch by one option, for the message of a refusal.
pub fn command_to_allow(branch: &str, option: &str, value: &str) -> String {
    let quoted = |word: &str| match word.chars().all(|one| one.is_alphanumeric() || "-_.@".contains(one)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    };
    format!("alluvium ctl branch allow {} {option} {}", quoted(branch), quoted(value))
}

/// Returns whether a branch has any effect on request. `main` needs no allowance, and a masked branch can have none.
fn takes_allowance(record: &BranchRecord) -> bool {
    record.name != MAIN_NAME && Standing::beside_main(record.kind).fate(OuterEffect::Logins) == Fate::OnRequest
}

impl Storage {
    /// Makes every new branch admit all roles. That suits a temporary server, whose `main` has nothing to protect.
    pub fn admitting_all_roles(mut self) -> Storage {
        self.first_allowance.all_roles = true;
        self
    }

    /// Returns the allowance of a branch.
    pub async fn allowance(&self, branch: BranchId) -> Result<Allowance, Refusal> {
        let key = key(branch);
        self.metadata.get(&key).await?.map_or_else(|| Ok(Allowance::default()), |found| decode(&key, &found))
    }

    /// Changes the allowance of an ordinary branch other than `main`. `edit` may be called several times.
    pub async fn change_allowance(&self, name: &str, edit: impl Fn(&mut Allowance) + Sync) -> Result<(), Refusal> {
        let refused = |message| Err(Refusal::new(RefusalKind::FailedPrecondition, message));
        let found = self.directory.load().await?;
        let record = live(&found, name)?;
        let name = &record.name;
        if !takes_allowance(record) {
            return refused(format!("branch {name:?} is main or masked, so only its own roles and privileges apply"));
        }
        let edited = |found: Option<Allowance>| {
            let mut allowance = found.unwrap_or_default();
            edit(&mut allowance);
            Some(allowance).filter(|allowance| *allowance != Allowance::default())
        };
        if edited(Some(self.allowance(record.branch).await?)).is_some_and(|next| next.roles.len() > MAX_NAMED_ROLES) {
            return refused(format!("at most {MAX_NAMED_ROLES} roles can be named for a branch"));
        }
        change(&*self.metadata, &key(record.branch), edited).await?;
        if self.directory.is_renamed(record.branch, name).await? {
            return Err(Refusal::new(RefusalKind::Aborted, format!("branch {name:?} was restored concurrently")));
        }
        let message = format!("the roles or stores that branch {name} allows were changed");
        self.record(Event::info("branch.allowance_changed", name, message)).await;
        Ok(())
    }

    /// Gives a new branch the allowance with which every branch begins.
    pub(crate) async fn begin_allowance(&self, record: &BranchRecord) -> Result<(), Refusal> {
        if self.first_allowance == Allowance::default() || !takes_allowance(record) {
            return Ok(());
        }
        self.store_allowance(record.branch, &self.first_allowance).await
    }

    pub(crate) async fn copy_allowance(&self, from: BranchId, to: BranchId) -> Result<(), Refusal> {
        self.store_allowance(to, &self.allowance(from).await?).await
    }

    pub(crate) async fn store_allowance(&self, branch: BranchId, allowance: &Allowance) -> Result<(), Refusal> {
        change(&*self.metadata, &key(branch), |_| (*allowance != Allowance::default()).then(|| allowance.clone())).await
    }
}
