//! Summaries: the intervals of one compute over five minutes, added up into one [`Interval`].

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Dimension, Interval, Load, Share, StatementCost};

/// Length of a summary. Summaries end at multiples of it.
pub(in crate::console) const SUMMARY_SECONDS: u64 = 300;
/// The maximum number of statements that a summary names. The load of the others is added up without a statement.
const MAX_STATEMENTS: usize = 8;
/// The maximum number of databases, of roles, of applications and of addresses that a summary names. The load of the
/// others is added up without a name.
const MAX_NAMES: usize = 4;

/// Returns the summaries of some intervals. A summary whose period is not over has a lower [`Interval::summed`].
pub(super) fn summarize<'a>(intervals: impl Iterator<Item = &'a Interval>) -> Vec<Interval> {
    let mut groups = BTreeMap::<_, Vec<&Interval>>::new();
    for interval in intervals {
        let end = interval.time.next_multiple_of(SUMMARY_SECONDS);
        groups.entry((end, &interval.branch, &interval.node)).or_default().push(interval);
    }
    groups.into_iter().map(|((end, ..), group)| sum(end, &group)).collect()
}

fn sum(end: u64, group: &[&Interval]) -> Interval {
    let total = |of: fn(&Interval) -> u64| group.iter().map(|interval| of(interval)).sum();
    let greatest = |of: fn(&Interval) -> u64| group.iter().map(|interval| of(interval)).max().unwrap_or(0);
    let cores: Vec<f64> = group.iter().filter_map(|interval| interval.cpu_cores).collect();
    let (load, statements) = by_statement(group);
    Interval {
        time: end,
        summed: group.len() as u64,
        branch: group[0].branch.clone(),
        node: group[0].node.clone(),
        sessions: total(|interval| interval.sessions),
        idle_in_transaction: total(|interval| interval.idle_in_transaction),
        commits: total(|interval| interval.commits),
        rollbacks: total(|interval| interval.rollbacks),
        calls: total(|interval| interval.calls),
        total_ms: group.iter().map(|interval| interval.total_ms).sum(),
        log_bytes: total(|interval| interval.log_bytes),
        lag_seconds: group.iter().filter_map(|interval| interval.lag_seconds).reduce(f64::max),
        page_reads: std::array::from_fn(|tier| group.iter().map(|interval| interval.page_reads[tier]).sum()),
        working_set_bytes: greatest(|interval| interval.working_set_bytes),
        cache_bytes: greatest(|interval| interval.cache_bytes),
        cpu_cores: (!cores.is_empty()).then(|| cores.iter().sum::<f64>() / cores.len() as f64),
        memory_bytes: group.iter().filter_map(|interval| interval.memory_bytes).max(),
        shares: [Dimension::Role, Dimension::Application, Dimension::Address, Dimension::Budget]
            .into_iter()
            .flat_map(|dimension| by_name(group, dimension))
            .collect(),
        load,
        statements,
    }
}

/// The keys with the greatest sums of their weights, the greatest first.
fn heaviest<K: Ord>(weights: impl Iterator<Item = (K, f64)>, count: usize) -> Vec<K> {
    let mut sums = BTreeMap::<K, f64>::new();
    weights.for_each(|(key, weight)| *sums.entry(key).or_default() += weight);
    let mut ranked: Vec<(K, f64)> = sums.into_iter().collect();
    ranked.sort_by(|one, other| other.1.total_cmp(&one.1));
    ranked.into_iter().take(count).map(|(key, _)| key).collect()
}

fn by_statement(group: &[&Interval]) -> (Vec<Load>, Vec<StatementCost>) {
    let loads = || group.iter().flat_map(|interval| &interval.load);
    let costs = || group.iter().flat_map(|interval| &interval.statements);
    let sampled = loads().map(|load| ((&load.database, &load.statement), load.seconds));
    let measured = costs().map(|cost| ((&cost.database, &cost.statement), cost.total_ms / 1e3));
    let named = heaviest(sampled.chain(measured).filter(|((_, statement), _)| !statement.is_empty()), MAX_STATEMENTS);
    let of_databases = loads().filter(|load| !load.database.is_empty()).map(|load| (&load.database, load.seconds));
    let databases = heaviest(of_databases, MAX_NAMES);

    let unnamed = Arc::<str>::from("");
    let mut seconds = BTreeMap::<_, f64>::new();
    for load in loads() {
        let statement = (&load.database, &load.statement);
        let database = if databases.contains(&&load.database) { &load.database } else { &unnamed };
        let statement = if named.contains(&statement) { statement } else { (database, &unnamed) };
        *seconds.entry((statement, &load.wait)).or_default() += load.seconds;
    }
    let load = seconds.into_iter().map(|(((database, statement), wait), seconds)| Load {
        database: database.clone(),
        statement: statement.clone(),
        wait: wait.clone(),
        seconds,
    });
    let cost_of = |statement: &(&Arc<str>, &Arc<str>)| {
        let own = costs().filter(|cost| (&cost.database, &cost.statement) == *statement).cloned();
        own.reduce(|sum, cost| StatementCost {
            calls: sum.calls + cost.calls,
            rows: sum.rows + cost.rows,
            total_ms: sum.total_ms + cost.total_ms,
            ..sum
        })
    };
    (load.collect(), named.iter().filter_map(cost_of).collect())
}

fn by_name(group: &[&Interval], dimension: Dimension) -> Vec<Share> {
    let shares = || group.iter().flat_map(|interval| &interval.shares).filter(|share| share.dimension == dimension);
    let named = heaviest(shares().filter_map(|share| Some((share.name.as_ref()?, share.seconds))), MAX_NAMES);
    let mut seconds = BTreeMap::<_, f64>::new();
    for share in shares() {
        let name = share.name.as_ref().filter(|name| named.contains(name));
        *seconds.entry((name, &share.wait)).or_default() += share.seconds;
    }
    let share = |((name, wait), seconds): ((Option<&Arc<str>>, &Arc<str>), f64)| Share {
        dimension,
        name: name.cloned(),
        wait: wait.clone(),
        seconds,
    };
    seconds.into_iter().map(share).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_keeps_all_load_and_names_only_the_heaviest_statements() {
        let interval = |number: u32| {
            let statement = format!("SELECT {number}").into();
            let load = Load { database: "d".into(), statement, wait: "CPU".into(), seconds: number.into() };
            Interval { time: u64::from(number) * 5, commits: 1, load: vec![load], ..Interval::default() }
        };
        let intervals: Vec<Interval> = (1..=61).map(interval).collect();
        let [first, second] = &summarize(intervals.iter())[..] else { panic!("there are two periods") };
        assert_eq!((first.time, first.summed, first.commits), (300, 60, 60));
        assert_eq!((second.time, second.summed), (600, 1));
        assert_eq!(first.load.iter().map(|load| load.seconds as u64).sum::<u64>(), (1..=60).sum::<u64>());
        assert_eq!(first.load.len(), MAX_STATEMENTS + 1);
        assert!(first.load.iter().any(|load| &*load.statement == "SELECT 53"));
        assert!(first.load.iter().all(|load| &*load.database == "d"));
    }
}
