//! Current reads: a statement on a replica sees every acknowledged commit, or fails. Its transaction IDs agree with what it sees.
//!
//! Most tests hold back the log's messages to the replica, so that a statement which does not wait is certain to be stale.

use std::net::{SocketAddr, TcpStream};
use std::process::Command;

use tempfile::TempDir;
use tokio::runtime::Runtime;
use tokio_postgres::NoTls;

use crate::harness::cluster::{Cluster, metric};
use crate::harness::conversation::{Conversation, FLUSH, Reply, SYNC, execute, frame, parse, query};
use crate::harness::gateway::{Session, knock};
use crate::harness::proxy::Wires;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::succeeded;
use crate::harness::{Program, binary, config, connect, state, wait_for};

const SCHEMA: &str = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)";
const CURRENT: &str = "SET alluvium.replica_reads = current; SET alluvium.max_lag = '40s'";
const READ: &str = "SELECT n FROM t WHERE id = 1";
const WRITE: &str = "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n";
const WAITERS: &str = "pg_stat_activity WHERE wait_event = 'CurrentRead'";

/// A compute with its own way to the log.
struct Node {
    tier: Tier,
    wires: Wires,
}

impl Node {
    fn connect(&self) -> Session {
        let address = self.tier.address("psql");
        // The port is closed while the compute changes its branch.
        wait_for("an open port", || TcpStream::connect(address).is_ok());
        Conversation::begin(knock(address, "user\0postgres\0"))
    }

    /// Holds back all that the log sends to this compute.
    fn deafen(&self) {
        self.wires.cut("log", "");
    }
}

/// A log and a page server.
struct Storage {
    _pages: Tier,
    log: TestLog,
    runtime: Runtime,
    directory: TempDir,
}

fn start(line: &str, log: SocketAddr) -> Tier {
    let line = format!("{line} --log {log} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 128MiB");
    Tier::start(&Vec::from_iter(line.split_whitespace()))
}

impl Storage {
    fn start() -> Storage {
        let directory = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(directory.path().join("rules"), "host all all all trust").expect("it can be written");
        let runtime = Runtime::new().expect("a runtime");
        let log = runtime.block_on(TestLog::start(&directory.path().join("log")));
        let root = directory.path().display();
        let pages =
            start(&format!("pageserver --shards 1 --store file://{root}/objects --data-dir {root}/pages"), log.address);
        Storage { _pages: pages, log, runtime, directory }
    }

    fn compute(&self, options: &str) -> Node {
        let wires = Wires::default();
        let listener = self.runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("it is bound");
        let _runtime = self.runtime.enter();
        wires.lead(listener, "log", self.log.address);
        let root = self.directory.path().display();
        let line = format!("compute {options} --hba-file {root}/rules --temp-dir {root}/{}", address.port());
        Node { tier: start(&line, address), wires }
    }
}

/// A primary with a writer, and a replica with a reader that wants current reads and an observer that does not.
struct Scene {
    writer: Session,
    reader: Session,
    observer: Session,
    primary: Node,
    replica: Node,
    storage: Storage,
}

impl Scene {
    fn start() -> Scene {
        let storage = Storage::start();
        let primary = storage.compute("");
        let mut writer = primary.connect();
        writer.text(SCHEMA);
        let replica = storage.compute("--replica");
        let mut reader = replica.connect();
        reader.text(CURRENT);
        assert_eq!(reader.text(READ), "0");
        Scene { writer, reader, observer: replica.connect(), primary, replica, storage }
    }

    fn await_waiters(&mut self, count: usize) {
        let waiters = format!("SELECT count(*) FROM {WAITERS}");
        wait_for("the wait event", || self.observer.text(&waiters) == count.to_string());
    }

    /// Commits `write` unknown to the replica, and sends messages that must wait for it. Returns the writer's rows and the reply.
    fn after(&mut self, write: &str, messages: &[u8]) -> (String, Reply) {
        println!("{write}: {:?}", String::from_utf8_lossy(messages));
        self.replica.deafen();
        let written = self.writer.text(write);
        self.reader.send(messages);
        self.await_waiters(1);
        self.replica.wires.mend();
        let reply = self.reader.reply();
        (written, reply)
    }

    /// Checks that the last row for some messages has a value that was just committed.
    #[track_caller]
    fn check(&mut self, messages: &[u8]) {
        let (written, reply) = self.after(WRITE, messages);
        assert_eq!(reply.rows.last(), Some(&written), "{reply:?}");
    }
}

