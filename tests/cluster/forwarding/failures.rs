//! A replica that lags, stops or dies, and a primary that is replaced.

use std::net::SocketAddr;
use std::path::Path;

use tokio::net::TcpListener;

use super::{FORWARDED, answer, force, run, until};
use crate::harness::cluster::{metric, signal};
use crate::harness::ports::free_port;
use crate::harness::proxy::Wires;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::succeeded;
use crate::harness::{PASSWORD, binary, config, connect, wait_for};

const SUM: &str = "SELECT sum(a) FROM t";

struct Node {
    tier: Tier,
    address: SocketAddr,
}

/// Starts a compute with its own way to the log. Cutting the wire between `name` and the empty name isolates it.
async fn start(directory: &Path, wires: &Wires, log: SocketAddr, name: &str) -> Node {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let proxy = listener.local_addr().expect("it is bound").to_string();
    wires.lead(listener, name, log);
    let address = SocketAddr::from(([127, 0, 0, 1], free_port()));
    let data = directory.join(name).display().to_string();
    let fixed = ["compute", "--pool", "--admin-listen", "127.0.0.1:0", "--memory", "128MiB", "--node-name", name];
    let listen = address.to_string();
    // With the default, a short stall of the machine would promote the standby before the test cuts the primary off.
    let takeover = ["--takeover-after", "5s"];
    let tier =
        Tier::start(&[&fixed[..], &takeover, &["--log", &proxy, "--listen", &listen, "--temp-dir", &data]].concat());
    Node { tier, address }
}

fn wait_for_role(node: &Node, path: &str) {
    wait_for(path, || crate::harness::cluster::admin_get(&node.tier, path).starts_with("HTTP/1.1 200"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_failure_changes_an_answer() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path();
    let log = TestLog::start(&path.join("log")).await;
    let log_address = log.address.to_string();
    let store = format!("file://{}", path.join("objects").display());
    let data = path.join("pages").display().to_string();
    let fixed = ["pageserver", "--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", "--memory", "64MiB"];
    let _pages = Tier::start(&[&fixed[..], &["--log", &log_address, "--store", &store, "--data-dir", &data]].concat());
    let wires = Wires::default();
    let first = start(path, &wires, log.address, "first").await;
    wait_for_role(&first, "/primary");
    let second = start(path, &wires, log.address, "second").await;
    wait_for_role(&second, "/replica");
    let replica = start(path, &wires, log.address, "replica").await;
    let create = ["ctl", "instance", "create", "reads", "--nodes", "1", "--wait", "--log", &log_address];
    succeeded("ctl", std::process::Command::new(binary()).args(create).output().unwrap());

    // The first primary has a commit that never becomes durable. Its successor gives that LSN to other rows.
    let old = connect(&config(first.address)).await;
    run(&old, "CREATE TABLE t AS SELECT 1 AS a").await;
    run(&old, "INSERT INTO t VALUES (0)").await;
    force(&old).await;
    run(&old, "SET synchronous_commit = off").await;
    wires.part("", "first");
    let lost = tokio::spawn(async move { answer(&old, &format!("BEGIN; UPDATE t SET a = -1; COMMIT; {SUM}")).await });
    wait_for_role(&second, "/primary");
    let client = connect(&config(second.address)).await;
    run(&client, "INSERT INTO t SELECT 1 FROM generate_series(1, 99)").await;
    force(&client).await;
    assert_eq!((&*answer(&client, SUM).await, metric(&second.tier, FORWARDED)), ("100", 1.0));
    assert_eq!(metric(&first.tier, FORWARDED), 0.0);
    first.tier.kill();
    let lost = lost.await.unwrap();
    assert!(!["1", "100"].contains(&&*lost), "{lost}");

    run(&client, "SET alluvium.forward = on; SET alluvium.forward_cost = 0").await;
    wires.cut("replica", "");
    run(&client, "INSERT INTO t VALUES (1)").await;
    assert_eq!((&*answer(&client, SUM).await, metric(&second.tier, FORWARDED)), ("101", 1.0));
    wires.mend();
    until(&client, "EXPLAIN TABLE t", |plan| plan.contains("runs on replica")).await;

    signal(replica.tier.id(), libc::SIGSTOP);
    assert_eq!((&*answer(&client, SUM).await, metric(&second.tier, FORWARDED)), ("101", 1.0));
    signal(replica.tier.id(), libc::SIGCONT);
    force(&client).await;

    // A query that waits for its budget on the replica returns to the primary when its lock is wanted.
    run(&client, "CREATE ROLE slow LOGIN IN ROLE pg_read_all_data; ALTER ROLE slow SET alluvium.budget_active = 1")
        .await;
    run(&client, &format!("ALTER ROLE slow PASSWORD '{PASSWORD}'")).await;
    let limited = connect(config(second.address).user("slow")).await;
    force(&limited).await;
    let sleeper = connect(config(replica.address).user("slow")).await;
    let sleeping = tokio::spawn(async move { answer(&sleeper, "DO 'BEGIN LOOP END LOOP; END'").await });
    let watcher = connect(&config(replica.address)).await;
    until(&watcher, "SELECT active FROM alluvium_budgets WHERE rolname = 'slow' AND cpu_time > 200", |count| {
        count == "1"
    })
    .await;
    let queued = tokio::spawn(async move { answer(&limited, SUM).await });
    until(&watcher, "SELECT queue_wait_time > 0 FROM alluvium_budgets WHERE rolname = 'slow'", |holds| holds == "t")
        .await;
    run(&client, "BEGIN; SET LOCAL lock_timeout = '60s'; LOCK t; COMMIT").await;
    assert_eq!(queued.await.unwrap(), "101");
    run(&watcher, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE usename = 'slow'").await;
    assert_eq!(sleeping.await.unwrap(), "57014");

    // The replica dies during a query. The primary repeats it at the same snapshot.
    let slow = "SELECT sum(a) FROM t WHERE (SELECT count(*) FROM generate_series(a, 100000)) > 0";
    let other = connect(&config(second.address)).await;
    let accepted = metric(&replica.tier, "alluvium_forwarding_accepted_total");
    let running = tokio::spawn(async move { answer(&client, slow).await });
    wait_for("the query", || metric(&replica.tier, "alluvium_forwarding_accepted_total") > accepted);
    signal(replica.tier.id(), libc::SIGSTOP);
    run(&other, "INSERT INTO t VALUES (1)").await;
    replica.tier.kill();
    assert_eq!(running.await.unwrap(), "101");
}
