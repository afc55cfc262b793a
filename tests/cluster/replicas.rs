//! Read replicas: they follow the primary's data and schema, refuse writes, and never show half a transaction.

use std::time::Duration;

use alluvium_logstore::LogStoreConfig;
use alluvium_storage::BranchId;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::branches::Ctl;
use crate::harness::api::Api;
use crate::harness::cluster::signal;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::{Program, shapes};

async fn reader(address: std::net::SocketAddr) -> Client {
    crate::harness::connect(&crate::harness::config(address)).await
}

async fn number(client: &Client, query: &str) -> i64 {
    client.query_one(query, &[]).await.unwrap_or_else(|error| panic!("{query}: {error:?}")).get(0)
}

/// Lets a reader wait for everything that the primary has committed so far.
async fn catch_up(primary: &Client, replica: &Client) {
    let lsn: String = primary.query_one("SELECT pg_current_wal_lsn()::text", &[]).await.expect("an LSN").get(0);
    replica.batch_execute(&format!("SET alluvium.read_after = '{lsn}'")).await.expect("a known setting");
}

fn state(error: &tokio_postgres::Error) -> &str {
    error.code().map_or("", |code| code.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_follow_data_and_schema() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "2", "--read-listen", "127.0.0.1:0"]);
    let primary = program.connect().await;
    let reads = program.address_of("reads");
    let replica = reader(reads).await;
    let recovery = "SELECT (pg_is_in_recovery() AND current_setting('in_hot_standby') = 'on')::int::bigint";
    assert_eq!((number(&primary, recovery).await, number(&replica, recovery).await), (0, 1));

    primary
        .batch_execute("CREATE TABLE t (a int PRIMARY KEY, b text); INSERT INTO t VALUES (1, 'x')")
        .await
        .expect("DDL");
    primary.batch_execute("COPY (VALUES (2, 'y')) TO 'store://rows'").await.expect("an export");
    primary.batch_execute(shapes::CREATE).await.expect("DDL");
    catch_up(&primary, &replica).await;
    assert!(replica.query_one(shapes::SEARCH, &[]).await.expect("a search").get::<_, bool>(0));
    assert_eq!(number(&replica, "SELECT count(*) FROM t WHERE b = 'x'").await, 1);
    for (statement, expected) in [
        ("INSERT INTO t VALUES (2, 'y')", "25006"),
        ("COPY t FROM 'store://rows'", "25006"),
        ("CREATE TABLE u (a int)", "25006"),
        ("SELECT * FROM t FOR UPDATE", "25006"),
        ("BEGIN READ WRITE", "0A000"),
        ("SELECT pg_current_wal_lsn()", "55000"),
    ] {
        let error = replica.batch_execute(statement).await.expect_err(statement);
        assert_eq!(state(&error), expected, "{statement}: {error:?}");
        let _ = replica.batch_execute("ROLLBACK").await;
    }

    let following = "SELECT count(*) FROM pg_stat_replication
        WHERE replay_lsn <= pg_current_wal_lsn() AND replay_lag < interval '1 minute' AND state = 'streaming'";
    assert_eq!(number(&primary, following).await, 2);
    assert_eq!(number(&replica, "SELECT count(*) FROM pg_stat_replication").await, 0);
    replica.batch_execute("SET alluvium.max_lag = '1min'; SELECT 1; RESET alluvium.max_lag").await.expect("no lag");

    // The admin API sums the scans of all computes.
    let create = "CREATE TABLE scanned AS SELECT g AS n, g AS m FROM generate_series(1, 1000) g;
        CREATE INDEX searched ON scanned (n); CREATE INDEX spare ON scanned (m)";
    primary.batch_execute(create).await.expect("DDL");
    catch_up(&primary, &replica).await;
    for client in [&primary, &replica] {
        assert_eq!(number(client, "SELECT m::int8 FROM scanned WHERE n = 7").await, 7);
    }
    assert_eq!(number(&replica, "SELECT count(*) FROM scanned WHERE n + m = 2").await, 1);
    let found = Api { address: program.address_of("watch"), token: "" }.get("/v1/clusters/dev/branches/main/tables");
    let table =
        found["tables"].as_array().and_then(|all| all.iter().find(|one| one["name"] == "scanned")).expect("listed");
    let scans = [
        &table["sequentialScans"],
        &table["scannedRows"],
        &table["indexes"][0]["scans"],
        &table["indexes"][1]["scans"],
    ];
    assert_eq!((scans.map(|count| count.as_u64()), &found["countedComputes"]), ([1, 1000, 2, 0].map(Some), &3.into()));

    // A transaction with one snapshot goes on with the schema of its snapshot, and blocks nothing.
    replica.batch_execute("BEGIN ISOLATION LEVEL REPEATABLE READ").await.expect("begin");
    assert_eq!(number(&replica, "SELECT count(*) FROM t").await, 1);
    primary.batch_execute("ALTER TABLE t ALTER b TYPE int USING 7; INSERT INTO t VALUES (2, 8)").await.expect("DDL");
    primary
        .batch_execute("CREATE TABLE later (a int); INSERT INTO later SELECT generate_series(1, 5000)")
        .await
        .expect("DDL");
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert_eq!(number(&replica, "SELECT count(*) FROM t WHERE b = 'x'").await, 1);
    replica.batch_execute("COMMIT").await.expect("commit");
    catch_up(&primary, &replica).await;
    assert_eq!(number(&replica, "SELECT sum(b) FROM t").await, 15);
    assert_eq!(number(&replica, "SELECT count(*) FROM later").await, 5000);
    primary.batch_execute("DROP TABLE later").await.expect("DDL");
    catch_up(&primary, &replica).await;
    let error = replica.query("SELECT * FROM later", &[]).await.expect_err("it is gone");
    assert_eq!(state(&error), "42P01");
    program.stop();
}

