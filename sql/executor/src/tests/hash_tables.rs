//! Hash tables keep the order of their rows, and need no allocation for a row.

use alluvium_planner::plan::{JoinKind, Node, SetOperation};
use alluvium_types::value::arena::RowArena;
use alluvium_types::{Datum, Row};

use super::allocations::check_few_allocations;
use super::bed::*;

#[test]
fn an_arena_holds_rows_of_any_width() {
    for (width, rows) in [(0, 3000), (1, 3000), (3, 1000), (1500, 3)] {
        let mut arena = RowArena::default();
        (0..rows).for_each(|number| assert_eq!(arena.push(number..number + width), number));
        assert!((0..rows).all(|number| arena.row(number).iter().copied().eq(number..number + width)));
    }
}

#[test]
fn a_hashed_row_needs_no_allocation() {
    let bed = Bed::new();
    let rows = |row: fn(i32) -> Row| (0..3000).rev().map(row).collect::<Vec<_>>();
    let keys = rows(|key| ints(&[key]));
    let once = || Box::new(values(&keys));
    let twice = || Box::new(values(&[&keys[..], &keys[..]].concat()));
    check_few_allocations(&bed, plan(Node::Distinct { input: twice(), on: None }, 1), &keys);

    let except = Node::SetOp { operation: SetOperation::Except, all: true, left: twice(), right: once() };
    check_few_allocations(&bed, plan(except, 1), &keys);

    let join = Node::HashJoin {
        kind: JoinKind::Inner,
        left: once(),
        right: once(),
        left_keys: vec![col(0)],
        right_keys: vec![col(0)],
        null_safe: vec![false],
        filter: None,
    };
    check_few_allocations(&bed, plan(join, 2), &rows(|key| ints(&[key, key])));

    let aggregates = vec![builtin_aggregate("sum", col(0)), builtin_aggregate("max", add(col(0), int(1)))];
    let groups = Node::Aggregate { input: twice(), keys: vec![col(0)], aggregates, sets: None };
    let expected = rows(|key| vec![Datum::Int4(key), Datum::Int8(2 * i64::from(key)), Datum::Int4(key + 1)]);
    check_few_allocations(&bed, plan(groups, 3), &expected);
}
