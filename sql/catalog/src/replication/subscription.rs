//! Subscriptions. Like roles, they are in the catalog of every database, so one catalog tells which workers must run.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Catalog, Oid};

/// A row of `pg_subscription`. The progress of its worker is not a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    pub oid: Oid,
    /// The database that the subscription writes to.
    pub database: Oid,
    /// The subscription's name, which is unique in its database.
    pub name: String,
    pub owner: Oid,
    pub connection: ConnectionString,
    /// The names of the publications at the source.
    pub publications: Vec<String>,
    /// The replication slot on the publisher. An enabled subscription has one.
    pub slot_name: Option<String>,
    /// Whether the subscription is enabled. Even then it runs only on its home branch; see [`Subscription::runs_at`].
    pub enabled: bool,
    /// The option `binary`. It is only a hint, and is kept for dumps.
    pub binary: bool,
    /// The option `streaming`. It is only a hint, and is kept for dumps.
    pub streaming: Streaming,
    /// Whether the publisher must ask for a password if the owner is not a superuser.
    pub password_required: bool,
    /// Whether rows are written as the subscription's owner, and not as the owner of their table.
    pub run_as_owner: bool,
    /// Whether the slot has the option FAILOVER at the publisher.
    pub failover: bool,
    /// `origin = none`: changes that the source has itself received by replication are left out.
    pub local_origin_only: bool,
    pub disable_on_error: bool,
    /// The option `synchronous_commit`. It is only a hint, and is kept for dumps.
    pub synchronous_commit: String,
    /// The commit LSN of the source transaction that is to be skipped.
    pub skip_lsn: Option<u64>,
    /// The number of tables that are copied at a time.
    pub copy_jobs: u8,
    /// `check_constraints = false`: rows are not tested against CHECK constraints.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_checks: bool,
    /// The role that bounds the rights of replicated DDL. Without one, such DDL stops the subscription.
    pub ddl_role: Option<Oid>,
    /// The number of times that the subscription's list of tables has been read. Like any other change, a refresh
    /// restarts the worker.
    pub refreshes: u64,
    /// The branch that the subscription belongs to. The session sets it in the transaction that creates the
    /// subscription.
    pub home: Option<SubscriptionHome>,
}

/// The values of the option `streaming`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Streaming {
    Off,
    On,
    Parallel,
}

impl Streaming {
    /// Returns the value of `pg_subscription.substream`.
    pub(crate) fn letter(self) -> &'static str {
        match self {
            Self::Off => "f",
            Self::On => "t",
            Self::Parallel => "p",
        }
    }
}

/// The branch that a subscription belongs to. Its copies in other branches and stores must not use its slot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionHome {
    /// The identity of the object store.
    pub store: String,
    pub branch: u64,
}

/// A connection string of libpq. It may hold a password, so `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionString(pub String);

impl std::fmt::Debug for ConnectionString {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ConnectionString(..)")
    }
}

impl Subscription {
    /// The default of the option `copy_jobs`.
    pub const DEFAULT_COPY_JOBS: u8 = 2;

    /// Returns whether the owner must be a superuser. The owner chooses the publisher, and these options let the publisher
    /// act beyond the owner's rights.
    pub fn needs_superuser(&self) -> bool {
        self.ddl_role.is_some() || self.skips_checks
    }

    /// The name of the replication origin of the subscription with this OID.
    pub fn origin_name(oid: Oid) -> String {
        format!("pg_{oid}")
    }

    /// Returns whether the primary of the branch `here` must run the subscription.
    pub fn runs_at(&self, here: &SubscriptionHome) -> bool {
        self.enabled && self.home.as_ref() == Some(here)
    }
}

impl Catalog {
    /// A subscription of this database by name.
    pub fn subscription_by_name(&self, name: &str) -> Option<&Arc<Subscription>> {
        self.subscriptions().find(|found| found.database == self.database_oid() && found.name == name)
    }
}
