//! The database's policy for history and for deleted branches. It is one record of the directory, so a restore brings it along.
//!
//! Page servers read it before they remove history, and remove none while it is absent. Their options are only a proposal:
//!
//! | stored policy | server without options | server with options |
//! |---|---|---|
//! | none | stores the default | stores its options |
//! | the default | changes nothing | stores its options, unless they could remove something that the default keeps |
//! | from an option or a command | changes nothing | changes nothing |
//!
//! So the order in which the servers of a new database start does not matter, and starting a server never removes history.

use std::collections::BTreeMap;
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_pageserver_api::retention::Retention;
use alluvium_storage::{BranchId, Lsn};

use super::directory::POLICY;
use super::record::MAIN_BRANCH;
use crate::{Directory, DirectoryError, Snapshot};

/// The key prefix of each server's retention options. They describe a process, so they are not archived.
const OPTIONS: &str = "volatile/retention-options/";
const WEEK: Duration = Duration::from_secs(7 * 24 * 60 * 60);

/// The periods for which a database keeps its history and its deleted branches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryPolicy {
    /// The history of each branch that has no retention of its own.
    pub retention: Retention,
    /// The time for which a deleted or expired branch or restore point can be brought back.
    pub keep_deleted: Duration,
    /// The source of these values.
    pub origin: PolicyOrigin,
}

/// The source of a policy. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PolicyOrigin {
    /// The built-in default, used because no page server has supplied acceptable options.
    Default = 0,
    /// The options of a page server.
    Option = 1,
    /// An operator's command.
    Command = 2,
}

impl HistoryPolicy {
    /// The policy of a new database. It has no retention by log size, because that would keep the history of an idle
    /// database forever.
    pub const DEFAULT: HistoryPolicy = HistoryPolicy {
        retention: Retention { bytes: 0, time_us: WEEK.as_secs() * 1_000_000 },
        keep_deleted: WEEK,
        origin: PolicyOrigin::Default,
    };
}

/// The parts of a retention that a command line gives.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RetentionOptions {
    /// The retention by log size, in bytes.
    pub bytes: Option<u64>,
    /// The retention by time, in microseconds.
    pub time_us: Option<u64>,
}

impl RetentionOptions {
    /// Whether no part is given.
    pub fn is_empty(&self) -> bool {
        *self == RetentionOptions::default()
    }

    /// A retention with the given parts replaced.
    pub fn applied_to(&self, retention: Retention) -> Retention {
        Retention { bytes: self.bytes.unwrap_or(retention.bytes), time_us: self.time_us.unwrap_or(retention.time_us) }
    }

    /// Returns the retention policy that results when a page server starts with these options. `has_history` says
    /// whether the database has any commit.
    pub fn proposed_to(&self, stored: Option<HistoryPolicy>, has_history: bool) -> HistoryPolicy {
        let policy = stored.unwrap_or(HistoryPolicy::DEFAULT);
        let retention = self.applied_to(policy.retention);
        let could_remove = stored.is_some() && has_history && !retention.covers(policy.retention);
        if self.is_empty() || policy.origin != PolicyOrigin::Default || could_remove {
            return policy;
        }
        HistoryPolicy { retention, origin: PolicyOrigin::Option, ..policy }
    }
}

impl From<Retention> for RetentionOptions {
    fn from(retention: Retention) -> RetentionOptions {
        RetentionOptions { bytes: Some(retention.bytes), time_us: Some(retention.time_us) }
    }
}

impl Snapshot {
    /// The retention of a branch: its own, or that of the database. `None` if there is neither.
    pub fn retention_of(&self, branch: BranchId) -> Option<Retention> {
        let own = self.branches.get(&branch).and_then(|record| record.retention);
        own.or(self.policy.map(|policy| policy.retention))
    }
}

impl Directory {
    /// Updates the policy. `change` may be called several times.
    pub async fn change_policy(
        &self,
        change: impl Fn(Option<HistoryPolicy>) -> HistoryPolicy + Send + Sync,
    ) -> Result<(), DirectoryError> {
        let apply = |found| Ok(Some(change(found)));
        self.change(POLICY, &|bytes| HistoryPolicy::decode(bytes), &HistoryPolicy::encode, &apply).await
    }

    /// Offers the options of a registered server to the database, and publishes them so that a difference can be reported.
    pub async fn propose_retention(
        &self,
        server: &str,
        options: RetentionOptions,
        log: &dyn LogClient,
    ) -> Result<(), DirectoryError> {
        let snapshot = self.load().await?;
        let has_history = snapshot.branches.len() > 1 || log.status(MAIN_BRANCH).await?.durable_lsn > Lsn::ZERO;
        self.change_policy(|stored| options.proposed_to(stored, has_history)).await?;
        let retention = options.proposed_to(snapshot.policy, has_history).retention;
        if options.applied_to(retention) != retention {
            tracing::warn!(
                bytes = retention.bytes,
                seconds = retention.time_us / 1_000_000,
                "--retention and --retention-time are ignored, because the database has a retention already; \
                 `alluvium ctl retention` changes it"
            );
        }
        self.set_retention_options(server, options).await?;
        // A server registers before it publishes its options, so these belong to servers that have left.
        let published = self.retention_options().await?;
        let registered = self.load().await?.servers;
        for other in published.keys().filter(|other| !registered.contains_key(*other)) {
            self.set_retention_options(other, RetentionOptions::default()).await?;
        }
        Ok(())
    }

    /// The options of the servers that were last started with some, by id.
    pub async fn retention_options(&self) -> Result<BTreeMap<String, RetentionOptions>, DirectoryError> {
        let mut published = BTreeMap::new();
        for (key, value) in self.metadata.list(OPTIONS).await? {
            published.insert(key[OPTIONS.len()..].to_owned(), RetentionOptions::decode(&value.bytes)?);
        }
        Ok(published)
    }

    async fn set_retention_options(&self, server: &str, options: RetentionOptions) -> Result<(), DirectoryError> {
        let key = format!("{OPTIONS}{server}");
        let value = (!options.is_empty()).then_some(options);
        self.change(&key, &|bytes| RetentionOptions::decode(bytes), &RetentionOptions::encode, &|_| Ok(value)).await
    }
}
