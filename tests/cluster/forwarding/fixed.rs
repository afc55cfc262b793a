//! Replicas with a fixed role, which belong to no instance.

use std::process::Command;

use super::{FORWARDED, answer, force, run};
use crate::harness::cluster::metric;
use crate::harness::tier::{TestLog, Tier};
use crate::harness::tools::succeeded;
use crate::harness::{binary, config, connect};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fixed_replica_takes_the_queries_of_its_own_branch() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().display();
    let log = TestLog::start(&directory.path().join("log")).await;
    let common = format!("--log {} --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --memory 64MiB", log.address);
    let start = |line: String| Tier::start(&Vec::from_iter(format!("{line} {common}").split_whitespace()));
    let compute = |name: &str, role: &str| start(format!("compute {role} --node-name {name} --temp-dir {root}/{name}"));
    let _pages = start(format!("pageserver --shards 1 --store file://{root}/objects --data-dir {root}/pages"));
    let primary = compute("writer", "");
    let client = connect(&config(primary.address("psql"))).await;
    run(&client, "CREATE TABLE t AS SELECT generate_series(1, 100) AS a").await;
    let create = ["ctl", "branch", "create", "trial", "--log", &log.address.to_string()];
    succeeded("ctl", Command::new(binary()).args(create).output().unwrap());

    let _foreign = compute("foreign", "--replica --branch trial");
    run(&client, "SET alluvium.forward = force").await;
    let plan = answer(&client, "EXPLAIN TABLE t").await;
    assert!(plan.contains("the branch has no read pool"), "{plan}");

    let replica = compute("reader", "--replica");
    force(&client).await;
    assert!(answer(&client, "EXPLAIN TABLE t").await.contains("runs on reader"));
    assert_eq!((&*answer(&client, "SELECT sum(a) FROM t").await, metric(&primary, FORWARDED)), ("5050", 1.0));
    replica.kill();
    assert_eq!((&*answer(&client, "SELECT sum(a) FROM t").await, metric(&primary, FORWARDED)), ("5050", 1.0));
}
