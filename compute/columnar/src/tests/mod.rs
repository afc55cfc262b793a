//! The engine under sessions, on a store in memory. The row engine is the oracle.

mod large_copies;
mod operators;
mod routines;
mod types;
#[cfg(test)]
mod writes;

use std::path::Path;

use alluvium_base::error::Result;
use alluvium_base::store::Store;
use alluvium_compute::testing::empty_store;
use alluvium_node::testing::open_server;
use alluvium_session::testing::Lines;
use alluvium_session::{ConnectionRequest, Fetched, Server, Session};

use super::*;

/// Bytes that no test uses up.
pub(crate) const MUCH: usize = 1 << 30;
/// `t` has three segments.
pub(crate) const TABLES: &str = "CREATE TABLE t (id int PRIMARY KEY, kind text, amount numeric(12, 2), day date);
    INSERT INTO t SELECT g, 'kind ' || g % 7, g % 1000 / 100.0, '2020-01-01'::date + g % 900 FROM generate_series(1, 12000) g;
    CREATE TABLE of_kind (kind text PRIMARY KEY, name varchar(20));
    INSERT INTO of_kind SELECT 'kind ' || g, 'name ' || g % 3 FROM generate_series(0, 5) g;
    ANALYZE t; ANALYZE of_kind";
/// `e` has three segments, with the types that applications use.
pub(crate) const EVENTS: &str = "CREATE TYPE mood AS ENUM ('sad', 'calm', 'glad');
    CREATE TABLE e (id int PRIMARY KEY, u uuid, m mood, n numeric, at timestamptz, j jsonb, c char(3), b bpchar, note text);
    INSERT INTO e SELECT g, md5((g % 50)::text)::uuid, (enum_range(NULL::mood))[g % 4], g % 100 * 0.25,
        timestamptz '2024-01-01' + g * interval '1 hour', jsonb_build_object('os', 'os' || g % 3, 'id', g), g % 11, g % 7 || '  '
        FROM generate_series(1, 9000) g;
    ANALYZE e";

/// The rows of all statements, sorted.
pub(crate) fn try_run(session: &mut Session, statements: &str) -> Result<Vec<String>> {
    let mut lines = Lines::default();
    let mut all = || -> Result<()> {
        for statement in session.parse_script(statements)? {
            session.run_statement(statement)?;
            assert!(matches!(session.fetch_simple(&mut lines)?, Fetched::Complete(_)));
            session.end_statement_group()?;
        }
        Ok(())
    };
    all().inspect_err(|_| session.statement_failed())?;
    lines.0.sort();
    Ok(lines.0)
}

pub(crate) fn run(session: &mut Session, statements: &str) -> Vec<String> {
    try_run(session, statements).unwrap_or_else(|error| panic!("{error}: {statements}"))
}

/// A server with so much memory for columns, and for hash tables.
pub(crate) fn server_with(
    store: &Arc<dyn Store>,
    directory: &Path,
    memory_bytes: usize,
    hash_bytes: usize,
) -> Arc<Server> {
    let directory = tempfile::tempdir_in(directory).expect("a directory").keep();
    let server = open_server(store.clone(), directory.clone(), Arc::new(|| 0))
        .expect("it opens")
        .with_operator_memory(hash_bytes);
    let limits = Limits {
        memory_bytes,
        disk_bytes: MUCH,
        directory,
        headroom: None,
        operator_memory: server.operator_memory.clone(),
    };
    Arc::new(server.with_engine(Arc::new(Columnar::new(limits, None).expect("an engine"))))
}

pub(crate) fn connect(server: &Arc<Server>) -> Session {
    let user = "postgres".to_owned();
    let database = "postgres".to_owned();
    server.connect(ConnectionRequest { user, database, ..ConnectionRequest::default() }).expect("a session")
}

/// Checks that both engines give the same rows or the same SQLSTATE. Answers EXPLAIN ANALYZE with columns, unless the query fails.
fn check(session: &mut Session, query: &str) -> String {
    let [by_rows, by_columns] = ["off", "force"].map(|setting| {
        try_run(session, &format!("SET alluvium.columnar = {setting}; {query}")).map_err(|error| error.state())
    });
    assert_eq!(by_rows, by_columns, "{query}");
    try_run(session, &format!("EXPLAIN ANALYZE {query}")).unwrap_or_default().join("\n")
}

#[test]
fn columns_and_groups_beyond_memory_go_to_disk() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), 20_000, 8 << 20);
    let session = &mut connect(&server);
    run(session, TABLES);
    let groups = "SELECT count(*), sum(s), max(n) FROM (SELECT sum(a.amount) AS s, count(*) AS n FROM t a JOIN t b ON a.day = b.day
        GROUP BY a.id * 100000 + b.id, a.kind) AS pairs";
    let explained = check(session, groups);
    assert!(explained.contains("bytes spilled"), "{explained}");
    let table = &server.columnar_tables()[0];
    assert!(table.memory_bytes <= 20_000 && table.bytes > 4 * 20_000, "{table:?}");

    let refused = try_run(session, &format!("SET temp_file_limit = '100kB'; {groups}")).unwrap_err();
    assert_eq!(refused.code(), "53400", "{refused}");
}

