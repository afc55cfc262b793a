//! Indexes that grow and shrink, with unusual rows.

use super::*;
use crate::search::MAX_ROUND_ROWS;
use crate::{STEP_ROWS, Search};

fn random_rows(seed: u64, count: usize, dimensions: usize) -> Vec<(Vec<u8>, Value)> {
    let mut random = Random::new(seed);
    numbered((0..count).map(|_| plain(normal(&mut random, dimensions))))
}

/// Indexes the rows by steps and by a build. Each must hold the invariant, find every sampled row nearest to itself and all rows
/// of its prefix without a bound, and have no cell left after all rows are deleted.
fn check(make: impl Fn() -> Fixture, rows: &[(Vec<u8>, Value)]) {
    for is_built in [false, true] {
        let mut fixture = make();
        if is_built {
            fixture.build(rows, 0)
        } else {
            fixture.grow(rows, 100)
        }
        fixture.check();
        for (_, Value { prefix, vector }) in rows.iter().step_by(rows.len() / 7 + 1) {
            for count in [1, rows.len() + 1] {
                let query = Query { vector: vector.clone(), prefixes: vec![prefix.clone()], ..query(&[], count) };
                assert_eq!(fixture.recall(&fixture.read(), query, &|_| true), 1.0, "built: {is_built}, {count} rows");
            }
        }
        for rows in rows.chunks(rows.len() / 3 + 1) {
            fixture.commit(|statement| rows.iter().for_each(|(key, _)| fixture.write(statement, key, None)));
            assert!(matches!(fixture.drain(), Step::Idle));
            fixture.check();
        }
        let kinds = fixture.entries(KeyRange::ALL).into_iter().map(|(key, _)| key[0]);
        assert_eq!(
            kinds.filter(|kind| *kind != Kind::Anchor as u8).collect::<Vec<_>>(),
            [Kind::Header as u8, Kind::Pending as u8]
        );
    }
}

#[test]
fn an_empty_tree_is_an_empty_index() {
    let mut fixture = Fixture::new(Metric::L2, 3);
    for _ in 0..2 {
        fixture.check();
        assert!(matches!(fixture.step(), Step::Idle));
        assert_eq!(fixture.table.search(&fixture.read(), query(&[1.0; 3], 5), &|_| true).unwrap().0, []);
        fixture.build(&[], 0);
    }
}

#[test]
fn the_tree_gets_levels_and_keeps_its_cells_small() {
    let fixture = Fixture::small(Metric::L2, 8);
    let rows = random_rows(1, 1500, 8);
    fixture.grow(&rows, 20);
    let cells = fixture.cells();
    assert!(cells.iter().any(|cell| cell.level >= 3));
    assert!(cells.iter().all(|cell| cell.postings <= 4 * Sizes::SMALL.most_postings));
    assert!(fixture.entries(Kind::Anchor.range()).len() >= 3);
    check(|| Fixture::small(Metric::L2, 8), &rows);
}

#[test]
fn few_and_many_dimensions() {
    check(|| Fixture::new(Metric::L2, 1), &random_rows(2, 1000, 1));
    check(|| Fixture::small(Metric::Cosine, 16_000), &random_rows(3, 70, 16_000));
    let bits = random_rows(4, 20, crate::MAX_DIMENSIONS).into_iter().map(|(_, value)| value.vector.unwrap());
    let bits = numbered(bits.map(|vector| plain(for_metric(Metric::Hamming, vector))));
    check(|| Fixture::small(Metric::Hamming, crate::MAX_DIMENSIONS), &bits);
}

#[test]
fn equal_vectors_do_not_split_for_ever() {
    for distinct in [1, 3, 200] {
        let others = random_rows(5, distinct, 5);
        let rows = numbered((0..900).map(|row| others[if row % 3 == 0 { row / 3 % distinct } else { 0 }].1.clone()));
        check(|| Fixture::small(Metric::L2, 5), &rows);
    }
}

#[test]
fn null_zero_tiny_and_huge_vectors() {
    let mut rows = random_rows(6, 420, 6);
    for (at, (_, value)) in rows.iter_mut().enumerate() {
        let factor = [1.0, 1.0, 0.0, 1e-30, 1e13, 1e30, f32::NAN][at / 60];
        value.vector = value.vector.take().filter(|_| !factor.is_nan());
        value.vector.iter_mut().flatten().for_each(|number| *number *= factor);
    }
    for metric in [Metric::L2, Metric::InnerProduct, Metric::Cosine] {
        check(|| Fixture::new(metric, 6), &rows);
    }
}

