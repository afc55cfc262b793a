//! The state of a session and of its transaction either reaches the replica, or keeps the query on the primary.

use tempfile::TempDir;
use tokio_postgres::{Client, NoTls};

use super::{FORWARDED, SPIN, answer, force, run, until};
use crate::harness::api::Api;
use crate::harness::tools::psql;
use crate::harness::{Program, config, connect};

struct Bed {
    program: Program,
    client: Client,
    _directory: TempDir,
}

impl Bed {
    async fn start() -> Bed {
        let _directory = tempfile::tempdir().expect("a temporary directory");
        let options = ["--memory", "4GiB", "--replicas", "1", "--read-listen", "127.0.0.1:0"];
        let program = Program::start_with(_directory.path(), &options);
        let client = program.connect().await;
        run(
            &client,
            "CREATE TABLE t (id int PRIMARY KEY, tenant text); INSERT INTO t VALUES (1, 'a'), (2, 'b'), (3, 'b')",
        )
        .await;
        force(&client).await;
        Bed { program, client, _directory }
    }

    async fn run(&self, sql: &str) {
        run(&self.client, sql).await;
    }

    async fn check(&self, sql: &str, expected: &str, forwarded: f64) {
        let before = self.program.metric(FORWARDED);
        assert_eq!(answer(&self.client, sql).await, expected, "{sql}");
        assert_eq!(self.program.metric(FORWARDED) - before, forwarded, "the number of forwarded queries in {sql}");
    }

    async fn forwards(&self, sql: &str, expected: &str) {
        self.check(sql, expected, 1.0).await;
    }

    async fn stays(&self, sql: &str, expected: &str, reason: &str) {
        self.check(sql, expected, 0.0).await;
        self.explains(&format!("ANALYZE {sql}"), reason).await;
    }

    async fn explains(&self, sql: &str, text: &str) {
        let plan = answer(&self.client, &format!("EXPLAIN {sql}")).await;
        assert!(plan.contains(text), "{sql}: {plan}");
    }

