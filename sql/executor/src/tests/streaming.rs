//! Operators that use the order of their input, and Memoize: their results, and how much they read.

use std::sync::Arc;

use alluvium_base::store::IsolationLevel;
use alluvium_planner::plan::{
    Expr, FrameBound, FrameUnits, JoinKind, Node, Plan, SortKey, WindowCall, WindowFrame, WindowFunction,
};
use alluvium_syntax::ast::FrameExclusion;
use alluvium_types::{DataType, Datum, Row};

use super::bed::*;
use crate::{OperatorMemory, Prepared};

const KINDS: [JoinKind; 4] = [JoinKind::Inner, JoinKind::Left, JoinKind::Semi, JoinKind::Anti];

/// Rows in no order: a number below `keys`, a number below 7, both NULL now and then, and the row's own number.
fn mixed(count: i32, keys: i32) -> Plan {
    let value = |is_null: bool, value: i32| if is_null { Datum::Null } else { Datum::Int4(value) };
    let row = |n: i32| vec![value(n % 31 == 5, n * 7919 % keys), value(n % 13 == 2, n * 5 % 7), Datum::Int4(n)];
    plan(Node::Constant { rows: Arc::new((0..count).map(row).collect()) }, 3)
}

/// Rows of a key and their own number.
fn keyed(count: i32, key: fn(i32) -> i32) -> Plan {
    plan(Node::Constant { rows: Arc::new((0..count).map(|n| ints(&[key(n), n])).collect()) }, 2)
}

fn ascending(columns: usize) -> Vec<SortKey> {
    (0..columns).map(|at| sort_key(col(at))).collect()
}

fn sort(input: Plan, keys: Vec<SortKey>) -> Plan {
    let width = input.columns.len();
    plan(Node::Sort { input: Box::new(input), keys, limit: None }, width)
}

fn first(input: Plan, rows: i32) -> Plan {
    let width = input.columns.len();
    plan(Node::Limit { input: Box::new(input), limit: Some(int(rows)), offset: None, ties: Vec::new() }, width)
}

fn join_width(kind: JoinKind, left: &Plan, right: &Plan) -> usize {
    left.columns.len() + if matches!(kind, JoinKind::Semi | JoinKind::Anti) { 0 } else { right.columns.len() }
}

fn nested_loop(kind: JoinKind, left: Plan, right: Plan, on: Option<Expr>, lateral: bool) -> Plan {
    let width = join_width(kind, &left, &right);
    plan(Node::NestedLoopJoin { kind, left: Box::new(left), right: Box::new(right), on, lateral }, width)
}

fn merge_join(kind: JoinKind, left: Plan, right: Plan, left_keys: Vec<SortKey>, filter: Option<Expr>) -> Plan {
    let width = join_width(kind, &left, &right);
    let right_keys = (0..left_keys.len()).map(col).collect();
    plan(Node::MergeJoin { kind, left: Box::new(left), right: Box::new(right), left_keys, right_keys, filter }, width)
}

fn memoize(input: Plan) -> Plan {
    let width = input.columns.len();
    plan(Node::Memoize { input: Box::new(input), keys: vec![outer(1, 0)], is_volatile: false }, width)
}

fn window(function: WindowFunction, args: Vec<Expr>, frame: WindowFrame<Expr>) -> WindowCall {
    let partition_by = vec![col(0)];
    let order_by = vec![sort_key(col(1))];
    WindowCall { function, args, partition_by, order_by, frame, data_type: DataType::INT8 }
}

fn frame(units: FrameUnits, start: i32, end: i32) -> WindowFrame<Expr> {
    let bound = |by: i32| FrameBound::Offset { offset: int(by.abs()), preceding: by < 0, edge: None };
    WindowFrame { units, start: bound(start), end: bound(end), ..WindowFrame::whole() }
}

fn without_memory() -> Bed {
    let mut bed = Bed::new();
    bed.work_mem_bytes = 1 << 10;
    bed.operator_memory = Arc::new(OperatorMemory::new(0));
    bed
}

