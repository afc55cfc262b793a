//! Sessions on a store in memory: blocks, savepoints, failure, prepared statements, cursors, settings.

mod barriers;
mod ddl_owner;
mod decisions;
mod estimates;
mod join_batches;
mod load_memory;
mod lookup_batches;
mod mobility;
mod notifications;
mod oids;
mod parse_locks;
mod plan_history;
mod plan_variants;
mod planning_effort;
mod services;
mod statement_statistics;
mod templates;
mod usage;
mod window_memory;

use std::sync::Arc;

use alluvium_base::error::{Result, SqlState};
use alluvium_base::store::{Direction, KeyRange};
use alluvium_compute::testing::empty_store;
use alluvium_executor::table::{OutOfLineSink, OutOfLineValues};
use alluvium_planner::plan::OutputColumn;
use alluvium_types::Datum;
use alluvium_types::functions::EvalContext;

use super::{ConnectionRequest, Fetched, Format, RowSink, SchedulingClass, Server, Session, TransactionStatus};
use crate::testing::{Lines, connect_as};
pub(crate) use crate::testing::{query, rows_and_tag};

pub(crate) fn server() -> Arc<Server> {
    server_with_clock(Arc::new(|| 0))
}

pub(crate) fn server_with_clock(clock: Arc<dyn Fn() -> i64 + Send + Sync>) -> Arc<Server> {
    let directory = tempfile::tempdir().expect("a temporary directory").keep();
    let store = empty_store();
    Arc::new(Server::open(store, directory, clock).expect("an empty store opens"))
}

pub(crate) fn connect(server: &Arc<Server>) -> Session {
    connect_as(server, "postgres")
}

fn check(cases: &[(&str, &str)]) {
    let mut session = connect(&server());
    for (statement, wanted) in cases {
        assert_eq!(query(&mut session, statement), *wanted, "{statement}");
    }
}

#[test]
fn blocks_commit_roll_back_and_fail() {
    check(&[
        ("CREATE TABLE t (a int PRIMARY KEY)", "CREATE TABLE"),
        ("BEGIN", "BEGIN"),
        ("INSERT INTO t VALUES (1)", "INSERT 0 1"),
        ("ROLLBACK", "ROLLBACK"),
        ("SELECT * FROM t", "SELECT 0"),
        ("BEGIN", "BEGIN"),
        ("INSERT INTO t VALUES (1)", "INSERT 0 1"),
        ("SELECT 1 / 0", "22012"),
        ("SELECT 1", "25P02"),
        ("COMMIT", "ROLLBACK"),
        ("SELECT * FROM t", "SELECT 0"),
        // A group of statements is one transaction.
        ("INSERT INTO t VALUES (1); SELECT 1 / 0", "22012"),
        ("SELECT * FROM t", "SELECT 0"),
        ("INSERT INTO t VALUES (1); INSERT INTO t VALUES (2)", "INSERT 0 1"),
        ("SELECT * FROM t", "1 2 SELECT 2"),
        ("INSERT INTO t VALUES (3), (2)", "23505"),
        ("SELECT count(*) FROM t", "2 SELECT 1"),
        ("BEGIN READ ONLY; DELETE FROM t", "25006"),
        ("ROLLBACK", "ROLLBACK"),
    ]);
}

#[test]
fn savepoints_bring_a_failed_block_back() {
    check(&[
        ("CREATE TABLE t (a int PRIMARY KEY)", "CREATE TABLE"),
        ("SAVEPOINT s", "25P01"),
        ("BEGIN", "BEGIN"),
        ("INSERT INTO t VALUES (1)", "INSERT 0 1"),
        ("SAVEPOINT s", "SAVEPOINT"),
        ("INSERT INTO t VALUES (2)", "INSERT 0 1"),
        ("CREATE TABLE u (a int)", "CREATE TABLE"),
        ("INSERT INTO t VALUES (1)", "23505"),
        ("ROLLBACK TO s", "ROLLBACK"),
        ("SELECT * FROM t", "1 SELECT 1"),
        ("SELECT * FROM u", "42P01"),
        ("ROLLBACK TO s", "ROLLBACK"),
        ("ROLLBACK TO missing", "3B001"),
        ("ROLLBACK TO s", "ROLLBACK"),
        ("RELEASE s", "RELEASE"),
        ("COMMIT", "COMMIT"),
        ("SELECT * FROM t", "1 SELECT 1"),
    ]);
}

#[test]
fn a_prepared_fetch_or_execute_has_the_columns_of_its_present_source() {
    for (text, create, remove) in
        [("FETCH c", "DECLARE c CURSOR FOR", "CLOSE c"), ("EXECUTE q", "PREPARE q AS", "DEALLOCATE q")]
    {
        let mut session = connect(&server());
        query(&mut session, &format!("BEGIN; {create} SELECT 1 AS a"));
        session.prepare("s", text, &[]).expect("it is prepared");
        session.bind("old", "s", &[], &[], &[]).expect("it is bound");
        query(&mut session, &format!("{remove}; {create} SELECT 2 AS b, 3 AS a"));
        session.bind("new", "s", &[], &[], &[]).expect("it is bound");
        let (columns, _) = session.describe_portal("new").expect("it exists").expect("it has columns");
        assert_eq!(Vec::from_iter(columns.iter().map(|column| &*column.name)), ["b", "a"], "{text}");
        let mut lines = Lines::default();
        session.fetch("new", &mut u64::MAX.clone(), &mut lines).expect("it runs");
        assert_eq!(lines.0, ["2|3"], "{text}");
        let stale = session.fetch("old", &mut u64::MAX.clone(), &mut lines);
        assert_eq!(stale.err().map(|error| error.state()), Some(SqlState::FEATURE_NOT_SUPPORTED), "{text}");
    }
}

#[test]
fn prepared_statements_and_cursors() {
    check(&[
        ("CREATE TABLE t (a int PRIMARY KEY, b text)", "CREATE TABLE"),
        ("INSERT INTO t SELECT i, 'x' || i FROM generate_series(1, 5) AS i", "INSERT 0 5"),
        ("PREPARE p (int) AS SELECT b FROM t WHERE a = $1", "PREPARE"),
        ("EXECUTE p (1 + 1)", "x2 SELECT 1"),
        ("EXECUTE p", "42601"),
        ("ALTER TABLE t ADD COLUMN c int DEFAULT 7", "ALTER TABLE"),
        ("EXECUTE p (3)", "x3 SELECT 1"),
        ("DEALLOCATE p", "DEALLOCATE"),
        ("EXECUTE p (3)", "26000"),
        ("DECLARE c CURSOR FOR SELECT a FROM t ORDER BY a", "25P01"),
        ("BEGIN", "BEGIN"),
        ("DECLARE c CURSOR FOR SELECT a FROM t ORDER BY a", "DECLARE CURSOR"),
        ("FETCH 2 FROM c", "1 2 FETCH 2"),
        ("DELETE FROM t WHERE a > 3", "DELETE 2"),
        // A cursor goes on with its own snapshot.
        ("FETCH ALL FROM c", "3 4 5 FETCH 3"),
        ("FETCH NEXT FROM c", "FETCH 0"),
        ("CLOSE c", "CLOSE CURSOR"),
        ("FETCH NEXT FROM c", "34000"),
        ("ROLLBACK", "ROLLBACK"),
    ]);
}

