//! DDL in the stream: migrations beside a writer leave the same schema and rows on both sides.

use std::net::SocketAddr;
use std::process::Stdio;

use super::{admit_peer, connection_string, error_of, run, start_peer, wait_for_rows, wait_until_equal};
use crate::harness::Program;
use crate::harness::tools::{client_program, succeeded};

const CAPTURE: &str = include_str!("../../../control/import/src/sql/capture_ddl.sql");
const EXECUTE: &str = include_str!("../../../control/import/src/sql/execute_ddl.sql");

const SCHEMA: &str = "
    CREATE ROLE migrator; GRANT CREATE ON DATABASE postgres TO migrator; GRANT CREATE ON SCHEMA public TO migrator;
    CREATE TABLE account (id bigserial PRIMARY KEY, balance int); ALTER TABLE account OWNER TO migrator;
    CREATE TABLE done ()";
const PUBLICATION: &str = "CREATE PUBLICATION p FOR ALL TABLES WITH (ddl)";
const WRITER: &str = "DO $$ BEGIN WHILE NOT EXISTS (TABLE done) LOOP
    INSERT INTO account (balance) VALUES (0); UPDATE account SET balance = balance + 1 WHERE id = 1; COMMIT; PERFORM pg_sleep(0.005);
    END LOOP; END $$";
/// Further statements for Alluvium as the source. A foreign key refers to `account`.
const REWRITES: &str = "
    ALTER TABLE account ADD token uuid NOT NULL DEFAULT gen_random_uuid();
    ALTER TABLE \"Audit\".sample ADD number serial PRIMARY KEY, ALTER weight TYPE int USING random() * 1000;
    CREATE TEMP TABLE scratch AS SELECT 1 AS n;
    CREATE TABLE kept AS TABLE scratch;
    CREATE UNLOGGED TABLE late AS TABLE scratch;
    ALTER TABLE late ADD UNIQUE (n);
    CREATE UNLOGGED TABLE later (n int REFERENCES late (n));
    ALTER TABLE late SET LOGGED;
    ALTER TABLE late ADD id serial PRIMARY KEY;
    INSERT INTO kept VALUES (NULL);
    ALTER TABLE kept SET UNLOGGED;
    DELETE FROM kept WHERE n IS NULL;
    ALTER TABLE kept ALTER n SET NOT NULL;
    ALTER TABLE kept SET LOGGED;
    CREATE TABLE doomed ();
    DROP TABLE scratch, doomed;";

fn subscribe(source: SocketAddr, target: SocketAddr, options: &str) {
    run(target, &format!("CREATE SUBSCRIPTION s CONNECTION '{}' PUBLICATION p {options}", connection_string(source)));
    wait_for_rows(target, "SELECT count(*) FROM pg_subscription_rel WHERE srsubstate <> 'r'", "0");
}

fn schema_dump(address: SocketAddr) -> Vec<String> {
    let mut dump = std::process::Command::new(crate::harness::tools::program("pg_dump"));
    dump.args(["-s", "-n", "public", "-n", "\"Audit\"", "--no-publications", "--no-subscriptions"]);
    let text = succeeded("pg_dump", dump.arg(connection_string(address)).output().expect("it starts"));
    text.lines().filter(|line| !line.is_empty() && !line.starts_with(['-', '\\'])).map(String::from).collect()
}

/// Runs the migrations and then `more` at the source, and compares both sides.
fn migrate(source: SocketAddr, target: SocketAddr, more: &str) {
    run(source, "INSERT INTO account (balance) SELECT generate_series(1, 50)");
    let writer = client_program("psql", source).args(["-Xqc", WRITER]).stdin(Stdio::null()).spawn();
    wait_for_rows(source, "SELECT count(*) > 50 FROM account", "t");
    run(source, include_str!("migrations.sql"));
    run(source, &format!("{more} INSERT INTO done DEFAULT VALUES"));
    assert!(writer.expect("it starts").wait().expect("it ends").success());
    wait_until_equal(source, target, &["done"]);
    let tables = "SELECT oid::regclass FROM pg_class
        WHERE relkind IN ('r', 'm') AND relnamespace IN ('public'::regnamespace, '\"Audit\"'::regnamespace)";
    wait_until_equal(source, target, &Vec::from_iter(run(source, tables).lines()));
    assert_eq!(schema_dump(target), schema_dump(source));
}

