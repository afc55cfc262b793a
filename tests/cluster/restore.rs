//! Restores and backups with processes: from the bucket, from one log node, from a second store, and from the directory of `dev`.
//! The simulator interrupts them at every step; `tests/deployment` runs them at full size.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use alluvium_logstore::archive::{BeginError, starting_state};
use alluvium_objects::{ObjectStore, RetryPolicy};
use parking_lot::Mutex;

use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, metric, query, signal};
use crate::harness::log_nodes::LogNodes;
use crate::harness::s3::S3Server;
use crate::harness::tier::Tier;
use crate::harness::{self, Program, binary, wait_for};

/// Whether `alluvium ctl` succeeded, and all that it printed.
fn try_ctl(arguments: &[&str]) -> (bool, String) {
    let output = Command::new(binary()).arg("ctl").args(arguments).stdin(Stdio::null()).output().expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

fn ctl(arguments: &[&str]) -> String {
    let (succeeded, said) = try_ctl(arguments);
    assert!(succeeded, "{arguments:?}: {said}");
    said
}

fn assert_refused(arguments: &[&str], reason: &str) {
    let (succeeded, said) = try_ctl(arguments);
    assert!(!succeeded && said.contains(reason), "{arguments:?} does not say {reason:?}: {said}");
}

fn url(directory: &Path) -> String {
    format!("file://{}", directory.display())
}

/// All files below a directory, with their contents.
fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).expect("a directory") {
        let path = entry.expect("an entry").path();
        match path.is_dir() {
            true => found.extend(files(&path)),
            false => found.push((path.clone(), std::fs::read(path).expect("a file"))),
        }
    }
    found.sort();
    found
}

/// Log nodes that archive to the cluster's store within two seconds, and nothing else yet.
async fn archiving(directory: &Path, nodes: u64) -> Cluster<'_> {
    let log = LogNodes::start_with(
        directory,
        nodes,
        &["--store", &url(&directory.join("objects")), "--archive-within", "2s"],
    );
    let mut cluster = Cluster::of_log(directory, log).await;
    cluster.page_options = vec!["--shards".to_owned(), "2".to_owned()];
    cluster
}

