//! The periods and the bounds of the history of plans.

use alluvium_monitoring::plan_history::{
    CHANGE_BONUS_US, MAX_BYTES, MAX_PERIODS, MAX_STATEMENTS, MAX_TEXT_BYTES, PlanHistory, SHARDS, Uses, clipped,
};

fn run(history: &PlanHistory, statement: i64, plan: i64, version: u64, time_us: i64, text_bytes: usize) {
    let uses = Uses { first_us: time_us, last_us: time_us, calls: 1, ..Uses::default() };
    history.add((1, 1, statement), &"SELECT".into(), plan, version, Some("x".repeat(text_bytes).into()), uses);
}

/// The plan, the previous plan and the calls of each period, after executions of these plans at these catalog versions.
fn periods(executions: &[(i64, u64)]) -> Vec<(i64, Option<i64>, i64)> {
    let history = PlanHistory::default();
    (0..).zip(executions).for_each(|(time_us, (plan, version))| run(&history, 0, *plan, *version, time_us, 1));
    history.all().iter().map(|period| (period.plan_id, period.previous_plan_id, period.calls)).collect()
}

#[test]
fn a_return_to_a_plan_is_a_change_only_after_a_change_of_the_catalog() {
    assert_eq!(periods(&[(7, 1), (7, 2)]), [(7, None, 2)]);
    assert_eq!(periods(&[(7, 1), (8, 1), (7, 1), (8, 2), (7, 2)]), [(7, None, 3), (8, Some(7), 2)]);
    // The last execution is counted late.
    assert_eq!(periods(&[(7, 1), (8, 2), (7, 3), (7, 1)]), [(7, None, 2), (8, Some(7), 1), (7, Some(8), 1)]);
}

#[test]
fn the_history_is_bounded_and_keeps_recent_changes() {
    let alternating: Vec<_> = (1..100).flat_map(|plan| [(0, 1), (plan, 1)]).collect();
    let kept = periods(&alternating);
    assert_eq!((kept.len(), kept[0]), (MAX_PERIODS, (0, None, 99)));

    for (text_bytes, most) in [(1, MAX_STATEMENTS + 1), (MAX_TEXT_BYTES, MAX_BYTES / MAX_TEXT_BYTES + 2)] {
        let history = PlanHistory::default();
        for (statement, time_us) in [(0, 0), (-(SHARDS as i64), -CHANGE_BONUS_US)] {
            [1, 2].into_iter().for_each(|plan| run(&history, statement, plan, 1, time_us, text_bytes));
        }
        for number in 1..3 * MAX_STATEMENTS as i64 {
            run(&history, number * SHARDS as i64, 1, 1, number, text_bytes);
            // All these statements are in one shard.
            assert!(history.bytes() <= MAX_BYTES);
        }
        let all = history.all();
        assert!((most / 3..=most).contains(&all.len()), "{} of {most}", all.len());
        assert_eq!(all.iter().filter(|period| period.statement_id == 0).count(), 2);
        assert!(all.iter().all(|period| period.statement_id >= 0), "an old change is kept");
    }
    assert!(clipped("é".repeat(MAX_TEXT_BYTES)).len() <= MAX_TEXT_BYTES);
}
