//! Inserts whose later keys are checked in sorted runs, because the store of these tests reports cache misses.

use alluvium_compute::testing::empty_store;
use alluvium_session::testing::connect;

use super::{answer, meet_after};
use crate::servers::server;

#[test]
fn errors_are_those_of_inserts_that_check_each_key_at_once() {
    let temporary = tempfile::tempdir().expect("a temporary directory");
    let mut session = connect(&server(empty_store(), temporary.path()));
    for block in include_str!("writes/large_inserts.slt").split("\n\n") {
        let (lines, expected) = block.split_once("\n----\n").expect("a statement and its answer");
        let statement = lines.lines().next_back().expect("a statement follows the comments");
        assert_eq!(answer(&mut session, statement), expected.trim_end(), "{statement}");
    }
}

#[test]
fn the_outcome_of_a_concurrent_writer_decides() {
    let tables = "create table t (id int primary key, code int unique, pad text); insert into t values (1, 5000, '')";
    let load = "insert into t select n, n, repeat('x', 1500) from generate_series(101, 5100) n";
    let cases = [
        ("update t set pad = 'new'", "commit", "Key (code)=(5000) already exists."),
        ("delete from t", "commit", "INSERT 0 5000"),
        ("delete from t", "rollback", "Key (code)=(5000) already exists."),
        ("insert into t values (4000, 1, '')", "commit", "Key (id)=(4000) already exists."),
    ];
    for (first, end, expected) in cases {
        let (_, answer) = meet_after(tables, first, load, end);
        assert!(answer.ends_with(expected), "{first}; {end}: {answer}");
    }
}
