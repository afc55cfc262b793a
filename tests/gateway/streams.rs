//! Requests and answers that are larger than the gateway's buffers, and messages that answer no request.

use std::io::Write;

use crate::harness::conversation::{Conversation, SYNC, execute, frame, parse, query};
use crate::harness::gateway::{Site, knock};
use crate::harness::tools::psql_text;

#[test]
fn large_values_copies_and_pipelines_pass_both_ways() {
    for options in ["", "--park-after 0"] {
        let site = Site::start(1, options);
        let mut session = site.connect();
        session.text("CREATE TABLE t (a int, b text)");
        let value: String = (0..500_000).map(|number| format!("{number:08}")).collect();
        assert!(session.text(&format!("SELECT '{value}'")) == value);
        session.send(&[&parse("", "INSERT INTO t VALUES (0, $1) RETURNING b"), &execute("", &[&value]), SYNC].concat());
        let reply = session.reply();
        assert!(reply.rows == [value.as_str()], "{}: {:?}", reply.kinds, reply.error);

        let lines: String = (1..=3000).map(|number| format!("{number}\t{}\n", &value[number..number + 1000])).collect();
        psql_text(site.writes, &["-c", "COPY t FROM STDIN"], &lines);
        let copied = psql_text(site.writes, &["-c", "COPY (TABLE t ORDER BY a) TO STDOUT"], "");
        assert!(copied == format!("0\t{value}\n{lines}"));

        // The server ignores the first Sync, because it arrives during the COPY.
        session.send(&[&parse("", "COPY t FROM STDIN"), &execute("", &[]), SYNC].concat());
        session.read_until(b"G");
        session.send(&[&frame(b'd', b"1\tx\n"), &frame(b'c', b""), SYNC].concat());
        assert_eq!(session.reply().tag, "COPY 1");

        let parts: Vec<_> = (0..200).map(|number| &value[number..number + 10_000]).collect();
        let pipeline: Vec<u8> = parts.iter().flat_map(|part| query(&format!("SELECT '{part}'"))).collect();
        let mut sender = session.stream.try_clone().unwrap();
        let sending = std::thread::spawn(move || sender.write_all(&pipeline));
        for part in parts {
            let reply = session.reply();
            assert!(reply.rows == [part], "{}: {:?}", reply.kinds, reply.error);
        }
        sending.join().unwrap().unwrap();

        session.text("LISTEN news");
        site.connect().text("NOTIFY news");
        assert_eq!(session.read_until(b"A").kinds, "A");
    }
}

#[test]
fn a_flushed_call_that_has_committed_in_part_is_not_reported_as_rolled_back() {
    let mut site = Site::start(2, "");
    let mut session = site.connect();
    session.text("CREATE TABLE t (a int)");
    let sql = "DO $$BEGIN INSERT INTO t VALUES (1); COMMIT; INSERT INTO t VALUES (2); END$$";
    session.send(&[parse("", sql), execute("", &[]), frame(b'H', b"")].concat());
    session.read_until(b"C");
    site.crash();
    super::assert_ended(&session.reply(), "57P01", "a partly committed request");
}

#[test]
fn a_query_that_reports_an_idle_session_has_ended_the_messages_before_it() {
    let site = Site::start(1, "");
    let mut admin = site.connect_directly();
    admin.text("CREATE TABLE t (a int)");
    for mut session in [site.connect_directly(), site.connect()] {
        for empty in ["", "-- ping"] {
            session.send(&[parse("", "INSERT INTO t VALUES (1)"), execute("", &[]), query(empty)].concat());
            assert_eq!((session.reply().kinds.as_str(), session.status), ("12CIZ", b'I'));
            assert_eq!(admin.text("DELETE FROM t RETURNING a"), "1", "{empty:?}");
        }
    }
    let mut replicating = Conversation::begin(knock(site.writes, "user\0postgres\0replication\0database\0"));
    replicating.send(&[parse("", "INSERT INTO t VALUES (1)"), execute("", &[]), query("IDENTIFY_SYSTEM")].concat());
    assert_eq!(replicating.reply().state(), Some("08P01"));
    assert_eq!(replicating.text("SELECT count(*) FROM t"), "0");
}

#[test]
fn a_row_limit_stops_only_a_plain_query() {
    let site = Site::start(1, "");
    let mut session = site.connect();
    session.text(
        "CREATE TABLE t (a int);
        CREATE FUNCTION note(int) RETURNS int LANGUAGE sql AS 'INSERT INTO t VALUES ($1) RETURNING a';
        PREPARE notes AS SELECT note(n) FROM generate_series(1, 5) n",
    );
    let query = "SELECT note(n) FROM generate_series(1, 5) n";
    let bind = frame(b'B', b"p\0\0\0\0\0\0\0\0");
    let two_rows = frame(b'E', b"p\0\0\0\0\x02");
    for (statement, written, third, next_of_cursor) in
        [(query, "2", "3\n4", "1"), ("EXECUTE notes", "5", "3\n4", "1"), ("FETCH 3 FROM c", "3", "3", "4")]
    {
        session.text(&format!("BEGIN; DECLARE c CURSOR FOR {query}"));
        session.send(&[&parse("", statement), &bind, &two_rows, SYNC].concat());
        assert_eq!(session.reply().kinds, "12DDsZ", "{statement}");
        assert_eq!(session.text("SELECT count(*) FROM t"), written, "{statement}");
        assert_eq!(session.text("FETCH c"), next_of_cursor, "{statement}");
        session.send(&[&two_rows, SYNC].concat());
        assert_eq!(session.reply().rows.join("\n"), third, "{statement}");
        session.text("ROLLBACK");
    }
}

#[test]
fn the_rest_of_a_failed_copy_leaves_the_window() {
    let site = Site::start(1, "--park-after 1s");
    let mut session = site.connect();
    session.text("CREATE TABLE t (a int)");
    session.send(&query("COPY t FROM STDIN"));
    session.read_until(b"G");
    session.send(&[frame(b'd', b"x\n"), frame(b'c', b"")].concat());
    assert_eq!(session.reply().state(), Some("22P02"));
    super::await_parked(&site, 1);
}
