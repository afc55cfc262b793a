//! Routines where scripts cannot reach them: under the server's timers, on its threads' stacks, and on a read replica.

use crate::harness::{Program, config, connect, state};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endless_routines_end_and_others_run_on_replicas() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let client = program.connect().await;
    let definitions = "
        CREATE TABLE t (n int); INSERT INTO t VALUES (20), (22);
        CREATE FUNCTION deep(n int) RETURNS int LANGUAGE plpgsql AS $$ BEGIN RETURN deep(n + 1); END $$;
        CREATE FUNCTION total() RETURNS bigint LANGUAGE plpgsql AS $$ BEGIN RETURN (SELECT sum(n) FROM t); END $$;
        CREATE FUNCTION clear() RETURNS void LANGUAGE sql AS 'DELETE FROM t'";
    client.batch_execute(definitions).await.expect("the definitions");
    assert_eq!(state(client.batch_execute("SELECT deep(0)").await), "54001");

    let lsn: String = client.query_one("SELECT pg_current_wal_lsn()::text", &[]).await.expect("the LSN").get(0);
    let replica = connect(&config(program.address_of("reads"))).await;
    replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'")).await.expect("a setting");
    assert_eq!(replica.query_one("SELECT total()", &[]).await.expect("a function that reads").get::<_, i64>(0), 42);
    assert_eq!(state(replica.batch_execute("SELECT clear()").await), "25006");

    client.batch_execute("SET statement_timeout = 200").await.expect("a setting");
    let endless = "DO $$ BEGIN LOOP BEGIN LOOP END LOOP; EXCEPTION WHEN others THEN END; END LOOP; END $$";
    assert_eq!(state(client.batch_execute(endless).await), "57014");
    program.stop();
}
