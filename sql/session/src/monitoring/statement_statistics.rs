//! Execution statistics by normalised statement: the source of `pg_stat_statements`.

use std::hash::BuildHasher;
use std::sync::Arc;

use alluvium_base::page_reads::PageReads;
use alluvium_types::functions::system::information::StatementTotals;
use hashbrown::HashMap;
use parking_lot::Mutex;

/// Parts with locks of their own.
const SHARDS: usize = 16;
/// Statements in each. Beyond it, the half that has run least is forgotten.
const MAX_STATEMENTS: usize = 320;

/// A statement's text with `$1` … in place of its literals, and a number for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shaped {
    text: Arc<str>,
    id: i64,
}

impl Shaped {
    pub(crate) fn new(text: &str) -> Shaped {
        let text = alluvium_syntax::without_literals(text);
        let id = foldhash::quality::FixedState::default().hash_one(text.as_str()) as i64;
        Shaped { text: text.into(), id }
    }
}

/// Role and database by OID, and the statement.
type Key = (u32, u32, i64);

/// The server's statements since its start, or since they were last reset.
#[derive(Default)]
pub(crate) struct StatementStatistics {
    shards: [Mutex<HashMap<Key, StatementTotals>>; SHARDS],
}

impl StatementStatistics {
    /// Adds an execution that took so long and returned or changed so many rows.
    pub(crate) fn add(&self, role: u32, database: u32, shaped: &Shaped, ms: f64, rows: u64, reads: PageReads) {
        let mut shard = self.shards[shaped.id as usize % SHARDS].lock();
        let key = (role, database, shaped.id);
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
        let totals = shard.entry(key).or_insert_with(|| StatementTotals {
            role,
            database,
            id: shaped.id,
            text: shaped.text.clone(),
            least_ms: f64::INFINITY,
            ..StatementTotals::default()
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
    }

    pub(crate) fn all(&self) -> Vec<StatementTotals> {
        self.shards.iter().flat_map(|shard| shard.lock().values().cloned().collect::<Vec<_>>()).collect()
    }

    /// Forgets those of a role, of a database, and of one statement; 0 means all.
    pub(crate) fn reset(&self, [role, database, id]: [i64; 3]) {
        let is_meant = |wanted: i64, found: i64| wanted == 0 || wanted == found;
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

    #[test]
    fn statements_of_one_shape_are_one() {
        let statistics = StatementStatistics::default();
        for (text, ms) in [("SELECT 1 FROM t WHERE a = 'x'", 1.0), ("SELECT 2 FROM t WHERE a = 'y'", 3.0)] {
            statistics.add(10, 5, &Shaped::new(text), ms, 2, PageReads::default());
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
    fn those_that_run_most_stay() {
        let statistics = StatementStatistics::default();
        let often = Shaped::new("SELECT often");
        (0..10).for_each(|_| statistics.add(1, 1, &often, 1.0, 1, PageReads::default()));
        for number in 0..2 * SHARDS * MAX_STATEMENTS {
            statistics.add(1, 1, &Shaped::new(&format!("SELECT c{number}")), 1.0, 1, PageReads::default());
        }
        let all = statistics.all();
        assert!(all.len() <= SHARDS * MAX_STATEMENTS, "{}", all.len());
        assert!(all.iter().any(|totals| &*totals.text == "SELECT often"));
    }
}
