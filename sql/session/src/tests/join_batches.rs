//! An index join computes no left row early if settings may change before that row is used.

use super::{connect, query, server};
use crate::testing::Lines;

#[test]
fn the_left_side_of_a_join_follows_the_settings_of_each_fetch() {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 500); ANALYZE t;
        SET enable_hashjoin = off; SET enable_mergejoin = off; SET app.first = 1";
    assert_eq!(query(&mut session, setup), "SET");
    let open = "BEGIN; DECLARE c CURSOR FOR SELECT id FROM generate_series(1, 100) g LEFT JOIN t ON id = g
        WHERE g >= current_setting('app.first')::int; MOVE 20 c; SET app.first = 90";
    assert_eq!(query(&mut session, open), "SET");
    assert_eq!(query(&mut session, "FETCH c"), "90 FETCH 1");

    // A portal of the extended protocol is suspended in the same way.
    let join =
        "SELECT id FROM generate_series(1, 200) g LEFT JOIN t ON id = g WHERE g >= current_setting('app.first')::int";
    session.prepare("s", join, &[]).unwrap();
    session.bind("p", "s", &[], &[], &[]).unwrap();
    let mut lines = Lines::default();
    session.fetch("p", &mut 20, &mut lines).unwrap();
    query(&mut session, "SET app.first = 190");
    session.fetch("p", &mut 1, &mut lines).unwrap();
    assert_eq!(lines.0[19..], ["109", "190"]);
}
