//! Damaged indexes: the check finds the damage, and nothing panics.

use super::*;

fn fixture() -> Fixture {
    let fixture = Fixture::small(Metric::L2, 4);
    let mut random = Random::new(1);
    let rows =
        numbered((0..90).map(|row| Value { prefix: Vec::new(), vector: (row > 1).then(|| normal(&mut random, 4)) }));
    fixture.grow(&rows[..85], 10);
    fixture.insert(&rows[85..]);
    fixture
}

/// Whether the check finds a change. A search and steps must then succeed or report XX001.
fn is_found(fixture: &Fixture, change: impl FnOnce(&Statement)) -> bool {
    let transaction = fixture.begin(IsolationLevel::ReadCommitted);
    let statement = transaction.begin_statement().unwrap();
    change(&statement);
    statement.finish();
    let statement = transaction.begin_query().unwrap();
    let problems = fixture.table.problems(&statement);
    let search = fixture.table.search(&statement, query(&[0.5; 4], 1000), &|_| true).map(drop);
    let steps = (0..4).try_for_each(|_| {
        fixture.table.index.step(&transaction, &mut fixture.table.clone(), WaitPolicy::Error).map(drop)
    });
    for error in [problems.clone().err(), search.err(), steps.err()].into_iter().flatten() {
        assert!(error.code() == "XX001" || error.message().contains("twice"), "{error}");
    }
    !problems.is_ok_and(|problems| problems.is_empty())
}

#[test]
fn every_missing_or_cut_entry_is_found() {
    let fixture = fixture();
    let tree = fixture.table.index.tree;
    assert!(!is_found(&fixture, |_| {}));
    for (key, value) in fixture.entries(KeyRange::ALL) {
        assert!(is_found(&fixture, |statement| statement.delete(tree, &key).unwrap()), "{key:?}");
        if let Some((_, cut)) = value.split_last() {
            assert!(is_found(&fixture, |statement| statement.put(tree, &key, cut.to_vec().into()).unwrap()), "{key:?}");
        }
    }
}

#[test]
fn changed_bits_of_postings_and_places_are_found() {
    let fixture = fixture();
    let mut random = Random::new(2);
    for (key, mut value) in fixture.entries(KeyRange::ALL).into_iter().filter(|(_, value)| !value.is_empty()) {
        let at = random.below(value.len());
        value[at] ^= 1 << random.below(8);
        let is_found =
            is_found(&fixture, |statement| statement.put(fixture.table.index.tree, &key, value.into()).unwrap());
        let is_block = key[0] == Kind::Cell as u8 && keys::split_part(&key).unwrap().2 >= keys::FIRST_BLOCK;
        assert!(is_found || !is_block && key[0] != Kind::Place as u8, "{key:?} at {at}");
    }
}

#[test]
fn rows_that_changed_without_an_entry_are_found() {
    let fixture = fixture();
    let table = &fixture.table;
    let other = plain(vec![9.0; 4]);
    for row in [0, 40, 88, 500] {
        assert!(is_found(&fixture, |statement| table.put_row(statement, &key(row), Some(&other)).unwrap()), "{row}");
    }
    assert!(is_found(&fixture, |statement| table.put_row(statement, &key(40), None).unwrap()));
    assert!(is_found(&fixture, |statement| statement.delete(table.row_tree(), &key(40)).unwrap()));
}
