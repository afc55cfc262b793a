//! Errors in a reader's conditions, which must not depend on the rows that a barrier hides.

use super::{connect, query, server};
use crate::Session;

/// A session that sees the even rows of `t`, through a policy and through the view `v`. Both have a join.
fn reader() -> Session {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t (id int PRIMARY KEY, tenant int, secret int, x int);
        INSERT INTO t SELECT n, n % 2, n, n FROM generate_series(1, 2000) n; CREATE TABLE member AS SELECT 0 tenant; ANALYZE t, member;
        CREATE VIEW v WITH (security_barrier) AS SELECT t.* FROM t JOIN member USING (tenant);
        CREATE POLICY p ON t USING (tenant IN (TABLE member)); ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE FUNCTION noisy() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RAISE NOTICE 'called'; RETURN 0; END $$;
        CREATE ROLE reader; GRANT SELECT ON t, v, member TO reader; SET ROLE reader; SET app.id = '8'";
    assert_eq!(query(&mut session, setup), "SET");
    session
}

#[test]
fn errors_of_constants_reveal_no_hidden_row() {
    let mut session = reader();
    for from in ["t", "v"] {
        for (condition, expected) in [
            ("CASE WHEN secret = ? THEN current_setting('no.such') = '' END", "SELECT 0"),
            ("CASE WHEN secret = ? THEN (SELECT 1 / tenant FROM member) = 1 END", "SELECT 0"),
            ("secret = ? AND x = current_setting('no.such')::int", "42704"),
            ("secret = ? AND x = (SELECT 1 / tenant FROM member)", "SELECT 0"),
        ] {
            for guess in ["7", "7777"] {
                let select = format!("SELECT id FROM {from} WHERE {}", condition.replace('?', guess));
                assert_eq!(query(&mut session, &select), expected, "{select}");
            }
        }
        for guess in [7, 7777] {
            session.take_notices();
            let select = format!("SELECT id FROM {from} WHERE secret = {guess} AND x = noisy()");
            assert_eq!(query(&mut session, &select), "SELECT 0");
            assert_eq!(session.take_notices().len(), 1, "{select}");
        }
        let search = format!("SELECT x FROM {from} WHERE id = current_setting('app.id')::int");
        assert_eq!(query(&mut session, &search), "8 SELECT 1");
        let plan = query(&mut session, &format!("EXPLAIN {search}"));
        assert!(plan.contains("t_pkey"), "{plan}");
    }
}

#[test]
fn errors_of_a_constant_column_of_the_view_reveal_no_hidden_row() {
    let mut session = reader();
    let setup = "RESET ROLE; CREATE VIEW w WITH (security_barrier) AS
            SELECT t.*, current_setting('app.id')::int AS viewer FROM t JOIN member USING (tenant);
        GRANT SELECT ON w TO reader; SET ROLE reader; SET app.id = 'bad'";
    assert_eq!(query(&mut session, setup), "SET");
    for (guess, expected) in [(7, "SELECT 0"), (7777, "SELECT 0"), (8, "22P02")] {
        assert_eq!(query(&mut session, &format!("SELECT id FROM w WHERE secret = {guess} AND x = viewer")), expected);
    }
}

#[test]
fn a_subquery_fails_only_if_a_visible_row_reaches_it() {
    let mut session = reader();
    for from in ["t", "v"] {
        for guard in ["secret = ?", "id = (SELECT ? + tenant FROM member)"] {
            for (guess, expected) in [("7", "SELECT 0"), ("7777", "SELECT 0"), ("8", "22012")] {
                let guard = guard.replace('?', guess);
                let select = format!("SELECT id FROM {from} WHERE x = (SELECT 1 / tenant FROM member) AND {guard}");
                assert_eq!(query(&mut session, &select), expected, "{select}");
            }
        }
        let bounds: Vec<_> = (1..=4).map(|n| format!("x > (SELECT tenant + {n} FROM member)")).collect();
        let search =
            format!("SELECT x FROM {from} WHERE {} AND id = (SELECT tenant + 8 FROM member)", bounds.join(" AND "));
        assert_eq!(query(&mut session, &search), "8 SELECT 1");
        let plan = query(&mut session, &format!("EXPLAIN {search}"));
        assert!(plan.contains("t_pkey") && plan.matches("Operands").count() == 4, "{plan}");
    }
}

#[test]
fn the_writes_before_a_dropped_error_are_undone() {
    let mut session = reader();
    let setup = "RESET ROLE; CREATE TABLE calls (n int);
        CREATE FUNCTION writes() RETURNS int LANGUAGE plpgsql AS $$ BEGIN INSERT INTO calls VALUES (1); RETURN 0; END $$;
        CREATE FUNCTION fails() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RETURN 1 / writes(); END $$";
    assert_eq!(query(&mut session, setup), "CREATE FUNCTION");
    assert_eq!(query(&mut session, "SELECT id FROM v WHERE secret = 7 AND x = (SELECT fails())"), "SELECT 0");
    assert_eq!(query(&mut session, "TABLE calls"), "SELECT 0");
}

