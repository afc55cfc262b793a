//! Execution statistics by normalised statement: the source of `pg_stat_statements`.
//!
//! A session adds to the pending totals of its stripe. They are merged into the server's when they grow large, and before a read.

use std::cmp::Reverse;
use std::hash::BuildHasher;
use std::sync::{Arc, Weak};

use alluvium_base::log_writes::LogWrites;
use alluvium_base::page_reads::PageReads;
use alluvium_base::striped::Striped;
use alluvium_base::supervision::unsupervised;
use alluvium_syntax::StatementText;
use alluvium_types::functions::system::information::{StatementRemovals, StatementTotals};
use hashbrown::HashMap;
use parking_lot::Mutex;

use super::fair_share::by_turns;
use super::plan_history::{PlanHistory, RecordedPlan, Uses};

/// The number of executions of a statement that are reported to the server's services after each merge of the pending
/// statistics into the totals.
pub const EARLY_EXECUTIONS: usize = 3;
/// The number of shards, each of which has its own lock.
pub const SHARDS: usize = 16;
/// The maximum number of statements in a shard. Beyond it, half is evicted, starting with the least executed statements
/// of the roles that hold the most.
pub const MAX_STATEMENTS: usize = 320;
/// The memory limit for the unmerged totals of one lock stripe, including their statement texts.
pub const MAX_PENDING_BYTES: usize = 80 << 10;

/// A statement's normalized text, with `$1` … in place of its literals, and an ID derived from that text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Shaped {
    /// The normalized text.
    pub text: Arc<str>,
    /// The value of `pg_stat_statements.queryid`.
    pub id: i64,
}

impl Shaped {
    /// Normalizes a statement's text. Sessions share the result in a `OnceLock`, so interrupts are ignored while the
    /// lexer runs.
    pub fn new(text: &str) -> Shaped {
        let text = unsupervised(|| alluvium_syntax::without_literals(text));
        let id = foldhash::quality::FixedState::default().hash_one(text.as_str()) as i64;
        Shaped { text: text.into(), id }
    }
}

/// The measurements of one execution of a statement.
#[derive(Clone, Copy, Default)]
pub struct Call {
    /// The OID of the role that has run the statement.
    pub role: u32,
    /// The OID of the database.
    pub database: u32,
    /// Whether the statement has run inside another statement.
    pub is_nested: bool,
    /// The start of the execution's last fetch, in microseconds since 2000-01-01 UTC. For a nested statement, it is
    /// the start of the last part of its work.
    pub begun_us: i64,
    /// The duration of the execution.
    pub spent_us: i64,
    /// The number of rows that the execution has returned or changed.
    pub rows: u64,
    /// The pages that the execution has read.
    pub reads: PageReads,
    /// The writes to the log by the execution, and by the commit that is attributed to it.
    pub writes: LogWrites,
}

/// The key of a statement's statistics: the role's OID, the database's OID, the query ID, and whether the statement is
/// nested.
type Key = (u32, u32, i64, bool);

/// The execution statistics of the server's statements since its start, or since they were last reset.
#[derive(Default)]
pub struct StatementStatistics {
    shards: [Mutex<HashMap<Key, StatementTotals>>; SHARDS],
    /// The totals that have not been merged into the shards yet. They must be locked before a shard.
    pending: Striped<Pending>,
    /// The evictions and the last reset. They must be locked after a shard.
    removals: Mutex<StatementRemovals>,
    /// The history of plans. Its counters lack the pending totals until [`StatementStatistics::flush_all`] is called.
    pub plans: PlanHistory,
}

#[derive(Default)]
struct Pending {
    /// The unmerged totals, keyed by statement and by a number that identifies the plan and its catalog version.
    totals: HashMap<(Key, i64), (StatementTotals, PendingPlan)>,
    bytes: usize,
}

/// The plan of the executions whose statistics have not been merged yet, and the start times of the first and the last
/// of them.
struct PendingPlan {
    /// The fields of a [`RecordedPlan`].
    plan: Option<(i64, u64, Weak<String>)>,
    first_us: i64,
    last_us: i64,
}

impl StatementStatistics {
    /// Adds an execution by a process. Returns whether it is among the first few since the pending totals were merged.
    pub fn add(&self, process: u32, shaped: &Shaped, plan: Option<&RecordedPlan>, call: &Call) -> bool {
        let &Call { role, database, is_nested, begun_us, spent_us, rows, reads, writes } = call;
        let ms = spent_us as f64 / 1e3;
        let pending = &mut *self.pending.lock(process);
        let number = plan.map_or(0, |plan| plan.id ^ plan.catalog_version.cast_signed());
        let (totals, used) =
            pending.totals.entry(((role, database, shaped.id, is_nested), number)).or_insert_with(|| {
                pending.bytes += size_of::<((Key, i64), (StatementTotals, PendingPlan))>() + shaped.text.len();
                let id = shaped.id;
                let text = shaped.text.clone();
                let totals = StatementTotals {
                    role,
                    database,
                    id,
                    is_nested,
                    text,
                    least_ms: f64::INFINITY,
                    since_us: begun_us,
                    ..StatementTotals::default()
                };
                let plan = plan.map(|plan| (plan.id, plan.catalog_version, Arc::downgrade(&plan.text)));
                (totals, PendingPlan { plan, first_us: begun_us, last_us: begun_us })
            });
        used.last_us = begun_us;
        // Welford's sums: the deviation does not drown in the total.
        let before = ms - totals.mean_ms;
        totals.calls += 1;
        totals.mean_ms += before / totals.calls as f64;
        totals.squares += before * (ms - totals.mean_ms);
        totals.total_ms += ms;
        totals.reads += reads;
        totals.writes += writes;
        totals.least_ms = totals.least_ms.min(ms);
        totals.most_ms = totals.most_ms.max(ms);
        totals.rows = totals.rows.saturating_add(i64::try_from(rows).unwrap_or(i64::MAX));
        let is_early = totals.calls <= EARLY_EXECUTIONS as i64;
        if pending.bytes > MAX_PENDING_BYTES {
            self.flush(pending);
        }
        is_early
    }