/// Both plans give the same rows in the same order: in memory and beyond it, in a second scan, and in one after an early stop.
#[track_caller]
fn check(tested: &Plan, reference: Plan) {
    let expected = Bed::new().rows(reference);
    let twice = |right: Plan| nested_loop(JoinKind::Inner, values(&[Row::new(), Row::new()]), right, None, true);
    for bed in [Bed::new(), without_memory()] {
        assert_eq!(bed.rows(twice(tested.clone())), [&expected[..]; 2].concat());
        assert_eq!(bed.rows(twice(first(tested.clone(), 3))), [&expected[..expected.len().min(3)]; 2].concat());
        assert_eq!(bed.operator_memory.taken_bytes(), 0);
    }
}

/// The rows that each leaf of a plan gives. A second execution must read as many.
fn rows_read(bed: &Bed, plan: Plan) -> Vec<u64> {
    let prepared = Arc::new(Prepared::new(Arc::new(plan), &eval_context()).unwrap());
    let run = || {
        let transaction = bed.begin(IsolationLevel::ReadCommitted);
        let statement = transaction.begin_statement().unwrap();
        let context = bed.context(statement.handle(), &[]);
        let actuals = crate::run_instrumented(Arc::clone(&prepared), context, statement, &mut |_| Ok(())).unwrap();
        let mut rows = Vec::new();
        prepared.plan().for_each_node(&mut |plan| {
            if matches!(plan.node, Node::Constant { .. }) {
                rows.push(actuals.of(plan).map_or(0, |node| node.rows));
            }
        });
        rows
    };
    let rows = run();
    assert_eq!(run(), rows);
    rows
}

#[test]
fn a_merge_join_equals_a_nested_loop() {
    for (left, right, keys, descending) in [(60, 90, 1, false), (90, 60, 2, true), (0, 9, 1, true), (9, 0, 2, false)] {
        let order = |nulls_first: bool| -> Vec<SortKey> {
            (0..keys).map(|at| SortKey { expr: col(at), descending: descending && at == 0, nulls_first }).collect()
        };
        let left = sort(mixed(left, 5), order(descending));
        let right = sort(mixed(right, 3), order(!descending));
        for kind in KINDS {
            for filter in [None, Some(less(col(5), col(2)))] {
                let on = Expr::And((0..keys).map(|at| eq(col(at), col(3 + at))).chain(filter.clone()).collect());
                let tested = merge_join(kind, left.clone(), right.clone(), order(descending), filter);
                check(&tested, nested_loop(kind, left.clone(), right.clone(), Some(on), false));
            }
        }
        for (left, right) in [(&left, &right), (&right, &left)] {
            let on = Expr::And((0..keys).map(|at| eq(col(at), col(3 + at))).collect());
            let tested = merge_join(JoinKind::Full, left.clone(), right.clone(), order(descending), None);
            let reference = nested_loop(JoinKind::Full, left.clone(), right.clone(), Some(on), false);
            check(&sort(tested, ascending(6)), sort(reference, ascending(6)));
        }
    }
    let wide = values(&[-(1 << 40), 1, 1 << 40].map(|key| vec![Datum::Int8(key)]));
    let join = merge_join(JoinKind::Inner, keyed(3, |n| n), wide, ascending(1), None);
    assert_eq!(show(&Bed::new().rows(join)), "1 1 1");
}

#[test]
fn a_sorted_aggregate_equals_a_hashed_one() {
    let mut distinct = aggregate(&SUM, col(2));
    distinct.distinct = true;
    for aggregates in [Vec::new(), vec![aggregate(&SUM, col(2)), aggregate(&LIST, col(2)), distinct]] {
        for (count, groups, presorted) in [(200, 3, 1), (200, 3, 2), (60, 50, 1), (0, 1, 1)] {
            let input = Box::new(sort(mixed(count, groups), ascending(presorted)));
            let keys = vec![col(0), col(1)];
            let width = 2 + aggregates.len();
            let hashed = Node::Aggregate {
                input: input.clone(),
                keys: keys.clone(),
                aggregates: aggregates.clone(),
                sets: None,
            };
            let tested = plan(Node::GroupAggregate { input, keys, aggregates: aggregates.clone(), presorted }, width);
            // Only the order within a run is open.
            let tested = Node::IncrementalSort { input: Box::new(tested), keys: ascending(2), presorted, limit: None };
            check(&plan(tested, width), sort(plan(hashed, width), ascending(2)));
        }
    }
}

