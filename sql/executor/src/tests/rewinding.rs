//! Rewound operators return what new operators return, and need no allocation for a run.

use std::sync::Arc;

use alluvium_catalog::Table;
use alluvium_planner::plan::{Expr, JoinKind, Node, Plan, RowSearch, Subquery, SubqueryKind};
use alluvium_types::{DataType, Datum, Row};

use super::allocations::check_few_allocations;
use super::bed::*;

/// Returns two plans that append the single value of `inner` to each key: by a subquery, and by a lateral join.
fn for_each_key(keys: &[Row], inner: &dyn Fn() -> Plan) -> [Plan; 2] {
    let keys = || Box::new(values(keys));
    let subquery = Subquery {
        kind: SubqueryKind::Scalar,
        plan: Arc::new(inner()),
        correlated: true,
        hashed: None,
        data_type: DataType::INT4,
    };
    let project = Node::Project { input: keys(), exprs: vec![col(0), Expr::Subquery(Box::new(subquery))] };
    let join =
        Node::NestedLoopJoin { kind: JoinKind::Left, left: keys(), right: Box::new(inner()), on: None, lateral: true };
    [plan(project, 2), plan(join, 2)]
}

/// Returns the maximum of the second column in the first rows of `input`.
fn maximum_of_first(rows: i32, input: Plan) -> Plan {
    let width = input.columns.len();
    let limit = Node::Limit { input: Box::new(input), limit: Some(int(rows)), offset: None, ties: Vec::new() };
    let aggregates = vec![builtin_aggregate("max", col(1))];
    plan(Node::Aggregate { input: Box::new(plan(limit, width)), keys: Vec::new(), aggregates, sets: None }, 1)
}

/// Joins each row of `left` to the rows whose key in an index, or whose primary key, is its first column.
fn index_join(left: Plan, table: &Arc<Table>, index: Option<usize>) -> Plan {
    let join = Node::IndexJoin {
        kind: JoinKind::Inner,
        left: Box::new(left),
        table: table.clone(),
        index: index.map(|index| table.indexes[index].clone()),
        range: range(vec![col(0)]),
        covered: false,
        output: all_columns(table),
        filter: None,
    };
    plan(join, 4)
}

#[test]
fn a_correlated_lookup_needs_no_allocation() {
    // The read-ahead after a cache miss allocates for each key.
    let mut bed = Bed::new();
    bed.store = alluvium_compute::testing::store_without_provoked_misses();
    let table = bed.table("t", 2, &[0], &[]);
    let rows: Vec<_> = (0..2000).map(|key| ints(&[key, -key])).collect();
    bed.fill(&table, &rows);
    let keys: Vec<_> = rows.iter().map(|row| row[..1].to_vec()).collect();
    let lookup = || index_scan(&table, None, range(vec![outer(1, 0)]), false);
    let plain = for_each_key(&keys, &|| maximum_of_first(1, lookup()));
    let joined = for_each_key(&keys, &|| maximum_of_first(1, index_join(lookup(), &table, None)));
    for plan in plain.into_iter().chain(joined) {
        check_few_allocations(&bed, plan, &rows);
    }
}

#[test]
fn a_run_that_stops_early_leaves_nothing_to_the_next() {
    let bed = Bed::new();
    let table = bed.table("t", 2, &[0], &[(&[1], false)]);
    bed.fill(&table, &(0..20).map(|key| ints(&[key, key / 3])).collect::<Vec<_>>());
    let keys = [ints(&[5]), ints(&[1]), vec![Datum::Null], ints(&[17]), ints(&[30]), ints(&[3])];
    let scan = || seq_scan(&table, Some(less(outer(1, 0), col(0))));
    let search = || index_scan(&table, Some(0), range(vec![outer(1, 0)]), false);
    let distinct = || plan(Node::Distinct { input: Box::new(scan()), on: None }, 2);
    let join = || {
        let on = Some(eq(col(0), col(2)));
        plan(
            Node::NestedLoopJoin {
                kind: JoinKind::Right,
                left: Box::new(scan()),
                right: Box::new(search()),
                on,
                lateral: false,
            },
            4,
        )
    };
    let joined = || index_join(scan(), &table, Some(0));
    let by_keys = || {
        let search = RowSearch::Range { index: Some(table.indexes[0].clone()), range: range(vec![outer(1, 0)]) };
        plan(
            Node::KeyScan {
                table: table.clone(),
                search,
                output: all_columns(&table),
                filter: None,
                text_recheck: None,
            },
            2,
        )
    };
    for input in [&scan as &dyn Fn() -> Plan, &search, &distinct, &join, &joined, &by_keys] {
        let run = |keys: &[Row]| for_each_key(keys, &|| maximum_of_first(2, input())).map(|plan| bed.rows(plan));
        let singly: Vec<_> = keys.chunks(1).flat_map(|key| run(key)[0].clone()).collect();
        assert_eq!(run(&keys), [singly.clone(), singly]);
    }
}
