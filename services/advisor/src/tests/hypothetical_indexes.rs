//! The extension `hypopg`.

use alluvium_session::Session;
use alluvium_session::testing::{connect, connect_as, query};

use super::server;

const SETUP: &str = "CREATE EXTENSION hypopg; CREATE TABLE t (id int PRIMARY KEY, a int, b text, tags int[]);
    INSERT INTO t SELECT n, n, 'value ' || n, ARRAY[n] FROM generate_series(1, 2000) n; ANALYZE t";
const CREATE: &str = "SELECT * FROM hypopg_create_index('CREATE INDEX ON t (a)')";

fn prepared() -> Session {
    let mut session = connect(&server());
    assert_eq!(query(&mut session, SETUP), "ANALYZE");
    session
}

#[track_caller]
fn check(session: &mut Session, cases: &[(&str, &str)]) {
    for (statement, wanted) in cases {
        let answer = query(session, statement);
        assert!(answer.starts_with(wanted), "{statement}: {answer}");
    }
}

#[test]
fn only_explain_of_one_session_sees_an_index() {
    let session = &mut prepared();
    let explain = "EXPLAIN (COSTS OFF) SELECT * FROM t WHERE a = 7";
    let scan = "Index Scan using \"<14000>btree_t_a\" on t";
    check(
        session,
        &[
            ("PREPARE p AS SELECT * FROM t WHERE a = $1; EXECUTE p (7)", "7|7|value 7|{7}"),
            ("BEGIN READ ONLY", "BEGIN"),
            (CREATE, "14000|<14000>btree_t_a SELECT 1"),
            ("ROLLBACK", "ROLLBACK"),
            (explain, scan),
            ("EXPLAIN (COSTS OFF) EXECUTE p (7)", scan),
            ("EXECUTE p (8)", "8|8|value 8|{8}"),
            ("UPDATE t SET a = 0 WHERE a = 9", "UPDATE 1"),
            ("EXPLAIN (ANALYZE, COSTS OFF) SELECT * FROM t WHERE a = 7", "Seq Scan"),
            ("SELECT count(*) FROM pg_class WHERE oid >= 14000 AND oid < 15000", "0 "),
            ("SET hypopg.enabled = off", "SET"),
            (explain, "Seq Scan"),
            ("RESET hypopg.enabled", "RESET"),
        ],
    );
    check(&mut connect(&session.context().server), &[(explain, "Seq Scan"), ("TABLE hypopg_list_indexes", "SELECT 0")]);
    check(
        session,
        &[
            ("TABLE hypopg_list_indexes", "14000|<14000>btree_t_a|public|t|btree SELECT 1"),
            ("SELECT innatts, indisunique, indkey, amid FROM hypopg()", "1|f|2|403 SELECT 1"),
            (
                "SELECT hypopg_get_indexdef(14000), hypopg_get_indexdef(1)",
                "CREATE INDEX ON public.t USING btree (a)|NULL ",
            ),
            ("CREATE INDEX built ON t (a)", "CREATE INDEX"),
            ("SELECT hypopg_relation_size(14000) BETWEEN 16000 AND 64000", "t "),
            ("DROP INDEX built; SELECT hypopg_drop_index(14000), hypopg_drop_index(14000)", "t|f "),
            ("SELECT hypopg_relation_size(14000)", "42704"),
            (explain, "Seq Scan"),
            (CREATE, "14001|"),
            ("DISCARD ALL", "DISCARD ALL"),
            (explain, "Seq Scan"),
            (CREATE, "14000|"),
            ("DROP VIEW hypopg_hidden_indexes", "2BP01"),
            ("DROP EXTENSION hypopg", "DROP EXTENSION"),
            (explain, "Seq Scan"),
            ("TABLE hypopg_list_indexes", "42P01"),
            (CREATE, "42883"),
        ],
    );
}

