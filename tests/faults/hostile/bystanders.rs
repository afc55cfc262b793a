//! Attacks that take several statements or sessions, and what other sessions see of them.

use std::time::Duration;

use futures::future::join_all;

use super::Server;
use crate::harness::raw::Raw;
use crate::harness::{connect, state};

const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn point_work_that_runs_long_holds_no_worker() {
    let server = Server::start().await;
    let attack = async || {
        let client = connect(server.program.config().user("hostile")).await;
        // The plan of an INSERT does not show the expressions of indexes.
        let setup = "CREATE TEMP TABLE t (x int); CREATE INDEX ON t ((jsonb_path_exists(
            (repeat('[', x) || '1' || repeat(']', x))::jsonb, 'strict $.**.**.**.**.**.** ? (@ == 2)')))";
        client.batch_execute(setup).await.expect("the table is made");
        let insert = client.prepare("INSERT INTO t VALUES ($1)").await.expect("it is prepared");
        for _ in 0..10 {
            client.execute(&insert, &[&0]).await.expect("a short row");
        }
        client.batch_execute("SET statement_timeout = 1000").await.expect("a setting");
        state(client.execute(&insert, &[&300]).await)
    };
    let workers = std::thread::available_parallelism().map_or(2, usize::from);
    let states = tokio::time::timeout(PATIENCE, join_all((0..=workers).map(|_| attack()))).await;
    assert!(states.expect("the timeouts fire").iter().all(|state| state == "57014"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_that_does_not_read_can_be_terminated() {
    let server = Server::start().await;
    let mut deaf = Raw::ready(&server.program);
    let owner = server.program.connect().await;
    deaf.message(b'Q', b"BEGIN; LOCK few; SELECT repeat('x', 10000) FROM generate_series(1, 100000)\0");
    deaf.read_until(b'D');
    tokio::time::sleep(Duration::from_millis(500)).await;
    let terminate = "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE mode = 'AccessExclusiveLock'; TABLE few";
    tokio::time::timeout(PATIENCE, owner.batch_execute(terminate)).await.expect("the lock is freed").expect("a read");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sessions_that_hoard_memory_between_statements_are_terminated() {
    let server = Server::start().await;
    let mut hoarders = Vec::new();
    for _ in 0..11 {
        let client = connect(server.program.config().user("hostile")).await;
        for number in 0..150 {
            let keep = format!("SELECT set_config('a.v{number}', repeat(repeat('x', 1000), 400), false) IS NULL");
            if client.batch_execute(&keep).await.is_err() {
                break;
            }
        }
        hoarders.push(client);
        let resident_bytes = super::usage(server.program.id()).expect("the server runs").0;
        assert!(resident_bytes < 640 << 20, "{} MiB are resident", resident_bytes >> 20);
    }
    assert!(hoarders.iter().any(|client| client.is_closed()) && !server.bystander.is_finished());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_role_that_fills_the_catalog_is_refused_and_others_are_not() {
    let server = Server::start().await;
    let roles = "CREATE ROLE modest LOGIN; GRANT CREATE ON SCHEMA public TO hostile, modest";
    server.program.connect().await.batch_execute(roles).await.expect("the roles are made");
    let begin = async |role: &str, number: usize, bytes: usize| {
        let head = format!("CREATE FUNCTION f{number}() RETURNS int LANGUAGE sql AS %L");
        let create = format!("DO $$ BEGIN EXECUTE format('{head}', repeat(',', {bytes})); END $$");
        let client = connect(server.program.config().user(role)).await;
        client.batch_execute(&format!("BEGIN; SET check_function_bodies = off; {create}")).await.map(|()| client)
    };
    let create = async |role: &str, number, bytes| begin(role, number, bytes).await?.batch_execute("COMMIT").await;
    // A quarter of 512 MiB. Open transactions count, too.
    let mut open = Vec::new();
    for number in 0..7 {
        match number {
            ..4 => create("hostile", number, 18_000_000).await.expect("there is room"),
            _ => open.push(begin("hostile", number, 18_000_000).await.expect("there is room")),
        }
    }
    assert_eq!(state(create("hostile", 7, 18_000_000).await), "53200");
    for client in open {
        client.batch_execute("COMMIT").await.expect("it was admitted");
    }
    create("postgres", 8, 18_000_000).await.expect("a superuser is not limited");
    assert_eq!(state(create("hostile", 7, 1000).await), "53200");
    create("modest", 9, 100_000).await.expect("a role that owns little goes on");
    server.hostile.batch_execute("DROP FUNCTION f0, f1, f2").await.expect("dropping takes no room");
    // The bystander, background work and sessions that are closing may still hold the old catalog.
    let admitted = async {
        while let Err(error) = create("hostile", 7, 1000).await {
            assert_eq!(state(Err::<(), _>(error)), "53200");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    tokio::time::timeout(PATIENCE, admitted).await.expect("there is room again");
    assert!(!server.bystander.is_finished());
}