fn synced(messages: &[Vec<u8>]) -> Vec<u8> {
    [&messages.concat(), SYNC].concat()
}

#[test]
fn every_way_to_read_waits() {
    let mut scene = Scene::start();
    scene.writer.text(&format!(
        "CREATE PROCEDURE p(OUT n int) LANGUAGE sql AS '{READ}';
        CREATE FUNCTION f() RETURNS int LANGUAGE sql SET alluvium.replica_reads = current AS '{READ}'"
    ));
    scene.check(&synced(&[parse("named", "SELECT n FROM t WHERE id = $1"), execute("named", &["1"])]));
    // Repeated texts and shapes get cached plans.
    for round in 1..=3 {
        scene.check(&query(READ));
        scene.check(&query(&format!("{READ} AND n > -{round}")));
        scene.check(&synced(&[execute("named", &["1"])]));
    }
    for sql in [
        format!("/* no keyword comes first */ ({READ})"),
        format!("RESET alluvium.replica_reads; {CURRENT}; {READ}"),
        format!("PREPARE s AS {READ}; EXECUTE s"),
        format!("DECLARE c CURSOR WITH HOLD FOR {READ}; FETCH c"),
        format!("DO $$ BEGIN PERFORM set_config('my.n', ({READ})::text, false); END $$; SHOW my.n"),
        "CALL p(NULL)".to_owned(),
        "SET LOCAL alluvium.replica_reads = 'any'; SELECT f()".to_owned(),
    ] {
        scene.check(&query(&sql));
    }
    assert_eq!(scene.after("INSERT INTO t VALUES (2)", &query("COPY t TO STDOUT")).1.tag, "COPY 2");

    // The wait of an earlier message does not cover one that the client sends later.
    scene.reader.send(&[&parse("", READ), FLUSH].concat());
    scene.reader.read_until(b"1");
    scene.check(&synced(&[execute("", &[])]));

    let function: u32 = scene.writer.text("SELECT 'pg_backend_pid'::regproc::oid").parse().unwrap();
    let call = frame(b'F', &[&function.to_be_bytes()[..], &[0; 6]].concat());
    assert_eq!(scene.after(WRITE, &call).1.kinds, "VZ");
}

#[test]
fn lock_leaves_the_snapshot_to_the_first_query() {
    let mut scene = Scene::start();
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        for statement in ["LOCK t IN ACCESS SHARE MODE", "SET CONSTRAINTS ALL DEFERRED", "UNLISTEN *"] {
            for messages in [query(statement), synced(&[parse("", statement), execute("", &[])])] {
                scene.reader.text(&format!("BEGIN ISOLATION LEVEL {level}"));
                scene.reader.send(&messages);
                assert_eq!(scene.reader.reply().error, None);
                let written = scene.writer.text(WRITE);
                assert_eq!(scene.reader.text(READ), written, "{level}: {statement}");
                scene.writer.text(WRITE);
                assert_eq!(scene.reader.text(READ), written, "the snapshot stays");
                scene.reader.text("COMMIT");
            }
        }
    }
}

#[test]
fn each_statement_of_a_request_waits_once() {
    let mut scene = Scene::start();
    let read = [parse("", READ), frame(b'D', b"S\0"), execute("", &[])].concat();
    let mut expected = 1.0;
    for (messages, waits) in [
        (synced(&[read.clone(), read]), 2.0),
        (query(&format!("BEGIN; {READ}; {READ}; COMMIT")), 2.0),
        (query(&format!("BEGIN ISOLATION LEVEL REPEATABLE READ; {READ}; {READ}; COMMIT")), 1.0),
        (query("DO $$ BEGIN PERFORM FROM t; PERFORM FROM t; COMMIT; PERFORM FROM t; END $$"), 2.0),
    ] {
        scene.reader.send(&messages);
        assert_eq!(scene.reader.reply().error, None);
        expected += waits;
        let total = || metric(&scene.replica.tier, "alluvium_replica_current_reads_total");
        wait_for("the metric", || total() >= expected);
        assert_eq!(total(), expected, "{:?}", String::from_utf8_lossy(&messages));
    }
}