#[test]
fn execute_refuses_a_statement_without_a_plan() {
    for text in ["", "SET work_mem = '1MB'"] {
        let mut session = connect(&server());
        session.prepare("s", text, &[]).expect("it is prepared");
        assert_eq!(query(&mut session, "EXECUTE s"), "0A000", "{text}");
        assert_eq!(query(&mut session, "EXPLAIN EXECUTE s"), "0A000", "{text}");
    }
}

#[test]
fn settings_follow_the_transaction() {
    check(&[
        ("SET lock_timeout = '2s'", "SET"),
        ("SHOW lock_timeout", "2s SHOW"),
        ("BEGIN; SET LOCAL lock_timeout = 5; SHOW lock_timeout", "5ms SHOW"),
        ("COMMIT; SHOW lock_timeout", "2s SHOW"),
        ("BEGIN; SET lock_timeout = 5; ROLLBACK; SHOW lock_timeout", "2s SHOW"),
        ("SET nonsense = 1", "42704"),
        ("SET TIME ZONE 'Asia/Tokyo'; SHOW TIME ZONE", "Asia/Tokyo SHOW"),
        ("RESET ALL; SHOW timezone", "UTC SHOW"),
        ("SELECT current_setting('work_mem'), set_config('work_mem', '1MB', false)", "64MB|1MB SELECT 1"),
        ("BEGIN ISOLATION LEVEL REPEATABLE READ; SHOW transaction_isolation", "repeatable read SHOW"),
        ("COMMIT", "COMMIT"),
        ("VACUUM", "VACUUM"),
    ]);
}

#[test]
fn a_suspended_portal_keeps_its_snapshot() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)");
    session.prepare("", "SELECT a FROM t", &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    let mut lines = Lines::default();
    let mut limit = 1;
    assert!(matches!(session.fetch("p", &mut limit, &mut lines), Ok(Fetched::Suspended)));
    session.prepare("d", "DELETE FROM t", &[]).expect("it is prepared");
    session.bind("", "d", &[], &[], &[]).expect("it is bound");
    limit = u64::MAX;
    assert!(matches!(session.fetch("", &mut limit, &mut lines), Ok(Fetched::Complete(tag)) if tag == "DELETE 3"));
    assert!(matches!(session.fetch("p", &mut limit, &mut lines), Ok(Fetched::Complete(tag)) if tag == "SELECT 2"));
    assert_eq!(lines.0, ["1", "2", "3"]);
    // Running the finished DELETE again must not repeat it.
    assert_eq!(
        session.fetch("", &mut limit, &mut lines).err().map(|error| error.state()),
        Some(SqlState::new("55000"))
    );
    session.statement_failed();
    assert_eq!(session.transaction_status(), TransactionStatus::Idle);
    assert_eq!(query(&mut session, "SELECT count(*) FROM t"), "3 SELECT 1");
}

#[test]
fn an_unnamed_query_opens_before_a_function_call() {
    const LO_CREATE: u32 = 715;
    let mut session = connect(&server());
    query(&mut session, "SELECT lo_create(1)");
    query(&mut session, "BEGIN");
    session.prepare("", "SELECT count(*) FROM pg_largeobject_metadata", &[]).expect("it is prepared");
    session.bind("", "", &[], &[], &[]).expect("it is bound");
    session.start_portal("").expect("it opens");
    let mut lines = Lines::default();
    let text = crate::format::Format::Text;
    session.call_function(LO_CREATE, &[], &[Some(&b"2"[..])], text, &mut lines).expect("it is called");
    session.fetch("", &mut 10, &mut lines).expect("it runs");
    assert_eq!(lines.0, ["2", "1"]);
}

#[test]
fn an_unnamed_query_opens_before_another_portal_runs() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2); BEGIN");
    for (portal, text) in [("", "SELECT a FROM t"), ("p", "DELETE FROM t")] {
        session.prepare("", text, &[]).expect("it is prepared");
        session.bind(portal, "", &[], &[], &[]).expect("it is bound");
    }
    assert!(session.is_streaming("") && !session.is_streaming("p"));
    session.start_portal("").expect("it opens");
    let mut lines = Lines::default();
    for portal in ["p", ""] {
        session.fetch(portal, &mut 10, &mut lines).expect("it runs");
    }
    assert_eq!(lines.0, ["1", "2"]);
}

#[test]
fn a_named_query_reads_the_rows_of_the_time_of_its_bind() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2); BEGIN");
    session.prepare("", "SELECT a FROM t", &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    assert!(session.is_streaming("p"));
    session.start_portal("p").expect("it opens");
    assert_eq!(query(&mut session, "DELETE FROM t"), "DELETE 2");
    let mut lines = Lines::default();
    session.fetch("p", &mut 10, &mut lines).expect("it runs");
    assert_eq!(lines.0, ["1", "2"]);
}

#[test]
fn portals_and_cursors_share_their_names_and_their_savepoints() {
    let mut session = connect(&server());
    query(&mut session, "BEGIN; DECLARE c CURSOR FOR SELECT generate_series(1, 3)");
    session.prepare("s", "SELECT generate_series(4, 6)", &[]).expect("it is prepared");
    let taken = session.bind("c", "s", &[], &[], &[]);
    assert_eq!(taken.err().map(|error| error.state()), Some(SqlState::DUPLICATE_CURSOR));
    for portal in ["p", "q"] {
        session.bind(portal, "s", &[], &[], &[]).expect("it is bound");
        session.start_portal(portal).expect("it opens");
        query(&mut session, &format!("SAVEPOINT {portal}"));
    }
    assert_eq!(query(&mut session, "DECLARE p CURSOR FOR SELECT 1"), "42P03");
    assert_eq!(query(&mut session, "ROLLBACK TO p; SELECT name FROM pg_cursors"), "c p SELECT 2");
    for (portal, fetched, last) in [("c", "2 FETCH 1", ["1", "3"]), ("p", "5 FETCH 1", ["4", "6"])] {
        let mut lines = Lines::default();
        assert!(matches!(session.fetch(portal, &mut 1, &mut lines), Ok(Fetched::Suspended)));
        assert_eq!(query(&mut session, &format!("FETCH {portal}")), fetched);
        for expected in ["SELECT 1", "SELECT 0"] {
            assert!(matches!(session.fetch(portal, &mut 9, &mut lines), Ok(Fetched::Complete(tag)) if tag == expected));
        }
        assert_eq!(lines.0, last);
    }
    assert_eq!(query(&mut session, "COMMIT; SELECT name FROM pg_cursors"), "SELECT 0");
}

