//! [`History`]: the recent activity of computes, in intervals of five seconds. It is kept in memory. Its summaries are kept for
//! longer, and in the object store (`stored.rs`).

mod keeping;
mod stored;
mod summary;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(super) use self::stored::{STORED_SECONDS, StoredHistory};

/// Length of an interval. Intervals end at multiples of it, so those of different computes can be added.
pub const INTERVAL_SECONDS: u64 = 5;
/// Longest text that is kept of a statement.
const MAX_STATEMENT_BYTES: usize = 500;
/// Estimate of the memory that a distinct text takes beside its bytes.
const TEXT_OVERHEAD_BYTES: usize = 64;

/// The activity of one compute in one interval.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Interval {
    /// The end of the interval, in seconds since 1970 UTC.
    pub time: u64,
    /// In a summary, the number of intervals that it adds up; otherwise 0. The sessions are added up too, like the counters.
    pub summed: u64,
    /// Name of the branch.
    pub branch: Arc<str>,
    /// Name of the compute.
    pub node: Arc<str>,
    /// The number of sessions at the end of the interval.
    pub sessions: u64,
    /// The number of sessions that were idle in a transaction at the end of the interval.
    pub idle_in_transaction: u64,
    /// Transactions that committed.
    pub commits: u64,
    /// Transactions that rolled back.
    pub rollbacks: u64,
    /// Statements that completed.
    pub calls: u64,
    /// The execution time of the completed statements.
    pub total_ms: f64,
    /// Log that a primary wrote.
    pub log_bytes: u64,
    /// The lag of a replica at the end of the interval.
    pub lag_seconds: Option<f64>,
    /// Pages that were read from memory, the disk cache, cache nodes and page servers.
    pub page_reads: [u64; 4],
    /// Distinct pages that were used in the last five minutes.
    pub working_set_bytes: u64,
    /// Capacity of the page cache in memory.
    pub cache_bytes: u64,
    /// The cores that the compute's process has used on average. A process may run several computes.
    pub cpu_cores: Option<f64>,
    /// The resident memory of the compute's process, excluding file-backed pages.
    pub memory_bytes: Option<u64>,
    /// The sampled time by role, application and address.
    pub shares: Vec<Share>,
    /// Sampled time of running statements. The smaller entries are summed up without a statement.
    pub load: Vec<Load>,
    /// The completed statements that took the most time.
    pub statements: Vec<StatementCost>,
}

/// Time that sessions spent in one statement with one wait event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Load {
    /// The database. It is empty in the entry that sums up the other statements of all other databases.
    pub database: Arc<str>,
    /// The statement, normalized by [`statement_text`]. It is empty in an entry that sums up other statements.
    pub statement: Arc<str>,
    /// `CPU`, `Lock`, `PageRead`, `Log`, `Backpressure`, `Client`, `Sleep`, `Budget` or `ReadPool`.
    pub wait: Arc<str>,
    /// The time.
    pub seconds: f64,
}

/// A property of sessions by which their load is split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[allow(missing_docs)]
pub enum Dimension {
    Role,
    Application,
    Address,
    /// The times of a budget are measured and not sampled. Its wait events are `CPU` and `Budget`.
    Budget,
}

/// Time that the sessions of one role, application or address spent with one wait event.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Share {
    /// The kind of `name`.
    pub dimension: Dimension,
    /// The role, application or address, or `None` for the sum of the smaller entries.
    pub name: Option<Arc<str>>,
    /// The wait event, with the same values as in [`Load`].
    pub wait: Arc<str>,
    /// The time.
    pub seconds: f64,
}

/// Completed executions of one statement.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StatementCost {
    pub database: Arc<str>,
    /// The statement, by [`statement_text`].
    pub statement: Arc<str>,
    /// The number of executions.
    pub calls: u64,
    /// The number of rows that the executions returned or changed.
    pub rows: u64,
    /// The total time of the executions.
    pub total_ms: f64,
}

/// The form in which a statement without literals is kept and compared: one line of limited length, without a final semicolon.
pub fn statement_text(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    line[..line.floor_char_boundary(MAX_STATEMENT_BYTES)].trim_end_matches([';', ' ']).to_owned()
}

impl Interval {
    fn texts(&mut self) -> impl Iterator<Item = &mut Arc<str>> {
        let load = self.load.iter_mut().flat_map(|load| [&mut load.database, &mut load.statement, &mut load.wait]);
        let costs = self.statements.iter_mut().flat_map(|cost| [&mut cost.database, &mut cost.statement]);
        let shares = self.shares.iter_mut().flat_map(|share| share.name.iter_mut().chain([&mut share.wait]));
        [&mut self.branch, &mut self.node].into_iter().chain(load).chain(costs).chain(shares)
    }

