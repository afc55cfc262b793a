//! A log that is empty, foreign or an older copy is refused before any commit, and the right one still works afterwards.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_storage::BranchId;

use crate::harness::cluster::{Cluster, admin_get, query, signal, wait_for_answer};
use crate::harness::log_nodes::LogNodes;
use crate::harness::ports::{free_port, wait_for_listener};
use crate::harness::tier::{Tier, spawn};
use crate::harness::{Program, binary, config, connect, tools};

const FOREIGN: &str = "the log does not belong to this object store";
const BEHIND: &str = "the log is behind the object store";

fn copy(from: &Path, to: &Path) {
    tools::succeeded("cp", Command::new("cp").arg("-R").args([from, to]).output().expect("cp starts"));
}

/// The server log of a `dev` that must fail to start.
fn refusal(data_dir: &Path) -> String {
    let stderr = data_dir.with_extension("stderr");
    let mut command = Command::new(binary());
    command.args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--data-dir"]).arg(data_dir);
    command.stderr(std::fs::File::create(&stderr).expect("the directory is ours"));
    Tier::watched_at(command.spawn().expect("the program starts"), "").wait_for_failure();
    std::fs::read_to_string(stderr).expect("it is text")
}

#[test]
fn dev_refuses_a_log_that_is_not_its_stores() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let rename = |from: &str, to: &str| std::fs::rename(path(from), path(to)).expect("the directory is ours");
    let run = |name: &str, sql: &str| {
        let program = Program::start(&path(name));
        let answer = query(program.address, sql);
        program.stop();
        answer
    };
    run("ours", "CREATE TABLE t (n int)");
    copy(&path("ours/log"), &path("older"));
    run("ours", "INSERT INTO t VALUES (7)");
    // Its log is longer than ours.
    run("other", "CREATE TABLE t AS SELECT n FROM generate_series(1, 5000) AS n");
    std::fs::create_dir(path("empty")).expect("the directory is ours");
    rename("ours/log", "current");
    for (log, expected) in [("empty", FOREIGN), ("other/log", FOREIGN), ("older", BEHIND)] {
        rename(log, "ours/log");
        let complaint = refusal(&path("ours"));
        assert!(complaint.contains(expected), "{log}: {complaint}");
        rename("ours/log", log);
    }
    rename("current", "ours/log");
    assert_eq!(run("ours", "SELECT n FROM t"), "7");
}

#[tokio::test]
async fn a_log_that_ends_before_a_columnar_copy_is_refused() {
    const SUM: &str = "SET alluvium.columnar = force; SELECT sum(n) FROM t";
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let replace_log = |aside: &str, by: &str| {
        std::fs::rename(path("ours/log"), path(aside)).expect("the directory is ours");
        std::fs::rename(path(by), path("ours/log")).expect("the directory is ours");
    };
    let program = Program::start(&path("ours"));
    query(program.address, "CREATE TABLE t AS SELECT 1 AS n FROM generate_series(1, 100)");
    program.stop();
    copy(&path("ours/log"), &path("older"));
    let program = Program::start(&path("ours"));
    query(program.address, "UPDATE t SET n = 2");
    assert!(query(program.address, SUM).ends_with("200"));
    crate::sql::columnar::loaded_bytes(&program.connect().await).await;
    program.kill();
    replace_log("current", "older");
    let complaint = refusal(&path("ours"));
    assert!(complaint.contains(BEHIND), "{complaint}");
    replace_log("older", "current");
    let program = Program::start(&path("ours"));
    assert!(query(program.address, SUM).ends_with("200"));
    program.stop();
}

