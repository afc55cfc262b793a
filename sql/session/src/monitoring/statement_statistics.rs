//! Execution statistics by normalised statement: the source of `pg_stat_statements`.
//!
//! A session adds to the pending totals of its stripe. They are merged into the server's when they grow large, and before a read.

use std::hash::BuildHasher;
use std::sync::Arc;

use alluvium_base::page_reads::PageReads;
use alluvium_base::striped::Striped;
use alluvium_types::functions::system::information::StatementTotals;
use hashbrown::HashMap;
use parking_lot::Mutex;

/// Parts with locks of their own.
const SHARDS: usize = 16;
/// Statements in each. Beyond it, the half that has run least is forgotten.
const MAX_STATEMENTS: usize = 320;
/// The memory of the pending totals of a stripe, with their texts.
const MAX_PENDING_BYTES: usize = 64 << 10;

/// A statement's text with `$1` … in place of its literals, and a number for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shaped {
    text: Arc<str>,
    pub(super) id: i64,
}

impl Shaped {
    pub(crate) fn new(text: &str) -> Shaped {
        let text = alluvium_syntax::without_literals(text);
        let id = foldhash::quality::FixedState::default().hash_one(text.as_str()) as i64;
        Shaped { text: text.into(), id }
    }
}

/// One execution of a statement.
#[derive(Clone, Copy, Default)]
pub(crate) struct Call {
    pub role: u32,
    pub database: u32,
    pub is_nested: bool,
    pub spent_us: i64,
    /// The rows that it has returned or changed.
    pub rows: u64,
    pub reads: PageReads,
}

/// Role and database by OID, the statement, and whether it is nested.
type Key = (u32, u32, i64, bool);

/// The server's statements since its start, or since they were last reset.
#[derive(Default)]
pub(crate) struct StatementStatistics {
    shards: [Mutex<HashMap<Key, StatementTotals>>; SHARDS],
    /// Locked before a shard.
    pending: Striped<Pending>,
}

#[derive(Default)]
struct Pending {
    totals: HashMap<Key, StatementTotals>,
    bytes: usize,
}

impl StatementStatistics {
    /// Adds an execution by a process. Returns whether it is among the first few since the pending totals were merged.
    pub(crate) fn add(&self, process: u32, shaped: &Shaped, call: &Call) -> bool {
        let &Call { role, database, is_nested, spent_us, rows, reads } = call;
        let ms = spent_us as f64 / 1e3;
        let pending = &mut *self.pending.lock(process);
        let totals = pending.totals.entry((role, database, shaped.id, is_nested)).or_insert_with(|| {
            pending.bytes += size_of::<(Key, StatementTotals)>() + shaped.text.len();
            let (id, text) = (shaped.id, shaped.text.clone());
            StatementTotals {
                role,
                database,
                id,
                is_nested,
                text,
                least_ms: f64::INFINITY,
                ..StatementTotals::default()
            }
        });
        // Welford's sums: the deviation does not drown in the total.
        let before = ms - totals.mean_ms;
        totals.calls += 1;
        totals.mean_ms += before / totals.calls as f64;
        totals.squares += before * (ms - totals.mean_ms);
        totals.total_ms += ms;
        totals.reads += reads;
        totals.least_ms = totals.least_ms.min(ms);
        totals.most_ms = totals.most_ms.max(ms);
        totals.rows = totals.rows.saturating_add(i64::try_from(rows).unwrap_or(i64::MAX));
        let is_early = totals.calls <= super::advisor::samples::MAX_SAMPLES as i64;
        if pending.bytes > MAX_PENDING_BYTES {
            self.flush(pending);
        }
        is_early
    }

    fn flush(&self, pending: &mut Pending) {
        pending.totals.drain().for_each(|(key, totals)| self.merge(key, totals));
        pending.bytes = 0;
    }

    fn flush_all(&self) {
        self.pending.lock_each().for_each(|mut pending| self.flush(&mut pending));
    }

