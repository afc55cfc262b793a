//! Estimated rows, compared with those that queries return.

use super::{connect, query, server};
use crate::Session;

/// 4,000 rows, one for each hour until the time of the tests' clock. The most common `k` has half of them.
fn analyzed() -> Session {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t AS SELECT n, now() - n * interval '1 hour' AS at, n % 50 = 0 AS flag,
            CASE WHEN n % 2 = 0 THEN 0 ELSE n END AS k, CASE WHEN n % 10 = 0 THEN n END AS sparse,
            md5(n::text) || CASE WHEN n % 2 = 0 THEN ' even' ELSE '' END AS s, ARRAY[n % 4, n + 10] AS tags,
            jsonb_build_object('kind', n % 5, 'n', n) AS doc, int4range(n, n + 10) AS span,
            to_tsvector('simple', 'a' || n % 2 || ' b' || n % 3 || ' c' || n) AS words
        FROM generate_series(1, 4000) n; CREATE INDEX ON t ((n % 3)); ANALYZE t";
    assert_eq!(query(&mut session, setup), "ANALYZE");
    session
}

fn check(session: &mut Session, from: &str, rows: f64) {
    let plan = query(session, &format!("EXPLAIN SELECT 1 FROM {from}"));
    let estimate: f64 =
        plan.split("rows=").nth(1).and_then(|rest| rest.split([' ', ')']).next()).expect(&plan).parse().unwrap();
    assert!((rows / 2.0..=rows * 2.0).contains(&estimate), "{from} has {rows} rows: {plan}");
}

#[test]
fn conditions_are_estimated_within_a_factor_of_two() {
    let mut session = analyzed();
    for condition in [
        "s LIKE '%even'",
        "s ILIKE '%EVEN'",
        "s !~ '^[0-9a-d]'",
        "s LIKE '%c4ca4238a0%'",
        "words @@ to_tsquery('simple', 'a0 & b1')",
        "to_tsquery('simple', 'c7 | c8') @@ words",
        "words @@ to_tsquery('simple', 'b:*')",
        "tags @> ARRAY[1]",
        "tags && '{77, 78}'",
        "doc @> jsonb_build_object('kind', 2)",
        "span && int4range(1, 1000)",
        "n % 3 = 1",
        "flag",
        "k = ANY ('{0, 1}')",
        "sparse > 2000",
        "at > now() - interval '5 days'",
    ] {
        let count = query(&mut session, &format!("SELECT count(*) FROM t WHERE {condition}"));
        check(&mut session, &format!("t WHERE {condition}"), count.strip_suffix(" SELECT 1").unwrap().parse().unwrap());
    }
}

#[test]
fn joins_use_common_values_and_nulls() {
    let mut session = analyzed();
    check(&mut session, "t a JOIN t b ON a.k = b.k", 4_002_000.0);
    check(&mut session, "t a JOIN t b ON a.sparse = b.n", 400.0);
}

#[test]
fn rows_are_expected_shortly_beyond_the_histogram() {
    let mut session = analyzed();
    check(&mut session, "t WHERE n BETWEEN 4101 AND 4120", 20.0);
    check(&mut session, "t WHERE n > 4100", 40.0);
    check(&mut session, "t WHERE n > 9000", 1.0);
}

#[test]
fn sampled_values_reach_no_error_and_no_routine() {
    let mut session = analyzed();
    let setup = "CREATE FUNCTION leak(text, int) RETURNS bool LANGUAGE plpgsql IMMUTABLE
        AS $$ BEGIN RAISE NOTICE '%', $1; RETURN true; END $$;
        CREATE OPERATOR ~~ (LEFTARG = text, RIGHTARG = int, FUNCTION = leak, RESTRICT = eqsel)";
    assert_eq!(query(&mut session, setup), "CREATE OPERATOR");
    session.take_notices();
    check(&mut session, "t WHERE s ~~ 1", 1000.0);
    check(&mut session, "t WHERE s ~ '('", 200.0);
    assert!(session.take_notices().is_empty());
}