#[test]
fn a_portal_that_has_failed_does_not_run_again() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int); BEGIN");
    session.prepare("", "INSERT INTO t SELECT 1 / n FROM generate_series(0, 1) n", &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    query(&mut session, "SAVEPOINT s");
    assert_eq!(query(&mut session, "SELECT 1 / 0"), "22012");
    for expected in ["25P02", "22012", "55000"] {
        let fetched = session.fetch("p", &mut u64::MAX.clone(), &mut Lines::default());
        assert_eq!(fetched.err().as_ref().map(|error| error.code()), Some(expected));
        session.statement_failed();
        query(&mut session, "ROLLBACK TO s");
    }
}

#[test]
fn the_portal_of_a_procedure_outlasts_its_commit() {
    let mut session = connect(&server());
    query(&mut session, "CREATE PROCEDURE p(OUT a int) LANGUAGE plpgsql AS 'BEGIN COMMIT; a := 1; END'");
    for portal in ["", "named"] {
        session.prepare("", "CALL p(NULL)", &[]).expect("it is prepared");
        session.bind(portal, "", &[], &[], &[]).expect("it is bound");
        let mut lines = Lines::default();
        assert!(matches!(session.fetch(portal, &mut 1, &mut lines), Ok(Fetched::Suspended)));
        assert!(matches!(session.fetch(portal, &mut 1, &mut lines), Ok(Fetched::Complete(tag)) if tag == "CALL"));
        assert_eq!(lines.0, ["1"]);
        session.end_statement_group().expect("it commits");
    }
}

#[test]
fn a_started_portal_follows_the_settings() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (d date); INSERT INTO t VALUES ('2020-01-02'), ('2020-01-02'); BEGIN");
    session.prepare("", "SELECT d, d::text FROM t", &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    session.start_portal("p").expect("it opens");
    let mut lines = Lines::default();
    for order in ["MDY", "DMY"] {
        query(&mut session, &format!("SET DateStyle = 'SQL, {order}'"));
        session.fetch("p", &mut 1, &mut lines).expect("it runs");
    }
    assert_eq!(lines.0, ["01/02/2020|01/02/2020", "02/01/2020|02/01/2020"]);
}

#[test]
fn a_portal_that_is_left_suspended_has_done_its_unread_writes() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int); BEGIN");
    let text = "WITH w AS (INSERT INTO t VALUES (1)) SELECT generate_series(1, 5)";
    session.prepare("", text, &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    session.fetch("p", &mut 1, &mut Lines::default()).expect("one row");
    assert_eq!(query(&mut session, "COMMIT; TABLE t"), "1 SELECT 1");
}

#[test]
fn a_suspended_portal_runs_no_further_than_it_is_fetched() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3), (4); BEGIN");
    session.prepare("", "SELECT 6 / (3 - a) FROM t", &[]).expect("it is prepared");
    session.bind("p", "", &[], &[], &[]).expect("it is bound");
    let mut lines = Lines::default();
    let mut fetch = |session: &mut Session| {
        let fetched = session.fetch("p", &mut 1, &mut lines).inspect_err(|_| session.statement_failed());
        fetched.err().map(|error| error.state())
    };
    assert_eq!(fetch(&mut session), None);
    assert_eq!(query(&mut session, "SAVEPOINT s; DELETE FROM t"), "DELETE 4");
    assert_eq!(query(&mut session, "DROP TABLE t"), "55006");
    query(&mut session, "ROLLBACK TO s");
    assert_eq!(fetch(&mut session), None);
    assert_eq!(fetch(&mut session), Some(SqlState::new("22012")));
    query(&mut session, "ROLLBACK TO s");
    assert_eq!(fetch(&mut session), Some(SqlState::new("55000")));
    assert_eq!(lines.0, ["3", "6"]);
}

#[test]
fn nested_statements_name_their_frames_and_stop_at_the_stack_limit() {
    let mut session = connect(&server());
    let parsed = session.parse_script("DO $$ BEGIN EXECUTE 'SELECT 1 / 0'; END $$").expect("it is valid").remove(0);
    session.run_statement(parsed).expect("it starts");
    let error = session.fetch_simple(&mut Lines::default()).err().expect("it fails");
    let context = "SQL statement \"SELECT 1 / 0\"\nPL/pgSQL function inline_code_block line 1 at EXECUTE";
    assert_eq!(error.fields().context.as_deref(), Some(context));
    session.statement_failed();
    query(&mut session, "CREATE TABLE code AS SELECT 'DO $$ BEGIN EXECUTE (TABLE code); END $$' AS again");
    let recurse = move || query(&mut session, "DO $$ BEGIN EXECUTE (TABLE code); END $$");
    let thread = std::thread::Builder::new().stack_size(4 << 20).spawn(recurse).expect("a thread");
    assert_eq!(thread.join().expect("no overflow"), "54001");
}

#[test]
fn repeated_statements_share_a_plan_and_its_literals_count() {
    check(&[
        ("CREATE TABLE t (a bigint PRIMARY KEY, b text)", "CREATE TABLE"),
        ("INSERT INTO t VALUES (1, 'one')", "INSERT 0 1"),
        ("INSERT INTO t VALUES (2, 'two')", "INSERT 0 1"),
        ("INSERT INTO t VALUES (3, 'it''s three')", "INSERT 0 1"),
        ("INSERT INTO t VALUES (3000000000, 'big')", "INSERT 0 1"),
        ("SELECT b FROM t WHERE a = 1", "one SELECT 1"),
        ("SELECT b FROM t WHERE a = 2", "two SELECT 1"),
        ("SELECT b FROM t WHERE a = 3", "it's three SELECT 1"),
        ("SELECT b FROM t WHERE a = 3000000000", "big SELECT 1"),
        ("SELECT a FROM t WHERE b = 'two'", "2 SELECT 1"),
        ("SELECT a FROM t WHERE b = 'one'", "1 SELECT 1"),
        ("UPDATE t SET a = a + -1 WHERE a = 3", "23505"),
        ("UPDATE t SET a = a + -5 WHERE a = 3", "UPDATE 1"),
        ("UPDATE t SET a = a + -7 WHERE a = -2", "UPDATE 1"),
        ("SELECT a FROM t WHERE a = 'x'", "22P02"),
        ("SELECT a FROM t WHERE a = '1'", "1 SELECT 1"),
        ("SELECT a FROM t WHERE a = '2'", "2 SELECT 1"),
        ("SELECT a FROM t WHERE a = 'x'", "22P02"),
        ("BEGIN", "BEGIN"),
        ("COMMIT", "COMMIT"),
        ("BEGIN", "BEGIN"),
        ("SELECT 1 / 0", "22012"),
        ("SELECT b FROM t WHERE a = 1", "25P02"),
        ("COMMIT", "ROLLBACK"),
        ("SELECT b FROM t WHERE a = 1", "one SELECT 1"),
        ("DROP TABLE t", "DROP TABLE"),
        ("SELECT b FROM t WHERE a = 1", "42P01"),
    ]);
}