    fn flush(&self, pending: &mut Pending) {
        for ((key, _), (totals, PendingPlan { plan, first_us, last_us })) in pending.totals.drain() {
            if let Some((id, catalog_version, text)) = plan {
                let uses =
                    Uses { first_us, last_us, calls: totals.calls, rows: totals.rows, total_ms: totals.total_ms };
                self.plans.add((key.0, key.1, key.2), &totals.text, id, catalog_version, text.upgrade(), uses);
            }
            self.merge(key, totals);
        }
        pending.bytes = 0;
    }

    /// Returns the estimated memory of the totals that have not been merged yet.
    pub fn pending_bytes(&self) -> usize {
        self.pending.lock_each().map(|pending| pending.bytes).sum()
    }

    /// Merges the pending totals of all sessions into the server's totals.
    pub fn flush_all(&self) {
        self.pending.lock_each().for_each(|mut pending| self.flush(&mut pending));
    }

    fn merge(&self, key: Key, more: StatementTotals) {
        let mut shard = self.shards[more.id as usize % SHARDS].lock();
        if shard.len() >= MAX_STATEMENTS && !shard.contains_key(&key) {
            self.removals.lock().evictions += 1;
            let mut all: Vec<_> = shard.drain().collect();
            all.sort_by_key(|(_, totals)| Reverse(totals.calls));
            shard.extend(by_turns(all, |(key, _)| (key.0, 1)).into_iter().take(MAX_STATEMENTS / 2));
        }
        let Some(totals) = shard.get_mut(&key) else {
            shard.insert(key, more);
            return;
        };
        // Chan's formula for the union of two samples.
        let distance = more.mean_ms - totals.mean_ms;
        let share = more.calls as f64 / (totals.calls + more.calls) as f64;
        totals.squares += more.squares + distance * distance * totals.calls as f64 * share;
        totals.mean_ms += distance * share;
        totals.calls += more.calls;
        totals.since_us = totals.since_us.min(more.since_us);
        totals.total_ms += more.total_ms;
        totals.reads += more.reads;
        totals.writes += more.writes;
        totals.least_ms = totals.least_ms.min(more.least_ms);
        totals.most_ms = totals.most_ms.max(more.most_ms);
        totals.rows = totals.rows.saturating_add(more.rows);
    }

    /// Returns the totals of all statements, including nested statements.
    pub fn all(&self) -> Vec<StatementTotals> {
        self.flush_all();
        self.shards.iter().flat_map(|shard| shard.lock().values().cloned().collect::<Vec<_>>()).collect()
    }

    /// Returns the totals of the statements that clients have sent.
    pub fn of_clients(&self) -> Vec<CountedStatement> {
        let of_clients = self.all().into_iter().filter(|totals| !totals.is_nested);
        let counted = of_clients.map(|totals| CountedStatement {
            role: totals.role,
            database: totals.database,
            id: totals.id,
            text: StatementText::new(totals.text),
            calls: totals.calls,
            rows: totals.rows,
            total_ms: totals.total_ms,
            mean_ms: totals.mean_ms,
        });
        counted.collect()
    }

    /// Removes the statistics that match a role, a database and a statement. A value of 0 matches all.
    pub fn reset(&self, wanted: [i64; 3], now_us: i64) {
        self.flush_all();
        for shard in &self.shards {
            shard.lock().retain(|key, _| !is_meant(wanted, (key.0, key.1, key.2)));
        }
        self.plans.reset(|key| is_meant(wanted, key));
        if wanted == [0; 3] {
            *self.removals.lock() = StatementRemovals { evictions: 0, reset_us: Some(now_us) };
        }
    }

    /// Resets only the shortest and the longest time of the statements that [`StatementStatistics::reset`] would remove.
    pub fn reset_extremes(&self, wanted: [i64; 3], now_us: i64) {
        self.flush_all();
        for shard in &self.shards {
            for (_, totals) in shard.lock().iter_mut().filter(|(key, _)| is_meant(wanted, (key.0, key.1, key.2))) {
                totals.least_ms = f64::INFINITY;
                totals.most_ms = 0.0;
                totals.extremes_reset_us = Some(now_us);
            }
        }
    }

    /// Returns the number of evictions and the time of the last reset.
    pub fn removals(&self) -> StatementRemovals {
        *self.removals.lock()
    }
}

/// Returns whether the role, the database and the statement of a key are the wanted ones. A value of 0 matches all.
fn is_meant(wanted: [i64; 3], key: (u32, u32, i64)) -> bool {
    let found = [i64::from(key.0), i64::from(key.1), key.2];
    wanted.into_iter().zip(found).all(|(wanted, found)| wanted == 0 || wanted == found)
}

/// The execution totals of a statement that clients have sent, with the work of nested statements.
pub struct CountedStatement {
    /// The OID of the role that has run the statement.
    pub role: u32,
    /// The OID of the database.
    pub database: u32,
    /// `pg_stat_statements.queryid`
    pub id: i64,
    /// The statement as `pg_stat_statements` has it.
    pub text: StatementText,
    /// The executions that have completed.
    pub calls: i64,
    /// The number of rows that the executions have returned or changed.
    pub rows: i64,
    /// The total time of the executions, in milliseconds.
    pub total_ms: f64,
    /// The mean time of one execution.
    pub mean_ms: f64,
}
