//! The rows that a cursor lends in place are those that it would return one by one.

use std::ops::Bound::{Excluded, Included, Unbounded};

use alluvium_base::store::{Direction, KeyRange, StatementOutcome};
use bytes::Bytes;

use super::{World, put};

#[test]
fn lent_rows_respect_bounds_own_writes_and_overflow_values() {
    let world = World::new(256);
    let tree = world.tree();
    let key = |number: usize| format!("{number:04}");
    let row = |number: usize| (key(2 * number), key(number).repeat(if number == 77 { 5000 } else { 20 }));
    let rows: Vec<_> = (0..500).map(row).collect();
    world.put(tree, &rows.iter().map(|(key, value)| (key.as_str(), value.as_str())).collect::<Vec<_>>());
    let transaction = world.begin();
    transaction.begin_statement().expect("statement");
    put(&transaction, tree, &key(300), "replaced");
    put(&transaction, tree, &key(401), "added");
    transaction.delete(tree, key(500).as_bytes()).expect("delete");
    transaction.end_statement(StatementOutcome::Keep);
    transaction.begin_statement().expect("statement");

    let bound = |number| Bytes::from(key(number));
    let bounds = |number| [Unbounded, Included(bound(number)), Excluded(bound(number)), Included(bound(number + 1))];
    for (lower, upper) in bounds(20).into_iter().zip(bounds(950)) {
        let range = KeyRange { lower, upper };
        for direction in [Direction::Forward, Direction::Backward] {
            let mut plain = transaction.scan(tree, range.clone(), direction).expect("scan");
            let mut cursor = transaction.scan(tree, range.clone(), direction).expect("scan");
            let mut advances = 0;
            while cursor.advance().expect("advance") {
                advances += 1;
                assert!(plain.advance().expect("advance"));
                assert_eq!((cursor.key(), cursor.value()), (plain.key(), plain.value()));
                let Some(ahead) = cursor.rows_ahead(usize::MAX) else { continue };
                let values: Vec<_> = (0..ahead.count()).map_while(|row| ahead.value(row)).collect();
                for value in &values {
                    assert!(plain.advance().expect("advance"));
                    assert_eq!(*value, plain.value());
                }
                if let count @ 1.. = values.len() {
                    assert_eq!(cursor.step_in_leaf(count, false), (&[][..], plain.value()));
                    assert_eq!(cursor.step_in_leaf(0, true).0, plain.key());
                }
            }
            assert!(!plain.advance().expect("advance"));
            assert!(advances < 25, "{advances} rows were not lent");
        }
    }
}