#[test]
fn privileges_are_enforced() {
    let server = server();
    let mut owner = connect(&server);
    for (statement, wanted) in [
        ("CREATE TABLE t (a int PRIMARY KEY)", "CREATE TABLE"),
        ("INSERT INTO t VALUES (1)", "INSERT 0 1"),
        ("CREATE ROLE reader LOGIN", "CREATE ROLE"),
        ("GRANT SELECT ON t TO reader", "GRANT"),
    ] {
        assert_eq!(query(&mut owner, statement), wanted, "{statement}");
    }
    let mut reader = connect_as(&server, "reader");
    for (statement, wanted) in [
        ("SELECT * FROM t", "1 SELECT 1"),
        ("INSERT INTO t VALUES (2)", "42501"),
        ("UPDATE t SET a = 2", "42501"),
        ("DELETE FROM t", "42501"),
        ("SELECT * FROM t FOR UPDATE", "42501"),
        ("DROP TABLE t", "42501"),
        ("TRUNCATE t", "42501"),
    ] {
        assert_eq!(query(&mut reader, statement), wanted, "{statement}");
    }
    assert_eq!(query(&mut owner, "REVOKE SELECT ON t FROM reader"), "REVOKE");
    assert_eq!(query(&mut reader, "SELECT * FROM t"), "42501");
}

/// Parse, Bind, Describe, Execute and Sync of an unnamed statement: column names with types, rows, tag; or an error.
fn unnamed(session: &mut Session, text: &str, hints: &[u32], parameters: &[Option<&[u8]>]) -> String {
    let run = |session: &mut Session| -> Result<String> {
        let mut lines = Lines::default();
        session.prepare("", text, hints)?;
        session.bind("", "", &[], parameters, &[])?;
        if let Some((columns, _)) = session.describe_portal("")? {
            lines.0.extend(columns.iter().map(|column| format!("{}:{}", column.name, column.data_type.oid())));
        }
        match session.fetch("", &mut u64::MAX.clone(), &mut lines)? {
            Fetched::Complete(tag) => lines.0.push(tag),
            _ => panic!("{text} did not complete"),
        }
        session.end_statement_group()?;
        Ok(lines.0.join(" "))
    };
    run(session).unwrap_or_else(|error| {
        session.statement_failed();
        error.code().to_owned()
    })
}

#[test]
fn unnamed_statements_that_come_again_follow_the_catalog_and_the_settings() {
    const INT8: u32 = 20;
    let server = server();
    let mut session = connect(&server);
    let mut other = connect(&server);
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (1), (2)");
    let select = "SELECT * FROM t WHERE a = $1";
    let any = &[Some(&b"2"[..])];
    for _ in 0..4 {
        assert_eq!(unnamed(&mut session, select, &[], any), "a:23 2 SELECT 1");
        assert_eq!(unnamed(&mut session, select, &[INT8], any), "a:23 2 SELECT 1");
        assert_eq!(unnamed(&mut session, select, &[INT8], &[Some(&b"3000000000"[..])]), "a:23 SELECT 0");
        assert_eq!(unnamed(&mut session, select, &[], &[Some(&b"3000000000"[..])]), "22003");
    }
    query(&mut other, "ALTER TABLE t RENAME COLUMN a TO b");
    assert_eq!(unnamed(&mut session, select, &[], any), "42703");
    let select = "SELECT * FROM t WHERE b = $1";
    for _ in 0..4 {
        assert_eq!(unnamed(&mut session, select, &[], any), "b:23 2 SELECT 1");
    }
    assert_eq!(unnamed(&mut session, "TABLE t", &[], &[]), "b:23 1 2 SELECT 2");
    query(&mut other, "ALTER TABLE t RENAME COLUMN b TO c");
    assert_eq!(unnamed(&mut session, "TABLE t", &[], &[]), "c:23 1 2 SELECT 2");
    query(&mut other, "CREATE SCHEMA s; CREATE TABLE s.t (d text)");
    query(&mut session, "SET search_path = s");
    assert_eq!(unnamed(&mut session, "TABLE t", &[], &[]), "d:25 SELECT 0");
    // What a string means depends on settings.
    let date = "SELECT '1/2/2026'::date";
    for (style, wanted) in [("MDY", "2026-01-02"), ("DMY", "2026-02-01")] {
        query(&mut session, &format!("SET datestyle = ISO, {style}"));
        for _ in 0..3 {
            assert_eq!(unnamed(&mut session, date, &[], &[]), format!("date:1082 {wanted} SELECT 1"));
        }
    }
    for _ in 0..3 {
        assert_eq!(unnamed(&mut session, "BEGIN", &[], &[]), "BEGIN");
        assert_eq!(unnamed(&mut session, "SELECT 1 / 0", &[], &[]), "22012");
        assert_eq!(unnamed(&mut session, "SELECT 1", &[], &[]), "25P02");
        assert_eq!(unnamed(&mut session, "COMMIT", &[], &[]), "ROLLBACK");
        assert_eq!(unnamed(&mut session, "SELECT 1", &[], &[]), "?column?:23 1 SELECT 1");
    }
}

