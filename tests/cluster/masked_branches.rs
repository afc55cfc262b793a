//! Masked branches: their superuser tries to read the old values back, and their creation fails at each step.

use std::path::Path;

use tokio_postgres::NoTls;

use super::branches::{Ctl, at, config, try_at};
use crate::harness::api::Api;
use crate::harness::cluster::query;
use crate::harness::tools::{client_program, succeeded};
use crate::harness::{PASSWORD, Program, connect, state, wait_for};

const SETUP: &str = "CREATE EXTENSION vector; CREATE EXTENSION pg_cron; CREATE EXTENSION pg_stat_statements;
    CREATE TABLE people (id int PRIMARY KEY, name text, face vector(2), dropped text DEFAULT 'secret');
    ALTER TABLE people REPLICA IDENTITY FULL; CREATE PUBLICATION everything FOR TABLE people;
    INSERT INTO people SELECT g, 'secret', ARRAY[g, 1] FROM generate_series(1, 100) g;
    CREATE INDEX ON people (lower(name)); CREATE INDEX ON people USING hnsw (face vector_l2_ops);
    CREATE STATISTICS (mcv) ON id, name FROM people;
    CREATE TABLE emptied AS SELECT name FROM people;
    CREATE VIEW names AS SELECT name FROM people;
    CREATE MATERIALIZED VIEW reader AS TABLE names;
    CREATE MATERIALIZED VIEW source AS SELECT name FROM people;
    CREATE OR REPLACE VIEW names AS TABLE source;
    INSERT INTO cron.job_run_details (runid, return_message) VALUES (1, 'secret');
    ALTER DATABASE postgres SET search_path = decoy, public; CREATE SCHEMA decoy; CREATE TABLE decoy.emptied (name text);
    ANALYZE";
const SUBSCRIBE: &str =
    "CREATE SUBSCRIPTION s CONNECTION 'host=127.0.0.1 password=secret' PUBLICATION p WITH (connect = false)";
const SCRIPT: &str = "BEGIN ISOLATION LEVEL SERIALIZABLE; SET synchronous_commit = off;
    UPDATE people SET name = 'masked' WHERE name = 'secret'; DELETE FROM emptied; ALTER TABLE people DROP dropped;
    CREATE ROLE guest LOGIN SUPERUSER PASSWORD 'welcome'; COMMIT";

fn start(directory: &Path) -> Program {
    std::fs::write(directory.join("password"), PASSWORD).expect("the directory can be written");
    let root = directory.display();
    let options =
        format!("--require-password --initial-password-file {root}/password --replicas 1 --read-listen 127.0.0.1:0");
    Program::start_with(&directory.join("data"), &options.split(' ').collect::<Vec<_>>())
}

/// Writes a script, and returns the command that creates a branch with it.
fn creation(directory: &Path, name: &str, script: &str) -> String {
    std::fs::write(directory.join("script"), script).expect("the directory can be written");
    format!("branch create {name} --script {0}/script --password-file {0}/password", directory.display())
}

fn as_guest(uri: &str) -> String {
    uri.replace("postgres@", "guest:welcome@")
}

#[track_caller]
fn refused(uri: &str, sql: &str, reason: &str) {
    let outcome = try_at(uri, sql);
    assert!(outcome.as_ref().is_err_and(|error| error.contains(reason)), "{sql}: {outcome:?}");
}