#[test]
fn an_incremental_sort_equals_a_sort() {
    let keys = vec![sort_key(col(0)), SortKey { expr: add(col(1), int(1)), descending: true, nulls_first: true }];
    for (count, groups) in [(200, 3), (60, 50), (0, 1)] {
        for limit in [None, Some(int(0)), Some(int(2)), Some(int(100))] {
            let input = Box::new(sort(mixed(count, groups), ascending(1)));
            let whole = Node::Sort { input: input.clone(), keys: keys.clone(), limit: limit.clone() };
            check(&plan(Node::IncrementalSort { input, keys: keys.clone(), presorted: 1, limit }, 3), plan(whole, 3));
        }
    }
}

#[test]
fn a_sorted_window_equals_one_that_reads_whole_partitions() {
    let sum = |frame| window(WindowFunction::Aggregate(aggregate(&SUM, col(2))), Vec::new(), frame);
    let unframed = |function, args| window(function, args, WindowFrame::to_current());
    for call in [
        unframed(WindowFunction::Rank, Vec::new()),
        unframed(WindowFunction::CumeDist, Vec::new()),
        unframed(WindowFunction::Lead, vec![col(2), col(1)]),
        unframed(WindowFunction::Lag, vec![col(2), int(-2)]),
        sum(WindowFrame::to_current()),
        sum(frame(FrameUnits::Rows, 3, 1)),
        sum(WindowFrame { exclude: FrameExclusion::Ties, ..frame(FrameUnits::Rows, -2, 2) }),
        sum(frame(FrameUnits::Groups, -2, -1)),
        sum(frame(FrameUnits::Groups, 1, 2)),
    ] {
        let calls = vec![call.clone(), unframed(WindowFunction::Ntile, vec![int(2)])];
        let whole = Box::new(plan(Node::Window { input: Box::new(mixed(100, 3)), calls }, 5));
        let tested = Node::SortedWindow {
            input: Box::new(sort(mixed(100, 3), ascending(2))),
            calls: vec![call],
            run_condition: None,
        };
        check(&plan(tested, 4), plan(Node::Project { input: whole, exprs: (0..4).map(col).collect() }, 4));
    }
}

#[test]
fn a_memoized_join_equals_a_plain_one() {
    let right = plan(Node::Filter { input: Box::new(mixed(40, 6)), predicate: eq(col(0), outer(1, 0)) }, 3);
    for kind in KINDS {
        for on in [None, Some(less(col(2), col(5)))] {
            let join = |right: Plan| nested_loop(kind, mixed(60, 8), right, on.clone(), true);
            check(&join(memoize(right.clone())), join(right.clone()));
        }
    }
}

#[test]
fn memoize_runs_its_input_once_for_identical_keys_within_its_bounds() {
    let read = |bed: &Bed, kind: JoinKind, left: Plan, right_rows: i32| {
        rows_read(bed, nested_loop(kind, left, memoize(keyed(right_rows, |n| n)), None, true))[1]
    };
    let mut bed = Bed::new();
    bed.work_mem_bytes = 64 << 20;
    assert_eq!(read(&bed, JoinKind::Inner, keyed(30, |n| n % 3), 50), 150);
    assert_eq!(read(&bed, JoinKind::Semi, keyed(30, |n| n % 3), 50), 3);
    assert_eq!(read(&bed, JoinKind::Inner, values(&[0.0, -0.0, 0.0].map(|key| vec![Datum::Float8(key)])), 1), 2);
    assert_eq!(read(&without_memory(), JoinKind::Inner, keyed(30, |n| n % 3), 50), 1500);
    // Caching ends after 16,384 misses without a hit.
    assert_eq!(read(&bed, JoinKind::Inner, keyed(17_000, |n| n % 16_383), 1), 16_383);
    assert_eq!(read(&bed, JoinKind::Inner, keyed(17_000, |n| n % 16_384), 1), 17_000);
}

