//! [`StoredHistory`]: the summaries and the plans of the last 30 days, which outlast a restart of any process.
//!
//! Each hour in which statements have run is one object of the cluster's [`HistoryStore`], as JSON. Several
//! processes may write it: each merges what it knows into the stored content by compare-and-swap. The objects are a record for people, and
//! nothing depends on them. The oldest ones are deleted by their count and not by their age, so a clock that jumps ahead does not delete them all.

use std::collections::{BTreeMap, BTreeSet};

use alluvium_backup::HistoryStore;
use alluvium_objects::SwapError;
use alluvium_storage::object::ObjectError;
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::summary::{SUMMARY_SECONDS, summarize};
use super::{History, Interval};
use crate::console::Plan;

/// How long charts reach back.
pub(in crate::console) const STORED_SECONDS: u64 = 30 * 24 * HOUR_SECONDS;
const HOUR_SECONDS: u64 = 3600;
/// The maximum number of hourly objects that are kept. It covers 31 days of continuous activity.
const MAX_OBJECTS: usize = 31 * 24;
/// Memory for the summaries. Beyond it the oldest ones are dropped from memory.
const MAX_BYTES: usize = 64 << 20;
/// The maximum number of plans in memory. The text of each takes up to 8 KiB.
const MAX_PLANS: usize = 2000;
/// The maximum number of plans in the object for one hour.
const MAX_PLANS_OF_HOUR: usize = 200;
/// Objects that are read at a time.
const READS_AT_ONCE: usize = 16;

/// A plan, with its text, and the branch that it ran on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(in crate::console) struct BranchPlan {
    pub branch: String,
    pub plan: Plan,
}

/// The content of the stored object for one hour.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Hour {
    summaries: Vec<Interval>,
    plans: Vec<BranchPlan>,
}

struct State {
    summaries: History,
    /// The known plans, with the most recently used last.
    plans: Vec<BranchPlan>,
    /// The end of the newest interval that has been summarized.
    summarized_until: u64,
    /// The hours that have activity which the store lacks.
    unsaved: BTreeSet<u64>,
    /// The last hour that has been written. The next one may make an old object superfluous.
    written_hour: Option<u64>,
}

/// The summaries and the plans of the last 30 days, which survive a restart of any process.
pub(in crate::console) struct StoredHistory {
    /// The persistent store. Without it, the history lasts only as long as this process.
    store: Option<HistoryStore>,
    state: Mutex<State>,
    loaded: tokio::sync::OnceCell<()>,
}

/// The hour in which a summary or an interval with this end lies.
fn hour_of(end: u64) -> u64 {
    end.saturating_sub(1) / HOUR_SECONDS
}

fn decode(hour: u64, bytes: &[u8]) -> Hour {
    serde_json::from_slice(bytes).unwrap_or_else(|error| {
        tracing::warn!(%error, hour, "an hour of the console's history is damaged, and is left out");
        Hour::default()
    })
}

/// Adds plans to a list, in which the most recently used come last. Of two records of one period, the one with more calls stays.
fn merge_plans(known: &mut Vec<BranchPlan>, more: Vec<BranchPlan>, most: usize) {
    let mut periods = BTreeMap::<_, BranchPlan>::new();
    for found in std::mem::take(known).into_iter().chain(more) {
        let period = (found.branch.clone(), found.plan.period());
        if periods.get(&period).is_none_or(|other| other.plan.calls <= found.plan.calls) {
            periods.insert(period, found);
        }
    }
    known.extend(periods.into_values());
    known.sort_by_cached_key(|found| found.plan.last_use());
    known.drain(..known.len().saturating_sub(most));
}

impl StoredHistory {
    /// Creates an empty history without accessing the store.
    pub fn new(store: Option<HistoryStore>) -> StoredHistory {
        let state = State {
            summaries: History::new(u64::MAX, MAX_BYTES),
            plans: Vec::new(),
            summarized_until: 0,
            unsaved: BTreeSet::new(),
            written_hour: None,
        };
        StoredHistory { store, state: Mutex::new(state), loaded: tokio::sync::OnceCell::new() }
    }