    /// Defines `f()` as a STABLE routine that hides all its errors.
    async fn define(&self, body: &str) {
        let head =
            "CREATE OR REPLACE FUNCTION f() RETURNS text STABLE LANGUAGE plpgsql AS $$ DECLARE c refcursor := 'c';";
        let handler = "EXCEPTION WHEN OTHERS OR query_canceled THEN RETURN 'caught'";
        self.run(&format!("{head} v text; BEGIN {body}; {handler}; END $$")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn roles_settings_and_parameters_reach_the_replica() {
    let bed = Bed::start().await;
    bed.run(
        "CREATE ROLE reader; GRANT SELECT ON t TO reader; ALTER TABLE t ENABLE ROW LEVEL SECURITY;
         CREATE POLICY own ON t USING (tenant = current_setting('app.tenant', true));
         CREATE FUNCTION total() RETURNS int8 STABLE SECURITY DEFINER LANGUAGE sql AS 'SELECT count(*) FROM t'",
    )
    .await;
    bed.forwards("SET ROLE reader; SELECT count(*), total(), user, session_user FROM t", "0|3|reader|postgres").await;
    bed.forwards("SET app.tenant = a; SELECT id FROM t", "1").await;
    bed.forwards("BEGIN; SET LOCAL app.tenant = b; SELECT sum(id) FROM t; COMMIT", "5").await;
    bed.forwards("SET SESSION AUTHORIZATION reader; SELECT id, session_user FROM t", "1|reader").await;
    bed.run("RESET SESSION AUTHORIZATION; SET TIME ZONE -3.5; SET DateStyle = German").await;
    bed.forwards("SELECT to_timestamp(id)::text FROM t WHERE id = 1", "31.12.1969 20:30:01 -03:30").await;
    let all = answer(&bed.client, "SELECT string_agg(format('current_setting(%L)', name), ',') FROM pg_settings").await;
    bed.run("BEGIN").await;
    let expected = answer(&bed.client, &format!("SELECT now(), {all} WHERE random() < 2")).await;
    bed.forwards(&format!("SELECT now(), {all}; COMMIT"), &expected).await;

    // The later statements of each loop share a plan.
    let before = bed.program.metric(FORWARDED);
    let prepared = bed.client.prepare("SELECT $2::int8[], id FROM t WHERE id = $1").await.unwrap();
    for id in [1, 2, 3, 2, 1, 3] {
        let row = bed.client.query_one(&prepared, &[&id, &vec![Some(7_i64), None]]).await.unwrap();
        assert_eq!((row.get::<_, Vec<Option<i64>>>(0), row.get::<_, i32>(1)), (vec![Some(7), None], id));
        let text = format!("SELECT id + $1 FROM t WHERE id = {id}");
        let rows = bed.client.query_typed(&text, &[(&10, tokio_postgres::types::Type::INT4)]).await.unwrap();
        assert_eq!(rows[0].get::<_, i32>(0), id + 10);
        bed.forwards(&format!("SELECT id FROM t WHERE id = {id}"), &id.to_string()).await;
    }
    assert_eq!(bed.program.metric(FORWARDED) - before, 18.0);
    bed.forwards("PREPARE p (int) AS SELECT tenant FROM t WHERE id = $1; EXECUTE p (1 + 1)", "b").await;
    bed.explains("ANALYZE EXECUTE p (1)", "Forwarding: runs on replica-").await;
    bed.explains("(FORMAT json) TABLE t", "\"Forwarding\": \"runs on replica-").await;
    bed.run("CREATE SCHEMA other; CREATE TABLE other.t AS SELECT 2 AS id, 'other' AS tenant").await;
    bed.forwards("SET search_path = other; EXECUTE p (2); RESET search_path", "other").await;
    let then = answer(&bed.client, "PREPARE frozen AS SELECT 'now'::timestamptz; EXECUTE frozen").await;
    bed.stays("EXECUTE frozen", &then, "time of planning").await;

    let before = bed.program.metric(FORWARDED);
    let script =
        "SET alluvium.forward = force; SET client_encoding = LATIN1; SELECT chr(232 + id) FROM t WHERE id = 1;";
    assert_eq!(psql(bed.program.address, &["-Atq"], script).stdout, b"\xE9\n");
    assert_eq!(bed.program.metric(FORWARDED) - before, 1.0);

    bed.run("SET alluvium.forward = on").await;
    bed.stays("SELECT count(*) FROM t", "3", "below alluvium.forward_cost").await;
    bed.run("SET alluvium.forward_cost = 0").await;
    until(&bed.client, "EXPLAIN TABLE t", |plan| plan.contains("runs on replica-")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_routine_does_not_lose_the_rows_that_it_has_read_on_the_replica() {
    let bed = Bed::start().await;
    let other = bed.program.connect().await;
    bed.define("RETURN (SELECT count(*) FROM t)").await;
    for (level, expected) in [("READ COMMITTED", "3"), ("REPEATABLE READ", "40001")] {
        bed.run(&format!("BEGIN ISOLATION LEVEL {level}")).await;
        run(&other, "BEGIN; TRUNCATE t; INSERT INTO t VALUES (1)").await;
        let commit = async {
            until(&other, "SELECT count(*) FROM pg_locks WHERE NOT granted", |waits| waits == "1").await;
            run(&other, "COMMIT").await;
        };
        assert_eq!(tokio::join!(answer(&bed.client, "SELECT f()"), commit).0, expected);
        bed.run("ROLLBACK").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_reads_the_snapshot_of_its_transaction() {
    const COUNT: &str = "SELECT count(*) FROM t";
    let mut bed = Bed::start().await;
    let other = bed.program.connect().await;
    bed.define("RETURN (SELECT count(*) FROM t)").await;
    bed.forwards("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT f()", "3").await;
    assert_eq!(answer(&other, "SET lock_timeout = 1; TRUNCATE t").await, "55P03");
    run(&other, "INSERT INTO t VALUES (4)").await;
    bed.forwards(COUNT, "3").await;
    run(&other, "CREATE OR REPLACE FUNCTION f() RETURNS text STABLE RETURN 'new'").await;
    bed.stays("SELECT f(), count(*) FROM t", "new|3", "the schema has changed").await;
    bed.run("COMMIT; BEGIN; INSERT INTO t VALUES (5)").await;
    bed.stays(COUNT, "5", "has written").await;
    bed.run("SET LOCAL synchronous_commit = off; COMMIT").await;
    bed.forwards(COUNT, "5").await;
    bed.stays("SELECT id FROM t WHERE id = 1 FOR UPDATE", "1", "locks rows").await;
    bed.run("BEGIN ISOLATION LEVEL SERIALIZABLE").await;
    bed.stays(COUNT, "5", "SERIALIZABLE").await;
    bed.run("COMMIT; BEGIN ISOLATION LEVEL SERIALIZABLE READ ONLY DEFERRABLE").await;
    bed.forwards(COUNT, "5").await;
    bed.run("COMMIT; CREATE TEMP TABLE t ()").await;
    bed.stays(COUNT, "0", "temporary objects").await;
    bed.run("DROP TABLE pg_temp.t").await;
    bed.forwards(COUNT, "5").await;

    let before = bed.program.metric(FORWARDED);
    let transaction = bed.client.transaction().await.unwrap();
    let portal = transaction.bind("TABLE t", &[]).await.unwrap();
    assert_eq!(transaction.query_portal(&portal, 2).await.unwrap().len(), 2);
    transaction.commit().await.unwrap();
    assert_eq!(bed.program.metric(FORWARDED), before);

    // The pool of `main` must not answer for a branch, although it has the same LSNs.
    let api = Api { address: bed.program.address_of("watch"), token: "" };
    assert_eq!(api.call("POST", "/v1/clusters/dev/branches?branchId=trial", "{}").0, 200);
    let trial = connect(bed.program.config().options("-c alluvium.branch=trial -c alluvium.forward=force")).await;
    run(&trial, "DELETE FROM t WHERE id = 1").await;
    bed.run("SET alluvium.as_of = 'now'").await;
    run(&other, "INSERT INTO t SELECT generate_series(6, 1000)").await;
    assert_eq!(answer(&trial, COUNT).await, "4");
    assert!(answer(&trial, "EXPLAIN TABLE t").await.contains("no read pool"));
    bed.stays(COUNT, "5", "alluvium.as_of").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_routine_hides_what_only_the_primary_knows() {
    let bed = Bed::start().await;
    bed.run(
        "CREATE SEQUENCE s; SELECT nextval('s'); DECLARE c CURSOR WITH HOLD FOR SELECT 'held';
         CREATE TABLE wide (key text PRIMARY KEY); INSERT INTO wide VALUES (repeat('k', 40));
         CREATE FUNCTION loud() RETURNS int VOLATILE LANGUAGE plpgsql AS 'BEGIN RETURN 1; END'",
    )
    .await;
    let process = answer(&bed.client, "SELECT pg_backend_pid()").await;
    for (body, expected, reason) in [
        ("RETURN pg_backend_pid()", &*process, "pg_backend_pid()"),
        ("EXECUTE 'SELECT pg_is_in_recovery()' INTO v; RETURN v", "false", "pg_is_in_recovery()"),
        ("RETURN currval('s')", "1", "currval()"),
        ("RETURN (SELECT last_value FROM s)", "1", "the primary, because"),
        ("RETURN pg_try_advisory_xact_lock(1)", "true", "advisory"),
        ("RETURN set_config('app.seen', 'yes', false)", "yes", "set_config()"),
        ("RETURN (SELECT count(*) FROM pg_cursors WHERE name = 'c')", "1", "pg_cursors"),
        ("RETURN loud()", "1", "loud()"),
        ("FETCH c INTO v; RETURN v", "held", "34000"),
        ("c := NULL; OPEN c FOR SELECT; RETURN 'open'", "open", "opens a cursor"),
        ("RAISE out_of_memory", "caught", "53200"),
        ("RAISE NOTICE 'once'; RETURN 'told'", "told", "notice"),
    ] {
        bed.define(body).await;
        bed.stays("SELECT f()", expected, reason).await;
    }
    let told = psql(bed.program.address, &["-Atq"], "SET alluvium.forward = force; SELECT f();").stderr;
    assert_eq!(String::from_utf8_lossy(&told).matches("once").count(), 1);
    bed.define("RETURN (SELECT max(tenant::int) FROM t)").await;
    bed.forwards("SELECT f()", "caught").await;

    run(&bed.program.connect().await, "ALTER FUNCTION f SET app.new = 1").await;
    bed.check("SELECT f()", "caught", 0.0).await;
    bed.forwards("SELECT current_setting('app.new'), f()", "|caught").await;

    // The replica has sent many rows when it meets the call, or the error.
    bed.define("RETURN pg_is_in_recovery()").await;
    let late = "SELECT CASE WHEN n = 30000 THEN f() ELSE 'x' END FROM generate_series(1, 30000) AS n";
    bed.check(late, &format!("{}false", "x,".repeat(29_999)), 0.0).await;
    bed.check("SELECT 1 / (30000 - n) FROM generate_series(1, 30000) AS n", "22012", 0.0).await;

    for shown in ["ctid", "ctid::text"] {
        bed.run("UPDATE wide SET key = key || 'k'").await;
        let alias = answer(&bed.client, &format!("SELECT {shown} FROM wide")).await;
        assert_eq!(answer(&bed.client, &format!("SELECT count(*) FROM wide WHERE ctid = '{alias}'")).await, "1");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_beyond_a_bound_runs_on_the_primary() {
    use futures::TryStreamExt;

    let bed = Bed::start().await;
    for (bytes, forwarded) in [(15 << 20, 1.0), (160 << 20, 1.0)] {
        let row = bed.client.query_one("SELECT length($1::bytea)", &[&vec![0_u8; bytes]]).await.unwrap();
        assert_eq!((row.get::<_, i32>(0) as usize, bed.program.metric(FORWARDED)), (bytes, forwarded));
    }
    for (mib, forwarded) in [(8, 2.0), (640, 2.0)] {
        let rows =
            bed.client.query_raw("SELECT repeat('x', 1 << 20) FROM generate_series(1, $1)", [mib]).await.unwrap();
        let count = rows.try_fold(0, |count, _| async move { Ok(count + 1) }).await.unwrap();
        assert_eq!((count, bed.program.metric(FORWARDED)), (mib, forwarded));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cancel_or_a_timeout_ends_the_query_on_the_replica() {
    const RUNNING: &str = "SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT spin()'";
    let bed = Bed::start().await;
    let replica = connect(&config(bed.program.address_of("reads"))).await;
    bed.run(SPIN).await;
    let cancel = async {
        until(&replica, RUNNING, |count| count == "1").await;
        let waits = "SELECT wait_event FROM pg_stat_activity WHERE query = 'SELECT spin()'";
        assert_eq!(answer(&bed.program.connect().await, waits).await, "ReadPool");
        bed.client.cancel_token().cancel_query(NoTls).await.unwrap();
    };
    assert_eq!(tokio::join!(answer(&bed.client, "SELECT spin()"), cancel).0, "57014");
    let impatient = bed.program.connect().await;
    run(&impatient, "SET alluvium.forward = force; SET statement_timeout = 200").await;
    assert_eq!(answer(&impatient, "SELECT spin()").await, "57014");
    until(&replica, RUNNING, |count| count == "0").await;

    // While all slots of the replica are taken, any number of further queries run on the primary.
    let slots = (8 * std::thread::available_parallelism().unwrap().get()).min(64);
    for _ in 0..slots {
        let client = bed.program.connect().await;
        run(&client, "SET alluvium.forward = force").await;
        tokio::spawn(async move { answer(&client, "SELECT spin()").await });
    }
    until(&replica, RUNNING, |count| count == slots.to_string()).await;
    bed.check(&"SELECT 1 WHERE false;".repeat(10 * slots), "", 0.0).await;
    bed.explains("TABLE t", "is busy").await;
}
