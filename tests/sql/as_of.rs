//! `SET alluvium.as_of`: the rows and definitions of the past, with the rights of today.

use tokio_postgres::{Client, SimpleQueryMessage};

use crate::harness::{Program, connect};

/// The values of all rows, separated by spaces; or the SQLSTATE.
async fn ask(client: &Client, sql: &str) -> String {
    match client.simple_query(sql).await {
        Ok(messages) => {
            let rows = messages.iter().filter_map(|message| match message {
                SimpleQueryMessage::Row(row) => Some((0..row.len()).map(|column| row.get(column).unwrap_or("NULL"))),
                _ => None,
            });
            rows.flatten().collect::<Vec<_>>().join(" ")
        }
        Err(error) => error.code().unwrap_or_else(|| panic!("{sql}: {error}")).code().to_owned(),
    }
}

async fn expect(client: &Client, cases: &[(&str, &str)]) {
    for (sql, expected) in cases {
        assert_eq!(ask(client, sql).await, *expected, "{sql}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_past_has_its_own_rows_and_catalog() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let client = program.connect().await;
    let before = "CREATE TABLE t (id serial PRIMARY KEY, note text); INSERT INTO t (note) VALUES ('a'), ('b');
        CREATE TABLE gone AS SELECT generate_series(1, 3000) AS n; CREATE VIEW v AS SELECT note FROM t;
        CREATE FUNCTION f() RETURNS int LANGUAGE plpgsql AS 'BEGIN RETURN (SELECT count(*) FROM t); END'";
    expect(&client, &[(before, "")]).await;
    let time = ask(&client, "SELECT now()").await;
    let lsn = ask(&client, "SELECT pg_current_wal_flush_lsn()").await;
    let after = "UPDATE t SET note = 'x'; INSERT INTO t (note) VALUES ('y'); DROP TABLE gone; DROP VIEW v;
        ALTER TABLE t ADD extra int DEFAULT 7; CREATE INDEX ON t (note); CREATE TABLE later AS SELECT generate_series(1, 5000) AS n;
        CREATE TEMP TABLE scratch (n int) ON COMMIT DELETE ROWS";
    let point = "SELECT note FROM t WHERE id = 1";
    expect(&client, &[(after, ""), (point, "x"), (point, "x"), ("SELECT f()", "3")]).await;
    let prepared = client.prepare(point).await.expect("it is prepared");

    let set = format!("SET alluvium.as_of = '{time}'");
    let set_local = format!("SET LOCAL alluvium.as_of = '{time}'");
    let in_the_past = [
        (set.as_str(), ""),
        (point, "a"),
        (point, "a"),
        ("SELECT * FROM t WHERE note = 'b'", "2 b"),
        ("SELECT count(*), sum(n) FROM gone", "3000 4501500"),
        ("SELECT *, f() FROM v", "a 2 b 2"),
        ("SELECT * FROM later", "42P01"),
        ("SELECT count(*) FROM pg_tables WHERE tablename = 'gone'", "1"),
        ("SET alluvium.columnar = force; SELECT count(*) FROM t", "2"),
        ("DELETE FROM t", "25006"),
        ("SELECT * FROM t FOR UPDATE", "25006"),
        ("SELECT nextval('t_id_seq')", "25006"),
        ("CREATE TEMP TABLE other (n int)", "25006"),
        ("ANALYZE t", "25006"),
        ("VACUUM t", "25006"),
        ("ALTER SYSTEM RESET ALL", "25006"),
        ("SELECT pg_export_snapshot()", "0A000"),
    ];
    expect(&client, &in_the_past).await;
    assert_eq!(client.query_one(&prepared, &[]).await.expect("a row").get::<_, &str>(0), "a");
    let replica = crate::harness::config(program.address_of("reads"));
    expect(&connect(&replica).await, &in_the_past).await;
    let mut at_start = program.config();
    at_start.options(format!("-c alluvium.as_of={}", time.replace(' ', "T")));
    expect(&connect(&at_start).await, &in_the_past[1..]).await;
    for mut config in [program.config(), replica] {
        config.options(format!("-c alluvium.as_of={lsn}"));
        expect(&connect(&config).await, &in_the_past[1..]).await;
    }

    expect(
        &client,
        &[
            ("RESET alluvium.as_of", ""),
            (point, "x"),
            (&format!("BEGIN; {set_local}; {point}; COMMIT"), "a"),
            (point, "x"),
            // A transaction has one time.
            (&format!("BEGIN; {point}; {set_local}; {point}"), "25001"),
            ("ROLLBACK", ""),
            (&format!("BEGIN; {set_local}; {point}; RESET alluvium.as_of; {point}"), "25001"),
            ("ROLLBACK", ""),
            (&format!("DO $$BEGIN {set_local}; PERFORM * FROM t; END$$"), "25001"),
            ("SET alluvium.as_of = '2001-01-01'", "72000"),
            ("SET alluvium.as_of = 'tomorrow'", "22023"),
            ("SET alluvium.as_of = 'soon'", "22007"),
            ("SET alluvium.as_of = '0/0'", "72000"),
            ("SET alluvium.as_of = '0/1'", "72000"),
            ("SET alluvium.as_of = 'FFFF/0'", "22023"),
            (&format!("SELECT set_config('alluvium.as_of', '{time}', false) IS NOT NULL"), "t"),
            (point, "a"),
            ("DISCARD TEMP", "25006"),
            ("RESET ALL", ""),
            ("INSERT INTO scratch VALUES (1) RETURNING n", "1"),
            ("SELECT count(*) FROM scratch", "0"),
        ],
    )
    .await;
    assert_eq!(client.query_one(&prepared, &[]).await.expect("a row").get::<_, &str>(0), "x");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_past_has_the_rights_of_today() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let root = program.connect().await;
    let mut before = "CREATE ROLE visitor LOGIN;".to_owned();
    for table in ["granted", "revoked", "dropped", "guarded", "widened", "hidden"] {
        before += &format!("CREATE TABLE {table} AS SELECT generate_series(1, 3) AS n;");
    }
    before += "CREATE VIEW masked AS SELECT n FROM hidden; CREATE VIEW kept AS SELECT min(n) FROM hidden;
        CREATE FUNCTION peek() RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT max(n) FROM hidden';
        GRANT SELECT ON revoked, dropped, guarded, widened, masked, kept TO visitor";
    expect(&root, &[(&before, "")]).await;
    let set = format!("SET alluvium.as_of = '{}'", ask(&root, "SELECT now()").await);
    let mut config = program.config();
    let visitor = connect(config.user("visitor")).await;
    expect(&visitor, &[(&set, "42501"), ("SELECT pg_create_restore_point('mine')", "42501")]).await;
    let stored = ["ALTER ROLE visitor", "ALTER DATABASE postgres"].map(|target| format!("{target} {set}"));
    expect(&visitor, &[(&stored[0], "0A000")]).await;
    expect(&root, &[(&stored[1], "0A000")]).await;
    let mut at_start = config.clone();
    at_start.options("-c alluvium.as_of=now");
    expect(&connect(&at_start).await, &[("SELECT * FROM guarded", "42501")]).await;

    expect(&root, &[("GRANT pg_read_history TO visitor", "")]).await;
    let unguarded = ("SELECT * FROM guarded", "1 2 3");
    expect(&visitor, &[(&set, ""), unguarded, unguarded, ("SELECT peek()", "3"), ("SELECT * FROM granted", "42501")])
        .await;
    let after = "GRANT SELECT ON granted TO visitor; REVOKE SELECT ON revoked FROM visitor; DROP TABLE dropped; DELETE FROM granted;
        ALTER TABLE guarded ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON guarded USING (n > 2);
        ALTER TABLE widened ADD tenant int, ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON widened USING (tenant IS NULL);
        CREATE OR REPLACE VIEW masked AS SELECT 0 AS n; DROP FUNCTION peek()";
    expect(&root, &[(after, "")]).await;
    let with_new_rights = [
        ("SELECT * FROM granted", "1 2 3"),
        ("SELECT * FROM revoked", "42501"),
        ("SELECT * FROM dropped", "42501"),
        ("SELECT * FROM guarded", "3"),
        ("SELECT * FROM widened", "42501"),
        ("SELECT * FROM masked", "42501"),
        ("SELECT * FROM kept", "1"),
        ("SELECT peek()", "42501"),
    ];
    expect(&visitor, &with_new_rights).await;
    expect(&root, &[("REVOKE pg_read_history FROM visitor", ""), (&set, ""), ("SELECT * FROM widened", "1 2 3")]).await;
    expect(
        &visitor,
        &[("SELECT * FROM granted", "42501"), ("RESET alluvium.as_of", ""), ("SELECT * FROM granted", "")],
    )
    .await;
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unchanged_guard_does_not_lead_to_a_replaced_one() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let root = program.connect().await;
    let before =
        "CREATE ROLE visitor LOGIN IN ROLE pg_read_history; CREATE TABLE hidden AS SELECT generate_series(1, 3) AS n;
        CREATE TABLE by_function AS TABLE hidden; CREATE TABLE by_view AS TABLE hidden;
        CREATE TABLE moved AS TABLE hidden; GRANT SELECT ON moved TO PUBLIC; CREATE SCHEMA private;
        CREATE VIEW below AS SELECT n FROM hidden; CREATE VIEW above AS SELECT n FROM below;
        CREATE FUNCTION mask(int) RETURNS int LANGUAGE sql AS 'SELECT $1';
        CREATE VIEW masked AS SELECT mask(n) FROM hidden; CREATE VIEW kept AS SELECT min(n) FROM hidden;
        CREATE FUNCTION peek() RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT max(n) FROM below';
        CREATE FUNCTION total() RETURNS bigint SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM hidden';
        CREATE TABLE people AS TABLE hidden;
        CREATE FUNCTION person() RETURNS int SECURITY DEFINER LANGUAGE sql AS 'SELECT max(n) FROM people';
        CREATE FUNCTION admits(int) RETURNS bool LANGUAGE plpgsql AS 'BEGIN RETURN mask($1) > 0; END'";
    expect(&root, &[(before, "")]).await;
    let set = format!("SET alluvium.as_of = '{}'", ask(&root, "SELECT pg_current_wal_flush_lsn()").await);
    let after = "CREATE OR REPLACE VIEW below AS SELECT n FROM hidden WHERE n = 1;
        CREATE OR REPLACE FUNCTION mask(int) RETURNS int LANGUAGE sql AS 'SELECT 0';
        ALTER TABLE by_function ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON by_function USING (admits(n));
        ALTER TABLE by_view ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON by_view USING (n IN (TABLE above));
        ALTER TABLE people RENAME TO all_people; CREATE VIEW people AS SELECT n FROM all_people WHERE n = 1;
        ALTER TABLE moved SET SCHEMA private; GRANT SELECT ON above, masked, kept, by_function, by_view TO visitor";
    expect(&root, &[(after, "")]).await;
    let mut config = program.config();
    let visitor = connect(config.user("visitor")).await;
    let in_the_past = [
        (set.as_str(), ""),
        ("TABLE above", "42501"),
        ("TABLE masked", "42501"),
        ("SELECT peek()", "42501"),
        ("TABLE by_function", "42501"),
        ("TABLE by_view", "42501"),
        ("TABLE moved", "42501"),
        ("SELECT person()", "42501"),
        ("TABLE kept", "1"),
        ("SELECT total()", "3"),
    ];
    expect(&visitor, &in_the_past).await;
    expect(&root, &[(&set, ""), ("TABLE above", "1 2 3")]).await;
    program.stop();
}
