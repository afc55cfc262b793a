//! The limits of branches: connections, size and budgets. All sessions here are those of a superuser.

use serde_json::json;
use tokio_postgres::NoTls;

use super::branches::{Ctl, at, config, try_at};
use crate::harness::api::Api;
use crate::harness::cluster::query;
use crate::harness::{Program, connect, state, wait_for};

fn fails(uri: &str, sql: &str, reason: &str) -> bool {
    try_at(uri, sql).is_err_and(|error| error.contains(reason))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn branches_leave_connections_to_main() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start_with(directory.path(), &["--max-connections", "20"]);
    let ctl = Ctl::of_dev(&program);
    let small = ctl.run("branch create small --connections 2");
    let other = ctl.run("branch create other");
    let mut clients = Vec::new();
    for (uri, allowed) in [(&small, 2), (&other, 3)] {
        for _ in 0..allowed {
            clients.push(connect(&config(uri)).await);
        }
        for _ in 0..50 {
            assert_eq!(state(config(uri).connect(NoTls).await.map(drop)), "53300");
        }
    }
    for _ in 0..15 {
        clients.push(program.connect().await);
    }
    clients.clear();
    wait_for("free slots", || try_at(&small, "SELECT 1").is_ok());

    ctl.run("branch limit small --connections 0");
    wait_for("the new limit", || fails(&small, "SELECT 1", "Its limit is 0"));
    ctl.run("branch limit small --cpu-weight 10");
    ctl.run("branch restore small --from main --yes");
    let api = Api { address: program.address_of("watch"), token: "" };
    assert_eq!(api.get("/v1/clusters/dev/branches/small")["limits"], json!({ "connections": 0, "cpuWeight": 10 }));
    assert!(fails(&small, "SELECT 1", "Its limit is 0"));
    ctl.run("branch limit small --reset");
    wait_for("the end of the limit", || try_at(&small, "SELECT 1").is_ok());

    ctl.refuses("branch limit main --connections 1", "cannot have limits");
    for option in [
        "cpu-weight 0",
        "cpu-weight 10000",
        "memory 1MiB",
        "active 0",
        "size 0",
        "size 81920TiB",
        "connections 99999999999",
    ] {
        ctl.refuses(&format!("branch limit small --{option}"), "must be from");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_full_branch_can_only_shrink() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    query(
        program.address,
        "CREATE EXTENSION vector;
        CREATE TABLE t (id int PRIMARY KEY, n int, tags int[], v vector(2), body text);
        INSERT INTO t SELECT g, g, ARRAY[g], ARRAY[g, 1], md5(g::text) FROM generate_series(1, 2000) g;
        CREATE INDEX by_n ON t (n); CREATE INDEX ON t USING gin (tags); CREATE INDEX ON t USING hnsw (v vector_l2_ops);
        CREATE TABLE child (id serial PRIMARY KEY, t int REFERENCES t ON DELETE SET NULL); INSERT INTO child VALUES (1, 1);
        CREATE PUBLICATION everything FOR TABLE t",
    );
    let full = connect(&config(&ctl.run("branch create full --size 1KiB"))).await;
    for sql in [
        "INSERT INTO t (id) VALUES (0)",
        "UPDATE t SET body = body || body",
        "CREATE TABLE more ()",
        "CREATE INDEX ON t (body)",
        "CREATE DATABASE more",
        "COMMENT ON TABLE t IS 'more'",
        "SELECT lo_from_bytea(0, 'more')",
        "WITH gone AS (DELETE FROM t WHERE id = 9) INSERT INTO t (id) SELECT -g FROM generate_series(1, 100) g",
    ] {
        assert_eq!(state(full.batch_execute(sql).await), "53100", "{sql}");
    }
    for sql in [
        "UPDATE t SET n = n + 1 WHERE id = 5",
        "DELETE FROM t WHERE id = 1",
        "DELETE FROM t WHERE id > 100",
        "DROP INDEX CONCURRENTLY by_n",
        "ALTER TABLE t DROP n",
        "TRUNCATE t, child RESTART IDENTITY",
        "DROP TABLE t CASCADE",
    ] {
        full.batch_execute(sql).await.unwrap_or_else(|error| panic!("{sql}: {error:?}"));
    }

    let roomy = ctl.run("branch create roomy --size 2MiB");
    let rows = |count: u32| format!("SELECT repeat('x', 500) FROM generate_series(1, {count})");
    assert!(fails(&roomy, &format!("CREATE TABLE wide AS {}", rows(40_000)), "size limit"));
    wait_for("the pages of the failed load", || try_at(&roomy, "CREATE TABLE wide (a text)").is_ok());
    assert!(fails(&roomy, &format!("INSERT INTO wide {}", rows(40_000)), "size limit"));
    let insert = format!("INSERT INTO wide {}", rows(500));
    assert!((0..10).any(|_| fails(&roomy, &insert, "size limit")));
    at(&roomy, "TRUNCATE wide");
    wait_for("the pages of the truncated table", || try_at(&roomy, &insert).is_ok());
    assert_eq!(at(&roomy, "SELECT count(*) FROM t"), "2000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_budget_of_a_branch_binds_its_superuser() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start(directory.path());
    let ctl = Ctl::of_dev(&program);
    let trial = ctl.run("branch create trial --memory 16MiB --active 2 --cpu-weight 10");
    let client = connect(&config(&trial)).await;
    let large = "SELECT cardinality(array_agg(repeat(g::text, 200))) FROM generate_series(1, 40000) g";
    assert_eq!(state(client.batch_execute(large).await), "53200");
    at(&trial, "CREATE ROLE free LOGIN; ALTER ROLE free SET alluvium.budget_time = '1h'");
    let free = connect(&config(&trial.replace("postgres@", "free@"))).await;
    ctl.run("branch limit trial --statement-time 200ms");
    wait_for("the new limit", || fails(&trial, "SELECT pg_sleep(1)", "cancel"));
    for session in [&client, &free] {
        assert_eq!(state(session.batch_execute("SELECT pg_sleep(30)").await), "57014");
    }

    let api = Api { address: program.address_of("watch"), token: "" };
    let listed = api.get("/v1/clusters/dev/branches/main/budgets");
    let budget = listed["budgets"].as_array().unwrap().iter().find(|one| one["branch"] == "trial").unwrap();
    assert_eq!(budget["branchWeight"], 10);
    let chart = || api.get("/v1/clusters/dev/branches/main/charts?charts=budgetCpu&seconds=60").to_string();
    wait_for("the chart", || chart().contains("\"trial\""));
}