async fn use_log(cluster: &mut Cluster<'_>, name: &str) {
    cluster.log.kill(1);
    cluster.log.elsewhere.insert(1, cluster.directory.join(name));
    cluster.log.start_node(1);
    cluster.log.wait_in_sync(&[1]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_refuses_a_log_that_is_not_its_stores() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.start_pages("one");
    cluster.start_compute();
    cluster.query("CREATE TABLE t (n int)");
    cluster.log.kill(1);
    copy(&directory.path().join("log-1"), &directory.path().join("older"));
    cluster.log.start_node(1);
    wait_for_answer(cluster.compute.as_ref().expect("it runs"), "/primary", "\nprimary\n").await;
    cluster.query("INSERT INTO t VALUES (7)");
    for (name, expected) in [("older", BEHIND), ("empty", FOREIGN)] {
        wait_for_answer(&cluster.pages["one"], "/v1/status", r#""ingest_lag_bytes":0"#).await;
        // First under processes that run, then for new ones.
        use_log(&mut cluster, name).await;
        cluster.compute.take().expect("it runs").wait_for_failure();
        cluster.pages.remove("one").expect("it runs").wait_for_failure();
        let before = cluster.log.client().status(BranchId(1)).await.expect("the log answers");
        let admin = format!("127.0.0.1:{}", free_port());
        let log = cluster.log.address(1);
        let temporary = directory.path().join("waiting").display().to_string();
        let arguments =
            ["compute", "--listen", "127.0.0.1:0", "--admin-listen", &admin, "--log", &log, "--temp-dir", &temporary];
        let waiting = Tier::watched_at(spawn(None, &arguments), &admin);
        wait_for_listener(&admin).await;
        cluster.start_pages("one");
        cluster.pages.remove("one").expect("it runs").wait_for_failure();
        assert!(wait_for_answer(&waiting, "/healthz", expected).await.starts_with("HTTP/1.1 503"));
        assert!(admin_get(&waiting, "/primary").starts_with("HTTP/1.1 503"));
        assert!(cluster.ctl(&["status"]).contains(expected));
        let after = cluster.log.client().status(BranchId(1)).await.expect("the log answers");
        assert_eq!((after.epoch, after.durable_lsn), (before.epoch, before.durable_lsn), "{name} was written");
        waiting.kill();

        use_log(&mut cluster, "log-1").await;
        cluster.start_pages("one");
        cluster.start_compute();
        assert_eq!(cluster.query("SELECT n FROM t"), "7");
    }
}

/// A primary that was paused while the copy was made cannot know what the copy lacks, and writes it past the page server's position.
/// The end of the stream then proves nothing. That commit must not be acknowledged.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn page_servers_refuse_an_older_copy_that_has_overtaken_them() {
    const INSERT: &str = "INSERT INTO t SELECT 0 FROM generate_series(1, 100)";
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    let end =
        async |cluster: &Cluster<'_>| cluster.log.client().status(BranchId(1)).await.expect("answered").durable_lsn;
    // Only the commits below may move the end of the log.
    cluster.compute_options.extend(["--autovacuum", "off"].map(String::from));
    cluster.start_pages("one");
    let paused = cluster.another_compute("127.0.0.1:0", "paused");
    query(paused.address("psql"), "CREATE TABLE t (n int)");
    query(paused.address("psql"), INSERT);
    signal(paused.id(), libc::SIGSTOP);
    cluster.log.kill(1);
    copy(&directory.path().join("log-1"), &directory.path().join("older"));
    cluster.log.start_node(1);
    cluster.start_compute();
    cluster.query("INSERT INTO t VALUES (7)");
    cluster.kill_compute();
    wait_for_answer(&cluster.pages["one"], "/v1/status", r#""ingest_lag_bytes":0"#).await;
    let reached = end(&cluster).await;

    signal(cluster.pages["one"].id(), libc::SIGSTOP);
    use_log(&mut cluster, "older").await;
    signal(paused.id(), libc::SIGCONT);
    let client = connect(&config(paused.address("psql"))).await;
    let commit = tokio::spawn(async move { client.batch_execute(INSERT).await });
    while end(&cluster).await <= reached && !commit.is_finished() {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(end(&cluster).await > reached);
    signal(cluster.pages["one"].id(), libc::SIGCONT);
    cluster.pages.remove("one").expect("it runs").wait_for_failure();
    assert!(cluster.ctl(&["status"]).contains("the log was rolled back or replaced"));
    // A new process has only the object store to compare with.
    cluster.start_pages("one");
    cluster.pages.remove("one").expect("it runs").wait_for_failure();
    assert!(cluster.ctl(&["status"]).contains("the log was rolled back or replaced"));
    paused.kill();
    commit.await.expect("it does not panic").expect_err("no page server has accepted the copy");

    use_log(&mut cluster, "log-1").await;
    cluster.start_pages("one");
    cluster.start_compute();
    assert_eq!(cluster.query("SELECT count(*), sum(n) FROM t"), "101|7");
}
