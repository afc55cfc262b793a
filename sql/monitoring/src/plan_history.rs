//! The plans that clients' statements have run with: the source of `alluvium_statement_plans`.
//!
//! A plan is entered at its first execution, so a statement that never ends shows its plan too. Its text is made only if the
//! history lacks it, and has no constants. Executions are counted with the pending totals of `statement_statistics`.
//!
//! A *period* is one row. A statement that returns to an earlier plan begins a new period only if the catalog has changed in
//! between: plans that alternate with the values of parameters keep one period each.

use std::cmp::Reverse;
use std::sync::Arc;

use alluvium_catalog::PlanPeriod;
use alluvium_syntax::StatementText;
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::fair_share::by_turns;

/// The number of shards, each of which has its own lock.
pub const SHARDS: usize = 16;
/// The maximum number of statements in a shard. Beyond it, half is evicted, starting with the least recently used
/// statements of the roles that hold the most.
pub const MAX_STATEMENTS: usize = 320;
/// The maximum memory of a shard. Beyond it, half is evicted in the same order.
pub const MAX_BYTES: usize = 512 << 10;
/// The time that eviction adds to the last use of a statement whose plan has changed, so that the statement is kept
/// longer.
pub const CHANGE_BONUS_US: i64 = 3_600_000_000;
/// The maximum number of plan periods of one statement. Beyond it, the least recently used period is evicted.
pub const MAX_PERIODS: usize = 8;
/// The length at which the text of a plan is cut.
pub const MAX_TEXT_BYTES: usize = 8 << 10;
/// The text that is recorded in place of a plan that is too large to print.
pub const TOO_LARGE: &str = "<plan too large>";

/// The key of a statement's plan history: the role's OID, the database's OID and the query ID.
pub type Key = (u32, u32, i64);

/// A plan as it is recorded in the plan history.
#[derive(Clone)]
pub struct RecordedPlan {
    /// The fingerprint of the plan.
    pub id: i64,
    /// The catalog version at the plan's first execution.
    pub catalog_version: u64,
    /// The text of the plan. It is a `String` so that a weak reference does not keep the bytes allocated.
    pub text: Arc<String>,
}

/// The execution counters of one plan. Times are microseconds since 2000-01-01 UTC.
#[derive(Clone, Copy, Default)]
pub struct Uses {
    /// The start of the first execution.
    pub first_us: i64,
    /// The start of the last execution.
    pub last_us: i64,
    /// The number of executions that have completed.
    pub calls: i64,
    /// The number of rows that the executions have returned or changed.
    pub rows: i64,
    /// The total time of the executions.
    pub total_ms: f64,
}

struct Period {
    /// The plan, with the catalog version at the beginning of the period.
    plan: RecordedPlan,
    /// The newest catalog version with which the plan has been chosen.
    last_version: u64,
    /// The plan that the statement had last used when this period began.
    previous: Option<i64>,
    uses: Uses,
}

struct StatementPlans {
    text: Arc<str>,
    /// The periods in each of which the statement used one plan, oldest first.
    periods: Vec<Period>,
}

impl StatementPlans {
    fn bytes(&self) -> usize {
        let periods = self.periods.iter().map(|period| size_of::<Period>() + period.plan.text.len());
        size_of::<(Key, Self)>() + self.text.len() + periods.sum::<usize>()
    }

    /// Returns the index of the period to which executions of a plan belong. A period is a span of time in which the
    /// statement used one plan.
    fn period_of(&self, id: i64, version: u64) -> Option<usize> {
        let of_plan = || self.periods.iter().enumerate().filter(|(_, period)| period.plan.id == id);
        let begun = of_plan().rfind(|(_, period)| period.plan.catalog_version <= version);
        let (at, period) = begun.or_else(|| of_plan().next())?;
        let replaces = |other: &Period| {
            other.plan.id != id && (period.last_version + 1..=version).contains(&other.plan.catalog_version)
        };
        (!self.periods.iter().any(replaces)).then_some(at)
    }

    /// Adds executions of a plan. `text` is `None` if the plan is no longer in use. The executions are then counted
    /// only if their period already exists.
    fn add(&mut self, id: i64, catalog_version: u64, text: Option<Arc<String>>, more: Uses) {
        if let Some(at) = self.period_of(id, catalog_version) {
            let Period { last_version, uses, .. } = &mut self.periods[at];
            *last_version = catalog_version.max(*last_version);
            uses.last_us = uses.last_us.max(more.last_us);
            uses.calls += more.calls;
            uses.rows = uses.rows.saturating_add(more.rows);
            uses.total_ms += more.total_ms;
        } else if let Some(text) = text {
            let previous = self.periods.iter().max_by_key(|period| period.uses.last_us).map(|period| period.plan.id);
            // Uncounted executions can make the plan's own earlier period look like the last one.
            let other = || self.periods.iter().rev().map(|period| period.plan.id).find(|other| *other != id);
            let previous = previous.filter(|previous| *previous != id).or_else(other);
            if self.periods.len() == MAX_PERIODS {
                let oldest = (0..MAX_PERIODS).min_by_key(|at| self.periods[*at].uses.last_us);
                self.periods.remove(oldest.expect("there are periods"));
            }
            let plan = RecordedPlan { id, catalog_version, text };
            self.periods.push(Period { plan, last_version: catalog_version, previous, uses: more });
        }
    }
}

