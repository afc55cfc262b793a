//! The rows of a range of a secondary index are looked up together.

use alluvium_base::store::IsolationLevel;

use super::bed::*;

fn quiet_bed() -> Bed {
    let mut bed = Bed::new();
    bed.store = alluvium_compute::testing::store_without_provoked_misses();
    bed
}

#[test]
fn a_short_range_reads_each_page_once() {
    let bed = quiet_bed();
    let table = bed.table("t", 2, &[0], &[(&[1], false)]);
    bed.fill(&table, &(0..13).map(|key| ints(&[key, key.min(1)])).collect::<Vec<_>>());
    let pages = || bed.store.page_reads().pages.iter().sum::<u64>();
    let pages_for = |value, rows| {
        let before = pages();
        assert_eq!(bed.rows(index_scan(&table, Some(0), range(vec![int(value)]), false)).len(), rows);
        pages() - before
    };
    assert_eq!(pages_for(1, 12), pages_for(0, 1));
}

#[test]
fn batches_cross_leaves_and_include_own_writes() {
    let bed = quiet_bed();
    let table = bed.table("t", 2, &[0], &[(&[1], false)]);
    let row = |key: i32| ints(&[key, key % 2]);
    bed.fill(&table, &(0..5000).filter(|key| key % 37 > 0).map(row).collect::<Vec<_>>());
    let transaction = bed.begin(IsolationLevel::ReadCommitted);
    let run = |plan| bed.run_in(&transaction, plan, &[]).unwrap().0;
    run(insert(&table, values(&(0..5000).step_by(37).map(row).collect::<Vec<_>>()), None));
    run(delete(&table, Some(eq(col(0), int(100))), None));
    for value in [0, 1] {
        let mut expected: Vec<_> = (value..5000).step_by(2).filter(|key| *key != 100).map(row).collect();
        for backward in [false, true] {
            assert_eq!(run(index_scan(&table, Some(0), range(vec![int(value)]), backward)), expected);
            expected.reverse();
        }
    }
}
