//! Branches and restores while processes are killed or stopped and history is dropped: what a branch holds is what was there.
//!
//! `ALLUVIUM_CASES` sets the number of faults (3, one of each kind), and `ALLUVIUM_SEED` the seed. The simulator's ordinary
//! seeds have the combinations of these faults.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use alluvium_storage::testing::Random;

use crate::harness::cluster::{Cluster, query, signal};
use crate::harness::log_nodes::LogNodes;
use crate::harness::s3::S3Server;
use crate::harness::tools::setting;

const ROWS: u64 = 2_000;
/// More than this many branches are deleted again, the oldest first.
const MAX_BRANCHES: usize = 2;

fn digest(address: SocketAddr) -> String {
    query(address, "SELECT count(*), sum(value), sum(value * (n % 1009)), min(note), max(note) FROM ledger")
}

/// Injects the fault of a round, just before its branch is created.
async fn something_happens(cluster: &mut Cluster<'_>, round: u64, random: &mut Random) -> String {
    let server = ["one", "two"][random.below(2) as usize];
    match round % 3 {
        0 => {
            cluster.kill_pages(server);
            std::fs::remove_dir_all(cluster.directory.join(server)).expect("a cache may be deleted");
            cluster.start_pages(server);
            format!("page server {server} killed and emptied")
        }
        1 => {
            // Longer than the others wait for a sign of life: its shards are taken over while it believes to have them.
            signal(cluster.pages[server].id(), libc::SIGSTOP);
            tokio::time::sleep(Duration::from_millis(3_500)).await;
            signal(cluster.pages[server].id(), libc::SIGCONT);
            format!("page server {server} stopped for a while")
        }
        _ => {
            let leader = cluster.log.wait_for("a leader", |status| status.nodes.len() == 3).await.leader;
            cluster.log.kill(leader);
            cluster.log.start_node(leader);
            format!("log node {leader}, the leader, killed")
        }
    }
}

/// Rewrites a part of all rows in a transaction; where the log ends then, and what the table holds.
fn write(address: SocketAddr, random: &mut Random) -> (String, String) {
    let part = random.below(7);
    let by = random.below(1_000);
    query(address, &format!("UPDATE ledger SET value = value + {by}, note = md5(note) WHERE n % 7 = {part}"));
    (query(address, "SELECT pg_current_wal_lsn()"), digest(address))
}

/// False: history does not reach back so far any more. Asks again while page servers or the log are on their way back.
async fn make_branch(cluster: &Cluster<'_>, name: &str, at: &str) -> bool {
    for _ in 0..40 {
        let mut command = std::process::Command::new(crate::harness::binary());
        command.args(["ctl", "branch", "--log", &cluster.log.addresses().join(","), "create", name, "--at", at]);
        let output = command.output().expect("the program starts");
        let errors = String::from_utf8_lossy(&output.stderr).trim().to_owned();
        match errors.as_str() {
            // The second: of a trial whose answer was lost.
            _ if output.status.success() || errors.contains("already") => return true,
            _ if errors.contains("history of branch") => return false,
            _ => println!("branch {name} is asked for again: {errors}"),
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    panic!("branch {name} cannot be made");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_branch_holds_what_was_there_whatever_happens_meanwhile() {
    let rounds: u64 = setting("ALLUVIUM_CASES", 3);
    let mut random = Random(setting("ALLUVIUM_SEED", 27));
    let directory = tempfile::tempdir().expect("a temporary directory");
    let store = S3Server::honest().await;
    let mut cluster = Cluster::of_log(directory.path(), LogNodes::start(directory.path(), 3)).await;
    cluster.on_s3(&store);
    // History goes as soon as nothing holds it.
    cluster.page_options = ["--retention", "64KiB", "--retention-time", "1s"].map(str::to_owned).into();
    ["one", "two"].iter().for_each(|id| cluster.start_pages(id));
    cluster.start_compute();
    let address = cluster.address();
    cluster.query("CREATE TABLE ledger (n int PRIMARY KEY, value bigint NOT NULL, note text NOT NULL)");
    cluster.query(&format!("INSERT INTO ledger SELECT i, i, md5(i::text) FROM generate_series(1, {ROWS}) AS i"));
    let mut branches: BTreeMap<String, String> = BTreeMap::new();
    let mut of_the_past = 0;
    let mut too_old = 0;
    for round in 0..rounds {
        let states: Vec<_> = (0..4).map(|_| write(address, &mut random)).collect();
        // The first round takes the latest of the past states, whose history is the least likely to be gone.
        let (at, expected) = &states[(round as usize + 2) % states.len()];
        let happened = something_happens(&mut cluster, round, &mut random).await;
        let name = format!("b{round}");
        let made = make_branch(&cluster, &name, at).await;
        println!("round {round}: {happened}; branch at {at}: {made}");
        if !made {
            too_old += 1;
            continue;
        }
        of_the_past += u64::from(*at != states[states.len() - 1].0);
        let compute = cluster.compute_of(&name, "127.0.0.1:0", &name);
        assert_eq!(&digest(compute.address("psql")), expected, "branch {name} at {at} after: {happened}");
        // It goes its own way.
        let (_, own) = write(compute.address("psql"), &mut random);
        compute.kill();
        branches.insert(name, own);
        if branches.len() > MAX_BRANCHES {
            let (oldest, _) = branches.pop_first().expect("there are some");
            cluster.ctl(&["branch", "delete", &oldest, "--purge", "--yes"]);
        }
        if round % 3 == 1 {
            cluster.kill_compute();
            cluster.start_compute();
        }
        assert_eq!(digest(address), states[states.len() - 1].1, "the parent is what it was");
    }
    println!("{of_the_past} branches of the past, {too_old} asked for too late, {} left", branches.len());
    assert!(of_the_past > 0 && !branches.is_empty());
    // Page servers with nothing of their own find all of it in the object store and the log.
    for id in ["one", "two"] {
        cluster.kill_pages(id);
        std::fs::remove_dir_all(directory.path().join(id)).expect("a cache may be deleted");
        cluster.start_pages(id);
    }
    for (name, expected) in &branches {
        let compute = cluster.compute_of(name, "127.0.0.1:0", name);
        let branch = compute.address("psql");
        assert_eq!(&digest(branch), expected, "branch {name} at the end");
        assert_eq!(query(branch, "SELECT * FROM alluvium_check()"), "", "branch {name}");
        compute.kill();
    }
    assert_eq!(cluster.query("SELECT * FROM alluvium_check()"), "");
}
