//! The rows that index scans read ahead of a cursor: their memory, and their effect on SERIALIZABLE.

use std::sync::Arc;

use alluvium_compute::testing::store_without_provoked_misses;

use super::{connect, query};
use crate::Server;

const TABLE: &str = "CREATE TABLE t (id int PRIMARY KEY, k int, body text); CREATE INDEX ON t (k);
    INSERT INTO t SELECT n, n, repeat('x', 200) FROM generate_series(1, 300) n;
    SET enable_seqscan = off; SET enable_bitmapscan = off";

/// Returns a server whose pages are all in memory, because a cache miss ends a batch.
fn server() -> Arc<Server> {
    crate::testing::server(store_without_provoked_misses(), &std::env::temp_dir())
}

fn cursor(number: usize) -> String {
    format!("DECLARE c{number} NO SCROLL CURSOR FOR SELECT body FROM t ORDER BY k; FETCH 70 FROM c{number}")
}

#[test]
fn batches_take_only_spare_operator_memory() {
    let server = server();
    let mut session = connect(&server);
    let memory = &server.operator_memory;
    assert_eq!(query(&mut session, TABLE), "SET");
    memory.set_limit(128 << 10);
    query(&mut session, "BEGIN");
    for number in 0..40 {
        assert!(query(&mut session, &cursor(number)).ends_with("FETCH 70"));
    }
    assert!((64 << 10..128 << 10).contains(&memory.taken_bytes()), "{memory:?}");
    assert!(query(&mut session, "FETCH ALL FROM c0").ends_with("FETCH 230"));
    query(&mut session, "COMMIT");
    assert_eq!(memory.taken_bytes(), 0);
}

#[test]
fn only_fetched_rows_conflict_under_serializable() {
    for (changed, outcome) in [(70, "40001"), (75, "COMMIT")] {
        let server = server();
        let mut reader = connect(&server);
        let mut writer = connect(&server);
        let begin = "BEGIN ISOLATION LEVEL SERIALIZABLE";
        let update = |id: i32| format!("UPDATE t SET body = '' WHERE id = {id}; COMMIT");
        assert_eq!(query(&mut reader, TABLE), "SET");
        assert!(query(&mut reader, &format!("{begin}; {}", cursor(0))).ends_with("FETCH 70"));
        // The writer reads the row that the reader will write, so a conflict on the changed row closes a cycle.
        assert_eq!(query(&mut writer, &format!("{begin}; SELECT k FROM t WHERE id = 300")), "300 SELECT 1");
        assert_eq!(query(&mut writer, &update(changed)), "COMMIT");
        assert_eq!(query(&mut reader, &update(300)), outcome);
    }
}

#[test]
fn foreign_key_checks_share_their_descents() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, TABLE);
    query(&mut session, "CREATE TABLE child (parent int REFERENCES t); INSERT INTO child VALUES (1)");
    let pages = || server.store.page_reads().pages.iter().sum::<u64>();
    let before = pages();
    assert_eq!(query(&mut session, "INSERT INTO child SELECT generate_series(1, 300)"), "INSERT 0 300");
    assert!((1..150).contains(&(pages() - before)), "{} pages", pages() - before);
    assert_eq!(query(&mut session, "INSERT INTO child SELECT generate_series(1, 301)"), "23503");
}