#[test]
fn a_superuser_cannot_read_masked_values() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let main = ctl.run("branch connection-string main");
    at(&main, "SELECT pg_create_logical_replication_slot('early', 'test_decoding')");
    for sql in [SETUP, SUBSCRIBE, "CREATE DATABASE forgotten", "COPY public.emptied TO 'store://export'"] {
        at(&main, sql);
    }
    at(&format!("{main}?dbname=forgotten"), SUBSCRIBE);
    at(&format!("{main}?dbname=template1"), "CREATE TABLE t AS SELECT 'secret'");
    let time = at(&main, "SELECT now()");
    let lsn = at(&main, "SELECT pg_current_wal_lsn()");

    let uri = ctl.run(&creation(directory.path(), "outside", SCRIPT));
    let guest = as_guest(&uri);
    let replica = guest.replace(&program.address.to_string(), &program.address_of("reads").to_string());
    assert_eq!(at(&replica, "BEGIN ISOLATION LEVEL SERIALIZABLE; SELECT DISTINCT name FROM people"), "masked");
    assert_eq!(at(&main, "SELECT DISTINCT name FROM people"), "secret");
    assert!(!ctl.run("branch list").contains("staging"));

    refused(&uri, "SELECT 1", "password authentication failed");
    refused(&as_guest(&main), "SELECT 1", "password authentication failed");
    assert_eq!(at(&guest, "SELECT rolname FROM pg_authid WHERE rolpassword IS NOT NULL"), "guest");
    assert_eq!(at(&guest, "SELECT datname FROM pg_database ORDER BY 1"), "postgres\ntemplate1");
    refused(&format!("{guest}&dbname=template1"), "TABLE t", "does not exist");
    assert_eq!(at(&guest, "SELECT DISTINCT name FROM reader"), "masked");
    let dump = client_program("pg_dump", program.address).arg(&guest).output().unwrap();
    assert!(!succeeded("pg_dump", dump).contains("secret"));
    for view in [
        "pg_stats",
        "pg_statistic",
        "pg_attribute",
        "pg_stats_ext",
        "pg_subscription",
        "pg_stat_statements",
        "cron.job_run_details",
    ] {
        assert!(!at(&guest, &format!("TABLE {view}")).contains("secret"), "{view}");
    }
    refused(&guest, "SELECT pg_logical_slot_peek_changes('early', NULL, NULL)", "does not exist");
    at(&guest, "SELECT pg_create_logical_replication_slot('late', 'test_decoding')");
    refused(&guest, &format!("SELECT pg_replication_slot_advance('late', '{lsn}')"), "cannot advance");
    assert_eq!(at(&guest, "SELECT data FROM pg_logical_slot_peek_changes('late', NULL, NULL)"), "");
    let subscribe = format!("CREATE SUBSCRIPTION s CONNECTION '{main}' PUBLICATION everything");
    for sql in ["COPY emptied FROM 'store://export'", "SELECT pg_create_restore_point('p')", &subscribe] {
        refused(&guest, sql, "a masked branch cannot");
    }

    let child = as_guest(&ctl.run("branch create child --parent outside"));
    for uri in [&guest, &replica, &child] {
        refused(uri, &format!("SET alluvium.as_of = '{time}'"), "before the history");
        refused(uri, &format!("SET alluvium.as_of = '{lsn}'"), "before the history");
    }
    for command in [
        "branch create early --parent child",
        "branch restore outside --yes",
        "restore-point create p --branch outside",
    ] {
        ctl.refuses(&format!("{command} --at {lsn}"), "not kept");
    }
    ctl.refuses("branch restore outside --from main --yes", "is masked");
    ctl.refuses("branch restore main --from outside --yes", "is not masked");

    // The branch's own history works, and it stays masked.
    let later = at(&guest, "SELECT now()");
    at(&guest, "DELETE FROM people");
    ctl.run_with("branch restore outside --yes --time", &later);
    program.kill();
    let program = start(directory.path());
    let guest = as_guest(&Ctl::of_dev(&program).run("branch connection-string outside"));
    assert_eq!(at(&guest, "SELECT count(*), min(name) FROM people"), "100|masked");
    refused(&guest, &format!("SET alluvium.as_of = '{time}'"), "before the history");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_unfinished_script_leaves_nothing_open() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let create = |script: &str| creation(directory.path(), "outside", script);
    query(program.address, &format!("CREATE ROLE app LOGIN PASSWORD '{PASSWORD}'"));
    ctl.refuses(&create("SELECT 1;\nSELECT nothing"), "running the script, at line 2");
    ctl.refuses(&create("BEGIN; SELECT 1"), "ended its transaction");
    ctl.refuses(&create("SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(30)"), "not created");
    ctl.refuses(&format!("{} --user app", create("")), "must be superuser");
    ctl.refuses(&creation(directory.path(), "main", ""), "already exists");
    let api = Api { address: program.address_of("watch"), token: "" };
    let without_password = r#"{"user": "postgres", "scripts": {"postgres": ""}}"#;
    let (_, answer) = api.call("POST", "/v1/clusters/dev/branches:createMasked?branchId=outside", without_password);
    assert!(answer.to_string().contains("28P01"), "{answer}");
    let live =
        || ctl.run("branch list").lines().filter(|line| !line.contains("being deleted")).collect::<Vec<_>>().join("\n");
    assert_eq!(live().lines().count(), 2);

    let staging = || live().split(' ').find(|word| word.contains("staging")).map(str::to_owned);
    let name = std::thread::scope(|scope| {
        scope.spawn(|| ctl.refuses(&create("SELECT pg_sleep(60)"), ""));
        wait_for("the script", || {
            staging().is_some_and(|name| ctl.run(&format!("sessions --branch {name}")).contains("pg_sleep"))
        });
        let name = staging().unwrap();
        program.kill();
        name
    });
    let program = start(directory.path());
    let ctl = Ctl::of_dev(&program);
    ctl.refuses("branch connection-string outside", "no branch");
    ctl.refuses(&format!("branch create child --parent {name}"), "staging branch");
    let uri = ctl.run(&format!("branch connection-string {name}"));
    assert_eq!(state(config(&uri.replace("postgres@", "app@")).connect(NoTls).await.map(drop)), "28000");
    connect(&config(&uri)).await;
    let api = Api { address: program.address_of("watch"), token: "" };
    assert!(api.get(&format!("/v1/clusters/dev/branches/{name}"))["expireTime"].is_string());
}

