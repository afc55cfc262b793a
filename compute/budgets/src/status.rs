//! [`BudgetStatus`]: a group as the view, the metrics and the console show it.

use alluvium_base::budget::Limits;
use alluvium_types::{Datum, Row};

/// The counters of a group since it was formed. Waits are summed over its sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// The CPU time of its statements.
    pub cpu_us: u64,
    /// The log that it has written.
    pub log_bytes: u64,
    /// The waits for its share of the processor.
    pub cpu_wait_us: u64,
    /// The waits for `alluvium.budget_active`.
    pub queue_wait_us: u64,
    /// The waits for `alluvium.budget_log_rate`.
    pub log_wait_us: u64,
    /// The statements that have found its queue full.
    pub queue_refusals: u64,
    /// The times that it was refused memory.
    pub memory_refusals: u64,
    /// The statements that have exceeded `alluvium.budget_time`.
    pub timeouts: u64,
}

/// The state of a group of sessions.
#[derive(Clone, Debug)]
pub struct BudgetStatus {
    /// The name of the branch.
    pub branch: String,
    /// The CPU weight of the branch.
    pub branch_weight: u32,
    /// The login role, or `None` for the branch's sessions whose roles have no budget.
    pub role: Option<String>,
    /// The budget of the role.
    pub limits: Limits,
    /// The open sessions.
    pub sessions: u32,
    /// The sessions that run a statement, and do not wait for the budget.
    pub active: u32,
    /// The sessions that wait for the budget.
    pub waiting: u32,
    /// Whether the group is being held to its share of the processor.
    pub is_slowed: bool,
    /// The estimated memory of the sessions.
    pub memory_bytes: u64,
    /// The counters.
    pub totals: Totals,
}

impl BudgetStatus {
    /// Returns the row of the system view.
    pub(crate) fn row(&self) -> Row {
        let small = |number: u32| Datum::Int4(number.cast_signed());
        let large = |number: u64| Datum::Int8(number.cast_signed());
        let milliseconds = |time_us: u64| Datum::Float8(time_us as f64 / 1e3);
        vec![
            Datum::text(&self.branch),
            small(self.branch_weight),
            self.role.as_ref().map_or(Datum::Null, Datum::text),
            small(self.limits.cpu_weight),
            small(self.sessions),
            small(self.active),
            small(self.waiting),
            Datum::Bool(self.is_slowed),
            large(self.memory_bytes),
            large(self.totals.log_bytes),
            milliseconds(self.totals.cpu_us),
            milliseconds(self.totals.cpu_wait_us),
            milliseconds(self.totals.queue_wait_us),
            milliseconds(self.totals.log_wait_us),
            large(self.totals.queue_refusals),
            large(self.totals.memory_refusals),
            large(self.totals.timeouts),
        ]
    }
}
