//! The merging and the eviction of the statistics of statements.

use alluvium_monitoring::statement_statistics::{
    Call, MAX_PENDING_BYTES, MAX_STATEMENTS, SHARDS, Shaped, StatementStatistics,
};

fn call(role: u32, ms: f64, rows: u64) -> Call {
    Call { role, spent_us: (ms * 1e3) as i64, rows, ..Call::default() }
}

#[test]
fn statements_of_one_shape_are_one() {
    let statistics = StatementStatistics::default();
    for (text, ms) in [("SELECT 1 FROM t WHERE a = 'x'", 1.0), ("SELECT 2 FROM t WHERE a = 'y'", 3.0)] {
        statistics.add(1, &Shaped::new(text), None, &call(10, ms, 2));
    }
    let all = statistics.all();
    let [one] = all.as_slice() else { panic!("{all:?}") };
    assert_eq!((&*one.text, one.calls, one.rows), ("SELECT $1 FROM t WHERE a = $2", 2, 4));
    assert_eq!((one.total_ms, one.mean_ms, one.least_ms, one.most_ms), (4.0, 2.0, 1.0, 3.0));
    assert_eq!(one.deviation_ms(), 1.0);
    statistics.reset([10, 0, 7], 0);
    assert_eq!(statistics.all().len(), 1, "another statement was meant");
    statistics.reset([10, 0, 0], 0);
    assert!(statistics.all().is_empty());
}

#[test]
fn the_totals_of_sessions_are_merged() {
    let statistics = StatementStatistics::default();
    let shaped = Shaped::new("SELECT");
    for (process, ms) in [(1, 1.0), (1, 3.0), (2, 5.0), (2, 7.0)] {
        statistics.add(process, &shaped, None, &call(1, ms, 1));
    }
    let one = statistics.all().remove(0);
    assert_eq!((one.calls, one.rows, one.total_ms, one.least_ms, one.most_ms), (4, 4, 16.0, 1.0, 7.0));
    assert_eq!((one.mean_ms, one.squares), (4.0, 20.0));
    statistics.add(3, &shaped, None, &call(1, 1.0, 1));
    statistics.reset([0; 3], 0);
    assert!(statistics.all().is_empty());
}

#[test]
fn those_that_run_most_stay() {
    let statistics = StatementStatistics::default();
    let often = Shaped::new("SELECT often");
    (0..10).for_each(|_| _ = statistics.add(1, &often, None, &call(1, 1.0, 1)));
    for number in 0..2 * SHARDS * MAX_STATEMENTS {
        statistics.add(1, &Shaped::new(&format!("SELECT c{number}")), None, &call(1, 1.0, 1));
    }
    assert!(statistics.pending_bytes() <= MAX_PENDING_BYTES);
    let all = statistics.all();
    assert!(all.len() <= SHARDS * MAX_STATEMENTS, "{}", all.len());
    assert!(all.iter().any(|totals| &*totals.text == "SELECT often"));
}

#[test]
fn a_role_with_many_frequent_statements_loses_its_own() {
    let statistics = StatementStatistics::default();
    statistics.add(1, &Shaped::new("SELECT rare"), None, &call(1, 1.0, 1));
    for number in 0..2 * SHARDS * MAX_STATEMENTS {
        let shaped = Shaped::new(&format!("SELECT c{number}"));
        (0..2).for_each(|_| _ = statistics.add(1, &shaped, None, &call(2, 1.0, 1)));
    }
    assert!(statistics.all().iter().any(|totals| &*totals.text == "SELECT rare"));
}

#[test]
fn extremes_are_reset_alone() {
    let statistics = StatementStatistics::default();
    let shaped = Shaped::new("SELECT");
    for (begun_us, ms) in [(5, 1.0), (6, 9.0)] {
        statistics.add(1, &shaped, None, &Call { begun_us, ..call(1, ms, 1) });
    }
    statistics.reset_extremes([0; 3], 7);
    statistics.add(1, &shaped, None, &Call { begun_us: 8, ..call(1, 4.0, 1) });
    let one = statistics.all().remove(0);
    assert_eq!((one.calls, one.least_ms, one.most_ms), (3, 4.0, 4.0));
    assert_eq!((one.since_us, one.extremes_reset_us, statistics.removals().reset_us), (5, Some(7), None));
    statistics.reset([0; 3], 9);
    assert_eq!(statistics.removals().reset_us, Some(9));
}
