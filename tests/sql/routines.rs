//! Routines where scripts cannot reach them: under the server's timers, on its threads' stacks, and on a read replica.

use std::time::Duration;

use tokio_postgres::{AsyncMessage, NoTls};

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

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn notices_and_commits_of_a_running_block_reach_clients() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &[]);
    let other = program.connect().await;
    other.batch_execute("CREATE TABLE t (n int)").await.expect("a table");
    let (client, mut connection) = config(program.address).connect(NoTls).await.expect("a connection");
    let block = "DO $$ BEGIN
        INSERT INTO t VALUES (1); COMMIT; RAISE NOTICE 'waiting';
        WHILE (SELECT count(*) FROM t) < 2 LOOP PERFORM pg_sleep(0.01); END LOOP; END $$";
    let running = tokio::spawn(async move { client.batch_execute(block).await });
    let message = std::future::poll_fn(|task| connection.poll_message(task));
    let message = tokio::time::timeout(Duration::from_secs(60), message).await.expect("a notice before the block ends");
    assert!(matches!(message, Some(Ok(AsyncMessage::Notice(notice))) if notice.message() == "waiting"));
    tokio::spawn(connection);
    assert_eq!(other.execute("INSERT INTO t SELECT n + 1 FROM t", &[]).await.expect("an insert"), 1);
    running.await.expect("the task").expect("the block");
    program.stop();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_transaction_timeout_begins_anew_after_each_commit() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start(directory.path());
    let client = program.connect().await;
    client.batch_execute("SET transaction_timeout = '3s'").await.expect("a setting");
    let batches = "DO $$ BEGIN FOR i IN 1 .. 20 LOOP PERFORM pg_sleep(0.2); COMMIT; END LOOP; END $$";
    client.batch_execute(batches).await.expect("no transaction is long");
    assert!(client.batch_execute("SELECT pg_sleep(30)").await.is_err());
    program.stop();
}
