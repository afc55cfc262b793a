//! Changes of the [policy](alluvium_directory::policy) for history and deletions, and what each would remove.

use std::time::Duration;

use alluvium_directory::Snapshot;
use alluvium_directory::policy::{HistoryPolicy, PolicyOrigin, RetentionOptions};
use alluvium_directory::record::BranchRecord;
use alluvium_logstore_api::time::WallTime;
use alluvium_pageserver_api::retention::Retention;
use futures::future::join_all;

use crate::branches::deleted::Deleted;
use crate::health::events::{Event, Severity};
use crate::health::{PageServerStatus, Problem, ProblemKind};
use crate::instances::operation::{Refusal, RefusalKind};
use crate::storage::{Storage, live};

/// The number of branches whose oldest state a preview looks up. The others are listed without it.
const MAX_BRANCHES_ASKED: usize = 20;

/// A change of the policy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PolicyChange {
    /// Replaces the given parts of the database's policy.
    Database {
        /// The parts of the retention that change.
        retention: RetentionOptions,
        /// The new [`HistoryPolicy::keep_deleted`], if it changes.
        keep_deleted: Option<Duration>,
    },
    /// Gives a branch a retention of its own, or that of the database again.
    Branch {
        /// The branch's name or number.
        branch: String,
        /// The parts that differ from the branch's present retention, or `None` to use the retention of the database.
        retention: Option<RetentionOptions>,
    },
}

/// The effect of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyEffect {
    /// The policy that applies afterwards, to the database or to the branch.
    pub policy: HistoryPolicy,
    /// The branches that may lose history which they have now.
    pub history: Vec<HistoryLoss>,
    /// The deleted branches and restore points that are purged.
    pub purged: Vec<Deleted>,
}

/// History that a change of the policy gives up. Leases and a retention in bytes may keep some of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HistoryLoss {
    /// The branch's name, or the number of a deleted one.
    pub branch: String,
    /// The time of the branch's oldest state. It is `None` if it was not looked up, or the page servers did not
    /// respond.
    pub earliest: Option<WallTime>,
    /// The time from which the branch's history is still kept.
    pub kept_from: WallTime,
}

fn stored_policy(found: &Snapshot) -> Result<HistoryPolicy, Refusal> {
    let message = "the database has no retention yet, because no page server has started";
    found.policy.ok_or_else(|| Refusal::new(RefusalKind::FailedPrecondition, message))
}

fn changed(policy: HistoryPolicy, retention: RetentionOptions, keep_deleted: Option<Duration>) -> HistoryPolicy {
    HistoryPolicy {
        retention: retention.applied_to(policy.retention),
        keep_deleted: keep_deleted.unwrap_or(policy.keep_deleted),
        origin: PolicyOrigin::Command,
    }
}

fn describe(retention: Retention) -> String {
    format!("{} bytes of WAL and {} s of history", retention.bytes, retention.time_us / 1_000_000)
}

impl Storage {
    /// The database's policy.
    pub async fn policy(&self) -> Result<HistoryPolicy, Refusal> {
        stored_policy(&self.directory.load().await?)
    }

    /// The effect that a change would have now. Changes nothing.
    pub async fn preview(&self, change: &PolicyChange) -> Result<PolicyEffect, Refusal> {
        let found = self.directory.load().await?;
        let before = stored_policy(&found)?;
        let (policy, mut affected) = match change {
            PolicyChange::Database { retention, keep_deleted } => {
                let follows =
                    |record: &&BranchRecord| record.retention.is_none() && (record.is_live() || record.is_in_trash());
                (changed(before, *retention, *keep_deleted), found.branches.values().filter(follows).collect())
            }
            PolicyChange::Branch { branch, retention } => {
                let record = live(&found, branch)?;
                let present = record.retention.unwrap_or(before.retention);
                let retention = retention.map_or(before.retention, |options| options.applied_to(present));
                (HistoryPolicy { retention, ..before }, vec![record])
            }
        };
        affected.retain(|record| !policy.retention.covers(record.retention.unwrap_or(before.retention)));
        // The later clock, so that the preview names all that the change can remove.
        let now = self.clocks().await?.stamp();
        let kept_from = now.before(Duration::from_micros(policy.retention.time_us));
        let loss = |(number, record): (usize, &BranchRecord)| {
            let branch = record.branch;
            let name = record.name.clone();
            async move {
                let earliest_us =
                    if number < MAX_BRANCHES_ASKED { self.earliest_commit_us(branch).await } else { None };
                HistoryLoss { branch: name, earliest: earliest_us.map(WallTime::from_unix_us), kept_from }
            }
        };
        let losses: Vec<_> = affected.into_iter().enumerate().map(loss).collect();
        let mut history = join_all(losses).await;
        // These comparisons choose only what is shown.
        history.retain(|loss| {
            loss.earliest.is_none_or(|earliest| earliest.trusting_clocks() < kept_from.trusting_clocks())
        });
        let is_due = |deleted: &Deleted, policy| deleted.purge_time(policy).trusting_clocks() <= now.trusting_clocks();
        let mut purged = self.deleted().await?;
        purged.retain(|deleted| is_due(deleted, &policy) && !is_due(deleted, &before));
        Ok(PolicyEffect { policy, history, purged })
    }

    /// Makes a change, and returns its effect. Page servers follow it within a minute.
    pub async fn change_policy(&self, change: &PolicyChange) -> Result<PolicyEffect, Refusal> {
        let effect = self.preview(change).await?;
        match change {
            PolicyChange::Database { retention, keep_deleted } => {
                let apply = |found: Option<_>| changed(found.unwrap_or(effect.policy), *retention, *keep_deleted);
                self.directory.change_policy(apply).await?;
                let message = format!(
                    "the database keeps {}, and deleted branches and restore points for {} s",
                    describe(effect.policy.retention),
                    effect.policy.keep_deleted.as_secs()
                );
                self.record(Event::info("retention.changed", "database", message)).await;
                self.purge_due().await?;
            }
            PolicyChange::Branch { branch, retention } => {
                let found = self.directory.load().await?;
                let record = live(&found, branch)?;
                let own = retention.map(|_| effect.policy.retention);
                self.branches.retain(&record.branch.to_string(), own).await?;
                let message = match own {
                    Some(own) => format!("branch {} keeps {}", record.name, describe(own)),
                    None => format!("branch {} has the retention of the database", record.name),
                };
                self.record(Event::info("branch.retention_changed", &record.name, message)).await;
            }
        }
        Ok(effect)
    }

    /// A problem for each running page server whose options differ from the policy. Its operator expects another retention.
    pub(crate) async fn ignored_options(&self, servers: &[PageServerStatus]) -> Result<Vec<Problem>, Refusal> {
        let mut published = self.directory.retention_options().await?;
        published.retain(|id, _| servers.iter().any(|server| server.id == *id && server.is_present));
        if published.is_empty() {
            return Ok(Vec::new());
        }
        let stored = self.policy().await?.retention;
        published.retain(|_, options| options.applied_to(stored) != stored);
        let problem = |(id, options): (String, RetentionOptions)| {
            let message = format!(
                "the options of page server {id} ask for {} and are ignored: the database keeps {}",
                describe(options.applied_to(stored)),
                describe(stored)
            );
            Problem::new(Severity::Warning, ProblemKind::RetentionIgnored, &id, message)
        };
        Ok(published.into_iter().map(problem).collect())
    }
}