/// Transfers under way: sums that readers see never change, whatever moves between rows, trees and pages.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn replicas_see_whole_transactions_only() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    let primary = program.connect().await;
    let replica = reader(program.address_of("reads")).await;
    let setup = "CREATE TABLE account (id int PRIMARY KEY, balance int, note text);
        INSERT INTO account SELECT i, 100, repeat('x', i % 300) FROM generate_series(1, 2000) i;
        CREATE INDEX ON account (balance)";
    primary.batch_execute(setup).await.expect("setup");
    catch_up(&primary, &replica).await;
    let writing = tokio::spawn(async move {
        for round in 0..300 {
            let from = round * 7 % 2000 + 1;
            let to = round * 13 % 2000 + 1;
            let transfer = format!(
                "BEGIN; UPDATE account SET balance = balance - 5 WHERE id = {from};
                 UPDATE account SET balance = balance + 5, note = repeat('y', {round}) WHERE id = {to}; COMMIT"
            );
            primary.batch_execute(&transfer).await.expect("a transfer");
        }
        primary
    });
    let mut looks = 0;
    while !writing.is_finished() || looks < 3 {
        assert_eq!(number(&replica, "SELECT sum(balance) FROM account").await, 200_000);
        assert_eq!(number(&replica, "SELECT count(*) FROM account WHERE balance > -1000000").await, 2000);
        looks += 1;
    }
    let primary = writing.await.expect("the writer ends well");
    catch_up(&primary, &replica).await;
    let all = "SELECT sum(hashtext(account::text)) FROM account";
    assert_eq!(number(&replica, all).await, number(&primary, all).await);
    program.stop();
}

/// As processes of their own: a replica reads from page servers and the log, and outlives its primary.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_process_outlives_its_primary() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = TestLog::start(&directory.path().join("log")).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", directory.path().join("objects").display());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let common =
        ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB", "--log", &log_address];
    let start = |tier: &str, own: &[&str]| Tier::start(&[&[tier][..], &common, own].concat());
    let pages = start("pageserver", &["--store", &store, "--data-dir", &path("pages")]);
    let primary = start("compute", &["--temp-dir", &path("primary")]);
    let writer = reader(primary.address("psql")).await;
    writer.batch_execute("CREATE TABLE t AS SELECT generate_series(1, 1000) a").await.expect("DDL");
    let replica = start("compute", &["--replica", "--temp-dir", &path("replica")]);
    let client = reader(replica.address("psql")).await;
    catch_up(&writer, &client).await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1000);
    primary.kill();
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 1000);
    let primary = start("compute", &["--temp-dir", &path("primary")]);
    let writer = reader(primary.address("psql")).await;
    writer.batch_execute("DELETE FROM t WHERE a > 10").await.expect("a write");
    catch_up(&writer, &client).await;
    assert_eq!(number(&client, "SELECT count(*) FROM t").await, 10);
    replica.stop();
    primary.stop();
    pages.stop();
    log.store.shutdown();
}