#[test]
fn volatile_runs_are_kept_until_the_join_ends_or_their_keys_exceed_the_memory() {
    let kept = |input: Plan| {
        let width = input.columns.len();
        plan(Node::Memoize { input: Box::new(input), keys: vec![outer(1, 0)], is_volatile: true }, width)
    };
    let right = plan(Node::Filter { input: Box::new(mixed(400, 6)), predicate: eq(col(0), outer(1, 0)) }, 3);
    for kind in [JoinKind::Inner, JoinKind::Left] {
        let join = |right: Plan| nested_loop(kind, mixed(60, 8), right, None, true);
        check(&join(kept(right.clone())), join(right.clone()));
    }
    let join = |left: Plan| nested_loop(JoinKind::Inner, left, kept(keyed(50, |n| n)), None, true);
    let runs = |bed: &Bed, plan: Plan| rows_read(bed, plan).last().unwrap() / 50;
    let twice = nested_loop(JoinKind::Inner, keyed(2, |n| n), join(keyed(30, |n| n % 3)), None, true);
    assert_eq!(runs(&Bed::new(), twice), 6);
    // The rows spill.
    assert_eq!(runs(&without_memory(), join(keyed(30, |n| n % 3))), 3);
    // The keys do not fit, so only successive left rows share a run.
    assert_eq!(runs(&without_memory(), join(keyed(400, |n| n / 2 % 100))), 200);
}

#[test]
fn three_rows_are_found_without_reading_further() {
    let tens = || keyed(1000, |n| n / 10);
    let read = |plan: Plan| rows_read(&Bed::new(), first(plan, 3));
    assert_eq!(read(merge_join(JoinKind::Inner, tens(), tens(), ascending(1), None)), [1, 3]);
    assert_eq!(read(merge_join(JoinKind::Full, tens(), tens(), ascending(1), None)), [1, 3]);
    assert_eq!(read(merge_join(JoinKind::Semi, tens(), tens(), ascending(1), None)), [3, 1]);
    assert_eq!(read(nested_loop(JoinKind::Inner, tens(), tens(), None, false)), [1, 3]);
    assert_eq!(read(nested_loop(JoinKind::Semi, tens(), tens(), None, false)), [3, 1]);
    assert_eq!(
        read(plan(Node::Append { inputs: vec![tens(), tens()], pruning: None, order: ascending(2) }, 2)),
        [2, 2]
    );

    let input = || Box::new(tens());
    assert_eq!(
        read(plan(Node::IncrementalSort { input: input(), keys: ascending(2), presorted: 1, limit: None }, 2)),
        [11]
    );
    let groups = |keys, aggregates| Node::GroupAggregate { input: input(), keys, aggregates, presorted: 1 };
    assert_eq!(read(plan(groups(vec![col(0)], vec![aggregate(&SUM, col(1))]), 2)), [31]);
    assert_eq!(read(plan(groups(vec![col(0)], Vec::new()), 1)), [21]);
    assert_eq!(read(plan(groups(vec![col(0), col(1)], Vec::new()), 2)), [11]);

    for (function, args, frame, rows) in [
        (WindowFunction::Rank, Vec::new(), WindowFrame::whole(), 3),
        (WindowFunction::Lead, vec![col(1)], WindowFrame::whole(), 4),
        (WindowFunction::LastValue, vec![col(1)], WindowFrame::to_current(), 4),
        (WindowFunction::LastValue, vec![col(1)], frame(FrameUnits::Rows, 0, 2), 5),
        (WindowFunction::LastValue, vec![col(1)], WindowFrame::whole(), 11),
    ] {
        let calls = vec![window(function, args, frame)];
        assert_eq!(read(plan(Node::SortedWindow { input: input(), calls, run_condition: None }, 3)), [rows]);
    }
}

#[test]
fn a_join_with_an_empty_side_does_not_read_the_other() {
    for (left, right, expected) in [(0, 100, [0, 0]), (100, 0, [1, 0])] {
        let left = keyed(left, |n| n);
        let right = keyed(right, |n| n);
        let hash = Node::HashJoin {
            kind: JoinKind::Inner,
            left: Box::new(left.clone()),
            right: Box::new(right.clone()),
            left_keys: vec![col(0)],
            right_keys: vec![col(0)],
            null_safe: vec![false],
            filter: None,
        };
        assert_eq!(rows_read(&Bed::new(), plan(hash, 4)), expected);
        assert_eq!(rows_read(&Bed::new(), merge_join(JoinKind::Inner, left, right, ascending(1), None)), expected);
    }
}
