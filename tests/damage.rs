//! Damaged objects with processes: the reads of their pages fail and nothing else, the table is named, and a sound copy ends it.
//! `pageserver/src/tests/repair.rs` has every kind of fault.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::harness::cluster::{Cluster, query};
use crate::harness::log_nodes::LogNodes;
use crate::harness::{Program, binary, connect, state, wait_for};

const COLD: &str = "CREATE TABLE cold AS SELECT n, md5(n::text) AS v FROM generate_series(1, 8000) n";
const COUNT: &str = "SELECT count(v) FROM cold";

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
    let (data, backups) = (directory.join("data"), format!("file://{}", directory.join("backups").display()));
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
    let (backups, data) = (backed_up(directory.path()), directory.path().join("data"));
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
    let (backups, data) = (backed_up(directory.path()), directory.path().join("data"));
    let (layer, sound) = flip(&data.join("objects"));
    let program = Program::start_with(&data, &["--backup-to", &backups]);
    assert_eq!(query(program.address, COUNT), "8000");
    wait_for("the event", || ctl(&program, &["events"]).1.contains("table postgres.public.cold, was damaged"));
    assert!(std::fs::read(&layer).is_ok_and(|bytes| bytes == sound));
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
    assert!(said.contains("shard 0 of branch main answers no read") && said.contains("ctl shard list"), "{said}");

    let (layer, sound) = flip(&objects);
    cluster.start_pages("b");
    cluster.wait_for_shards(&["b"], &[1], Duration::from_secs(30)).await;
    cluster.start_pages("a");
    cluster.start_compute();
    assert_eq!(cluster.query(COUNT), "8000");
    wait_for("the repair", || std::fs::read(&layer).is_ok_and(|bytes| bytes == sound));
}