#[test]
fn the_pages_that_a_search_reads_do_not_show_old_keys() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let main = ctl.run("branch connection-string main");
    // The tables of each pair have other keys before the script, and the same keys afterwards.
    let pairs = [("keyed", "PRIMARY KEY"), ("indexed", "UNIQUE")];
    let mut script = "CREATE ROLE guest LOGIN SUPERUSER PASSWORD 'welcome';".to_owned();
    for (name, constraint) in pairs {
        for (table, secrets) in [(format!("{name}_a"), "1, 3000"), (format!("{name}_b"), "2001, 6000")] {
            at(
                &main,
                &format!(
                    "CREATE TABLE {table} (k int {constraint}); INSERT INTO {table} SELECT 2 * generate_series(1, 6000)"
                ),
            );
            at(&main, &format!("INSERT INTO {table} SELECT 2 * generate_series({secrets}) + 1"));
            script += &format!("DELETE FROM {table} WHERE k % 2 = 1;");
        }
    }
    at(&main, "ALTER TABLE keyed_a CLUSTER ON keyed_a_pkey");
    let guest = as_guest(&ctl.run(&creation(directory.path(), "outside", &script)));
    at(&main, &script);
    let pages = |uri: &str, table: String| {
        let search = format!("SELECT k FROM {table} WHERE k BETWEEN 1 AND 4000");
        let plan = at(uri, &format!("SET enable_seqscan = off; EXPLAIN (ANALYZE, BUFFERS, FORMAT JSON) {search}"));
        let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
        ["Shared Hit Blocks", "Shared Read Blocks"]
            .iter()
            .map(|kind| plan[0]["Plan"][kind].as_u64().unwrap())
            .sum::<u64>()
    };
    for (name, _) in pairs {
        assert_ne!(pages(&main, format!("{name}_a")), pages(&main, format!("{name}_b")), "{name}");
        assert_eq!(pages(&guest, format!("{name}_a")), pages(&guest, format!("{name}_b")), "{name}");
    }
    assert_eq!(at(&guest, "SELECT indexrelid::regclass FROM pg_index WHERE indisclustered"), "keyed_a_pkey");
}
