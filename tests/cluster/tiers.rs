//! The disk cache, cache nodes, resizing, warm-up and zones, with processes and under the history checker.
//!
//! The simulator holds the pauses to their targets (`tests/sim/src/scenarios/zones.rs`). Here they are printed, and held to the targets when
//! the server is a release build.

use std::net::SocketAddr;
use std::os::unix::fs::FileExt;
use std::time::{Duration, Instant};

use alluvium_cachenode::grpc::GrpcCacheClient;
use alluvium_pagecache::Keyspace;
use alluvium_pagecache::client::CacheClient;
use alluvium_pageserver_api::client::{GetPage, Priority};
use alluvium_storage::{Lsn, PageNo};
use alluvium_transport::secret::Secret;
use sha2::{Digest, Sha256};

use crate::harness::api::Api;
use crate::harness::ballast::Ballast;
use crate::harness::cluster::{Cluster, admin_get, metric, signal};
use crate::harness::limits::time_limit;
use crate::harness::lists::{self, Appenders};
use crate::harness::log_nodes::LogNodes;
use crate::harness::tier::Tier;

const PATIENCE: Duration = Duration::from_secs(60);
/// The longest pause of a debug build.
const LOOSE_PAUSE: Duration = Duration::from_secs(15);

fn assert_pause(what: &str, pause: Duration, limit: Duration) {
    println!("{what}: {pause:?}");
    assert!(pause <= limit, "{what}: {pause:?}");
}

