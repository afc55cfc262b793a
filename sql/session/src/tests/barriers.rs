//! Errors in a reader's conditions, which must not depend on the rows that a barrier hides.

use super::{connect, query, server};

#[test]
fn errors_of_constants_reveal_no_hidden_row() {
    let mut session = connect(&server());
    let setup = "CREATE TABLE t (id int PRIMARY KEY, tenant int, secret int, x int);
        INSERT INTO t SELECT n, n % 2, n, n FROM generate_series(1, 2000) n; CREATE TABLE member AS SELECT 0 tenant; ANALYZE t, member;
        CREATE VIEW v WITH (security_barrier) AS SELECT t.* FROM t JOIN member USING (tenant);
        CREATE POLICY p ON t USING (tenant IN (TABLE member)); ALTER TABLE t ENABLE ROW LEVEL SECURITY;
        CREATE FUNCTION noisy() RETURNS int LANGUAGE plpgsql STABLE AS $$ BEGIN RAISE NOTICE 'called'; RETURN 0; END $$;
        CREATE ROLE reader; GRANT SELECT ON t, v, member TO reader; SET ROLE reader; SET app.id = '8'";
    assert_eq!(query(&mut session, setup), "SET");
    for from in ["t", "v"] {
        for (condition, expected) in [
            ("CASE WHEN secret = ? THEN current_setting('no.such') = '' END", "SELECT 0"),
            ("CASE WHEN secret = ? THEN (SELECT 1 / tenant FROM member) = 1 END", "SELECT 0"),
            ("secret = ? AND x = current_setting('no.such')::int", "42704"),
            ("secret = ? AND x = (SELECT 1 / tenant FROM member)", "22012"),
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
