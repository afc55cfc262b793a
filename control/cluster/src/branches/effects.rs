//! The effects that reach beyond a database, and their fate in each kind of copy.
//!
//! A copy has the catalog of its original, with all roles, grants, jobs and subscriptions. [`Standing::fate`] is the one place that
//! decides which of them still act on the world outside. A feature that reaches beyond its database needs an [`OuterEffect`], and must
//! ask for its fate.

use alluvium_directory::record::{MAIN_BRANCH, MAIN_NAME};
use alluvium_directory::terms::BranchKind;
use alluvium_logstore_api::archive::Lineage;
use alluvium_storage::BranchId;

/// The relation of a branch to the original database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The branch `main` of a database that has never been restored.
    Original,
    /// The branch `main` after a restore in place, a disaster recovery or a promotion.
    Restored,
    /// Any other ordinary branch, including the one that a restore has saved.
    Branch,
    /// A masked branch. Its superusers are not trusted.
    Masked,
    /// The branch on which a masking script runs.
    Staging,
}

/// A way in which a database acts on the world outside of it, or is reached from there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OuterEffect {
    /// Logins of the roles of `main` that are not superusers.
    Logins,
    /// The password of `--initial-password-file`.
    InitialPassword,
    /// Reading and reloading the access rules of the process.
    AccessRules,
    /// Records in the audit log of the process.
    Audit,
    /// Scheduled jobs, and subscriptions with their slots at the publishers.
    JobsAndSubscriptions,
    /// Replication slots, from which consumers take changes.
    Slots,
    /// Connections to other servers.
    Connections,
    /// Restore points, whose names belong to the whole cluster.
    RestorePoints,
    /// COPY from a named store.
    StoreReads,
    /// COPY to a named store.
    StoreWrites,
    /// The use of a store by a role from which `main` has revoked it.
    RevokedStoreUse,
    /// COPY with `exports/` in the server's own store.
    OwnStore,
    /// COPY to a file in `--export-dir`.
    ExportFiles,
}

/// The decision about one effect in one kind of copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The copy has the effect as the original has.
    Kept,
    /// The copy has one of its own, and does not change that of the original.
    Separate,
    /// The copy has the effect only as far as an operator has allowed it.
    OnRequest,
    /// The copy never has the effect.
    Refused,
}

impl Standing {
    /// Returns the standing of a branch in the log that has this lineage.
    pub fn of(branch: BranchId, name: &str, kind: BranchKind, lineage: &Lineage) -> Standing {
        match name {
            MAIN_NAME if branch == MAIN_BRANCH && lineage.timeline == 0 => Standing::Original,
            MAIN_NAME => Standing::Restored,
            _ => Standing::beside_main(kind),
        }
    }

    /// Returns the standing of a branch other than `main`, which is always ordinary.
    pub fn beside_main(kind: BranchKind) -> Standing {
        match kind {
            BranchKind::Ordinary => Standing::Branch,
            BranchKind::Masked { .. } => Standing::Masked,
            BranchKind::Staging => Standing::Staging,
        }
    }

    /// Decides an effect.
    pub const fn fate(self, effect: OuterEffect) -> Fate {
        use Fate::{Kept, OnRequest, Refused, Separate};
        let [restored, branch, masked, staging] = match effect {
            // A branch has the privileges of its branch point, including those that `main` has revoked since.
            OuterEffect::Logins => [Kept, OnRequest, Separate, Refused],
            OuterEffect::InitialPassword => [Kept, Kept, Refused, Refused],
            OuterEffect::AccessRules => [Kept, Kept, Refused, Refused],
            // Each record names its branch.
            OuterEffect::Audit => [Kept, Kept, Kept, Kept],
            // On a staging branch, background work could store old values after the script has removed them.
            OuterEffect::JobsAndSubscriptions => [Separate, Separate, Separate, Refused],
            OuterEffect::Slots => [Separate, Separate, Separate, Separate],
            // `main` may trust connections that come from a compute.
            OuterEffect::Connections => [Kept, Kept, Refused, Refused],
            // A restore point would also keep a masked branch from expiring.
            OuterEffect::RestorePoints => [Kept, Kept, Refused, Refused],
            OuterEffect::StoreReads => [Kept, Kept, Refused, Refused],
            // A recovered cluster may run beside its original. A restore in place has no such rival, and keeps the request.
            OuterEffect::StoreWrites => [OnRequest, OnRequest, Refused, Refused],
            // A store has current objects, unlike the tables of a copy.
            OuterEffect::RevokedStoreUse => [Kept, Refused, Refused, Refused],
            OuterEffect::OwnStore => [Kept, Separate, Refused, Refused],
            OuterEffect::ExportFiles => [Kept, Separate, Refused, Refused],
        };
        match self {
            Standing::Original => Kept,
            Standing::Restored => restored,
            Standing::Branch => branch,
            Standing::Masked => masked,
            Standing::Staging => staging,
        }
    }

    /// Returns whether the branch has the effect just as the original has.
    pub const fn keeps(self, effect: OuterEffect) -> bool {
        matches!(self.fate(effect), Fate::Kept)
    }
}

impl OuterEffect {
    /// Returns whether no kind of copy keeps the effect. Code that binds an effect to one branch of one timeline asserts this.
    pub const fn is_never_inherited(self) -> bool {
        !(Standing::Restored.keeps(self)
            || Standing::Branch.keeps(self)
            || Standing::Masked.keeps(self)
            || Standing::Staging.keeps(self))
    }
}

/// Returns the directory of a branch's separate exports, relative to the shared ones. COPY can name no object below a leading dot.
pub fn separate_directory(branch: BranchId) -> String {
    format!(".branches/{branch}")
}