#[test]
fn the_catalog_is_current() {
    let mut scene = Scene::start();
    let describe = synced(&[parse("", "TABLE fresh"), frame(b'D', b"S\0")]);
    assert_eq!(scene.after("CREATE TABLE fresh AS SELECT 1 AS a", &describe).1.kinds, "1tTZ");
    for _ in 0..3 {
        scene.reader.text("TABLE fresh");
    }
    assert_eq!(scene.after("ALTER TABLE fresh ADD b int DEFAULT 2", &query("TABLE fresh")).1.rows, ["1|2"]);
    scene.after("CREATE TYPE mood AS ENUM ()", &synced(&[parse("mood", "SELECT $1::mood")]));
    assert_eq!(
        scene.after("ALTER TYPE mood ADD VALUE 'glad'", &synced(&[execute("mood", &["glad"])])).1.rows,
        ["glad"]
    );
    assert_eq!(scene.after("CREATE ROLE guest; GRANT SELECT ON t TO guest", &query("SET ROLE guest")).1.error, None);
    scene.reader.text(READ);
    assert_eq!(scene.after("REVOKE SELECT ON t FROM guest", &query(READ)).1.state(), Some("42501"));
}

#[test]
fn a_snapshot_is_current_at_every_isolation_level() {
    let mut scene = Scene::start();
    scene.writer.text("SET default_transaction_isolation = serializable");
    for level in ["READ UNCOMMITTED", "READ COMMITTED", "REPEATABLE READ", "SERIALIZABLE", "SERIALIZABLE DEFERRABLE"] {
        scene.reader.text(&format!("BEGIN ISOLATION LEVEL {level}"));
        scene.check(&query(READ));
        if level.starts_with("READ") {
            scene.check(&query(READ));
        } else {
            scene.replica.deafen();
            assert_ne!(scene.writer.text(WRITE), scene.reader.text(READ));
        }
        scene.reader.text("COMMIT");
    }
    scene.replica.wires.mend();

    // An open serializable transaction holds the safe snapshot back.
    let mut pivot = scene.primary.connect();
    pivot.text(&format!("BEGIN ISOLATION LEVEL SERIALIZABLE; {READ}"));
    let written = scene.writer.text(WRITE);
    assert_eq!(scene.reader.text(READ), written);
    scene.reader.text("SET default_transaction_isolation = serializable; SET alluvium.max_lag = 300");
    assert_eq!(scene.reader.run(READ).state(), Some("55000"));
    pivot.text("COMMIT");
    scene.reader.text(CURRENT);
    assert_eq!(scene.reader.text(READ), written);
}

#[test]
fn a_wait_can_be_ended_and_leaves_the_session_usable() {
    let mut scene = Scene::start();
    scene.replica.deafen();
    scene.writer.text(WRITE);
    // The first statement is awaited by the connection's task, and the second blocks its thread.
    for sql in [READ, "SET ROLE postgres"] {
        scene.reader.send(&query(sql));
        scene.await_waiters(1);
        scene.observer.text(&format!("SELECT pg_cancel_backend(pid) FROM {WAITERS}"));
        assert_eq!(scene.reader.reply().state(), Some("57014"));
        for (setting, expected) in [("statement_timeout", "57014"), ("alluvium.max_lag", "55000")] {
            assert_eq!(scene.reader.run(&format!("BEGIN; SET LOCAL {setting} = 50; {sql}")).state(), Some(expected));
            assert_eq!(scene.reader.run(READ).state(), Some("25P02"));
            scene.reader.text("/* a comment */ ROLLBACK");
        }
    }
    assert_eq!(scene.reader.text(&format!("SET alluvium.replica_reads = 'any'; {READ}")), "0");
    scene.reader.send(&query(&format!("{CURRENT}; {READ}")));
    scene.await_waiters(1);
    scene.reader.stream.shutdown(std::net::Shutdown::Both).unwrap();
    scene.await_waiters(0);
}

#[test]
fn a_deposed_primary_misleads_no_reader() {
    let mut scene = Scene::start();
    scene.writer.text(CURRENT);
    scene.primary.deafen();
    let successor = scene.storage.compute("");
    let mut deposed = std::mem::replace(&mut scene.writer, successor.connect());
    scene.check(&query(READ));
    let reply = deposed.run(&format!("SET statement_timeout = 200; {READ}"));
    assert!(reply.rows.is_empty() && reply.error.is_some(), "{reply:?}");
}