/// Inserts the keys 1, 2, … until the server is gone, and notes when each was acknowledged.
async fn insert_on(address: SocketAddr) -> Arc<Mutex<Vec<Instant>>> {
    let client = harness::connect(&harness::config(address)).await;
    client.batch_execute("CREATE TABLE written (key int PRIMARY KEY)").await.expect("it is made");
    let acknowledged = Arc::new(Mutex::new(Vec::new()));
    let noted = acknowledged.clone();
    tokio::spawn(async move {
        for key in 1.. {
            if client.batch_execute(&format!("INSERT INTO written VALUES ({key})")).await.is_err() {
                return;
            }
            noted.lock().push(Instant::now());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    });
    acknowledged
}

/// The number of rows, which must be a prefix of the keys, in a sound database.
fn gapless_rows(address: SocketAddr) -> usize {
    assert_eq!(query(address, "SELECT * FROM alluvium_check()"), "");
    let found = query(address, "SELECT count(*), coalesce(max(key), 0) FROM written");
    let (count, last) = found.split_once('|').expect("two columns");
    assert_eq!(count, last, "there is a gap");
    count.parse().expect("a number")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_bucket_is_enough_and_the_old_log_is_fenced() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = url(&directory.path().join("objects"));
    let mut cluster = archiving(directory.path(), 1).await;
    cluster.start_pages("a");
    cluster.start_compute();
    cluster.query("CREATE TABLE kept AS SELECT generate_series(1, 1000) AS n");
    cluster.ctl(&["branch", "create", "trial"]);
    let keys = directory.path().join("keys").display().to_string();
    std::fs::write(&keys, "[default]\naws_access_key_id = test\naws_secret_access_key = test\n").expect("a file");
    let add_store = ["store", "add", "lake", "s3://lake", "--endpoint", "http://127.0.0.1:1", "--credentials", &keys];
    cluster.ctl(&add_store);
    let acknowledged = insert_on(cluster.address()).await;
    let log = cluster.log.address(1);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_refused(&["disaster-recovery", "--store", &store, "--log", &log, "--yes"], "the log is running");
    assert_refused(&["disaster-recovery", "--store", &store, "--yes"], "List its log nodes with --log");
    // A wrong address, and a node that ctl cannot talk to.
    let mute = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
    for (address, expected) in [
        ("127.0.0.1:1".to_owned(), "no node of --log answers"),
        (mute.local_addr().expect("bound").to_string(), "its status request failed"),
    ] {
        assert_refused(&["disaster-recovery", "--store", &store, "--log", &address, "--yes"], expected);
    }
    // The page server stores what it has read, which is mostly ahead of the archive. The compute runs on.
    cluster.pages.remove("a").expect("it runs").stop();
    cluster.log.kill(1);
    let lost_at = Instant::now();
    let old_log = directory.path().join("old-log");
    let new_log = cluster.log.data_dir(1);
    std::fs::rename(&new_log, &old_log).expect("it is ours");

    cluster.log.start_node(1);
    let before = files(&directory.path().join("objects"));
    assert!(ctl(&["disaster-recovery", "--store", &store, "--dry-run"]).contains("Commits after that time are lost"));
    assert_refused(&["disaster-recovery", "--store", &store, "--force"], "confirm with --yes");
    assert!(files(&directory.path().join("objects")) == before, "the store was changed without consent");
    assert!(cluster.log.operator().status().await.is_err(), "an empty log has begun beside a database");
    let said = ctl(&["disaster-recovery", "--store", &store, "--log", &log, "--yes"]);
    assert!(said.contains("main") && said.contains("trial"), "{said}");
    // Its cache has rows that are lost.
    cluster.compute.take().expect("it runs").wait_for_failure();
    cluster.start_pages("a");
    cluster.start_compute();
    let rows = gapless_rows(cluster.address());
    if let Some(first_lost) = acknowledged.lock().get(rows) {
        assert!(lost_at.duration_since(*first_lost) < Duration::from_millis(2_500), "{rows} rows are left: {said}");
    }
    cluster.query(&format!("INSERT INTO written SELECT generate_series({}, {})", rows + 1, rows + 500));
    let branch = cluster.compute_of("trial", "127.0.0.1:0", "trial");
    assert_eq!(query(branch.address("psql"), "SELECT count(*) FROM kept"), "1000");
    // The recovered cluster may be a copy, so it does not write to the stores of its original.
    let refused = crate::replication::error_of(cluster.address(), "COPY kept TO 'store://lake/kept'");
    assert!(refused.contains("is read-only"), "{refused}");
    cluster.ctl(&add_store);
    assert!(!cluster.ctl(&["store", "list"]).contains("read-only"));

    let mut old = LogNodes::new(directory.path(), 1);
    old.options = cluster.log.options.clone();
    old.elsewhere = [(1, old_log)].into();
    old.start_all();
    old.take(1).wait_for_failure();
    // From layers, with a new cache.
    cluster.kill_compute();
    cluster.pages.remove("a").expect("it runs").stop();
    cluster.start_pages("b");
    cluster.start_compute();
    assert_eq!(gapless_rows(cluster.address()), rows + 500);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_surviving_log_node_has_what_the_archive_lacks() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = url(&directory.path().join("objects"));
    let log = LogNodes::start_with(directory.path(), 3, &["--store", &store, "--archive-within", "1h"]);
    let mut cluster = Cluster::of_log(directory.path(), log).await;
    cluster.start_pages("a");
    cluster.start_compute();
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    cluster.query("CREATE TABLE written AS SELECT generate_series(1, 700) AS key");
    let leader = cluster.log.wait_in_sync(&[1, 2, 3]).await.leader;
    let survivor = leader % 3 + 1;
    let data = cluster.log.data_dir(survivor).display().to_string();
    assert_refused(&["disaster-recovery", "--store", &store, "--survivor", &data, "--yes"], "in use");
    cluster.kill_compute();
    cluster.kill_pages("a");
    for node in 1..=3 {
        cluster.log.kill(node);
        if node != survivor {
            cluster.log.wipe(node);
        }
    }
    assert!(
        ctl(&["disaster-recovery", "--store", &store, "--survivor", &data, "--force", "--yes"])
            .contains("The log on disk has")
    );
    cluster.log.start_all();
    cluster.start_pages("a");
    cluster.start_compute();
    assert_eq!(gapless_rows(cluster.address()), 700);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_piece_of_the_archive_is_repaired_from_the_log_or_a_backup() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let objects = directory.path().join("objects");
    let backups = url(&directory.path().join("backups"));
    let mut cluster = archiving(directory.path(), 1).await;
    cluster.start_pages("a");
    cluster.start_compute();
    cluster.query("CREATE TABLE written AS SELECT key, md5(key::text) FROM generate_series(1, 3000) key");
    cluster.kill_compute();
    // Before it has flushed the table.
    cluster.kill_pages("a");
    let store = url(&objects);
    let log = cluster.log.address(1);
    // It waits for the archive.
    ctl(&["backup", "create", "--store", &store, "--backup-to", &url(&directory.path().join("first")), "--log", &log]);
    let piece = crate::faults::damage::largest_file(&objects.join("log")).1;
    let sound = std::fs::read(&piece).expect("it is ours");
    let damage = || std::fs::write(&piece, &sound[1..]).expect("it is ours");
    damage();
    ctl(&["backup", "create", "--store", &store, "--backup-to", &backups, "--log", &log]);
    assert!(std::fs::read(&piece).is_ok_and(|bytes| bytes == sound));
    assert!(cluster.ctl(&["events"]).contains("it was rewritten from the log"));

    cluster.log.kill(1);
    std::fs::remove_dir_all(cluster.log.data_dir(1)).expect("it is ours");
    damage();
    let recovery = ["disaster-recovery", "--store", &store, "--force", "--yes"];
    let point = objects.join("log/recovery");
    let aside = directory.path().join("recovery");
    std::fs::rename(&point, &aside).expect("it is ours");
    // The node must not take a store without a recovery point for an empty one, or it would miss the recovery below.
    cluster.log.start_node(1);
    assert_refused(&recovery, "Nothing was changed. Recover from a log node's disk");
    let archive = ObjectStore::open(&store, RetryPolicy::none()).expect("a directory");
    assert!(matches!(starting_state(&archive, 1).await, Err(BeginError::LacksPoint)));
    std::fs::rename(&aside, &point).expect("it is ours");
    assert_refused(&recovery, "--repair-from");
    assert!(ctl(&[&recovery[..], &["--repair-from", &backups]].concat()).contains("is repaired from the backup"));
    cluster.start_pages("b");
    cluster.start_compute();
    assert_eq!(gapless_rows(cluster.address()), 3000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_api_fences_no_log_that_it_cannot_reach() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = archiving(directory.path(), 1).await;
    cluster.start_pages("a");
    cluster.start_compute();
    let store = url(&directory.path().join("objects"));
    let tokens = directory.path().join("tokens");
    std::fs::write(&tokens, crate::cluster::pool::tokens()).expect("the directory can be written");
    let log = cluster.log.address(1);
    let fixed = ["control", "--log", &log, "--listen", "127.0.0.1:0", "--store", &store, "--tokens"];
    let control = Tier::start(&[&fixed[..], &[&tokens.display().to_string()]].concat());
    let api = Api { address: control.address("watch"), token: "work" };
    signal(cluster.log.process(1), libc::SIGSTOP);
    let (status, answer) = api.call("POST", "/v1/clusters/main/disasterRecovery", r#"{"confirm": true}"#);
    signal(cluster.log.process(1), libc::SIGCONT);
    assert!(status == 400 && answer.to_string().contains("the log may be running"), "{answer}");

    // A node with an empty directory confirms that the log is lost.
    cluster.query("CREATE TABLE kept AS SELECT 7");
    cluster.ctl(&["backup", "create", "--store", &store, "--backup-to", &url(&directory.path().join("backups"))]);
    (cluster.compute, cluster.pages) = Default::default();
    cluster.log.kill(1);
    std::fs::remove_dir_all(cluster.log.data_dir(1)).expect("it is ours");
    cluster.log.start_node(1);
    let address = format!("http://{}", api.address);
    let token = format!("{}/token", directory.path().display());
    std::fs::write(&token, api.token).expect("it is ours");
    let recovery = ["disaster-recovery", "--api", &address, "--token-file", &token, "--yes"];
    assert_refused(&recovery[..5], "confirm with --yes");
    assert!(ctl(&recovery).contains("The store is restored"));
    cluster.start_pages("a");
    cluster.start_compute();
    assert_eq!(cluster.query("TABLE kept"), "7");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn backups_are_incremental_verified_and_restored() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let backups = url(&path("backups"));
    let copy = url(&path("copy"));
    // An automatic ANALYZE between the two backups would add its statistics to the second.
    let options = ["--backup-to", &backups, "--archive-within", "1s", "--autovacuum", "off"];
    let program = Program::start_with(&path("dev"), &options);
    query(program.address, "CREATE TABLE written AS SELECT key, md5(key::text) FROM generate_series(1, 3000) key");
    // So that there are layers.
    program.stop();
    let program = Program::start_with(&path("dev"), &options);
    let api = Api { address: program.address_of("watch"), token: "" };
    let api_url = format!("http://{}", api.address);
    ctl(&["backup", "create", "--api", &api_url]);
    query(program.address, "INSERT INTO written VALUES (3001)");
    ctl(&["backup", "create", "--api", &api_url]);
    let listed = api.get("/v1/clusters/dev/backups");
    let bytes = |backup: usize, field: &str| listed["backups"][backup][field].as_u64().expect("a number");
    assert!(bytes(0, "copiedBytes") * 20 < bytes(1, "copiedBytes"), "{listed}");
    assert_eq!(api.get("/v1/clusters/dev/archive")["state"], "CURRENT");
    assert_eq!(api.call("POST", "/v1/clusters/dev/disasterRecovery", r#"{"confirm": true}"#).0, 400);
    // The catalog gets the lease and the outcome.
    let objects =
        || files(&path("backups")).into_iter().filter(|(file, _)| !file.ends_with("catalog")).collect::<Vec<_>>();
    let before = objects();
    assert!(ctl(&["backup", "verify", "--api", &api_url]).contains("is intact"));
    assert!(objects() == before, "verifying has changed the backup");
    assert!(ctl(&["backup", "list", "--backup-to", &backups]).contains("passed the last verification"));
    assert_refused(&["backup", "retention", "90d", "--api", &api_url], "confirm with --yes");
    ctl(&["backup", "retention", "90d", "--yes", "--api", &api_url]);
    assert!(ctl(&["backup", "retention", "--backup-to", &backups]).contains("kept for 90d"));

    let is_layer = |(path, _): &&(PathBuf, Vec<u8>)| path.parent().is_some_and(|parent| parent.ends_with("layers"));
    let (layer, sound) = before.iter().filter(is_layer).max_by_key(|(_, bytes)| bytes.len()).expect("there is a layer");
    let key = layer.strip_prefix(path("backups")).expect("it lies there").display().to_string();
    let mut flipped = sound.clone();
    flipped[sound.len() / 2] ^= 4;
    std::fs::write(layer, flipped).expect("it is ours");
    let damaged = format!("{key:?} is damaged");
    assert!(ctl(&["disaster-recovery", "--store", &backups, "--dry-run"]).contains("until the cluster has verified"));
    assert_refused(&["disaster-recovery", "--store", &backups, "--verify", "--yes"], &damaged);
    assert_refused(&["disaster-recovery", "--from", &backups, "--store", &copy, "--yes"], "choose another backup");
    assert_refused(&["backup", "verify", "--backup-to", &backups], &format!("{key:?} is damaged"));
    assert_refused(
        &["disaster-recovery", "--from", &backups, "--store", &copy, "--yes"],
        &format!("{key:?} is damaged"),
    );
    assert_refused(&["disaster-recovery", "--store", &backups, "--yes"], &damaged);
    std::fs::remove_file(layer).expect("it is ours");
    assert_refused(&["backup", "verify", "--backup-to", &backups], &format!("{key:?} is missing"));
    assert_refused(&["disaster-recovery", "--store", &backups, "--yes"], &format!("{key:?} is missing"));
    std::fs::write(layer, sound).expect("it is ours");
    let live = url(&path("dev/objects"));
    assert_refused(&["disaster-recovery", "--from", &backups, "--store", &live, "--yes"], "already holds a database");
    program.stop();

    // The interrupted restore is repeated, with the older backup.
    ctl(&["disaster-recovery", "--from", &backups, "--backup", &bytes(1, "id").to_string(), "--store", &copy, "--yes"]);
    let restored =
        Program::start_with(&path("second"), &["--store", &copy, "--archive-within", "1s", "--backup-to", &backups]);
    assert_eq!(gapless_rows(restored.address), 3000);
    let foreign = format!("http://{}", restored.address_of("watch"));
    assert_refused(&["backup", "list", "--api", &foreign, "--cluster-token-file", "unused"], "of another one");
    assert_refused(&["backup", "delete", "1", "--api", &foreign], "confirm with --yes");
    assert_refused(&["backup", "delete", "1", "--yes", "--api", &foreign], "of another one");
    restored.stop();
    assert_refused(&["backup", "create", "--store", &copy, "--backup-to", &backups], "the backups of another one");
    assert_refused(&["backup", "create", "--store", &live, "--backup-to", &copy], "holds a database");
    ctl(&["disaster-recovery", "--store", &backups, "--verify", "--yes"]);
    assert_eq!(gapless_rows(Program::start_with(&path("third"), &["--store", &backups]).address), 3001);
    assert_refused(&["backup", "create", "--store", &live, "--backup-to", &backups], "holds no backups any more");
}

#[test]
fn a_restore_that_leaves_out_a_branch_fails_and_a_sound_backup_passes_without_postgres() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = |name: &str| directory.path().join(name);
    let backups = url(&path("backups"));
    let options = ["--backup-to", &backups, "--archive-within", "1s"];
    let program = Program::start_with(&path("dev"), &options);
    let api = format!("http://{}", program.address_of("watch"));
    let tenant = ctl(&["branch", "create", "tenant", "--api", &api]);
    let tenant = tenant.lines().next().expect("the URL");
    let mut psql = harness::tools::client_program("psql", program.address);
    psql.args(["-Xv", "ON_ERROR_STOP=1", tenant, "-c", "CREATE DATABASE shop", "-c", r"\c shop"]);
    psql.args(["-c", "DROP DATABASE postgres", "-c", "CREATE TABLE own AS SELECT generate_series(1, 3000)"]);
    harness::tools::succeeded("psql", psql.output().expect("it starts"));
    // So that there are layers.
    program.stop();
    let program = Program::start_with(&path("dev"), &options);
    ctl(&["backup", "create", "--api", &format!("http://{}", program.address_of("watch"))]);
    program.stop();
    assert!(ctl(&["backup", "verify", "--backup-to", &backups]).contains("is intact"));

    let layers = files(&path("backups/branches/2"));
    let (layer, mut bytes) = layers.into_iter().max_by_key(|(_, bytes)| bytes.len()).expect("there is a layer");
    bytes[100] ^= 4;
    std::fs::write(layer, bytes).expect("it is ours");
    let restore = ["disaster-recovery", "--from", &backups, "--yes", "--store"];
    assert_refused(&[&restore[..], &[&url(&path("rest"))]].concat(), "left out these damaged branches: tenant");
    assert!(ctl(&["disaster-recovery", "--store", &url(&path("rest")), "--dry-run"]).contains("completed before"));
    ctl(&[&restore[..], &[&url(&path("accepted")), "--branch", "main"]].concat());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_node_serves_no_page_from_before_a_restore() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let objects = directory.path().join("objects");
    let backups = directory.path().join("backups");
    let mut cluster = archiving(directory.path(), 1).await;
    let line = format!(
        "cache --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB --log {}",
        cluster.log.address(1)
    );
    let node = Tier::start(&line.split(' ').collect::<Vec<_>>());
    cluster.compute_options = ["--no-warm-up", "--cache-latency-target", "10s"].map(str::to_owned).into();
    // A new compute reads the table through the node.
    let versions = |cluster: &mut Cluster<'_>| {
        cluster.kill_compute();
        cluster.start_compute();
        let asked =
            || metric(&node, "alluvium_cache_node_hits_total") + metric(&node, "alluvium_cache_node_misses_total");
        let before = asked();
        let mut keys = (1..).step_by(15);
        wait_for("a request to the cache node", || {
            cluster.query(&format!("SELECT version FROM t WHERE key = {}", keys.next().expect("it has no end")));
            asked() > before
        });
        cluster.query("SELECT DISTINCT version FROM t")
    };
    cluster.start_pages("a");
    cluster.start_compute();
    cluster.query("CREATE TABLE t (key int PRIMARY KEY, version text, padding text)");
    cluster.query("INSERT INTO t SELECT n, 'old', repeat('x', 500) FROM generate_series(1, 3000) n");
    tokio::time::sleep(Duration::from_secs(3)).await;
    ctl(&["backup", "create", "--store", &url(&objects), "--backup-to", &url(&backups)]);
    // The node's entries are valid beyond the LSNs at which the next timeline changes the table.
    cluster.query("CREATE TABLE filler AS SELECT repeat(md5(n::text), 20) FROM generate_series(1, 8000) n");
    assert_eq!(versions(&mut cluster), "old");
    wait_for("the table's pages", || metric(&node, "alluvium_cache_node_used_bytes") > 500_000.0);

    cluster.kill_compute();
    cluster.kill_pages("a");
    cluster.log.kill(1);
    cluster.log.wipe(1);
    std::fs::remove_dir_all(&objects).expect("it is ours");
    ctl(&["disaster-recovery", "--from", &url(&backups), "--store", &url(&objects), "--yes"]);
    cluster.log.start_all();
    cluster.start_pages("b");
    cluster.start_compute();
    cluster.query("UPDATE t SET version = 'new'");
    assert_eq!(versions(&mut cluster), "new");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_directory_of_dev_becomes_a_cluster() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let data = directory.path().join("dev");
    let program = Program::start(&data);
    query(program.address, "CREATE TABLE written AS SELECT generate_series(1, 500) AS key");
    program.stop();
    let program = Program::start(&data);
    query(program.address, "INSERT INTO written VALUES (501)");
    program.kill();
    let store = url(&directory.path().join("objects"));
    ctl(&["disaster-recovery", "--from-dev", &data.display().to_string(), "--store", &store, "--yes"]);
    let mut cluster = archiving(directory.path(), 1).await;
    cluster.start_pages("a");
    // A standby becomes the first primary of the new timeline, which is no failover.
    cluster.compute_options = ["--standby", "--node-name", "first"].map(str::to_owned).to_vec();
    cluster.start_compute();
    let secrets = directory.path().display().to_string();
    ctl(&["secrets", &secrets]);
    let log = cluster.log.addresses().join(",");
    let tokens = format!("{secrets}/tokens");
    let control = Tier::start(&["control", "--log", &log, "--listen", "127.0.0.1:0", "--tokens", &tokens]);
    let token = std::fs::read_to_string(directory.path().join("reader-token")).expect("a token");
    let api = Api { address: control.address("watch"), token: token.trim() };
    let mut events = String::new();
    wait_for("an event of the compute", || {
        events = api.get("/v1/clusters/main/events").to_string();
        events.contains(r#""subject":"first""#)
    });
    assert!(events.contains("first has started as the primary") && !events.contains("primary.failover"), "{events}");
    assert_eq!(gapless_rows(cluster.address()), 501);
    assert_eq!(gapless_rows(Program::start(&data).address), 501);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dev_keeps_its_data_in_a_bucket_and_asks_nothing_while_idle() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let server = S3Server::honest().await;
    let credentials = directory.path().join("credentials");
    std::fs::write(&credentials, "[default]\naws_access_key_id = tester\naws_secret_access_key = secret\n")
        .expect("ours");
    let endpoint = server.endpoint();
    let credentials = credentials.display().to_string();
    let store = ["--store", "s3://alluvium/dev", "--store-region", "us-east-1", "--store-endpoint", &endpoint];
    let store = [&store[..], &["--store-credentials", &credentials]].concat();
    let program =
        Program::start_with(&directory.path().join("first"), &[&store[..], &["--archive-within", "600ms"]].concat());
    query(program.address, "CREATE TABLE written AS SELECT generate_series(1, 500) AS key");
    let begun = Instant::now();
    // Seven times the archiver's interval.
    loop {
        let requests = server.requests();
        tokio::time::sleep(Duration::from_millis(1_400)).await;
        if server.requests() == requests {
            break;
        }
        assert!(begun.elapsed() < Duration::from_secs(20), "an idle database keeps making requests");
    }
    program.kill();
    ctl(&[&["disaster-recovery", "--force", "--yes"], &store[..]].concat());
    assert_eq!(gapless_rows(Program::start_with(&directory.path().join("second"), &store).address), 500);

    let mut fenced = Command::new(binary());
    fenced.args(["dev", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0"]).args(&store);
    let output = fenced.arg("--data-dir").arg(directory.path().join("first")).output().expect("it starts");
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(said.contains("is fenced") && said.contains("restored elsewhere as timeline 1"), "{said}");
}
