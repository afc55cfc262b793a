//! An operator that is drained gives the rows that it returns singly, in the same order.

use alluvium_planner::plan::{JoinKind, Node, Plan};
use alluvium_types::{Datum, Row};

use super::allocations::allocations_of;
use super::bed::*;

/// Groups by all columns. The groups are put out in the order of their first rows, and the count shows a repeated row.
fn grouped(input: Plan) -> Plan {
    let width = input.columns.len();
    let keys = (0..width).map(col).collect();
    let aggregates = vec![builtin_aggregate("sum", int(1))];
    plan(Node::Aggregate { input: Box::new(input), keys, aggregates, sets: None }, width + 1)
}

#[track_caller]
fn check(bed: &Bed, input: &dyn Fn() -> Plan) {
    let mut expected = bed.rows(input());
    assert!(expected.len() > 10, "the first rows are always read singly");
    expected.iter_mut().for_each(|row| row.push(Datum::Int8(1)));
    assert_eq!(bed.rows(grouped(input())), expected);
}

fn rows(count: i32) -> Vec<Row> {
    let value = |key| if key % 11 == 10 { Datum::Null } else { Datum::Int4(key % 37) };
    (0..count).map(|key| vec![Datum::Int4(key), value(key)]).collect()
}

#[test]
fn drained_scans_and_joins_give_the_same_rows() {
    use JoinKind::*;
    let bed = Bed::new();
    let table = bed.table("t", 2, &[0], &[]);
    bed.fill(&table, &rows(800));
    let scan = || seq_scan(&table, Some(less(int(6), col(1))));
    check(&bed, &scan);
    check(&bed, &|| index_scan(&table, None, range(Vec::new()), true));
    check(&bed, &|| plan(Node::Project { input: Box::new(scan()), exprs: vec![col(1), add(col(0), int(1))] }, 2));
    check(&bed, &|| plan(Node::Filter { input: Box::new(scan()), predicate: less(col(1), int(20)) }, 2));
    for kind in [Inner, Left, Right, Full, Semi, Anti] {
        for filter in [None, Some(less(int(20), col(2)))] {
            check(&bed, &|| {
                let join = Node::HashJoin {
                    kind,
                    left: Box::new(seq_scan(&table, None)),
                    right: Box::new(values(&rows(50))),
                    left_keys: vec![col(1)],
                    right_keys: vec![col(1)],
                    null_safe: vec![false],
                    filter: filter.clone(),
                };
                plan(join, if matches!(kind, Semi | Anti) { 2 } else { 4 })
            });
        }
    }
}

#[test]
fn a_drained_row_needs_no_allocation() {
    let mut bed = Bed::new();
    bed.store = alluvium_compute::testing::store_without_provoked_misses();
    let table = bed.table("t", 2, &[0], &[]);
    bed.fill(&table, &rows(3000));
    let input = plan(Node::Project { input: Box::new(seq_scan(&table, None)), exprs: vec![col(1)] }, 1);
    let query = grouped(input);
    let allocations = allocations_of(|| assert_eq!(bed.rows(query).len(), 38));
    assert!(allocations < 500, "{allocations} allocations for 3,000 rows");
}
