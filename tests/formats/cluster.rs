//! The stored cluster of each version: the disks of three log nodes, the bucket, and a backup.

use std::net::{SocketAddr, UdpSocket};

use super::{Server, Stored, ctl, versions};
use crate::harness::Program;
use crate::harness::cluster::admin_get;
use crate::harness::tier::Tier;
use crate::harness::wait_for;

/// The addresses of the log nodes, which the log has recorded. No other test uses these ports.
const LOG_NODES: [&str; 3] = ["127.0.0.1:16301", "127.0.0.1:16302", "127.0.0.1:16303"];

struct Cluster {
    compute: Tier,
    pages: Tier,
    log_nodes: [Tier; 3],
}

impl Cluster {
    /// Starts the processes with the names and addresses that `tests/formats/write` has given them.
    fn start(stored: &Stored) -> Cluster {
        let root = stored.path("cluster").display().to_string();
        let start = |line: String| {
            let line = format!("{line} --store file://{root}/objects --admin-listen 127.0.0.1:0");
            Tier::start(&Vec::from_iter(line.split_whitespace()))
        };
        let [first, second, third] = LOG_NODES;
        let members = format!("--cluster-id stored --peers 1={first},2={second},3={third}");
        let log_nodes =
            [1, 2, 3].map(|node| start(format!("logstore {members} --node-id {node} --data-dir {root}/log-{node}")));
        let common = format!("--log {} --memory 256MiB", LOG_NODES.join(","));
        let pages = start(format!("pageserver {common} --listen 127.0.0.1:16304 --data-dir {root}/tmp-pages"));
        let compute = start(format!(
            "compute --pool {common} --listen 127.0.0.1:16305 --peer-listen 127.0.0.1:16306
            --temp-dir {root}/tmp --hba-file {root}/rules --autovacuum off"
        ));
        wait_for("a primary", || admin_get(&compute, "/primary").contains("200 OK"));
        Cluster { compute, pages, log_nodes }
    }
}

impl Server for Cluster {
    fn address(&self) -> SocketAddr {
        self.compute.address("psql")
    }

    fn ctl(&self, line: &str) -> String {
        ctl(&Vec::from_iter(format!("{line} --log {}", LOG_NODES.join(",")).split(' ')))
    }

    fn stop(self) {
        self.compute.stop();
        self.pages.stop();
        drop(self.log_nodes);
    }
}

#[test]
fn clusters_of_every_version_are_read_and_written() {
    // The same test may be running in another checkout.
    let mut reservation = None;
    wait_for("the ports of the stored cluster", || {
        reservation = UdpSocket::bind(LOG_NODES[0]).ok();
        reservation.is_some()
    });
    for stored in versions().iter().map(|version| Stored::of(version)) {
        stored.read_and_write(|| Cluster::start(&stored));
    }
}

#[test]
fn buckets_of_every_version_are_recovered_without_their_log() {
    for stored in versions().iter().map(|version| Stored::of(version)) {
        let store = stored.url("cluster/objects");
        ctl(&["disaster-recovery", "--store", &store, "--force", "--yes"]);
        stored.assert_as_written(&Program::start_with(
            &stored.path("recovered"),
            &["--autovacuum", "off", "--store", &store],
        ));
    }
}

#[test]
fn backups_of_every_version_are_restored() {
    for stored in versions().iter().map(|version| Stored::of(version)) {
        stored.assert_as_written(&stored.restore("cluster", &[]));
    }
}