/// The primary dies, and no operator intervenes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_standby_takes_over() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = TestLog::start(&directory.path().join("log")).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", directory.path().join("objects").display());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let common =
        ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB", "--log", &log_address];
    let start = |tier: &str, own: &[&str]| Tier::start(&[&[tier][..], &common, own].concat());
    let pages = start("pageserver", &["--store", &store, "--data-dir", &path("pages")]);
    let role = |tier: &Tier| crate::harness::cluster::admin_get(tier, "/primary");
    let spawn = |directory: &str| {
        let own = ["--standby", "--temp-dir", &path(directory)];
        crate::harness::tier::spawn(None, &[&["compute"], &common[..], &own].concat())
    };
    // Together on a new database, one becomes the first primary.
    let [one, other] = [spawn("one"), spawn("other")].map(|child| Tier::of(child, "a standby"));
    let (mut primary, mut standby) = if role(&one).contains("200 OK") { (one, other) } else { (other, one) };
    let writer = reader(primary.address("psql")).await;
    writer.batch_execute("CREATE TABLE t (a int PRIMARY KEY); INSERT INTO t VALUES (0)").await.expect("DDL");
    for round in 1..=3 {
        assert!(role(&primary).contains("200 OK") && role(&standby).contains("503"), "one is the primary");
        let address = standby.address("psql");
        primary.kill();
        let begun = std::time::Instant::now();
        let insert = format!("INSERT INTO t VALUES ({round})");
        let writer = loop {
            if let Ok((client, connection)) = crate::harness::config(address).connect(tokio_postgres::NoTls).await {
                tokio::spawn(connection);
                if client.batch_execute(&insert).await.is_ok() {
                    break client;
                }
            }
            assert!(begun.elapsed() < Duration::from_secs(30), "nobody takes over");
            tokio::time::sleep(Duration::from_millis(10)).await;
        };
        println!("writes go on {:.2} s after the primary was killed", begun.elapsed().as_secs_f64());
        assert_eq!(number(&writer, "SELECT count(*) FROM t").await, round + 1, "nothing is lost");
        let versions = number(&writer, "SELECT count(DISTINCT xmin::text) FROM t").await;
        assert_eq!(versions, round + 1, "no primary repeats a row version");
        assert!(role(&standby).contains("200 OK"));
        assert_eq!(crate::harness::cluster::metric(&standby, "alluvium_compute_takeovers_total"), 1.0);
        primary =
            std::mem::replace(&mut standby, start("compute", &["--standby", "--temp-dir", &path(&round.to_string())]));
    }
    // Told to stop, a primary lets transactions end, and the standby need not find out that it is gone.
    let client = reader(primary.address("psql")).await;
    client.batch_execute("BEGIN; INSERT INTO t VALUES (100)").await.expect("an open transaction");
    let address = standby.address("psql");
    let stopping = tokio::task::spawn_blocking(move || primary.stop());
    tokio::time::sleep(Duration::from_millis(200)).await;
    client.batch_execute("COMMIT").await.expect("it may end");
    stopping.await.expect("it ends well");
    let begun = std::time::Instant::now();
    while !role(&standby).contains("200 OK") {
        assert!(begun.elapsed() < Duration::from_secs(30), "nobody takes over");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    println!("the standby is the primary {:.2} s after the primary has stopped", begun.elapsed().as_secs_f64());
    assert_eq!(number(&reader(address).await, "SELECT count(*) FROM t WHERE a = 100").await, 1);
    standby.stop();
    pages.stop();
    log.store.shutdown();
}