#[test]
fn estimates_send_no_notice_and_check_no_domain() {
    let mut session = analyzed();
    let setup = "CREATE SEQUENCE calls; CREATE FUNCTION counted() RETURNS bool LANGUAGE sql AS $$ SELECT nextval('calls') > 0 $$;
        CREATE DOMAIN checked AS int CHECK (counted()); SET default_text_search_config = 'pg_catalog.english'";
    assert_eq!(query(&mut session, setup), "SET");
    session.take_notices();
    for condition in ["words @@ to_tsquery('the')", "flag = pg_input_is_valid('1', 'checked')"] {
        let plan = query(&mut session, &format!("EXPLAIN SELECT 1 FROM t WHERE {condition}"));
        assert!(plan.contains("rows=") && session.take_notices().is_empty(), "{condition}: {plan}");
    }
    assert_eq!(query(&mut session, "SELECT nextval('calls')"), "1 SELECT 1");
}

#[test]
fn pg_stats_shows_elements_and_to_the_owner_index_expressions() {
    let mut session = analyzed();
    let of_index = "SELECT attname, n_distinct FROM pg_stats WHERE tablename = 't_expr_idx'";
    for (text, expected) in [
        (
            "SELECT most_common_elems, most_common_elem_freqs FROM pg_stats WHERE attname = 'tags'",
            "{0,1,2,3}|{0.25,0.25,0.25,0.25,0.25,0.25,0} SELECT 1",
        ),
        ("SELECT most_common_elems FROM pg_stats WHERE attname = 'words'", "{a0,a1,b0,b1,b2} SELECT 1"),
        (of_index, "expr|3 SELECT 1"),
        ("CREATE ROLE reader; GRANT SELECT ON t TO reader; SET ROLE reader", "SET"),
        (of_index, "SELECT 0"),
    ] {
        assert_eq!(query(&mut session, text), expected, "{text}");
    }
}

#[test]
fn a_search_of_a_system_view_counts_namesakes() {
    let mut session = connect(&server());
    for number in 0..60 {
        let create = format!("CREATE SCHEMA s{number}; CREATE TABLE s{number}.t (id int PRIMARY KEY)");
        assert_eq!(query(&mut session, &create), "CREATE TABLE");
    }
    query(&mut session, "CREATE TABLE single ()");
    check(&mut session, "pg_class WHERE relname = 't'", 60.0);
    check(&mut session, "pg_class WHERE relname = 'single'", 1.0);
    let join = "EXPLAIN SELECT 1 FROM information_schema.table_constraints
        JOIN information_schema.key_column_usage USING (constraint_schema, constraint_name)";
    let plan = query(&mut session, join);
    assert!(plan.contains("Hash Join"), "{plan}");
    for number in 5..60 {
        assert_eq!(query(&mut session, &format!("DROP TABLE s{number}.t")), "DROP TABLE");
    }
    check(&mut session, "pg_class WHERE relname = 't'", 5.0);
}

#[test]
fn patterns_and_containment_use_no_values_of_hidden_rows() {
    let mut session = analyzed();
    let setup = "CREATE VIEW v WITH (security_barrier) AS SELECT * FROM t WHERE n > 2000; CREATE POLICY p ON t USING (n > 2000);
        ALTER TABLE t ENABLE ROW LEVEL SECURITY; CREATE ROLE reader; GRANT SELECT ON t, v TO reader; SET ROLE reader";
    assert_eq!(query(&mut session, setup), "SET");
    for from in ["t", "v"] {
        check(&mut session, &format!("{from} WHERE s LIKE '%even'"), 100.0);
        check(&mut session, &format!("{from} WHERE tags @> ARRAY[1]"), 10.0);
        check(&mut session, &format!("{from} WHERE k = 0"), 1000.0);
    }
}