    /// Returns the interval's memory use, excluding its texts.
    fn bytes(&self) -> usize {
        let lists = self.load.capacity() * size_of::<Load>() + self.statements.capacity() * size_of::<StatementCost>();
        size_of::<Interval>() + lists + self.shares.capacity() * size_of::<Share>()
    }
}

/// Intervals by their time, bounded in age and in memory.
pub struct History {
    intervals: BTreeMap<u64, Vec<Interval>>,
    /// Each distinct text is stored once, with the number of its uses.
    texts: HashMap<Arc<str>, usize>,
    bytes: usize,
    max_seconds: u64,
    max_bytes: usize,
}

impl History {
    /// An empty history that reaches `max_seconds` back from its newest interval.
    pub fn new(max_seconds: u64, max_bytes: usize) -> History {
        History { intervals: BTreeMap::new(), texts: HashMap::new(), bytes: 0, max_seconds, max_bytes }
    }

    /// Adds intervals of any time, and drops the oldest ones beyond the bounds. An interval that it has already is ignored, unless it
    /// is a summary that has grown.
    pub fn extend(&mut self, intervals: Vec<Interval>) {
        for mut interval in intervals {
            let same_time = self.intervals.entry(interval.time).or_default();
            let known =
                same_time.iter().position(|known| (&known.branch, &known.node) == (&interval.branch, &interval.node));
            if known.is_some_and(|at| same_time[at].summed >= interval.summed) {
                continue;
            }
            let replaced = known.map(|at| same_time.swap_remove(at));
            self.bytes += interval.bytes();
            for text in interval.texts() {
                match self.texts.get_key_value(&*text) {
                    Some((stored, _)) => *text = stored.clone(),
                    None => self.bytes += text.len() + TEXT_OVERHEAD_BYTES,
                }
                *self.texts.entry(text.clone()).or_default() += 1;
            }
            same_time.push(interval);
            replaced.into_iter().for_each(|replaced| self.release(replaced));
        }
        let oldest = self.intervals.last_key_value().map_or(0, |(newest, _)| newest.saturating_sub(self.max_seconds));
        while let Some(first) = self.intervals.first_entry() {
            if *first.key() > oldest && self.bytes <= self.max_bytes {
                break;
            }
            first.remove().into_iter().for_each(|interval| self.release(interval));
        }
    }

    fn release(&mut self, mut interval: Interval) {
        self.bytes -= interval.bytes();
        for text in interval.texts() {
            let uses = self.texts.get_mut(&*text).expect("every text of a stored interval is counted");
            *uses -= 1;
            if *uses == 0 {
                self.texts.remove(&*text);
                self.bytes -= text.len() + TEXT_OVERHEAD_BYTES;
            }
        }
    }

    /// The intervals that end after a time, the oldest first, in groups of equal time.
    pub fn after(&self, time: u64) -> impl Iterator<Item = &[Interval]> {
        self.intervals.range(time.saturating_add(1)..).map(|(_, intervals)| intervals.as_slice())
    }

    /// The intervals of a branch that end after a time, the oldest first: those of one node, or of all.
    pub(super) fn of_branch(&self, branch: &str, node: Option<&str>, time: u64) -> Vec<&Interval> {
        let is_meant =
            |interval: &&Interval| &*interval.branch == branch && node.is_none_or(|node| node == &*interval.node);
        self.after(time).flatten().filter(is_meant).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(time: u64, statement: &str) -> Interval {
        let load = Load { database: "d".into(), statement: statement.into(), wait: "CPU".into(), seconds: 1.0 };
        Interval { time, branch: "main".into(), load: vec![load], ..Interval::default() }
    }

    #[test]
    fn history_is_bounded_in_age_and_memory() {
        let mut history = History::new(100, 1 << 20);
        history.extend([5, 10, 10, 105].map(|time| interval(time, "SELECT $1")).into());
        let times: Vec<u64> = history.after(0).flatten().map(|interval| interval.time).collect();
        assert_eq!(times, [10, 105]);

        let mut history = History::new(u64::MAX, 20_000);
        history.extend((1..=1000).map(|time| interval(time, &format!("{time:0400}"))).collect());
        let kept = history.after(0).count();
        assert!((10..50).contains(&kept) && history.texts.len() == kept + 4, "{kept}, {}", history.texts.len());
    }
}
