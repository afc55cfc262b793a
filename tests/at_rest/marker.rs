//! A search for the value of a row in everything that a cluster stores. Without a key, the same search finds it in each place: so
//! no place passes because it is empty, or because compression hides the value.

use std::collections::BTreeMap;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::{files, key_file, run, words};
use crate::harness::cluster::{Cluster, metric, query};
use crate::harness::log_nodes::LogNodes;
use crate::harness::tier::Tier;
use crate::harness::{config, connect, wait_for};

const MARKER: &str = "qZ7xK2vW9jR4mT6y";

fn has_marker(bytes: &[u8]) -> bool {
    // SAFETY: both ranges are borrowed for the call.
    !unsafe { libc::memmem(bytes.as_ptr().cast(), bytes.len(), MARKER.as_ptr().cast(), MARKER.len()) }.is_null()
}

/// A file may be deleted while it is searched.
fn is_in(files: &[PathBuf]) -> bool {
    files.iter().any(|path| std::fs::read(path).is_ok_and(|bytes| has_marker(&bytes)))
}

/// The open files of a process that have no name any more, and had `part` in it.
fn unlinked(tier: &Tier, part: &str) -> Vec<PathBuf> {
    let is_wanted = |name: &str| name.ends_with(" (deleted)") && name.contains(part);
    let open =
        std::fs::read_dir(format!("/proc/{}/fd", tier.id())).expect("it runs").flatten().map(|entry| entry.path());
    open.filter(|path| path.read_link().is_ok_and(|name| is_wanted(&name.to_string_lossy()))).collect()
}

fn is_in_memory(tier: &Tier) -> bool {
    let memory = std::fs::File::open(format!("/proc/{}/mem", tier.id())).expect("a process may read its child");
    let maps = std::fs::read_to_string(format!("/proc/{}/maps", tier.id())).expect("it runs");
    maps.lines().filter(|line| line.contains(" rw-p ")).any(|line| {
        let mut ends = line.split([' ', '-']).map(|end| u64::from_str_radix(end, 16).expect("an address"));
        let start = ends.next().expect("a start");
        let end = ends.next().expect("an end");
        let mut bytes = vec![0; (end - start) as usize];
        memory.read_exact_at(&mut bytes, start).is_ok() && has_marker(&bytes)
    })
}

/// For each place, whether it has the marker after a load, spills, a restart and a backup. `key` is an option, or empty.
async fn search(directory: &Path, key: &str) -> BTreeMap<&'static str, bool> {
    let options = |line: &str| words(line).into_iter().map(str::to_owned).collect::<Vec<_>>();
    let root = directory.display();
    let mut found = BTreeMap::new();
    let store = format!("--store file://{root}/objects {key}");
    let nodes =
        LogNodes::start_with(directory, 1, &words(&format!("{store} --archive-within 1s --archive-retention 1GiB")));
    let mut cluster = Cluster::of_log(directory, nodes).await;
    let log = cluster.log.address(1);
    let cache = Tier::start(&words(&format!(
        "cache --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB --log {log}"
    )));
    cluster.page_options = options(&format!("--shards 1 {key}"));
    cluster.compute_options =
        options(&format!("{store} --disk-cache 16MiB --columnar-memory 2MiB --cache-latency-target 10s"));
    cluster.start_pages("pages");
    cluster.start_compute();
    // More pages than the compute's memory holds.
    cluster.query(&format!(
        "CREATE TABLE t (n int PRIMARY KEY, v text, padding text);
         INSERT INTO t SELECT n, '{MARKER}' || n, repeat(md5(n::text), 47) FROM generate_series(1, 26000) n;
         CREATE TABLE c AS SELECT v, substr(padding, 1, 160) AS w FROM t"
    ));
    found.insert("log", is_in(&files(&cluster.log.data_dir(1))));

    cluster.kill_compute();
    cluster.pages.remove("pages").expect("it runs").stop();
    cluster.log.kill(1);
    cluster.log.start_node(1);
    cluster.start_pages("pages");
    cluster.start_compute();
    let compute = cluster.compute.as_ref().expect("it runs");
    let client = connect(&config(cluster.address())).await;
    let count = format!("SELECT count(padding) FROM t WHERE v LIKE '{MARKER}%'");
    wait_for("the caches hold pages", || {
        let scans = format!("SET alluvium.columnar = off; SET enable_seqscan = off; {count} AND n > 0");
        assert!(query(cluster.address(), &scans).ends_with("26000"));
        let cached_bytes = std::fs::metadata(directory.join("compute/page-cache")).map_or(0, |file| file.len());
        cached_bytes > 2 << 20 && metric(&cache, "alluvium_cache_node_hits_total") > 100.0
    });
    found.insert("disk cache of pages", is_in(&files(&directory.join("compute/page-cache"))));
    found.insert("cache node", is_in_memory(&cache));

    // Two columns that exceed their memory.
    let columns = "SET alluvium.columnar = force; SELECT count(DISTINCT v), max(w) > '' FROM c";
    assert!(cluster.query(columns).ends_with("26000|t"));
    assert!(metric(compute, "alluvium_columnar_disk_bytes") > 0.0);
    found.insert("columns on disk", is_in(&unlinked(compute, "")));

    // The files exist for as long as the transaction.
    for (place, statements) in [
        ("spill of a sort", "DECLARE c CURSOR FOR SELECT v FROM t ORDER BY md5(v); FETCH 1 FROM c"),
        ("spill of a temporary table", "CREATE TEMPORARY TABLE kept AS SELECT * FROM t WHERE n <= 12000"),
        ("spill of uncommitted writes", "UPDATE t SET padding = upper(padding), v = '!' || v WHERE n <= 12000"),
    ] {
        // Descriptors are used again, and names are not.
        let name = |file: &PathBuf| file.read_link().ok();
        let before: Vec<_> = unlinked(compute, "spill-").iter().map(name).collect();
        let begin = "BEGIN; SET LOCAL alluvium.columnar = off; SET LOCAL work_mem = '64kB'";
        client.batch_execute(&format!("{begin}; {statements}")).await.expect("it runs");
        let mut spills = unlinked(compute, "spill-");
        spills.retain(|file| !before.contains(&name(file)));
        assert!(!spills.is_empty(), "there is no {place}");
        found.insert(place, is_in(&spills));
        client.batch_execute("ROLLBACK").await.expect("it runs");
    }

    run(&format!("ctl backup create {store} --backup-to file://{root}/backups --log {log}"));
    for place in ["objects/log", "objects/branches", "pages/layers", "backups"] {
        found.insert(place, is_in(&files(&directory.join(place))));
    }
    let tiers = [compute, &cache, &cluster.pages["pages"]].into_iter().chain(cluster.log.tiers());
    let all: Vec<PathBuf> = tiers.flat_map(|tier| unlinked(tier, "")).chain(files(directory)).collect();
    found.insert("any file", is_in(&all));
    found
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_key_a_value_is_found_in_each_place() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let found = search(directory.path(), "").await;
    assert!(found.values().all(|is_found| *is_found), "{found:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_a_key_it_is_found_in_none() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let key = format!("--encryption-key-file {}", key_file(directory.path(), "key", &[1]));
    let found = search(directory.path(), &key).await;
    assert!(found.values().all(|is_found| !is_found), "{found:?}");
}
