//! Rows and columns that must not be read. They are damaged, so reading one is an error.

use std::sync::Arc;

use alluvium_base::store::IsolationLevel;
use alluvium_catalog::Table;
use alluvium_planner::plan::{JoinKind, Node, Plan};
use alluvium_types::{DataType, Datum};

use super::bed::*;
use crate::table::TableAccess;

/// Rows `a`, `a` for 1 to 100 with an index on the second column. One row is removed, and its entry stays.
fn table_without_row(bed: &Bed, missing: i32) -> Arc<Table> {
    let table = bed.table("t", 2, &[0], &[(&[1], false)]);
    bed.fill(&table, &(1..=100).map(|a| ints(&[a, a])).collect::<Vec<_>>());
    let transaction = bed.begin(IsolationLevel::ReadCommitted);
    let mut key = Vec::new();
    TableAccess::new(&table, &eval_context()).primary_key(&ints(&[missing]), &mut key).unwrap();
    let statement = transaction.begin_statement().unwrap();
    statement.delete(table.tree, &key).unwrap();
    statement.finish();
    transaction.commit().unwrap();
    table
}

fn row_after(input: Plan, offset: i32) -> Plan {
    plan(Node::Limit { input: Box::new(input), limit: Some(int(1)), offset: Some(int(offset)), ties: Vec::new() }, 2)
}

#[test]
fn offset_looks_up_no_row_that_it_skips() {
    let bed = Bed::new();
    let table = table_without_row(&bed, 50);
    let scan = || index_scan(&table, Some(0), range(Vec::new()), false);
    let projected = |expr| plan(Node::Project { input: Box::new(scan()), exprs: vec![expr, col(0)] }, 2);
    assert!(bed.run(scan()).is_err());
    assert_eq!(show(&bed.rows(row_after(projected(col(1)), 50))), "51 51");
    assert!(bed.run(row_after(projected(call(&DIVIDE, int(1), col(1))), 50)).is_err());
}

#[test]
fn rejected_rows_are_not_decoded() {
    let bed = Bed::new();
    let stored = bed.typed_table("t", &[DataType::INT4, DataType::BYTEA], &[0], &[]);
    let row = |a, b| vec![Datum::Int4(a), b];
    bed.fill(&stored, &[row(1, Datum::Null), row(2, Datum::Bytea(vec![1_u8].into())), row(3, Datum::Null)]);
    // One byte is no array.
    let mut table = Table::clone(&stored);
    table.columns[1].data_type = DataType { array: true, ..DataType::INT4 };
    let table = Arc::new(table);
    assert!(bed.run(seq_scan(&table, None)).is_err());

    assert_eq!(show(&bed.rows(row_after(seq_scan(&table, Some(less(int(1), col(0)))), 1))), "3 null");
    let input = Box::new(seq_scan(&table, None));
    let first = Node::Sort { input, keys: vec![sort_key(col(0))], limit: Some(int(1)) };
    assert_eq!(show(&bed.rows(plan(first, 2))), "1 null");
    let join = Node::IndexJoin {
        kind: JoinKind::Inner,
        left: Box::new(values(&[ints(&[2]), ints(&[3])])),
        output: all_columns(&table),
        table,
        index: None,
        range: range(vec![col(0)]),
        covered: false,
        filter: Some(less(int(2), col(1))),
    };
    assert_eq!(show(&bed.rows(plan(join, 3))), "3 3 null");
}