#[test]
fn the_check_names_rows_and_entries_that_do_not_fit() {
    let server = server();
    let mut session = connect(&server);
    for statement in [
        "CREATE TABLE t (a int PRIMARY KEY, b text NOT NULL, c int)",
        "CREATE UNIQUE INDEX t_b ON t (b)",
        "CREATE INDEX t_c ON t (c)",
        "INSERT INTO t SELECT i, 'row ' || i, i % 3 FROM generate_series(1, 20) AS i",
        "CREATE TABLE heap (a int, b int UNIQUE)",
        "INSERT INTO heap VALUES (1, 1), (2, NULL), (3, NULL)",
        "CREATE ROLE plain LOGIN",
    ] {
        query(&mut session, statement);
    }
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check()"), "SELECT 0");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check('t')"), "SELECT 0");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check('t_pkey')"), "SELECT 0");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check('pg_class')"), "42809");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check('missing')"), "42P01");
    assert_eq!(query(&mut connect_as(&server, "plain"), "SELECT * FROM alluvium_check()"), "42501");
    assert_eq!(query(&mut session, "BEGIN"), "BEGIN");
    assert_eq!(query(&mut session, "CREATE TABLE own (a int PRIMARY KEY)"), "CREATE TABLE");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check('own')"), "SELECT 0");
    assert_eq!(query(&mut session, "SELECT * FROM alluvium_check()"), "25001");
    assert_eq!(query(&mut session, "ROLLBACK"), "ROLLBACK");

    let catalog = server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID).expect("readable");
    let table = catalog.tables().find(|table| table.name == "t").expect("it is there").clone();
    let tree = |name: &str| table.indexes.iter().find(|index| index.name == name).expect("it is there").tree();
    let problems = |session: &mut Session| query(session, "SELECT relation, problem FROM alluvium_check('t')");
    let store = &server.store;
    // The index of a deferrable key gets an entry back whose value another row has taken.
    query(&mut session, "CREATE TABLE late (a int UNIQUE DEFERRABLE); INSERT INTO late VALUES (1)");
    let catalog = server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID).expect("readable");
    let late = catalog.tables().find(|table| table.name == "late").expect("it is there").indexes[0].tree();
    let entry = store.last_key(late).expect("readable").expect("the row has an entry");
    query(&mut session, "UPDATE late SET a = 2; INSERT INTO late VALUES (1)");
    store.put_immediate(late, &entry, bytes::Bytes::new()).expect("put");
    let found = query(&mut session, "SELECT problem FROM alluvium_check('late')");
    assert!(found.contains("unique constraint \"late_a_key\" is violated by some row"), "{found}");
    query(&mut session, "DROP TABLE late");
    // An entry without a row, behind the others.
    store.put_immediate(tree("t_c"), b"\x01\xff\xff\xff\xff\x01\xff\xff\xff\xff", bytes::Bytes::new()).expect("put");
    let found = problems(&mut session);
    assert!(found.contains("t_c|has 21 entries, but its table's rows require 20"), "{found}");
    assert!(found.contains("points to a missing row"), "{found}");
    assert!(!found.contains("t_b|"), "{found}");
    query(&mut session, "CREATE EXTENSION amcheck");
    assert_eq!(query(&mut session, "SELECT bt_index_check('t_c')"), "XX002");
    assert!(query(&mut session, "SELECT bt_index_check('t_pkey')").ends_with("SELECT 1"));
    assert_eq!(query(&mut session, "SELECT * FROM verify_heapam('t')"), "SELECT 0");
    assert_eq!(query(&mut session, "REINDEX INDEX t_c"), "REINDEX");
    assert_eq!(problems(&mut session), "SELECT 0", "REINDEX repairs an index");
    // The order index of a primary key gets the entry of a deleted row back.
    query(&mut session, "CREATE TABLE word (a text COLLATE \"en-x-icu\" PRIMARY KEY); INSERT INTO word VALUES ('a')");
    let catalog = server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID).expect("readable");
    let order = catalog.tables().find(|table| table.name == "word").expect("it is there").indexes[0].tree();
    let entry = store.last_key(order).expect("readable").expect("the row has an entry");
    assert!(query(&mut session, "SELECT bt_index_check('word_pkey')").ends_with("SELECT 1"));
    query(&mut session, "DELETE FROM word");
    store.put_immediate(order, &entry, bytes::Bytes::new()).expect("put");
    assert_eq!(query(&mut session, "SELECT bt_index_check('word_pkey')"), "XX002");
    query(&mut session, "DROP TABLE word");
    // A row that is there and has no entries, and stands under a foreign key.
    let access = alluvium_executor::table::TableAccess::new(&table, &EvalContext::detached());
    let row = [Datum::Int4(1000), Datum::text("new"), Datum::Null];
    let mut bytes = Vec::new();
    let mut encoder = alluvium_storage::row::RowEncoder::new();
    let version = alluvium_storage::row::RowVersion::FROZEN;
    access
        .codec()
        .encode(&row, version, &OutOfLineValues::default(), &mut Short, &mut encoder, &mut bytes)
        .expect("encodes");
    store.put_immediate(table.tree, b"\x01\x80\x00\x00\xff", bytes.into()).expect("put");
    let found = problems(&mut session);
    assert!(found.contains("t|row \\x01800000ff is stored under the wrong key"), "{found}");
    assert!(query(&mut session, "SELECT msg FROM verify_heapam('t')").contains("is stored under the wrong key"));
    assert!(found.contains("t_b|row \\x01800000ff has no entry"), "{found}");
    // A row whose bytes are no row.
    store.put_immediate(table.tree, b"\x01\x80\x00\x01\xff", bytes::Bytes::from_static(b"junk")).expect("put");
    let found = problems(&mut session);
    assert!(found.contains("t|row \\x01800001ff cannot be decoded"), "{found}");
}

#[test]
fn maintenance_respects_the_locks_of_other_sessions() {
    let server = server();
    let mut holder = connect(&server);
    let mut session = connect(&server);
    query(&mut holder, "CREATE TABLE t (a int UNIQUE)");
    assert_eq!(query(&mut holder, "BEGIN; LOCK t IN SHARE UPDATE EXCLUSIVE MODE"), "LOCK TABLE");
    query(&mut session, "SET lock_timeout = 10");
    assert_eq!(query(&mut session, "ANALYZE (SKIP_LOCKED) t"), "ANALYZE");
    assert_eq!(session.take_notices()[0].fields.message, "skipping analyze of \"t\" --- lock not available");
    assert_eq!(query(&mut session, "ANALYZE (SKIP_LOCKED off) t"), "55P03");
    assert_eq!(query(&mut session, "REINDEX TABLE t"), "55P03");
}

#[test]
fn a_plan_in_json_has_the_type_json() {
    let answer = unnamed(&mut connect(&server()), "EXPLAIN (FORMAT json) SELECT 1", &[], &[]);
    assert!(answer.starts_with("QUERY PLAN:114 ["), "{answer}");
}

