//! Real disks that are full: those of the log nodes, of a page server's cache, of a compute's temporary files.
//! Acknowledged commits stay, reads continue, writes that need space fail with 53100, and all resumes by itself.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::harness::ballast::Ballast;
use crate::harness::cluster::{Cluster, metric, query, signal, wait_for_answer};
use crate::harness::log_nodes::LogNodes;
use crate::harness::small_disk::SmallDisk;
use crate::harness::state;
use crate::harness::writers::{self, Writers};

const MIB: u64 = 1 << 20;
const RESUMES_WITHIN: Duration = Duration::from_secs(30);

fn disk(path: &std::path::Path, mebibytes: u64) -> SmallDisk {
    SmallDisk::mount(path, mebibytes).expect("this test needs the privilege to mount")
}

async fn connect(address: SocketAddr) -> tokio_postgres::Client {
    let (client, connection) = writers::config(address).connect(tokio_postgres::NoTls).await.expect("it connects");
    tokio::spawn(connection);
    client
}

/// Fills the log until it is refused or told to end; answers how many inserts were acknowledged, and the SQLSTATE.
async fn fill(address: SocketAddr, done: Arc<AtomicBool>) -> (u64, String) {
    let client = connect(address).await;
    let mut acknowledged = 0;
    while !done.load(Ordering::Relaxed) {
        let n = acknowledged + 1;
        let rows = "repeat(md5(i::text), 40) FROM generate_series(1, 500) AS i";
        if let Err(error) = client.batch_execute(&format!("INSERT INTO filler SELECT i + {n} * 1000, {rows}")).await {
            return (acknowledged, state::<()>(Err(error)));
        }
        acknowledged += 1;
    }
    (acknowledged, String::new())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn log_nodes_whose_disks_are_full_refuse_and_resume() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = LogNodes::new(directory.path(), 3);
    let mut disks = Vec::new();
    for node in 1..=3 {
        let disk = disk(&directory.path().join(format!("disk-{node}")), 112);
        nodes.elsewhere.insert(node, disk.path().join("data"));
        disks.push(disk);
    }
    nodes.start_all();
    let mut cluster = Cluster::of_log(directory.path(), nodes).await;
    cluster.start_pages("one");
    // All that is written fits into it: the page server will stand still, and can give no pages.
    cluster.compute_options = ["--memory", "256MiB"].map(str::to_owned).to_vec();
    cluster.start_compute();
    let address = cluster.address();
    writers::prepare(address).await;
    cluster.query("CREATE TABLE filler (n int PRIMARY KEY, note text)");
    let writers = Writers::start(address, 2);
    writers.wait_for_more(20, RESUMES_WITHIN).await;
    // One full disk of three: the others are a majority.
    let leader = cluster.log.wait_in_sync(&[1, 2, 3]).await.leader;
    let follower = (leader % 3) as usize;
    disks[follower].fill(0);
    let gone_on = writers.wait_for_more(50, RESUMES_WITHIN).await;
    println!("a follower's disk is full: fifty writes within {gone_on:?}");
    disks[follower].free();
    // All disks full but for a little: commits are refused sooner or later, reading goes on.
    // Page servers stand still meanwhile: what they make durable is trimmed, and there would be room again.
    signal(cluster.pages["one"].id(), libc::SIGSTOP);
    disks.iter().for_each(|disk| disk.fill(2 * MIB));
    let done = Arc::new(AtomicBool::new(false));
    let filling = tokio::spawn(fill(address, done.clone()));
    // A commit in flight when the disks fill up soon reports an unknown outcome; later ones are refused.
    let begun = Instant::now();
    let mut added = 0;
    let mut under_way = 0;
    loop {
        let probe = connect(address).await;
        let sql = format!("INSERT INTO filler VALUES (-{}, 'probe')", added + under_way + 1);
        match tokio::time::timeout(Duration::from_secs(15), probe.batch_execute(&sql)).await {
            Ok(Ok(())) => added += 1,
            Ok(refused) => match state(refused).as_str() {
                "53100" => break,
                "08007" => under_way += 1,
                other => panic!("a probe is told {other}"),
            },
            Err(_) => panic!("a probe whose commit was under way is told nothing"),
        }
        assert!(begun.elapsed() < Duration::from_secs(60), "{added} probes, and nothing is refused");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    println!("refused after {:?}; {under_way} probes were under way", begun.elapsed());
    assert_eq!(query(address, "SELECT count(*) FROM bank"), "40", "reading goes on");
    let begun = Instant::now();
    disks.iter().for_each(SmallDisk::free);
    signal(cluster.pages["one"].id(), libc::SIGCONT);
    writers.wait_for_more(20, RESUMES_WITHIN).await;
    println!("there is room again: writing resumed within {:?}", begun.elapsed());
    done.store(true, Ordering::Relaxed);
    let (acknowledged, told) = filling.await.expect("it ends");
    assert!(["", "53100", "08007"].contains(&told.as_str()), "{told}");
    let rows: u64 = query(address, "SELECT count(*) FROM filler").parse().expect("a number");
    let expected = acknowledged * 500 + added;
    let unknown = if told == "08007" { under_way + 500 } else { under_way };
    assert!(
        (expected..=expected + unknown).contains(&rows),
        "{rows} rows, {expected} acknowledged, {under_way} unknown"
    );
    let seen = writers.check(address).await;
    println!("{seen:?}");
    assert!(seen.errors.iter().all(|(state, _)| ["53100", "08007"].contains(&state.as_str())), "{seen:?}");
    cluster.log.wait_in_sync(&[1, 2, 3]).await;
    cluster.kill_compute();
    cluster.start_compute();
    assert_eq!(cluster.query("SELECT * FROM alluvium_check()"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn full_disks_of_caches_and_temporary_files_cost_nothing_that_was_written() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let cache = disk(&directory.path().join("one"), 8);
    let temporary = disk(&directory.path().join("compute"), 64);
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.start_pages("one");
    cluster.start_compute();
    let address = cluster.address();
    writers::prepare(address).await;
    let writers = Writers::start(address, 2);
    // Several times what the cache's disk holds.
    let rows = "SELECT i AS n, repeat(md5(i::text), 8) AS note FROM generate_series(1, 60000) AS i";
    cluster.query(&format!("CREATE TABLE wide AS {rows}"));
    let digest = "SELECT count(*), md5(string_agg(left(note, 8), ',' ORDER BY n)) FROM wide";
    let before = cluster.query(digest);
    cache.fill(0);
    cluster.kill_compute();
    cluster.start_compute();
    assert_eq!(cluster.query(digest), before, "a full cache is slower, and no worse");
    writers.wait_for_more(20, RESUMES_WITHIN).await;

    // A sort that does not fit on the disk of temporary files.
    temporary.fill(MIB);
    let (client, connection) = writers::config(address).connect(tokio_postgres::NoTls).await.expect("it connects");
    tokio::spawn(connection);
    client.batch_execute("SET work_mem = '1MB'").await.expect("set");
    let sort = "SELECT note FROM wide ORDER BY md5(note) OFFSET 59999";
    let refused = state(client.query(sort, &[]).await);
    assert_eq!(refused, "53100");
    assert_eq!(query(address, "SELECT count(*) FROM bank"), "40", "others go on");
    writers.wait_for_more(20, RESUMES_WITHIN).await;
    temporary.free();
    assert_eq!(client.query(sort, &[]).await.expect("there is room").len(), 1, "the session goes on");
    let seen = writers.check(address).await;
    println!("a sort without room was told {refused}; {seen:?}");
    assert_eq!(seen.denied, 0);
    assert_eq!(cluster.query("SELECT * FROM alluvium_check()"), "");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_runaway_statement_leaves_room_for_the_temporary_files_of_others() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let _temporary = disk(&directory.path().join("compute"), 24);
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.compute_options = ["--disk-cache", "0"].map(str::to_owned).to_vec();
    cluster.start_pages("one");
    cluster.start_compute();
    let runaway = connect(cluster.address()).await;
    let neighbour = connect(cluster.address()).await;
    let kilobytes = |count: u32| format!("SELECT repeat(md5(i::text), 32) FROM generate_series(1, {count}) AS i");
    neighbour.batch_execute("SET work_mem = '64kB'; CREATE TABLE notes (note text)").await.expect("it is made");
    // Each needs more room than the runaway takes in a step. The transaction is too large for its 4 MiB of memory.
    let sort = format!("{} ORDER BY 1 OFFSET 2500", kilobytes(2_500));
    let write = format!("BEGIN; INSERT INTO notes {}; ROLLBACK; INSERT INTO notes VALUES ('kept')", kilobytes(6_000));
    let cursor = format!("SET work_mem = '64kB'; BEGIN; DECLARE kept SCROLL CURSOR FOR {}", kilobytes(100_000));
    let insert = format!("INSERT INTO notes {}", kilobytes(2_000));
    for (begin, step, message) in [
        (cursor.as_str(), "MOVE 2000 IN kept", "this session's share"),
        ("BEGIN", insert.as_str(), "this transaction's share"),
    ] {
        runaway.batch_execute(begin).await.expect("it begins");
        let refused = loop {
            if let Err(error) = runaway.batch_execute(step).await {
                break error;
            }
            neighbour.batch_execute(&sort).await.expect("there is room for a sort");
            neighbour.batch_execute(&write).await.expect("there is room for a transaction");
        };
        let refused = refused.as_db_error().expect("an error of the server");
        assert_eq!(refused.code().code(), "53100", "{refused}");
        assert!(refused.message().contains(message), "{refused}");
        runaway.batch_execute("ROLLBACK").await.expect("it ends");
    }
    assert_ne!(cluster.query("SELECT count(*) FROM notes"), "0");
    wait_for_answer(cluster.compute.as_ref().expect("it runs"), "/metrics", "alluvium_spill_refusals_total 2").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_disk_is_full_hands_over_and_says_so() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut nodes = LogNodes::new(directory.path(), 3);
    let mut disks = Vec::new();
    for node in 1..=3 {
        let disk = disk(&directory.path().join(format!("disk-{node}")), 144);
        nodes.elsewhere.insert(node, disk.path().join("data"));
        disks.push(disk);
    }
    nodes.start_all();
    let mut cluster = Cluster::of_log(directory.path(), nodes).await;
    cluster.start_pages("one");
    cluster.start_compute();
    writers::prepare(cluster.address()).await;
    let full = cluster.log.wait_in_sync(&[1, 2, 3]).await.leader;
    let disk = &disks[full as usize - 1];
    let node = cluster.log.tiers().nth(full as usize - 1).expect("it runs");
    let writers = Writers::start(cluster.address(), 1);
    writers.wait_for_more(5, RESUMES_WITHIN).await;
    disk.fill(0);
    cluster.log.wait_for("another leader", |status| status.leader != full).await;
    writers.wait_for_more(5, RESUMES_WITHIN).await;
    let seen = writers.check(cluster.address()).await;
    println!("{seen:?}");
    assert!(seen.errors.is_empty() && seen.unknown == 0 && seen.longest_gap < Duration::from_secs(3), "{seen:?}");
    assert!(wait_for_answer(node, "/healthz", "disk of this log node is full").await.starts_with("HTTP/1.1 503"));
    assert_eq!(metric(node, "alluvium_log_disk_full"), 1.0);
    let named = format!("log node {} has a full disk", cluster.log.address(full));
    wait_for_answer(cluster.compute.as_ref().expect("it runs"), "/v1/status", &named).await;
    disk.free();
    wait_for_answer(node, "/healthz", "200 OK").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_cache_that_fills_its_disk_shrinks() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    let small = disk(&directory.path().join("compute"), 64);
    cluster.start_pages("pages");
    cluster.compute_options = vec!["--disk-cache".to_owned(), "1GiB".to_owned()];
    cluster.start_compute();
    let mut ballast = Ballast::load(cluster.address()).await;
    small.fill(MIB);
    ballast.change(50).await;
    let compute = cluster.compute.as_ref().expect("it runs");
    let begun = Instant::now();
    while metric(compute, "alluvium_disk_cache_errors_total") == 0.0 {
        ballast.check().await;
        assert!(begun.elapsed() < 2 * RESUMES_WITHIN, "the cache never found its disk full");
    }
    ballast.change(50).await;
    ballast.check().await;
    assert!(metric(compute, "alluvium_disk_cache_capacity_bytes") < (64 * MIB) as f64);
    assert!(crate::harness::small_disk::free_bytes(small.path()) > 0, "it gives space back");
}
