//! The budgets of a compute, as the console shows them.

use std::collections::HashMap;

use alluvium_budgets::BudgetStatus;
use alluvium_control::console::Budget;

use crate::observed::Observed;

/// Returns the budgets of a compute, with those of the branches that it hosts.
pub(crate) fn of(observed: &Observed) -> Vec<Budget> {
    let seconds = |time_us: u64| time_us as f64 / 1e6;
    let shown = |status: BudgetStatus| Budget {
        node: observed.node.to_string(),
        branch: status.branch,
        role: status.role,
        branch_weight: status.branch_weight,
        cpu_weight: status.limits.cpu_weight,
        sessions: status.sessions,
        active: status.active,
        max_active: status.limits.active,
        waiting: status.waiting,
        slowed: status.is_slowed,
        memory_bytes: status.memory_bytes,
        max_memory_bytes: status.limits.memory_bytes,
        cpu_seconds: seconds(status.totals.cpu_us),
        cpu_wait_seconds: seconds(status.totals.cpu_wait_us),
        queue_wait_seconds: seconds(status.totals.queue_wait_us),
        log_wait_seconds: seconds(status.totals.log_wait_us),
        refusals: status.totals.queue_refusals + status.totals.memory_refusals + status.totals.timeouts,
    };
    alluvium_budgets::snapshot(&observed.server).into_iter().map(shown).collect()
}

/// Returns the total seconds of each budget, by its name in charts and by the wait event, which is `CPU` or `Budget`.
pub(crate) fn seconds(observed: &Observed) -> HashMap<(String, &'static str), f64> {
    let mut totals = HashMap::new();
    for budget in of(observed) {
        let name = budget.role.map_or_else(|| budget.branch.clone(), |role| format!("{}/{role}", budget.branch));
        let waited = budget.cpu_wait_seconds + budget.queue_wait_seconds + budget.log_wait_seconds;
        *totals.entry((name.clone(), "CPU")).or_default() += budget.cpu_seconds;
        *totals.entry((name, "Budget")).or_default() += waited;
    }
    totals
}