    fn merge(&self, key: Key, more: StatementTotals) {
        let mut shard = self.shards[more.id as usize % SHARDS].lock();
        if shard.len() >= MAX_STATEMENTS && !shard.contains_key(&key) {
            let mut calls: Vec<i64> = shard.values().map(|totals| totals.calls).collect();
            let (_, median, _) = calls.select_nth_unstable(MAX_STATEMENTS / 2);
            let least = *median;
            let mut room = MAX_STATEMENTS / 2;
            shard.retain(|_, totals| {
                let stays = totals.calls > least || room == 0;
                room -= usize::from(!stays);
                stays
            });
        }
        let Some(totals) = shard.get_mut(&key) else {
            shard.insert(key, more);
            return;
        };
        // Chan's formula for the union of two samples.
        let (distance, share) = (more.mean_ms - totals.mean_ms, more.calls as f64 / (totals.calls + more.calls) as f64);
        totals.squares += more.squares + distance * distance * totals.calls as f64 * share;
        totals.mean_ms += distance * share;
        totals.calls += more.calls;
        totals.total_ms += more.total_ms;
        totals.reads += more.reads;
        totals.least_ms = totals.least_ms.min(more.least_ms);
        totals.most_ms = totals.most_ms.max(more.most_ms);
        totals.rows = totals.rows.saturating_add(more.rows);
    }

    pub(crate) fn all(&self) -> Vec<StatementTotals> {
        self.flush_all();
        self.shards.iter().flat_map(|shard| shard.lock().values().cloned().collect::<Vec<_>>()).collect()
    }

    /// Forgets those of a role, of a database, and of one statement; 0 means all.
    pub(crate) fn reset(&self, [role, database, id]: [i64; 3]) {
        let is_meant = |wanted: i64, found: i64| wanted == 0 || wanted == found;
        self.flush_all();
        for shard in &self.shards {
            shard.lock().retain(|key, _| {
                !(is_meant(role, key.0.into()) && is_meant(database, key.1.into()) && is_meant(id, key.2))
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(role: u32, ms: f64, rows: u64) -> Call {
        Call { role, spent_us: (ms * 1e3) as i64, rows, ..Call::default() }
    }

    #[test]
    fn statements_of_one_shape_are_one() {
        let statistics = StatementStatistics::default();
        for (text, ms) in [("SELECT 1 FROM t WHERE a = 'x'", 1.0), ("SELECT 2 FROM t WHERE a = 'y'", 3.0)] {
            statistics.add(1, &Shaped::new(text), &call(10, ms, 2));
        }
        let all = statistics.all();
        let [one] = all.as_slice() else { panic!("{all:?}") };
        assert_eq!((&*one.text, one.calls, one.rows), ("SELECT $1 FROM t WHERE a = $2", 2, 4));
        assert_eq!((one.total_ms, one.mean_ms, one.least_ms, one.most_ms), (4.0, 2.0, 1.0, 3.0));
        assert_eq!(one.deviation_ms(), 1.0);
        statistics.reset([10, 0, 7]);
        assert_eq!(statistics.all().len(), 1, "another statement was meant");
        statistics.reset([10, 0, 0]);
        assert!(statistics.all().is_empty());
    }

    #[test]
    fn the_totals_of_sessions_are_merged() {
        let (statistics, shaped) = (StatementStatistics::default(), Shaped::new("SELECT"));
        for (process, ms) in [(1, 1.0), (1, 3.0), (2, 5.0), (2, 7.0)] {
            statistics.add(process, &shaped, &call(1, ms, 1));
        }
        let one = statistics.all().remove(0);
        assert_eq!((one.calls, one.rows, one.total_ms, one.least_ms, one.most_ms), (4, 4, 16.0, 1.0, 7.0));
        assert_eq!((one.mean_ms, one.squares), (4.0, 20.0));
        statistics.add(3, &shaped, &call(1, 1.0, 1));
        statistics.reset([0; 3]);
        assert!(statistics.all().is_empty());
    }

    #[test]
    fn those_that_run_most_stay() {
        let statistics = StatementStatistics::default();
        let often = Shaped::new("SELECT often");
        (0..10).for_each(|_| _ = statistics.add(1, &often, &call(1, 1.0, 1)));
        for number in 0..2 * SHARDS * MAX_STATEMENTS {
            statistics.add(1, &Shaped::new(&format!("SELECT c{number}")), &call(1, 1.0, 1));
        }
        assert!(statistics.pending.lock(1).bytes <= MAX_PENDING_BYTES);
        let all = statistics.all();
        assert!(all.len() <= SHARDS * MAX_STATEMENTS, "{}", all.len());
        assert!(all.iter().any(|totals| &*totals.text == "SELECT often"));
    }
}