    /// Reads the stored hours, unless that has been done.
    pub async fn load(&self) -> Result<(), ObjectError> {
        let Some(store) = &self.store else { return Ok(()) };
        let load = async || {
            let hours = store.hours().await?;
            let read = async |hour: u64| store.read(hour).await.map(|found| (hour, found));
            let mut objects = futures::stream::iter(hours).map(read).buffered(READS_AT_ONCE);
            while let Some((hour, found)) = objects.try_next().await? {
                // Another process may have deleted the oldest hour meanwhile.
                let hour = found.map(|found| decode(hour, &found.bytes)).unwrap_or_default();
                let mut state = self.state.lock();
                state.summaries.extend(hour.summaries);
                merge_plans(&mut state.plans, hour.plans, MAX_PLANS);
            }
            Ok::<_, ObjectError>(())
        };
        self.loaded.get_or_try_init(load).await.copied()
    }

    /// Brings the summaries up to date with the `recent` intervals. `now` is in seconds since 1970 UTC.
    pub fn follow(&self, recent: &History, now: u64) {
        let mut state = self.state.lock();
        // The period before is summarized again too, because the intervals of a compute may arrive late.
        let last_period = state.summarized_until / SUMMARY_SECONDS * SUMMARY_SECONDS;
        let summaries = summarize(recent.after(last_period.saturating_sub(SUMMARY_SECONDS)).flatten());
        let new: Vec<&Interval> = recent.after(state.summarized_until).flatten().collect();
        let active = new.iter().filter(|interval| interval.calls > 0 || !interval.load.is_empty());
        if self.store.is_some() {
            state.unsaved.extend(active.map(|interval| hour_of(interval.time)));
            while state.unsaved.len() > MAX_OBJECTS {
                state.unsaved.pop_first();
            }
        }
        // An interval from a clock that is ahead must not hide the intervals that follow it.
        state.summarized_until = new.last().map_or(state.summarized_until, |newest| newest.time).min(now);
        state.summaries.extend(summaries);
    }

    /// Remembers plans. They are stored with the hour of their last use.
    pub fn add_plans(&self, plans: Vec<BranchPlan>) {
        merge_plans(&mut self.state.lock().plans, plans, MAX_PLANS);
    }

    /// The plans of a branch.
    pub fn plans(&self, branch: &str, is_wanted: impl Fn(&Plan) -> bool) -> Vec<Plan> {
        let state = self.state.lock();
        let wanted = state.plans.iter().filter(|found| found.branch == branch && is_wanted(&found.plan));
        wanted.map(|found| found.plan.clone()).collect()
    }

    /// Reads the summaries.
    pub fn with_summaries<T>(&self, read: impl FnOnce(&History) -> T) -> T {
        read(&self.state.lock().summaries)
    }

    /// Writes the hours that have new activity. After an error, the next call tries the rest again.
    pub async fn save(&self) -> Result<(), SwapError> {
        let Some(store) = &self.store else { return Ok(()) };
        let hours = self.state.lock().unsaved.clone();
        for hour in hours {
            // It is taken off the list first, so that activity during the write is not forgotten.
            self.state.lock().unsaved.remove(&hour);
            if let Err(error) = self.save_hour(store, hour).await {
                self.state.lock().unsaved.insert(hour);
                return Err(error);
            }
            let is_new = self.state.lock().written_hour.replace(hour) != Some(hour);
            if is_new {
                store.keep_newest(MAX_OBJECTS).await?;
            }
        }
        Ok(())
    }

    async fn save_hour(&self, store: &HistoryStore, hour: u64) -> Result<(), SwapError> {
        let found = store.read(hour).await?;
        let Hour { summaries, mut plans } = found.as_ref().map(|found| decode(hour, &found.bytes)).unwrap_or_default();
        let merged = {
            let mut state = self.state.lock();
            state.summaries.extend(summaries);
            let own = state.plans.iter().filter(|found| hour_of(found.plan.last_use().unsigned_abs()) == hour);
            merge_plans(&mut plans, own.cloned().collect(), MAX_PLANS_OF_HOUR);
            let summaries = state.summaries.after(hour * HOUR_SECONDS).flatten();
            Hour { summaries: summaries.take_while(|summary| hour_of(summary.time) == hour).cloned().collect(), plans }
        };
        let bytes = serde_json::to_vec(&merged).expect("texts and numbers are JSON");
        store.replace(hour, found.as_ref(), bytes).await
    }
}

#[cfg(test)]
mod tests;