#[test]
fn explain_says_what_stays_with_the_row_engine_and_other_queries_go_on() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE TABLE odd (id int, tag uuid, day date, note text); INSERT INTO odd VALUES (1, NULL, 'infinity', 'a')",
    );
    for (query, expected) in [
        ("SELECT count(tag) FROM odd", "odd: 1 segments"),
        ("SELECT count(*) FROM odd WHERE id::regclass::text = note", "left to the row engine: "),
        ("SELECT count(*) FROM odd WHERE random() < 2", "volatile function"),
        ("SELECT max(day) FROM odd", "odd: 1 segments"),
        ("SELECT max(note) FROM odd", "odd: 1 segments"),
    ] {
        let explained = check(session, query);
        assert!(explained.contains(expected), "{explained}");
    }
    run(session, "ALTER TABLE odd DROP note; INSERT INTO odd VALUES (2)");
    assert!(check(session, "SELECT sum(id) FROM odd").contains("odd: 1 segments"));
}

#[test]
fn a_temporary_table_is_joined_by_columns_and_keeps_no_copy() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH);
    let session = &mut connect(&server);
    run(session, &TABLES.replace("12000", "300"));
    for change in [
        "CREATE TEMP TABLE own AS TABLE of_kind",
        "DELETE FROM own WHERE kind = 'kind 1'",
        "BEGIN; UPDATE own SET name = 'other' WHERE kind = 'kind 2'",
    ] {
        run(session, change);
        let explained = check(session, "SELECT name, sum(amount) FROM t JOIN own USING (kind) GROUP BY name");
        assert!(explained.contains("own: 1 segments") && explained.contains("t: 1 segments"), "{explained}");
    }
    assert!(server.columnar_tables().iter().all(|table| table.name != "own"));
}

#[test]
fn casts_fields_and_patterns_mean_the_same_at_their_edges() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE DOMAIN positive AS bigint CHECK (VALUE > 0); CREATE DOMAIN short AS text CHECK (length(VALUE) < 2)",
    );
    let casts =
        &["x::numeric(10, 2)", "x::numeric(10, -1)", "x::numeric(3, 1)", "x::numeric", "x::positive::int8", "x::int2"]
            [..];
    let fields = &[
        "extract(year FROM x)",
        "extract(day FROM x)",
        "extract(year FROM x)::numeric(8, 2)",
        "x::timestamp(0)",
        "x::timestamp",
    ][..];
    let days = &["0001-01-01", "0001-01-01 BC", "4713-01-01 BC", "250000-01-01", "290000-01-01"][..];
    for (of, values, expressions) in [
        ("int", &["-15", "2147483647"][..], casts),
        ("numeric(9, 3)", &["-15.555", "123456"], casts),
        ("date", days, fields),
        ("timestamp", days, fields),
        (
            "text",
            &["a\\", "a%", "a\nb"],
            &[r"x LIKE '%\'", r"x LIKE '\a\%'", "x LIKE 'a_b'", "x::varchar(1)", "x::short::text"],
        ),
    ] {
        for value in values {
            run(
                session,
                &format!("DROP TABLE IF EXISTS e; CREATE TABLE e (x {of}); INSERT INTO e VALUES ('{value}'), (NULL)"),
            );
            for expression in expressions {
                check(session, &format!("SELECT {expression}, count(*) FROM e GROUP BY 1"));
            }
        }
    }
}

#[test]
fn rounded_quotients_are_those_of_the_row_engine() {
    let directory = tempfile::tempdir().unwrap();
    let session = &mut connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    run(
        session,
        "CREATE TABLE q (a numeric(18, 2), b numeric(18, 3));
         INSERT INTO q SELECT sign * a, b FROM (VALUES (-1), (1)) s (sign),
             unnest(ARRAY[0, 0.01, 0.05, 1, 2.5, 99.99, 9999.5, 49999999999.99, 9999999999.99, 4999999999999999.99, NULL]) a,
             unnest(ARRAY[0.001, 0.4, 2, 3, 7, -8, 10000, 9999999999.999, 99999999999.98, 100000000000000, NULL]) b",
    );
    for call in [
        "floor(a / b)",
        "ceil(a / b)",
        "round(a / b)",
        "round(a / b, 2)",
        "trunc(a / b, 3)",
        "round(a / 4, 1)",
        "round(a / b, -1)",
    ] {
        let explained = check(session, &format!("SELECT a, b, {call} FROM q GROUP BY 1, 2, 3"));
        assert!(explained.contains("q: 1 segments") && !explained.contains("row by row"), "{explained}");
    }
    check(session, "SELECT sum(round(b / a, 2)) FROM q");
}

#[test]
fn the_cpu_time_of_the_workers_counts_for_the_session_that_has_a_meter() {
    /// A clock that advances whenever a thread reads it.
    fn readings() -> i64 {
        thread_local!(static READINGS: std::cell::Cell<i64> = const { std::cell::Cell::new(0) });
        READINGS.replace(READINGS.get() + 1)
    }
    let directory = tempfile::tempdir().expect("a directory");
    let mut session = connect(&server_with(&empty_store(), directory.path(), MUCH, MUCH));
    let meter = Arc::new(alluvium_base::usage::CpuMeter::new(readings));
    session.context().interrupt.worker_cpu.set(meter.clone()).expect("the first meter");
    let query = "SELECT kind, sum(amount) FROM t GROUP BY 1";
    run(&mut session, &format!("{TABLES}; SET alluvium.columnar = off; {query}"));
    assert_eq!(meter.total_us(), 0);
    run(&mut session, &format!("SET alluvium.columnar = force; {query}"));
    let deadline = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while !meter.is_idle() {
        assert!(std::time::Instant::now() < deadline, "a worker does not end");
        std::thread::yield_now();
    }
    assert!(meter.total_us() > 0);
}