#[derive(Default)]
struct Shard {
    statements: HashMap<Key, StatementPlans>,
    bytes: usize,
}

impl Shard {
    fn trim(&mut self) {
        let worth = |plans: &StatementPlans| {
            let bonus_us = if plans.periods.len() > 1 { CHANGE_BONUS_US } else { 0 };
            plans.periods.iter().map(|period| period.uses.last_us.saturating_add(bonus_us)).max()
        };
        let mut all: Vec<_> = self.statements.drain().collect();
        all.sort_by_cached_key(|(_, plans)| Reverse(worth(plans)));
        self.bytes = 0;
        for (key, plans) in by_turns(all, |(key, plans)| (key.0, plans.bytes().max(MAX_BYTES / MAX_STATEMENTS))) {
            if self.statements.len() < MAX_STATEMENTS / 2 && self.bytes + plans.bytes() <= MAX_BYTES / 2 {
                self.bytes += plans.bytes();
                self.statements.insert(key, plans);
            }
        }
    }
}

/// The plans of the server's statements since its start, or since they were last reset.
#[derive(Default)]
pub struct PlanHistory {
    shards: [Mutex<Shard>; SHARDS],
}

impl PlanHistory {
    fn shard(&self, key: Key) -> &Mutex<Shard> {
        &self.shards[key.2 as usize % SHARDS]
    }

    /// Returns the text of a statement's plan, if the history has that plan.
    pub fn text_of(&self, key: Key, id: i64) -> Option<Arc<String>> {
        let shard = self.shard(key).lock();
        let period = shard.statements.get(&key)?.periods.iter().find(|period| period.plan.id == id)?;
        Some(period.plan.text.clone())
    }

    /// Adds executions of a plan, which is given by the fields of its [`RecordedPlan`].
    pub fn add(
        &self,
        key: Key,
        statement: &Arc<str>,
        id: i64,
        catalog_version: u64,
        text: Option<Arc<String>>,
        uses: Uses,
    ) {
        let mut shard = self.shard(key).lock();
        let Shard { statements, bytes } = &mut *shard;
        if text.is_none() && !statements.contains_key(&key) {
            return;
        }
        let plans = statements.entry(key).or_insert_with(|| {
            let plans = StatementPlans { text: statement.clone(), periods: Vec::new() };
            *bytes += plans.bytes();
            plans
        });
        *bytes -= plans.bytes();
        plans.add(id, catalog_version, text, uses);
        *bytes += plans.bytes();
        if statements.len() > MAX_STATEMENTS || *bytes > MAX_BYTES {
            shard.trim();
        }
    }

    /// Returns the estimated memory of the history.
    pub fn bytes(&self) -> usize {
        self.shards.iter().map(|shard| shard.lock().bytes).sum()
    }

    /// Forgets the statements for which `is_meant` holds.
    pub(crate) fn reset(&self, is_meant: impl Fn(Key) -> bool) {
        for shard in &self.shards {
            let mut shard = shard.lock();
            shard.statements.retain(|key, _| !is_meant(*key));
            shard.bytes = shard.statements.values().map(StatementPlans::bytes).sum();
        }
    }

    /// Returns all plan periods. The periods of one statement are adjacent, oldest first.
    pub fn all(&self) -> Vec<PlanPeriod> {
        let mut all = Vec::new();
        for shard in &self.shards {
            for (&(role, database, statement_id), plans) in &shard.lock().statements {
                all.extend(plans.periods.iter().map(|Period { plan, previous, uses, .. }| PlanPeriod {
                    role,
                    database,
                    statement_id,
                    statement: StatementText::new(plans.text.clone()),
                    plan_id: plan.id,
                    previous_plan_id: *previous,
                    plan: plan.text.clone(),
                    first_used_us: uses.first_us,
                    last_used_us: uses.last_us,
                    calls: uses.calls,
                    rows: uses.rows,
                    total_ms: uses.total_ms,
                }));
            }
        }
        all
    }
}

/// Truncates the text of a plan to [`MAX_TEXT_BYTES`], and marks the truncation with an ellipsis.
pub fn clipped(mut text: String) -> String {
    if text.len() > MAX_TEXT_BYTES {
        text.truncate(text.floor_char_boundary(MAX_TEXT_BYTES - "…".len()));
        text.push('…');
    }
    text.shrink_to_fit();
    text
}