#[test]
fn a_replica_of_a_restored_branch_refuses() {
    let mut scene = Scene::start();
    scene.replica.deafen();
    let log = scene.storage.log.address.to_string();
    for line in ["ctl branch create earlier", "ctl branch restore main --from earlier --yes"] {
        succeeded(line, Command::new(binary()).args(line.split(' ')).args(["--log", &log]).output().unwrap());
    }
    wait_for("the end of the writer's session", || scene.writer.run("SELECT").is_closed);
    scene.writer = scene.primary.connect();
    let reply = scene.after(WRITE, &query(READ)).1;
    assert!(reply.rows.is_empty() && matches!(reply.state(), Some("55000" | "57P01")), "{reply:?}");
    assert!(scene.observer.reply().is_closed);
    assert_eq!(scene.replica.connect().text(&format!("{CURRENT}; {READ}")), "1");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_log_without_a_majority_confirms_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(directory.path(), &["pages"]).await;
    cluster.query(SCHEMA);
    cluster.compute_options.push("--replica".to_owned());
    let replica = cluster.another_compute("127.0.0.1:0", "replica");
    let reader = connect(&config(replica.address("psql"))).await;
    reader.batch_execute(CURRENT).await.unwrap();
    cluster.query(WRITE);
    // The primary takes no part.
    cluster.kill_compute();
    assert_eq!(reader.query_one(READ, &[]).await.unwrap().get::<_, i32>(0), 1);

    cluster.log.kill(2);
    cluster.log.kill(3);
    assert_eq!(state(reader.batch_execute(&format!("SET LOCAL alluvium.max_lag = 0; {READ}")).await), "55000");
    cluster.log.start_node(2);
    assert_eq!(reader.query_one(READ, &[]).await.unwrap().get::<_, i32>(0), 1);
}

#[tokio::test]
async fn a_cancel_request_finds_its_session_among_replicas_that_share_a_port() {
    let directory = tempfile::tempdir().unwrap();
    let program = Program::start_with(directory.path(), &["--replicas", "2", "--read-listen", "127.0.0.1:0"]);
    for _ in 0..20 {
        let (client, mut connection) = config(program.address_of("reads")).connect(NoTls).await.unwrap();
        let token = client.cancel_token();
        let sleep = "DO $$ BEGIN RAISE NOTICE 'running'; PERFORM pg_sleep(30); END $$";
        let sleeping = tokio::spawn(async move { client.batch_execute(sleep).await });
        std::future::poll_fn(|task| connection.poll_message(task)).await.unwrap().unwrap();
        tokio::spawn(connection);
        token.cancel_query(NoTls).await.unwrap();
        assert_eq!(sleeping.await.unwrap().unwrap_err().code().unwrap().code(), "57014");
    }
}

#[test]
fn transaction_ids_on_a_replica_follow_its_snapshot() {
    let mut scene = Scene::start();
    let write = "UPDATE t SET n = n + 1 RETURNING pg_current_xact_id()";
    let states = |number: &str| {
        format!(
            "SELECT concat_ws(' ', n, pg_xact_status('{number}'), pg_visible_in_snapshot('{number}', pg_current_snapshot()),
                 pg_snapshot_xmin(pg_current_snapshot()) > '{number}') FROM t"
        )
    };
    scene.writer.text("BEGIN");
    let first = scene.writer.text(write);
    assert_eq!(scene.reader.text(&states(&first)), "0 in progress f f");
    scene.writer.text("ROLLBACK");
    assert_eq!(scene.reader.text(&states(&first)), "0 aborted t t");

    scene.replica.deafen();
    let second = scene.writer.text(write);
    assert_eq!(scene.observer.text(&states(&second)), "0 in progress f f");
    scene.replica.wires.mend();
    assert_eq!(scene.reader.text(&states(&second)), "1 committed t t");
    assert_eq!(scene.reader.text("SELECT age(xmin) FROM t"), "1");

    drop(scene.primary);
    assert_eq!(scene.observer.run("SELECT pg_current_snapshot()").state(), Some("55000"));
    let _successor = scene.storage.compute("");
    let snapshot = format!("SELECT pg_snapshot_xmin(pg_current_snapshot()) > '{second}'");
    wait_for("the new primary's answer", || scene.observer.run(&snapshot).state().is_none());
    assert_eq!(scene.observer.text(&snapshot), "t");
}