#[test]
fn an_expression_of_the_outer_row_searches_through_a_barrier() {
    let mut session = reader();
    let setup =
        "RESET ROLE; CREATE TABLE o (n int, zero int); INSERT INTO o VALUES (6, 0), (7, 0), (NULL, 0); ANALYZE o;
        CREATE VIEW single WITH (security_barrier) AS SELECT * FROM t WHERE tenant = 0;
        GRANT SELECT ON o, single TO reader; SET ROLE reader";
    assert_eq!(query(&mut session, setup), "SET");
    for from in ["t", "v", "single"] {
        let join = |condition: &str| format!("SELECT count(id) FROM o LEFT JOIN {from} ON {condition}");
        let plan = query(&mut session, &format!("EXPLAIN {}", join("id = n + 1")));
        assert!(plan.contains("Operands") && plan.contains("t_pkey"), "{plan}");
        for (condition, expected) in [
            ("id = n + 1", "1 SELECT 1"),
            ("id BETWEEN n - 1 AND n + 1", "3 SELECT 1"),
            ("id = n / zero AND secret = 7", "0 SELECT 1"),
            ("id = n / zero AND secret = 7777", "0 SELECT 1"),
            ("id = n / zero AND secret = 8", "22012"),
            // The division fails for the left row that has a hidden partner, and then for that with a visible one.
            ("id = n + 1 AND x > 1 / (n - 6)", "1 SELECT 1"),
            ("id = n + 1 AND x > 1 / (n - 7)", "22012"),
            ("zero <> 0 AND id < n / zero", "0 SELECT 1"),
        ] {
            assert_eq!(query(&mut session, &join(condition)), expected, "{from}: {condition}");
        }
    }
}

#[test]
fn no_operand_is_evaluated_again_for_a_hidden_row() {
    let mut session = reader();
    // A nested loop returns its first row before it reads the second.
    assert_eq!(query(&mut session, "SET enable_hashjoin = off; SET enable_mergejoin = off"), "SET");
    for (from, guess) in [("t", 7), ("t", 7777), ("v", 7), ("v", 7777)] {
        for operand in
            ["current_setting('app.id')::int", "coalesce((SELECT NULL::int), current_setting('app.id')::int)"]
        {
            assert_eq!(query(&mut session, "SET app.id = '8'"), "SET");
            let select = format!(
                "SELECT set_config('app.id', 'bad', false) FROM {from} WHERE id IN (2, {guess}) AND x < {operand}"
            );
            assert_eq!(query(&mut session, &select), "bad SELECT 1", "{select}");
        }
        // The copies of these subqueries share no answer.
        let count = format!("SELECT count(*) FROM {from} WHERE secret = {guess}");
        for select in [
            format!("{count} AND (x > 0) = EXISTS (SELECT WHERE noisy() = 0)"),
            format!(
                "SELECT (WITH c AS MATERIALIZED (SELECT m.tenant) {count} AND x = (SELECT noisy() FROM c)) FROM member m"
            ),
        ] {
            session.take_notices();
            assert_eq!(query(&mut session, &select), "0 SELECT 1", "{select}");
            assert_eq!(session.take_notices().len(), 1, "{select}");
        }
    }
}

#[test]
fn a_rescan_evaluates_the_operands_again() {
    let mut session = reader();
    for condition in ["id = (SELECT n FROM c)", "x = ANY (ARRAY(SELECT n FROM c))"] {
        let inner = format!("WITH c AS MATERIALIZED (SELECT n) SELECT x FROM v WHERE {condition}");
        let select = format!("SELECT ({inner}) FROM generate_series(6, 8, 2) n");
        assert_eq!(query(&mut session, &select), "6 8 SELECT 2", "{select}");
    }
}

#[test]
fn only_the_innermost_of_nested_subqueries_get_prechecks() {
    let mut session = reader();
    let prechecks = [4, 5, 8].map(|levels| {
        let select = (0..levels).fold("8".to_owned(), |inner, _| format!("SELECT x FROM v WHERE id = ({inner})"));
        assert_eq!(query(&mut session, &select), "8 SELECT 1");
        query(&mut session, &format!("EXPLAIN {select}")).matches("Operands").count()
    });
    assert_eq!(prechecks, [3, 4, 4]);
}

#[test]
fn a_probe_reads_the_outer_row_of_a_partition() {
    let mut session = reader();
    let setup = "RESET ROLE; CREATE TABLE p (k int) PARTITION BY LIST (k); CREATE TABLE p1 PARTITION OF p DEFAULT;
        INSERT INTO p VALUES (5), (7777)";
    assert_eq!(query(&mut session, setup), "INSERT 0 2");
    let select = "SELECT k FROM p WHERE k = 0 OR EXISTS (SELECT FROM v WHERE secret > k AND x > (TABLE member))";
    assert_eq!(query(&mut session, select), "5 SELECT 1");
}

#[test]
fn a_locking_subquery_passes_only_to_search_an_index() {
    let mut session = reader();
    assert_eq!(query(&mut session, "RESET ROLE"), "RESET");
    for (id, expected) in [(7, "SELECT 0"), (7777, "SELECT 0"), (8, "21000")] {
        let select = format!("SELECT id FROM v WHERE id = {id} AND x = (SELECT x FROM t FOR UPDATE)");
        assert_eq!(query(&mut session, &select), expected, "{select}");
    }
    let plan = query(&mut session, "EXPLAIN SELECT x FROM v WHERE id = (SELECT tenant FROM member FOR UPDATE)");
    assert!(plan.contains("t_pkey"), "{plan}");
}