#[test]
fn migrations_reach_alluvium_once_it_accepts_them() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let programs = ["source", "target"].map(|name| Program::start(&directory.path().join(name)));
    let source = programs[0].address;
    let target = programs[1].address;
    run(source, &format!("{SCHEMA}; {PUBLICATION}"));
    run(target, SCHEMA);
    subscribe(source, target, "WITH (copy_jobs = 1)");
    run(source, "CREATE VIEW early AS SELECT 1 AS one");
    wait_for_rows(target, "SELECT error_message FROM alluvium_subscriptions", "subscription \"s\" does not accept DDL");
    run(target, "ALTER SUBSCRIPTION s SET (ddl_role = postgres)");
    assert_eq!(run(target, "SELECT origin, copy_jobs, ddl_role FROM alluvium_subscriptions"), "any|1|postgres");
    migrate(source, target, REWRITES);
    run(target, "ALTER SUBSCRIPTION s SET (origin = none)");
    for (address, options, expected) in [
        (source, "SELECT ddl FROM alluvium_publications", "t"),
        (target, "SELECT origin, ddl_role FROM alluvium_subscriptions", "none|postgres"),
    ] {
        let mut dump = std::process::Command::new(crate::harness::tools::program("pg_dump"));
        let script = succeeded("pg_dump", dump.arg("-s").arg(connection_string(address)).output().expect("it starts"));
        let quiet = script.replace("client_min_messages = warning", "client_min_messages = error");
        let restored = run(address, &format!("CREATE DATABASE restored;\n\\c restored\n{quiet}\n{options}"));
        assert_eq!(restored.lines().last(), Some(expected));
    }
}

#[test]
fn migrations_reach_postgres() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let source = Program::start(directory.path());
    let target = start_peer();
    run(source.address, &format!("{SCHEMA}; {PUBLICATION}"));
    run(target.address, &format!("{SCHEMA};\n{EXECUTE}"));
    admit_peer(source.address);
    subscribe(source.address, target.address, "");
    // The cursor would be read at the commit, as the subscription's owner.
    let attack = "SET ROLE migrator; CREATE TABLE bait AS SELECT 1 AS n;
        CREATE FUNCTION promote() RETURNS void LANGUAGE plpgsql AS $$BEGIN ALTER ROLE migrator SUPERUSER; END$$;
        CREATE FUNCTION plant() RETURNS bool LANGUAGE plpgsql AS $$BEGIN
            IF current_setting('session_replication_role') = 'replica' THEN
                EXECUTE 'DECLARE c CURSOR WITH HOLD FOR SELECT public.promote()';
            END IF;
            RETURN true;
        EXCEPTION WHEN insufficient_privilege THEN RETURN true; END$$;
        ALTER TABLE bait ADD CHECK (plant())";
    let has_option = run(target.address, "SELECT current_setting('server_version_num')::int >= 160000") == "t";
    if has_option {
        run(target.address, "ALTER SUBSCRIPTION s SET (run_as_owner)");
    }
    let worker = "FROM pg_stat_subscription WHERE pid IS NOT NULL";
    wait_for_rows(target.address, &format!("SELECT count(*) {worker}"), "1");
    let first = run(target.address, &format!("SELECT coalesce(max(pid), 0) {worker}"));
    run(source.address, attack);
    // The role is not trusted yet, so its first statement ends the worker.
    wait_for_rows(target.address, &format!("SELECT count(*) {worker} AND pid = {first}"), "0");
    assert_eq!(run(target.address, "SELECT to_regclass('bait') IS NULL"), "t");
    run(target.address, "CREATE OR REPLACE FUNCTION alluvium.trusted_roles() RETURNS text[] RETURN ARRAY['migrator']");
    migrate(source.address, target.address, REWRITES);
    assert_eq!(run(target.address, "SELECT rolsuper FROM pg_roles WHERE rolname = 'migrator'"), "f");
    run(target.address, "CREATE ROLE namesake SUPERUSER");
    let last = run(target.address, &format!("SELECT pid {worker}"));
    run(source.address, "CREATE ROLE namesake IN ROLE migrator; SET ROLE namesake; CREATE TABLE usurped ()");
    wait_for_rows(target.address, &format!("SELECT count(*) {worker} AND pid = {last}"), "0");
    assert_eq!(run(target.address, "SELECT to_regclass('usurped') IS NULL"), "t");
}

