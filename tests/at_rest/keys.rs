//! Wrong keys, rotations, restores under other keys, and damage.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::path::{Path, PathBuf};

use alluvium_logstore_api::client::MetadataClient;

use super::{assert_refused, files, key_file, run, words};
use crate::faults::damage::largest_file;
use crate::harness::cluster::{Cluster, query};
use crate::harness::log_nodes::{CLUSTER, LogNodes};
use crate::harness::tools::psql;
use crate::harness::{Program, shapes, state, wait_for};

const TABLE: &str = "CREATE TABLE t AS SELECT n, md5(n::text) AS v FROM generate_series(1, 8000) n";
const COUNT: &str = "SELECT count(v) FROM t";
const PORTS: &str = "--listen 127.0.0.1:0 --admin-listen 127.0.0.1:0";

fn key_option(directory: &Path, name: &str, keys: &[u8]) -> String {
    format!("--encryption-key-file {}", key_file(directory, name, keys))
}

/// The digest of every file but the locks.
fn contents(directory: &Path) -> Vec<(PathBuf, u64)> {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    let with_digest = |path: PathBuf| (path.clone(), hasher.hash_one(std::fs::read(path).expect("a file")));
    files(directory).into_iter().filter(|path| !path.ends_with("LOCK")).map(with_digest).collect()
}

/// The result of [`COUNT`] in a sound database that `dev` starts from `data`.
fn rows(data: &Path, options: &str) -> String {
    let program = Program::start_with(data, &words(options));
    assert_eq!(program.check(), "");
    query(program.address, COUNT)
}