#[test]
fn indexes_have_the_forms_and_the_errors_of_create_index() {
    let session = &mut prepared();
    let setup = "CREATE TABLE whole (a int, b text) PARTITION BY RANGE (a); CREATE TABLE part (b text, a int);
        ALTER TABLE whole ATTACH PARTITION part DEFAULT; INSERT INTO whole SELECT a, b FROM t; ANALYZE whole;
        CREATE VIEW v AS TABLE t; CREATE EXTENSION vector; CREATE TABLE vectors (v vector(2))";
    assert_eq!(query(session, setup), "CREATE TABLE");
    for (index, statement) in [
        ("t (lower(b)) WHERE a > 0", "SELECT * FROM v WHERE lower(b) = 'x' AND a > 5"),
        ("t USING gin (tags)", "DELETE FROM t WHERE tags @> '{7}'"),
        ("t USING hash (b)", "SELECT * FROM t WHERE b = 'x'"),
        ("t (b DESC) INCLUDE (a)", "SELECT a FROM t ORDER BY b LIMIT 1"),
        ("whole (upper(b))", "SELECT * FROM whole WHERE upper(b) = 'x'"),
    ] {
        query(session, &format!("SELECT hypopg_reset(); SELECT hypopg_create_index('CREATE INDEX ON {index}')"));
        let plan = query(session, &format!("EXPLAIN {statement}"));
        assert!(plan.contains("<140"), "{index}: {plan}");
    }
    for (text, answer) in [
        ("CREATE INDEX ON t (missing)", "42703"),
        ("CREATE INDEX ON t (random())", "42P17"),
        ("CREATE INDEX ON missing (a)", "42P01"),
        ("CREATE INDEX ON v (a)", "42809"),
        ("CREATE INDEX ON vectors USING hnsw (v vector_l2_ops)", "0A000"),
        ("CREATE INDEX ON", "42601"),
        ("DROP TABLE t; CREATE INDEX ON t (a); CREATE INDEX ON t (b)", "2 SELECT 1"),
    ] {
        assert_eq!(query(session, &format!("SELECT count(*) FROM hypopg_create_index('{text}')")), answer, "{text}");
    }
    let listed = "SELECT string_agg(split_part(index_name, '>', 2), ',' ORDER BY indexrelid) FROM hypopg_list_indexes";
    check(
        session,
        &[
            (listed, "btree_whole_upper,btree_t_a,btree_t_b "),
            ("DROP VIEW v; ALTER TABLE t ALTER a TYPE text; DROP TABLE whole", "DROP TABLE"),
            (listed, "btree_t_b "),
            ("EXPLAIN (COSTS OFF) SELECT * FROM t WHERE a = '7'", "Seq Scan"),
            ("SELECT hypopg_reset(), count(*) FROM hypopg_create_index(NULL)", "|0 "),
            ("SELECT count(*) FROM hypopg_create_index(repeat('CREATE INDEX ON t (a);', 1000))", "1000 "),
            (CREATE, "54000"),
        ],
    );
}

#[test]
fn a_hidden_index_is_still_used_by_statements() {
    let session = &mut prepared();
    let explain = "EXPLAIN (COSTS OFF) SELECT * FROM t WHERE a = 7";
    check(
        session,
        &[
            ("CREATE UNIQUE INDEX own ON t (a)", "CREATE INDEX"),
            (
                "SELECT hypopg_hide_index('own'::regclass), hypopg_hide_index('own'::regclass), hypopg_hide_index(1)",
                "t|f|f ",
            ),
            (explain, "Seq Scan"),
            ("EXPLAIN (ANALYZE, COSTS OFF) SELECT * FROM t WHERE a = 7", "Index Scan using own"),
            ("EXPLAIN INSERT INTO t VALUES (1, 1) ON CONFLICT (a) DO NOTHING", "Insert on t"),
            ("SELECT hypopg_hide_index(indexrelid) FROM hypopg_create_index('CREATE INDEX ON t (a)')", "t "),
            (explain, "Seq Scan"),
            (
                "SELECT index_name, table_name, is_hypo FROM hypopg_hidden_indexes",
                "own|t|f <14000>btree_t_a|t|t SELECT 2",
            ),
            ("SELECT hypopg_unhide_index(14000), hypopg_unhide_index(14000)", "t|f "),
            (explain, "Index Scan using \"<14000>"),
            ("SELECT hypopg_reset(), hypopg_unhide_all_indexes()", "| SELECT 1"),
            (explain, "Index Scan using own"),
        ],
    );
}

#[test]
fn an_index_discloses_no_statistics() {
    let owner = &mut prepared();
    let setup =
        "CREATE ROLE reader LOGIN; CREATE TABLE hidden (a int PRIMARY KEY); GRANT SELECT (id, a) ON t TO reader";
    assert_eq!(query(owner, setup), "GRANT");
    let reader = &mut connect_as(&owner.context().server, "reader");
    let sizes = "SELECT count(DISTINCT hypopg_relation_size(indexrelid))
        FROM hypopg_create_index('CREATE INDEX ON t (id) WHERE a < 10; CREATE INDEX ON t (id) WHERE a > 10')";
    check(
        reader,
        &[
            ("SELECT hypopg_create_index('CREATE INDEX ON hidden (a)')", "42501"),
            ("SELECT hypopg_hide_index('hidden_pkey'::regclass)", "42501"),
            ("SELECT hypopg_create_index('CREATE INDEX ON t (a) WHERE b > ''m''')", "42501"),
            ("TABLE hypopg_list_indexes", "SELECT 0"),
            (sizes, "2 "),
        ],
    );
    query(owner, "ALTER TABLE t ENABLE ROW LEVEL SECURITY");
    check(reader, &[(sizes, "1 ")]);
}

#[test]
fn the_size_of_an_index_counts_a_repeated_value_once() {
    let sizes = "SELECT hypopg_relation_size(indexrelid) BETWEEN 16000 AND 48000
        FROM hypopg_create_index('CREATE INDEX ON t (b)')";
    check(&mut prepared(), &[("UPDATE t SET b = md5((id % 5)::text); ANALYZE t", "ANALYZE"), (sizes, "t ")]);
}

#[test]
fn an_index_pins_its_session() {
    let session = &mut prepared();
    query(session, CREATE);
    assert_eq!(session.export_changes().pin, Some("hypothetical indexes"));
    query(session, "SELECT hypopg_reset()");
    assert_eq!(session.export_changes().pin, None);
}