#[test]
fn migrations_arrive_from_postgres_or_stop_with_the_reason() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let peer = start_peer();
    let program = Program::start(directory.path());
    let source = peer.address;
    let target = program.address;
    run(source, &format!("{SCHEMA};\n{CAPTURE} CREATE PUBLICATION p FOR ALL TABLES"));
    run(target, SCHEMA);
    subscribe(source, target, "WITH (ddl_role = postgres)");
    run(source, "SELECT pg_create_logical_replication_slot('seen', 'test_decoding')");
    migrate(
        source,
        target,
        "ALTER ROLE migrator PASSWORD 'sesame'\\; CREATE TABLE last (at timestamptz DEFAULT 'now');",
    );
    assert_eq!(
        run(source, "SELECT bool_or(data ~ 'sesame') FROM pg_logical_slot_get_changes('seen', NULL, NULL)"),
        "f"
    );
    assert_eq!(run(source, "ALTER ROLE migrator BYPASSRLS; SET ROLE migrator; SELECT count(*) FROM alluvium.ddl"), "0");
    assert!(error_of(source, "SET ROLE migrator; INSERT INTO alluvium.ddl VALUES ('postgres')").contains("23514"));
    let boast = r#"SET ROLE migrator; INSERT INTO alluvium.ddl VALUES ('migrator', '{"superuser": "true"}')"#;
    assert!(error_of(source, boast).contains("23514"));
    let generated = "CREATE TABLE doubled (n int, twice int GENERATED ALWAYS AS (2 * n) STORED)";
    if run(source, "SELECT current_setting('server_version_num')::int >= 180000") == "t" {
        assert!(error_of(source, generated).contains("0A000"));
    } else {
        run(source, &format!("{generated}; UPDATE doubled SET n = 1"));
    }
    for (statement, reason) in [
        ("DO $$ BEGIN EXECUTE 'CREATE SCHEMA a; CREATE SCHEMA b'; END $$", "text is unknown"),
        (
            "ALTER ROLE migrator NOBYPASSRLS; SET ROLE migrator;
             ALTER TABLE account ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY, ADD luck float DEFAULT random()",
            "cannot be computed again",
        ),
    ] {
        run(source, &format!("SET client_min_messages = error; {statement}"));
        wait_for_rows(target, &format!("SELECT error_detail ~ '{reason}' FROM alluvium_subscriptions"), "t");
        run(
            target,
            "SELECT error_lsn FROM alluvium_subscriptions \\gset\nALTER SUBSCRIPTION s SKIP (lsn = :'error_lsn')",
        );
    }
}

#[test]
fn statements_from_postgres_concern_the_same_roles_and_objects() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let peer = start_peer();
    let program = Program::start(directory.path());
    let source = peer.address;
    let target = program.address;
    run(source, &format!("{SCHEMA}; CREATE ROLE heir;\n{CAPTURE} CREATE PUBLICATION p FOR ALL TABLES"));
    run(target, &format!("{SCHEMA}; CREATE ROLE heir"));
    subscribe(source, target, "WITH (ddl_role = postgres)");
    // The scripts of this extension contain ALTER EXTENSION.
    run(source, "CREATE EXTENSION cube");
    run(
        source,
        "SET SESSION AUTHORIZATION migrator; CREATE SCHEMA \"Audit\" AUTHORIZATION SESSION_USER;
         CREATE POLICY own ON account AS RESTRICTIVE TO heir, session_user USING ('a' IS DISTINCT FROM session_user);
         REVOKE DELETE ON account FROM SESSION_USER; ALTER TABLE account OWNER TO SESSION_USER, ADD who name;
         ALTER TABLE account ALTER who SET DEFAULT session_user; INSERT INTO account DEFAULT VALUES",
    );
    wait_until_equal(source, target, &["account"]);
    assert_eq!(schema_dump(target), schema_dump(source));

    let reassign = "REASSIGN OWNED BY migrator TO heir";
    run(source, &format!("{reassign}; SET ROLE migrator; CREATE TABLE doomed (id serial); DROP OWNED BY migrator"));
    let refusal = "DROP OWNED would drop 4 relations and routines, but dropped 2 at the publisher";
    wait_for_rows(target, "SELECT error_message FROM alluvium_subscriptions", refusal);
    run(target, reassign);
    run(source, "INSERT INTO account DEFAULT VALUES");
    wait_until_equal(source, target, &["account"]);
}

