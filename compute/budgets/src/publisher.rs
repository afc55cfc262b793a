//! [`Publisher`]: the metrics of the groups of one branch.

use std::collections::BTreeMap;
use std::sync::Arc;

use metrics::{Label, counter, gauge};

use crate::scheduler::Scheduler;
use crate::status::{BudgetStatus, Totals};

/// The most groups that get metrics of their own in the life of a process. A series is never removed, and branches come and go.
pub(crate) const MAX_LABELLED_GROUPS: usize = 256;

/// Publishes differences, because several groups can share a series.
pub(crate) struct Publisher {
    scheduler: Arc<Scheduler>,
    /// The state of each role's group at the last call.
    published: BTreeMap<Option<String>, BudgetStatus>,
}

impl Publisher {
    pub fn new(scheduler: Arc<Scheduler>) -> Self {
        Self { scheduler, published: BTreeMap::new() }
    }

    pub fn has_published(&self) -> bool {
        !self.published.is_empty()
    }

    /// Brings the metrics up to date with all groups of the branch.
    pub fn publish(&mut self, groups: Vec<BudgetStatus>) {
        let mut earlier = std::mem::take(&mut self.published);
        for group in groups {
            self.publish_change(earlier.remove(&group.role).as_ref(), &group);
            self.published.insert(group.role.clone(), group);
        }
        for gone in earlier.values() {
            self.publish_change(Some(gone), &BudgetStatus { waiting: 0, memory_bytes: 0, ..gone.clone() });
        }
    }

    fn publish_change(&self, before: Option<&BudgetStatus>, now: &BudgetStatus) {
        let labels = self.labels(now);
        let of = |resource: &'static str| [labels.clone(), vec![Label::new("resource", resource)]].concat();
        let change = |read: fn(&BudgetStatus) -> f64| read(now) - before.map_or(0.0, read);
        let growth = |read: fn(&Totals) -> u64| {
            read(&now.totals).saturating_sub(before.map_or(0, |before| read(&before.totals)))
        };
        gauge!("alluvium_budget_waiting_sessions", labels.clone()).increment(change(|group| group.waiting.into()));
        gauge!("alluvium_budget_memory_bytes", labels.clone()).increment(change(|group| group.memory_bytes as f64));
        counter!("alluvium_budget_cpu_microseconds_total", labels.clone()).increment(growth(|totals| totals.cpu_us));
        counter!("alluvium_budget_log_bytes_total", labels.clone()).increment(growth(|totals| totals.log_bytes));
        for (resource, waited_us) in [
            ("cpu", growth(|totals| totals.cpu_wait_us)),
            ("active", growth(|totals| totals.queue_wait_us)),
            ("log", growth(|totals| totals.log_wait_us)),
        ] {
            counter!("alluvium_budget_wait_microseconds_total", of(resource)).increment(waited_us);
        }
        for (resource, refusals) in [
            ("active", growth(|totals| totals.queue_refusals)),
            ("memory", growth(|totals| totals.memory_refusals)),
            ("time", growth(|totals| totals.timeouts)),
        ] {
            counter!("alluvium_budget_refusals_total", of(resource)).increment(refusals);
        }
    }

    /// Returns the labels of a group. They are empty beyond [`MAX_LABELLED_GROUPS`].
    fn labels(&self, group: &BudgetStatus) -> Vec<Label> {
        let names = (group.branch.clone(), group.role.clone().unwrap_or_default());
        let mut known = self.scheduler.labels.lock();
        if known.len() < MAX_LABELLED_GROUPS {
            known.insert(names.clone());
        }
        let (branch, role) = if known.contains(&names) { names } else { Default::default() };
        vec![Label::new("branch", branch), Label::new("rolname", role)]
    }
}