/// Every way in which rows get, keep and lose long values leaves exactly those that rows have.
#[test]
fn long_values_go_with_their_rows() {
    let long = "(SELECT string_agg(md5((n * 1000 + i)::text), '') FROM generate_series(1, 99) i)";
    let insert = format!("INSERT INTO doc SELECT n, 'title', {long}, NULL FROM generate_series(1, 5) n");
    // Neither is long, but together they do not fit a leaf.
    let both = "INSERT INTO doc SELECT 20, left(body, 1500), right(body, 1200) FROM doc WHERE id = 4";
    let mut session = connect(&server());
    // A long value has four pieces.
    for (statement, stored) in [
        ("CREATE TABLE doc (id int PRIMARY KEY, title text, body text, other text)", 0),
        (insert.as_str(), 20),
        ("UPDATE doc SET title = 'other'", 20),
        ("UPDATE doc SET id = 10 WHERE id = 5", 20),
        ("UPDATE doc SET other = body WHERE id = 1", 24),
        ("UPDATE doc SET body = body || 'x', other = 'short' WHERE id = 1", 20),
        ("UPDATE doc SET body = NULL WHERE id = 2", 16),
        ("INSERT INTO doc SELECT 1, title, body FROM doc ON CONFLICT (id) DO NOTHING", 16),
        ("BEGIN; SAVEPOINT s; DELETE FROM doc; INSERT INTO doc VALUES (2, 'new'); ROLLBACK TO s; COMMIT", 16),
        ("BEGIN; SAVEPOINT s; UPDATE doc SET other = body; RELEASE s; ROLLBACK", 16),
        ("DELETE FROM doc WHERE id = 3", 12),
        (both, 14),
        ("UPDATE doc SET other = 'short' WHERE id = 20", 14),
        ("UPDATE doc SET title = 'short' WHERE id = 20", 12),
        ("UPDATE doc SET other = body WHERE id = 20", 14),
        ("DELETE FROM doc WHERE id = 20", 12),
        ("ALTER TABLE doc DROP COLUMN other", 12),
        ("ALTER TABLE doc DROP CONSTRAINT doc_pkey", 12),
        ("ALTER TABLE doc ADD PRIMARY KEY (id)", 12),
        ("ALTER TABLE doc ALTER body TYPE varchar(9999)", 12),
        ("ALTER TABLE doc DROP COLUMN body", 12),
        ("UPDATE doc SET title = 'last'", 0),
        ("TRUNCATE doc", 0),
    ] {
        let answer = query(&mut session, statement);
        assert!(answer.len() != 5, "{statement}: {answer}");
        assert_eq!(query(&mut session, "SELECT problem FROM alluvium_check('doc')"), "SELECT 0", "{statement}");
        let server = &session.context.server;
        let catalog = server.catalogs.committed(alluvium_catalog::POSTGRES_DATABASE_OID).expect("readable");
        let tree = catalog.tables().find_map(|table| table.out_of_line).expect("the table can have long values");
        let transaction = server.store.begin(Default::default(), Default::default()).expect("begins");
        let query = transaction.begin_query().expect("begins");
        let mut cursor = query.scan(tree, KeyRange::ALL, Direction::Forward).expect("opens");
        let found = std::iter::from_fn(|| cursor.advance().expect("reads").then_some(())).count();
        assert_eq!(found, stored, "after {statement}");
    }
}

#[test]
fn plans_know_how_large_tables_have_become() {
    let mut session = connect(&server());
    let keys: Vec<_> = (1..=100).map(|n| (n * 7).to_string()).collect();
    let text = format!("EXPLAIN (COSTS off) SELECT * FROM item WHERE n IN ({})", keys.join(", "));
    let uses_index = |session: &mut Session| query(session, &text).contains("Index Scan using item_pkey");
    query(&mut session, "CREATE TABLE item (n int PRIMARY KEY, name text)");
    assert!(!uses_index(&mut session), "a hundred of a few rows");
    // What was counted then does not hold any more.
    query(&mut session, "ANALYZE item");
    query(&mut session, "INSERT INTO item SELECT n, 'x' FROM generate_series(1, 30000) AS n");
    assert!(uses_index(&mut session), "a hundred of many rows");
    query(&mut session, "ANALYZE item");
    assert!(uses_index(&mut session));
    query(&mut session, "TRUNCATE item");
    assert!(!uses_index(&mut session), "a hundred of none");
}

#[test]
fn parameters_are_planned_for_their_values_while_that_pays() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE item (n int PRIMARY KEY, at int, s text)");
    query(&mut session, "INSERT INTO item SELECT n, n, 'code' || n FROM generate_series(1, 30000) AS n");
    query(&mut session, "CREATE INDEX item_at ON item (at); CREATE INDEX item_s ON item (s); ANALYZE item");
    query(&mut session, "PREPARE since (int) AS SELECT count(*) FROM item WHERE at >= $1");
    query(&mut session, "PREPARE first (int) AS SELECT max(n) - min(n) FROM item WHERE at >= $1");
    query(&mut session, "PREPARE begins (text) AS SELECT count(*) FROM item WHERE s LIKE $1");
    query(&mut session, "PREPARE one (int) AS SELECT s FROM item WHERE n = $1");
    for (execute, index) in
        [("since (29991)", "item_at"), ("first (29991)", "item_at"), ("begins ('code2999%')", "item_s")]
    {
        for _ in 0..8 {
            let plan = query(&mut session, &format!("EXPLAIN (COSTS off) EXECUTE {execute}"));
            assert!(plan.contains(index), "{execute}: {plan}");
        }
    }
    assert_eq!(query(&mut session, "EXECUTE since (29991)"), "10 SELECT 1");
    assert_eq!(query(&mut session, "EXECUTE since (NULL)"), "0 SELECT 1");
    assert_eq!(query(&mut session, "EXECUTE one (7)"), "code7 SELECT 1");
    let runs = "SELECT name, generic_plans, custom_plans FROM pg_prepared_statements ORDER BY name";
    assert_eq!(query(&mut session, runs), "begins|0|8 first|0|8 one|1|0 since|0|10 SELECT 4");
    query(&mut session, "SET plan_cache_mode = force_generic_plan");
    let plan = query(&mut session, "EXPLAIN (COSTS off) EXECUTE since (29991)");
    assert!(plan.contains("$1"), "{plan}");
}

#[test]
fn functions_list_the_statements_of_the_protocol_but_cannot_remove_them() {
    let mut session = connect(&server());
    session.prepare("", "SELECT 1", &[]).unwrap();
    session.prepare("driver", "SELECT 2", &[]).unwrap();
    query(
        &mut session,
        "PREPARE own AS SELECT 3; CREATE FUNCTION f() RETURNS SETOF text LANGUAGE plpgsql AS
         $$ BEGIN DEALLOCATE ALL; RETURN QUERY SELECT name FROM pg_prepared_statements; END $$",
    );
    assert_eq!(query(&mut session, "SELECT f()"), "driver SELECT 1");
}

