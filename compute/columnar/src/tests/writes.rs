//! Statements that write what they have read by columns. The row engine is the oracle.

use alluvium_compute::testing::empty_store;

use crate::tests::{MUCH, TABLES, connect, run, server_with};

#[test]
fn statements_that_write_read_by_columns() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH);
    let session = &mut connect(&server);
    run(session, &TABLES.replace("12000", "300"));
    let sums = "SELECT kind, sum(amount) AS amount FROM s GROUP BY kind";
    let into = "CREATE TABLE r (kind text PRIMARY KEY, amount numeric)";
    let doubling = "CREATE FUNCTION doubling() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN UPDATE s SET amount = 2 * amount; RETURN NEW; END $$";
    for statements in [
        format!("CREATE TABLE r AS {sums}"),
        format!("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; DELETE FROM s WHERE id < 9; CREATE TABLE r AS {sums}"),
        sums.replace(" FROM", " INTO r FROM"),
        format!("CREATE MATERIALIZED VIEW r AS {sums}"),
        format!(
            "CREATE MATERIALIZED VIEW r AS {sums} WITH NO DATA; UPDATE s SET amount = 1 WHERE id < 9; REFRESH MATERIALIZED VIEW r"
        ),
        format!(
            "{into}; INSERT INTO r VALUES ('kind 1', 5); INSERT INTO r {sums} ON CONFLICT (kind) DO UPDATE SET amount = r.amount + excluded.amount"
        ),
        format!("{into}; WITH gone AS (DELETE FROM s WHERE id < 9) INSERT INTO r {sums}"),
        format!(
            "{into}; {doubling}; CREATE TRIGGER d BEFORE INSERT ON r EXECUTE FUNCTION doubling(); INSERT INTO r {sums}"
        ),
        format!(
            "INSERT INTO s SELECT -max(id), kind, sum(amount) FROM s GROUP BY kind; SET LOCAL alluvium.columnar = off; CREATE TABLE r AS {sums}"
        ),
    ] {
        // A new table has no copy until a statement reads it by columns.
        run(session, "DROP TABLE IF EXISTS s; CREATE TABLE s AS TABLE t");
        let oid: u32 = run(session, "SELECT 's'::regclass::oid")[0].parse().unwrap();
        let [by_rows, by_columns] = ["off", "force"].map(|setting| {
            run(session, &format!("BEGIN; SET LOCAL alluvium.columnar = {setting}"));
            let rows = run(session, &format!("{statements}; TABLE r"));
            run(session, "ROLLBACK");
            let has_copy = server.columnar_tables().iter().any(|table| table.oid == oid && table.rows > 0);
            assert_eq!(has_copy, setting == "force", "{statements}");
            rows
        });
        assert_eq!((by_rows.len(), &by_rows), (7, &by_columns), "{statements}");
    }
    run(session, &format!("{into}; SET alluvium.columnar = force"));
    for (statement, is_columnar) in [
        (format!("EXPLAIN ANALYZE INSERT INTO r {sums}"), true),
        (format!("EXPLAIN CREATE TABLE other AS {sums}"), true),
        (
            "EXPLAIN WITH gone AS (DELETE FROM s WHERE amount > 1 RETURNING kind) INSERT INTO r SELECT kind FROM gone"
                .to_owned(),
            false,
        ),
    ] {
        let plan = run(session, &statement).join("\n");
        assert_eq!(plan.contains("Custom Scan (Columnar)"), is_columnar, "{plan}");
    }
}

#[test]
fn statements_that_write_choose_their_engine_by_cost() {
    let directory = tempfile::tempdir().unwrap();
    let server = server_with(&empty_store(), directory.path(), MUCH, MUCH);
    let session = &mut connect(&server);
    run(session, &TABLES.replace("12000", "1400"));
    for (query, expected, is_columnar) in [
        ("SELECT count(*) FROM s a JOIN s b USING (kind)", "280000", true),
        ("SELECT count(*) FROM s WHERE id < 9", "8", false),
    ] {
        for statements in [
            format!("CREATE TABLE r (pairs bigint); INSERT INTO r {query}"),
            format!("CREATE TABLE r AS {query}"),
            format!("CREATE MATERIALIZED VIEW r AS {query} WITH NO DATA; REFRESH MATERIALIZED VIEW r"),
        ] {
            // A new table has no copy until a statement reads it by columns.
            run(session, "DROP TABLE IF EXISTS s; CREATE TABLE s AS TABLE t; ANALYZE s");
            let oid: u32 = run(session, "SELECT 's'::regclass::oid")[0].parse().unwrap();
            run(session, "BEGIN");
            assert_eq!(run(session, &format!("{statements}; TABLE r")), [expected], "{statements}");
            run(session, "ROLLBACK");
            let has_copy = server.columnar_tables().iter().any(|table| table.oid == oid && table.rows > 0);
            assert_eq!(has_copy, is_columnar, "{statements}");
        }
    }
}
