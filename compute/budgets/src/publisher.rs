//! [`Publisher`]: the metrics of the groups of one branch.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use metrics::{Counter, Gauge, Label, counter, gauge};
use parking_lot::Mutex;

use crate::status::{BudgetStatus, Totals};

/// The most groups of a process that have metrics of their own at one time.
pub(crate) const MAX_LABELLED_GROUPS: usize = 256;

/// Selects one of the totals of a group.
type ReadTotal = fn(&Totals) -> u64;

/// The series of one pair of branch and role. They end when these handles are dropped.
struct Series {
    waiting_sessions: Gauge,
    memory_bytes: Gauge,
    counters: [(Counter, ReadTotal); 8],
}

impl Series {
    fn new(branch: &str, role: &str) -> Self {
        let labels = || vec![Label::new("branch", branch.to_owned()), Label::new("rolname", role.to_owned())];
        let of = |resource: &'static str| [labels(), vec![Label::new("resource", resource)]].concat();
        let waits = |resource| counter!("alluvium_budget_wait_microseconds_total", of(resource));
        let refusals = |resource| counter!("alluvium_budget_refusals_total", of(resource));
        Self {
            waiting_sessions: gauge!("alluvium_budget_waiting_sessions", labels()),
            memory_bytes: gauge!("alluvium_budget_memory_bytes", labels()),
            counters: [
                (counter!("alluvium_budget_cpu_microseconds_total", labels()), |totals| totals.cpu_us),
                (counter!("alluvium_budget_log_bytes_total", labels()), |totals| totals.log_bytes),
                (waits("cpu"), |totals| totals.cpu_wait_us),
                (waits("active"), |totals| totals.queue_wait_us),
                (waits("log"), |totals| totals.log_wait_us),
                (refusals("active"), |totals| totals.queue_refusals),
                (refusals("memory"), |totals| totals.memory_refusals),
                (refusals("time"), |totals| totals.timeouts),
            ],
        }
    }
}

/// The series that the groups of one process use, by branch and role.
#[derive(Default)]
pub(crate) struct LabelledGroups(Mutex<BTreeMap<(String, String), Weak<Series>>>);

impl LabelledGroups {
    /// Returns the series of a group. Their labels are empty beyond [`MAX_LABELLED_GROUPS`].
    fn series_of(&self, group: &BudgetStatus) -> Arc<Series> {
        let mut known = self.0.lock();
        known.retain(|_, series| series.strong_count() > 0);
        let own = (group.branch.clone(), group.role.clone().unwrap_or_default());
        let has_room = known.len() < MAX_LABELLED_GROUPS || known.contains_key(&own);
        let names = if has_room { own } else { Default::default() };
        let existing = known.get(&names).and_then(Weak::upgrade);
        let series = existing.unwrap_or_else(|| Arc::new(Series::new(&names.0, &names.1)));
        known.insert(names, Arc::downgrade(&series));
        series
    }

    #[cfg(test)]
    pub fn names(&self) -> Vec<(String, String)> {
        self.0.lock().keys().cloned().collect()
    }
}

/// The values last published for one group. Several groups can share a series, so it is updated by differences.
struct Contribution {
    series: Arc<Series>,
    waiting_sessions: u32,
    memory_bytes: f64,
    totals: Totals,
}

impl Contribution {
    fn new(series: Arc<Series>) -> Self {
        Self { series, waiting_sessions: 0, memory_bytes: 0.0, totals: Totals::default() }
    }

    fn update(&mut self, group: &BudgetStatus) {
        self.set_gauges(group.waiting, group.memory_bytes as f64);
        for (counter, read) in &self.series.counters {
            counter.increment(read(&group.totals).saturating_sub(read(&self.totals)));
        }
        self.totals = group.totals;
    }

    fn set_gauges(&mut self, waiting_sessions: u32, memory_bytes: f64) {
        self.series.waiting_sessions.increment(f64::from(waiting_sessions) - f64::from(self.waiting_sessions));
        self.series.memory_bytes.increment(memory_bytes - self.memory_bytes);
        self.waiting_sessions = waiting_sessions;
        self.memory_bytes = memory_bytes;
    }
}

impl Drop for Contribution {
    fn drop(&mut self) {
        self.set_gauges(0, 0.0);
    }
}

/// The owner of a branch's series.
pub(crate) struct Publisher {
    labelled: Arc<LabelledGroups>,
    /// The contribution of each role's group.
    published: BTreeMap<Option<String>, Contribution>,
}

impl Publisher {
    pub fn new(labelled: Arc<LabelledGroups>) -> Self {
        Self { labelled, published: BTreeMap::new() }
    }

    pub fn has_published(&self) -> bool {
        !self.published.is_empty()
    }

    /// Brings the metrics up to date with all groups of the branch. The series of a group that has gone end.
    pub fn publish(&mut self, groups: Vec<BudgetStatus>) {
        let mut earlier = std::mem::take(&mut self.published);
        for group in groups {
            let known = earlier.remove(&group.role);
            let mut contribution = known.unwrap_or_else(|| Contribution::new(self.labelled.series_of(&group)));
            contribution.update(&group);
            self.published.insert(group.role, contribution);
        }
    }
}