/// TPC-C's customers: their table has few warehouses and districts, all of them among the common values.
#[test]
fn a_parameter_may_be_any_of_the_common_values() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE people (area int, branch int, n int, name text, PRIMARY KEY (area, branch, n))");
    query(&mut session, "CREATE INDEX people_name ON people (area, branch, name)");
    query(
        &mut session,
        "INSERT INTO people SELECT n % 2, n % 10, n, 'n' || n / 100 FROM generate_series(1, 20000) AS n",
    );
    query(&mut session, "ANALYZE people");
    query(
        &mut session,
        "PREPARE named (int, int, text) AS SELECT n FROM people WHERE area = $1 AND branch = $2 AND name = $3",
    );
    query(&mut session, "SET plan_cache_mode = force_generic_plan");
    let plan = query(&mut session, "EXPLAIN (COSTS off) EXECUTE named (1, 1, 'n7')");
    assert!(plan.contains("Index Only Scan using people_name"), "{plan}");
}

/// Another database's types are not the session's: what an index computes there needs them.
#[test]
fn a_check_knows_the_types_of_each_database() {
    let server = server();
    let mut here = connect(&server);
    assert_eq!(query(&mut here, "CREATE DATABASE other"), "CREATE DATABASE");
    let request =
        ConnectionRequest { user: "postgres".into(), database: "other".into(), ..ConnectionRequest::default() };
    let mut there = server.connect(request).expect("it is there");
    query(&mut there, "CREATE TYPE mood AS ENUM ('sad', 'ok')");
    query(&mut there, "CREATE TABLE people (feels mood)");
    query(&mut there, "CREATE INDEX people_sad ON people (feels) WHERE feels = 'sad'::mood");
    assert_eq!(query(&mut there, "INSERT INTO people VALUES ('sad'), ('ok')"), "INSERT 0 2");
    assert_eq!(query(&mut here, "SELECT * FROM alluvium_check()"), "SELECT 0");
    assert_eq!(query(&mut there, "SELECT * FROM people ORDER BY feels DESC"), "ok sad SELECT 2");
}

#[test]
fn statements_are_counted_by_their_shape() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (a int)");
    query(&mut session, "INSERT INTO t SELECT * FROM generate_series(1, 10)");
    for number in 1..=4 {
        query(&mut session, &format!("SELECT a FROM t WHERE a <= {number}"));
    }
    let found = "SELECT query, calls, rows FROM pg_stat_statements WHERE query LIKE 'SELECT a%'";
    assert_eq!(query(&mut session, found), "SELECT a FROM t WHERE a <= $1|4|10 SELECT 1");
    query(&mut session, "CREATE ROLE other LOGIN");
    let mut other = connect_as(&server, "other");
    assert_eq!(query(&mut other, found), "SELECT 0", "what others ask is not shown");
    assert_eq!(query(&mut other, "SELECT pg_stat_statements_reset()"), "42501");
    query(&mut session, "SELECT pg_stat_statements_reset()");
    assert_eq!(query(&mut session, found), "SELECT 0");
}

/// A statement estimated to be small starts on a shared thread, and announces long work if it reads many rows.
#[test]
fn a_quick_statement_that_reads_much_announces_it() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY, b int)");
    // A thousand values with one row each, and one with three thousand.
    query(
        &mut session,
        "INSERT INTO t SELECT n, CASE WHEN n <= 1000 THEN n ELSE 0 END FROM generate_series(1, 4000) n",
    );
    query(&mut session, "CREATE INDEX ON t (b)");
    query(&mut session, "ANALYZE t");
    query(&mut session, "SET plan_cache_mode = force_generic_plan");
    session.prepare("find", "SELECT a FROM t WHERE b = $1", &[]).expect("it is sound");
    session.prepare("count", "UPDATE t SET a = a + 10000 WHERE b = $1", &[]).expect("it is sound");
    let mut run = |statement: &str, value: &[u8]| {
        session.bind("", statement, &[], &[Some(value)], &[]).expect("a number");
        let mut lines = Lines::default();
        let Fetched::Complete(tag) = session.fetch("", &mut u64::MAX.clone(), &mut lines).expect("it runs") else {
            panic!("{statement} did not complete")
        };
        let has_run_long = session.context().interrupt.has_run_long();
        session.end_statement_group().expect("it commits");
        (has_run_long, lines.0.len(), tag)
    };
    run("find", b"7");
    assert_eq!(run("find", b"7"), (false, 1, "SELECT 1".to_owned()));
    assert_eq!(run("find", b"0"), (true, 3000, "SELECT 3000".to_owned()));
    run("count", b"8");
    assert_eq!(run("count", b"0"), (true, 0, "UPDATE 3000".to_owned()));
    assert_eq!(query(&mut session, "SELECT count(*), min(a), max(a) FROM t WHERE b = 0"), "3000|11001|14000 SELECT 1");
}

/// A range between parameters begins as point work for as long as it is short, and leaves the commit quick.
#[test]
fn short_ranges_are_point_work() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY, b int)");
    query(&mut session, "INSERT INTO t SELECT n, n / 2 FROM generate_series(1, 1000) n; ANALYZE t");
    query(&mut session, "SET plan_cache_mode = force_generic_plan");
    session.prepare("range", "SELECT DISTINCT b FROM t WHERE a BETWEEN 2 AND $1 ORDER BY b", &[]).expect("it is sound");
    let mut run = |end: &[u8]| run_range(&mut session, end);
    run(b"101");
    assert_eq!(run(b"101"), (true, true, 50));
    assert_eq!(run(b"901"), (true, false, 450));
    assert_eq!(run(b"101"), (false, false, 50));
    assert!((0..40).any(|_| run(b"101") == (true, true, 50)));
}

/// The entries of a spatial index count, also those that give no row.
#[test]
fn small_windows_are_point_work() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (p point); CREATE INDEX ON t USING gist (p)");
    query(
        &mut session,
        "INSERT INTO t SELECT point(2 + n / 50, 2 + n % 50) FROM generate_series(0, 2499) n; ANALYZE t",
    );
    query(&mut session, "SET plan_cache_mode = force_generic_plan; SET enable_seqscan = off");
    session.prepare("range", "SELECT p FROM t WHERE p <@ $1::box", &[]).expect("it is sound");
    let mut run = |window: &[u8]| run_range(&mut session, window);
    for (large, rows) in [(&b"(2,2),(31,31)"[..], 900), (b"(2,8.5),(60,8.5)", 0)] {
        assert!((0..40).any(|_| run(b"(4,4),(6,6)") == (true, true, 9)));
        assert_eq!(run(large), (true, false, rows));
    }
    query(&mut session, "INSERT INTO t SELECT point('infinity', n) FROM generate_series(1, 300) n");
    assert!((0..40).all(|_| matches!(run_range(&mut session, b"(4,4),(6,6)"), (_, false, 9))));
}

