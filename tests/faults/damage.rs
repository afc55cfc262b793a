//! Damaged objects with processes: the reads of their pages fail and nothing else, the table is named, and a sound copy ends it.
//! `pageserver/src/tests/repair.rs` has every kind of fault.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, query};
use crate::harness::log_nodes::LogNodes;
use crate::harness::{Program, binary, connect, state, wait_for};
use crate::sql::columnar::both;

const COLD: &str = "CREATE TABLE cold AS SELECT n, md5(n::text) AS v FROM generate_series(1, 8000) n";
const COUNT: &str = "SELECT count(v) FROM cold";
const SUM: &str = "SELECT count(v), sum(n) FROM cold";

/// The size and path of the largest file below a path.
pub fn largest_file(path: &Path) -> (u64, PathBuf) {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| largest_file(&entry.path())).max().unwrap_or_default(),
        Err(_) => (path.metadata().map_or(0, |found| found.len()), path.to_owned()),
    }
}

/// Flips a bit in the middle of the largest layer. Returns its path and its sound bytes.
fn flip(objects: &Path) -> (PathBuf, Vec<u8>) {
    let layer = largest_file(&objects.join("branches")).1;
    let sound = std::fs::read(&layer).expect("the store is ours");
    let mut flipped = sound.clone();
    flipped[sound.len() / 2] ^= 1;
    std::fs::write(&layer, flipped).expect("the store is ours");
    (layer, sound)
}

