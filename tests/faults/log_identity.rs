//! A log that is empty, foreign or an older copy is refused before any commit, and the right one still works afterwards.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use alluvium_logstore_api::client::LogClient;
use alluvium_storage::BranchId;

use crate::harness::cluster::{Cluster, admin_get, metric, query, signal, wait_for_answer};
use crate::harness::log_nodes::{CLUSTER, LogNodes};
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

/// Runs `alluvium ctl` on the stores `objects` and `backups` of a directory. Returns its complaint if it fails.
fn ctl_on_stores(directory: &Path, arguments: &[&str]) -> Result<(), String> {
    let url = |name: &str| format!("file://{}", directory.join(name).display());
    let mut command = Command::new(binary());
    command.arg("ctl").args(arguments).args(["--store", &url("objects")]);
    if arguments[0] == "backup" {
        command.args(["--backup-to", &url("backups")]);
    }
    let output = command.output().expect("the program starts");
    if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
}

/// Starts a cluster on what `directory` holds, runs a statement, makes a backup, and kills all processes.
async fn run_and_back_up(directory: &Path, sql: &str) -> Result<(), String> {
    let store = format!("file://{}", directory.join("objects").display());
    let log = LogNodes::start_with(directory, 1, &["--store", &store, "--archive-within", "500ms"]);
    let mut cluster = Cluster::of_log(directory, log).await;
    cluster.start_pages("one");
    cluster.start_compute();
    cluster.query(sql);
    let outcome = ctl_on_stores(directory, &["backup", "create", "--log", &cluster.log.address(1)]);
    cluster.kill_compute();
    cluster.kill_pages("one");
    cluster.log.kill(1);
    outcome
}

/// The commits that the copy lacks have reached no layer, and no process that has seen them is left.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn volumes_that_were_put_back_are_refused_by_the_archive_and_by_the_backups() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let put_back = |name: &str| {
        std::fs::remove_dir_all(directory.join(name)).expect("the directory is ours");
        copy(&directory.join(format!("older-{name}")), &directory.join(name));
    };
    for name in ["objects", "backups"] {
        std::fs::create_dir(directory.join(name)).expect("the directory is ours");
    }
    run_and_back_up(directory, "CREATE TABLE t (n int)").await.expect("the first backup");
    for name in ["log-1", "objects"] {
        copy(&directory.join(name), &directory.join(format!("older-{name}")));
    }
    run_and_back_up(directory, "INSERT INTO t VALUES (7)").await.expect("a restart is no copy");

    put_back("log-1");
    let stderr = directory.join("stderr");
    let mut command = Command::new(binary());
    command.args(["logstore", "--node-id", "1", "--cluster-id", CLUSTER]);
    command.args(["--peers", &format!("1=127.0.0.1:{}", free_port())]);
    command.args(["--store", &format!("file://{}", directory.join("objects").display())]);
    command.arg("--data-dir").arg(directory.join("log-1"));
    command.stderr(std::fs::File::create(&stderr).expect("the directory is ours"));
    Tier::watched_at(command.spawn().expect("the program starts"), "").wait_for_failure();
    let complaint = std::fs::read_to_string(stderr).expect("it is text");
    assert!(complaint.contains("its archive in the object store has"), "{complaint}");

    // The recovery that the message recommends has the later commit, so the backups go on.
    ctl_on_stores(directory, &["disaster-recovery", "--force", "--yes"]).expect("the archive is intact");
    std::fs::remove_dir_all(directory.join("log-1")).expect("the directory is ours");
    run_and_back_up(directory, "SELECT 1 / count(*) FROM t").await.expect("a recovery is no copy");

    for name in ["log-1", "objects"] {
        put_back(name);
    }
    std::fs::remove_dir_all(directory.join("one")).expect("the directory is ours");
    let complaint = run_and_back_up(directory, "INSERT INTO t VALUES (8)").await.expect_err("it lacks the row 7");
    assert!(complaint.contains("restored from a snapshot that is older"), "{complaint}");
}

/// The log has all commits, so the store catches up. Its new layers must not be taken for those that the backups have.
#[test]
fn backups_stay_sound_after_the_store_alone_was_put_back() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let store = format!("file://{}", directory.join("objects").display());
    let run = |sql: &str| {
        let program = Program::start_with(&directory.join("data"), &["--store", &store]);
        query(program.address, sql);
        program.stop();
        ctl_on_stores(directory, &["backup", "create"]).expect("the database has all commits");
    };
    for name in ["objects", "backups"] {
        std::fs::create_dir(directory.join(name)).expect("the directory is ours");
    }
    run("CREATE TABLE t (n int)");
    copy(&directory.join("objects"), &directory.join("older"));
    run("INSERT INTO t VALUES (7)");
    std::fs::remove_dir_all(directory.join("objects")).expect("the directory is ours");
    std::fs::rename(directory.join("older"), directory.join("objects")).expect("the directory is ours");
    run("INSERT INTO t SELECT generate_series(1, 100)");
    ctl_on_stores(directory, &["backup", "verify"]).expect("the newest backup is sound");
}

/// Restarts the compute until the cache node has served it the table `t`, whose rows must all have `letter`.
async fn read_through_cache(cluster: &mut Cluster<'_>, cache: &Tier, letter: char) {
    for _ in 0..30 {
        cluster.kill_compute();
        let hits = metric(cache, "alluvium_cache_node_hits_total");
        cluster.start_compute();
        // The compute finds the node in the background, and the node publishes its counters at intervals.
        tokio::time::sleep(Duration::from_millis(700)).await;
        assert_eq!(cluster.query("SELECT DISTINCT left(v, 1) FROM t"), letter.to_string());
        tokio::time::sleep(Duration::from_millis(700)).await;
        if metric(cache, "alluvium_cache_node_hits_total") > hits + 20.0 {
            return;
        }
    }
    panic!("the cache node does not serve the table");
}

/// A cache node has no volume, so it may keep running. The copy then uses the LSNs of its pages for other commits.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_node_shows_no_rows_of_a_history_that_was_abandoned_for_a_copy() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let directory = directory.path();
    let mut cluster = Cluster::of_log(directory, LogNodes::start(directory, 1)).await;
    let listen = ["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"];
    let cache = Tier::start(&[&["cache", "--memory", "64MiB", "--log", &cluster.log.address(1)], &listen[..]].concat());
    cluster.compute_options =
        ["--disk-cache", "0", "--no-warm-up", "--cache-latency-target", "5s"].map(str::to_owned).to_vec();
    cluster.start_pages("first");
    cluster.start_compute();
    cluster.query("CREATE TABLE t AS SELECT n, repeat('a', 100) AS v FROM generate_series(1, 3000) n");
    let mut pages = "first".to_owned();
    for letter in ['b', 'c'] {
        cluster.kill_compute();
        cluster.kill_pages(&pages);
        cluster.log.kill(1);
        for name in ["log-1", "objects"] {
            let older = directory.join(format!("older-{name}"));
            if older.exists() {
                std::fs::remove_dir_all(directory.join(name)).expect("the directory is ours");
                copy(&older, &directory.join(name));
            } else {
                copy(&directory.join(name), &older);
            }
        }
        pages = letter.to_string();
        cluster.log.start_node(1);
        cluster.start_pages(&pages);
        cluster.start_compute();
        cluster.query(&format!("UPDATE t SET v = repeat('{letter}', 100)"));
        // The two histories differ in length by a few bytes. After this commit, both updates precede both ends.
        cluster.query("CREATE TABLE filler AS SELECT generate_series(1, 100)");
        read_through_cache(&mut cluster, &cache, letter).await;
    }
}