/// Runs the statement `range`. Returns whether it began as point work, whether it ended so, and its rows.
fn run_range(session: &mut Session, value: &[u8]) -> (bool, bool, usize) {
    session.bind("", "range", &[], &[Some(value)], &[]).expect("a valid value");
    let mut lines = Lines::default();
    let mut limit = u64::MAX;
    let began = session.scheduling_class("") == SchedulingClass::Point;
    session.fetch("", &mut limit, &mut lines).expect("it runs");
    let has_run_long = session.context().interrupt.has_run_long();
    assert_eq!(session.commit_is_quick(), !has_run_long);
    let ended = began && !has_run_long;
    session.end_statement_group().expect("it commits");
    (began, ended, lines.0.len())
}

/// Takes no rows, and wants to know what reads much.
struct Elsewhere;

impl RowSink for Elsewhere {
    fn pauses_before_bulk(&self) -> bool {
        true
    }

    fn row(&mut self, _: &[Datum], _: &[OutputColumn], _: &[Format], _: &EvalContext) -> Result<bool> {
        Ok(true)
    }
}

/// Where a thread of low priority is to run it. What locks rows holds up others, and stays.
#[test]
fn what_reads_much_pauses_before_its_first_row() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 1000)");
    for (text, expected) in [
        ("SELECT count(*) FROM t a, t b, t c", SchedulingClass::Bulk),
        ("SELECT count(*) FROM t", SchedulingClass::Normal),
        ("SELECT a.a FROM t a, t b, t c WHERE a.a + b.a + c.a < 0 LIMIT 0 FOR UPDATE OF a", SchedulingClass::Normal),
    ] {
        session.prepare("", text, &[]).expect("it is sound");
        session.bind("", "", &[], &[], &[]).expect("no parameters");
        assert_ne!(session.scheduling_class(""), SchedulingClass::Bulk, "nothing is known yet");
        let fetched = session.fetch("", &mut u64::MAX.clone(), &mut Elsewhere).expect("it begins");
        let is_bulk = matches!(fetched, Fetched::Paused) && session.scheduling_class("") == SchedulingClass::Bulk;
        assert_eq!(is_bulk, expected == SchedulingClass::Bulk, "{text}");
        session.end_statement_group().expect("it ends");
    }
    query(&mut session, "BEGIN; UPDATE t SET a = a WHERE a = 1");
    session.prepare("", "SELECT count(*) FROM t a, t b, t c", &[]).expect("it is sound");
    session.bind("", "", &[], &[], &[]).expect("no parameters");
    session.fetch("", &mut u64::MAX.clone(), &mut Elsewhere).expect("it begins");
    assert_eq!(session.scheduling_class(""), SchedulingClass::Normal, "others may wait for the transaction's locks");
}

/// Index expressions must not depend on the TimeZone setting.
#[test]
fn indexes_may_be_on_parts_of_dates_but_not_in_a_zone() {
    let server = server();
    let mut session = connect(&server);
    query(&mut session, "CREATE TABLE t (a date, b timestamp, c timestamptz)");
    for (index, expected) in [
        ("extract(year FROM a)", "CREATE INDEX"),
        ("date_part('month', b)", "CREATE INDEX"),
        ("(a < b)", "CREATE INDEX"),
        ("extract(year FROM c)", "42P17"),
        ("(a < c)", "42P17"),
    ] {
        assert_eq!(query(&mut session, &format!("CREATE INDEX ON t ({index})")), expected, "{index}");
    }
}

/// Refuses long values.
struct Short;

impl OutOfLineSink for Short {
    fn write(&mut self, _: alluvium_storage::TreeId, _: Vec<bytes::Bytes>) -> Result<u64> {
        Err(alluvium_base::error::SqlError::internal("a long value"))
    }
}

/// Runs the unnamed statement as the messages Bind and Execute do.
fn execute_unnamed(session: &mut Session) -> Result<()> {
    session.bind("", "", &[], &[], &[])?;
    let effect = session.pipeline_effect("");
    session.fetch("", &mut u64::MAX.clone(), &mut Lines::default())?;
    session.note_executed(effect);
    if effect == crate::PipelineEffect::Commits {
        session.end_statement_group()?;
    }
    Ok(())
}

#[test]
fn a_pipeline_is_a_transaction_block_after_its_first_statement() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int)");
    for (pipeline, expected) in [
        ("SET TRANSACTION READ ONLY | DELETE FROM t", Err(SqlState::new("25006"))),
        ("SELECT 1 | LOCK t", Ok(())),
        ("LOCK t", Err(SqlState::NO_ACTIVE_SQL_TRANSACTION)),
        ("SELECT 1 | COMMIT | LOCK t", Err(SqlState::NO_ACTIVE_SQL_TRANSACTION)),
        ("SELECT 1 | VACUUM t", Err(SqlState::ACTIVE_SQL_TRANSACTION)),
        ("VACUUM t | SELECT 1", Ok(())),
        ("SELECT 1 | CLOSE ALL | DO 'BEGIN ROLLBACK; END'", Err(SqlState::INVALID_TRANSACTION_TERMINATION)),
        ("SELECT 1 | DO 'BEGIN COMMIT; END'", Err(SqlState::INVALID_TRANSACTION_TERMINATION)),
    ] {
        let ran = pipeline
            .split(" | ")
            .try_for_each(|text| session.prepare("", text, &[]).and_then(|()| execute_unnamed(&mut session)));
        assert_eq!(
            ran.inspect_err(|_| session.statement_failed()).map_err(|error| error.state()),
            expected,
            "{pipeline}"
        );
        session.end_statement_group().unwrap();
    }
}

#[test]
fn an_error_in_a_pipeline_does_not_undo_a_concurrent_index_build() {
    let mut session = connect(&server());
    query(&mut session, "CREATE TABLE t (a int)");
    session.prepare("", "CREATE INDEX CONCURRENTLY ON t (a)", &[]).unwrap();
    execute_unnamed(&mut session).unwrap();
    session.statement_failed();
    session.end_statement_group().unwrap();
    assert_eq!(query(&mut session, "SELECT count(*) FROM pg_index WHERE indrelid = 't'::regclass"), "1 SELECT 1");
}

#[test]
fn the_unnamed_statement_outlives_the_named_ones() {
    let mut session = connect(&server());
    for text in ["DISCARD ALL", "DEALLOCATE ALL"] {
        session.prepare("", text, &[]).unwrap();
        for _ in 0..2 {
            execute_unnamed(&mut session).and_then(|()| session.end_statement_group()).expect(text);
        }
    }
}
