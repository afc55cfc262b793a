//! `alluvium_key_ranges`: the ranges are even, hold each row once, and are searched in the key.

use std::path::Path;

use alluvium_compute::testing::empty_store;
use alluvium_session::Session;
use alluvium_session::testing::{connect, rows_and_tag};

use crate::servers::server;

fn session(temporary: &Path) -> Session {
    connect(&server(empty_store(), temporary))
}

fn rows(session: &mut Session, text: &str) -> Vec<String> {
    rows_and_tag(session, text).unwrap_or_else(|error| panic!("{error}: {text}")).0
}

fn count(session: &mut Session, condition: &str) -> usize {
    rows(session, &format!("SELECT count(*) FROM public.t WHERE {condition}"))[0].parse().expect("a count is a number")
}

fn divide(session: &mut Session, parts: usize) -> Vec<String> {
    let predicates = rows(session, &format!("SELECT predicate FROM alluvium_key_ranges('t', {parts})"));
    assert_eq!(predicates.len(), parts, "{predicates:?}");
    predicates
}

/// Checks that each row of `t` meets exactly one predicate, and that no range has more than twice the mean of rows.
fn check(session: &mut Session, predicates: &[String]) {
    let matches: Vec<String> = predicates.iter().map(|predicate| format!("({predicate})::int")).collect();
    assert_eq!(count(session, &format!("({}) IS DISTINCT FROM 1", matches.join(" + "))), 0, "{predicates:?}");
    let counts: Vec<usize> = predicates.iter().map(|predicate| count(session, predicate)).collect();
    let total: usize = counts.iter().sum();
    assert!(counts.iter().all(|rows| rows * counts.len() <= 2 * total), "{counts:?} in {predicates:?}");
}

#[test]
fn keys_of_every_type_are_divided_for_readers_with_other_settings() {
    let cases = [
        ("uuid", "md5(g::text)::uuid"),
        ("bigint", "g::bigint * g * g - 1000"),
        ("numeric", "g / 7.0"),
        ("float4", "g / 7.0"),
        ("float8", "1 / g::float8"),
        ("text", r"E'it''s \\ ' || g"),
        ("text COLLATE \"en-x-icu\"", "CASE g % 2 WHEN 0 THEN upper(md5(g::text)) ELSE md5(g::text) END"),
        ("char(8)", "g"),
        ("bytea", "sha256(g::text::bytea)"),
        ("date", "date '2020-01-01' + g"),
        ("timestamptz", "timestamptz '2020-01-01' + g * interval '1 hour 0.000001 seconds'"),
        ("interval", "g * interval '-1 day 1 minute'"),
        ("int[]", "ARRAY[g % 3, g]"),
        ("positive", "g"),
        ("mood", "(enum_range(NULL::mood))[g % 3 + 1]"),
        ("pair", "ROW(g % 5, g::text)::pair"),
        ("citext", "CASE g % 2 WHEN 0 THEN upper(md5(g::text)) ELSE md5(g::text) END"),
    ];
    let temporary = tempfile::tempdir().unwrap();
    let session = &mut session(temporary.path());
    rows(session, "CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad'); CREATE TYPE pair AS (n int, name text)");
    rows(session, "CREATE DOMAIN positive AS int CHECK (VALUE > 0); CREATE EXTENSION citext");
    for (data_type, value) in cases {
        // The few values of an enum make no key by themselves.
        for key in ["\"Key\", n, m", "\"Key\""].iter().take(if data_type == "mood" { 1 } else { 2 }) {
            rows(session, &format!("CREATE TABLE t (\"Key\" {data_type}, n int, m int, PRIMARY KEY ({key}))"));
            rows(session, &format!("INSERT INTO t SELECT {value}, g % 2, g FROM generate_series(1, 300) g"));
            rows(session, "SET DateStyle = 'SQL, DMY'; SET TimeZone = 'Asia/Kolkata'; SET extra_float_digits = -12");
            let predicates = divide(session, 4);
            rows(session, "RESET ALL");
            assert_eq!(divide(session, 4), predicates);
            rows(session, "SET TimeZone = 'America/Lima'; SET IntervalStyle = sql_standard; SET search_path = ''");
            check(session, &predicates);
            rows(session, "RESET ALL; DROP TABLE t");
        }
    }
}

#[test]
fn large_tables_are_divided_evenly() {
    let temporary = tempfile::tempdir().unwrap();
    let session = &mut session(temporary.path());
    // With three parts, these tables are large enough to be sampled. The second has few rows in most of its leaves.
    for filling in [
        "CREATE TABLE t (id uuid PRIMARY KEY); INSERT INTO t SELECT md5(g::text)::uuid FROM generate_series(1, 120000) g",
        "CREATE TABLE t (id bigint PRIMARY KEY, pad text); INSERT INTO t
         SELECT g::bigint * g, CASE WHEN g < 10000 THEN repeat('x', 900) END FROM generate_series(1, 120000) g",
    ] {
        rows(session, filling);
        let predicates = divide(session, 3);
        check(session, &predicates);
        rows(session, "DROP TABLE t");
    }
}

#[test]
fn every_kind_of_table_is_divided() {
    let temporary = tempfile::tempdir().unwrap();
    let session = &mut session(temporary.path());
    for definition in [
        "CREATE TABLE t (id int PRIMARY KEY DEFERRABLE)",
        "CREATE TABLE t (id int PRIMARY KEY) PARTITION BY RANGE (id);
         CREATE TABLE low PARTITION OF t FOR VALUES FROM (0) TO (10); CREATE TABLE rest PARTITION OF t DEFAULT",
        "CREATE TABLE t (id int PRIMARY KEY); CREATE TABLE child () INHERITS (t); INSERT INTO child SELECT generate_series(1, 5000)",
    ] {
        rows(session, definition);
        // The rows are not committed.
        rows(session, "BEGIN; INSERT INTO t SELECT generate_series(1, 1000)");
        let predicates = divide(session, 7);
        check(session, &predicates);
        rows(session, "ROLLBACK; DROP TABLE t CASCADE");
    }
}

#[test]
fn a_predicate_is_a_range_of_the_key() {
    let temporary = tempfile::tempdir().unwrap();
    let session = &mut session(temporary.path());
    for key in ["id", "tenant, id"] {
        rows(session, &format!("CREATE TABLE t (tenant int, id uuid, PRIMARY KEY ({key}))"));
        rows(session, "INSERT INTO t SELECT g % 2, md5(g::text)::uuid FROM generate_series(1, 2000) g; ANALYZE t");
        for predicate in divide(session, 5) {
            let plan = rows(session, &format!("EXPLAIN ANALYZE SELECT * FROM t WHERE {predicate}")).join("\n");
            assert!(plan.contains("Index Cond") && !plan.contains("Rows Removed"), "{plan}");
        }
        rows(session, "DROP TABLE t");
    }
}