/// The log that a paused replica would need next is trimmed. It goes on from the end, without its cache.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_that_the_log_has_left_behind_begins_anew() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let config = LogStoreConfig {
        segment_bytes: 32 << 20,
        recent_bytes: 1 << 20,
        ..LogStoreConfig::new(directory.path().join("log"))
    };
    let log = TestLog::start_with(config).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", directory.path().join("objects").display());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let common =
        ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB", "--log", &log_address];
    let start = |tier: &str, own: &[&str]| Tier::start(&[&[tier][..], &common, own].concat());
    let pages = start("pageserver", &["--store", &store, "--data-dir", &path("pages")]);
    let primary = start("compute", &["--temp-dir", &path("primary")]);
    let writer = reader(primary.address("psql")).await;
    writer.batch_execute("CREATE TABLE t (a serial PRIMARY KEY, b text)").await.expect("DDL");
    let replica = start("compute", &["--replica", "--temp-dir", &path("replica")]);
    let client = reader(replica.address("psql")).await;
    catch_up(&writer, &client).await;
    signal(replica.id(), libc::SIGSTOP);
    let status = || async { log.store.client().status(BranchId(1)).await.expect("the log answers") };
    let known = status().await.durable_lsn;
    let begun = std::time::Instant::now();
    // What is on its way to the replica, in the log's memory and in sockets, counts as read.
    while status().await.first_lsn < known.advance(32 << 20) {
        let insert = "INSERT INTO t (b) SELECT repeat(md5(i::text), 30) FROM generate_series(1, 2000) i";
        writer.batch_execute(insert).await.expect("a write");
        assert!(begun.elapsed() < Duration::from_secs(120), "the log is not trimmed");
    }
    println!("trimmed after {:.1} s", begun.elapsed().as_secs_f64());
    signal(replica.id(), libc::SIGCONT);
    let last = number(&writer, "SELECT max(a)::bigint FROM t").await;
    let lsn: String = writer.query_one("SELECT pg_current_wal_lsn()::text", &[]).await.expect("an LSN").get(0);
    let query = format!("SET alluvium.read_after = '{lsn}'; SELECT max(a) FROM t");
    // Its sessions end, and new ones are refused for a moment.
    loop {
        if let Ok((client, connection)) =
            crate::harness::config(replica.address("psql")).connect(tokio_postgres::NoTls).await
        {
            tokio::spawn(connection);
            if let Ok(answer) = client.simple_query(&query).await {
                let found = answer.iter().find_map(|message| match message {
                    SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
                    _ => None,
                });
                assert_eq!(found, Some(last.to_string()));
                break;
            }
        }
        assert!(begun.elapsed() < Duration::from_secs(180), "the replica does not come back");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    replica.stop();
    primary.stop();
    pages.stop();
    log.store.shutdown();
}

