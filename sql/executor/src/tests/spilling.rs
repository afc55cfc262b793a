//! Spilling: operators return the same rows when they exceed their memory.

use std::sync::Arc;

use alluvium_planner::plan::{Cte, Expr, JoinKind, Node, Plan, SetOperation};
use alluvium_types::{DataType, Datum, Row};

use super::bed::*;
use crate::spill::{RowBuffer, RowCursor};
use crate::{OperatorMemory, Reservation};

/// So many rows: a number below `keys` in no order, NULL now and then, and a number of its own.
fn rows(count: usize, keys: usize) -> Vec<Row> {
    let key = |n: usize| if n % 97 == 5 { Datum::Null } else { Datum::Int4((n * 7919 % keys) as i32) };
    (0..count).map(|n| vec![key(n), Datum::Int4(n as i32)]).collect()
}

fn plans(left: &[Row], right: &[Row]) -> Vec<(String, Plan)> {
    let left = || Box::new(values(left));
    let right = || Box::new(values(right));
    let kinds = [JoinKind::Inner, JoinKind::Left, JoinKind::Right, JoinKind::Full, JoinKind::Semi, JoinKind::Anti];
    let join = |kind: &JoinKind| {
        let width = if matches!(kind, JoinKind::Semi | JoinKind::Anti) { 2 } else { 4 };
        let join = Node::HashJoin {
            kind: *kind,
            left: left(),
            right: right(),
            left_keys: vec![col(0)],
            right_keys: vec![col(0)],
            null_safe: vec![false],
            filter: None,
        };
        (format!("{kind:?} join"), plan(join, width))
    };
    let mut plans: Vec<_> = kinds.iter().map(join).collect();
    let group = |sets| {
        let mut distinct = aggregate(&SUM, col(1));
        distinct.distinct = true;
        let aggregates = vec![aggregate(&SUM, col(1)), aggregate(&LIST, col(1)), distinct];
        plan(Node::Aggregate { input: left(), keys: vec![col(0)], aggregates, sets }, 4)
    };
    plans.push(("groups".to_owned(), group(None)));
    plans.push(("grouping sets".to_owned(), group(Some(vec![vec![0], vec![]]))));
    plans.push(("distinct".to_owned(), plan(Node::Distinct { input: left(), on: None }, 2)));
    let union = Node::SetOp { operation: SetOperation::Union, all: false, left: left(), right: right() };
    plans.push(("union".to_owned(), plan(union, 2)));
    let keys = |input| Box::new(plan(Node::Project { input, exprs: vec![col(0)] }, 1));
    for (operation, all) in
        [SetOperation::Intersect, SetOperation::Except].into_iter().flat_map(|op| [(op, false), (op, true)])
    {
        let node = Node::SetOp { operation, all, left: keys(left()), right: keys(right()) };
        plans.push((format!("{operation:?}, all: {all}"), plan(node, 1)));
    }
    plans
}

#[test]
fn hash_tables_that_spill_give_the_same_rows() {
    for (left, right, keys) in [(900, 700, 300), (900, 700, 40), (50, 2000, 1000), (2000, 3, 1000), (60, 200, 2)] {
        let left = rows(left, keys);
        let right = rows(right, keys);
        for number in 0..plans(&left, &right).len() {
            let run = |work_mem_bytes: usize, limit_bytes: usize| {
                let mut bed = Bed::new();
                bed.work_mem_bytes = work_mem_bytes;
                bed.operator_memory = Arc::new(OperatorMemory::new(limit_bytes));
                let (name, plan) = plans(&left, &right).swap_remove(number);
                let rows = bed.run(plan).map(|(rows, _)| sorted(rows));
                assert_eq!(bed.operator_memory.taken_bytes(), 0, "{name}: everything is given back");
                (name, rows)
            };
            let (name, expected) = run(4 << 20, 1 << 30);
            let expected = expected.expect("there is memory");
            // One level of partitions, several, and a limit that other statements have used up.
            for limit_bytes in [96 << 10, 12 << 10, 0] {
                let found = run(1 << 10, limit_bytes).1.expect(&name);
                assert!(found == expected, "{name} within {limit_bytes} bytes, {keys} keys");
            }
        }
    }
}

#[test]
fn a_reservation_gets_its_share_whatever_another_has_taken() {
    let memory = Arc::new(OperatorMemory::new(64 << 20));
    let fill = |mut reservation: Reservation| {
        let kib = std::iter::repeat_with(|| reservation.try_grow(1 << 10)).take_while(|grown| *grown).count();
        (reservation, kib)
    };
    let (_large, kib) = fill(Reservation::for_hash_table(&memory, 4 << 20));
    assert!((44 << 10..=48 << 10).contains(&kib), "{kib} KiB");
    let shares: Vec<_> = (0..6).map(|_| fill(Reservation::new(&memory, 4 << 20))).collect();
    assert!(shares.iter().all(|(_, kib)| *kib >= 2 << 10));
    let crowd: Vec<_> = (0..20).map(|_| fill(Reservation::new(&memory, 4 << 20))).collect();
    assert!(crowd.iter().all(|(_, kib)| *kib >= 256));
    assert!(memory.taken_bytes() <= (64 << 20) + 20 * (272 << 10));
}

#[test]
fn a_buffer_is_read_while_it_grows_and_after_it_is_cut() {
    let mut buffer = RowBuffer::new(1 << 10, &alluvium_storage::spill::SpillSpace::unlimited(std::env::temp_dir()));
    let mut model = Vec::new();
    let mut cursor = RowCursor::default();
    for (round, kept) in [9000, 8990, 4000, 5, 0, 7000].into_iter().enumerate() {
        for number in model.len()..9000 {
            model.push(ints(&[round as i32, number as i32]));
            buffer.push(model[number].clone()).unwrap();
        }
        for number in (0..9000).step_by(97).rev().chain([4001, 8999, 4001]) {
            assert_eq!(buffer.row(number, &mut cursor).unwrap(), model[number], "round {round}");
        }
        buffer.truncate(kept);
        model.truncate(kept);
        assert_eq!(buffer.len(), kept);
    }
}

#[test]
fn a_set_knows_the_rows_that_it_has_spilled() {
    let mut bed = Bed::new();
    bed.work_mem_bytes = 1 << 10;
    bed.operator_memory = Arc::new(OperatorMemory::new(0));
    // Each round finds the rows of the round before it again, and one new row for each.
    let scan = || Box::new(plan(Node::CteScan { id: 0 }, 1));
    let step = |by| plan(Node::Project { input: scan(), exprs: vec![add(col(0), int(by))] }, 1);
    let term = plan(Node::append(vec![step(-100), step(0), step(100)]), 1);
    let first: Vec<Row> = (0..100).map(|number| ints(&[number])).collect();
    let cte = Cte { id: 0, name: "c".to_owned(), plan: values(&first), recursive: Some((term, false)) };
    let limit = Some(Expr::Literal { value: Datum::Int8(2100), data_type: DataType::INT8 });
    let input = Box::new(plan(Node::Limit { input: scan(), limit, offset: None, ties: Vec::new() }, 1));
    let rows = sorted(bed.rows(plan(Node::With { ctes: vec![cte], input }, 1)));
    assert_eq!(rows, (-1000..1100).map(|number| ints(&[number])).collect::<Vec<_>>());
}