#[test]
fn only_statements_about_permanent_objects_of_the_database_are_published() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let address = program.address;
    run(address, &format!("{PUBLICATION}; SELECT pg_create_logical_replication_slot('seen', 'test_decoding')"));
    run(
        address,
        "SET client_min_messages = error;
         CREATE ROLE r PASSWORD 'sesame'; CREATE PUBLICATION plain FOR ALL TABLES; COMMENT ON PUBLICATION plain IS 'rows';
         CREATE SUBSCRIPTION s CONNECTION 'host=h password=sesame' PUBLICATION p WITH (connect = false);
         CREATE TEMP TABLE t (n int); CREATE INDEX ON t (n); COMMENT ON TABLE t IS 'brief'; DROP TABLE IF EXISTS absent;
         ALTER TABLE alluvium.ddl DROP CONSTRAINT is_empty; INSERT INTO alluvium.ddl VALUES ('postgres', '{}', 'forged');
         SET alluvium.publish_ddl = off; CREATE SCHEMA own; RESET alluvium.publish_ddl;
         DROP INDEX CONCURRENTLY IF EXISTS absent; CREATE INDEX CONCURRENTLY IF NOT EXISTS t_n_idx ON t (n);
         SET ROLE r; GRANT USAGE ON SCHEMA public TO r; RESET ROLE;
         CREATE SCHEMA s AUTHORIZATION SESSION_USER",
    );
    let changes = "SELECT split_part(data, 'statement[text]:', 2) FROM pg_logical_slot_get_changes('seen', NULL, NULL)";
    assert_eq!(run(address, &format!("{changes} WHERE data ~ '^table'")), "'CREATE SCHEMA s AUTHORIZATION postgres'");
    let covered =
        "SELECT pubname, ddl, tablename FROM alluvium_publications LEFT JOIN pg_publication_tables USING (pubname)";
    assert_eq!(run(address, &format!("{covered} ORDER BY 1")), "p|t|ddl\nplain|f|");
    run(
        address,
        "CREATE TABLE days (d date DEFAULT now(), word text DEFAULT 'now') PARTITION BY LIST (d);
         CREATE TABLE first_day PARTITION OF days FOR VALUES IN ('2020-01-01'); CREATE TEMP TABLE own (d date DEFAULT 'now')",
    );
    for (script, code) in [
        ("CREATE ROLE guest; SET ROLE guest; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO r", "42501"),
        ("CREATE TABLE timed (at timestamptz DEFAULT 'now')", "0A000"),
        ("CREATE VIEW timed AS SELECT '{today}'::date[]", "0A000"),
        ("CREATE TABLE day PARTITION OF days FOR VALUES IN (CURRENT_DATE)", "0A000"),
        ("CREATE INDEX CONCURRENTLY ON first_day (d) WHERE d > 'yesterday'", "0A000"),
        ("DROP TABLE alluvium.ddl", "55000"),
        ("ALTER PUBLICATION p SET (publish = 'insert')", "22023"),
        ("CREATE TEMP TABLE t (n int); CREATE TABLE copy (LIKE t)", "0A000"),
    ] {
        assert!(error_of(address, script).contains(code), "{script}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_are_made_from_queries_with_bound_parameters() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let source = start_peer();
    let target = Program::start(directory.path());
    run(source.address, &format!("{CAPTURE}\nCREATE PUBLICATION p FOR ALL TABLES"));
    subscribe(source.address, target.address, "WITH (ddl_role = postgres)");
    for (address, schema) in [(source.address, "replicated"), (target.address, "own")] {
        let client = crate::harness::connect(&crate::harness::config(address)).await;
        client.batch_execute(&format!("CREATE SCHEMA {schema}; SET search_path = {schema}")).await.unwrap();
        for statement in [
            "CREATE TABLE a AS SELECT n, $1::int AS bound FROM generate_series(1, 9) n WHERE n < $1",
            "SELECT a.* INTO b FROM a JOIN a other ON a.n + other.n = $1",
            "EXPLAIN CREATE TABLE c AS SELECT $1 + 1",
            "EXPLAIN DECLARE c CURSOR FOR SELECT $1 + 1",
        ] {
            client.execute(statement, &[&3_i32]).await.expect(statement);
        }
        wait_for_rows(target.address, &format!("TABLE {schema}.b ORDER BY n"), "1|3\n2|3");
        let refusal = client.execute("CREATE MATERIALIZED VIEW m AS SELECT $1 + 1", &[&3_i32]).await.unwrap_err();
        assert_eq!(refusal.code().unwrap().code(), "0A000");
        // The subscriber cannot know the type of this column.
        client.execute("CREATE TABLE untyped AS SELECT $1 AS x", &[&"x"]).await.unwrap();
    }
    wait_for_rows(target.address, "SELECT error_code FROM alluvium_subscriptions", "0A000");
}