async fn wait_until(what: &str, mut holds: impl FnMut() -> bool) {
    let began = Instant::now();
    while !holds() {
        assert!(began.elapsed() < PATIENCE, "waited in vain until {what}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

fn options(text: &str) -> Vec<String> {
    text.split(' ').map(str::to_owned).collect()
}

fn cache_node(log: &str, id: &str, more: &[&str]) -> Tier {
    let fixed = ["cache", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB"];
    Tier::start(&[&fixed[..], &["--log", log, "--id", id], more].concat())
}

fn pages_from(compute: &Tier, tier: &str) -> f64 {
    let name = format!("alluvium_cache_pages_read_total{{tier=\"{tier}\"}}");
    metric(compute, &name)
}

/// The timing of the policy is tested in `control/cluster/src/tests/memory.rs`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_follows_the_load_and_the_excess_is_borrowed() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    let [node, lost] =
        ["lender", "lost"].map(|id| cache_node(&cluster.log.addresses().join(","), id, &["--max-memory", "1GiB"]));
    cluster.start_pages("pages");
    cluster.compute_options = options("--node-name writer --min-memory 64MiB --memory 72MiB");
    cluster.start_compute();
    let compute = cluster.compute.as_ref().expect("it runs");
    // 72 pages for each MiB.
    let has_mib = |mib: f64| (metric(compute, "alluvium_cache_capacity_pages") - 72.0 * mib).abs() < 2.0;
    wait_until("the idle compute has shrunk", || has_mib(64.0)).await;

    // The other node takes over its share.
    lost.kill();
    let ballast = Ballast::load(cluster.address()).await;
    let has_lent = || {
        let borrowed = metric(compute, "alluvium_compute_borrowed_bytes");
        borrowed > 0.0 && metric(&node, "alluvium_cache_node_capacity_bytes") >= f64::from(64 << 20) + borrowed
    };
    let began = Instant::now();
    while !(has_mib(72.0) && has_lent()) {
        assert!(began.elapsed() < 2 * PATIENCE, "the compute does not grow and borrow");
        ballast.check().await;
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    assert!(metric(compute, "alluvium_compute_resizes_total") >= 2.0);
    let events = alluvium_cluster::health::events::list(&cluster.log.client()).await.expect("the log answers");
    assert!(events.iter().any(|event| event.kind.starts_with("memory.") && event.subject == "writer"), "{events:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_cache_survives_a_crash_and_shows_no_old_row() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    cluster.start_pages("pages");
    cluster.compute_options = options("--disk-cache 256MiB --no-warm-up");
    cluster.start_compute();
    let mut ballast = Ballast::load(cluster.address()).await;
    ballast.check().await;
    ballast.check().await;
    // The first save may have begun before the pages were written.
    let saved_at =
        || std::fs::metadata(directory.path().join("compute/page-cache.index")).and_then(|file| file.modified()).ok();
    for _ in 0..2 {
        let before = saved_at();
        ballast.change(1).await;
        wait_until("the index is saved", || saved_at() != before).await;
    }
    // The saved index lists the versions from before these changes.
    ballast.change(40).await;
    cluster.kill_compute();
    cluster.start_compute();
    let compute = cluster.compute.as_ref().expect("it runs");
    let adopted_bytes = || {
        metric(compute, "alluvium_disk_cache_used_bytes") - 8192.0 * metric(compute, "alluvium_disk_cache_writes_total")
    };
    wait_until("the cache has pages that this compute has not written", || adopted_bytes() > f64::from(2 << 20)).await;
    ballast.reconnect(cluster.address()).await;
    ballast.check().await;
    wait_until("the disk cache has answered", || pages_from(compute, "disk") > 100.0).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fault_of_a_cache_is_only_a_miss() {
    let limit = time_limit(Duration::from_secs(2), LOOSE_PAUSE);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 1)).await;
    let log = cluster.log.addresses().join(",");
    let first = cache_node(&log, "first", &[]);
    let second = cache_node(&log, "second", &[]);
    cluster.start_pages("pages");
    cluster.compute_options = options("--node-name writer --disk-cache 16MiB --cache-latency-target 100ms");
    cluster.start_compute();
    let address = cluster.address();
    let compute = cluster.compute.as_ref().expect("it runs");
    lists::prepare(address).await;
    let mut ballast = Ballast::load(address).await;
    let appenders = Appenders::start(address, 1, 29);
    ballast.change(40).await;
    ballast.check().await;
    wait_until("the disk cache has answered", || pages_from(compute, "disk") > 0.0).await;

    // Every slot gets the intact bytes of another page.
    let file = std::fs::File::options().read(true).write(true).open(directory.path().join("compute/page-cache"));
    let file = file.expect("the cache has a file");
    let mut page = vec![0; 8192];
    for slot in 1..file.metadata().expect("it is open").len() / 8192 {
        file.read_exact_at(&mut page, slot * 8192).expect("it is readable");
        file.write_all_at(&page, (slot - 1) * 8192).expect("it is writable");
    }
    ballast.check().await;
    wait_until("the damage is counted", || metric(compute, "alluvium_disk_cache_errors_total") > 0.0).await;

    // A new replica warms up from the primary's list, and mostly from the cache nodes.
    let hits = || [&first, &second].map(|node| metric(node, "alluvium_cache_node_hits_total")).iter().sum::<f64>();
    let before = hits();
    cluster.compute_options = options("--replica --cache-latency-target 1s");
    let replica = cluster.another_compute("127.0.0.1:0", "replica");
    wait_until("the replica is warm", || metric(&replica, "alluvium_cache_warmed_pages_total") > 2_000.0).await;
    wait_until("the cache nodes have warmed it", || hits() > before + 500.0).await;
    ballast.change(40).await;
    ballast.check_at(replica.address("psql")).await;
    drop(replica);

    let compute = cluster.compute.as_ref().expect("it runs");
    signal(first.id(), libc::SIGSTOP);
    assert_pause("a cache node stands still", ballast.change(60).await, limit);
    first.kill();
    let tokens = directory.path().join("tokens").display().to_string();
    let hash: String = Sha256::digest("work").iter().map(|byte| format!("{byte:02x}")).collect();
    std::fs::write(&tokens, format!("operate {hash} test\n")).expect("the directory can be written");
    let control = Tier::start(&["control", "--log", &log, "--listen", "127.0.0.1:0", "--tokens", &tokens]);
    let api = Api { address: control.address("watch"), token: "work" };
    let node = |name: &str| format!("/v1/clusters/main/cacheNodes/{name}");
    let (status, shrunk) = api.call("PATCH", &node("second"), r#"{"memoryBytes": 1048576}"#);
    assert!(status == 200 && shrunk["usedBytes"].as_u64().is_some_and(|used| used <= 1 << 20), "{shrunk}");
    assert_eq!(api.call("PATCH", &node("second"), r#"{"memoryBytes": 1073741824}"#).0, 400, "beyond --max-memory");
    assert_eq!((api.call("DELETE", &node("second"), "").0, api.call("DELETE", &node("third"), "").0), (400, 404));
    wait_until("the dead node can be removed", || api.call("DELETE", &node("first"), "").0 == 200).await;
    assert!(cluster.ctl(&["cache", "resize", "second", "0"]).contains(" 0 of 0 MiB"));
    assert_pause("cache nodes end and shrink", ballast.change(40).await, limit);

    let capacity = || metric(compute, "alluvium_cache_capacity_pages");
    let small = capacity();
    cluster.ctl(&["node", "resize", "writer", "128MiB"]);
    wait_until("the memory has grown", || capacity() == 2.0 * small).await;
    ballast.check().await;
    assert_eq!(api.call("PATCH", "/v1/clusters/main/nodes/writer", r#"{"memoryBytes": 1}"#).0, 400);
    assert_eq!(api.call("PATCH", "/v1/clusters/main/nodes/writer", r#"{"memoryBytes": 67108864}"#).0, 200);
    ballast.change(40).await;
    wait_until("the memory has shrunk", || capacity() == small).await;

    cluster.kill_compute();
    cluster.compute_options = options("--node-name writer");
    cluster.start_compute();
    let compute = cluster.compute.as_ref().expect("it runs");
    wait_until("the primary is warm again", || metric(compute, "alluvium_cache_warmed_pages_total") > 2_000.0).await;
    ballast.reconnect(address).await;
    ballast.check().await;
    appenders.wait_for_more(5, PATIENCE).await;
    let (history, seen) = appenders.stop(address).await;
    println!("{seen:?}");
    lists::check(&history);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cache_node_refuses_callers_without_the_token() {
    const TOKEN: &str = "0123456789abcdef0123456789abcdef";
    let directory = tempfile::tempdir().expect("a temporary directory");
    let path = directory.path().join("token");
    std::fs::write(&path, TOKEN).expect("the directory can be written");
    let node = cache_node("127.0.0.1:1", "node", &["--cluster-token-file", &path.display().to_string()]);
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", node.address("cache")));
    let endpoint = endpoint.expect("it is an address");
    let request = GetPage { page: PageNo(1), at: Lsn(1), not_modified_since: Lsn(1), priority: Priority::Foreground };
    for (token, is_accepted) in [(TOKEN, true), ("fedcba9876543210fedcba9876543210", false), ("", false)] {
        let client = GrpcCacheClient::new(|| endpoint.connect_lazy(), &Secret::new(token));
        let read = client.get(Keyspace(1), &[request]).await;
        let written = client.put(Keyspace(1), Vec::new()).await;
        assert_eq!((read.is_ok(), written.is_ok()), (is_accepted, is_accepted), "{token:?}: {read:?}, {written:?}");
    }
}

fn has_role(compute: &Tier, role: &str) -> bool {
    admin_get(compute, role).starts_with("HTTP/1.1 200")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn reads_go_on_without_a_page_server_and_writes_without_a_zone() {
    let read_limit = time_limit(Duration::from_millis(300), LOOSE_PAUSE);
    let write_limit = time_limit(Duration::from_secs(2), LOOSE_PAUSE);
    let directory = tempfile::tempdir().expect("a temporary directory");
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 3)).await;
    for zone in ["a", "b", "c"] {
        cluster.page_options = options(&format!("--shards 3 --zone {zone}"));
        cluster.start_pages(zone);
    }
    let mut start = |name: &str| {
        cluster.compute_options = options(&format!("--pool --disk-cache 0 --node-name {name} --zone {}", &name[..1]));
        cluster.another_compute("127.0.0.1:0", name)
    };
    let primary = start("a1");
    wait_until("there is a primary", || has_role(&primary, "/primary")).await;
    let neighbour = start("a2");
    wait_until("it has a standby", || has_role(&neighbour, "/replica")).await;
    let standby = start("b1");
    wait_until("the standby is in the other zone", || has_role(&standby, "/replica")).await;
    let old: SocketAddr = primary.address("psql");
    let new: SocketAddr = standby.address("psql");
    lists::prepare(old).await;
    let mut ballast = Ballast::load(old).await;
    let appenders = Appenders::start(old, 1, 29);
    let is_settled = || {
        let listed = cluster.ctl(&["shard", "list"]);
        ["a", "b", "c"].iter().all(|id| listed.contains(&format!(": {id}, secondary on")))
    };
    wait_until("each server has a shard with a secondary", is_settled).await;
    ballast.check().await;

    // The server of the primary's own zone answers nothing, and closes no connection.
    signal(cluster.pages["a"].id(), libc::SIGSTOP);
    let began = Instant::now();
    let mut longest = Duration::ZERO;
    while began.elapsed() < Duration::from_secs(1) || metric(&primary, "alluvium_hedged_reads_total") == 0.0 {
        longest = longest.max(ballast.change(20).await);
        assert!(began.elapsed() < PATIENCE, "no read was hedged");
    }
    assert_pause("a page server stands still", longest, read_limit);
    signal(cluster.pages["a"].id(), libc::SIGCONT);
    wait_until("the standby is warm", || metric(&standby, "alluvium_cache_warmed_pages_total") > 0.0).await;

    let leader = cluster.log.wait_in_sync(&[1, 2, 3]).await.leader;
    let began = Instant::now();
    primary.kill();
    neighbour.kill();
    cluster.kill_pages("a");
    cluster.log.kill(leader);
    wait_until("the standby has taken over", || has_role(&standby, "/primary")).await;
    appenders.moved_to(new);
    ballast.reconnect(new).await;
    ballast.change(10).await;
    assert_pause("a zone is lost", began.elapsed(), write_limit);
    ballast.check().await;
    appenders.wait_for_more(5, PATIENCE).await;
    let (history, seen) = appenders.stop(new).await;
    println!("{seen:?}");
    lists::check(&history);
}
