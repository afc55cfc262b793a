//! Branches as test fixtures use them: many children of one template, which are created, written to and purged.

use std::path::Path;

use alluvium_logstore::{LogStore, LogStoreConfig};
use alluvium_storage::BranchId;

use crate::harness::api::Api;
use crate::harness::{Program, connect, wait_for};

const BRANCHES: &str = "/v1/clusters/dev/branches";
const MAIN: BranchId = BranchId(1);
const TEMPLATE: BranchId = BranchId(2);

fn call(program: &Program, method: &str, path: &str, body: &str) {
    let api = Api { address: program.address_of("watch"), token: "" };
    let (status, answer) = api.call(method, &format!("{BRANCHES}{path}"), body);
    assert_eq!(status, 200, "{method} {path}: {answer}");
}

fn create(program: &Program, name: &str) {
    call(program, "POST", &format!("?branchId={name}"), r#"{"parent": "template"}"#);
}

async fn run(program: &Program, branch: &str, sql: &str) {
    connect(program.config().options(format!("-c alluvium.branch={branch}")))
        .await
        .batch_execute(sql)
        .await
        .expect("the statements succeed");
}

/// Starts a server with the branch `template`. Its log is too short for any flush that no other branch causes.
async fn start(directory: &Path) -> Program {
    let program = Program::start(directory);
    call(&program, "POST", "?branchId=template", "{}");
    run(&program, "template", "CREATE TABLE t AS SELECT repeat(md5(n::text), 30) FROM generate_series(1, 500) n").await;
    program
}

/// Returns whether some text has the number of a copy as one of its words.
fn names_a_copy(text: &str) -> bool {
    text.split(['/', '"']).filter_map(|word| word.parse::<u64>().ok()).any(|number| number > TEMPLATE.0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn purged_branches_leave_no_directory_series_key_or_stream() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(directory.path()).await;
    // There are more simultaneous creations than a change of the metadata has attempts.
    let names: Vec<String> = (0..40).map(|number| format!("copy-{number}")).collect();
    // The first copy is created alone, so that it has the number 3.
    create(&program, &names[0]);
    std::thread::scope(|scope| {
        let creators: Vec<_> = names[1..].iter().map(|name| scope.spawn(|| create(&program, name))).collect();
        creators.into_iter().for_each(|creator| creator.join().unwrap());
    });
    for name in &names[..3] {
        run(&program, name, "CREATE TABLE own (id serial); INSERT INTO own DEFAULT VALUES").await;
    }
    // Most series appear only at the next round of a timer. Their end is tested only if they have existed.
    let session = connect(program.config().options("-c alluvium.branch=copy-0")).await;
    for series in [
        r#"alluvium_budget_cpu_microseconds_total{branch="copy-0""#,
        r#"alluvium_budget_memory_bytes{branch="copy-0""#,
        r#"alluvium_log_durable_lsn{branch="3""#,
        r#"alluvium_pageserver_layers{branch="3""#,
        r#"alluvium_compute_role{branch="main""#,
    ] {
        wait_for(series, || program.admin_get("/metrics").contains(series));
    }
    drop(session);
    names.iter().for_each(|name| call(&program, "DELETE", &format!("/{name}?purge=true"), ""));

    wait_for("the removal of the records", || !program.admin_get(BRANCHES).contains("copy-"));
    let entries = |folder| std::fs::read_dir(directory.path().join(folder)).unwrap().count();
    assert_eq!(entries("objects/branches"), 2);
    wait_for("the end of the computes", || entries("tmp-branches") == 1);
    let is_of_copy = |series: &str| series.contains("branch=") && (names_a_copy(series) || series.contains("copy-"));
    wait_for("the end of the series", || !program.admin_get("/metrics").lines().any(is_of_copy));
    program.stop();

    let log = LogStore::open(LogStoreConfig::new(directory.path().join("log"))).unwrap();
    assert!(log.client().stream_lengths().await.unwrap().into_keys().eq([MAIN, TEMPLATE]));
    for stream in [MAIN, TEMPLATE] {
        let consumers = format!("{:?}", log.client().status(stream).await.unwrap().consumers);
        assert!(!names_a_copy(&consumers), "{consumers}");
    }
    let keys: Vec<String> = log.metadata().list("").await.unwrap().into_iter().map(|(key, _)| key).collect();
    assert!(!keys.iter().any(|key| names_a_copy(key) || key.contains("copy-")), "{keys:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn later_branches_neither_replay_nor_hold_the_log_that_is_in_layers() {
    let directory = tempfile::tempdir().unwrap();
    let program = start(directory.path()).await;
    create(&program, "first");
    let layers = r#"alluvium_pageserver_layers{branch="2",shard="0"} "#;
    let is_flushed = |series: &str| series.strip_prefix(layers).is_some_and(|count| count != "0");
    let waited = wait_for("the flush of the template", || program.admin_get("/metrics").lines().any(is_flushed));
    assert!(waited.as_secs() < 45, "the template was flushed only for its age");
    run(&program, "template", "INSERT INTO t VALUES ('only in the log')").await;
    create(&program, "second");
    // A clean stop would flush all branches.
    program.kill();

    let log = LogStore::open(LogStoreConfig::new(directory.path().join("log"))).unwrap();
    for (stream, is_held) in [(MAIN, false), (TEMPLATE, true)] {
        let consumers = format!("{:?}", log.client().status(stream).await.unwrap().consumers);
        assert_eq!(consumers.contains("pageserver/4/0"), is_held, "{consumers}");
    }
}