#[test]
fn a_wrong_missing_or_unexpected_key_is_refused_before_any_write() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let right = key_option(path, "right", &[1]);
    let wrong = key_option(path, "wrong", &[2]);
    for (data, key) in [("encrypted", right.as_str()), ("plain", "")] {
        let program = Program::start_with(&path.join(data), &words(key));
        query(program.address, TABLE);
        program.stop();
    }
    let before = contents(path);
    for (data, key, reason) in [
        ("encrypted", wrong.as_str(), "wrong encryption key"),
        ("encrypted", "", "it is encrypted"),
        ("plain", &right, "not encrypted"),
    ] {
        let store = format!("--store file://{root}/{data}/objects");
        let node = "--node-id 1 --cluster-id c --peers 1=127.0.0.1:1";
        for command in [
            format!("dev {PORTS} --data-dir {root}/{data}"),
            // The log alone, and the store alone.
            format!("logstore {PORTS} {node} --data-dir {root}/{data}"),
            format!("pageserver {PORTS} --log 127.0.0.1:1 --data-dir {root}/empty {store}"),
            format!("ctl disaster-recovery {store} --force --yes"),
            format!("ctl prepare-store {store} --wait 0s"),
        ] {
            assert_refused(&format!("{command} {key}"), reason);
        }
    }
    let dev = format!("dev {PORTS} --data-dir {root}/encrypted");
    assert_refused(&format!("{dev} --encryption-key-file {root}/none"), "cannot load the encryption key");
    assert_refused(&format!("{dev} --encryption-key-command false"), "the key command has failed");
    assert_refused(&format!("{dev} {right} --encryption-key-command true"), "exclude each other");
    assert!(contents(path) == before, "a file has changed");

    let command = format!("cat {root}/wrong {root}/right");
    let program = Program::start_with(&path.join("encrypted"), &["--encryption-key-command", &command]);
    assert_eq!(query(program.address, COUNT), "8000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_cluster_is_rotated_twice_and_restored_with_the_last_key_alone() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let key = key_option(path, "key", &[1]);
    let store = format!("--store file://{root}/objects");
    let backups = format!("file://{root}/backups");
    let nodes = LogNodes::start_with(path, 3, &words(&format!("{store} {key} --archive-within 1s")));
    let mut cluster = Cluster::of_log(path, nodes).await;
    cluster.page_options = words(&key).into_iter().map(str::to_owned).collect();
    cluster.compute_options = cluster.page_options.clone();
    cluster.start_pages("a");
    cluster.start_compute();
    cluster.query(TABLE);
    cluster.query(shapes::CREATE);
    let log = format!("--log {}", cluster.log.addresses().join(","));
    let all = format!("{store} --backup-to {backups} {log}");
    run(&format!("ctl backup create {all} {key}"));

    // A process that lacks the new key stops the rotation before it changes anything.
    let ring = contents(&path.join("objects/keys"));
    let new = key_option(path, "new", &[2, 1]);
    assert_refused(&format!("ctl encryption rotate {all} {new}"), "pages/a lacks the encryption key");
    assert!(contents(&path.join("objects/keys")) == ring);
    for master in [2, 3] {
        key_file(path, "key", &[master, master - 1]);
        assert_refused(&format!("ctl encryption rotate --backup-to {backups} {log} {key}"), "the cluster also uses");
        run(&format!("ctl encryption rotate {all} {key}"));
        key_file(path, "key", &[master]);
        cluster.query("INSERT INTO t SELECT n, 'more' FROM generate_series(1, 1000) n");
        run(&format!("ctl backup create {all} {key}"));
    }
    let status: serde_json::Value =
        serde_json::from_str(&run(&format!("ctl encryption status {all} {key} --json"))).expect("JSON");
    let rings = status["keyRings"].as_array().expect("a list");
    let is_rotated =
        |ring: &serde_json::Value| ring["masterKey"] == rings[0]["masterKey"] && ring["dataKey"].as_u64() >= Some(3);
    assert!(rings.len() == 5 && rings.iter().all(is_rotated), "{status}");
    // The log alone tells a compute without a store.
    let compute = format!("compute {PORTS} {log} --replica --temp-dir {root}/refused");
    assert_refused(&compute, "the cluster is encrypted");
    assert_refused(&format!("{compute} {new}"), "wrong encryption key");

    cluster.kill_compute();
    cluster.pages.remove("a").expect("it runs").stop();
    (1..=3).for_each(|node| cluster.log.kill(node));
    cluster.log.start_all();
    cluster.start_pages("b");
    cluster.start_compute();
    assert_eq!(cluster.query(COUNT), "10000");
    assert_eq!(cluster.query(shapes::SEARCH), "t");
    drop(cluster);

    // The first backup, which has the first data key, under another master key.
    let other = key_option(path, "other", &[9]);
    let restore =
        format!("ctl disaster-recovery --store file://{root}/copy --from {backups} --backup 1 --verify --yes {other}");
    assert_refused(&restore, "wrong encryption key");
    run(&format!("{restore} --from-key-file {root}/key"));
    assert_eq!(rows(&path.join("copy-data"), &format!("--store file://{root}/copy {other}")), "8000");
    run(&format!("ctl backup verify --backup-to {backups} {key}"));
    run(&format!("ctl disaster-recovery {store} --survivor {root}/log-2 --force --yes {key}"));
    assert_eq!(rows(&path.join("data"), &format!("{store} {key}")), "10000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_encrypts_a_database_whose_damage_is_then_reported_and_repaired() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let program = Program::start(&path.join("plain"));
    query(program.address, TABLE);
    program.stop();
    let store = format!("--store file://{root}/objects {}", key_option(path, "key", &[1]));
    let restore = format!("ctl disaster-recovery {store} --from-dev {root}/plain --yes");
    assert_refused(&restore, "not encrypted");
    run(&format!("{restore} --from-unencrypted"));

    let data = path.join("data");
    let backed_up = format!("{store} --backup-to file://{root}/backups --archive-within 300ms");
    let program = Program::start_with(&data, &words(&backed_up));
    let api = format!("--api http://{}", program.address_of("watch"));
    run(&format!("ctl backup create {api}"));
    key_file(path, "key", &[2, 1]);
    run(&format!("ctl encryption rotate {store} --backup-to file://{root}/backups --data-dir {root}/data"));
    key_file(path, "key", &[2]);
    run(&format!("ctl backup verify {api}"));
    program.stop();

    let layer = largest_file(&path.join("objects/branches")).1;
    let mut flipped = std::fs::read(&layer).expect("the store is ours");
    let middle = flipped.len() / 2;
    flipped[middle] ^= 1;
    std::fs::write(&layer, &flipped).expect("the store is ours");
    let program = Program::start_with(&data, &words(&store));
    assert_eq!(state(program.connect().await.simple_query(COUNT).await), "XX001");
    assert!(program.metric("alluvium_store_authentication_failures_total") > 0.0);
    program.stop();

    let program = Program::start_with(&data, &words(&backed_up));
    // A compaction in the last run may have recorded the pages as lost. They are then readable only after their repair.
    wait_for("the damaged pages", || psql(program.address, &["-c", COUNT], "").status.success());
    assert_eq!(query(program.address, COUNT), "8000");
    wait_for("the repair", || std::fs::read(&layer).map_or(true, |bytes| bytes != flipped));
    program.stop();
    assert_eq!(rows(&data, &store), "8000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_alone_keeps_out_processes_without_its_key() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path();
    let root = directory.path().display();
    let key = key_option(path, "key", &[1]);
    let wrong = key_option(path, "wrong", &[2]);
    let mut nodes = LogNodes::start_with(path, 3, &words(&key));
    // At once, whether or not the nodes have published their keys.
    let compute = format!("compute {PORTS} --log {} --temp-dir {root}/compute", nodes.addresses().join(","));
    assert_refused(&compute, "the cluster is encrypted");
    assert_refused(&format!("{compute} {wrong}"), "wrong encryption key");
    // An empty store would take any key, or none.
    let pages = format!("pageserver {PORTS} --log {} --store file://{root}/objects", nodes.addresses().join(","));
    assert_refused(&format!("{pages} --data-dir {root}/pages"), "the cluster is encrypted");
    assert_refused(&format!("{pages} --data-dir {root}/pages {wrong}"), "wrong encryption key");
    assert!(contents(&path.join("objects")).is_empty());
    nodes.wait_in_sync(&[1, 2, 3]).await;
    let marker = "qZ7xK2vW9jR4mT6y";
    let log = nodes.client();
    log.compare_and_swap("marker", None, Some(marker.into())).await.expect("there is a leader");

    // A node returns without its disk, and with no key or a wrong one, while the others are down.
    nodes.kill(3);
    for (own, member) in [("", "a node without a key"), (wrong.as_str(), "a node with a wrong key")] {
        let incarnation = nodes.wait_for("a leader", |_| true).await.nodes[2].incarnation;
        (1..=2).for_each(|node| nodes.kill(node));
        nodes.wipe(3);
        let options = std::mem::replace(&mut nodes.options, words(own).into_iter().map(str::to_owned).collect());
        nodes.start_node(3);
        nodes.options = options;
        (1..=2).for_each(|node| nodes.start_node(node));
        nodes.wait_for("a leader", |_| true).await;
        // Many attempts to join.
        tokio::time::sleep(std::time::Duration::from_secs(2)).await;
        let status = nodes.wait_for("a leader", |_| true).await;
        assert_eq!(status.nodes[2].incarnation, incarnation, "{member} has joined");
        nodes.kill(3);
        let has_marker =
            |file: &PathBuf| String::from_utf8_lossy(&std::fs::read(file).expect("a file")).contains(marker);
        assert!(!files(&nodes.data_dir(3)).iter().any(has_marker));
    }

    // The same while they run.
    nodes.wipe(3);
    let peers = [1, 2, 3].map(|node| format!("{node}={}", nodes.address(node))).join(",");
    let node = format!("logstore --node-id 3 --cluster-id {CLUSTER} --peers {peers} --data-dir {root}/log-3");
    assert_refused(&node, "the cluster is encrypted");
    assert_refused(&format!("{node} {wrong}"), "wrong encryption key");
    assert!(contents(&nodes.data_dir(3)).is_empty());
    nodes.start_node(3);
    nodes.wait_in_sync(&[1, 2, 3]).await;

    let plain = LogNodes::start(&path.join("plain"), 1);
    let compute = format!("compute {PORTS} --log {} --temp-dir {root}/compute {key}", plain.address(1));
    assert_refused(&compute, "the cluster is not encrypted");
}
