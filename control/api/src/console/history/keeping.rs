//! The console's use of its two histories: it stores the recent one every minute, and chooses one for each request.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::stored::BranchPlan;
use super::summary::{SUMMARY_SECONDS, summarize};
use super::{History, INTERVAL_SECONDS};
use crate::admin::ErrorBody;
use crate::console::node::unavailable;
use crate::console::{Console, HISTORY_SECONDS};

/// The interval at which new activity is stored. A crash of `dev` loses the activity of this time.
const STORE_EVERY: Duration = Duration::from_secs(60);
/// The time for which a request waits for the stored history.
const LOAD_WITHIN: Duration = Duration::from_secs(20);
/// The shortest time range that is read from summaries. A shorter range has too few summaries for a chart.
const LEAST_SUMMARIZED_SECONDS: u64 = 3600;
/// The maximum number of a branch's statements whose plans are stored in one round. Statements whose plan has changed
/// come first, and then the most expensive ones.
const MAX_STATEMENTS: usize = 16;

impl Console {
    /// The wall clock in seconds since 1970 UTC.
    pub(in crate::console) fn now_seconds(&self) -> u64 {
        self.monitor.now_us() / 1_000_000
    }

    /// Loads the stored history and keeps it up to date, without end.
    pub(in crate::console) async fn keep_history(&self) {
        let mut plans_until = 0;
        let mut was_failing = false;
        loop {
            let loaded = self.stored.load().await;
            sleep(STORE_EVERY).await;
            let now = self.now_seconds();
            self.stored.follow(&self.history.lock(), now);
            self.copy_plans(std::mem::replace(&mut plans_until, now)).await;
            let outcome = loaded.map_err(Into::into).and(self.stored.save().await);
            if let (Err(error), false) = (&outcome, was_failing) {
                tracing::warn!(%error, "cannot keep the history of the console's charts in the object store; retrying");
            }
            was_failing = outcome.is_err();
        }
    }

    /// Copies the important plans into the history, for the branches that have run statements since `since`.
    async fn copy_plans(&self, since: u64) {
        let mut heaviest = BTreeMap::<String, Vec<(String, String)>>::new();
        let summaries = summarize(self.history.lock().after(since).flatten());
        for summary in summaries.iter().filter(|summary| summary.calls > 0 || !summary.load.is_empty()) {
            let costs = summary.statements.iter().map(|cost| (cost.database.to_string(), cost.statement.to_string()));
            heaviest.entry(summary.branch.to_string()).or_default().extend(costs);
        }
        for (branch, heaviest) in heaviest {
            // A compute that does not answer is asked again when it has run further statements.
            let Ok(changes) = self.running_plans(&branch, None).await else { continue };
            let known: BTreeSet<_> = self.stored.plans(&branch, |_| true).iter().map(|plan| plan.period()).collect();
            let new = changes.plans.into_iter().filter(|plan| !known.contains(&plan.period()));
            let mut seen = BTreeSet::new();
            let mut statements: Vec<_> = new.map(|plan| (plan.database, plan.statement)).chain(heaviest).collect();
            statements.retain(|statement| seen.insert(statement.clone()));
            for statement in statements.into_iter().take(MAX_STATEMENTS) {
                let plans = self.running_plans(&branch, Some(statement)).await.unwrap_or_default().plans;
                self.stored
                    .add_plans(plans.into_iter().map(|plan| BranchPlan { branch: branch.clone(), plan }).collect());
            }
        }
    }

    /// Calls `read` with the history that covers the last `seconds` of a branch best, and with the length of its intervals in seconds.
    pub(in crate::console) async fn read_history<T>(
        &self,
        branch: &str,
        seconds: u64,
        read: impl FnOnce(&History, u64) -> T,
    ) -> Result<T, ErrorBody> {
        self.copy_history().await;
        if seconds > HISTORY_SECONDS {
            let failed = |reason: &str| unavailable(format!("cannot read the stored history: {reason}"));
            let loaded = timeout(LOAD_WITHIN, self.stored.load()).await.map_err(|_| failed("timed out"))?;
            loaded.map_err(|error| failed(&error.to_string()))?;
        }
        let now = self.now_seconds();
        let since = now.saturating_sub(seconds);
        let recent = self.history.lock();
        if seconds < LEAST_SUMMARIZED_SECONDS {
            return Ok(read(&recent, INTERVAL_SECONDS));
        }
        self.stored.follow(&recent, now);
        Ok(self.stored.with_summaries(|summaries| {
            let first_end = |history: &History| {
                history
                    .after(since)
                    .flatten()
                    .find(|found| &*found.branch == branch)
                    .map_or(u64::MAX, |found| found.time)
            };
            // After a restart, only the summaries have the time before it.
            if seconds > HISTORY_SECONDS || first_end(summaries) < first_end(&recent) {
                read(summaries, SUMMARY_SECONDS)
            } else {
                read(&recent, INTERVAL_SECONDS)
            }
        }))
    }
}