/// A query that takes long on a replica while the primary writes, changes the table and drops it, and page servers keep hardly any
/// history. `ALLUVIUM_SECONDS` sets how long (10).
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_long_transaction_on_a_replica_keeps_its_snapshot() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let log = TestLog::start(&directory.path().join("log")).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", directory.path().join("objects").display());
    let path = |name: &str| directory.path().join(name).display().to_string();
    let common =
        ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB", "--log", &log_address];
    let start = |tier: &str, own: &[&str]| Tier::start(&[&[tier][..], &common, own].concat());
    let short = ["--retention", "1MiB", "--retention-time", "1s"];
    let pages = start("pageserver", &[&["--store", &store, "--data-dir", &path("pages")][..], &short].concat());
    let primary = start("compute", &["--temp-dir", &path("primary")]);
    let replica = start("compute", &["--replica", "--temp-dir", &path("replica")]);
    let writer = reader(primary.address("psql")).await;
    writer
        .batch_execute("CREATE TABLE t AS SELECT a, repeat('x', 1000) AS b FROM generate_series(1, 20000) a")
        .await
        .expect("DDL");
    let mut client = reader(replica.address("psql")).await;
    catch_up(&writer, &client).await;
    let long =
        client.build_transaction().isolation_level(tokio_postgres::IsolationLevel::RepeatableRead).read_only(true);
    let long = long.start().await.expect("it begins");
    let sum = "SELECT (count(*) + sum(length(b)) + sum(a))::bigint FROM t";
    let expected: i64 = long.query_one(sum, &[]).await.expect("readable").get(0);

    let limit = Duration::from_secs(crate::harness::tools::setting("ALLUVIUM_SECONDS", 10));
    let begun = std::time::Instant::now();
    let mut reads = 0;
    let mut longest = Duration::ZERO;
    let writes = ["UPDATE t SET b = repeat('y', 1000)", "ALTER TABLE t ADD COLUMN c int DEFAULT 1", "DELETE FROM t"];
    let writes = writes.into_iter().chain(["DROP TABLE t; CREATE TABLE t (a int PRIMARY KEY, b text)"]);
    let mut writes = writes.chain(std::iter::repeat(
        "INSERT INTO t SELECT a, repeat('z', 1000) FROM generate_series(1, 5000) a; TRUNCATE t",
    ));
    while begun.elapsed() < limit || reads < 3 {
        let asked = std::time::Instant::now();
        writer.batch_execute(writes.next().expect("without end")).await.expect("nobody is in the way");
        longest = longest.max(asked.elapsed());
        let found: i64 = long.query_one(sum, &[]).await.expect("its history is kept").get(0);
        assert_eq!(found, expected, "after {:?}", begun.elapsed());
        reads += 1;
    }
    println!("{reads} reads of one snapshot in {:?}; the longest write took {longest:?}", begun.elapsed());
    long.commit().await.expect("it ends");
    let after = client.query_one("SELECT count(*) FROM t", &[]).await.expect("readable").get::<_, i64>(0);
    assert!(after == 0 || after == 5000, "{after}");
    replica.stop();
    primary.stop();
    pages.stop();
    log.store.shutdown();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lock_waits_in_routines_leave_threads_for_other_sessions() {
    const WAITERS: i64 = 115;
    let directory = tempfile::tempdir().expect("a temporary directory");
    let options = ["--replicas", "1", "--read-listen", "127.0.0.1:0", "--max-connections", "120"];
    let program = Program::start_with(directory.path(), &options);
    let reads = program.address_of("reads");
    let holders = [program.connect().await, reader(reads).await];
    for holder in &holders {
        holder.batch_execute("SELECT pg_advisory_lock(1)").await.expect("a free lock");
    }
    let scenario = async {
        let mut waiters = Vec::new();
        for _ in 0..WAITERS {
            for client in [program.connect().await, reader(reads).await] {
                let block = "DO 'BEGIN PERFORM random(); PERFORM pg_advisory_xact_lock(1); END'";
                waiters.push(tokio::spawn(async move { client.batch_execute(block).await }));
            }
        }
        for holder in &holders {
            while number(holder, "SELECT count(*) FROM pg_locks WHERE NOT granted").await < WAITERS {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
        for holder in &holders {
            holder.batch_execute("SELECT pg_advisory_unlock(1)").await.expect("it is released");
        }
        for waiter in waiters {
            waiter.await.expect("no panic").expect("it gets the lock");
        }
    };
    tokio::time::timeout(Duration::from_secs(60), scenario).await.expect("the server keeps answering");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replica_of_a_branch_starts_its_primary_to_learn_of_transactions() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = Program::start_with(directory.path(), &["--replicas", "1", "--read-listen", "127.0.0.1:0"]);
    program
        .connect()
        .await
        .batch_execute("CREATE TABLE outbox AS SELECT pg_current_xact_id() AS tx")
        .await
        .expect("DDL");
    Ctl::of_dev(&program).run("branch create trial");
    let mut config = crate::harness::config(program.address_of("reads"));
    let replica = crate::harness::connect(config.user("pg_branch.trial.postgres")).await;
    let waiting = "SELECT count(*) FROM outbox WHERE tx < pg_snapshot_xmin(pg_current_snapshot())";
    assert_eq!(number(&replica, waiting).await, 1);
}