/// Whether `alluvium ctl` succeeded against a `dev`, and all that it printed.
fn ctl(program: &Program, arguments: &[&str]) -> (bool, String) {
    let api = format!("http://{}", program.address_of("watch"));
    let output = Command::new(binary()).arg("ctl").args(arguments).args(["--api", &api]).stdin(Stdio::null()).output();
    let output = output.expect("it starts");
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// A stopped `dev` with the table `cold` in one layer, and a backup of that. Returns the URL of the backups.
fn backed_up(directory: &Path) -> String {
    let data = directory.join("data");
    let backups = format!("file://{}", directory.join("backups").display());
    let program = Program::start(&data);
    query(program.address, &format!("CREATE TABLE hot (n int); {COLD}"));
    program.stop();
    let program = Program::start_with(&data, &["--backup-to", &backups, "--archive-within", "300ms"]);
    let (succeeded, said) = ctl(&program, &["backup", "create"]);
    assert!(succeeded, "{said}");
    program.stop();
    backups
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_table_harms_no_other_and_is_repaired_by_hand() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backups = backed_up(directory.path());
    let data = directory.path().join("data");
    let (layer, _) = flip(&data.join("objects"));
    let key = layer.strip_prefix(data.join("objects")).expect("it lies there").display().to_string();
    // Every stop writes a layer, so the damaged one is compacted.
    for _ in 0..6 {
        let program = Program::start_with(&data, &["--no-archive"]);
        query(program.address, "INSERT INTO hot SELECT generate_series(1, 4000)");
        program.stop();
    }
    let program = Program::start_with(&data, &["--no-archive"]);
    assert!(ctl(&program, &["branch", "create", "child"]).0);
    let child = connect(program.config().options("-c alluvium.branch=child")).await;
    assert_eq!(state(child.simple_query(COUNT).await), "XX001");
    assert_eq!(state(program.connect().await.simple_query(COUNT).await), "XX001");
    assert_eq!(query(program.address, "SELECT count(*) FROM hot"), "24000");
    let told = format!("object {key} of branch main is damaged");
    for command in ["overview", "events"] {
        wait_for("the object and the table are named", || {
            let (_, said) = ctl(&program, &[command]);
            said.contains(&told) && (command == "events" || said.contains("table postgres.public.cold cannot be read"))
        });
    }
    let (succeeded, said) = ctl(&program, &["repair"]);
    assert!(!succeeded && said.contains("Lost: parts of table postgres.public.cold"), "{said}");

    let store = format!("file://{}", data.join("objects").display());
    let (succeeded, said) = ctl(&program, &["repair", "--scrub", "--from", &backups, "--store", &store]);
    assert!(succeeded && said.contains(&format!("object {key} is repaired")), "{said}");
    assert_eq!((query(program.address, COUNT).as_str(), program.check().as_str()), ("8000", ""));
    child.simple_query(COUNT).await.expect("the branch is repaired, too");
    wait_for("all is well", || ctl(&program, &["overview"]).0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_backup_repairs_by_itself_and_a_damaged_table_can_be_dropped() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let backups = backed_up(directory.path());
    let data = directory.path().join("data");
    let (layer, sound) = flip(&data.join("objects"));
    let program = Program::start_with(&data, &["--backup-to", &backups]);
    assert_eq!(query(program.address, COUNT), "8000");
    wait_for("the event", || ctl(&program, &["events"]).1.contains("table postgres.public.cold, was damaged"));
    assert!(std::fs::read(&layer).is_ok_and(|bytes| bytes == sound));
    program.stop();

    // Another store: that one may have been compacted meanwhile, and its images can be rebuilt from their history.
    let data = directory.path().join("other");
    let program = Program::start(&data);
    query(program.address, &format!("CREATE TABLE hot (n int); {COLD}"));
    program.stop();
    flip(&data.join("objects"));
    let program = Program::start_with(&data, &["--no-archive"]);
    assert_eq!(state(program.connect().await.simple_query(COUNT).await), "XX001");
    query(program.address, "DROP TABLE cold");
    // The new table takes the pages of the old one.
    query(program.address, COLD);
    program.stop();
    let program = Program::start_with(&data, &["--no-archive"]);
    assert_eq!(query(program.address, COUNT), "8000");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_of_another_page_server_repairs_and_an_unserved_shard_is_a_problem() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let objects = directory.path().join("objects");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.page_options = ["--shards", "1"].map(str::to_owned).into();
    cluster.start_pages("a");
    cluster.start_compute();
    cluster.query(COLD);
    cluster.kill_compute();
    // It writes the layer, and keeps a copy on its disk.
    cluster.pages.remove("a").expect("it runs").stop();
    let overview =
        || Command::new(binary()).args(["ctl", "overview", "--log", &cluster.log.addresses().join(",")]).output();
    let said = String::from_utf8_lossy(&overview().expect("it starts").stdout).into_owned();
    assert!(said.contains("shard 0 of branch main is not serving reads") && said.contains("ctl shard list"), "{said}");

    let (layer, sound) = flip(&objects);
    cluster.start_pages("b");
    cluster.wait_for_shards(&["b"], &[1], Duration::from_secs(30)).await;
    cluster.start_pages("a");
    cluster.start_compute();
    assert_eq!(cluster.query(COUNT), "8000");
    wait_for("the repair", || std::fs::read(&layer).is_ok_and(|bytes| bytes == sound));
}

/// The keys of the objects below a prefix of a local store, sorted.
fn keys(store: &Path, prefix: &str) -> Vec<String> {
    let Ok(entries) = std::fs::read_dir(store.join(prefix)) else { return vec![prefix.to_owned()] };
    let names = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut keys: Vec<_> = names
        .filter(|name| !name.contains(['.', '#']))
        .flat_map(|name| keys(store, &format!("{prefix}/{name}")))
        .collect();
    keys.sort();
    keys
}

fn flip_byte(path: &Path, at: impl Fn(usize) -> usize) {
    let mut bytes = std::fs::read(path).expect("the store is ours");
    let at = at(bytes.len());
    bytes[at] ^= 1;
    std::fs::write(path, bytes).expect("the store is ours");
}

/// The number of the events of an object's repair.
fn repairs(program: &Program, object: &str) -> usize {
    let events = Api { address: program.address_of("watch"), token: "" }.get("/v1/clusters/dev/events");
    let is_repair = |event: &&serde_json::Value| {
        event["kind"] == "storage.repaired"
            && event["subject"].as_str().is_some_and(|subject| subject.trim_start_matches("main/") == object)
    };
    events["events"].as_array().expect("a list").iter().filter(is_repair).count()
}

/// Damages an object. A check on request must repair it, and its event must follow within 10 s.
fn check_repair(program: &Program, object: &str, damage: impl FnOnce()) {
    let before = repairs(program, object);
    damage();
    let (succeeded, said) = ctl(program, &["repair", "--scrub"]);
    assert!(succeeded, "{object}: {said}");
    let took = wait_for(&format!("the event of {object}"), || repairs(program, object) > before);
    assert!(took < Duration::from_secs(10), "the event of {object} took {took:?}");
}

/// Has the columnar copy of `cold` stored, and returns the keys of all objects of the copies but the manifest.
async fn stored_columns(program: &Program, objects: &Path) -> Vec<String> {
    let ([by_rows, by_columns], is_columnar) = both(&program.connect().await, SUM).await;
    assert!(is_columnar && by_rows == by_columns && by_rows == ["8000|32004000"], "{by_rows:?} {by_columns:?}");
    let stored = "SELECT count(stored_lsn) FROM alluvium_columnar_tables WHERE relname = 'cold'";
    wait_for("the stored columns", || query(program.address, stored) == "1");
    keys(objects, "branches/1/columns").into_iter().filter(|key| !key.ends_with("manifest")).collect()
}

/// Parts of manifests and chunks of descriptors need a larger database: `pageserver/src/tests/manifests.rs` and
/// `control/backup/src/scrub_tests.rs` have them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_bit_in_each_kind_of_object_is_an_event_and_is_repaired_under_load() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let url = backed_up(directory.path());
    let data = directory.path().join("data");
    let objects = data.join("objects");
    let backups = directory.path().join("backups");
    let options = ["--backup-to", &url, "--archive-within", "1s"];
    let program = Program::start_with(&data, &options);
    let columns = stored_columns(&program, &objects).await;
    let client = program.connect().await;
    let stops = Arc::new(AtomicBool::new(false));
    let stopped = stops.clone();
    let load = tokio::spawn(async move {
        client.batch_execute("SET alluvium.columnar = off").await.expect("a setting");
        let mut rows = 0_i64;
        while !stopped.load(Ordering::Relaxed) {
            rows += client.execute("INSERT INTO hot VALUES (1)", &[]).await.expect("it is writable") as i64;
            let counts = client
                .query_one(&format!("SELECT count(*), ({COUNT}) FROM hot"), &[])
                .await
                .expect("both are readable");
            assert_eq!((counts.get(0), counts.get(1)), (rows, 8000_i64));
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        rows
    });

    let layer = largest_file(&objects.join("branches/1/shards")).1;
    let layer = layer.strip_prefix(&objects).expect("it lies there").display().to_string();
    let manifest = "branches/1/shards/0/manifest";
    let log = keys(&objects, "log");
    check_repair(&program, &layer, || flip_byte(&objects.join(&layer), |_| 5));
    let of_shard =
        [&layer, manifest, "branches/1/shards/0/manifest-versions/1", &columns[0], "branches/1/columns/manifest"];
    // The first piece, the archive's identity and the recovery point.
    let of_log = [&log[..1], &log[log.len() - 2..]].concat();
    for key in of_shard.map(str::to_owned).into_iter().chain(keys(&objects, "identity")).chain(of_log) {
        check_repair(&program, &key, || flip_byte(&objects.join(&key), |length| length / 2));
    }
    for key in keys(&backups, "backup").iter().map(String::as_str).chain(["identity/current", "log/recovery"]) {
        check_repair(&program, &format!("{key} of the backups"), || flip_byte(&backups.join(key), |length| length / 2));
    }
    check_repair(&program, manifest, || std::fs::remove_file(objects.join(manifest)).expect("the store is ours"));

    // A descriptor of which both halves are lost has no sound copy.
    let descriptor = backups.join(keys(&backups, "backup/descriptors").remove(0));
    let sound = std::fs::read(&descriptor).expect("the store is ours");
    std::fs::write(&descriptor, &sound[..9]).expect("the store is ours");
    let (succeeded, said) = ctl(&program, &["repair", "--scrub"]);
    assert!(!succeeded && said.contains("cannot be restored"), "{said}");
    let is_shown = |command| ctl(&program, &[command]).1.contains("ctl backup delete");
    assert!(wait_for("the problem", || is_shown("overview") && is_shown("events")) < Duration::from_secs(10));
    std::fs::write(&descriptor, sound).expect("the store is ours");
    assert!(ctl(&program, &["repair"]).0);
    wait_for("all is well", || ctl(&program, &["overview"]).0);
    stops.store(true, Ordering::Relaxed);
    assert!(load.await.expect("no answer was wrong") > 0);
    assert_eq!(program.check(), "");
    program.stop();

    // Damage that a start and a query find, without the scrubber.
    let program = Program::start_with(&data, &options);
    let columns = stored_columns(&program, &objects).await;
    let before = ["identity/current", "log/recovery"].map(|key| (key, repairs(&program, key)));
    let of_columns = |program: &Program| columns.iter().map(|key| repairs(program, key)).sum::<usize>();
    let columns_before = of_columns(&program);
    program.stop();
    columns.iter().for_each(|key| flip_byte(&objects.join(key), |length| length / 3));
    before.iter().for_each(|(key, _)| std::fs::write(objects.join(key), "A").expect("the store is ours"));
    let program = Program::start_with(&data, &options);
    stored_columns(&program, &objects).await;
    let are_shown =
        || before.iter().all(|(key, count)| repairs(&program, key) > *count) && of_columns(&program) > columns_before;
    assert!(wait_for("the events", are_shown) < Duration::from_secs(10));
    let (succeeded, said) = ctl(&program, &["backup", "verify"]);
    assert!(succeeded, "{said}");
}