#[test]
fn long_keys_and_prefixes() {
    let mut rows = random_rows(7, 240, 4);
    for (at, (key, value)) in rows.iter_mut().enumerate() {
        *key = [&vec![0xFF; [0, 248, 249, 2492][at % 4]], &key[..]].concat();
        value.prefix = [vec![0xFF; [63, 64, 9000][at % 3]], vec![(at % 2) as u8]].concat();
        value.vector.take_if(|_| at % 11 == 0);
    }
    check(|| Fixture::small(Metric::L2, 4), &rows);
}

#[test]
fn many_tiny_prefixes_beside_a_large_one() {
    let mut rows = random_rows(8, 3000, 64);
    rows.iter_mut().enumerate().for_each(|(at, (_, value))| value.prefix = key(at.min(2400) / 2));
    check(|| Fixture::new(Metric::Cosine, 64), &rows);

    let mut fixture = Fixture::new(Metric::Cosine, 64);
    fixture.build(&rows, 0);
    let query = Query { prefixes: vec![key(7), key(5000), key(9), key(7)], ..query(&[1.0; 64], 10) };
    let (found, figures) = fixture.table.search(&fixture.read(), query, &|_| true).unwrap();
    assert_eq!((found.len(), figures.cells, figures.postings), (4, 2, 4));
}

#[test]
fn rows_that_fail_stay_and_hold_up_no_other() {
    let mut fixture = Fixture::small(Metric::L2, 4);
    let rows = random_rows(9, 900, 4);
    fixture.grow(&rows[..100], 50);
    // Some are in cells that will split, and more than a step takes come first among the pending ones.
    fixture.table.failing = (95..100 + STEP_ROWS + 4).map(key).collect();
    fixture.insert(&rows[100..]);
    assert!(matches!(fixture.drain(), Step::Stuck(error) if error.message() == "the row fails"));
    assert_eq!(fixture.table.index.pending(&fixture.read(), 1000).unwrap(), STEP_ROWS + 4);
    assert_eq!(fixture.table.index.pending(&fixture.read(), 7).unwrap(), 7);
    fixture.check();
    fixture.table.failing.clear();
    fixture.check();
    assert!(matches!(fixture.drain(), Step::Idle));
    fixture.check();
}

#[test]
fn the_last_key_is_not_below_any_drained_number() {
    let fixture = Fixture::new(Metric::L2, 2);
    let last = || keys::split_pending(&fixture.store.last_key(fixture.table.index.tree).unwrap().unwrap());
    for (number, greatest) in [(5, 5), (90, 90), (7, 90)] {
        fixture.numbers.set(number - 1);
        fixture.grow(&[(key(1), plain(vec![number as f32, 0.0]))], 1);
        assert_eq!(last(), Some(greatest));
        fixture.check();
    }
}

#[test]
fn a_row_of_other_dimensions_is_refused_and_such_a_query_gets_all_rows() {
    let fixture = Fixture::new(Metric::L2, 3);
    fixture.commit(|statement| {
        let error = fixture.table.index.put(statement, 1, b"k", Some(&plain(vec![1.0]))).unwrap_err();
        assert_eq!((error.code(), error.message()), ("22000", "expected 3 dimensions, not 1"));
    });
    fixture.grow(&random_rows(10, 300, 3), 300);
    let (_, figures) = fixture.table.search(&fixture.read(), query(&[1.0], 1), &|_| true).unwrap();
    assert_eq!((figures.rows, figures.table_scans), (300, 1));
}

#[test]
fn a_search_beyond_its_memory_goes_on_with_the_table() {
    let mut rows = random_rows(11, 12_000, 2);
    rows.iter_mut().for_each(|(key, _)| key.resize(1500, 0));
    let mut fixture = Fixture::new(Metric::L2, 2);
    fixture.build(&rows, 0);
    let mut search = Search::new(&fixture.table.index, query(&[0.0; 2], 10));
    let statement = fixture.read();
    let mut keys = Vec::new();
    while let Some(round) = search.next_round(&statement, f64::INFINITY).unwrap() {
        assert!(round.len() <= MAX_ROUND_ROWS);
        keys.extend(round);
    }
    keys.sort();
    assert!(keys.iter().eq(rows.iter().map(|(key, _)| key)));
    assert_eq!(search.figures().table_scans, 1);
}

#[test]
fn a_build_gives_the_same_bytes_each_time() {
    let entries = [(); 2].map(|()| {
        let mut fixture = Fixture::new(Metric::L2, 100);
        fixture.build(&random_rows(12, 2000, 100), 0);
        fixture.entries(KeyRange::ALL)
    });
    assert!(entries[0] == entries[1]);
}
