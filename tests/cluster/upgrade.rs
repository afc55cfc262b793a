//! A rolling upgrade and a rotation of all tokens under load, by the procedures of `docs/deployment/`.
//!
//! `ALLUVIUM_OLD_BINARY` names the build that the cluster begins with. `tests/long` sets it to a build of version 0.4.0. In the gate,
//! this build replaces itself, which tests only the procedure.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio_postgres::config::TargetSessionAttrs;
use tokio_postgres::{Config, NoTls};

use crate::harness::api::Api;
use crate::harness::cluster::metric;
use crate::harness::limits::time_limit;
use crate::harness::log_nodes::LogNodes;
use crate::harness::ports::free_port;
use crate::harness::tier::Tier;
use crate::harness::tools::{setting, succeeded};
use crate::harness::{PASSWORD, binary, connect, wait_for};

fn local() -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], free_port()))
}

/// Inserts ascending keys, and reconnects after errors. Returns the acknowledged keys, and the longest pause between two.
async fn write(config: Config, stop: Arc<AtomicBool>) -> (Vec<i32>, Duration) {
    let mut keys = 0..;
    let mut acknowledged = Vec::new();
    let mut last = Instant::now();
    let mut longest = Duration::ZERO;
    loop {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let Ok((client, connection)) = config.connect(NoTls).await else { continue };
        tokio::spawn(connection);
        for key in &mut keys {
            if client.batch_execute(&format!("INSERT INTO written VALUES ({key})")).await.is_err() {
                break;
            }
            acknowledged.push(key);
            longest = longest.max(last.elapsed());
            last = Instant::now();
            if stop.load(Ordering::Relaxed) {
                return (acknowledged, longest);
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_leader_of_the_log_hands_over_before_it_stops() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    // One of two nodes cannot begin a term without the other.
    let mut nodes = LogNodes::start(directory.path(), 2);
    let before = nodes.wait_in_sync(&[1, 2]).await;
    nodes.take(before.leader).stop();
    let other = nodes.take(3 - before.leader);
    wait_for("the next term", || metric(&other, "alluvium_log_term") > before.term as f64);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_upgraded_and_gets_new_tokens_under_load() {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let root = directory.path().display().to_string();
    let logs = [local(), local(), local()];
    let postgres = [local(), local()];
    let control = local();
    let log_service = logs.map(|address| address.to_string()).join(",");
    let command = |program: &str, line: &str| {
        let mut command = Command::new(program);
        command.args(line.split(' ')).env("ALLUVIUM_LOG", "error").env("ALLUVIUM_INITIAL_PASSWORD", PASSWORD);
        command.env("ALLUVIUM_LOG_SERVICE", &log_service).env("ALLUVIUM_STORE", format!("file://{root}/objects"));
        command.env("ALLUVIUM_CLUSTER_TOKEN_FILE", format!("{root}/secrets/cluster-token"));
        command
    };
    let ctl = |line: &str| succeeded(line, command(&binary(), &format!("ctl {line}")).output().expect("it starts"));
    let secret = |name: &str| std::fs::read_to_string(format!("{root}/secrets/{name}")).expect("a secret");
    let old = setting("ALLUVIUM_OLD_BINARY", binary());
    let run_old = |line: &str| succeeded(line, command(&old, line).output().expect("it starts"));
    run_old(&format!("ctl secrets {root}/secrets"));

    // In the order of an upgrade, each with the route that says when to go on.
    let peers = format!("1={},2={},3={}", logs[0], logs[1], logs[2]);
    let mut lines = Vec::new();
    for node in 1..=3 {
        let line = format!("logstore --node-id {node} --cluster-id test --peers {peers} --data-dir {root}/log{node}");
        lines.push((format!("{line} --segment-size 32MiB"), "/readyz"));
    }
    for id in ["one", "two"] {
        lines.push((
            format!("pageserver --id {id} --listen {} --data-dir {root}/{id} --memory 64MiB", local()),
            "/healthz",
        ));
    }
    for (number, address) in postgres.iter().enumerate() {
        let line = format!("compute --pool --listen {address} --temp-dir {root}/compute{number} --memory 64MiB");
        lines.push((line, "/readyz"));
    }
    lines.iter_mut().for_each(|(line, _)| line.push_str(" --admin-listen 127.0.0.1:0"));
    lines.push((format!("control --listen {control} --tokens {root}/secrets/tokens"), "/healthz"));
    let start = |program: &str, line: &str| {
        Tier::of(command(program, line).stdout(Stdio::piped()).spawn().expect("it starts"), line)
    };
    let mut running: BTreeMap<&str, Tier> = lines.iter().map(|(line, _)| (line.as_str(), start(&old, line))).collect();
    let old_token = secret("operator-token");
    let old_cluster_token = secret("cluster-token");
    let primary = |token: &str| Api { address: control, token }.call("GET", "/v1/clusters/main/instances/primary", "");
    wait_for("a primary and its standby", || primary(&old_token).1["state"] == "READY");
    let all_report =
        |version: &str| ctl("processes").lines().filter(|line| line.contains(version)).count() == lines.len();
    let printed = run_old("--version");
    let old_version = printed.split_whitespace().nth(1).expect("the version follows the program's name");
    wait_for("all processes to report the old version", || all_report(old_version));
    println!("upgrading from {old_version} to {}", env!("CARGO_PKG_VERSION"));

    let mut config = crate::harness::config(postgres[0]);
    config.host("127.0.0.1").port(postgres[1].port()).target_session_attrs(TargetSessionAttrs::ReadWrite);
    connect(&config).await.batch_execute("CREATE TABLE written (key int PRIMARY KEY)").await.expect("it is made");
    let stop = Arc::new(AtomicBool::new(false));
    let writing = tokio::spawn(write(config.clone(), stop.clone()));
    for (line, route) in &lines {
        running.remove(line.as_str()).expect("it runs").stop();
        let tier = start(&binary(), line);
        wait_for(line, || Api { address: tier.address("watch"), token: "" }.call("GET", route, "").0 == 200);
        running.insert(line.as_str(), tier);
    }
    wait_for("all processes to report the new version", || all_report(env!("CARGO_PKG_VERSION")));

    let rotated = ctl(&format!("rotate-tokens {root}/secrets"));
    assert!(rotated.contains(&format!("drop: all {} processes", lines.len())), "{rotated}");
    assert_eq!((primary(&old_token).0, primary(&secret("operator-token")).0), (401, 200));
    std::fs::write(format!("{root}/old-token"), &old_cluster_token).expect("the directory can be written");
    let refused =
        command(&binary(), &format!("ctl status --cluster-token-file {root}/old-token")).output().expect("it starts");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("secret does not match"), "{refused:?}");
    for (line, tier) in running.iter().filter(|(line, _)| line.starts_with("compute")) {
        let status = |token: &str| Api { address: tier.address("watch"), token }.call("GET", "/v1/clusters", "").0;
        assert_eq!((status(&old_cluster_token), status(&secret("cluster-token"))), (401, 200), "{line}");
    }
    // New connections between the tiers, all with the new token.
    ctl("instance switchover primary --wait");

    stop.store(true, Ordering::Relaxed);
    let written = tokio::time::timeout(Duration::from_secs(60), writing).await;
    let (acknowledged, longest) = written.expect("writes go on").expect("the writer does not panic");
    println!("{} inserts were acknowledged; the longest pause was {longest:.2?}", acknowledged.len());
    let client = connect(&config).await;
    let stored = client.query_one("SELECT count(*) FROM written WHERE key = ANY ($1)", &[&acknowledged]).await;
    assert_eq!(stored.expect("it is read").get::<_, i64>(0), acknowledged.len() as i64);
    assert!(client.query("SELECT * FROM alluvium_check()", &[]).await.expect("it runs").is_empty());
    assert!(longest < time_limit(Duration::from_secs(2), Duration::from_secs(15)), "{longest:?}");
}
