//! The stored history, on an object store in memory.

use alluvium_objects::{ObjectStore, RetryPolicy};

use super::*;

fn recent(node: &str, times: impl IntoIterator<Item = u64>, calls: u64) -> History {
    let interval = |time| Interval { time, branch: "main".into(), node: node.into(), calls, ..Interval::default() };
    let mut history = History::new(u64::MAX, usize::MAX);
    history.extend(times.into_iter().map(interval).collect());
    history
}

fn plan(calls: u64) -> BranchPlan {
    let fields = serde_json::json!({
        "node": "a", "database": "d", "role": "r", "statement": "SELECT", "queryId": "1", "planId": "2", "plan": "Result",
        "firstUseTime": "1970-01-01T00:00:01Z", "lastUseTime": "1970-01-01T00:00:09Z", "calls": calls, "rows": 0, "totalMs": 0,
    });
    BranchPlan { branch: "main".to_owned(), plan: serde_json::from_value(fields).unwrap() }
}

#[tokio::test]
async fn two_writers_add_up_and_a_new_process_reads_both() {
    let store = HistoryStore::new(ObjectStore::memory(RetryPolicy::none()));
    let [one, other, later] = [(); 3].map(|()| StoredHistory::new(Some(store.clone())));
    one.follow(&recent("a", [5], 0), 5);
    one.save().await.unwrap();
    assert_eq!(store.hours().await.unwrap(), [0_u64; 0], "an idle cluster writes nothing");

    one.follow(&recent("a", [5, 10, 305], 2), 305);
    one.add_plans(vec![plan(7)]);
    one.save().await.unwrap();
    other.follow(&recent("b", [10], 3), 305);
    other.add_plans(vec![plan(4)]);
    other.save().await.unwrap();

    later.load().await.unwrap();
    let calls = |summaries: &History| -> Vec<_> {
        summaries.after(0).flatten().map(|summary| (summary.time, summary.calls)).collect()
    };
    let mut found = later.with_summaries(calls);
    found.sort_unstable();
    assert_eq!(found, [(300, 3), (300, 4), (600, 2)]);
    assert_eq!(later.plans("main", |_| true), [plan(7).plan]);
}

#[tokio::test]
async fn hours_are_deleted_by_their_count() {
    let store = HistoryStore::new(ObjectStore::memory(RetryPolicy::none()));
    for hour in 0..MAX_OBJECTS as u64 {
        store.replace(hour, None, "damaged".into()).await.unwrap();
    }
    let history = StoredHistory::new(Some(store.clone()));
    history.load().await.unwrap();
    let far_ahead = 1_000_000 * HOUR_SECONDS;
    history.follow(&recent("a", [far_ahead], 1), far_ahead);
    history.save().await.unwrap();
    let hours = store.hours().await.unwrap();
    assert!(hours.len() == MAX_OBJECTS && !hours.contains(&0) && hours.contains(&1));
}
